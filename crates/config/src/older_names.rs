//! Names under which Kafka up to 2.8 took the addresses of a broker: `host.name`, `port`, `advertised.host.name` and
//! `advertised.port`. Older files, images and tutorials are full of them.

use crate::quorum::join_address;
use crate::{Invalid, Overrides, StartError};

const LISTENERS: &str = "listeners";
const ADVERTISED_LISTENERS: &str = "advertised.listeners";
const DEFAULT_PORT: u16 = 9092;

/// Replaces the older names with the newer ones. An explicit newer name takes precedence. Returns messages that
/// describe this.
pub(crate) fn replace(settings: &mut Overrides) -> Result<Vec<String>, StartError> {
    let host = settings.remove("host.name");
    let port = take_port(settings, "port")?;
    let advertised_host = settings.remove("advertised.host.name");
    let advertised_port = take_port(settings, "advertised.port")?;
    let host_or_any = host.as_deref().unwrap_or_default().trim();
    let port_or_default = port.unwrap_or(DEFAULT_PORT);
    let own = format!("PLAINTEXT://{}", join_address(host_or_any, port_or_default));
    let endpoint_host = advertised_host.as_deref().map_or(host_or_any, str::trim);
    let advertised_listener =
        format!("PLAINTEXT://{}", join_address(endpoint_host, advertised_port.unwrap_or(port_or_default)));
    let mut lines = Vec::new();
    let opens_all = host.is_none() && !settings.contains_key(LISTENERS);
    for (older, is_given, newer, value) in [
        ("host.name and port", host.is_some() || port.is_some(), LISTENERS, own),
        (
            "advertised.host.name and advertised.port",
            advertised_host.is_some() || advertised_port.is_some(),
            ADVERTISED_LISTENERS,
            advertised_listener,
        ),
    ] {
        if !is_given {
            continue;
        }
        let line = match settings.get(newer) {
            Some(_) => format!("{older} are ignored, as {newer} is given"),
            None => {
                format!(
                    "{older} were removed in Kafka 3.0 and are read as {newer}={value}: write that instead"
                )
            }
        };
        settings.entry(newer.to_owned()).or_insert(value);
        lines.push(line);
    }
    if opens_all && port.is_some() {
        lines.push(
            "port (KAFKA_PORT) opens every interface; unset it if it is meant for another program".to_owned(),
        );
    }
    Ok(lines)
}

fn take_port(settings: &mut Overrides, name: &str) -> Result<Option<u16>, Invalid> {
    let Some(text) = settings.remove(name) else { return Ok(None) };
    let port = text.trim().parse();
    port.map(Some).map_err(|_| Invalid::value(name, text.trim(), "a port is a number from 0 to 65535"))
}
