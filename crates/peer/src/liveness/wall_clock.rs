//! The wall clock on which the nodes agree.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, Ordering};

use milena_host::NodeLocal;
use milena_liveness::{AgreedClock, CLOCK_TOLERANCE_MS, Clocks, Echo};
use milena_quorum::NodeId;
use tracing::{info, warn};

use super::{boottime, own_unix_ms};

const UNKNOWN: i64 = i64::MIN;
/// The fields of the [`AgreedClock`], counted from zero of [`boottime`].
static AGREED: NodeLocal<[AtomicI64; 2]> = NodeLocal::new(|| [UNKNOWN; 2].map(AtomicI64::new));

/// The clock that this node goes by; `None` while it knows no other one.
#[inline]
pub fn agreed_clock() -> Option<AgreedClock> {
    let [origin_ms, earliest_ms] =
        AGREED.each_ref().map(|it| Some(it.load(Ordering::Relaxed)).filter(|it| *it != UNKNOWN));
    Some(AgreedClock { origin_ms: origin_ms?, earliest_ms })
}

/// Whether a majority agrees with this reading of this machine's clock.
pub(super) fn is_confirmed(own_ms: i64, boottime_ms: i64) -> bool {
    agreed_clock().is_some_and(|it| it.earliest_ms.is_none() && it.time_ms(own_ms, boottime_ms) == own_ms)
}

/// Keeps [`agreed_clock`] up to date, and says when this node's clock is wrong.
#[derive(Default)]
pub(super) struct WallClocks {
    clocks: Clocks,
    is_wrong: bool,
}

impl WallClocks {
    /// Notes the time in a heartbeat, unless its `echo` shows that it was on its way for long.
    pub(super) fn heard(&mut self, from: NodeId, unix_ms: i64, is_confirmed: bool, echo: Echo) {
        let (own_ms, now) = (own_unix_ms(), boottime());
        if now.saturating_sub(echo.sent + echo.held).as_millis() as i64 > CLOCK_TOLERANCE_MS / 5 {
            return;
        }
        let now_ms = now.as_millis() as i64;
        self.clocks.confirm(from, is_confirmed);
        self.clocks.heard(from, unix_ms.saturating_sub(now_ms), own_ms - now_ms);
        self.publish();
        let ahead_ms = self.clocks.agreed().map_or(0, |it| own_ms - it.time_ms(own_ms, now_ms));
        match (std::mem::replace(&mut self.is_wrong, ahead_ms != 0), self.is_wrong) {
            (false, true) => warn!(
                ahead_ms,
                event = "node",
                "the clock of this machine differs from the other nodes' clocks; the node goes by theirs"
            ),
            (true, false) => {
                info!(event = "node", "the clock of this machine agrees with the other nodes' clocks again")
            }
            _ => {}
        }
    }

    pub(super) fn keep(&mut self, members: &BTreeSet<NodeId>) {
        self.clocks.keep(members);
        self.publish();
    }

    fn publish(&self) {
        let agreed = self.clocks.agreed();
        AGREED[1].store(agreed.and_then(|it| it.earliest_ms).unwrap_or(UNKNOWN), Ordering::Relaxed);
        AGREED[0].store(agreed.map_or(UNKNOWN, |it| it.origin_ms), Ordering::Relaxed);
    }
}
