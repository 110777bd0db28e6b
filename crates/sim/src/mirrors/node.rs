//! A broker of the mirroring cluster: the product's replica on a file system in memory, with metadata that may be old.

use std::path::Path;
use std::sync::Arc;

use milena_config::TopicConfig;
use milena_log::fs::MemoryFs;
use milena_log::recovery::{self, Policy, Standing};
use milena_log::{LastShutdown, Storage, TopicId};
use milena_metadata::Image;
use milena_records::{BatchHeader, Offset};
use milena_replica::{Now, Read, RecoveredLog, Replica, SourcePosition, SourceResponse, Step};

use super::TOPIC;
use crate::exchange::Exchange;

pub(super) const NOW: Now = Now { unix_ms: 1_000, monotonic_ms: 0 };
const DIR: &str = "/words-0";

pub(super) struct Node {
    id: i32,
    storage: Arc<Storage>,
    pub config: Arc<TopicConfig>,
    pub replica: Replica,
    pub image: Image,
    pub exchange: Exchange,
    /// The source's response that is on its way.
    pub fetch: Option<(SourcePosition, SourceResponse)>,
}

impl Node {
    pub fn new(id: i32, config: Arc<TopicConfig>, image: &Image) -> Self {
        let storage = Storage::new(Arc::new(MemoryFs::new()), 16);
        let log = RecoveredLog::create(&storage, Path::new(DIR), TopicId(TOPIC.0), &config, 0)
            .expect("no write fails");
        let replica = Replica::new(id, Arc::clone(&config), log);
        let mut node = Self {
            id,
            storage,
            config,
            replica,
            image: image.clone(),
            exchange: Exchange::Idle,
            fetch: None,
        };
        node.apply(image);
        node
    }

    pub fn apply(&mut self, image: &Image) {
        let topic = image.topic_by_id(TOPIC).expect("it is never deleted");
        self.replica.see_brokers(&milena_replica::lives(image));
        self.replica.set_origin(milena_replica::origin(image, topic, 0));
        if self.replica.apply(&topic.partitions[0], NOW).is_new_epoch() {
            self.exchange = Exchange::Idle;
        }
        self.image = image.clone();
    }

    /// Its process is killed, and starts with `image`.
    pub fn restart(&mut self, image: &Image) -> Result<(), String> {
        let log = RecoveredLog::recover(
            &self.storage,
            Path::new(DIR),
            LastShutdown::ProcessCrash,
            self.replica.checkpointed(),
            &self.config,
            recovery::Owner::of(Standing::Eligible, Policy::Refuse),
            NOW.unix_ms,
        );
        let log = log.map_err(|error| format!("broker {} does not start: {error}", self.id))?;
        (self.replica, self.fetch) = (Replica::new(self.id, Arc::clone(&self.config), log), None);
        self.apply(image);
        Ok(())
    }

    pub fn read<R: Read>(&mut self, mut read: R) -> R::Output {
        loop {
            let output = match read.plan(&mut self.replica) {
                Step::Done(output) => Some(output),
                Step::Read(plan) | Step::Scan(plan) => read.run(plan),
            };
            if let Some(output) = output {
                return output;
            }
        }
    }

    /// The batches in its files that end after `from`.
    pub fn batches(&self, from: Offset) -> Vec<BatchHeader> {
        let (log, mut at, mut headers) = (self.replica.log(), from.max(self.replica.log_start()), Vec::new());
        while at < log.log_end() {
            let slice = log.read(at, 1 << 20, log.log_end(), true).expect("no read fails");
            headers
                .extend(milena_records::batches(&slice.bytes).map(|batch| batch.expect("it was verified").0));
            at = slice.next_offset.max(at + 1);
        }
        headers
    }
}
