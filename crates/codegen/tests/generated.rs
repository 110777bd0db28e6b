//! The generated code in the repository is that of the files in `proto/`.

use std::path::Path;
use std::{env, fs};

const CRATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PROTO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto");

/// The files in `proto/` that define a service.
const SERVICES: &[&str] = &[
    "raft.proto",
    "control.proto",
    "liveness.proto",
    "replica.proto",
    "transactions.proto",
    "balance.proto",
    "share.proto",
    "mirror.proto",
    "registry.proto",
    "zone.proto",
    "listings.proto",
];

#[test]
fn code_of_the_messages_is_current() {
    // Maps in key order: equal states have equal bytes on every node.
    check("metadata", &["metadata.proto"], |files, out| {
        prost_build::Config::new()
            .btree_map(["."])
            .out_dir(out)
            .compile_fds(protox::compile(files, [PROTO])?)?;
        Ok(())
    });
    check("registry", &["registry_state.proto"], |files, out| {
        Ok(prost_build::Config::new().out_dir(out).compile_fds(protox::compile(files, [PROTO])?)?)
    });
    // Contents are slices of the entry or the request that they came in.
    for (name, file) in [
        ("group", "group.proto"),
        ("share", "share_state.proto"),
        ("txn", "txn.proto"),
        ("tier", "tier.proto"),
        ("quorum", "raft.proto"),
    ] {
        check(name, &[file], |files, out| {
            prost_build::Config::new()
                .boxed(".milena.group.v1.ChangeConsumerGroup.application")
                .bytes(["."])
                .out_dir(out)
                .compile_fds(protox::compile(files, [PROTO])?)?;
            Ok(())
        });
    }
}

#[test]
fn code_of_the_services_is_current() {
    check("peer", SERVICES, |files, out| {
        tonic_prost_build::configure()
            .bytes(".")
            .out_dir(out)
            .extern_path(".milena.raft", "::milena_quorum::message")
            .compile_fds(protox::compile(files, [PROTO])?)?;
        Ok(())
    });
}

/// Compares what `generate` makes of `files` with `src/generated` of the crate, or writes it there on request.
fn check(
    name: &str,
    files: &[&str],
    generate: impl FnOnce(&[&str], &Path) -> Result<(), Box<dyn std::error::Error>>,
) {
    let fresh = env::temp_dir().join(format!("milena-codegen-{}-{name}", std::process::id()));
    fs::create_dir_all(&fresh).unwrap();
    generate(files, &fresh).unwrap();
    let kept = Path::new(CRATES).join(name).join("src/generated");
    let updates = env::var_os("UPDATE_GENERATED").is_some();
    if updates {
        let _ = fs::remove_dir_all(&kept);
        fs::create_dir_all(&kept).unwrap();
    }
    let mut generated = 0;
    for file in fs::read_dir(&fresh).unwrap().map(Result::unwrap) {
        let (code, kept) = (fs::read_to_string(file.path()).unwrap(), kept.join(file.file_name()));
        if updates {
            fs::write(&kept, &code).unwrap();
        }
        assert!(
            fs::read_to_string(&kept).is_ok_and(|kept| kept == code),
            "{} is not the code of {files:?}: run UPDATE_GENERATED=1 cargo test -p milena-codegen",
            kept.display()
        );
        generated += 1;
    }
    assert_eq!(fs::read_dir(&kept).unwrap().count(), generated, "files left over in {}", kept.display());
    fs::remove_dir_all(&fresh).unwrap();
}
