//! The seam at which a simulator takes the place of the machine. The binary has no implementation of it.

use std::any::{Any, TypeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

thread_local! {
    static CURRENT: Cell<Option<&'static Host>> = const { Cell::new(None) };
}

/// A simulated machine. Its threads take turns on the thread of the simulator, and give way only in [`Machine::wait`].
pub trait Machine {
    fn wall_clock(&self) -> SystemTime;
    fn since_boot(&self) -> Duration;
    /// A power of two: see [`shortened`].
    fn divisor(&self) -> u64;
    /// Starts a thread.
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>);
    /// Whether the caller is such a thread. Tasks must not wait.
    fn may_wait(&self) -> bool;
    /// Suspends the calling thread until `event` is ready.
    fn wait(&self, event: Pin<&mut dyn Future<Output = ()>>);
}

/// One process of a simulated node. Like a killed process, it is never dropped.
pub struct Host {
    machine: Box<dyn Machine>,
    parts: RefCell<BTreeMap<TypeId, &'static dyn Any>>,
    /// By the address of their [`NodeLocal`].
    locals: RefCell<BTreeMap<usize, &'static dyn Any>>,
}

impl Host {
    pub fn new(machine: impl Machine + 'static) -> &'static Self {
        let (parts, locals) = Default::default();
        Box::leak(Box::new(Self { machine: Box::new(machine), parts, locals }))
    }

    /// Adds a part of the machine that another crate looks for: see [`provided`].
    pub fn provide<T: 'static>(&self, part: T) {
        self.parts.borrow_mut().insert(TypeId::of::<T>(), Box::leak(Box::new(part)));
    }

    /// Runs `turn` as this process.
    pub fn enter<T>(&'static self, turn: impl FnOnce() -> T) -> T {
        let before = CURRENT.replace(Some(self));
        let result = turn();
        CURRENT.set(before);
        result
    }
}

#[inline]
pub fn is_simulated() -> bool {
    CURRENT.get().is_some()
}

/// A limit that a real node reaches only after long work. A simulated one gets a fraction of it.
pub fn shortened(limit: u64) -> u64 {
    CURRENT.get().map_or(limit, |it| limit / it.machine.divisor())
}

/// A part of the simulated machine; `None` on the real one.
pub fn provided<T: 'static>() -> Option<&'static T> {
    let part = CURRENT.get()?.parts.borrow().get(&TypeId::of::<T>()).and_then(|it| it.downcast_ref());
    Some(part.expect("a simulated node must not reach the real machine"))
}

/// A value of which each node has one, for state that too many places use to pass it to them all.
pub struct NodeLocal<T> {
    create: fn() -> T,
    /// A real process is one node.
    real: LazyLock<T>,
}

impl<T> NodeLocal<T> {
    pub const fn new(create: fn() -> T) -> Self {
        Self { create, real: LazyLock::new(create) }
    }
}

impl<T: 'static> Deref for NodeLocal<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        CURRENT.get().map_or_else(|| &*self.real, |host| self.of(host))
    }
}

impl<T: 'static> NodeLocal<T> {
    #[cold]
    fn of(&self, host: &Host) -> &'static T {
        let key = std::ptr::from_ref(self).addr();
        let known = host.locals.borrow().get(&key).copied();
        let value = known.unwrap_or_else(|| {
            let value: &'static dyn Any = Box::leak(Box::new((self.create)()));
            host.locals.borrow_mut().insert(key, value);
            value
        });
        value.downcast_ref().expect("an address has one type")
    }
}

#[inline]
pub(crate) fn machine() -> Option<&'static dyn Machine> {
    CURRENT.get().map(|it| &*it.machine)
}

/// [`Machine::wait`] with a result.
pub(crate) fn wait_for<T>(machine: &dyn Machine, event: impl Future<Output = T>) -> T {
    let mut result = None;
    machine.wait(pin!(async { result = Some(event.await) }));
    result.expect("the wait has ended")
}
