//! Looks up host names, on threads of their own, and keeps the last good answer for each.
//!
//! The system's look-up blocks and cannot be cancelled. On tokio's blocking pool, look-ups at a silent name server would
//! take the threads that flushes and reads need, and an answer that came after its caller's time limit would be lost.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use milena_host::Instant;
use milena_host::NodeLocal;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long the outcome of a look-up is used without another one.
const FRESH: Duration = Duration::from_millis(50);
/// A look-up that takes longer gets another one beside it. Name servers often are slow only while a name does not exist.
const OVERTAKEN_AFTER: Duration = Duration::from_secs(1);
/// With this many look-ups under way, a name gets no second one.
const MANY_UNDER_WAY: usize = 32;
/// Most names whose answers are kept.
const MOST_NAMES: usize = 4096;

type Ask = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

static NAMES: NodeLocal<Names> =
    NodeLocal::new(|| Names::new(Arc::new(|address| Ok(address.to_socket_addrs()?.collect()))));

/// All addresses of `host:port`, as the name servers give them now. The look-up goes on if the caller leaves.
pub async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    NAMES.look_up(address).await
}

/// As [`look_up`], but gives the last good answer, if there is one, when the look-up fails or takes more than `max_wait`.
/// Another machine may have such an address by now, so the caller must check which one answers.
pub async fn look_up_or_last(address: &str, max_wait: Duration) -> io::Result<Vec<SocketAddr>> {
    NAMES.look_up_or_last(address, max_wait).await
}

struct Names {
    /// Each look-up under way holds a clone.
    ask: Arc<Ask>,
    names: Mutex<BTreeMap<String, watch::Sender<Name>>>,
}

#[derive(Default)]
struct Name {
    /// Of the look-ups that have ended, the one that began last.
    latest: Option<Outcome>,
    last_good: Option<Vec<SocketAddr>>,
    /// The starts of the look-ups under way, in order.
    under_way: Vec<Instant>,
}

struct Outcome {
    answer: Result<Vec<SocketAddr>, String>,
    began: Instant,
    took: Duration,
}

impl Names {
    fn new(ask: Arc<Ask>) -> Self {
        Self { ask, names: Mutex::default() }
    }

    async fn look_up(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let asked = Instant::now();
        let is_fresh = |it: &&Outcome| it.ended() + FRESH >= asked;
        let mut name = self.begin(address)?;
        loop {
            if let Some(outcome) = name.borrow_and_update().latest.as_ref().filter(is_fresh) {
                return outcome.answer.clone().map_err(io::Error::other);
            }
            if !timeout(OVERTAKEN_AFTER, name.changed()).await.is_ok_and(|it| it.is_ok()) {
                name = self.begin(address)?;
            }
        }
    }

    async fn look_up_or_last(&self, address: &str, max_wait: Duration) -> io::Result<Vec<SocketAddr>> {
        let kept = self.names.lock().unwrap().get(address).and_then(|it| {
            let name = it.borrow();
            Some((name.last_good.clone()?, name.wait(max_wait)))
        });
        let Some((last_good, wait)) = kept else { return self.look_up(address).await };
        let mut looking = pin!(self.look_up(address));
        // Even a time-out of zero would wait for the timer's next millisecond.
        let found =
            if wait.is_zero() { looking.as_mut().now_or_never() } else { timeout(wait, looking).await.ok() };
        Ok(found.and_then(Result::ok).unwrap_or(last_good))
    }

    /// Starts a look-up if the name needs one.
    fn begin(&self, address: &str) -> io::Result<watch::Receiver<Name>> {
        let mut names = self.names.lock().unwrap();
        if names.len() >= MOST_NAMES && !names.contains_key(address) {
            let idle = names.iter().filter(|(_, it)| it.borrow().under_way.is_empty());
            if let Some(oldest) = idle
                .min_by_key(|(_, it)| it.borrow().latest.as_ref().map(Outcome::ended))
                .map(|(it, _)| it.clone())
            {
                names.remove(&oldest);
            }
        }
        let name = names.entry(address.to_owned()).or_default();
        if name.borrow().needs_look_up(Arc::strong_count(&self.ask) > MANY_UNDER_WAY) {
            let (ask, address, sender) = (Arc::clone(&self.ask), address.to_owned(), name.clone());
            let (began, mut spawned) = (Instant::now(), Ok(()));
            // The thread cannot end its look-up before this is noted. Only an end wakes the callers.
            name.send_if_modified(|name| {
                let look_up = move || {
                    let answer = ask(&address);
                    sender.send_modify(|name| name.end(began, answer));
                };
                spawned = milena_host::thread::spawn("look-up", look_up).map(|_| name.under_way.push(began));
                false
            });
            spawned?;
        }
        Ok(name.subscribe())
    }
}

impl Name {
    fn needs_look_up(&self, are_many_under_way: bool) -> bool {
        let newest =
            self.under_way.last().filter(|began| self.latest.as_ref().is_none_or(|it| it.began < **began));
        match newest {
            Some(began) => !are_many_under_way && began.elapsed() >= OVERTAKEN_AFTER,
            None => self.latest.as_ref().is_none_or(|it| it.ended().elapsed() >= FRESH),
        }
    }

