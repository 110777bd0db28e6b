//! How Kafka's clients choose the partition of a key.

pub(crate) use milena_admin::partitioners::crc32;
use milena_admin::partitioners::{by_crc32, by_fnv1a};

/// The default partitioner of a family of clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Partitioner {
    /// Java, franz-go, kafka-python, KafkaJS.
    Murmur2,
    /// librdkafka and the clients that are built on it.
    Crc32,
    /// Sarama.
    Fnv1a,
}

impl Partitioner {
    pub const ALL: [Self; 3] = [Self::Murmur2, Self::Crc32, Self::Fnv1a];

    pub fn partition(self, key: &[u8], count: i32) -> i32 {
        match self {
            Self::Murmur2 => milena_client::partition_for_key(key, count),
            Self::Crc32 => by_crc32(key, count),
            Self::Fnv1a => by_fnv1a(key, count),
        }
    }
}
