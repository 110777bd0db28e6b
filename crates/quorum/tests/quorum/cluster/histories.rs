//! Members whose directories are of different histories.

use super::*;
use std::fs;

const SECOND: NodeId = NodeId(2);

/// A single voter always leads the same terms, so two of these clusters differ only in their commands.
async fn voter_with_learner(keys: std::ops::Range<u32>) -> Cluster {
    let mut cluster = Cluster::new([1]).await;
    cluster.start(SECOND, TempDir::new().unwrap(), false).await;
    cluster.group(NodeId(1)).add_learner(SECOND).await.unwrap();
    cluster.wait_applied_by_all(cluster.put_all(keys).await).await;
    cluster
}

fn kept_copies(dir: &TempDir) -> Vec<std::path::PathBuf> {
    let all = fs::read_dir(dir.path()).unwrap().map(|it| it.unwrap().path());
    all.filter(|it| it.to_str().unwrap().contains("before-rollback.")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_other_entries_of_the_same_term_keeps_them_aside_and_takes_the_leaders() {
    // Shorter than the leader's log, as long, longer, and purged beyond its end.
    for count in [5, 20, 40, 300] {
        within_a_minute(async {
            let mut other = voter_with_learner(1000..1000 + count).await;
            while count > 100 && other.group(SECOND).status().purged_index.is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            let (former, dir) = (other.members[&SECOND].map.pairs(), other.kill(SECOND).await);
            let mut cluster = voter_with_learner(0..20).await;
            assert_eq!(cluster.group(NodeId(1)).status().term, other.group(NodeId(1)).status().term);
            cluster.kill(SECOND).await;
            // A comparison is valid for a second.
            tokio::time::sleep(Duration::from_millis(1100)).await;
            cluster.start(SECOND, dir, false).await;
            let what = cluster.members[&SECOND].node.must_reopen().await;
            let first = if count > 100 { 23 } else { 3 };
            assert!(what.contains(&format!("entries {first} to {} ", count + 2)), "{what}");

            let dir = cluster.kill(SECOND).await;
            cluster.start(SECOND, dir, false).await;
            cluster.wait_applied_by_all(cluster.put_all(20..21).await).await;
            let [kept] = &kept_copies(&cluster.members[&SECOND].dir)[..] else { panic!("not one copy") };
            let mut map = Map::default();
            milena_quorum::StoredLog::open(kept).unwrap().unwrap().replay(GROUP, &mut map).unwrap();
            assert_eq!(map.pairs(), former);
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollbacks_leave_other_groups_whole_and_keep_four_copies() {
    let dir = TempDir::new().unwrap();
    for round in 0..7 {
        let node = Node::open(NodeConfig::single(dir.path(), NodeId(1))).await.unwrap();
        let map = Map::default();
        let group = node.start(GROUP, map.clone()).await.unwrap();
        assert_eq!((map.pairs().len(), kept_copies(&dir).len()), (round, round.min(4)));
        group.propose(put(&round.to_string(), "")).await.unwrap();
        node.shutdown().await;
        fs::write(dir.path().join("raft/1.rollback"), "").unwrap();
    }
}
