//! Which clients, topics and partitions make the load? Brokers tell by how much their counters have grown in the last
//! seconds.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use maud::{Markup, html};
use milena_admin::offsets::at;
use milena_admin::{TopicPartition, reports, topics};
use milena_reports::{RecentTraffic, ReportQuery, TrafficCounts, TrafficReport};
use milena_security::Operation;

use crate::html::units::{count, known, size, span};
use crate::html::{
    Screen, Tone, bar, broker_link, columns, figures, notice, partition_link, sortable_table, table,
    topic_link,
};
use crate::http::PageResult;
use crate::visit::{Visit, partitions_of};

/// Shortest time between two readings.
const SHORTEST: Duration = Duration::from_millis(400);
/// Rows of each table.
const TOP: usize = 20;

/// Per second: count, bytes in, bytes out. Then all bytes so far.
type LoadFigures = [i64; 4];

pub(crate) async fn page(visit: &Visit<'_>) -> PageResult<Screen> {
    let (traffic, sizes, all) =
        tokio::join!(traffic(visit), visit.topic_sizes(), topics::describe_all(visit.client));
    let all = all?;
    let traffic = match traffic {
        Some(traffic) => traffic,
        None => by_offsets(visit, &all.iter().flat_map(partitions_of).collect::<Vec<_>>()).await,
    };
    let sizes = all.iter().filter_map(|it| Some((&*it.name, *sizes.get(&it.name)?))).collect();
    let body = html! { (traffic) h2 { "Largest topics" } (ranking("#On disk, all replicas", sizes, size)) };
    Ok(Screen { refreshes: true, ..Screen::new("Load", body) })
}

/// Figures by what they are of, summed over the brokers.
struct LoadSums<K>(BTreeMap<K, [f64; 4]>);

impl<K: Ord> LoadSums<K> {
    fn new() -> Self {
        Self(BTreeMap::new())
    }

    fn add_recent(&mut self, key: K, counts: TrafficCounts, seconds: f64) {
        let sums = self.0.entry(key).or_default().iter_mut();
        sums.zip([counts.count, counts.bytes_in, counts.bytes_out])
            .for_each(|(sum, it)| *sum += it as f64 / seconds.max(1e-3));
    }

    fn add_total(&mut self, key: K, counts: TrafficCounts) {
        self.0.entry(key).or_default()[3] += counts.bytes() as f64;
    }

    fn into_rows(self) -> Vec<(K, LoadFigures)> {
        self.0.into_iter().map(|(key, sums)| (key, sums.map(|it| it.ceil() as i64))).collect()
    }
}

/// `None` if the brokers do not report their traffic to this viewer.
async fn traffic(visit: &Visit<'_>) -> Option<Markup> {
    visit.may(Operation::Describe).await.then_some(())?;
    let reports = reports::ask::<TrafficReport>(visit.client, &visit.live, &ReportQuery::Traffic).await;
    let reports = BTreeMap::from_iter(reports.into_iter().filter_map(|(id, it)| Some((id, it.ok()?))));
    reports.first_key_value()?;
    let (mut topics, mut partitions, mut brokers, mut clients) =
        (LoadSums::new(), LoadSums::new(), LoadSums::new(), LoadSums::new());
    let (mut shortest, mut history) = (f64::MAX, None::<Vec<TrafficCounts>>);
    for (id, report) in &reports {
        let recent = report.recent.as_ref()?;
        shortest = shortest.min(recent.seconds);
        brokers.add_total(*id, TrafficCounts::default());
        for (name, counts) in &report.topics {
            topics.add_total(name, *counts);
            brokers.add_total(*id, *counts);
        }
        for (name, counts) in &recent.topics {
            topics.add_recent(name, *counts, recent.seconds);
            brokers.add_recent(*id, *counts, recent.seconds);
        }
        recent
            .partitions
            .iter()
            .for_each(|(topic, index, it)| partitions.add_recent((topic, *index), *it, recent.seconds));
        report.clients.iter().for_each(|(client, it)| clients.add_total(client, *it));
        recent.clients.iter().for_each(|(client, it)| clients.add_recent(client, *it, recent.seconds));
        let sums = history.get_or_insert_with(|| vec![TrafficCounts::default(); recent.history.len()]);
        sums.truncate(recent.history.len());
        sums.iter_mut().zip(&recent.history).for_each(|(sum, it)| *sum += *it);
    }
    let (brokers, history, step) = (brokers.into_rows(), history?, RecentTraffic::STEP_SECONDS);
    let sum = |at: usize| brokers.iter().map(|it| it.1[at]).sum::<i64>();
    let rates = |bytes: fn(&TrafficCounts) -> u64| {
        history.iter().map(|it| (bytes(it) / step) as i64).collect::<Vec<_>>()
    };
    let users = super::users::busiest(visit).await;
    Some(html! {
        @for id in visit.live.iter().filter(|id| !reports.contains_key(id)) {
            (notice(Tone::Warning, &format!("broker {id} does not report its traffic")))
        }
        (figures(&[
            ("Records in", count(sum(0)) + "/s"),
            ("Written", size(sum(1)) + "/s"),
            ("Read", size(sum(2)) + "/s"),
            ("Measured over", span(shortest)),
        ]))
        (columns("Written", &rates(|it| it.bytes_in), step, |it| size(it) + "/s"))
        (columns("Read", &rates(|it| it.bytes_out), step, |it| size(it) + "/s"))
        h2 { "Busiest topics" }
        (busiest(visit, ["Topic", "#Records/s"], topics.into_rows(), |name| topic_link(name)))
        (users)
        h2 { "Busiest clients" }
        (busiest(visit, ["Client", "#Requests/s"], clients.into_rows(), |[id, user, host]| html! { (id) small { (user) " at " (host) } }))
        h2 { "Busiest partitions" }
        (busiest(visit, ["Partition", "#Records/s"], partitions.into_rows(), |(topic, index)| partition_link(topic, index)))
        h2 { "Busiest brokers" }
        (busiest(visit, ["Broker", "#Records/s"], brokers.clone(), broker_link))
    })
}

fn busiest<K: Copy>(
    visit: &Visit<'_>,
    [what, counted]: [&str; 2],
    mut all: Vec<(K, LoadFigures)>,
    name: fn(K) -> Markup,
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
                td.n { (known((it[3] > 0).then(|| size(it[3])))) }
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
