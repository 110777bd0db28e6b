//! Faults of the group.

use milena_group::{Event, TopicId};

use super::ConsumersWorld;
use super::classic::ClassicSession;
use super::client::{Consumer, Wish};
use crate::frame::Framed;

const MOST_CLIENTS: usize = 5;

impl ConsumersWorld {
    pub(super) fn inject_fault(&mut self) {
        let (now, at) = (self.now.monotonic_ms, self.random.below(self.clients.len()));
        match self.random.below(1_000) {
            0..8 if self.clients.len() < MOST_CLIENTS && self.happens("a client starts") => {
                self.start_client(None)
            }
            8..20 if self.happens("a client leaves") => self.end_client(at, true),
            20..22 if self.happens("a client crashes") => self.end_client(at, false),
            22..24 if self.happens("a client hangs") => {
                self.clients[at].hangs_until = now + self.random.range(0, 16_000)
            }
            24..29 if self.happens("a client changes its subscription") => {
                self.clients[at].subscribe(Wish::any(&mut self.random))
            }
            29..34 if self.happens("topic b changes") => self.change_topic(),
            34..37 if self.happens("another broker coordinates") => self.fail_over(),
            37..45 if self.happens("the log stalls") => {
                self.log_stalls_until = now + self.random.range(0, 1_000)
            }
            45..75 if !self.frame.proposed.is_empty() && self.happens("proposals time out") => {
                self.time_out()
            }
            75 if self.happens("the wall clock goes back") => self.now.unix_ms -= 3_600_000,
            _ => {}
        }
    }

    fn happens(&mut self, what: &str) -> bool {
        self.outcome.incidents.happens(|| format!("{:>8.3} s {what}", self.now.monotonic_ms as f64 / 1e3))
    }

    pub(super) fn start_client(&mut self, instance: Option<String>) {
        let mut client = Consumer { member_id: format!("m{}", self.next_request().0), ..Consumer::default() };
        if instance.is_none() && self.random.per_mille(self.classic_share) {
            client.member_id.clear();
            client.classic = Some(ClassicSession::new(self.is_cooperative));
        } else {
            client.instance =
                instance.or_else(|| self.random.per_mille(300).then(|| format!("i{}", self.requests)));
            client.assignor = self.random.per_mille(200).then(|| "range".to_owned());
            client.subscribe(Wish::any(&mut self.random));
        }
        self.clients.push(client);
    }

    /// A static member usually starts again.
    fn end_client(&mut self, at: usize, says_so: bool) {
        let client = self.clients.remove(at);
        if says_so {
            let request = self.next_request();
            self.step(client.leave(request));
        }
        let instance = client.instance.filter(|_| self.random.per_mille(600));
        if instance.is_some() || self.clients.is_empty() || self.random.per_mille(400) {
            self.start_client(instance);
        }
    }

    /// Topic `b` is created, grows, is deleted, or is made again under its name.
    fn change_topic(&mut self) {
        let mut catalog = self.catalog().clone();
        catalog.index += 1;
        let fresh = ("b".to_owned(), TopicId(u128::from(catalog.index).to_be_bytes()), 3);
        match (catalog.topics.get_mut(1), self.random.below(4)) {
            (None, _) => catalog.topics.push(fresh),
            (Some(_), 0) => catalog.topics.truncate(1),
            (Some(topic), 1) => *topic = fresh,
            (Some(topic), _) => topic.2 += 1,
        }
        self.catalogs.push(catalog);
        self.catalog_due.get_or_insert(0);
    }

    /// The new coordinator has for a moment the metadata before the last change.
    pub(super) fn fail_over(&mut self) {
        self.replace_coordinator();
        let older = self.catalogs[self.catalogs.len().saturating_sub(2)].clone();
        self.step(Event::CatalogChanged(older.into()));
        self.catalog_due = Some(self.now.monotonic_ms + self.random.range(0, 1_500));
    }
}
