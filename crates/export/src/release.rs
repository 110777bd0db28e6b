//! The releases of Apache Kafka that an export can be for, and what each of them knows.

use std::fmt;

use clap::ValueEnum;
use milena_config::tables::RETIRED_TOPIC_SETTINGS;
use milena_group::GroupType;
use milena_metadata::Resource;

/// The oldest release that starts on an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Release {
    #[value(name = "3.7")]
    V3_7,
    #[value(name = "3.8")]
    V3_8,
    #[value(name = "3.9")]
    V3_9,
    #[value(name = "4.0")]
    V4_0,
    #[value(name = "4.1")]
    V4_1,
    #[value(name = "4.2")]
    V4_2,
    #[value(name = "4.3")]
    V4_3,
    #[value(name = "4.4")]
    V4_4,
}

impl Release {
    /// The newest `metadata.version` that both it and Milena know.
    pub fn metadata_version(self) -> i16 {
        match self {
            Self::V3_7 => 19,
            Self::V3_8 => 20,
            Self::V3_9 => 21,
            Self::V4_0 => 25,
            Self::V4_1 => 27,
            Self::V4_2 => 29,
            Self::V4_3 => 30,
            Self::V4_4 => 33,
        }
    }

    /// Whether a feature keeps its level.
    ///
    /// Eligible leader replicas do not. With them Kafka takes every broker that was killed out of the in-sync replicas,
    /// and falls back on the last leader; but the partitions of an export have had none in Kafka.
    pub fn keeps_feature(self, name: &str) -> bool {
        match name {
            "group.version" | "transaction.version" => self >= Self::V4_0,
            "streams.version" => self >= Self::V4_2,
            "share.version" => self.has_share_groups(),
            _ => false,
        }
    }

    /// The level of a feature that it keeps. Kafka does not start on a level that it does not know.
    pub fn feature_level(self, name: &str, level: i16) -> i16 {
        if name == "share.version" && self < Self::V4_4 { level.min(1) } else { level }
    }

    /// Whether it serves the members of such groups.
    pub fn has_groups(self, group_type: GroupType) -> bool {
        match group_type {
            GroupType::Classic => true,
            GroupType::Consumer => self.keeps_feature("group.version"),
            GroupType::Streams => self.keeps_feature("streams.version"),
            GroupType::Share => self.has_share_groups(),
        }
    }

    pub fn has_share_groups(self) -> bool {
        self >= Self::V4_2
    }

    /// Whether it knows a setting. Kafka refuses every change of a topic that has an unknown one.
    pub fn knows_setting(self, resource: &Resource, name: &str) -> bool {
        let is_level = name.starts_with("compression.") && name.ends_with(".level");
        match resource {
            _ if name.starts_with("milena.") || milena_config::SchemaRules::has_setting(name) => false,
            _ if name.starts_with("errors.deadletterqueue.") || name.contains("remote.copy.lag.") => {
                self >= Self::V4_4
            }
            _ if name == "max.decompressed.message.bytes" || name.ends_with(".assignor.offload.enable") => {
                self >= Self::V4_4
            }
            _ if is_level => self >= Self::V3_8,
            Resource::Topic(_) if RETIRED_TOPIC_SETTINGS.contains(&name) => false,
            Resource::Topic(_) if name.starts_with("remote.log.") => self >= Self::V3_9,
            Resource::Group(_) if milena_config::GroupConfig::is_streams_setting_of_4_4(name) => {
                self >= Self::V4_4
            }
            Resource::Group(_) if name == "streams.assignment.interval.ms" => self >= Self::V4_3,
            Resource::Group(_) if name.starts_with("streams.") => self >= Self::V4_2,
            Resource::Group(_) => self >= Self::V4_0,
            Resource::Topic(_) | Resource::Broker(_) | Resource::ClientMetrics(_) => true,
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no variant is skipped").get_name())
    }
}
