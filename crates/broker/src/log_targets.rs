//! Lets `milena_broker` in a log filter stand for the whole broker. The target of a log line is the path of its module,
//! and most of the broker's modules lie in other crates.

const BROKER: &str = "milena_broker";

const OTHER_CRATES: &[&str] = &[
    "milena_cluster",
    "milena_controller",
    "milena_coordinators",
    "milena_listeners",
    "milena_mirror_manager",
    "milena_monitoring",
    "milena_registry_manager",
    "milena_replica",
    "milena_replica_manager",
    "milena_requests",
    "milena_server_common",
    "milena_share_manager",
    "milena_tier_manager",
];

/// Adds to a filter such as `info,milena_broker=debug` the same directive for the other crates of the broker. These come
/// first, so that a directive that names one of them wins.
pub fn with_all_broker_crates(filter: &str) -> String {
    let levels = filter.split(',').filter_map(|directive| directive.trim().strip_prefix(BROKER));
    let levels = levels.filter(|rest| rest.is_empty() || rest.starts_with(['=', '[']));
    let added = levels.flat_map(|level| OTHER_CRATES.iter().map(move |name| format!("{name}{level},")));
    added.collect::<String>() + filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directive_for_the_broker_reaches_all_its_crates() {
        for (filter, directive, want) in [
            ("info,milena_broker=debug", "milena_requests=debug", true),
            ("milena_broker", "milena_controller", true),
            ("milena_broker::node=trace", "milena_controller=trace", false),
        ] {
            let all = with_all_broker_crates(filter);
            assert_eq!(all.split(',').any(|it| it == directive), want, "{all}");
            assert!(all.ends_with(filter), "{all}");
        }
        assert_eq!(with_all_broker_crates("info,openraft=error"), "info,openraft=error");
    }
}
