//! The defaults of a container, which are those of Kafka's images.
//!
//! These have the lowest precedence: a mounted file or a variable overrides each of them.

use crate::Overrides;

/// The properties files of apache/kafka and of bitnami/kafka. The first one that is mounted is read.
pub const MOUNTED_FILES: &[&str] =
    &["/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties"];

/// Data directory of apache/kafka's volume.
const DATA_DIR: &str = "/var/lib/kafka/data";
/// Where apache/kafka keeps its data unless a setting says otherwise. Many compose files mount a volume there, and
/// Milena then uses it too.
pub const APACHE_DATA_DIR: &str = "/tmp/kraft-combined-logs";
/// Data directory of bitnami/kafka's volume.
const BITNAMI_DATA_DIR: &str = "/bitnami/kafka/data";

/// Adds the missing defaults. `bitnami` means that the variables are those of bitnami's image, which has another volume
/// path. `apache_volume` means that [`APACHE_DATA_DIR`] exists.
///
/// Listeners: without any, the broker is open on port 9092 of every interface and advertises `localhost:9092`, which
/// works with `docker run -p 9092:9092`.
pub(crate) fn add_defaults(settings: &mut Overrides, bitnami: bool, apache_volume: bool) {
    let is_local = |it: &str| ["://localhost:", "://127.", "://[::1]:"].iter().any(|host| it.contains(host));
    let is_private = settings
        .get("listeners")
        .is_some_and(|all| all.split(',').all(|it| is_local(it) || it.contains("CONTROLLER")));
    let mut default = |name: &str, value: &str| {
        settings.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    };
    default("milena.http.listener", "0.0.0.0:9644");
    // Records over HTTP must not be more open than the listeners.
    if !is_private {
        default("milena.api.host", "0.0.0.0");
    }
    if !settings.contains_key("log.dirs") && !settings.contains_key("log.dir") {
        let dir = match apache_volume {
            _ if bitnami => BITNAMI_DATA_DIR,
            true => APACHE_DATA_DIR,
            false => DATA_DIR,
        };
        settings.insert("log.dirs".to_owned(), dir.to_owned());
    }
    if !settings.contains_key("listeners") && !settings.contains_key("advertised.listeners") {
        settings.insert("listeners".to_owned(), "PLAINTEXT://:9092".to_owned());
        settings.insert("advertised.listeners".to_owned(), "PLAINTEXT://localhost:9092".to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_defaults(given: &[(&str, &str)], bitnami: bool) -> Overrides {
        let mut settings: Overrides =
            given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        add_defaults(&mut settings, bitnami, false);
        settings
    }

    #[test]
    fn a_container_without_variables_is_reached_by_a_published_port() {
        let settings = with_defaults(&[], false);
        let get = |name: &str| settings.get(name).map(String::as_str);
        assert_eq!(get("listeners"), Some("PLAINTEXT://:9092"));
        assert_eq!(get("advertised.listeners"), Some("PLAINTEXT://localhost:9092"));
        assert_eq!(get("log.dirs"), Some("/var/lib/kafka/data"));
        assert_eq!(get("milena.http.listener"), Some("0.0.0.0:9644"));
    }

    #[test]
    fn what_is_given_stays() {
        let given = [
            ("listeners", "A://:1"),
            ("log.dir", "/data"),
            ("milena.http.listener", ""),
            ("milena.api.host", ""),
        ];
        let settings = with_defaults(&given, true);
        assert_eq!(settings.len(), given.len(), "{settings:?}");
    }

    #[test]
    fn volume_at_the_place_of_apache_s_image_holds_the_data() {
        for (given, want) in [(&[][..], "/tmp/kraft-combined-logs"), (&[("log.dirs", "/data")], "/data")] {
            let mut settings: Overrides =
                given.iter().map(|(name, value): &(&str, &str)| ((*name).into(), (*value).into())).collect();
            add_defaults(&mut settings, false, true);
            assert_eq!(settings["log.dirs"], want);
        }
    }

    #[test]
    fn bitnami_s_variables_bring_bitnami_s_volume() {
        assert_eq!(with_defaults(&[], true)["log.dirs"], "/bitnami/kafka/data");
    }
}
