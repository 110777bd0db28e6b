//! A request on each line: method, target and body. The last two are also read as a record of the topic `_schemas`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use milena_registry::api::{Situation, answer};
use milena_registry::transfer::TopicReplay;
use milena_registry::{ParsedSchemas, Policy, Registry};
use milena_reports::registry::RegistryRequest;

fuzz_target!(|text: &str| {
    let (mut registry, parsed, mut replay) = (Registry::default(), ParsedSchemas::default(), TopicReplay::default());
    let policy = Policy::of(&milena_config::BrokerConfig::new(Default::default()).unwrap());
    for line in text.lines() {
        let [method, target, body] = Vec::from_iter(line.splitn(3, ' '))[..] else { continue };
        let _ = replay.record(0, target.as_bytes(), Some(body.as_bytes()));
        let situation = Situation { registry: &registry, parsed: &parsed, policy: &policy, may: &|_| true, now_ms: 0 };
        let command = answer(situation, &RegistryRequest::new(method, target, body)).command;
        assert!(command.is_none_or(|it| registry.apply(it, &mut Default::default())));
    }
});
