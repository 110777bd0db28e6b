//! Takes the times of the requests of one connection. The end of one step is the start of the next, so that the clock is
//! read once for each request, wait and write.

use std::time::Duration;

use milena_host::Instant;
use milena_server_common::latencies::RequestTimes;
use milena_wire::ApiKey;
use smallvec::SmallVec;

/// A request whose response was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AnsweredRequest {
    pub(crate) api: ApiKey,
    pub(crate) bytes: usize,
    pub(crate) times: RequestTimes,
    /// The part of the time in which it, or an earlier request, waited for records or for members of a group.
    pub(crate) intended_wait: Duration,
}

/// The times of the requests in progress, oldest first.
pub(crate) struct RequestClock {
    /// When the requests that are started next were received.
    received: Instant,
    /// The latest reading of the clock.
    latest: Instant,
    /// When the latest intended wait ended.
    waited_until: Instant,
    in_progress: SmallVec<InProgress, 1>,
}

struct InProgress {
    api: Option<ApiKey>,
    bytes: usize,
    received: Instant,
    began: Instant,
    /// When its handler returned.
    returned: Instant,
    /// Whether the response was ready then.
    was_ready: bool,
}

impl RequestClock {
    pub(crate) fn new(now: Instant) -> Self {
        Self { received: now, latest: now, waited_until: now, in_progress: SmallVec::new() }
    }

    /// The connection continues after a wait. `has_input` if that ended with new bytes, or with the end of a throttle
    /// time.
    pub(crate) fn woke(&mut self, has_input: bool, now: Instant) {
        self.latest = now;
        if has_input {
            self.received = now;
        }
    }

    /// The handler of the next request has returned.
    pub(crate) fn started(&mut self, api: Option<ApiKey>, bytes: usize, was_ready: bool, now: Instant) {
        let began = std::mem::replace(&mut self.latest, now);
        self.in_progress.push(InProgress {
            api,
            bytes,
            received: self.received,
            began,
            returned: now,
            was_ready,
        });
    }

    /// The responses to the `count` oldest requests were written since the latest call.
    pub(crate) fn sent(&mut self, count: usize, now: Instant, mut each: impl FnMut(&AnsweredRequest)) {
        let writing = std::mem::replace(&mut self.latest, now);
        for it in self.in_progress.drain(..count) {
            let Some(api) = it.api else { continue };
            let ready = if it.was_ready { it.returned } else { writing };
            if !it.was_ready && matches!(api, ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup) {
                self.waited_until = ready;
            }
            let times = RequestTimes {
                request_queue: it.began - it.received,
                local: it.returned - it.began,
                remote: ready - it.returned,
                response_queue: writing - ready,
                send: now - writing,
            };
            let intended_wait = self.waited_until.saturating_duration_since(it.received);
            each(&AnsweredRequest { api, bytes: it.bytes, times, intended_wait });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_divided_among_the_steps_and_a_long_poll_excuses_the_requests_behind_it() {
        for (first, intended) in [(ApiKey::Fetch, [500, 500]), (ApiKey::Produce, [0, 0])] {
            let start = Instant::now();
            let at = |ms| start + Duration::from_millis(ms);
            let (mut clock, mut found) = (RequestClock::new(start), Vec::new());
            clock.woke(true, at(100));
            clock.started(Some(first), 1, false, at(101));
            clock.started(Some(ApiKey::Metadata), 1, true, at(103));
            clock.woke(false, at(600));
            clock.sent(2, at(607), |it| {
                let RequestTimes { request_queue, local, remote, response_queue, send } = it.times;
                found.push(
                    [request_queue, local, remote, response_queue, send, it.intended_wait]
                        .map(|it| it.as_millis()),
                );
            });
            assert_eq!(found, [[0, 1, 499, 0, 7, intended[0]], [1, 2, 0, 497, 7, intended[1]]], "{first}");
        }
    }
}
