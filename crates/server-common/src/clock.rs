//! Clocks. They are read here and passed to pure code as numbers.

use std::sync::Mutex;

use milena_host::Instant;
use milena_host::NodeLocal;
use milena_peer::liveness::{agreed_clock, own_unix_ms};
use tracing::{info, warn};

/// Milliseconds since 1970: by this machine's clock, unless the majority of the nodes has another time.
#[inline]
pub fn unix_ms() -> i64 {
    let own_ms = own_unix_ms();
    agreed_clock().map_or(own_ms, |it| it.time_ms(own_ms, since_boot_ms()))
}

static START: NodeLocal<Instant> = NodeLocal::new(Instant::now);

/// The node starts.
pub fn begin() {
    monotonic_ms();
    unix_ms_for_ages();
}

/// Milliseconds since the node started; never goes back. For durations, such as a follower's silence.
#[inline]
pub fn monotonic_ms() -> i64 {
    START.elapsed().as_millis() as i64
}

/// Milliseconds since 1970, for deletion by age.
///
/// A clock that is wrongly set to next year would otherwise empty every topic, on followers too, since they adopt the
/// leader's log start offset.
pub fn unix_ms_for_ages() -> i64 {
    for_ages().now_ms
}

/// The time for deletion by age, and the jump of the clock that it leaves out.
#[derive(Debug, Clone, Copy)]
pub struct AgeClock {
    /// See [`unix_ms_for_ages`].
    pub now_ms: i64,
    /// By how much it lags behind the wall clock. Mostly zero, and then the other two mean nothing.
    pub behind_ms: i64,
    /// The time that has surely passed since the jump.
    pub since_jump_ms: i64,
    /// The time until the jump takes effect.
    pub left_ms: i64,
}

/// Reads the clock for deletion by age.
pub fn for_ages() -> AgeClock {
    let mut clock = CLOCK.lock().unwrap();
    let (agreed, monotonic) = (agreed_clock(), since_boot_ms());
    let earliest = agreed.and_then(|it| it.earliest_ms);
    let now_ms = clock.read(unix_ms(), monotonic, agreed.is_some() && earliest.is_none());
    AgeClock {
        now_ms: earliest.map_or(now_ms, |origin_ms| now_ms.min(origin_ms + monotonic)),
        behind_ms: clock.behind,
        since_jump_ms: monotonic - clock.jumped_at,
        left_ms: clock.until - monotonic,
    }
}

/// Sets a time that an earlier process saw, as recorded in its files: the clock may have been wrong since the start.
pub fn has_shown(unix_ms: i64) {
    CLOCK.lock().unwrap().last.get_or_insert((unix_ms, since_boot_ms()));
}

static CLOCK: NodeLocal<Mutex<DelayedClock>> = NodeLocal::new(|| Mutex::new(DelayedClock::NEW));

/// Milliseconds on a clock that continues while the machine is suspended.
fn since_boot_ms() -> i64 {
    milena_peer::liveness::boottime().as_millis() as i64
}

/// A forward jump of the wall clock by more than this takes effect only after the same time, so that an operator can
/// correct the clock before records are deleted.
const MAX_JUMP_MS: i64 = 24 * 60 * 60 * 1_000;

/// As [`MAX_JUMP_MS`], for a jump that no other clock confirms. It is delayed by its own length, at most by
/// [`MAX_JUMP_MS`].
const MAX_OWN_JUMP_MS: i64 = 60_000;

/// Agreeing clocks confirm that a node was off for less than this. They may share a wrong source, so they confirm no more.
const MAX_DOWNTIME_MS: i64 = 7 * MAX_JUMP_MS;

/// The wall clock without recent forward jumps.
struct DelayedClock {
    /// Wall-clock and monotonic time of the last reading.
    last: Option<(i64, i64)>,
    /// By how much it lags behind the wall clock, and until when.
    behind: i64,
    until: i64,
    jumped_at: i64,
    /// Whether the lag is only the time between the last run and this one.
    is_downtime: bool,
    has_run: bool,
}

impl DelayedClock {
    const NEW: Self =
        Self { last: None, behind: 0, until: 0, jumped_at: 0, is_downtime: false, has_run: false };

    /// `is_confirmed`: a majority of the nodes has this time.
    fn read(&mut self, wall: i64, monotonic: i64, is_confirmed: bool) -> i64 {
        // The first reading is compared with the last run, and a node may have been off for hours.
        self.at(wall, monotonic, if is_confirmed || !self.has_run { MAX_JUMP_MS } else { MAX_OWN_JUMP_MS });
        if is_confirmed && self.is_downtime && (1..MAX_DOWNTIME_MS).contains(&self.behind) {
            info!(event = "node", "the other nodes confirm the time: deletion by age is no longer put off");
            (self.behind, self.until) = (0, 0);
        }
        wall - self.behind
    }

