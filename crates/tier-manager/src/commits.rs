//! Joins the new pointers of this broker's leaders into one command.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_metadata::decide::tiers::{self, TierCommit};
use milena_tier::TierError;
use tokio::sync::{Notify, oneshot};

use crate::TierManager;

/// The pause between two commands. Each makes the decisions stale that other brokers are proposing.
const PAUSE: Duration = Duration::from_secs(1);

type Reply = oneshot::Sender<Result<(), TierError>>;

/// The pointers that wait for the next command; one for each running round at most.
#[derive(Default)]
pub(crate) struct Commits {
    waiting: Mutex<Vec<(TierCommit, Reply)>>,
    added: Notify,
}

impl Commits {
    pub async fn commit(&self, commit: TierCommit) -> Result<(), TierError> {
        let (reply, result) = oneshot::channel();
        self.waiting.lock().unwrap().push((commit, reply));
        self.added.notify_one();
        result.await.unwrap_or(Err(TierError::Outdated))
    }
}

impl TierManager {
    pub(crate) async fn commit(self: Arc<Self>) {
        loop {
            self.commits.added.notified().await;
            let (commits, replies): (Vec<_>, Vec<_>) = self.commits.waiting.lock().unwrap().drain(..).unzip();
            let accepted = self.change(&mut |image| Ok(tiers::commit(image, &commits))).await;
            for (at, reply) in replies.into_iter().enumerate() {
                let _ = reply.send(match &accepted {
                    Ok(accepted) if accepted[at] => Ok(()),
                    Ok(_) => Err(TierError::Outdated),
                    Err(why) => Err(TierError::Unavailable(why.clone())),
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
