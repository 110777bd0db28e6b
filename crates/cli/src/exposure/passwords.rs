//! Finds passwords from documentation and examples, which attackers try first.

use std::collections::BTreeMap;

use milena_config::{BrokerConfig, Layer};
use milena_security::jaas::{JaasFile, JaasModule};

use super::finding::Finding;
use super::node::Node;
use super::ports::Port;

/// Passwords of the documentation and the examples of Apache Kafka, of common images, and of Java.
const EXAMPLES: [&str; 19] = [
    "admin",
    "admin-secret",
    "alice-secret",
    "bitnami",
    "bob-secret",
    "broker-secret",
    "changeit",
    "changeme",
    "client-secret",
    "confluent",
    "controller_password",
    "kafka",
    "kafka-secret",
    "interbroker_password",
    "password",
    "password1",
    "secret",
    "test1234",
    "user_password",
];

/// A finding for each user and keystore with such a password. None of them repeats it.
pub(super) fn findings(node: &Node<'_>) -> Vec<Finding> {
    let is_open =
        Port::all(node.config, node.node_port).iter().any(|port| port.name != "http" && !port.local);
    let user = |found: Found| {
        let Found { user, place, replacement, hint } = found;
        let problem = format!("user {user} of {place} has a password that is published in examples");
        let finding = if is_open { Finding::open(problem) } else { Finding::warning(problem) };
        Finding { hint, ..finding.add(replacement) }
    };
    users(node).into_iter().map(user).chain(keystores(node.config)).collect()
}

/// A user with an example's password.
#[derive(PartialEq)]
struct Found {
    user: String,
    /// Where the password is written.
    place: String,
    /// What to write there instead.
    replacement: String,
    hint: Option<&'static str>,
}

fn users(node: &Node<'_>) -> Vec<Found> {
    let mut found = Vec::new();
    if let Some(first) = node.first_user.filter(|it| is_example(&it.name, it.password.as_bytes())) {
        found.push(Found {
            user: first.name.clone(),
            place: "the first start".to_owned(),
            replacement: format!("milena.bootstrap.user={}:{}", first.name, (node.new_secret)()),
            hint: Some("after the first start, `milena security user add` changes a password"),
        });
    }
    // A broker logs in to others as one of its users: all options of a user need the same password.
    let mut passwords = BTreeMap::new();
    for (place, module) in modules(node) {
        for (user, options) in examples(&module) {
            let password = passwords.entry(user.clone()).or_insert_with(node.new_secret);
            let replacement: Vec<String> =
                options.iter().map(|option| format!("{option}=\"{password}\"")).collect();
            let (place, replacement) = (place.clone(), replacement.join(" "));
            let user = Found { user, place, replacement, hint: Some("the same on every broker") };
            if !found.contains(&user) {
                found.push(user);
            }
        }
    }
    found
}

/// The users of a login module that have such a password, each with the options that contain it.
fn examples(module: &JaasModule) -> BTreeMap<String, Vec<&str>> {
    let mut found = BTreeMap::<_, Vec<&str>>::new();
    for (option, password) in &module.options {
        let user = match option.strip_prefix("user_") {
            Some(user) => user.to_owned(),
            None if option == "password" => {
                let name = module.options.get("username").map(|name| name.expose().to_vec());
                String::from_utf8_lossy(&name.unwrap_or_default()).into_owned()
            }
            None => continue,
        };
        if is_example(&user, password.expose()) {
            found.entry(user).or_default().push(option);
        }
    }
    found
}

/// The login modules in settings and in the JAAS file, each with its place. The broker reports those that cannot be read.
fn modules(node: &Node<'_>) -> Vec<(String, JaasModule)> {
    let settings = node.config.layer(Layer::Static).iter();
    let texts = settings.filter(|(name, _)| name.ends_with("sasl.jaas.config"));
    let mut modules: Vec<_> =
        texts.filter_map(|(name, text)| Some((name.clone(), JaasModule::from_setting(text).ok()?))).collect();
    if let Some((name, text)) = node.jaas_file
        && let Ok(file) = JaasFile::parse(text)
    {
        let listeners = node.config.listeners();
        let of_controllers = listeners.controller_protocol.iter().filter(|(_, it)| it.is_sasl());
        let names = listeners.bind.iter().map(|it| &it.name).chain(of_controllers.map(|(name, _)| name));
        let sections = names.filter_map(|name| file.for_listener(name));
        let expand = |value: &str| node.config.java_properties().expand(value);
        let expanded = sections.flatten().filter_map(|module| module.expanded(expand).ok());
        modules.extend(expanded.map(|module| (name.to_owned(), module)));
    }
    modules
}

fn keystores(config: &BrokerConfig) -> impl Iterator<Item = Finding> {
    let secret = |name: &str| name.ends_with("ssl.keystore.password") || name.ends_with("ssl.key.password");
    let settings = config.layer(Layer::Static).iter().filter(move |(name, _)| secret(name));
    settings.filter(|(_, password)| EXAMPLES.contains(&password.as_str())).map(|(name, _)| {
        Finding::warning(format!("{name} is published in examples: any reader of the file has the key"))
            .hint("keytool -storepasswd changes it")
    })
}

fn is_example(user: &str, password: &[u8]) -> bool {
    password == user.as_bytes() || EXAMPLES.iter().any(|example| example.as_bytes() == password)
}
