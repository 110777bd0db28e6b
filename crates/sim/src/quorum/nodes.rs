//! Real Raft nodes that replicate a simulation's state machine.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use milena_group::Groups;
use milena_metadata::{Image, Outcome, State};
use milena_quorum::{Changes, GroupId, ProposeError, StateMachine, Unreadable};

use super::cluster::{self, Cluster};
use crate::consensus::{Consensus, Failed, News};
use crate::queue::Time;

/// A state machine of the product.
pub(crate) trait Replica: Send + 'static {
    /// What the world sees of its state.
    type View: Clone;
    /// What it answers to a command.
    type Answer: Clone + Sync;
    const GROUP: GroupId;

    /// From what was stored.
    fn restored(pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Self;
    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Self::Answer;
    /// Its state.
    fn view(&self) -> Self::View;
}

impl Replica for State {
    type View = Image;
    type Answer = Outcome;
    const GROUP: GroupId = GroupId::CLUSTER;

    fn restored(pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Self {
        State::restore(pairs).expect("it was stored by the same code")
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Outcome {
        State::apply(self, index, command, changes).expect("it was written by the same code")
    }

    fn view(&self) -> Image {
        self.image().clone()
    }
}

impl Replica for Groups {
    type View = Groups;
    type Answer = milena_group::Answer;
    const GROUP: GroupId = GroupId::COORDINATION;

    fn restored(pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Self {
        Groups::restore(pairs).expect("it was stored by the same code")
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> milena_group::Answer {
        let command = milena_group::Command::decode(command.clone()).expect("own bytes decode");
        Groups::apply(self, index, &command, changes)
    }

    fn view(&self) -> Groups {
        self.clone()
    }
}

type Notes<R> = Arc<Mutex<Vec<News<<R as Replica>::View, <R as Replica>::Answer>>>>;

pub(crate) struct Nodes<R: Replica> {
    cluster: Cluster<R::Answer>,
    notes: Notes<R>,
}

impl<R: Replica + Default> Nodes<R>
where
    R::View: Send,
    R::Answer: Send + 'static,
{
    /// Nodes whose clocks run at these millionths of the true speed.
    pub(crate) fn new(seed: u64, rates_ppm: &[u64]) -> Self {
        let notes = Notes::<R>::default();
        let told = notes.clone();
        let machines = Box::new(move |node| {
            let notes = told.clone();
            Box::new(Machine { node, replica: R::default(), is_restored: true, notes })
                as Box<dyn StateMachine<Answer = R::Answer>>
        });
        let cluster = Cluster::new(seed, rates_ppm, rates_ppm.len(), R::GROUP, machines);
        Self { cluster, notes }
    }
}

/// A replica that reports each step to the simulation.
struct Machine<R: Replica> {
    node: usize,
    replica: R,
    /// It has restored a state that is not reported yet.
    is_restored: bool,
    notes: Notes<R>,
}

impl<R: Replica> Machine<R> {
    fn tell(&self, news: News<R::View, R::Answer>) {
        self.notes.lock().expect("no panic while the lock is held").push(news);
    }

    fn tell_if_restored(&mut self, index: u64) {
        if std::mem::take(&mut self.is_restored) {
            self.tell(News::Restored { node: self.node, index, state: self.replica.view() });
        }
    }
}

impl<R: Replica> StateMachine for Machine<R>
where
    R::View: Send,
    R::Answer: Send + 'static,
{
    type Answer = R::Answer;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        self.replica = R::restored(pairs);
        self.is_restored = true;
        Ok(())
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<R::Answer, Unreadable> {
        // A new node: nothing was there.
        self.tell_if_restored(0);
        let answer = self.replica.apply(index, command, changes);
        self.tell(News::Applied {
            node: self.node,
            index,
            state: self.replica.view(),
            answer: answer.clone(),
        });
        Ok(answer)
    }

    fn applied(&mut self, index: u64) {
        self.tell_if_restored(index);
    }
}

impl<R: Replica> Consensus<R::View, R::Answer> for Nodes<R>
where
    R::Answer: Send + 'static,
{
    fn next_at(&self) -> Time {
        self.cluster.next_at()
    }

    fn advance(&mut self, now: Time) {
        self.cluster.advance(now);
    }

    fn step(&mut self) {
        self.cluster.step();
    }

    fn take_news(&mut self) -> Result<Vec<News<R::View, R::Answer>>, String> {
        let moved = self.cluster.take_news()?;
        let mut news = std::mem::take(&mut *self.notes.lock().expect("no panic while the lock is held"));
        for moved in moved {
            news.push(match moved {
                cluster::News::Moved { node } => {
                    let stands = self.cluster.leader(node);
                    News::Leads { node, term: stands.is_self.then_some(stands.term) }
                }
                cluster::News::Proposed { ticket, outcome } => {
                    let outcome = match outcome {
                        Ok(done) => Ok((done.index, done.answer)),
                        Err(ProposeError::NotLeader { .. }) => Err(Failed::NotLeader),
                        Err(_) => Err(Failed::Unknown),
                    };
                    News::Proposed { ticket, outcome }
                }
                cluster::News::Read { ticket, index } => News::Read { ticket, index },
            });
        }
        Ok(news)
    }

    fn start(&mut self, node: usize) {
        self.cluster.start(node);
    }

    fn stop(&mut self, node: usize, power_lost: bool) {
        self.cluster.stop(node, power_lost);
    }

    fn pause(&mut self, node: usize, for_us: Time) {
        self.cluster.pause(node, for_us);
    }

    fn runs(&self, node: usize) -> bool {
        self.cluster.runs(node)
    }

    fn connect(&mut self, from: usize, to: usize, reaches: bool) {
        self.cluster.connect(from, to, reaches);
    }

    fn be_rough(&mut self, is_rough: bool) {
        self.cluster.be_rough(is_rough);
    }

    fn accuse(&mut self, successor: usize) {
        self.cluster.accuse(successor);
    }

    fn leader(&self, node: usize) -> Option<usize> {
        self.cluster.leader(node).leader.map(|id| id.0 as usize)
    }

    fn propose(&mut self, node: usize, ticket: u64, command: Bytes) {
        self.cluster.propose(node, ticket, command);
    }

    fn read(&mut self, node: usize, ticket: u64) {
        self.cluster.read(node, ticket);
    }

    fn hash(&self) -> u64 {
        self.cluster.hash()
    }
}
