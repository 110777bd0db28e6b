//! The share session of a member: its requests, and a fetch from all its partitions within one limit of records.

use milena_share::{Acquisition, ConnectionId, Member, OPEN_EPOCH};

use super::leader::{Delivery, id};
use super::{GROUP, SharesWorld};

impl SharesWorld {
    /// A ShareFetch or ShareAcknowledge of the client arrives.
    pub(super) fn count_request(&mut self, at: usize) -> Member {
        let client = &mut self.clients[at];
        let member = Member { group: GROUP.into(), id: client.member_id.as_str().into() };
        let counted = match client.session_epoch {
            OPEN_EPOCH => self.sessions.open(&member, ConnectionId(0), usize::MAX),
            epoch => self.sessions.advance(&member, epoch),
        };
        counted.expect("a member that keeps the rules is refused");
        client.session_epoch += 1;
        member
    }

    pub(super) fn fetch(&mut self, at: usize) -> Vec<Delivery> {
        let member = self.count_request(at);
        let order = self.partitions_in_order(at, &member);
        let fetch = Acquisition::new(member.id.clone(), self.random.per_mille(500));
        let wanted = self.random.range(1, 12) as i64;
        let (mut deliveries, mut delivering, mut passed_over) = (Vec::new(), Vec::new(), Vec::new());
        for partition in order {
            let left = wanted - deliveries.len() as i64;
            let acquired = self.acquire(&member.id, partition, fetch.clone(), left);
            if !acquired.is_empty() {
                delivering.push(partition);
                deliveries.extend(acquired);
            } else if left <= 0 && self.has_records(partition, fetch.clone()) {
                passed_over.push(partition);
            }
        }
        self.sessions.delivered(&member, &Vec::from_iter(delivering.iter().map(key)));
        self.check_fairness(at, &delivering, &passed_over);
        deliveries
    }

    /// Gives the session the client's present assignment.
    fn partitions_in_order(&mut self, at: usize, member: &Member) -> Vec<usize> {
        let client = &mut self.clients[at];
        client.passed_over.retain(|it, _| client.partitions.contains(it));
        let (named, forgotten): (Vec<_>, Vec<_>) =
            (0..self.logs.len()).partition(|it| client.partitions.contains(it));
        let [named, forgotten] = [named, forgotten].map(|it| Vec::from_iter(it.iter().map(key)));
        let order = self.sessions.partitions(member, &named, &forgotten).expect("they are few");
        order.into_iter().map(|(_, index)| index as usize).collect()
    }
}

fn key(partition: &usize) -> (milena_wire::Uuid, i32) {
    (id(*partition).topic_id, *partition as i32)
}
