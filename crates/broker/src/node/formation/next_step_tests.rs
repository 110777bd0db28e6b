//! Tests of a new node's decisions, with one table per situation.

use milena_levels::Level;
use milena_metadata::BrokerId;
use milena_metadata::decide::floor::BelowFloor;
use milena_peer::message::{HelloResponse, Peer, Stage};
use milena_wire::Uuid;

use super::{Answer, FormationStep, NewNode, Refusal, judge, list};

fn peer(node: u64) -> Peer {
    Peer { node, address: format!("n{node}:9093") }
}

fn peers(nodes: &[u64]) -> Vec<Peer> {
    nodes.iter().copied().map(peer).collect()
}

/// Node `node` with these configured voters.
fn new_node(node: u64, voters: &[u64]) -> NewNode {
    NewNode {
        node,
        incarnation: Uuid([node as u8; 16]),
        wanted: None,
        proposal: format!("chosen-by-{node}"),
        voters: peers(voters),
        address: format!("n{node}:9093"),
        may_vote: true,
    }
}

fn response(node: u64, stage: Stage, cluster_id: &str, voters: &[u64]) -> HelloResponse {
    HelloResponse {
        node,
        incarnation: vec![node as u8; 16].into(),
        stage: stage.into(),
        cluster_id: cluster_id.to_owned(),
        voters: peers(voters),
        newest_level: Level::NEWEST.0 as _,
        ..Default::default()
    }
}

fn new(node: u64, voters: &[u64]) -> HelloResponse {
    response(node, Stage::New, &format!("chosen-by-{node}"), voters)
}

fn leader(node: u64, cluster_id: &str, voters: &[u64]) -> HelloResponse {
    HelloResponse { is_leader: true, ..response(node, Stage::Formed, cluster_id, voters) }
}

fn answer(response: HelloResponse) -> Answer {
    Answer { address: format!("n{}:9093", response.node), response: Ok(response) }
}

fn silence(node: u64) -> Answer {
    Answer { address: format!("n{node}:9093"), response: Err("connection refused".to_owned()) }
}

fn found(cluster_id: &str, voters: &[u64]) -> Result<FormationStep, Refusal> {
    Ok(FormationStep::Found { cluster_id: cluster_id.to_owned(), voters: peers(voters) })
}

fn wait(missing: &str) -> Result<FormationStep, Refusal> {
    Ok(FormationStep::Wait(missing.to_owned()))
}

#[test]
fn first_voter_forms_the_cluster_once_a_majority_has_the_same_list() {
    let (one, two) = (new_node(1, &[1, 2, 3]), new_node(2, &[1, 2, 3]));
    assert_eq!(
        judge(&one, &[silence(2), silence(3)]),
        wait("2 of 3 voters to found the cluster; no answer from 2@n2:9093,3@n3:9093")
    );
    assert_eq!(judge(&one, &[answer(new(2, &[1, 2, 3])), silence(3)]), found("chosen-by-1", &[1, 2, 3]));
    // If both chose an id, there would be two clusters.
    let all_new = [answer(new(1, &[1, 2, 3])), answer(new(3, &[1, 2, 3]))];
    assert_eq!(judge(&two, &all_new), wait("node 1, which founds the cluster"));
    assert_eq!(
        judge(&two, &[silence(1), answer(new(3, &[1, 2, 3]))]),
        wait("node 1, which founds the cluster")
    );
    let founding = response(1, Stage::Forming, "chosen-by-1", &[1, 2, 3]);
    assert_eq!(judge(&two, &[answer(founding), silence(3)]), found("chosen-by-1", &[1, 2, 3]));
}

#[test]
fn node_that_does_not_vote_says_which_voters_are_silent() {
    let four = new_node(4, &[1, 2]);
    assert_eq!(
        judge(&four, &[answer(new(1, &[1, 2])), silence(2)]),
        wait("the voters to found the cluster; no answer from 2@n2:9093")
    );
    let all = [answer(new(1, &[1, 2])), answer(new(2, &[1, 2]))];
    assert_eq!(judge(&four, &all), wait("the voters to found the cluster"));
}

/// With a configured id all nodes form the same cluster, so none has to wait for the first voter.
#[test]
fn configured_cluster_id_lets_any_majority_found() {
    let two = NewNode { wanted: Some("ours".to_owned()), ..new_node(2, &[1, 2, 3]) };
    let three = HelloResponse { is_wanted: true, cluster_id: "ours".to_owned(), ..new(3, &[1, 2, 3]) };
    assert_eq!(judge(&two, &[silence(1), answer(three)]), found("ours", &[1, 2, 3]));
    assert_eq!(
        judge(&two, &[silence(1), silence(3)]),
        wait("2 of 3 voters to found the cluster; no answer from 1@n1:9093,3@n3:9093")
    );
}

