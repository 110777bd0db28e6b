//! Settings of TLS with real files, and handshakes between the configurations that are made from them.

mod authority;
mod chains;
mod files;
mod handshakes;
mod renewal;
mod subjects;

use milena_tls::Settings;

/// Settings as a listener named `OUTSIDE` has them: some with its prefix.
fn settings(given: &[(&str, &str)]) -> Settings {
    Settings::collect(|key| {
        let prefixed = format!("listener.name.outside.{key}");
        given
            .iter()
            .find(|(name, _)| *name == prefixed || *name == key)
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
    })
}

/// A file that `files/make` has made.
fn file(name: &str) -> String {
    format!("{}/tests/tls/files/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn text(name: &str) -> String {
    std::fs::read_to_string(file(name)).unwrap()
}
