//! How Kafka's clients choose the partition of a key.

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
            Self::Crc32 => (crc32(key) % count as u32) as i32,
            Self::Fnv1a => {
                let hash = key
                    .iter()
                    .fold(0x811c_9dc5_u32, |hash, it| (hash ^ u32::from(*it)).wrapping_mul(0x0100_0193));
                (hash as i32 % count).abs()
            }
        }
    }
}

pub(crate) fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}
