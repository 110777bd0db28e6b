//! A read for a follower that must wait for the disk. It runs beside the stream, whose other partitions go on.

use std::sync::Arc;

use milena_replica::{FollowerRead, Response};
use milena_server_common::task;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::replica::Replica;
use crate::waiters::Subscription;

/// Most such reads of one stream that run or wait to be sent.
pub(super) const DISK_READS: usize = 4;

pub(super) struct DiskRead(oneshot::Receiver<(Response, OwnedSemaphorePermit)>);

impl DiskRead {
    /// Reads when it has one of the `permits`, and then wakes `reader`.
    pub fn begin(
        read: FollowerRead,
        replica: &Arc<Replica>,
        reader: &Arc<Subscription>,
        permits: &Arc<Semaphore>,
    ) -> Self {
        let (sender, receiver) = oneshot::channel();
        let (replica, reader, permits) = (Arc::clone(replica), Arc::clone(reader), Arc::clone(permits));
        tokio::spawn(task::critical("read for a follower", async move {
            if let Ok(permit) = permits.acquire_owned().await
                && !sender.is_closed()
                && sender.send((replica.read(read).await, permit)).is_ok()
            {
                reader.wake();
            }
        }));
        Self(receiver)
    }

    /// The response, once the read has ended.
    pub fn response(&mut self) -> Option<Response> {
        self.0.try_recv().ok().map(|(response, _)| response)
    }
}
