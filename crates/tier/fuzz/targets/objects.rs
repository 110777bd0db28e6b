//! Manifests and backups with any content and a right checksum.

#![no_main]

libfuzzer_sys::fuzz_target!(|message: &[u8]| {
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, message) as u32;
    let object = [message, &(message.len() as u32).to_be_bytes(), &crc.to_be_bytes()].concat();
    let _ = milena_tier::Manifest::decode(object.clone().into());
    let _ = milena_tier::backup::Backup::decode(object.into());
});