    fn at(&mut self, wall: i64, monotonic: i64, max_jump: i64) -> i64 {
        let is_first = !std::mem::replace(&mut self.has_run, true);
        let (last_wall, last_monotonic) = self.last.replace((wall, monotonic)).unwrap_or((wall, monotonic));
        let jump = (wall - last_wall) - (monotonic - last_monotonic);
        if jump > max_jump {
            (self.jumped_at, self.is_downtime) = (monotonic, is_first);
            (self.behind, self.until) =
                (self.behind + jump, self.until.max(monotonic + jump.min(MAX_JUMP_MS)));
        }
        if jump > MAX_JUMP_MS {
            warn!(
                ahead_ms = jump,
                event = "node",
                "more than a day has passed that this broker did not see: if the clock is wrong, set it right within a day; \
                 nothing is deleted for that age before"
            );
        } else if jump > max_jump {
            warn!(
                ahead_ms = jump,
                event = "node",
                "the clock has jumped ahead: nothing is deleted for that age until as much time has passed"
            );
        } else if jump < -MAX_OWN_JUMP_MS {
            self.behind = (self.behind + jump).max(0);
        }
        if monotonic >= self.until {
            self.behind = 0;
        }
        wall - self.behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forward_jump_of_a_year_takes_effect_after_a_day_and_its_correction_at_once() {
        const YEAR: i64 = 365 * MAX_JUMP_MS;
        const HOUR: i64 = MAX_JUMP_MS / 24;
        let new = || DelayedClock::NEW;
        let mut clock = new();
        for (wall, monotonic, want) in [
            (YEAR, 0, YEAR),
            // Small steps, as by a time server, take effect at once.
            (YEAR + 2 * HOUR, HOUR, YEAR + 2 * HOUR),
            (2 * YEAR + 3 * HOUR, 2 * HOUR, YEAR + 3 * HOUR),
            (2 * YEAR + 4 * HOUR, 3 * HOUR, YEAR + 4 * HOUR),
            (2 * YEAR + 27 * HOUR, 26 * HOUR, 2 * YEAR + 27 * HOUR),
        ] {
            assert_eq!(clock.at(wall, monotonic, MAX_JUMP_MS), want, "{monotonic}");
        }
        let mut clock = new();
        for (wall, monotonic, want) in [
            (YEAR, 0, YEAR),
            (2 * YEAR + HOUR, HOUR, YEAR + HOUR),
            (YEAR + 2 * HOUR, 2 * HOUR, YEAR + 2 * HOUR),
        ] {
            assert_eq!(clock.at(wall, monotonic, MAX_JUMP_MS), want, "{monotonic}");
        }
        // A time recorded by an earlier process counts too.
        let mut clock = DelayedClock { last: Some((YEAR, 0)), ..new() };
        assert_eq!(clock.at(2 * YEAR, 0, MAX_JUMP_MS), YEAR);
    }

    #[test]
    fn jump_of_hours_that_no_other_clock_confirms_waits_for_its_own_length() {
        const HOUR: i64 = MAX_JUMP_MS / 24;
        let mut clock = DelayedClock { last: Some((0, 0)), has_run: true, ..DelayedClock::NEW };
        for (wall, monotonic, want) in
            [(3 * HOUR, 0, 0), (5 * HOUR, 2 * HOUR, 2 * HOUR), (6 * HOUR, 3 * HOUR, 6 * HOUR)]
        {
            assert_eq!(clock.at(wall, monotonic, MAX_OWN_JUMP_MS), want, "{monotonic}");
        }
    }

    #[test]
    fn agreeing_clocks_confirm_a_weekend_off_but_no_year_and_no_jump() {
        for (days, has_run, is_confirmed, want) in
            [(3, false, true, 3), (3, false, false, 0), (365, false, true, 0), (3, true, true, 0)]
        {
            let mut clock = DelayedClock { last: Some((0, 0)), has_run, ..DelayedClock::NEW };
            assert_eq!(clock.read(days * MAX_JUMP_MS, 0, false), 0);
            assert_eq!(
                clock.read(days * MAX_JUMP_MS, 0, is_confirmed),
                want * MAX_JUMP_MS,
                "{days} {has_run}"
            );
        }
    }
}
