//! Passes requests to the thread, so that encoding and decoding take no thread from Kafka's clients.

use std::rc::Rc;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use milena_http::{HttpPages, HttpPeer, HttpRequest, HttpResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};

use crate::problem::Problem;
use crate::routes::Proxy;
use crate::{Dialect, RestOptions};

type Job = (HttpRequest, HttpPeer, oneshot::Sender<HttpResponse>);

/// The pages of the port.
pub struct RestPages {
    options: Arc<RestOptions>,
    dialect: Dialect,
    memory_bytes: usize,
    /// Bounded by the port's connections.
    queue: Mutex<Option<mpsc::UnboundedSender<Job>>>,
}

impl RestPages {
    /// Starts nothing and connects nowhere.
    pub fn new(options: RestOptions) -> Self {
        Self {
            options: Arc::new(options),
            dialect: Dialect::default(),
            memory_bytes: 256 << 20,
            queue: Mutex::default(),
        }
    }

    /// These pages in another dialect.
    #[must_use]
    pub fn with_dialect(self, dialect: Dialect) -> Self {
        Self { dialect, ..self }
    }

    /// These pages with so many `bytes` for the records of all readers.
    #[must_use]
    pub fn with_memory(self, bytes: usize) -> Self {
        Self { memory_bytes: bytes, ..self }
    }

    fn start(&self) -> mpsc::UnboundedSender<Job> {
        let ((sender, jobs), options) = (mpsc::unbounded_channel(), Arc::clone(&self.options));
        let memory_bytes = self.memory_bytes;
        // Without a thread the jobs are dropped, which their senders notice.
        let _ = std::thread::Builder::new().name("rest".to_owned()).spawn(move || {
            if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
                LocalSet::new().block_on(&runtime, work(Rc::new(Proxy::new(options, memory_bytes)), jobs));
            }
        });
        sender
    }
}

impl HttpPages for RestPages {
    fn serves(&self, _request: &HttpRequest) -> bool {
        true
    }

    fn answer(&self, mut request: HttpRequest, peer: HttpPeer) -> BoxFuture<'_, HttpResponse> {
        request.extensions_mut().insert(self.dialect);
        let ((answer, answered), mut queue) = (oneshot::channel(), self.queue.lock().unwrap());
        queue.take_if(|it| it.is_closed());
        let _ = queue.get_or_insert_with(|| self.start()).send((request, peer, answer));
        Box::pin(async {
            answered
                .await
                .unwrap_or_else(|_| Problem::new(500, "the request has failed; see the broker's log").into())
        })
    }
}

async fn work(proxy: Rc<Proxy>, mut jobs: mpsc::UnboundedReceiver<Job>) {
    spawn_local(Rc::clone(&proxy).tidy());
    while let Some((request, peer, mut answer)) = jobs.recv().await {
        let proxy = Rc::clone(&proxy);
        spawn_local(async move {
            // A consumer must not move on for a caller that has left.
            tokio::select! {
                biased;
                () = answer.closed() => {}
                response = proxy.answer(request, peer) => drop(answer.send(response.unwrap_or_else(Into::into))),
            }
        });
    }
}
