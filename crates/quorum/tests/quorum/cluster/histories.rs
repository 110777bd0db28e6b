//! Members whose directories are of different histories.

use super::*;
use futures_util::{StreamExt, stream};
use std::fs;
use std::path::{Path, PathBuf};

const SECOND: NodeId = NodeId(2);

/// A single voter always leads the same terms, so two of these clusters differ only in their commands.
async fn voter_with_learner(keys: std::ops::Range<u32>) -> Cluster {
    let mut cluster = Cluster::new([1]).await;
    cluster.start(SECOND, TempDir::new().unwrap(), false).await;
    cluster.group(NodeId(1)).add_learner(SECOND).await.unwrap();
    cluster.wait_applied_by_all(cluster.put_all(keys).await).await;
    cluster
}

/// The folders whose names begin with `kind`, the oldest first.
fn kept_copies(dir: &TempDir, kind: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir.path()).unwrap().map(Result::unwrap);
    let kept = all.filter(|it| it.file_name().to_str().unwrap().starts_with(kind)).map(|it| it.path());
    BTreeSet::from_iter(kept).into_iter().collect()
}

fn state_in(copy: &Path) -> Map {
    let mut map = Map::default();
    milena_quorum::StoredLog::open(copy).unwrap().unwrap().replay(GROUP, &mut map).unwrap();
    map
}

async fn until(is_met: impl Fn() -> bool) {
    while !is_met() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Ends the learner, and waits until the leader no longer relies on its last comparison.
async fn lose_learner(cluster: &mut Cluster) {
    cluster.kill(SECOND).await;
    let before = cluster.switch.failed_comparisons();
    until(|| cluster.switch.failed_comparisons() > before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_other_entries_of_the_same_term_keeps_them_aside_and_takes_the_leaders() {
    // Shorter than the leader's log, as long, longer, and purged beyond its end.
    for count in [5, 20, 40, 300] {
        within_a_minute(async {
            let mut other = voter_with_learner(1000..1000 + count).await;
            until(|| count < 100 || other.group(SECOND).status().purged_index.is_some()).await;
            let (former, dir) = (other.members[&SECOND].map.pairs(), other.kill(SECOND).await);
            let mut cluster = voter_with_learner(0..20).await;
            assert_eq!(cluster.group(NodeId(1)).status().term, other.group(NodeId(1)).status().term);
            lose_learner(&mut cluster).await;
            cluster.start(SECOND, dir, false).await;
            let what = cluster.members[&SECOND].node.must_reopen().await;
            let first = if count > 100 { 23 } else { 3 };
            assert!(what.contains(&format!("entries {first} to {} ", count + 2)), "{what}");

            let dir = cluster.kill(SECOND).await;
            cluster.start(SECOND, dir, false).await;
            cluster.wait_applied_by_all(cluster.put_all(20..21).await).await;
            let [kept] = &kept_copies(&cluster.members[&SECOND].dir, "before-rollback.")[..] else {
                panic!("not one copy")
            };
            assert_eq!(state_in(kept).pairs(), former);
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_leader_refuses_another_leader_of_its_term() {
    within_a_minute(async {
        let mut cluster = Cluster::new(1..=3).await;
        cluster.put_all(0..1).await;
        let leader = cluster.leader().await;
        let term = cluster.group(leader).leader().borrow().term;
        let dir = cluster.kill(leader).await;
        for other in Vec::from_iter(cluster.members.keys().copied()) {
            cluster.kill(other).await;
        }
        cluster.start(leader, dir, false).await;

        let own = message::Vote { term, node: leader.0, committed: true };
        let vote = Some(message::Vote { node: leader.0 % 3 + 1, ..own });
        let request = message::AppendRequest { group: GROUP.0.into(), vote, ..Default::default() };
        let inbound = cluster.members[&leader].node.inbound();
        let answer = inbound.append(stream::iter([request]).boxed()).await.unwrap().next().await;
        assert_eq!(
            answer.unwrap().unwrap().outcome,
            Some(message::append_response::Outcome::HigherVote(own))
        );

        let header = message::SnapshotHeader { group: GROUP.0.into(), vote, ..Default::default() };
        let header = message::SnapshotChunk { part: Some(message::snapshot_chunk::Part::Header(header)) };
        assert_eq!(inbound.snapshot(stream::iter([header]).boxed()).await.unwrap().vote, Some(own));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollbacks_leave_other_groups_whole_and_keep_four_copies() {
    let dir = TempDir::new().unwrap();
    for round in 0..7 {
        let node = Node::open(NodeConfig::single(dir.path(), NodeId(1))).await.unwrap();
        let map = Map::default();
        let group = node.start(GROUP, map.clone()).await.unwrap();
        assert_eq!((map.pairs().len(), kept_copies(&dir, "before-rollback.").len()), (round, round.min(4)));
        group.propose(put(&round.to_string(), "")).await.unwrap();
        node.shutdown().await;
        fs::write(dir.path().join("raft/1.rollback"), "").unwrap();
    }
}

/// In the first round the member has another history; later it is merely behind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_that_a_snapshot_replaces_is_kept_without_a_rollback() {
    within_a_minute(async {
        let mut other = voter_with_learner(5000..5010).await;
        let (mut states, mut dir) = (vec![other.members[&SECOND].map.pairs()], other.kill(SECOND).await);
        let mut cluster = voter_with_learner(0..20).await;
        lose_learner(&mut cluster).await;
        for round in 0..4 {
            let end = cluster.group(NodeId(1)).status().last_index;
            let last = cluster.put_all(300 * round..300 * (round + 1)).await;
            until(|| cluster.group(NodeId(1)).status().purged_index > end).await;
            cluster.start(SECOND, dir, false).await;
            cluster.wait_applied_by_all(last).await;
            states.push(cluster.members[&SECOND].map.pairs());
            dir = cluster.kill(SECOND).await;
        }
        let kept = kept_copies(&dir, "before-snapshot.");
        let [first, _, newest] = &kept[..] else { panic!("not three copies: {kept:?}") };
        assert_eq!(state_in(first).pairs(), states[0]);
        assert!(state_in(newest).pairs().len() >= states[3].len());
        assert_eq!(kept_copies(&dir, "before-"), kept);
    })
    .await;
}

#[test]
fn copies_expire_after_a_week_and_other_folders_stay() {
    const WEEK_MS: i64 = 7 * 86_400_000;
    let dir = TempDir::new().unwrap();
    // The first two are partitions of topics with such names.
    let names = [
        "before-rollback.1-0",
        "before-rollback.1.cluster-0",
        "before-rollback.6.share",
        "before-snapshot.5.cluster",
    ];
    let folders = names.map(|it| dir.path().join(it));
    folders.iter().for_each(|it| fs::create_dir_all(it.join("files")).unwrap());
    for (now_ms, left) in [(0, 4), (WEEK_MS + 5, 4), (WEEK_MS + 6, 3), (WEEK_MS + 7, 2)] {
        milena_quorum::delete_expired_copies(dir.path(), now_ms).unwrap();
        assert_eq!(kept_copies(&dir, ""), folders[..left], "at {now_ms}");
    }
}
