//! Chooses the voters of the Raft group `coordination` in clusters with dedicated controllers. They should be brokers,
//! because clients must reach the coordinator of their groups. In clusters where every voter is also a broker, nothing
//! changes.
//!
//! Controllers form such a cluster before any broker exists, and at first they vote in both groups. When brokers
//! register, the leader of `coordination` replaces controllers by brokers. Controllers keep the votes for which there
//! is no broker, so that committed offsets are on several nodes from the start. A controller that is elected transfers
//! the leadership to a broker.
//!
//! With three racks or more, votes move until no rack has a majority. A controller gets a vote if no broker can
//! achieve that.

use std::collections::{BTreeMap, BTreeSet};

use crate::decide::broker_lists::BrokerList;
use crate::{BrokerId, Image};

/// Fewest voters, if there are enough nodes.
const MIN_VOTERS: usize = 3;
/// Most voters; each stores all offsets.
const MAX_VOTERS: usize = 5;
/// With fewer racks, one of them always has a majority.
pub const MIN_RACKS: usize = 3;

/// What the leader of `coordination` knows besides the metadata.
#[derive(Debug, Default)]
pub struct Membership {
    /// The voters of `coordination`.
    pub voters: BTreeSet<BrokerId>,
    /// Its other members.
    pub learners: BTreeSet<BrokerId>,
    /// The members that answer and have caught up.
    pub ready: BTreeSet<BrokerId>,
    /// The voters of `cluster`. A controller that was removed there may return without its log, so it gets no vote.
    pub controllers: BTreeSet<BrokerId>,
    /// The racks of dedicated controllers, where they are known.
    pub controller_racks: BTreeMap<BrokerId, String>,
    /// Whether `share` and `schemas` have the same voters, if they are formed.
    pub is_followed: bool,
}

/// The next step of the group's leader.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing to change, or nothing that can be changed now.
    Nothing,
    /// Change the voters to these.
    Vote(BTreeSet<BrokerId>),
    /// Transfer the leadership to one of these.
    HandOver(BTreeSet<BrokerId>),
}

/// The next step if `me` leads the group.
pub fn next(image: &Image, me: BrokerId, group: &Membership) -> Step {
    if image.controllers().next().is_none() {
        return Step::Nothing;
    }
    let (candidates, voters) = (Candidates::new(image, group), &group.voters);
    let chosen = candidates.choose(None);
    let is_live = |id: &&BrokerId| image.is_active(**id);
    if !chosen.iter().any(|id| is_live(&id)) {
        return Step::Nothing;
    }
    if candidates.is_broker(me) && chosen.contains(&me) {
        let changed = if chosen == *voters { candidates.exchange(me) } else { Some(chosen) };
        return changed.map_or(Step::Nothing, Step::Vote);
    }
    let successors: BTreeSet<_> = chosen.intersection(voters).filter(is_live).copied().collect();
    match successors.is_empty() {
        false => Step::HandOver(successors),
        // First they vote in addition to the current voters.
        true => Step::Vote(voters | &chosen),
    }
}

/// The members that may vote.
struct Candidates<'a> {
    image: &'a Image,
    group: &'a Membership,
    all: BTreeSet<BrokerId>,
    /// Empty if no choice would survive the loss of every rack.
    racks: BTreeMap<BrokerId, &'a str>,
    /// How many of them vote.
    size: usize,
}

impl<'a> Candidates<'a> {
    fn new(image: &'a Image, group: &'a Membership) -> Self {
        let mut all = &group.voters | &group.learners;
        all.retain(|id| match image.broker(*id) {
            // A broker that is down keeps its vote: it still has the offsets and will return.
            Some(broker) => broker.is_active() || group.voters.contains(id),
            None => image.controller(*id).is_some() && group.controllers.contains(id),
        });
        // An even number of voters tolerates no more failures than one less, and needs a larger majority.
        let most = image.controllers().count().clamp(MIN_VOTERS, MAX_VOTERS).min(all.len());
        let size = if most.is_multiple_of(2) { most.saturating_sub(1) } else { most };
        // No member is chosen for its rack while it is silent or about to leave.
        let drained = BrokerList::Drain.read(image);
        let usable = all
            .iter()
            .filter(|id| group.voters.contains(id) || (group.ready.contains(id) && !drained.contains(id)));
        let count = |racks: &BTreeMap<BrokerId, &str>| BTreeSet::from_iter(racks.values()).len();
        let mut racks = BTreeMap::from_iter(
            usable.clone().filter_map(|id| Some((*id, image.broker(*id)?.rack.as_deref()?))),
        );
        let of_brokers = count(&racks);
        racks.extend(usable.filter_map(|id| Some((*id, group.controller_racks.get(id)?.as_str()))));
        if of_brokers < 2 || count(&racks) < MIN_RACKS {
            racks.clear();
        }
        Self { image, group, all, racks, size }
    }

    /// The brokers that vote now, and the best candidates for the other votes. The vote of `contested` is open too.
    fn choose(&self, contested: Option<BrokerId>) -> BTreeSet<BrokerId> {
        let kept =
            self.group.voters.iter().copied().filter(|id| self.is_broker(*id) && Some(*id) != contested);
        let (mut chosen, minority) = (BTreeSet::from_iter(kept.take(self.size)), self.size / 2);
        while chosen.len() < self.size {
            let controllers = chosen.iter().filter(|id| !self.is_broker(**id)).count();
            let best = self.all.difference(&chosen).copied().min_by_key(|id| {
                let (in_rack, is_controller) = (self.in_rack_of(*id, &chosen), !self.is_broker(*id));
                // A majority of controllers could be left without a broker to lead it.
                let makes_majority = in_rack >= minority || (is_controller && controllers >= minority);
                (makes_majority, is_controller, in_rack, !self.group.voters.contains(id))
            });
            chosen.insert(best.expect("there are no more votes than candidates"));
        }
        chosen
    }

    /// Better spread voters, among which one broker is replaced. A change needs a majority of the old voters and one of
    /// the new ones, so it waits until all of them are up.
    fn exchange(&self, leader: BrokerId) -> Option<BTreeSet<BrokerId>> {
        let Membership { voters, ready, is_followed, .. } = self.group;
        let is_up = |id: &BrokerId| ready.contains(id) && (self.image.is_active(*id) || !self.is_broker(*id));
        let crowding =
            |ids: &BTreeSet<BrokerId>| ids.iter().map(|id| self.in_rack_of(*id, ids)).sum::<usize>();
        let choices = voters.iter().filter(|id| **id != leader).map(|id| self.choose(Some(*id)));
        let best = choices.min_by_key(crowding)?;
        (*is_followed && crowding(&best) < crowding(voters) && voters.union(&best).all(is_up)).then_some(best)
    }

    /// How many of `voters` are in the rack of `id`. An unknown rack may be that of all voters.
    fn in_rack_of(&self, id: BrokerId, voters: &BTreeSet<BrokerId>) -> usize {
        self.racks
            .get(&id)
            .map_or(self.size, |rack| voters.iter().filter(|it| self.racks.get(it) == Some(rack)).count())
    }

    fn is_broker(&self, id: BrokerId) -> bool {
        self.image.broker(id).is_some()
    }
}
