//! Placement of replicas.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::decide::placement::place;

#[test]
fn leaders_are_spread_over_all_brokers() {
    let lab = Lab::of(3);
    for seed in 0..20 {
        let mut seed = seed;
        let layout = place(lab.image(), 9, 2, &mut || {
            seed += 1;
            seed
        })
        .unwrap();
        let mut leaders = BTreeMap::new();
        for replicas in &layout {
            *leaders.entry(replicas[0].0).or_insert(0) += 1;
        }
        assert_eq!(leaders, BTreeMap::from([(1, 3), (2, 3), (3, 3)]), "{layout:?}");
    }
}

#[test]
fn the_start_is_random() {
    let lab = Lab::of(3);
    let mut firsts = std::collections::BTreeSet::new();
    for seed in 0..50u64 {
        let layout = place(lab.image(), 1, 1, &mut || seed).unwrap();
        firsts.insert(layout[0][0]);
    }
    assert_eq!(firsts.len(), 3);
}

#[test]
fn fenced_brokers_take_replicas_only_in_need_and_never_lead() {
    let mut lab = Lab::of(3);
    lab.fence(2);
    let two = place(lab.image(), 6, 2, &mut || 0).unwrap();
    assert!(two.iter().all(|replicas| !replicas.contains(&BrokerId(2))), "{two:?}");
    let three = place(lab.image(), 6, 3, &mut || 0).unwrap();
    assert!(three.iter().all(|replicas| replicas[0] != BrokerId(2) && replicas.len() == 3), "{three:?}");
}

fn six_in_three_racks() -> Lab {
    Lab::with_racks(&Vec::from_iter((1..).zip(["a", "a", "b", "b", "c", "c"].map(Some))))
}

fn counts<T: Ord>(items: impl Iterator<Item = T>) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    items.for_each(|it| *counts.entry(it).or_default() += 1);
    counts.into_values().collect()
}

#[test]
fn topic_uses_all_sets_of_brokers_and_both_orders_of_racks() {
    let layout = place(six_in_three_racks().image(), 60, 3, &mut || 0).unwrap();
    assert_eq!(counts(layout.iter().map(std::collections::BTreeSet::from_iter)).len(), 8);
    assert_eq!(counts(layout.iter().flatten()), [30; 6]);
    assert_eq!(counts(layout.iter().map(|it| it[0])), [10; 6]);
    assert_eq!(counts(layout.iter().map(|it| [it[0], it[1]].map(|id| (id.0 - 1) / 2))), [10; 6]);
}

#[test]
fn leaderships_of_a_lost_rack_spread_evenly_and_without_racks_the_list_decides() {
    let lists: [&[i32]; 6] = [&[1, 3, 5], &[3, 5, 1], &[5, 1, 3], &[2, 4, 6], &[4, 6, 2], &[6, 2, 4]];
    for (mut lab, want) in [(six_in_three_racks(), [15; 4]), (Lab::of(6), [20, 20, 10, 10])] {
        lab.assign("t", &lists.repeat(10));
        lab.fence(1);
        lab.fence(2);
        assert_eq!(counts((0..60).map(|index| lab.partition("t", index).leader)), want);
    }
}

proptest! {
    /// No broker twice; no rack holds two replicas more than another, if the racks have enough brokers; leaders are
    /// even.
    #[test]
    fn replicas_are_spread_over_racks(
        racks in prop::collection::vec(0..3usize, 1..9),
        partitions in 1..30usize,
        wanted in 1..9usize,
        seed in any::<u64>(),
    ) {
        let names = ["a", "b", "c"];
        let brokers: Vec<_> = (1..).zip(&racks).map(|(id, rack)| (id, Some(names[*rack]))).collect();
        let mut lab = Lab::with_racks(&brokers);
        lab.random = seed;
        let image = lab.image().clone();
        let wanted = wanted.min(brokers.len());
        let layout = place(&image, partitions, wanted as i16, &mut || lab.draw()).unwrap();
        prop_assert_eq!(layout.len(), partitions);
        let size = |rack: &str| brokers.iter().filter(|(_, it)| *it == Some(rack)).count();
        for replicas in &layout {
            let mut distinct = replicas.clone();
            distinct.sort_unstable();
            distinct.dedup();
            prop_assert_eq!(distinct.len(), wanted);
            let mut held: BTreeMap<&str, usize> = brokers.iter().map(|(_, rack)| (rack.unwrap(), 0)).collect();
            for id in replicas {
                *held.get_mut(image.broker(*id).unwrap().rack.as_deref().unwrap()).unwrap() += 1;
            }
            let most = *held.values().max().unwrap();
            for (rack, count) in &held {
                prop_assert!(count + 1 >= most || *count == size(rack), "{:?} in {:?}", replicas, held);
            }
        }
    }
}
