//! Holds the edges between packages against the tables in `docs/internals/architecture.md`, and generates `crates/README.md`.
//! A package is named by its folder.

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::Value;

const INDEX: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md");
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/architecture.md");

/// The packages in the page's order, each with those that it may use.
fn allowed() -> Vec<(String, Vec<String>)> {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let mut packages: Vec<(String, Vec<String>)> = Vec::new();
    for line in page.lines().filter(|line| line.starts_with("| `")) {
        let mut cells = line.split('|').map(str::trim).skip(1);
        let package = cells.next().unwrap().trim_matches('`').to_owned();
        let uses = cells.next().unwrap();
        let above = || packages.iter().map(|(name, _)| name.clone());
        let may_use = match uses.split_once("all") {
            Some((_, but)) => above().filter(|name| !but.contains(&format!("`{name}`"))).collect(),
            None => uses.split_whitespace().map(|name| name.trim_matches('`').to_owned()).collect(),
        };
        packages.push((package, may_use));
    }
    packages
}

fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// What `cargo metadata` says about each package, by its folder.
fn manifests() -> BTreeMap<String, Value> {
    let metadata = cargo(&["metadata", "--format-version=1", "--no-deps", "--offline"]);
    let metadata: Value = serde_json::from_str(&metadata).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    packages.iter().map(|it| (folder(&it["manifest_path"]).unwrap(), it.clone())).collect()
}

/// The folder below `crates` in which a path lies.
fn folder(path: &Value) -> Option<String> {
    Some(path.as_str()?.rsplit_once("/crates/")?.1.split('/').next()?.to_owned())
}

/// What each package really depends on, dev-dependencies left out.
fn actual() -> BTreeMap<String, Vec<String>> {
    let uses = |manifest: &Value| {
        let edges = manifest["dependencies"].as_array().unwrap();
        edges.iter().filter(|edge| edge["kind"].is_null()).filter_map(|edge| folder(&edge["path"])).collect()
    };
    manifests().into_iter().map(|(package, manifest)| (package, uses(&manifest))).collect()
}

/// A table for each layer of the page, with the descriptions of its packages.
fn index_tables() -> String {
    let (page, manifests) = (std::fs::read_to_string(PAGE).unwrap(), manifests());
    let section = page.split("\n## ").find(|it| it.starts_with("Crates")).unwrap();
    let mut tables = String::new();
    for line in section.lines() {
        if let Some(layer) = line.strip_prefix("### ") {
            tables += &format!("\n## {layer}\n\n| crate | what it owns |\n|---|---|\n");
        } else if line.starts_with("| `") {
            let package = line.split('`').nth(1).unwrap();
            let field = |key: &str| {
                manifests[package][key].as_str().unwrap_or_else(|| panic!("{package} has no {key}"))
            };
            let (name, description) = (field("name"), field("description"));
            let note =
                if name == format!("milena-{package}") { String::new() } else { format!(" (`{name}`)") };
            tables += &format!("| [{package}]({package}){note} | {description} |\n");
        }
    }
    tables
}

#[test]
fn index_of_crates_is_current() {
    let found = std::fs::read_to_string(INDEX).unwrap();
    let wanted = found.split("\n## ").next().unwrap().to_owned() + &index_tables();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(INDEX, wanted).unwrap();
    } else {
        assert!(found == wanted, "crates/README.md is not current: UPDATE_DOCS=1 cargo test index_of_crates");
    }
}

#[test]
fn packages_depend_only_upwards() {
    let (allowed, actual) = (allowed(), actual());
    let named: Vec<_> = allowed.iter().map(|(name, _)| name.as_str()).collect();
    for (at, (package, may_use)) in allowed.iter().enumerate() {
        assert!(
            may_use.iter().all(|used| named[..at].contains(&used.as_str())),
            "{package} uses a package below it"
        );
        let uses =
            actual.get(package).unwrap_or_else(|| panic!("{package} is on the page but has no package"));
        let forbidden: Vec<_> = uses.iter().filter(|used| !may_use.contains(used)).collect();
        assert!(forbidden.is_empty(), "{package} depends on {forbidden:?}, the page allows {may_use:?}");
    }
    let unlisted: Vec<_> = actual.keys().filter(|package| !named.contains(&package.as_str())).collect();
    assert!(unlisted.is_empty(), "packages without a row on the page: {unlisted:?}");
}

