//! A limit on requests or bytes in a second.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The allowance of this time may be used at once.
const BURST: Duration = Duration::from_millis(100);
/// A store that throttles gets at least this part of the rate.
const LEAST_SHARE: f64 = 1.0 / 64.0;

/// Spreads work over time.
#[derive(Debug)]
pub struct Pace(Mutex<State>);

#[derive(Debug)]
struct State {
    /// When all earlier work is paid for.
    free_at: Instant,
    /// The part of the rate that is used.
    share: f64,
}

impl Default for Pace {
    fn default() -> Self {
        Self(Mutex::new(State { free_at: Instant::now(), share: 1.0 }))
    }
}

impl Pace {
    /// Waits until `amount` may be spent. The wait counts the earlier amounts.
    pub async fn spend(&self, amount: usize, per_second: i64) {
        let now = Instant::now();
        let turn = {
            let mut state = self.0.lock().unwrap();
            let turn = state.free_at.max(now);
            state.free_at =
                turn + Duration::from_secs_f64(amount as f64 / (per_second as f64 * state.share).max(1.0));
            turn
        };
        if turn > now + BURST {
            sleep_until(turn - BURST).await;
        }
    }

    /// Halves the rate if the store asks for that, and otherwise raises it a little.
    pub(crate) fn answered(&self, is_throttled: bool) {
        let mut state = self.0.lock().unwrap();
        state.share = (state.share * if is_throttled { 0.5 } else { 1.05 }).clamp(LEAST_SHARE, 1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rate_is_halved_by_a_throttled_answer_and_recovers() {
        let pace = Pace::default();
        for (answers, is_throttled, seconds) in [(0, false, 10), (1, true, 20), (20, false, 10)] {
            (0..answers).for_each(|_| pace.answered(is_throttled));
            let began = Instant::now();
            for _ in 0..1_000 {
                pace.spend(1, 100).await;
            }
            assert_eq!(began.elapsed().as_secs_f64().round(), f64::from(seconds));
        }
    }
}
