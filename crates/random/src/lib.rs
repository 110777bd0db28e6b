//! Random numbers from the kernel. They are read here and passed to pure code.

use milena_wire::Uuid;

pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the kernel gives random bytes");
    bytes
}

/// 64 random bits.
pub fn word() -> u64 {
    u64::from_be_bytes(bytes())
}

/// A random id for a topic, a cluster or a directory. As in Apache Kafka its text never begins with a hyphen, which
/// command-line tools would read as an option.
pub fn uuid() -> Uuid {
    loop {
        let uuid = Uuid(version_4(bytes()));
        if uuid != Uuid::ZERO && !uuid.to_string().starts_with('-') {
            return uuid;
        }
    }
}

/// A random uuid in the usual text form, for member ids.
pub fn uuid_text() -> String {
    let hex = hex::encode(version_4(bytes()));
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

fn version_4(mut bytes: [u8; 16]) -> [u8; 16] {
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuids_have_their_usual_form() {
        let text = uuid_text();
        let lengths: Vec<_> = text.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 12], "{text}");
        assert_eq!(&text[14..15], "4", "{text}");
        assert_eq!(uuid().to_string().len(), 22);
    }
}