/// The packages whose row forbids I/O.
fn pure() -> Vec<String> {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| `") && line.contains("I/O"));
    let packages: Vec<_> = rows.map(|line| line.split('`').nth(1).unwrap().to_owned()).collect();
    assert!(!packages.is_empty(), "no row of {PAGE} forbids I/O");
    packages
}

fn read(path: &str) -> Option<String> {
    std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).ok()
}

/// Whether `package` depends on `other`, directly or through further packages.
fn reaches(edges: &BTreeMap<String, Vec<String>>, package: &str, other: &str) -> bool {
    edges[package].iter().any(|used| used == other || reaches(edges, used, other))
}

#[test]
fn pure_packages_have_no_runtime() {
    for package in pure() {
        let manifest = read(&format!("crates/{package}/Cargo.toml")).unwrap();
        let normal = manifest.split("[dev-dependencies]").next().unwrap();
        assert!(!normal.contains("tokio"), "{package} is pure but depends on tokio");
    }
}

#[test]
fn pure_packages_are_linted_for_clocks_and_randomness() {
    let rules = read("clippy-pure.toml").unwrap();
    for package in pure() {
        let path = format!("crates/{package}/clippy.toml");
        assert!(
            read(&path).is_some_and(|it| it == rules),
            "{package} is pure: ln -s ../../clippy-pure.toml {path}"
        );
    }
}

/// Otherwise each change of the broker compiles them again.
#[test]
fn tools_and_drills_do_not_depend_on_the_broker() {
    let edges = actual();
    assert!(reaches(&edges, "broker", "server-common"));
    for package in ["admin", "tool-common", "commands", "kafka-tools", "drill"] {
        // Every part of the broker uses `server-common`.
        assert!(!reaches(&edges, package, "server-common"), "{package} depends on a part of the broker");
    }
}

/// Otherwise `cargo test` compiles again what `cargo build` has compiled, and tests another product.
#[test]
fn tests_switch_on_no_feature_in_the_libraries_of_the_binary() {
    let features = |selection: &[&str]| {
        let tree = ["tree", "--locked", "--prefix=none", "--format={p};{f}", "--edges=normal,no-proc-macro"];
        let text = cargo(&[&tree, selection].concat());
        let lines = text.lines().filter_map(|line| line.trim_end_matches(" (*)").split_once(';'));
        lines.map(|(package, features)| (package.to_owned(), features.to_owned())).collect::<BTreeMap<_, _>>()
    };
    let (binary, tests) = (features(&["--package=milena-cli"]), features(&["--workspace", "--edges=dev"]));
    assert!(binary.len() > 100, "{binary:?}");
    for (package, features) in binary {
        assert_eq!(features, tests[&package], "{package} has other features in the binary than in the tests");
    }
}

#[test]
fn each_walk_names_existing_files_once() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let section = page.split("\n## ").find(|it| it.starts_with("Walks through")).unwrap();
    let walks: Vec<_> = section.split("\n### ").collect();
    assert_eq!(walks.len(), 1 + 5);
    for walk in walks {
        let files: Vec<_> = walk.split('`').filter(|it| it.ends_with(".rs")).collect();
        assert!(!files.is_empty(), "{walk}");
        for (at, file) in files.iter().enumerate() {
            assert!(read(&format!("crates/{file}")).is_some(), "crates/{file} does not exist");
            assert!(!files[..at].contains(file), "a walk comes to {file} twice");
        }
    }
}
