//! TCP between simulated machines: delays, retransmissions, resets, probes and the user time-out.

mod sockets;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use bytes::{Bytes, BytesMut};
use rand::RngExt;

use crate::randomness::{Dice, Use, dice};

/// The machine of the clients. Those of the nodes have the nodes' ids.
pub const CLIENTS: usize = 0;
/// Linux's first waits before it sends a lost packet again. Each further one is twice as long.
const RETRANSMIT_MS: u64 = 200;
const RETRANSMIT_OPEN_MS: u64 = 1_000;
/// Interval at which probes are looked after.
const PROBES_MS: u64 = 100;

pub fn address(machine: usize, port: u16) -> SocketAddr {
    (IpAddr::from([10, 0, 0, 100 + machine as u8]), port).into()
}

#[derive(Clone)]
pub struct Network(Arc<Mutex<State>>);

/// What is wrong on the way from one machine to another.
#[derive(Debug, Clone, Copy, Default)]
pub struct Link {
    /// The number of faults that cut it.
    pub cuts: i32,
    pub delay_ms: i64,
    pub lost_per_mille: u32,
    /// A longer write never arrives.
    pub longest_bytes: Option<usize>,
}

struct State {
    now_ms: u64,
    dice: Dice,
    without_power: BTreeSet<usize>,
    links: BTreeMap<(usize, usize), Link>,
    ports: BTreeMap<SocketAddr, Port>,
    /// The two ends of a connection differ in the last bit of their ids.
    ends: BTreeMap<u64, End>,
    /// When to look at an end again, and its id.
    due: BTreeSet<(u64, u64)>,
    connections: u64,
    trace: DefaultHasher,
}

#[derive(Default)]
struct Port {
    machine: usize,
    is_listening: bool,
    backlog: VecDeque<u64>,
    acceptors: Vec<Waker>,
}

#[derive(Hash)]
enum Segment {
    Open(SocketAddr),
    Accepted,
    Data(Bytes),
    Finish,
    Reset,
}

#[derive(Default)]
struct End {
    machine: usize,
    remote: usize,
    /// Each with the time of its arrival.
    sent: VecDeque<(u64, Segment)>,
    sent_bytes: usize,
    received: BytesMut,
    is_open: bool,
    is_read_to_end: bool,
    is_written_to_end: bool,
    /// The process has closed it. It stays until its last segment has arrived.
    is_closed: bool,
    error: Option<ErrorKind>,
    reader: Option<Waker>,
    writer: Option<Waker>,
    stalled_since_ms: Option<u64>,
    heard_ms: u64,
    retransmits_steadily: bool,
    probe_ms: Option<u64>,
    user_timeout_ms: Option<u64>,
}

