//! The key and certificates of an encrypted listener. They are read again when their files change, or when the
//! listener's key store is altered, so that a renewed certificate needs no restart. Open connections keep the old one.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use arc_swap::{ArcSwap, ArcSwapOption};
use milena_cluster::Committed;
use milena_config::listeners::Listener;
use milena_config::{BrokerConfig, Overrides};
use milena_metadata::{BrokerId, Resource};
use milena_server_common::settings::Reconfigurable;
use milena_server_common::task;
use milena_tls::rustls::ServerConfig;
use milena_tls::{Error, FileStamps, Server, Settings};
use tracing::{error, info, warn};

/// Interval at which the files are looked at. Notifications of the kernel would miss network file systems.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const CLIENT_AUTH: &str = "ssl.client.auth";
/// Size of the largest key store that can be set at run time.
const MOST_MIB: u64 = 16;
const DAY: i64 = 24 * 60 * 60;
/// Days before the end of a certificate at which the log warns.
const WARNING_DAYS: [i64; 3] = [1, 7, 30];

/// The TLS configuration of one listener.
pub struct ListenerTls {
    pub listener: String,
    start: Settings,
    /// With the key store that was set at run time.
    wanted: ArcSwap<Settings>,
    /// Whether that could not be used.
    is_ignored: AtomicBool,
    current: ArcSwap<InUse>,
    reloading: Mutex<()>,
    /// Why the last renewal was not taken.
    refusal: ArcSwapOption<String>,
}

