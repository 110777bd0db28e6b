//! The key and certificates of an encrypted listener. They are read again when their files change, so that a renewed
//! certificate needs no restart. Open connections keep the old one.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use milena_config::BrokerConfig;
use milena_config::listeners::Listener;
use milena_tls::rustls::ServerConfig;
use milena_tls::{Certificate, Error, FileStamps, Server, Settings};
use tracing::{error, info, warn};

/// Interval at which the files are looked at. Notifications of the kernel would miss network file systems.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const CLIENT_AUTH: &str = "ssl.client.auth";
const DAY: i64 = 24 * 60 * 60;
/// Days before the end of a certificate at which the log warns.
const WARNING_DAYS: [i64; 3] = [1, 7, 30];

/// The TLS configuration of one listener.
pub struct ListenerTls {
    /// Name of the listener.
    pub listener: String,
    settings: Settings,
    current: ArcSwap<Server>,
}

impl ListenerTls {
    /// Reads the configuration of `listener`; `None` if its connections are not encrypted.
    pub(crate) fn load(config: &BrokerConfig, listener: &Listener) -> Result<Option<Arc<Self>>, Error> {
        if !listener.protocol.is_tls() {
            return Ok(None);
        }
        let find = |key: &str| config.of_listener(&listener.name, key);
        if find(CLIENT_AUTH).is_none() && !config.ssl_client_auth().eq_ignore_ascii_case("none") {
            let own = format!("listener.name.{}.{CLIENT_AUTH}", listener.name.to_lowercase());
            warn!(
                "{CLIENT_AUTH} does not apply to SASL_SSL, as in Apache Kafka; to ask for certificates there, set {own}"
            );
        }
        let settings = Settings::collect(|key| find(key).map(|(name, value)| (name, value.to_owned())));
        Self::new(&listener.name, settings).map(Some)
    }

    /// Reads the configuration of an encrypted listener.
    pub fn new(listener: &str, settings: Settings) -> Result<Arc<Self>, Error> {
        let server = settings.server()?;
        if !server.unsupported.is_empty() {
            let names = server.unsupported.join(", ");
            warn!(listener, "TLS versions and cipher suites that are not supported: {names}");
        }
        let (subject, files) = (&server.certificate.subject, settings.files());
        info!(listener, subject, ?files, client_auth = ?server.client_auth, "certificates read");
        let current = ArcSwap::from_pointee(server);
        Ok(Arc::new(Self { listener: listener.to_owned(), settings, current }))
    }

    /// For the next handshake.
    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().config)
    }

    /// Subject of the certificate.
    pub(crate) fn subject(&self) -> String {
        self.current.load().certificate.subject.clone()
    }

    /// Seconds until the certificate expires; negative if it has.
    pub fn seconds_left(&self) -> i64 {
        seconds_until(self.current.load().certificate.expires)
    }

    /// Reads changed files again and warns before the certificate expires, as long as it is polled.
    pub async fn watch(self: Arc<Self>) {
        let files = self.settings.files();
        let (mut seen, mut warned) = (FileStamps::of(&files), None);
        loop {
            let days = days_to_warn_of(self.seconds_left());
            if days != warned {
                self.warn_of_expiry(days);
                warned = days;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            let (tls, files, before) = (Arc::clone(&self), files.clone(), seen.clone());
            // The files may be on a network file system that hangs.
            let looked =
                milena_server_common::task::blocking(move || tls.reload_if_changed(&files, before)).await;
            seen = looked.unwrap_or(seen);
        }
    }

    /// Reads the files again if they have changed since `before`. Returns their stamps from before the reading, so that a
    /// later change of a half-written file is noticed.
    fn reload_if_changed(&self, files: &[std::path::PathBuf], before: FileStamps) -> FileStamps {
        let now = FileStamps::of(files);
        if now != before {
            match self.reload() {
                Ok(certificate) => {
                    let (listener, subject) = (&self.listener, certificate.subject);
                    info!(listener, subject, "certificates read again: new connections use them");
                }
                Err(error) => {
                    warn!(listener = self.listener, %error, "changed certificates not used; the earlier ones stay in use");
                }
            }
        }
        now
    }

    /// Replaces the configuration if the files are complete and fit together.
    fn reload(&self) -> Result<Certificate, Error> {
        let (old, new) = (self.current.load(), self.settings.server()?);
        self.settings.check_renewal(&old.certificate, &new.certificate, SystemTime::now())?;
        let certificate = new.certificate.clone();
        self.current.store(Arc::new(new));
        Ok(certificate)
    }

    fn warn_of_expiry(&self, days: Option<i64>) {
        let (listener, certificate) = (&self.listener, &self.current.load().certificate);
        let subject = &certificate.subject;
        match days {
            Some(0) => error!(listener, subject, "the certificate has expired: clients refuse to connect"),
            Some(days) => warn!(listener, subject, "the certificate expires in less than {days} days"),
            None => {}
        }
    }
}

/// The number of days that a warning names: 0 for an expired certificate, `None` while there is time.
fn days_to_warn_of(seconds_left: i64) -> Option<i64> {
    if seconds_left <= 0 {
        return Some(0);
    }
    WARNING_DAYS.into_iter().find(|days| seconds_left < days * DAY)
}

fn seconds_until(time: SystemTime) -> i64 {
    let seconds = |duration: Duration| i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
    match time.duration_since(SystemTime::now()) {
        Ok(left) => seconds(left),
        Err(since) => -seconds(since.duration()),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A key and its self-signed certificate in PEM form.
    pub(crate) fn certificate(name: &str) -> String {
        let mut parameters = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
        let key = rcgen::KeyPair::generate().unwrap();
        key.serialize_pem() + &parameters.self_signed(&key).unwrap().pem()
    }

    /// An encrypted listener with these settings.
    pub(crate) fn load(given: &[(&str, &str)]) -> Arc<ListenerTls> {
        let listeners = [("listeners", "SSL://:9093")];
        let start =
            listeners.iter().chain(given).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let config = BrokerConfig::new(start.collect()).unwrap();
        ListenerTls::load(&config, &config.listeners().bind[0]).unwrap().expect("SSL is encrypted")
    }

    #[test]
    fn renewed_certificate_replaces_the_old_one_and_a_damaged_one_does_not() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("broker.pem");
        let files = [file.clone()];
        std::fs::write(&file, certificate("broker")).unwrap();
        let tls = load(&[("ssl.keystore.location", file.to_str().unwrap())]);
        let first = tls.config();
        let seen = tls.reload_if_changed(&files, FileStamps::of(&files));
        assert!(Arc::ptr_eq(&tls.config(), &first), "nothing has changed");

        let renewed = certificate("broker");
        for useless in [&renewed[..renewed.len() / 2], &certificate("another subject"), ""] {
            std::fs::write(&file, useless).unwrap();
            tls.reload_if_changed(&files, seen.clone());
            assert!(Arc::ptr_eq(&tls.config(), &first));
        }
        std::fs::write(&file, renewed).unwrap();
        tls.reload_if_changed(&files, seen);
        assert!(!Arc::ptr_eq(&tls.config(), &first));
    }

    #[test]
    fn log_warns_thirty_days_a_week_and_a_day_before_the_end() {
        for (seconds_left, want) in
            [(-1, Some(0)), (1, Some(1)), (DAY, Some(7)), (8 * DAY, Some(30)), (30 * DAY, None)]
        {
            assert_eq!(days_to_warn_of(seconds_left), want, "{seconds_left}");
        }
    }
}
