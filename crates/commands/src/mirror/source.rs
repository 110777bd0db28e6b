//! Reads how brokers reach a source. They get keys and certificates as text, and never the name of a file.

use std::collections::BTreeMap;
use std::path::Path;

use milena_admin::failure::{Failure, Outcome};
use milena_reports::mirrors::MirrorSource;
use milena_security::jaas::JaasModule;
use milena_tls::Settings;
use milena_tool_common::security::{from_properties, load, module_of_file};

type Properties = BTreeMap<String, String>;

const JAAS: &str = "sasl.jaas.config";

/// The source at `bootstrap`, with the settings of a client's properties file.
pub(super) fn read(bootstrap: String, file: Option<&Path>) -> Outcome<MirrorSource> {
    let Some(file) = file else { return Ok(MirrorSource { bootstrap, client: Properties::new() }) };
    let client = for_brokers(load(file)?).map_err(|why| Failure::new(why).at(&file.display().to_string()))?;
    Ok(MirrorSource { bootstrap, client })
}

/// Parses bytes in a second, such as `500KB` or `20MiB`.
pub(super) fn parse_rate(text: &str) -> Result<u64, String> {
    let wrong = || format!("'{text}' is not a number of bytes: write 500KB, 20MiB or 1GB; 0 is no limit");
    let text = text.trim_end_matches("/s").to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let unit = unit.trim().trim_end_matches('b');
    let (prefix, base) = unit.strip_suffix('i').map_or((unit, 1_000_u64), |prefix| (prefix, 1_024));
    let power = ["", "k", "m", "g"].iter().position(|it| *it == prefix).ok_or_else(wrong)?;
    number.parse::<u64>().ok().and_then(|it| it.checked_mul(base.pow(power as u32))).ok_or_else(wrong)
}

/// Only the settings that the protocol needs leave this machine.
fn for_brokers(mut properties: Properties) -> Result<Properties, String> {
    let security = from_properties(&properties)?;
    let is_needed = |name: &str| match name.split_once('.') {
        Some(("ssl", _)) => security.tls.is_some(),
        Some(("sasl", _)) => security.login.is_some(),
        _ => true,
    };
    properties.retain(|name, _| is_needed(name));
    inline_stores(&mut properties)?;
    let module = match (properties.remove(JAAS).filter(|it| !it.trim().is_empty()), &security.login) {
        (Some(text), _) => JaasModule::from_setting(text.trim()).ok(),
        // A token needs no module, and the other mechanisms have read this one already.
        (None, Some(login)) => module_of_file(login.mechanism()).unwrap_or_default(),
        (None, None) => None,
    };
    if let Some(module) = module {
        properties.insert(JAAS.to_owned(), jaas_text(&module)?);
    }
    properties.retain(|name, _| milena_mirror::is_client_setting(name));
    milena_mirror::check_client_settings(&properties)?;
    Ok(properties)
}

fn inline_stores(settings: &mut Properties) -> Result<(), String> {
    let stores = Settings::collect(|key| Some((key.to_owned(), settings.get(key)?.clone()))).stores_as_text();
    let stores = stores.map_err(|error| error.to_string())?;
    settings.retain(|name, _| !Settings::OF_FILES.contains(&name.as_str()));
    settings.extend(stores.into_iter().map(|(name, text)| (name.to_owned(), text)));
    Ok(())
}

/// A module may name stores too, for the server that gives tokens.
fn jaas_text(module: &JaasModule) -> Result<String, String> {
    let options = module.options.iter();
    let mut options: Properties = options
        .map(|(name, value)| (name.clone(), String::from_utf8_lossy(value.expose()).into_owned()))
        .collect();
    inline_stores(&mut options)?;
    let escaped = |value: &str| value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    let options: Vec<_> =
        options.iter().map(|(name, value)| format!("{name}=\"{}\"", escaped(value))).collect();
    Ok(format!("{} required {};", module.class, options.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_have_units() {
        for (text, want) in [
            ("0", Some(0)),
            ("1500", Some(1_500)),
            ("500KB", Some(500_000)),
            ("20MiB/s", Some(20 << 20)),
            ("1g", Some(1_000_000_000)),
            ("1.5MB", None),
            ("MB", None),
            ("99999999999999GB", None),
        ] {
            assert_eq!(parse_rate(text).ok(), want, "{text}");
        }
    }

    #[test]
    fn only_what_the_protocol_needs_is_sent() {
        let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required password="a\"b\\c" username="u";"#;
        let of = |pairs: &[(&str, &str)]| pairs.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        let sent = [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN"), (JAAS, jaas)];
        let dropped = [("ssl.keystore.location", "/none"), ("ssl.key.password", "x"), ("group.id", "g")];
        assert_eq!(for_brokers(of(&[sent, dropped].concat())), Ok::<Properties, _>(of(&sent)));
    }
}
