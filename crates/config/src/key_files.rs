//! Key files of containers, as the scripts of Kafka's images take them: `KAFKA_SSL_KEYSTORE_FILENAME` names a file in the
//! mounted folder, and `KAFKA_SSL_KEYSTORE_CREDENTIALS` another one, whose content is the password.

use std::path::Path;

use crate::providers::Outside;
use crate::{Invalid, Overrides, text};

/// Folder of these files in Kafka's images.
const FOLDER: &str = "/etc/kafka/secrets";

/// Replaces the settings that these variables would stand for by Kafka's own. Explicit settings take precedence.
pub(crate) fn adopt(settings: &mut Overrides, outside: &dyn Outside) -> Result<(), Invalid> {
    for store in ["keystore", "truststore"] {
        if let Some(file) = settings.remove(&format!("ssl.{store}.filename")) {
            settings
                .entry(format!("ssl.{store}.location"))
                .or_insert_with(|| format!("{FOLDER}/{}", file.trim()));
        }
    }
    for part in ["keystore", "key", "truststore"] {
        let name = format!("ssl.{part}.credentials");
        let Some(file) = settings.remove(&name) else { continue };
        let path = format!("{FOLDER}/{}", file.trim());
        let refuse = |reason: String| Invalid::value(&name, file.trim(), reason);
        let password = outside.read(Path::new(&path)).map_err(refuse)?;
        let password =
            text::decode_exactly(&password).map_err(|why| refuse(why.to_string()))?.trim_end().to_owned();
        settings.entry(format!("ssl.{part}.password")).or_insert(password);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    struct Secrets;

    impl Outside for Secrets {
        fn variable(&self, _: &str) -> Option<String> {
            None
        }

        fn read(&self, file: &Path) -> Result<Vec<u8>, String> {
            let is_there = file == Path::new("/etc/kafka/secrets/password");
            if is_there { Ok(b"hunter2\n".to_vec()) } else { Err(format!("cannot read {}", file.display())) }
        }

        fn real_path(&self, _: &Path) -> Option<PathBuf> {
            None
        }
    }

    fn adopted(given: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let mut settings = given.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        adopt(&mut settings, &Secrets).map_err(|error| error.to_string())?;
        Ok(settings.iter().map(|(name, value)| format!("{name}={value}")).collect())
    }

    #[test]
    fn key_files_of_containers_become_kafkas_settings() {
        for (given, want) in [
            (
                &[("ssl.keystore.filename", "kafka.jks"), ("ssl.keystore.credentials", "password")][..],
                &["ssl.keystore.location=/etc/kafka/secrets/kafka.jks", "ssl.keystore.password=hunter2"][..],
            ),
            (&[("ssl.key.credentials", "password")], &["ssl.key.password=hunter2"]),
            (
                &[("ssl.truststore.filename", "a"), ("ssl.truststore.location", "/b")],
                &["ssl.truststore.location=/b"],
            ),
        ] {
            assert_eq!(adopted(given).unwrap(), want);
        }
        let error = adopted(&[("ssl.key.credentials", "missing")]).unwrap_err();
        assert!(error.contains("cannot read /etc/kafka/secrets/missing"), "{error}");
    }
}