impl End {
    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

impl Network {
    pub fn new(seed: u64) -> Self {
        let (without_power, links, ports, ends, due, trace) = Default::default();
        let dice = dice(seed, Use::Network);
        let state = State { now_ms: 0, dice, without_power, links, ports, ends, due, connections: 0, trace };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Delivers what is due.
    pub fn advance(&self, now_ms: u64) {
        let mut state = self.lock();
        state.now_ms = now_ms;
        while let Some(&(at_ms, id)) = state.due.first()
            && at_ms <= now_ms
        {
            state.due.pop_first();
            state.deliver(id);
        }
        if now_ms.is_multiple_of(PROBES_MS) {
            state.probe();
        }
    }

    pub fn change_link(&self, way: (usize, usize), change: impl FnOnce(&mut Link)) {
        change(self.lock().links.entry(way).or_default());
    }

    /// The kernel closes what the process has left open.
    pub fn end_process(&self, machine: usize) {
        let mut state = self.lock();
        state.ports.retain(|_, it| it.machine != machine);
        let own = state.ends.iter().filter(|(_, it)| it.machine == machine && !it.is_closed);
        Vec::from_iter(own.map(|it| *it.0)).into_iter().for_each(|id| state.close(id));
    }

    /// The machine falls silent until its next process starts, and forgets its connections.
    pub fn lose_power(&self, machine: usize) {
        let mut state = self.lock();
        state.without_power.insert(machine);
        state.ports.retain(|_, it| it.machine != machine);
        state.ends.retain(|_, it| it.machine != machine);
    }

    /// A hash of all that has arrived so far, and when.
    pub fn trace(&self) -> u64 {
        self.lock().trace.finish()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl State {
    fn link(&self, end: &End) -> Link {
        self.links.get(&(end.machine, end.remote)).copied().unwrap_or_default()
    }

    fn is_reachable(&self, end: &End) -> bool {
        self.link(end).cuts == 0 && !self.without_power.contains(&end.remote)
    }

    fn send(&mut self, id: u64, segment: Segment) {
        let Some(link) = self.ends.get(&id).filter(|it| it.error.is_none()).map(|it| self.link(it)) else {
            return;
        };
        let jitter_ms = self.dice.random_range(0..16_u64).saturating_sub(12);
        let end = self.ends.get_mut(&id).expect("it was just found");
        if let Segment::Data(bytes) = &segment {
            end.sent_bytes += bytes.len();
        }
        end.sent.push_back((self.now_ms + 1 + jitter_ms + link.delay_ms as u64, segment));
        self.due.insert((end.sent[0].0.max(self.now_ms + 1), id));
    }

    fn deliver(&mut self, id: u64) {
        while let Some(end) = self.ends.get(&id)
            && end.sent.front().is_some_and(|it| it.0 <= self.now_ms)
        {
            let link = self.link(end);
            let is_long = matches!(&end.sent[0].1, Segment::Data(it) if link.longest_bytes.is_some_and(|most| it.len() > most));
            if !self.is_reachable(end)
                || is_long
                || (link.lost_per_mille > 0 && self.dice.random_ratio(link.lost_per_mille, 1_000))
            {
                self.retransmit(id);
                break;
            }
            let end = self.ends.get_mut(&id).expect("it was just found");
            let (_, segment) = end.sent.pop_front().expect("it was just found");
            (end.stalled_since_ms, end.heard_ms) = (None, self.now_ms);
            if let Segment::Data(bytes) = &segment {
                end.sent_bytes -= bytes.len();
            }
            (self.now_ms, id).hash(&mut self.trace);
            // Reports to clients tell of the real machine, such as its kernel.
            if end.machine != CLIENTS && end.remote != CLIENTS {
                segment.hash(&mut self.trace);
            }
            self.arrive(id, segment);
        }
        match self.ends.get(&id) {
            Some(end) if let Some((at_ms, _)) = end.sent.front() => _ = self.due.insert((*at_ms, id)),
            Some(end) if end.is_closed => _ = self.ends.remove(&id),
            _ => {}
        }
    }

    /// The first segment of an end was lost.
    fn retransmit(&mut self, id: u64) {
        let end = self.ends.get_mut(&id).expect("it has a segment");
        let since_ms = *end.stalled_since_ms.get_or_insert(self.now_ms);
        let ends_ms = end.user_timeout_ms.map_or(u64::MAX, |it| since_ms + it);
        let first_ms = if end.is_open { RETRANSMIT_MS } else { RETRANSMIT_OPEN_MS };
        let wait_ms = first_ms + if end.retransmits_steadily { 0 } else { self.now_ms - since_ms };
        end.sent[0].0 = ends_ms.min(self.now_ms + wait_ms);
        if self.now_ms >= ends_ms {
            self.fail(id, ErrorKind::TimedOut);
        }
    }

    fn arrive(&mut self, from: u64, segment: Segment) {
        let to = from ^ 1;
        let end = self.ends.get_mut(&to).filter(|it| it.error.is_none() && !it.is_closed);
        match (segment, end) {
            (Segment::Open(address), _) => self.accept(from, address),
            (Segment::Reset, _) => self.fail(to, ErrorKind::ConnectionReset),
            (Segment::Finish, None) => {}
            (_, None) => self.fail(from, ErrorKind::ConnectionReset),
            (segment, Some(end)) => {
                match segment {
                    Segment::Data(bytes) => end.received.extend_from_slice(&bytes),
                    Segment::Finish => end.is_read_to_end = true,
                    _ => end.is_open = true,
                }
                end.heard_ms = self.now_ms;
                end.wake();
            }
        }
    }

    fn accept(&mut self, from: u64, address: SocketAddr) {
        let Some(port) = self.ports.get_mut(&address).filter(|it| it.is_listening) else {
            return self.fail(from, ErrorKind::ConnectionRefused);
        };
        let (machine, remote, heard_ms) = (port.machine, self.ends[&from].machine, self.now_ms);
        port.backlog.push_back(from ^ 1);
        port.acceptors.drain(..).for_each(Waker::wake);
        self.ends.insert(from ^ 1, End { machine, remote, heard_ms, is_open: true, ..End::default() });
        self.send(from ^ 1, Segment::Accepted);
    }

    /// A probe finds a connection that the other machine has forgotten. Three without an answer end it.
    fn probe(&mut self) {
        for id in Vec::from_iter(self.ends.iter().filter(|it| it.1.probe_ms.is_some()).map(|it| *it.0)) {
            let end = &self.ends[&id];
            let (every_ms, silent_ms) = (end.probe_ms.unwrap_or_default(), self.now_ms - end.heard_ms);
            if end.error.is_some() || !end.sent.is_empty() || silent_ms < every_ms {
                continue;
            }
            match (self.is_reachable(end), self.ends.get(&(id ^ 1)).is_some_and(|it| it.error.is_none())) {
                (true, true) => self.ends.entry(id).or_default().heard_ms = self.now_ms,
                (true, false) => self.fail(id, ErrorKind::ConnectionReset),
                (false, _) if silent_ms >= 4 * every_ms => self.fail(id, ErrorKind::TimedOut),
                (false, _) => {}
            }
        }
    }

    fn fail(&mut self, id: u64, error: ErrorKind) {
        let Some(end) = self.ends.get_mut(&id) else { return };
        end.error.get_or_insert(error);
        end.sent.clear();
        end.wake();
        if end.is_closed {
            self.ends.remove(&id);
        }
    }

    fn finish(&mut self, id: u64) {
        if self.ends.get_mut(&id).is_some_and(|it| !std::mem::replace(&mut it.is_written_to_end, true)) {
            self.send(id, Segment::Finish);
        }
    }

    fn reset(&mut self, id: u64) {
        self.ends.entry(id).and_modify(|it| it.is_written_to_end = true);
        self.send(id, Segment::Reset);
    }

    fn close(&mut self, id: u64) {
        let Some(end) = self.ends.get_mut(&id) else { return };
        end.is_closed = true;
        match (end.is_open, end.received.is_empty()) {
            (false, _) => end.sent.clear(),
            (true, true) => self.finish(id),
            (true, false) => self.reset(id),
        }
        self.due.insert((self.now_ms + 1, id));
    }
}
