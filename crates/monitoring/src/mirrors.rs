//! Answers the requests of `milena mirror`.

use milena_cluster::Explained;
use milena_reports::mirrors::MirrorRequest;

use crate::monitor::BrokerMonitor;

/// The answer as JSON.
pub(crate) async fn answer(monitor: &BrokerMonitor, request: MirrorRequest) -> Result<Vec<u8>, Explained> {
    let (mirrors, records) = (&monitor.mirrors, &mut Vec::new());
    let answer = match request {
        MirrorRequest::Check(new) => serde_json::to_vec(&mirrors.check_or_create(new, false, records).await?),
        MirrorRequest::Create(new) => serde_json::to_vec(&mirrors.check_or_create(new, true, records).await?),
        MirrorRequest::Failback(it) => serde_json::to_vec(&mirrors.fail_back(it, records).await?),
        MirrorRequest::Status(name) => serde_json::to_vec(&mirrors.status(name.as_deref()).await?),
        MirrorRequest::Change(name, change) => {
            serde_json::to_vec(&mirrors.change_mirror(&name, change, records).await?)
        }
    };
    Ok(answer.expect("a report has only names as keys"))
}