#[test]
fn addresses_alone_name_the_voters_once_all_of_them_answer() {
    let one = new_node(1, &[]);
    let (itself, two, three) = (answer(new(1, &[])), answer(new(2, &[])), answer(new(3, &[])));
    let step = judge(&one, &[itself.clone(), two.clone(), silence(3)]);
    assert_eq!(step, wait("an answer from n3:9093"));
    assert_eq!(judge(&one, &[itself.clone(), two.clone(), three.clone()]), found("chosen-by-1", &[1, 2, 3]));
    // An even number of voters tolerates no more failures than one fewer.
    assert_eq!(
        judge(&one, &[itself.clone(), two.clone(), three.clone(), answer(new(4, &[]))]),
        found("chosen-by-1", &[1, 2, 3])
    );
    assert_eq!(judge(&one, &[itself]), found("chosen-by-1", &[1]));
    // None of the addresses is this node's, so it is not a voter.
    assert_eq!(
        judge(&new_node(4, &[]), &[two, three, answer(new(5, &[]))]),
        wait("the voters to found the cluster")
    );
}

/// A node with only the role broker, whose configured controller addresses are its own.
#[test]
fn node_without_the_role_controller_founds_nothing() {
    let broker = NewNode { may_vote: false, ..new_node(2, &[]) };
    let itself = answer(new(2, &[]));
    assert_eq!(judge(&broker, std::slice::from_ref(&itself)), wait("the voters to found the cluster"));
    assert_eq!(judge(&broker, &[itself, silence(1)]), wait("an answer from n1:9093"));
}

#[test]
fn running_cluster_is_joined_on_its_leaders_word_alone() {
    let four = new_node(4, &[1, 2, 3]);
    let follower = response(2, Stage::Formed, "c", &[1, 2, 3]);
    assert_eq!(
        judge(&four, &[silence(1), answer(follower.clone())]),
        wait("the leader of cluster c: a majority of its voters must run with their data")
    );
    let known = HelloResponse { peers: peers(&[1, 2, 3]), ..leader(1, "c", &[1, 2, 3]) };
    let join = FormationStep::Join { cluster_id: "c".to_owned(), peers: peers(&[1, 2, 3]) };
    assert_eq!(judge(&four, &[answer(known.clone()), answer(follower)]), Ok(join.clone()));
    // A configured voter that starts for the first time after the cluster was formed.
    assert_eq!(judge(&new_node(3, &[1, 2, 3]), &[answer(known)]), Ok(join));
}
#[test]
fn voter_whose_directory_is_gone_must_be_readmitted() {
    let registered = Uuid([7; 16]);
    let known = |voters: &[u64]| HelloResponse {
        registered_directory: registered.0.to_vec().into(),
        peers: peers(&[1]),
        ..leader(1, "c", voters)
    };
    let rejoin = FormationStep::Rejoin { cluster_id: "c".to_owned(), peers: peers(&[1]), registered };
    assert_eq!(judge(&new_node(3, &[1, 2, 3]), &[answer(known(&[1, 2, 3]))]), Ok(rejoin));
    // A node that is not a voter may return with an empty directory.
    let join = FormationStep::Join { cluster_id: "c".to_owned(), peers: peers(&[1]) };
    assert_eq!(judge(&new_node(3, &[1, 2, 3]), &[answer(known(&[1, 2]))]), Ok(join));
}
#[test]
fn what_would_be_two_clusters_is_refused() {
    let one = new_node(1, &[1, 2, 3]);
    let wants = NewNode { wanted: Some("ours".to_owned()), ..one.clone() };
    let (node, address, theirs) = (2, "n2:9093".to_owned(), "theirs".to_owned());
    let other_cluster =
        Refusal::OtherCluster { node, address: address.clone(), ours: "ours".to_owned(), theirs };
    for (me, answers, refusal) in [
        (
            &one,
            vec![answer(new(2, &[1, 2, 4]))],
            Refusal::OtherVoters {
                node,
                address: address.clone(),
                ours: list(&peers(&[1, 2, 3])),
                theirs: list(&peers(&[1, 2, 4])),
            },
        ),
        (&wants, vec![answer(leader(2, "theirs", &[1, 2, 3]))], other_cluster),
        (
            &one,
            vec![answer(leader(2, "c", &[2])), answer(leader(3, "d", &[3]))],
            Refusal::TwoClusters { one: "c".to_owned(), other: "d".to_owned() },
        ),
        (
            &one,
            vec![answer(HelloResponse { incarnation: vec![9; 16].into(), ..new(1, &[1, 2, 3]) })],
            Refusal::IdInUse { node: 1, address: "n1:9093".to_owned() },
        ),
        (
            &one,
            vec![Answer { address: address.clone(), response: Ok(new(1, &[1, 2, 3])) }],
            Refusal::WrongNode { address: address.clone(), expected: 2, found: 1 },
        ),
        (
            &one,
            vec![Answer { address: address.clone(), response: Ok(new(3, &[1, 2, 3])) }],
            Refusal::WrongNode { address, expected: 2, found: 3 },
        ),
    ] {
        assert_eq!(judge(me, &answers), Err(refusal));
    }
}

#[test]
fn node_of_an_earlier_release_is_neither_joined_nor_a_fellow_founder() {
    for other in [new(2, &[1, 2, 3]), leader(2, "c", &[2])] {
        let answers = [answer(HelloResponse { newest_level: 11, ..other }), silence(3)];
        let want = BelowFloor::EarlierRelease { node: BrokerId(2), newest: Level(11) };
        assert_eq!(judge(&new_node(1, &[1, 2, 3]), &answers), Err(want.into()));
    }
}
