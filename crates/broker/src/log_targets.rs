//! Keeps log filters working that name `milena_broker`. The target of a log line is the path of its module, and most of
//! the broker's modules lie in other crates.

/// The name that stands for all crates of the broker.
const BROKER: &str = "milena_broker";

/// A module below [`BROKER`] as filters may name it, and the modules that hold its parts.
const MOVED: &[(&str, &[&str])] = &[
    ("", &["milena_server_common"]),
    ("::api", &["milena_requests::api"]),
    ("::controller", &["milena_controller", "milena_cluster"]),
    ("::controller::liveness", &["milena_controller::failure_detection"]),
    ("::coordinators", &["milena_coordinators"]),
    (
        "::network",
        &[
            "milena_requests::network",
            "milena_requests::network::limits",
            "milena_requests::network::login",
            "milena_listeners",
        ],
    ),
    ("::network::listener_sasl", &["milena_listeners::sasl"]),
    ("::network::listener_tls", &["milena_listeners::tls"]),
    ("::network::listeners", &["milena_listeners::sockets"]),
    ("::node::formation", &["milena_listeners::peer"]),
    ("::operations", &["milena_operations"]),
    ("::quotas", &["milena_requests::quotas"]),
    ("::replicas", &["milena_replica_manager", "milena_replica"]),
    ("::shares", &["milena_share_manager"]),
];

/// Adds to a filter such as `info,milena_broker=debug` the same directives for the other crates of the broker. They come
/// first, so that a directive that names one of these crates wins.
pub fn with_moved_targets(filter: &str) -> String {
    let mut directives: Vec<String> = filter.split(',').flat_map(moved).collect();
    directives.push(filter.to_owned());
    directives.join(",")
}

fn moved(directive: &str) -> Vec<String> {
    let Some(rest) = directive.trim().strip_prefix(BROKER) else { return Vec::new() };
    let (module, level) = rest.split_at(rest.find(['=', '[']).unwrap_or(rest.len()));
    let of_row = |(old, targets): &'static (&str, &[&str])| {
        let below = if old.starts_with(module) { Some("") } else { module.strip_prefix(old) };
        targets.iter().filter_map(move |target| Some(format!("{target}{}{level}", below?)))
    };
    MOVED.iter().flat_map(of_row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directive_for_the_broker_reaches_the_crates_that_hold_its_modules() {
        for (filter, directive, want) in [
            ("info,milena_broker=debug", "milena_requests::api=debug", true),
            ("milena_broker", "milena_controller", true),
            ("milena_broker::replicas=trace", "milena_replica_manager=trace", true),
            ("milena_broker::replicas=trace", "milena_controller=trace", false),
            ("milena_broker::replicas::cleaner=off", "milena_replica_manager::cleaner=off", true),
            ("milena_broker::replicas::cleaner=off", "milena_replica_manager=off", false),
            ("milena_broker::access=debug", "milena_server_common::access=debug", true),
        ] {
            let all = with_moved_targets(filter);
            assert_eq!(all.split(',').any(|it| it == directive), want, "{all}");
            assert!(all.ends_with(filter), "{all}");
        }
        assert_eq!(with_moved_targets("info,openraft=error"), "info,openraft=error");
    }
}
