//! Active tasks: first how many each thread gets, then which.

use std::cmp::Reverse;

use milena_bug_switches::{Bug, is_on};

use super::{History, Processes};

/// The thread of each task.
pub(super) fn place(tasks: &[History], processes: &Processes) -> Vec<usize> {
    let room = quotas(tasks, processes);
    let mut placement = Placement { processes, owners: vec![None; tasks.len()], room };
    // A thread that keeps only some of its tasks keeps some of each subtopology.
    let mut by_partition = Vec::from_iter(0..tasks.len());
    by_partition.sort_by_key(|at| tasks[*at].task.1);
    let claims: [fn(&History) -> &[usize]; 3] =
        [|it| it.owner.as_slice(), |it| &it.standbys, |it| &it.on_disk];
    for claimants in claims {
        for &at in &by_partition {
            placement.offer(at, claimants(&tasks[at]).iter().copied());
        }
        // The threads of a process share its disk.
        for &at in &by_partition {
            let siblings =
                claimants(&tasks[at]).iter().flat_map(|it| &processes.threads[processes.of_thread[*it]]);
            placement.offer(at, siblings.copied());
        }
    }
    let mut free = placement.free_places().into_iter();
    placement
        .owners
        .iter()
        .map(|it| it.or_else(|| free.next()).expect("the quotas add up to the tasks"))
        .collect()
}

struct Placement<'a> {
    processes: &'a Processes,
    owners: Vec<Option<usize>>,
    /// How many more tasks each thread gets.
    room: Vec<usize>,
}

impl Placement<'_> {
    /// Gives a task without an owner to the first of these threads that has room.
    fn offer(&mut self, task: usize, mut threads: impl Iterator<Item = usize>) {
        if self.owners[task].is_none()
            && let Some(thread) = threads.find(|it| self.room[*it] > 0)
        {
            self.owners[task] = Some(thread);
            self.room[thread] -= 1;
        }
    }

    /// A thread for each remaining task. Processes and threads take turns, so that each subtopology is spread.
    fn free_places(&self) -> Vec<usize> {
        let mut places = Vec::new();
        for (process, threads) in self.processes.threads.iter().enumerate() {
            for (rank, &thread) in threads.iter().enumerate() {
                let turn = self.processes.load(process, rank);
                places.extend((0..self.room[thread]).map(|round| (round, turn, process, thread)));
            }
        }
        places.sort_unstable();
        places.into_iter().map(|(.., thread)| thread).collect()
    }
}

/// The number of tasks of each thread. Each task that is left after an equal division goes to the process with the
/// lowest load, so a new instance gets work even if the others have idle threads.
fn quotas(tasks: &[History], processes: &Processes) -> Vec<usize> {
    let threads = processes.of_thread.len();
    let base = tasks.len() / threads;
    // The tasks that each thread had; and these with the ownerless tasks whose state it has.
    let (mut owned, mut warm) = (vec![0_usize; threads], vec![0_usize; threads]);
    for it in tasks {
        it.owner.iter().for_each(|thread| owned[*thread] += 1);
        it.owner.iter().chain(&it.standbys).chain(&it.on_disk).take(1).for_each(|thread| warm[*thread] += 1);
    }
    let mut places = Vec::new();
    for (process, threads) in processes.threads.iter().enumerate() {
        let mut threads = threads.clone();
        threads.sort_by_key(|it| Reverse((owned[*it] > base, warm[*it])));
        let surplus = |counts: &[usize]| {
            threads.iter().map(|it| counts[*it]).sum::<usize>().saturating_sub(base * threads.len())
        };
        let (owned, warm) = (surplus(&owned), surplus(&warm));
        for (rank, thread) in threads.into_iter().enumerate() {
            let load = if is_on(Bug::BalanceThreadsOnly) { 0 } else { processes.load(process, rank) };
            places.push((load, owned <= rank, warm <= rank, process, thread));
        }
    }
    let mut quotas = vec![base; threads];
    places.sort_unstable();
    places.into_iter().take(tasks.len() % threads).for_each(|(.., thread)| quotas[thread] += 1);
    quotas
}
