//! Metrics of the schema registry and of validation. A broker that uses neither has none.

use milena_registry_manager::RegistryManager;

use crate::http::exposition::{Kind, Page};

pub(super) fn render(page: &mut Page, registry: &RegistryManager) {
    let (state, violations) = (registry.state(), registry.violations());
    if state.revision() == 0 && violations.is_empty() {
        return;
    }
    page.gauge(
        "milena_schema_versions",
        "Versions of all subjects, soft-deleted ones included.",
        state.version_count(),
    );
    page.gauge("milena_schema_bytes", "What counts for milena.registry.max.bytes.", state.bytes());
    let mut family = page.family(
        "milena_schema_violations_total",
        Kind::Counter,
        "Records that broke the schema rules of their topic.",
    );
    violations.iter().for_each(|(topic, count)| family.sample(&[("topic", topic)], count));
}
