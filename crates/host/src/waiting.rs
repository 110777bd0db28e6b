//! The ways in which a thread waits. It must hold no lock meanwhile: in a simulation, another thread that asks for it would
//! stop them all.

use std::sync::mpsc::{self, RecvTimeoutError, SendError, TryRecvError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::simulation::{is_simulated, machine, wait_for};

pub fn sleep(time: Duration) {
    match machine() {
        Some(machine) => wait_for(machine, tokio::time::sleep(time)),
        None => std::thread::sleep(time),
    }
}

/// Waits for a future that uses the timers and sockets of `runtime`.
pub fn block_on<T>(runtime: &Handle, event: impl Future<Output = T>) -> T {
    match machine() {
        Some(machine) => wait_for(machine, event),
        None => runtime.block_on(event),
    }
}

/// As [`std::sync::Condvar`].
#[derive(Debug, Default)]
pub struct Condvar {
    real: std::sync::Condvar,
    simulated: Notify,
}

impl Condvar {
    #[inline]
    pub fn notify_one(&self) {
        if is_simulated() { self.simulated.notify_waiters() } else { self.real.notify_one() }
    }

    pub fn notify_all(&self) {
        if is_simulated() { self.simulated.notify_waiters() } else { self.real.notify_all() }
    }

    /// Locks `mutex` once its value no longer `holds` the caller back, or after `limit`.
    pub fn wait_while<'a, T>(
        &self,
        mutex: &'a Mutex<T>,
        limit: Duration,
        mut holds: impl FnMut(&mut T) -> bool,
    ) -> MutexGuard<'a, T> {
        let lock = || mutex.lock().expect("no panic under the lock");
        let Some(machine) = machine() else {
            return self.real.wait_timeout_while(lock(), limit, holds).expect("no panic under the lock").0;
        };
        let freed = async {
            while holds(&mut lock()) {
                self.simulated.notified().await;
            }
        };
        let _ = wait_for(machine, timeout(limit, freed));
        lock()
    }
}

/// Lets a thread sleep until another one has news for it.
#[derive(Debug, Default)]
pub struct Bell {
    has_rung: Mutex<bool>,
    changed: Condvar,
}

impl Bell {
    pub fn ring(&self) {
        if !std::mem::replace(&mut *self.has_rung.lock().unwrap(), true) {
            self.changed.notify_one();
        }
    }

    /// Returns whether it has rung since the last call, or within `limit`.
    pub fn wait(&self, limit: Duration) -> bool {
        std::mem::take(&mut *self.changed.wait_while(&self.has_rung, limit, |it| !*it))
    }
}

/// As [`mpsc::channel`], with one sender.
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let ((sender, receiver), simulated) = (mpsc::channel(), Arc::<Notify>::default());
    (Sender(sender, Arc::clone(&simulated)), Receiver(receiver, simulated))
}

pub struct Sender<T>(mpsc::Sender<T>, Arc<Notify>);

impl<T> Sender<T> {
    pub fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.wake();
        self.0.send(value)
    }

    /// The receiver runs only when the caller has given way.
    fn wake(&self) {
        if is_simulated() {
            self.1.notify_waiters();
        }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.wake();
    }
}

pub struct Receiver<T>(mpsc::Receiver<T>, Arc<Notify>);

impl<T> Receiver<T> {
    pub fn try_recv(&self) -> Result<T, TryRecvError> {
        self.0.try_recv()
    }

    /// `None` when the sender is dropped.
    pub fn recv(&self) -> Option<T> {
        machine().map_or_else(|| self.0.recv().ok(), |machine| wait_for(machine, self.next()))
    }

    pub fn recv_until(&self, deadline: Instant) -> Result<T, RecvTimeoutError> {
        let left = deadline.saturating_duration_since(Instant::now());
        let Some(machine) = machine() else { return self.0.recv_timeout(left) };
        let next = wait_for(machine, timeout(left, self.next())).map_err(|_| RecvTimeoutError::Timeout)?;
        next.ok_or(RecvTimeoutError::Disconnected)
    }

    async fn next(&self) -> Option<T> {
        loop {
            match self.0.try_recv() {
                Err(TryRecvError::Empty) => self.1.notified().await,
                next => return next.ok(),
            }
        }
    }
}
