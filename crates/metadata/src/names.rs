//! Rules for the names of topics.

/// Longest name of a topic, in bytes: with the partition's number it must fit a file name.
pub const MAX_NAME: usize = 249;

/// Topic in which committed offsets can be read.
pub const OFFSETS: &str = "__consumer_offsets";

/// Topics that belong to the brokers: clients may read them and not write.
pub const INTERNAL: [&str; 3] = [OFFSETS, "__transaction_state", "__share_group_state"];

/// Name of Kafka's metadata log, which is not a topic here and cannot become one.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// Whether the topic belongs to the brokers.
pub fn is_internal(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Why a name is not valid for a topic, in Kafka's words; `None` if it is valid.
pub fn fault(name: &str) -> Option<String> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." => "'.' is not allowed".to_owned(),
        ".." => "'..' is not allowed".to_owned(),
        // Kafka counts UTF-16 units.
        _ if name.encode_utf16().count() > MAX_NAME => {
            format!("the length of '{name}' is longer than the max allowed length {MAX_NAME}")
        }
        _ if !name.bytes().all(legal) => {
            format!(
                "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
            )
        }
        _ => return None,
    };
    Some(format!("Topic name is invalid: {reason}"))
}

/// The name with `.` and `_` made equal: metrics cannot tell two topics apart if this form is the same.
pub fn unified(name: &str) -> String {
    name.replace('.', "_")
}

/// The name under which a deleted topic keeps its logs. No client can create it, and no other topic has it.
pub fn hidden(name: &str, id: milena_wire::Uuid) -> String {
    // The rest of a file name is for the partition, and for the suffix of a stray log.
    format!("{name:.160}~{id}")
}

/// Whether [`hidden`] has made this name.
pub fn is_hidden(name: &str) -> bool {
    name.contains('~')
}
