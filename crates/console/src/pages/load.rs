//! Which clients and topics make the load? Rates are the difference between two readings of the brokers' counters.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use maud::{Markup, html};
use milena_admin::offsets::at;
use milena_admin::{TopicPartition, reports, topics};
use milena_reports::{ReportQuery, TrafficCounts, TrafficReport};
use milena_security::Operation;

use crate::html::units::{count, size, span};
use crate::html::{Screen, Tone, bar, figures, notice, sortable_table, table, topic_link};
use crate::http::PageResult;
use crate::visit::{Visit, partitions_of};

/// Shortest time between two readings.
const SHORTEST: Duration = Duration::from_millis(400);
/// Age from which on the reading of an earlier request is replaced, and no longer used.
const RENEWED: Duration = Duration::from_secs(4);
const LONGEST: Duration = Duration::from_secs(30);
/// Rows of each table.
const TOP: usize = 20;

type TrafficSample = (Instant, HashMap<i32, TrafficReport>);
/// Name, user and address; of a topic only the name.
type TrafficSource<'a> = [&'a str; 3];
/// Per second: count, bytes in, bytes out. Then all bytes so far.
type LoadFigures = [i64; 4];

pub(crate) async fn page(visit: &Visit<'_>) -> PageResult<Screen> {
    let (traffic, sizes, known) =
        tokio::join!(traffic(visit), visit.topic_sizes(), topics::describe_all(visit.client));
    let known = known?;
    let traffic = match traffic {
        Some(traffic) => traffic,
        None => by_offsets(visit, &known.iter().flat_map(partitions_of).collect::<Vec<_>>()).await,
    };
    let sizes = known.iter().filter_map(|it| Some((&*it.name, *sizes.get(&it.name)?))).collect();
    let body = html! { (traffic) h2 { "Largest topics" } (ranking("#On disk, all replicas", sizes, size)) };
    Ok(Screen { refreshes: true, ..Screen::new("Load", body) })
}

async fn read(visit: &Visit<'_>) -> Option<TrafficSample> {
    let reports = reports::ask(visit.client, &visit.live, &ReportQuery::Traffic).await;
    let reports: HashMap<_, _> = reports.into_iter().filter_map(|(id, it)| Some((id, it.ok()?))).collect();
    (!reports.is_empty()).then(|| (Instant::now(), reports))
}

/// `None` if the brokers do not report their traffic to this viewer.
async fn traffic(visit: &Visit<'_>) -> Option<Markup> {
    visit.may(Operation::Describe).await.then_some(())?;
    let before = match visit.site.traffic.get(&visit.session.id).filter(|it| it.0.elapsed() < LONGEST) {
        Some(before) => before,
        None => read(visit).await?,
    };
    tokio::time::sleep(SHORTEST.saturating_sub(before.0.elapsed())).await;
    let now = read(visit).await?;
    let topics =
        rates(&before, &now, |it| it.topics.iter().map(|(name, counts)| ([name, "", ""], *counts)).collect());
    let clients = rates(&before, &now, |it| {
        it.clients.iter().map(|(names, counts)| (names.each_ref().map(|it| &**it), *counts)).collect()
    });
    let sum = |at: usize| topics.iter().map(|it| it.1[at]).sum::<i64>();
    let page = html! {
        @for id in visit.live.iter().filter(|id| !now.1.contains_key(id)) {
            (notice(Tone::Warning, &format!("broker {id} does not report its traffic")))
        }
        (figures(&[
            ("Records in", count(sum(0)) + "/s"),
            ("Written", size(sum(1)) + "/s"),
            ("Read", size(sum(2)) + "/s"),
            ("Measured over", span((now.0 - before.0).as_secs_f64())),
        ]))
        h2 { "Busiest topics" }
        (busiest(visit, ["Topic", "#Records/s"], topics, |[name, ..]| topic_link(name)))
        h2 { "Busiest clients" }
        (busiest(visit, ["Client", "#Requests/s"], clients, |[id, user, host]| html! { (id) small { (user) " at " (host) } }))
    };
    visit.site.traffic.put(visit.session.id.clone(), if now.0 - before.0 < RENEWED { before } else { now });
    Some(page)
}

