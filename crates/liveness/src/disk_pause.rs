//! Decides whether a node whose disk pauses lets other replicas take over, and when its replicas return.
//!
//! The node asks all nodes to flush a small file. It gives way if most of them keep succeeding while its own disk still
//! finishes nothing. So a pause that all disks share changes nothing, even if they do not all resume at the same moment.

use std::time::Duration;

use crate::DiskState;

/// How long a disk finishes nothing before its node asks the others.
pub const PAUSE: Duration = Duration::from_millis(200);
/// How long a flushed file proves that a disk is sound.
const FRESH: Duration = Duration::from_millis(150);
/// How long the other disks must be sound. It is longer than [`FRESH`], so one flush is not enough.
const CONFIRMED: Duration = Duration::from_millis(200);
/// How long the replicas stay out of their ISRs after a stall.
const FIRST_BACK_OFF: Duration = Duration::from_secs(2);
/// Each relapse within this time makes that wait four times as long, up to this time.
const MEMORY: Duration = Duration::from_secs(120);

/// What a node observes.
#[derive(Debug, Clone, Copy)]
pub struct Facts {
    /// One of its disks has finished nothing for [`PAUSE`].
    pub is_paused: bool,
    /// Another node says [`DiskState::Paused`].
    pub is_asked: bool,
    /// Most of the voters and most of the brokers say [`DiskState::Sound`].
    pub most_are_sound: bool,
}

/// What the node has to do until the next call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Verdict {
    /// For its heartbeats.
    pub state: DiskState,
    /// Whether to flush a file on each disk, and to call [`DiskPause::probed`] after that.
    pub probes: bool,
    /// Whether its replicas stay out of the ISRs that do not need them.
    pub backs_off: bool,
}

/// See the module. Every `now` is from the same monotonic clock.
#[derive(Debug, Default)]
pub struct DiskPause {
    sound_until: Duration,
    others_sound_since: Option<Duration>,
    is_stalled: bool,
    back_off: Duration,
    backs_off_until: Duration,
}

impl DiskPause {
    /// Notes that all disks of this node have flushed a file.
    pub fn probed(&mut self, now: Duration) {
        self.sound_until = now + FRESH;
    }