struct InUse {
    settings: Settings,
    server: Server,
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
        Ok(Arc::new(Self {
            listener: listener.to_owned(),
            start: settings.clone(),
            wanted: ArcSwap::from_pointee(settings.clone()),
            is_ignored: AtomicBool::new(false),
            current: ArcSwap::from_pointee(InUse { settings, server }),
            reloading: Mutex::default(),
            refusal: ArcSwapOption::empty(),
        }))
    }

    /// For the next handshake.
    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().server.config)
    }

    pub(crate) fn subject(&self) -> String {
        self.current.load().server.certificate.subject.clone()
    }

    /// Seconds until the first certificate of the chain expires; negative if one has.
    pub fn seconds_left(&self) -> i64 {
        let certificate = &self.current.load().server.certificate;
        seconds_until(certificate.root_expires.into_iter().fold(certificate.expires, SystemTime::min))
    }

    /// Whether every client that checks the certificate refuses it for its age.
    pub fn has_expired(&self) -> bool {
        self.current.load().server.certificate.expires < milena_host::clock::wall()
    }

    /// Why the files are not in use. The next start would serve them as they are.
    pub fn refusal(&self) -> Option<String> {
        self.refusal.load().as_deref().cloned()
    }

    /// The settings from which the certificate in use was read.
    pub fn settings(&self) -> Settings {
        self.current.load().settings.clone()
    }

    /// Reads changed files again and warns before the certificate expires, as long as it is polled.
    pub async fn watch(self: Arc<Self>) {
        let (mut seen, mut warned) = (FileStamps::of(&self.start.files()), None);
        loop {
            let days = days_to_warn_of(self.seconds_left());
            if days != warned {
                self.warn_of_expiry(days);
                warned = days;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            let (tls, before) = (Arc::clone(&self), seen.clone());
            // The files may be on a network file system that hangs.
            seen = task::blocking(move || tls.reload_if_changed(before)).await.unwrap_or(seen);
        }
    }

    /// Takes the key store that was set for `node` at run time, as long as it is polled.
    pub async fn follow(self: Arc<Self>, committed: Committed, node: BrokerId) {
        let mut changes = committed.changes();
        loop {
            changes.borrow_and_update();
            self.adopt(&committed, node).await;
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// As [`Self::follow`], once.
    pub async fn adopt(self: &Arc<Self>, committed: &Committed, node: BrokerId) {
        let wanted = self.altered(&committed.image().overrides(&Resource::Broker(node.to_string())));
        if wanted != **self.wanted.load() {
            self.wanted.store(Arc::new(wanted));
            let tls = Arc::clone(self);
            // A file system that hangs must not stop a start.
            let _ = tokio::time::timeout(CHECK_INTERVAL, task::blocking(move || tls.reload(false))).await;
        }
    }

    /// The settings of the start, with the key store in these dynamic settings.
    fn altered(&self, dynamic: &Overrides) -> Settings {
        self.start.with_keystore(|key| {
            let name = format!("{}{key}", self.prefix());
            dynamic.get(&name).map(|value| (name.clone(), value.clone()))
        })
    }

    fn prefix(&self) -> String {
        format!("listener.name.{}.", self.listener.to_lowercase())
    }

    fn is_of_key_store(&self, name: &str) -> bool {
        let key = name.strip_prefix(&self.prefix());
        key.is_some_and(|key| key.starts_with("ssl.keystore.") || key == "ssl.key.password")
    }

    /// Reads the files again if they have changed since `before`. Returns their stamps from before the reading, so that a
    /// later change of a half-written file is noticed.
    fn reload_if_changed(&self, before: FileStamps) -> FileStamps {
        let (mut files, wanted) = (self.settings().files(), self.wanted.load().files());
        if wanted != files {
            files.extend(wanted);
        }
        let now = FileStamps::of(&files);
        // A certificate that was not valid yet becomes so without a change of its file.
        if now != before || self.refusal.load().is_some() {
            self.reload(now != before);
        }
        now
    }

    /// Uses the wanted settings if it can. Otherwise the files in use must still be renewed when they have changed.
    fn reload(&self, have_files_changed: bool) {
        let _turn = self.reloading.lock().unwrap();
        let (wanted, in_use) = (Settings::clone(&self.wanted.load()), self.settings());
        let is_other = wanted != in_use;
        let refusal = self.replace(wanted).err().map(|error| Arc::new(error.to_string()));
        let is_ignored = refusal.is_some() && is_other;
        self.is_ignored.store(is_ignored, Ordering::Relaxed);
        let warn = |error: &str| {
            warn!(listener = self.listener, %error, "changed certificates not used; the earlier ones stay in use");
        };
        if self.refusal.swap(refusal.clone()) != refusal || have_files_changed {
            refusal.inspect(|error| warn(error));
        }
        if is_ignored
            && have_files_changed
            && let Err(error) = self.replace(in_use)
        {
            warn(&error.to_string());
        }
    }

    /// Makes new connections use these settings.
    fn replace(&self, settings: Settings) -> Result<(), Error> {
        let server = self.read(&settings)?;
        let (subject, files) = (server.certificate.subject.clone(), settings.files());
        self.current.store(Arc::new(InUse { settings, server }));
        info!(listener = self.listener, subject, ?files, "certificates read again: new connections use them");
        Ok(())
    }

    /// The configuration of `settings`, if its files are complete, fit together, and may replace those in use.
    fn read(&self, settings: &Settings) -> Result<Server, Error> {
        if *settings != self.start {
            self.check_files(settings)?;
            settings.check_between_nodes()?;
        }
        let new = settings.server()?;
        settings.check_renewal(
            &self.current.load().server.certificate,
            &new.certificate,
            milena_host::clock::wall(),
        )?;
        Ok(new)
    }

    /// A client has named the key store. Reading a pipe or a device would never end, and a log would fill the memory.
    fn check_files(&self, settings: &Settings) -> Result<(), Error> {
        let known = self.start.files();
        let is_unfit = |it: std::fs::Metadata| !it.is_file() || !(1..=MOST_MIB << 20).contains(&it.len());
        match settings.files().into_iter().find(|it| !known.contains(it) && it.metadata().is_ok_and(is_unfit))
        {
            None => Ok(()),
            file => Err(Error {
                setting: format!("{}ssl.keystore.location", self.prefix()),
                file,
                problem: io::Error::other(format!(
                    "it is empty, larger than {MOST_MIB} MiB, or no regular file"
                ))
                .into(),
            }),
        }
    }

    fn warn_of_expiry(&self, days: Option<i64>) {
        let (listener, certificate) = (&self.listener, &self.current.load().server.certificate);
        let subject = &certificate.subject;
        match days {
            Some(0) if !self.has_expired() => {
                warn!(listener, subject, "the root in the certificate's file has expired")
            }
            Some(0) => error!(
                listener,
                subject, "the certificate or an intermediate has expired: clients refuse to connect"
            ),
            Some(days) => warn!(listener, subject, "the certificate expires in less than {days} days"),
            None => {}
        }
    }
}

impl Reconfigurable for ListenerTls {
    fn check(&self, given: &Overrides, next: &Overrides) -> Result<(), String> {
        let next = self.altered(next);
        // A stored key store that cannot be used blocks neither other changes nor its own deletion.
        if !given.keys().any(|name| self.is_of_key_store(name))
            && (self.is_ignored.load(Ordering::Relaxed) || next == **self.wanted.load())
        {
            return Ok(());
        }
        self.read(&next)
            .map(drop)
            .map_err(|error| format!("Listener {} cannot use this key store: {error}", self.listener))
    }

    fn ignores(&self, name: &str) -> bool {
        self.is_ignored.load(Ordering::Relaxed) && self.is_of_key_store(name)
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
    match time.duration_since(milena_host::clock::wall()) {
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
        let seen = tls.reload_if_changed(FileStamps::of(&files));
        assert!(Arc::ptr_eq(&tls.config(), &first), "nothing has changed");

        let renewed = certificate("broker");
        for useless in [&renewed[..renewed.len() / 2], &certificate("another subject"), ""] {
            std::fs::write(&file, useless).unwrap();
            tls.reload_if_changed(seen.clone());
            assert!(Arc::ptr_eq(&tls.config(), &first) && tls.refusal().is_some());
        }
        std::fs::write(&file, renewed).unwrap();
        tls.reload_if_changed(seen);
        assert!(!Arc::ptr_eq(&tls.config(), &first) && tls.refusal().is_none());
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
