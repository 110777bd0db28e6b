//! Requests and bytes of each client. A connection looks its counters up once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use milena_reports::TrafficCounts;

use crate::meters::Counter;

/// Most clients that are told apart. Clients choose their ids.
const MOST: usize = 1_000;

/// Counters that all connections of a client share.
#[derive(Debug, Default)]
pub struct ClientCounters {
    /// Requests received.
    pub requests: Counter,
    /// Bytes of these requests.
    pub request_bytes: Counter,
    /// Bytes of the records that it has fetched.
    pub fetched_bytes: Counter,
}

/// The counters by client id, user and address.
#[derive(Debug, Default)]
pub struct ClientTraffic(Mutex<BTreeMap<[String; 3], Arc<ClientCounters>>>);

impl ClientTraffic {
    /// The counters of a client. Clients without a connection are forgotten when the table is full.
    pub fn of(&self, mut client: [String; 3]) -> Arc<ClientCounters> {
        let mut clients = self.0.lock().unwrap();
        if clients.len() >= MOST && !clients.contains_key(&client) {
            clients.retain(|_, it| Arc::strong_count(it) > 1);
            if clients.len() >= MOST {
                client.fill("(others)".to_owned());
            }
        }
        Arc::clone(clients.entry(client).or_default())
    }

    /// The current counts of each client.
    pub fn report(&self) -> Vec<([String; 3], TrafficCounts)> {
        let counts = |it: &ClientCounters| TrafficCounts {
            count: it.requests.get(),
            bytes_in: it.request_bytes.get(),
            bytes_out: it.fetched_bytes.get(),
        };
        self.0.lock().unwrap().iter().map(|(client, it)| (client.clone(), counts(it))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_beyond_the_limit_share_a_row_until_others_disconnect() {
        let traffic = ClientTraffic::default();
        let connect = |id: usize| traffic.of([id.to_string(), "u".into(), "h".into()]);
        let connections: Vec<_> = (0..MOST + 5).map(connect).collect();
        connections.iter().for_each(|it| it.requests.add(1));
        let report = traffic.report();
        assert_eq!((report.len(), &*report[0].0[0], report[0].1.count), (MOST + 1, "(others)", 5));
        drop(connections);
        connect(2 * MOST);
        assert_eq!(traffic.report().len(), 1);
    }
}
