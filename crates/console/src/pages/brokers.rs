//! The brokers and the balancer. What would break if I stopped this broker?

use std::collections::BTreeMap;

use maud::{Markup, html};
use milena_admin::cluster::{self, Broker, Quorum};
use milena_admin::conditions::{self, Fenced};
use milena_admin::explained::{Facts, LossEffect};
use milena_admin::topics::{self, TopicDescription};
use milena_admin::{balance, counted, drain, reports};
use milena_reports::verification::ScrubReport;
use milena_reports::{BrokerCondition, HostReport, ReportQuery};
use milena_security::Operation;
use milena_wire::describe_cluster::BalanceReport;

use super::{events, partitions};
use crate::connections::address;
use crate::html::units::{count, known, size, span};
use crate::html::{
    Screen, Tone, action_link, badge, bar, broker_link, figures, notice, partition_link, some_of, table,
    verdict,
};
use crate::http::{PageError, PageResult, url};
use crate::visit::Visit;

/// Moves of the balancer that are listed.
const MOVES: usize = 100;

/// What both pages ask the cluster.
struct Placement {
    topics: Vec<TopicDescription>,
    min_isr: BTreeMap<String, usize>,
    quorum: Option<Quorum>,
    fenced: Fenced,
    hosts: BTreeMap<i32, HostReport>,
    balance: Option<BalanceReport>,
}

/// What the stop of one broker would do.
struct StopImpact<'a> {
    partitions: BTreeMap<LossEffect, Vec<(&'a str, i32)>>,
    leaders: usize,
    tone: Tone,
    answer: String,
}

impl Placement {
    async fn of(visit: &Visit<'_>) -> PageResult<Self> {
        let topics = topics::describe_all(visit.client).await?;
        let (min_isr, quorum) =
            (cluster::min_isr(visit.client, &topics).await?, partitions::quorum(visit).await);
        let fenced = visit.fenced().await;
        let mut asked = if visit.may(Operation::Describe).await { visit.live.clone() } else { Vec::new() };
        asked.extend(fenced.answering());
        let hosts = reports::ask(visit.client, &asked, &ReportQuery::Host).await;
        let hosts: BTreeMap<_, _> = hosts.into_iter().filter_map(|(id, it)| Some((id, it.ok()?))).collect();
        let has_balancer = !hosts.is_empty() && quorum.as_ref().and_then(Quorum::controller).is_some();
        let balance = if has_balancer { balance::report(visit.client, &[]).await.ok() } else { None };
        Ok(Self { topics, min_isr, quorum, fenced, hosts, balance })
    }

