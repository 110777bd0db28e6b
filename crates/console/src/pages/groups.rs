//! Who reads a topic, who is behind, and since when?

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use maud::{Markup, html};
use milena_admin::group_offsets::OffsetKind;
use milena_admin::time::now_ms;

use super::topic_frame::topic_screen;
use crate::html::units::{UNKNOWN, count, known, span};
use crate::html::{
    Screen, Tone, action_link, badge, figures, group_link, is_found, link, notice, paged, partition_link,
    search, some_of, sortable_table, table, time, topic_link,
};
use crate::http::{PageError, PageResult};
use crate::lags::{self, Behind, GroupPosition, Lags};
use crate::options::GroupFacts;
use crate::visit::Visit;

const HEADINGS: [(&str, Option<&str>); 7] = [
    ("Group", Some("name")),
    ("Topics", None),
    ("State", None),
    ("Type", None),
    ("#Lag", Some("lag")),
    ("#Behind by", Some("")),
    ("Oldest unread record", None),
];

/// A line of a list of groups.
#[derive(Default)]
pub(super) struct GroupSummary<'a> {
    id: &'a str,
    facts: Option<&'a GroupFacts>,
    topics: Vec<&'a str>,
    /// `None` without committed offsets.
    pub behind: Option<Behind>,
}

impl GroupSummary<'_> {
    /// The cells for the group and its topics.
    pub fn names(&self) -> Markup {
        html! { td.name { (group_link(self.id)) } td.name { (some_of(3, &mut self.topics.iter().map(|it| topic_link(it)))) } }
    }
}

/// The groups of both lists; the one that is behind the longest comes first.
pub(super) fn rows<'a>(listed: &'a [GroupFacts], lags: &'a Lags) -> Vec<GroupSummary<'a>> {
    let mut groups = BTreeMap::<&str, GroupSummary<'_>>::new();
    listed.iter().for_each(|it| groups.entry(&it.id).or_default().facts = Some(it));
    for ((group, topic), behind) in lags {
        let row = groups.entry(group).or_default();
        row.topics.push(topic);
        row.behind.get_or_insert_default().add(*behind);
    }
    let mut rows: Vec<_> = groups.into_iter().map(|(id, row)| GroupSummary { id, ..row }).collect();
    rows.sort_by_key(|it| Reverse(it.behind));
    rows
}

/// The cells for the lag in records, its age, and its beginning.
pub(super) fn lag_cells(behind: Option<Behind>) -> Markup {
    let age_ms = behind.filter(|it| it.records > 0).and_then(|it| it.age_ms);
    let tone = if behind.is_some_and(Behind::is_serious) { Tone::Warning } else { Tone::Plain };
    html! {
        td.n { (known(behind.map(|it| count(it.records)))) }
        td.n { @if let Some(ms) = age_ms { (badge(tone, &span(ms as f64 / 1000.0))) } @else { (UNKNOWN) } }
        td.rough { @if let Some(ms) = age_ms { (time(now_ms() - ms)) } }
    }
}

pub(crate) async fn list(visit: &Visit<'_>) -> PageResult<Screen> {
    let body = groups(visit, None).await?;
    Ok(Screen { command: visit.command("group list", &[]), refreshes: true, ..Screen::new("Groups", body) })
}

pub(crate) async fn of_topic(visit: &Visit<'_>) -> PageResult<Screen> {
    let body = groups(visit, Some(&visit.topic().await?.name)).await?;
    Ok(Screen {
        command: visit.command("group list", &[]),
        refreshes: true,
        ..topic_screen(visit, "Consumers", body)
    })
}

async fn groups(visit: &Visit<'_>, topic: Option<&str>) -> PageResult<Markup> {
    let (listed, lags) = tokio::join!(visit.site.options.groups.list(visit.client), lags::all(visit, topic));
    let lags = lags?;
    let mut all = rows(listed.as_deref().unwrap_or_default(), &lags);
    all.retain(|it| is_found(visit.params, it.id) && (topic.is_none() || it.behind.is_some()));
    match visit.params.text("sort") {
        "name" => all.sort_by_key(|it| it.id),
        "lag" => all.sort_by_key(|it| Reverse(it.behind.map(|it| it.records))),
        _ => {}
    }
    let (shown, pages) = paged(visit.asked, &all);
    let empty = if topic.is_some() { "No group has committed offsets in this topic." } else { "No groups." };
    Ok(html! {
        (search(visit.params, "Filter groups"))
        @if let Err(error) = &listed { (notice(Tone::Warning, &format!("the states of groups are not known: {error}"))) }
        (sortable_table(visit.asked, "Groups", &HEADINGS, empty, html! {
            @for it in shown {
                tr {
                    (it.names())
                    td { @if let Some(facts) = it.facts { (state(facts)) } }
                    td { @if let Some(facts) = it.facts { (facts.kind) } }
                    (lag_cells(it.behind))
                }
            }
        }))
        (pages)
    })
}

