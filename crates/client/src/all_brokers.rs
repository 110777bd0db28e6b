//! Requests that every broker must answer, such as the list of its groups.

use milena_wire::Request;

use crate::retry::Retry;
use crate::{Client, Error, Target};

impl Client {
    /// The answers of all live brokers, by ascending id. `what` names the purpose in errors.
    ///
    /// After a failure all brokers are asked again, with new metadata: the work of a dead broker may have moved to one
    /// that has already answered.
    pub async fn send_to_all<R>(
        &self,
        what: &str,
        request: R,
        code_of: fn(&R::Response) -> i16,
    ) -> Result<Vec<(i32, R::Response)>, Error>
    where
        R: Request + Clone + Send + 'static,
    {
        let mut retry = Retry::new(self.options());
        let mut metadata = self.metadata();
        loop {
            let round = async {
                let mut answers = Vec::new();
                for &broker in metadata.brokers.keys() {
                    let answer = self.send_once(Target::Broker(broker), request.clone(), i16::MAX).await?;
                    match code_of(&answer) {
                        0 => answers.push((broker, answer)),
                        code => return Err(Error::refused(format!("{what} of broker {broker}"), code, None)),
                    }
                }
                Ok(answers)
            };
            match round.await {
                Ok(answers) => return Ok(answers),
                Err(error) => retry.pause_after(error).await?,
            }
            metadata = self.ask_metadata(&[], false).await.unwrap_or(metadata);
        }
    }
}
