//! Flips a bit in a segment. A reader must get the right batches or an error, and the replica must repair itself from
//! the others. All of it is one event, because the oracles read the files.

use bytes::Bytes;
use milena_log::FileSystem;
use milena_records::Offset;
use milena_replica::{Read, RepairRead, Replica};

use crate::world::World;

impl World {
    pub(crate) fn damage(&mut self, node: usize, partition: usize) {
        if self.replica(node, partition).is_none() {
            return;
        }
        let mut hosted = self.nodes[node].hosted[partition].take().expect("it was there just now");
        let wrong = self.damage_and_repair(node, partition, &mut hosted.replica);
        self.nodes[node].hosted[partition] = Some(hosted);
        if let Some(wrong) = wrong {
            self.violate(|| format!("damage on node {node} in partition {partition}: {wrong}"));
        }
        self.restart_if_failed(node);
    }

    /// Returns what has gone wrong.
    fn damage_and_repair(
        &mut self,
        node: usize,
        partition: usize,
        replica: &mut Replica,
    ) -> Option<&'static str> {
        let (fs, now) = (self.nodes[node].disk.fs.clone(), self.clock(node));
        let mut segments = replica.log().outline_from(Offset::ZERO);
        segments.retain(|it| it.bytes > 0 && it.start >= replica.local_start());
        let segment = *segments.get(self.random.below(segments.len().max(1)))?;
        let suffix = ["log", "log", "index", "timeindex"][self.random.below(4)];
        let path = replica.log().dir().join(format!("{:020}.{suffix}", segment.start.0));
        let len = fs.stat(&path).ok().filter(|it| it.len > 0)?.len;
        let (position, mask) = (self.random.below(len as usize), 1 << self.random.below(8));
        // Without the leader epochs: a read does not check them, and the other oracles do after the repair.
        let read = |replica: &Replica| {
            let bytes = replica
                .log()
                .read(segment.start, usize::MAX, segment.end, true)
                .map_or(Bytes::new(), |it| it.bytes);
            Vec::from_iter(
                milena_records::batches(&bytes)
                    .flatten()
                    .map(|(it, batch)| (it.base_offset, batch.slice(16..))),
            )
        };
        let sound = read(replica);
        let check = replica.begin_repair(segment.start, now).ok()??;
        fs.flip(&path, position, mask);
        let misleads = !sound.starts_with(&read(replica));
        let has_copy = (0..self.nodes.len())
            .filter_map(|it| self.replica(it, partition))
            .any(|it| it.high_watermark() >= segment.end && read(it) == sound)
            && replica.high_watermark() >= segment.end;
        let mut fetch = |at| {
            let others = self.nodes.iter_mut().filter_map(|it| it.hosted[partition].as_mut());
            others
                .filter(|it| it.replica.high_watermark() > at)
                .find_map(|it| RepairRead::new(at).complete(&mut it.replica).ok())
        };
        let finding = check.verify(&mut |_| true).ok().flatten();
        let rebuilt = finding.as_ref().map(|it| check.rebuild(it, &mut fetch, &mut |_| true));
        // The damaged file is replaced now, or has no sound copy.
        fs.flip(&path, position, mask);
        match rebuilt {
            _ if misleads => Some("a read returns wrong batches"),
            None if suffix == "log" => Some("it is not found"),
            Some(Ok(None)) if has_copy => Some("it is not repaired"),
            Some(Ok(Some(new))) => (replica.swap_cleaned(new, now).ok()? && read(replica) != sound)
                .then_some("the repair has other batches"),
            None | Some(Ok(None) | Err(_)) => None,
        }
    }
}