    /// Call this when the facts change, and often while the verdict is not the default.
    pub fn look(&mut self, facts: Facts, now: Duration) -> Verdict {
        // A long flush on a disk that works is no pause.
        let is_sound = now < self.sound_until;
        let is_paused = facts.is_paused && !is_sound;
        self.others_sound_since =
            (is_paused && facts.most_are_sound).then(|| self.others_sound_since.unwrap_or(now));
        let is_confirmed = self.others_sound_since.is_some_and(|since| now - since >= CONFIRMED);
        // It is no relapse while the replicas are still out.
        if is_confirmed && !self.is_stalled && now >= self.backs_off_until {
            let is_relapse = now < self.backs_off_until + MEMORY;
            self.back_off = (self.back_off * if is_relapse { 4 } else { 0 }).clamp(FIRST_BACK_OFF, MEMORY);
        }
        self.is_stalled = is_paused && (self.is_stalled || is_confirmed);
        if self.is_stalled {
            self.backs_off_until = now + self.back_off;
        } else if facts.is_asked && is_sound {
            // The other node can leave its ISRs only when these replicas are back.
            self.backs_off_until = self.backs_off_until.min(now);
        }
        let state = match (self.is_stalled, is_paused, is_sound) {
            (true, ..) => DiskState::Stalled,
            (_, true, _) => DiskState::Paused,
            (.., true) => DiskState::Sound,
            _ => DiskState::Untested,
        };
        Verdict {
            state,
            probes: !self.is_stalled && (facts.is_paused || facts.is_asked),
            backs_off: now < self.backs_off_until,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(50);

    /// What node 0 says at each step. A node's disk finishes nothing while its line has an `x`.
    fn said(disks: [&str; 3]) -> String {
        let (mut nodes, mut states) = (disks.map(|_| DiskPause::default()), [DiskState::Untested; 3]);
        let step = |at: usize| {
            let (now, heard) = (STEP * at as u32, states);
            for (me, node) in nodes.iter_mut().enumerate() {
                let others = |state| (0..3).filter(|it| *it != me && heard[*it] == state).count();
                let facts = Facts {
                    is_paused: disks[me][..=at].ends_with("xxxx"),
                    is_asked: others(DiskState::Paused) > 0,
                    most_are_sound: others(DiskState::Sound) == 2,
                };
                if node.look(facts, now).probes && !disks[me][..=at].ends_with('x') {
                    node.probed(now);
                }
                states[me] = node.look(facts, now).state;
            }
            match states[0] {
                DiskState::Untested => '.',
                DiskState::Sound => 's',
                DiskState::Paused => 'p',
                DiskState::Stalled => 'X',
            }
        };
        (0..disks[0].len()).map(step).collect()
    }

    #[test]
    fn node_gives_way_only_if_the_other_disks_keep_working() {
        let (sound, still) = ("..............", "xxxxxxxxxxxx..");
        for (what, disks, want) in [
            ("one disk", [still, sound, sound], "...ppppppXXX.."),
            ("a short pause", ["xxxxxxxx......", sound, sound], "...ppppp"),
            ("two disks", [still, still, sound], "...ppppppppp"),
            ("all disks", [still, still, still], "...ppppppppp"),
            (
                "the others resume a moment earlier",
                [still, "xxxxxxxx......", "xxxxxxxx......"],
                "...ppppppppp",
            ),
            ("the others stop a moment later", [still, ".....xxxxxxx..", ".....xxxxxxx.."], "...ppppppppp"),
            ("only this disk stays still", [still, "xxxxx.........", "xxxxx........."], "...pppppppXX"),
            ("another disk", [sound, still, sound], "....ssssssss.."),
        ] {
            let said = said(disks);
            assert!(said.starts_with(want) && said.contains('X') == want.contains('X'), "{what}: {said}");
        }
    }

    const ALONE: Facts = Facts { is_paused: true, is_asked: false, most_are_sound: true };

    #[test]
    fn long_flush_on_a_disk_that_works_is_no_stall() {
        let mut node = DiskPause::default();
        for now in (0..100).map(|at| STEP * at) {
            node.probed(now);
            assert_eq!(
                node.look(ALONE, now),
                Verdict { state: DiskState::Sound, probes: true, backs_off: false }
            );
        }
    }

    fn stall(node: &mut DiskPause, now: &mut Duration) {
        while node.look(ALONE, *now).state != DiskState::Stalled {
            *now += STEP;
        }
    }

    #[test]
    fn back_off_does_not_grow_before_it_has_ended_and_ends_when_another_disk_pauses() {
        let (mut node, mut now) = (DiskPause::default(), Duration::ZERO);
        let calm = Facts { is_paused: false, ..ALONE };
        for _ in 0..4 {
            stall(&mut node, &mut now);
            assert!(node.look(calm, now).backs_off);
        }
        assert_eq!(node.backs_off_until, now + FIRST_BACK_OFF);
        let asked = Facts { is_asked: true, ..calm };
        assert!(node.look(asked, now).backs_off, "its own disk is untested");
        node.probed(now);
        assert!(!node.look(asked, now).backs_off && !node.look(calm, now + STEP).backs_off);
    }

    #[test]
    fn replicas_return_later_after_each_relapse() {
        let (mut node, mut now) = (DiskPause::default(), Duration::ZERO);
        let seconds_out = [0, 1, 1, 100, 1, 121].map(|calm_s| {
            now += Duration::from_secs(calm_s);
            stall(&mut node, &mut now);
            let ended = now;
            while node.look(Facts { is_paused: false, ..ALONE }, now).backs_off {
                now += STEP;
            }
            (now - ended).as_secs()
        });
        assert_eq!(seconds_out, [2, 8, 32, 120, 120, 2]);
    }
}
