//! A certificate as a client shows it, and the same bytes as a file of an operator: PEM or JKS.
#![no_main]

use libfuzzer_sys::fuzz_target;
use milena_tls::{Certificate, Settings, names_host};

fuzz_target!(|data: &[u8]| {
    let _ = Certificate::read(data);
    let _ = names_host(&data.into(), "broker.example");
    // PKCS12 and encrypted PEM keys say how often their password is hashed, which can take minutes.
    if data.starts_with(&[0x30]) {
        return;
    }
    let file = std::env::temp_dir().join(format!("milena-fuzz-{}", std::process::id()));
    std::fs::write(&file, data).expect("a temporary file");
    let settings = Settings::collect(|key| match key {
        "ssl.keystore.location" => Some((key.to_owned(), file.display().to_string())),
        "ssl.key.password" if data.starts_with(&[0xfe, 0xed, 0xfe, 0xed]) => Some((key.to_owned(), "secret".to_owned())),
        _ => None,
    });
    let _ = settings.server();
    std::fs::remove_file(file).expect("it was written");
});
