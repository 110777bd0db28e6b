//! Properties of the API. `tests/suites/test_schemas.py` has its single cases.

use std::collections::BTreeMap;

use milena_config::BrokerConfig;
use milena_reports::registry::RegistryRequest;
use milena_state_machine::{Changes, Replicated};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use crate::api::{IMPORT_PATH, Situation, answer};
use crate::entry::to_json;
use crate::transfer::{Item, Page, TopicReplay};
use crate::{ParsedSchemas, Policy, Registry, subject};

/// The state after these requests, and its changed pairs.
fn after(requests: &[RegistryRequest]) -> (Registry, Changes) {
    let (mut registry, mut changes, parsed) =
        (Registry::default(), Changes::default(), ParsedSchemas::default());
    let policy = Policy::of(&BrokerConfig::new(Default::default()).unwrap());
    for request in requests {
        let outcome = answer(
            Situation { registry: &registry, parsed: &parsed, policy: &policy, may: &|_| true, now_ms: 1 },
            request,
        );
        assert!(outcome.response.status < 500 && (outcome.command.is_none() || request.method != "GET"));
        assert!(outcome.command.is_none_or(|it| registry.apply(it, &mut changes)));
    }
    (registry, changes)
}

fn request() -> impl Strategy<Value = RegistryRequest> {
    let subject = || select(&["a", "b", ":.c:a", ":.:a", ""][..]);
    (0..12, subject(), subject(), -1..4, any::<bool>()).prop_map(|(kind, name, other, number, flag)| {
        let schema = json!({ "type": "int", "n": number }).to_string();
        let references = json!([{ "name": "r", "subject": other, "version": number }]);
        let (method, target, body) = match kind {
            0..3 => ("POST", format!("/subjects/{name}/versions"), json!({ "schema": schema })),
            3 => (
                "POST",
                format!("/subjects/{name}/versions"),
                json!({ "schema": schema, "references": references }),
            ),
            4 => (
                "POST",
                format!("/subjects/{name}/versions"),
                json!({ "schema": "\"long\"", "id": number, "version": number }),
            ),
            5 => (
                "POST",
                format!("/subjects/{name}/versions"),
                json!({ "metadata": { "properties": { "n": number } } }),
            ),
            6 | 7 => ("DELETE", format!("/subjects/{name}?permanent={flag}"), json!({})),
            8 | 9 => ("DELETE", format!("/subjects/{name}/versions/{number}?permanent={flag}"), json!({})),
            10 => ("PUT", format!("/config/{name}"), json!({ "normalize": flag, "alias": other })),
            _ => (
                "PUT",
                format!("/mode/{name}?force=true"),
                json!({ "mode": if flag { "IMPORT" } else { "READWRITE" } }),
            ),
        };
        RegistryRequest::new(method, &target, &body.to_string())
    })
}

#[test]
fn given_up_version_keeps_the_acls_of_its_topic_and_a_dry_run_moves_none() {
    for (is_dry_run, want) in [(false, "a-value.given-up-1"), (true, "a-value")] {
        let target = format!("{IMPORT_PATH}?giveUp=true&dryRun={is_dry_run}");
        let (registry, _) = after(&[
            RegistryRequest::new("POST", "/subjects/a-value/versions", r#"{"schema":"\"int\""}"#),
            RegistryRequest::new("POST", &target, r#"{"versions":[["a-value",1,1]]}"#),
        ]);
        let found = Vec::from_iter(registry.all().map(|it| (&*it.subject, subject::topic(&it.subject))));
        assert_eq!(found, [(want, "a")]);
    }
}

#[test]
fn readonly_override_also_protects_a_subject_with_its_own_mode() {
    for (mode, versions) in [("READONLY", 1), ("READONLY_OVERRIDE", 0)] {
        let (registry, _) = after(&[
            RegistryRequest::new("PUT", "/mode/a", r#"{"mode":"READWRITE"}"#),
            RegistryRequest::new("PUT", "/mode", &json!({ "mode": mode }).to_string()),
            RegistryRequest::new("POST", "/subjects/a/versions", r#"{"schema":"\"int\""}"#),
        ]);
        assert_eq!(registry.all().count(), versions, "{mode}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn store_export_and_topic_give_the_same_state(requests in vec(request(), 0..40)) {
        let ((registry, mut changes), mut restored) = (after(&requests), Registry::default());
        let pairs = BTreeMap::from_iter(changes.take()).into_iter().filter_map(|(key, value)| Some((key, value?)));
        restored.replay_stored(pairs).unwrap();
        prop_assert_eq!(&restored, &registry);
        for version in registry.all() {
            prop_assert!(crate::parsed::references(&registry, version.context(), &version.content).is_ok());
        }

        let imported = |items| {
            let request = RegistryRequest::new("POST", IMPORT_PATH, &to_json(&Page { revision: 0, items }));
            Vec::from_iter(after(&[request]).0.items_from(0))
        };
        let (items, mut replay) = (Vec::from_iter(registry.items_from(0)), TopicReplay::default());
        prop_assert_eq!(&imported(items.clone()), &items);
        prop_assert!((0..items.len()).all(|at| registry.items_from(at).next().as_ref() == items.get(at)));
        for (key, value) in items.iter().filter_map(Item::to_record) {
            replay.record(0, key.as_bytes(), Some(value.as_bytes())).unwrap();
        }
        let [want, got] = [items, imported(replay.items())].map(|mut items| {
            items.retain(|it| !matches!(it, Item::Context { .. }));
            items
        });
        prop_assert_eq!(got, want);
    }

    #[test]
    fn any_target_is_answered(
        method in "GET|POST|PUT|DELETE",
        target in "(/(contexts|subjects|schemas|ids|guids|versions|config|-1|1|a|[:.%é*]{0,4})){0,6}(\\?(limit|subject)=.{0,3})?",
    ) {
        let body = r#"{"schema":"\"int\""}"#;
        after(&[RegistryRequest::new("POST", "/subjects/a/versions", body), RegistryRequest::new(&method, &target, body)]);
    }

    #[test]
    fn a_subject_has_one_stored_form(name in "(:\\.|[:.a]){0,8}") {
        let stored = subject::within(subject::DEFAULT, &name);
        prop_assert_eq!(subject::within(subject::DEFAULT, &stored), stored);
    }
}