fn state(group: &GroupFacts) -> Markup {
    let tone = match group.state.as_str() {
        "Stable" => Tone::Good,
        "Empty" | "Dead" | "" => Tone::Plain,
        _ => Tone::Warning,
    };
    badge(tone, &group.state)
}

pub(crate) async fn one(visit: &Visit<'_>) -> PageResult<Screen> {
    let id = visit.params.required("group")?;
    let group = visit.site.options.groups.describe(visit.client, id).await?;
    let is_share = group.offsets() == OffsetKind::ShareStart;
    let (mut positions, catch_up) = match is_share {
        true => (lags::of_share_group(visit, id).await?, None),
        false => lags::of_group(visit, id).await?,
    };
    if group.state == "Dead" {
        return Err(PageError::missing(format!("there is no group {id}")));
    }
    positions.sort_by_key(|it| Reverse(it.behind));
    let mut sum = Behind::default();
    positions.iter().for_each(|it| sum.add(it.behind));
    let (shown, pages) = paged(visit.asked, &positions);
    let body = html! {
        @if group.members.is_empty() && sum.is_serious() {
            (notice(Tone::Warning, "this group is behind and has no members: start its consumers, or delete it if it is no longer used"))
        }
        (figures(&[
            ("State", group.state.clone()),
            ("Type", group.kind.clone()),
            ("Lag", known((!is_share || !positions.is_empty()).then(|| count(sum.records)))),
            ("Behind by", known(sum.seconds().map(span))),
            ("Catches up in", known(catch_up.map(span))),
        ]))
        h2 { "Offsets" }
        @if is_share { (start_offsets(shown)) } @else { (offsets(&group, shown)) }
        (pages)
        h2 { "Members" }
        (members(&group))
    };
    let buttons = html! {
        (action_link(visit, "Reset offsets", "group/reset", &[("group", id)]))
        (action_link(visit, "Delete this group", "group/delete", &[("group", id)]))
    };
    Ok(Screen {
        buttons,
        command: visit.command("group describe", &[id]),
        refreshes: true,
        ..Screen::new(id, body)
    })
}

fn offsets(group: &GroupFacts, positions: &[GroupPosition]) -> Markup {
    let owners: HashMap<_, _> = group
        .members
        .iter()
        .flat_map(|member| member.assignment.iter().map(move |it| (it, member)))
        .collect();
    let rows = html! {
        @for it in positions {
            tr {
                (position_cells(it))
                (lag_cells(it.end.map(|_| it.behind)))
                td.name { @if let Some(member) = owners.get(&it.partition) { (member.client) small { (member.host) } } }
            }
        }
    };
    table(
        "Offsets",
        &["Partition", "#Committed", "#End offset", "#Lag", "#Behind by", "Oldest unread record", "Read by"],
        "The group has committed nothing.",
        rows,
    )
}

/// The partition, the group's offset in it, and its end offset.
fn position_cells(it: &GroupPosition) -> Markup {
    let (topic, index) = (&*it.partition.topic, it.partition.partition);
    html! {
        @let next = [("topic", topic), ("partition", &index.to_string()), ("offset", &it.committed.to_string())];
        td.name { (partition_link(topic, index)) }
        td.n { (link(&count(it.committed), "topic", &next)) }
        td.n { (known(it.end.map(count))) }
    }
}

fn start_offsets(positions: &[GroupPosition]) -> Markup {
    let rows = html! {
        @for it in positions {
            tr {
                (position_cells(it))
                (lag_cells(Some(it.behind)))
                td.n { (known(it.in_flight.map(|it| count(it.acquired)))) }
                td.n { (known(it.in_flight.map(|it| count(it.released)))) }
                td.n { (known(it.in_flight.map(|it| count(it.dead_letters)))) }
            }
        }
    };
    let headings = [
        "Partition",
        "#Start offset",
        "#End offset",
        "#Lag",
        "#Behind by",
        "Oldest unfinished record",
        "#Acquired",
        "#Released",
        "#Dead letters",
    ];
    table("Offsets", &headings, "No start offset is known.", rows)
}

/// Assignments are only counted: those of the classic protocol may name topics that the viewer may not describe.
fn members(group: &GroupFacts) -> Markup {
    let rows = html! {
        @for it in &group.members { tr { td.name { (it.client) } td { (it.host) } td.name { (it.id) } td.n { (it.assignment.len()) } } }
    };
    table("Members", &["Client", "Host", "Member id", "#Partitions"], "No members.", rows)
}
