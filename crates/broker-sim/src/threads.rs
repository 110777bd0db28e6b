//! The threads of simulated nodes. Each is a coroutine with its own stack, which a task of its node resumes.
#![allow(unsafe_code, reason = "a waiting thread must find its way back to the task that has resumed it")]

use std::cell::{Cell, RefCell};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};

/// Unoptimised code has large frames. Only the pages that are used cost memory.
const STACK_BYTES: usize = 8 << 20;
/// Work takes no simulated time, so a thread that repeats a wait until the clock has moved would never end.
const MOST_WAITS_IN_TURN: u32 = 100;

thread_local! {
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
    static FREE_STACKS: Cell<Vec<DefaultStack>> = const { Cell::new(Vec::new()) };
}

/// The thread that has its turn.
struct Running {
    name: String,
    yielder: *const Yielder<Waker, ()>,
    waker: Waker,
    /// Waits that were over at once since it was resumed.
    waits_in_turn: u32,
}

/// Ends when its work has returned.
pub struct Thread(Option<Coroutine<Waker, (), ()>>);

// SAFETY: all runtimes of a simulation run on one thread.
unsafe impl Send for Thread {}

impl Thread {
    pub fn new(name: String, work: Box<dyn FnOnce() + Send>) -> Self {
        let mut free = FREE_STACKS.take();
        let stack = free.pop().unwrap_or_else(|| DefaultStack::new(STACK_BYTES).expect("there is memory"));
        FREE_STACKS.set(free);
        Self(Some(Coroutine::with_stack(stack, move |yielder, waker| {
            RUNNING.set(Some(Running { name, yielder, waker, waits_in_turn: 0 }));
            work();
            RUNNING.take();
        })))
    }
}

impl Future for Thread {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let thread = self.0.as_mut().expect("it has not ended");
        if let CoroutineResult::Yield(()) = thread.resume(context.waker().clone()) {
            return Poll::Pending;
        }
        let mut free = FREE_STACKS.take();
        free.extend(self.0.take().map(Coroutine::into_stack));
        FREE_STACKS.set(free);
        Poll::Ready(())
    }
}

/// Whether the caller is a thread whose name `fits`. A task is none.
pub fn is_running(fits: impl FnOnce(&str) -> bool) -> bool {
    RUNNING.with_borrow(|it| it.as_ref().is_some_and(|it| fits(&it.name)))
}

pub fn wait(event: Pin<&mut dyn Future<Output = ()>>) {
    let mut own = RUNNING.take().expect("a task must not block its runtime");
    own.waits_in_turn += 1;
    let is_spinning = own.waits_in_turn > MOST_WAITS_IN_TURN;
    let mut event = pin!(async {
        if is_spinning {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        event.await;
    });
    while event.as_mut().poll(&mut Context::from_waker(&own.waker)).is_pending() {
        // SAFETY: the yielder lies on this coroutine's stack, in the frame that has called the work.
        own.waker = unsafe { &*own.yielder }.suspend(());
        own.waits_in_turn = 0;
    }
    RUNNING.set(Some(own));
}
