//! The argument of `kafka-storage format --add-scram`. Its errors never repeat the text, which contains a password.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use milena_admin::users;
use milena_metadata::records::ScramCredentialSet;
use milena_security::{InvalidIterations, MAX_ITERATIONS, MIN_ITERATIONS, ScramCredential, ScramHash};

/// Reads `SCRAM-SHA-256=[name=alice,password=secret]`, with `salt`, `iterations` and `saltedpassword` as Kafka has them.
pub fn parse(text: &str) -> Result<ScramCredentialSet, String> {
    let (mechanism, settings) =
        text.trim().split_once('=').ok_or("Failed to find equals sign in SCRAM argument")?;
    let hash = ScramHash::ALL
        .into_iter()
        .find(|hash| hash.mechanism() == mechanism)
        .ok_or_else(|| format!("The add-scram mechanism {mechanism} is not supported."))?;
    let settings = settings.strip_prefix('[').ok_or("Expected configuration string to start with [")?;
    let settings = settings.strip_suffix(']').ok_or("Expected configuration string to end with ]")?;
    let mut parts = BTreeMap::new();
    for part in settings.split(',') {
        let (key, value) = part.split_once('=').ok_or("No equals sign found in SCRAM component")?;
        let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        parts.insert(key, unquoted.unwrap_or(value));
    }
    let user = parts.remove("name").ok_or("You must supply 'name' to add-scram")?.to_owned();
    let decode =
        |value, what| BASE64_STANDARD.decode(value).map_err(|_| format!("Failed to decode given {what}"));
    let salt = parts.remove("salt").map(|text| decode(text, "salt")).transpose()?;
    let iterations = match parts.remove("iterations") {
        Some(text) => text.parse().map_err(|_| format!("Failed to parse iterations count: {text}"))?,
        None => MIN_ITERATIONS,
    };
    let (password, salted) = (parts.remove("password"), parts.remove("saltedpassword"));
    if let Some(unknown) = parts.keys().next() {
        return Err(format!("Unknown SCRAM configurations: {unknown}"));
    }
    let credential = match (password, salted, salt) {
        (Some(password), _, salt) => {
            let salt = salt.unwrap_or_else(users::salt);
            ScramCredential::from_password(hash, &password.into(), salt, iterations)
        }
        (None, Some(salted), Some(salt)) => {
            let salted = decode(salted, "saltedPassword")?.into();
            ScramCredential::from_salted_password(hash, &salted, salt, iterations)
        }
        (None, Some(_), None) => {
            return Err("You must supply 'salt' with 'saltedpassword' to add-scram".to_owned());
        }
        (None, None, _) => {
            return Err("You must supply one of 'password' or 'saltedpassword' to add-scram".to_owned());
        }
    };
    let name = hash.mechanism().replace('-', "_");
    let credential = credential.map_err(|error| match error {
        InvalidIterations::TooFew => {
            format!("The 'iterations' value must be >= {MIN_ITERATIONS} for add-scram using {name}")
        }
        InvalidIterations::TooMany => {
            format!("The 'iterations' value must be <= {MAX_ITERATIONS} for add-scram using {name}")
        }
    });
    Ok(ScramCredentialSet { user, hash, credential: Some(credential?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_as_kafka_writes_them() {
        for (text, iterations) in [
            ("SCRAM-SHA-256=[name=alice,password=secret]", 4096),
            ("SCRAM-SHA-512=[name=\"alice\",password=\"secret\",iterations=8192,salt=c2FsdA==]", 8192),
        ] {
            let read = parse(text).unwrap();
            let credential = read.credential.unwrap();
            assert_eq!((read.user.as_str(), credential.iterations), ("alice", iterations));
            assert!(credential.verify(read.hash, &"secret".into()), "{text}");
        }
    }

    #[test]
    fn refusals_do_not_show_the_password() {
        for (text, want) in [
            ("swordfish", "Failed to find equals sign in SCRAM argument"),
            ("PLAIN=[name=a,password=swordfish]", "The add-scram mechanism PLAIN is not supported."),
            ("SCRAM-SHA-256=name=a,password=swordfish", "Expected configuration string to start with ["),
            ("SCRAM-SHA-256=[name=a,password=sword,fish]", "No equals sign found in SCRAM component"),
            ("SCRAM-SHA-256=[password=swordfish]", "You must supply 'name' to add-scram"),
            ("SCRAM-SHA-256=[name=a]", "You must supply one of 'password' or 'saltedpassword' to add-scram"),
            (
                "SCRAM-SHA-256=[name=a,saltedpassword=swordfish]",
                "You must supply 'salt' with 'saltedpassword' to add-scram",
            ),
            (
                "SCRAM-SHA-256=[name=a,password=swordfish,iterations=1]",
                "The 'iterations' value must be >= 4096 for add-scram using SCRAM_SHA_256",
            ),
        ] {
            assert_eq!(parse(text).unwrap_err(), want, "{text}");
        }
    }
}