    /// The part of `max_wait` that is worth waiting: none if the latest look-up would have been too slow.
    fn wait(&self, max_wait: Duration) -> Duration {
        let is_slow = self.latest.as_ref().is_some_and(|it| it.took > max_wait);
        let waited = self.under_way.last().map_or(Duration::ZERO, Instant::elapsed);
        if is_slow { Duration::ZERO } else { max_wait.saturating_sub(waited) }
    }

    fn end(&mut self, began: Instant, answer: io::Result<Vec<SocketAddr>>) {
        self.under_way.retain(|it| *it != began);
        let is_latest = self.latest.as_ref().is_none_or(|it| it.began < began);
        if let Ok(addresses) = &answer
            && (is_latest || self.last_good.is_none())
        {
            self.last_good = Some(addresses.clone());
        }
        if is_latest {
            self.latest =
                Some(Outcome { answer: answer.map_err(|it| it.to_string()), began, took: began.elapsed() });
        }
    }
}

impl Outcome {
    fn ended(&self) -> Instant {
        self.began + self.took
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

    use super::*;

    const NAME: &str = "node:9093";

    /// Answers one look-up with the last byte of an address, or with an error.
    type Reply = mpsc::Sender<Option<u8>>;

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![([10, 0, 0, last], 9093).into()]
    }

    /// Names whose look-ups wait for the test.
    fn names() -> (Names, UnboundedReceiver<Reply>) {
        let (ask, asked) = unbounded_channel();
        let names = Names::new(Arc::new(move |_| {
            let (reply, answer) = mpsc::channel();
            let _ = ask.send(reply);
            answer.recv().ok().flatten().map(at).ok_or(io::Error::other("unknown name"))
        }));
        (names, asked)
    }

    /// Makes the latest outcome too old to be used without another look-up.
    fn age(names: &Names) {
        for name in names.names.lock().unwrap().values() {
            name.send_modify(|name| name.latest.iter_mut().for_each(|it| it.began -= 2 * FRESH));
        }
    }

    fn under_way(names: &Names) -> usize {
        names.names.lock().unwrap().values().map(|it| it.borrow().under_way.len()).sum()
    }

    async fn answer(names: &Names, reply: Reply, with: Option<u8>) {
        let mut name = names.names.lock().unwrap()[NAME].subscribe();
        reply.send(with).unwrap();
        name.changed().await.unwrap();
    }

    #[tokio::test]
    async fn failed_look_up_gives_the_last_good_answer_only_on_request() {
        let (names, mut asked) = names();
        for (takes_last, reply, want) in [
            (true, None, None),
            (true, Some(1), Some(1)),
            (false, None, None),
            (true, None, Some(1)),
            (true, Some(2), Some(2)),
            (false, Some(3), Some(3)),
        ] {
            let looking = async {
                if takes_last {
                    names.look_up_or_last(NAME, Duration::MAX).await
                } else {
                    names.look_up(NAME).await
                }
            };
            let (found, ()) =
                tokio::join!(looking, async { asked.recv().await.unwrap().send(reply).unwrap() });
            let want = want.map(at).ok_or("unknown name".to_owned());
            assert_eq!(found.map_err(|error| error.to_string()), want, "{takes_last} {reply:?}");
            age(&names);
        }
    }

    #[tokio::test]
    async fn late_answer_serves_the_next_caller_without_a_wait() {
        let (names, mut asked) = names();
        let at_once = || names.look_up_or_last(NAME, Duration::ZERO).now_or_never().map(Result::unwrap);
        assert_eq!(at_once(), None);
        answer(&names, asked.recv().await.unwrap(), Some(1)).await;
        age(&names);
        assert_eq!(at_once(), Some(at(1)));
        answer(&names, asked.recv().await.unwrap(), Some(2)).await;
        assert_eq!(at_once(), Some(at(2)));
    }

    #[tokio::test]
    async fn slow_look_up_is_overtaken_unless_many_are_under_way() {
        let (names, mut asked) = names();
        let replying = async {
            let slow = asked.recv().await.unwrap();
            let second = asked.recv().await.unwrap();
            second.send(Some(2)).unwrap();
            slow
        };
        let (found, slow) = tokio::join!(names.look_up(NAME), replying);
        assert_eq!(found.unwrap(), at(2));
        answer(&names, slow, Some(1)).await;
        assert_eq!(names.look_up_or_last(NAME, Duration::ZERO).await.unwrap(), at(2));

        let slow = Name { under_way: vec![Instant::now() - OVERTAKEN_AFTER], ..Name::default() };
        assert_eq!([false, true].map(|are_many| slow.needs_look_up(are_many)), [true, false]);
    }

    #[tokio::test]
    async fn callers_share_a_look_up_and_an_address_needs_none() {
        let (names, _asked) = names();
        assert_eq!(names.look_up("10.0.0.1:9093").await.unwrap(), at(1));
        assert_eq!(under_way(&names), 0);
        let began = Instant::now();
        (0..1000).for_each(|_| drop(names.begin(NAME).unwrap()));
        assert!((1..=1 + began.elapsed().as_secs() as usize).contains(&under_way(&names)));
    }
}
