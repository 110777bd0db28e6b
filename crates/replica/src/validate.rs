//! Validates a client's batch by the settings of its topic. This reads every record, so it runs without the replica.

use std::sync::Arc;

use bytes::Bytes;
use milena_config::{CompressionType, TopicConfig};
use milena_records::{BatchHeader, Compression, CompressionLevel, Prefixes, Rules, TimestampType, Validated};

use crate::{Acks, ProduceRefusal};

/// A batch that the leader would accept if it is valid; from [`crate::Replica::admit`].
#[derive(Debug)]
pub struct Admitted {
    pub(crate) batch: Bytes,
    pub(crate) acks: Acks,
    pub(crate) config: Arc<TopicConfig>,
    pub(crate) unix_ms: i64,
}

/// A batch for [`crate::Replica::append`].
#[derive(Debug)]
pub struct ValidBatch {
    pub(crate) validated: Validated,
    pub(crate) acks: Acks,
}

impl ValidBatch {
    pub fn header(&self) -> &BatchHeader {
        &self.validated.header
    }
}

impl Admitted {
    /// Checks only the form of records that another topic has acknowledged: this topic's limits come too late for them.
    pub fn validate_acknowledged(self) -> Result<ValidBatch, ProduceRefusal> {
        let rules = Rules {
            now: self.unix_ms,
            before_max_ms: i64::MAX,
            after_max_ms: i64::MAX,
            max_message_bytes: self.config.segment_bytes() as usize,
            zstd_allowed: true,
            ..Rules::default()
        };
        Ok(ValidBatch { validated: milena_records::validate(&self.batch, &rules)?, acks: self.acks })
    }

    /// Checks the records, and compresses them as the topic requires.
    pub fn validate(self, zstd_allowed: bool) -> Result<ValidBatch, ProduceRefusal> {
        self.validate_noting(zstd_allowed, None)
    }

    /// As [`Self::validate`]; it can also note how keys and values begin.
    pub fn validate_noting(
        self,
        zstd_allowed: bool,
        prefixes: Option<&mut Prefixes>,
    ) -> Result<ValidBatch, ProduceRefusal> {
        let topic = &*self.config;
        let rules = Rules {
            now: self.unix_ms,
            timestamp_type: match topic.timestamp_type() {
                milena_config::TimestampType::CreateTime => TimestampType::CreateTime,
                milena_config::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            before_max_ms: topic.message_timestamp_before_max_ms(),
            after_max_ms: topic.message_timestamp_after_max_ms(),
            compacted: topic.compacts(),
            max_message_bytes: topic.max_message_bytes() as usize,
            zstd_allowed,
            ..Rules::default()
        };
        let max_record_bytes = topic.max_decompressed_message_bytes() as u32;
        let mut validated = milena_records::validate_within(&self.batch, &rules, max_record_bytes, prefixes)?;
        let limit = topic.segment_bytes() as usize;
        if validated.header.total_size() > limit {
            return Err(ProduceRefusal::LargerThanSegment { size: validated.header.total_size(), limit });
        }
        if let Some((codec, level)) = stored_codec(topic) {
            validated = milena_records::recompress(validated, codec, level, &rules)?;
        }
        Ok(ValidBatch { validated, acks: self.acks })
    }
}

/// The compression of a topic's stored data; `None` keeps the producer's.
fn stored_codec(topic: &TopicConfig) -> Option<(Compression, CompressionLevel)> {
    Some(match topic.compression_type() {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => (Compression::None, CompressionLevel::Default),
        CompressionType::Gzip => (Compression::Gzip, CompressionLevel::Of(topic.compression_gzip_level())),
        CompressionType::Snappy => (Compression::Snappy, CompressionLevel::Default),
        CompressionType::Lz4 => (Compression::Lz4, CompressionLevel::Default),
        CompressionType::Zstd => (Compression::Zstd, CompressionLevel::Of(topic.compression_zstd_level())),
    })
}