    fn impact(&self, visit: &Visit<'_>, broker: &Broker) -> StopImpact<'_> {
        let (id, mut partitions, mut leaders) = (broker.id, BTreeMap::<_, Vec<_>>::new(), 0);
        for topic in &self.topics {
            let min_isr = self.min_isr.get(&topic.name).copied().unwrap_or(1);
            for it in topic.partitions.iter().filter(|it| it.replicas.contains(&id)) {
                let loss = Facts::new(it, &visit.members, None, min_isr, None).loss(id);
                partitions.entry(loss).or_default().push((&*topic.name, it.index));
                leaders += usize::from(it.leader == Some(id));
            }
        }
        let stop = self.hosts.get(&id).and_then(|it| it.stop.as_ref());
        let loses = |group: &str| stop.is_some_and(|it| it.raft_groups_lost.iter().any(|name| name == group));
        let (tone, answer) = match (partitions.first_key_value(), &self.quorum) {
            _ if loses("cluster") => (Tone::Bad, "the quorum loses its majority".to_owned()),
            _ if loses("coordination") => (Tone::Bad, "all groups, commits and transactions stop".to_owned()),
            _ if loses("share") => (Tone::Bad, "all share groups stop".to_owned()),
            _ if broker.fenced => (Tone::Plain, "it leads nothing already".to_owned()),
            (_, Some(quorum)) if !quorum.has_majority_without(Some(id)) => {
                (Tone::Bad, "the quorum loses its majority".to_owned())
            }
            (Some((LossEffect::Offline, all)), _) => {
                (Tone::Bad, format!("{} offline", counted(all.len(), "partition")))
            }
            (Some((LossEffect::RefusesWrites, all)), _) => {
                (Tone::Bad, format!("acks=all fails in {}", counted(all.len(), "partition")))
            }
            _ if stop.is_some_and(|it| !it.wait_for.is_empty()) => (
                Tone::Warning,
                format!("not safe yet: {}", stop.map(|it| it.wait_for.join("; ")).unwrap_or_default()),
            ),
            // Only Milena's brokers report the voters of the Raft group `coordination`.
            _ if stop.is_none() && !self.hosts.is_empty() => {
                (Tone::Plain, "no partition breaks; ask its /safe-to-stop about groups".to_owned())
            }
            (_, Some(_)) if self.min_isr.len() == self.topics.len() => {
                (Tone::Good, "nothing breaks".to_owned())
            }
            _ => (Tone::Plain, "nothing breaks that you may see".to_owned()),
        };
        StopImpact { partitions, leaders, tone, answer }
    }

    fn states(&self, visit: &Visit<'_>, broker: &Broker) -> Markup {
        let balanced = self.balance.as_ref().and_then(|it| drain::find_broker(it, broker.id).ok());
        html! {
            @let fenced = self.fenced.get(broker.id);
            @if broker.fenced { (badge(if conditions::is_retired(&fenced) { Tone::Plain } else { Tone::Bad }, fenced.condition.label())) }
            @else if visit.live.contains(&broker.id) { (badge(Tone::Good, "up")) }
            @else { (badge(Tone::Bad, "no answer")) }
            @if let Some(it) = balanced.filter(|it| !["up", "down", "full"].contains(&&*it.state)) { " " (badge(Tone::Warning, &it.state)) }
            @if self.quorum.as_ref().and_then(Quorum::controller) == Some(broker.id) { " " (badge(Tone::Plain, "controller")) }
        }
    }
}

pub(crate) async fn list(visit: &Visit<'_>) -> PageResult<Screen> {
    let found = Box::pin(Placement::of(visit)).await?;
    let rows = html! {
        @for broker in &visit.members.brokers {
            @let (impact, host) = (found.impact(visit, broker), found.hosts.get(&broker.id));
            tr {
                td { (broker_link(broker.id)) }
                td.name { (address(&broker.host, broker.port)) @if let Some(rack) = &broker.rack { small { "rack " (rack) } } }
                td { (found.states(visit, broker)) }
                td.n { (count(impact.leaders)) }
                td.n { (count(impact.partitions.values().map(Vec::len).sum::<usize>())) }
                td.n { (known(host.and_then(|it| it.dirs.iter().filter_map(|it| it.free_bytes).min()).map(|it| size(it as i64)))) }
                td { (badge(impact.tone, &impact.answer)) }
            }
        }
    };
    let body = html! {
        (table("Brokers", &["Broker", "Address", "State", "#Leaders", "#Replicas", "#Free disk", "If it stops"], "", rows))
        @if let Some(report) = &found.balance { h2 { "Balancer: " (&*report.state) } (moves(report)) }
    };
    let buttons = action_link(visit, "Elect preferred leaders", "broker/elect", &[]);
    Ok(Screen {
        buttons,
        command: visit.command("cluster describe", &[]),
        refreshes: true,
        ..Screen::new("Brokers", body)
    })
}

/// What the balancer moves, and why.
pub(crate) fn moves(report: &BalanceReport) -> Markup {
    let rows = html! {
        @for it in report.moves.iter().take(MOVES) {
            tr {
                td.name { (partition_link(&it.topic, it.partition)) }
                td { (badge(Tone::Plain, &it.stage)) }
                td { (&*it.step) " from " (it.from_broker) " to " (it.to_broker) }
                td.n { (size(it.size_bytes)) }
                td.wide { (&*it.why) }
            }
        }
    };
    html! {
        @for it in &report.waiting { (notice(Tone::Plain, it)) }
        @for broker in &report.brokers {
            @for it in &broker.obstacles { (notice(Tone::Warning, &format!("broker {} keeps {it}", broker.broker_id))) }
        }
        (table("Moves", &["Partition", "Stage", "Move", "#To copy", "Why"], "Nothing moves.", rows))
        @if report.moves.len() > MOVES { p.muted { "And " (report.moves.len() - MOVES) " more." } }
    }
}

pub(crate) async fn one(visit: &Visit<'_>) -> PageResult<Screen> {
    let id: i32 = visit.params.required_number("broker")?;
    let broker = visit.members.brokers.iter().find(|it| it.id == id);
    let broker = broker.ok_or_else(|| PageError::missing(format!("broker {id} is not registered")))?;
    let found = Box::pin(Placement::of(visit)).await?;
    let (impact, history) =
        (found.impact(visit, broker), events::history(visit, &|it| events::is_about_broker(it, id)).await);
    let body = html! {
        p.muted { (found.states(visit, broker)) " " (address(&broker.host, broker.port)) }
        @if broker.fenced {
            @let fenced = found.fenced.get(id);
            @let (problem, fix) = conditions::advice(&fenced);
            @let answer = if fenced.condition == BrokerCondition::Down { "This broker is down" } else { "This broker serves no clients" };
            (verdict(if conditions::is_retired(&fenced) { Tone::Plain } else { Tone::Bad }, answer, &[problem, fix]))
        }
        @if !broker.fenced || impact.tone == Tone::Bad {
            (verdict(impact.tone, &format!("If this broker stops: {}", impact.answer), &[]))
        }
        (losses(&impact))
        @if let Some(report) = found.hosts.get(&id) { (host(report)) }
        (history)
    };
    let named = [("broker", visit.params.text("broker"))];
    let buttons = html! {
        a.button href=(url("broker/settings", &named)) { "All settings" }
        @match found.balance.as_ref().and_then(|it| drain::find_broker(it, id).ok()).map(drain::is_drained) {
            Some(true) => (action_link(visit, "End the drain", "broker/undrain", &named)),
            Some(false) => (action_link(visit, "Drain", "broker/drain", &named)),
            None => {}
        }
    };
    Ok(Screen { buttons, refreshes: true, ..Screen::new(&format!("Broker {id}"), body) })
}

fn losses(impact: &StopImpact<'_>) -> Markup {
    let effect = |loss: &LossEffect| match loss {
        LossEffect::Offline => badge(Tone::Bad, "no reads, no writes"),
        LossEffect::RefusesWrites => badge(Tone::Bad, "acks=all is refused"),
        LossEffect::NewLeader => badge(Tone::Plain, "another replica leads"),
        LossEffect::FewerCopies => badge(Tone::Plain, "one copy less"),
    };
    let rows = html! {
        @for (loss, all) in &impact.partitions {
            tr {
                td { (effect(loss)) }
                td.n { (count(all.len())) }
                td.wide { (some_of(if *loss < LossEffect::NewLeader { 100 } else { 8 }, &mut all.iter().map(|it| partition_link(it.0, it.1)))) }
            }
        }
    };
    table("Partitions", &["Without this broker", "#Count", "Partitions"], "It has no replicas.", rows)
}

fn host(report: &HostReport) -> Markup {
    let ago = |at: i64| format!("{} ago", span(((report.time_ms - at).max(0) / 1000) as f64));
    let verified = |it: &ScrubReport| it.verified_ms.map_or("not yet".to_owned(), ago);
    let dirs = html! {
        @for it in &report.dirs {
            tr {
                td.wide { (it.path) @if it.failed { " " (badge(Tone::Bad, "failed")) } }
                td.n {
                    @if let (Some(total), Some(free)) = (it.total_bytes, it.free_bytes) {
                        @let used = total.saturating_sub(free);
                        (size(used as i64)) " of " (size(total as i64)) (bar(used as f64, total as f64))
                    }
                }
            }
        }
    };
    html! {
        h2 { "Process and disks" }
        (figures(&[
            ("Release", report.release.clone()),
            ("Up for", span((report.up_ms / 1000) as f64)),
            ("Memory", known(report.resident_bytes.map(|it| size(it as i64)))),
            ("Connections", count(report.connections)),
            ("Logs verified", known(report.scrub.as_ref().map(verified))),
        ]))
        @for it in report.scrub.iter().flat_map(|it| &it.damage) { p { (badge(Tone::Bad, "damaged")) " " (it) } }
        (table("Directories", &["Directory", "#Volume used"], "No directories.", dirs))
    }
}
