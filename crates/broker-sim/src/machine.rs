//! A simulated machine, and the process on it. A process has one runtime, whose clock moves only in its turns.

use std::cell::{Cell, RefCell};
use std::mem::ManuallyDrop;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milena_host::{Host, Instant};
use milena_log::FileSystem;
use milena_log::fs::MemoryFs;
use rand::RngExt;
use tokio::runtime::{Builder, Runtime};

use crate::network::Network;
use crate::plan::{Cluster, Plan};
use crate::randomness::{Dice, Use, dice};
use crate::threads::{self, Thread};

/// The wall clock at the start of a simulation.
const BEGIN_UNIX_MS: i64 = 1_800_000_000_000;
/// How long a machine runs before its first process.
const BOOT_MS: u64 = 30_000;

/// What outlives a process.
pub struct Machine {
    pub number: usize,
    pub cluster: Cluster,
    pub disk: RefCell<MemoryFs>,
    pub dice: RefCell<Dice>,
    /// Milliseconds of the simulation.
    pub now_ms: Cell<u64>,
    pub booted_ms: Cell<u64>,
    pub clock_error_ms: Cell<i64>,
    /// The longest time of a sync.
    pub sync_ms: Cell<u64>,
    /// No sync ends before this time.
    pub stalled_until_ms: Cell<u64>,
}

impl Machine {
    pub fn new(plan: &Plan, number: usize) -> Rc<Self> {
        Rc::new(Self {
            number,
            disk: RefCell::new(MemoryFs::new()),
            dice: RefCell::new(dice(plan.seed, Use::Machine(number))),
            now_ms: Cell::new(0),
            booted_ms: Cell::new(0),
            clock_error_ms: Cell::new(0),
            sync_ms: Cell::new(plan.cluster.sync_ms),
            cluster: plan.cluster,
            stalled_until_ms: Cell::new(0),
        })
    }

    /// The machine whose process has its turn.
    pub fn current() -> Option<&'static Self> {
        milena_host::provided::<Rc<Self>>().map(|it| &**it)
    }

    fn unix_ms(&self) -> i64 {
        BEGIN_UNIX_MS + self.now_ms.get() as i64 + self.clock_error_ms.get()
    }

    fn sync_time(&self) -> Duration {
        let drawn = self.dice.borrow_mut().random_range(0..=self.sync_ms.get());
        Duration::from_millis(drawn.max(self.stalled_until_ms.get().saturating_sub(self.now_ms.get())))
    }
}

struct Kernel(Rc<Machine>);

impl milena_host::Machine for Kernel {
    fn wall_clock(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.0.unix_ms() as u64)
    }

    fn since_boot(&self) -> Duration {
        Duration::from_millis(BOOT_MS + self.0.now_ms.get() - self.0.booted_ms.get())
    }

    fn divisor(&self) -> u64 {
        self.0.cluster.divisor
    }

    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) {
        let delay = match name {
            // These hold locks during their syncs, so they wait before.
            "journal" | "flusher" => self.0.sync_time(),
            _ => Duration::from_millis(self.0.dice.borrow_mut().random_range(0..20_u64).saturating_sub(16)),
        };
        let name = name.to_owned();
        tokio::spawn(async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            Thread::new(name, work).await;
        });
    }

    fn may_wait(&self) -> bool {
        threads::is_running(|_| true)
    }

    fn wait(&self, event: Pin<&mut dyn Future<Output = ()>>) {
        threads::wait(event);
        // These sync under locks, where they cannot wait.
        if threads::is_running(|name| name.starts_with("state-") || name.starts_with("log-cleaner")) {
            let stall_ms = self.0.stalled_until_ms.get().saturating_sub(self.0.now_ms.get());
            if stall_ms > 0 {
                threads::wait(pin!(tokio::time::sleep(Duration::from_millis(stall_ms))));
            }
        }
    }
}

/// These threads hold no lock during a sync, so the node can see them hang there.
fn delay_sync() {
    let machine =
        Machine::current().filter(|_| threads::is_running(|name| matches!(name, "raft-log" | "disk-probe")));
    machine.map(Machine::sync_time).filter(|it| !it.is_zero()).inspect(|it| milena_host::waiting::sleep(*it));
}

/// Dropping it is a kill: nothing in it runs again, not even a destructor.
pub struct Process {
    machine: Rc<Machine>,
    host: &'static Host,
    runtime: ManuallyDrop<Runtime>,
    /// The runtime's time, and that of the simulation then.
    clock: (Instant, u64),
}

impl Process {
    pub fn start(
        machine: &Rc<Machine>,
        network: &Network,
        main: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let (host, disk) = (Host::new(Kernel(Rc::clone(machine))), machine.disk.borrow().clone());
        disk.before_sync(delay_sync);
        disk.take_direct_writes(machine.cluster.takes_direct_writes);
        host.provide(Rc::clone(machine));
        host.provide::<Arc<dyn FileSystem>>(Arc::new(disk));
        host.provide(network.attach(machine.number));
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = ManuallyDrop::new(runtime.expect("it needs no descriptor"));
        let clock = (runtime.block_on(async { Instant::now() }), machine.now_ms.get());
        runtime.spawn(main);
        Self { machine: Rc::clone(machine), host, runtime, clock }
    }

    /// Runs the process until it has nothing more to do in this millisecond.
    pub fn turn(&mut self) {
        let now_ms = self.machine.now_ms.get();
        let missed = Duration::from_millis(now_ms - self.clock.1);
        self.clock = (self.clock.0 + missed + Duration::from_millis(1), now_ms + 1);
        self.machine.disk.borrow().set_time(self.machine.unix_ms());
        let turn = async {
            if !missed.is_zero() {
                tokio::time::advance(missed).await;
            }
            // A paused clock moves on only when no task is ready.
            tokio::time::sleep_until(self.clock.0).await;
        };
        self.host.enter(|| self.runtime.block_on(turn));
    }
}