fn rates<'a>(
    before: &'a TrafficSample,
    now: &'a TrafficSample,
    part: fn(&TrafficReport) -> BTreeMap<TrafficSource<'_>, TrafficCounts>,
) -> Vec<(TrafficSource<'a>, LoadFigures)> {
    let (seconds, mut sums) = ((now.0 - before.0).as_secs_f64(), BTreeMap::<_, [f64; 4]>::new());
    for (broker, report) in &now.1 {
        let earlier = part(before.1.get(broker).unwrap_or(report));
        for (origin, new) in part(report) {
            let old = earlier.get(&origin).copied().unwrap_or_default();
            let rate = |new: u64, old| new.saturating_sub(old) as f64 / seconds;
            let figures = [
                rate(new.count, old.count),
                rate(new.bytes_in, old.bytes_in),
                rate(new.bytes_out, old.bytes_out),
                (new.bytes_in + new.bytes_out) as f64,
            ];
            sums.entry(origin).or_default().iter_mut().zip(figures).for_each(|(sum, it)| *sum += it);
        }
    }
    sums.into_iter().map(|(origin, sums)| (origin, sums.map(|it| it.ceil() as i64))).collect()
}

fn busiest(
    visit: &Visit<'_>,
    [what, counted]: [&str; 2],
    mut all: Vec<(TrafficSource<'_>, LoadFigures)>,
    name: fn(TrafficSource<'_>) -> Markup,
) -> Markup {
    let headings = [
        (what, None),
        (counted, Some("count")),
        ("#In", Some("in")),
        ("#Out", Some("out")),
        ("#Since broker start", Some("total")),
    ];
    let column = headings[1..].iter().position(|it| it.1 == visit.params.given("sort"));
    all.sort_by_key(|(_, it)| Reverse((column.map_or(it[1] + it[2], |at| it[at]), it[3])));
    let highest = all.iter().map(|(_, it)| it[1].max(it[2])).max().unwrap_or_default();
    let rows = html! {
        @for (origin, it) in all.iter().take(TOP) {
            tr {
                td.name { (name(*origin)) }
                td.n { (count(it[0])) }
                @for rate in [it[1], it[2]] { td.n { (size(rate)) "/s" (bar(rate as f64, highest as f64)) } }
                td.n { (size(it[3])) }
            }
        }
    };
    sortable_table(visit.asked, what, &headings, "No traffic.", rows)
}

/// What every Kafka tells: how fast end offsets grow.
async fn by_offsets(visit: &Visit<'_>, partitions: &[TopicPartition]) -> Markup {
    visit.find_leaders(partitions).await;
    let (began, before) = (Instant::now(), visit.offsets_at(partitions, at::LATEST).await);
    tokio::time::sleep(SHORTEST).await;
    let (seconds, now) = (began.elapsed().as_secs_f64(), visit.offsets_at(partitions, at::LATEST).await);
    let mut grown = BTreeMap::<&str, i64>::new();
    now.iter()
        .for_each(|(it, end)| *grown.entry(&it.topic).or_default() += end - before.get(it).unwrap_or(end));
    html! {
        (notice(Tone::Plain, "clients and bytes a second need brokers of Milena, and the operation Describe on the cluster"))
        h2 { "Busiest topics" }
        (ranking("#Records/s", grown.into_iter().map(|(name, it)| (name, (it as f64 / seconds).ceil() as i64)).collect(), count))
    }
}

fn ranking(heading: &str, mut topics: Vec<(&str, i64)>, show: fn(i64) -> String) -> Markup {
    topics.sort_by_key(|it| (Reverse(it.1), it.0));
    let rows = html! {
        @for (name, figure) in topics.iter().take(TOP).filter(|it| it.1 > 0) {
            tr { td.name { (topic_link(name)) } td.n { (show(*figure)) (bar(*figure as f64, topics[0].1 as f64)) } }
        }
    };
    table(&heading[1..], &["Topic", heading], "Nothing to show.", rows)
}
