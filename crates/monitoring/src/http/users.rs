//! Metrics of users and budgets. Each family names only the users with the highest values.

use std::cmp::Reverse;

use milena_config::budgets::Budget;
use milena_reports::usage::UserUsage;
use milena_requests::api::services::Services;
use milena_server_common::excesses;

use super::exposition::{Kind, Page};

/// Most users in a family.
const NAMED: usize = 100;

type Figure = fn(&UserUsage) -> u64;

const FAMILIES: [(&str, Kind, &str, Figure); 7] = [
    ("milena_user_connections", Kind::Gauge, "Open connections.", |it| it.connections),
    ("milena_user_requests_total", Kind::Counter, "Answered requests.", |it| it.total.requests),
    ("milena_user_request_bytes_total", Kind::Counter, "Bytes of requests.", |it| it.total.bytes_in),
    ("milena_user_fetched_bytes_total", Kind::Counter, "Bytes of records read.", |it| it.total.bytes_out),
    ("milena_user_errors_total", Kind::Counter, "Error codes in responses.", |it| it.total.errors),
    ("milena_user_new_producer_ids_total", Kind::Counter, "New producer ids.", |it| it.producer_ids.total),
    ("milena_user_new_groups_total", Kind::Counter, "New groups.", |it| it.groups.total),
];

pub(super) fn render(page: &mut Page, services: &Services) {
    let mut users = services.quotas.users.report();
    page.gauge("milena_users", "Users and addresses that this broker has figures of.", users.len());
    for (name, kind, help, figure) in FAMILIES {
        users.sort_by_key(|it| Reverse(figure(it)));
        let mut family = page.family(name, kind, help);
        users.iter().take(NAMED).for_each(|it| family.sample(&[("user", &it.user)], figure(it)));
    }
    budgets(page, services);
}

fn budgets(page: &mut Page, services: &Services) {
    let (config, counts) = (services.cluster.settings(), excesses::counts());
    let help = "Requests and connections beyond a budget.";
    let mut family = page.family("milena_budget_excesses_total", Kind::Counter, help);
    for budget in Budget::ALL {
        // A rate needs the 0 before the first excess.
        let unused = config.budgets().has(*budget).then_some((*budget, 0, 0));
        let Some((_, refused, logged)) = counts.iter().copied().find(|it| it.0 == *budget).or(unused) else {
            continue;
        };
        family.sample(&[("budget", &budget.name()), ("action", &"refused")], refused);
        family.sample(&[("budget", &budget.name()), ("action", &"logged")], logged);
    }
    let help = "Part of milena.budget.bytes that the topics of a prefix use on this broker.";
    let mut family = page.family("milena_budget_bytes_used_ratio", Kind::Gauge, help);
    for (prefix, limit) in config.budgets().prefixes(Budget::Bytes) {
        let Some(bytes) = services.quotas.stored_bytes.of(prefix) else { continue };
        let ratio = bytes as f64 / limit.max(1) as f64;
        family.sample(&[("prefix", &format_args!("{prefix}*"))], format_args!("{ratio:.3}"));
    }
}
