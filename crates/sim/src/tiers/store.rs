//! An object store that delays requests, loses them or their answers, carries them out late, hides new keys from
//! listings, and returns changed bytes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use milena_tier::{Answer, Store, TierError};

use crate::random::Random;

pub(super) struct FaultyStore(Mutex<Bucket>);

pub(super) struct Bucket {
    pub objects: BTreeMap<String, Bytes>,
    /// Of a thousand requests, so many meet each fault.
    pub faults: u64,
    /// A key that was written with two contents.
    pub overwritten: Option<String>,
    /// Writes and deletions that are still on their way.
    late: Vec<(String, Option<Bytes>)>,
    random: Random,
}

impl FaultyStore {
    pub fn new(random: Random) -> Self {
        Self(Mutex::new(Bucket {
            objects: BTreeMap::new(),
            faults: 0,
            overwritten: None,
            late: Vec::new(),
            random,
        }))
    }

    pub fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.0.lock().unwrap()
    }

    /// Calls `act` while nothing fails.
    pub fn reliably<T>(&self, act: impl FnOnce(&dyn Store) -> T) -> T {
        let faults = std::mem::take(&mut self.bucket().faults);
        let result = act(self);
        self.bucket().faults = faults;
        result
    }

    fn request<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Bucket) -> Result<T, TierError> + Send + 'static,
    ) -> Answer<'_, T> {
        Box::pin(async move {
            pause().await;
            self.bucket().may_fail()?;
            let result = act(&mut self.bucket());
            pause().await;
            self.bucket().may_fail().and(result)
        })
    }
}

impl Bucket {
    pub fn deliver_late(&mut self) {
        std::mem::take(&mut self.late).into_iter().for_each(|(key, content)| self.set(key, content));
    }

    fn may_fail(&mut self) -> Result<(), TierError> {
        if self.random.per_mille(self.faults) {
            Err(TierError::Unavailable("no answer".into()))
        } else {
            Ok(())
        }
    }

    fn change(&mut self, key: String, content: Option<Bytes>) -> Result<(), TierError> {
        if self.may_fail().is_err() {
            self.late.push((key.clone(), content.clone()));
        }
        self.may_fail().map(|()| self.set(key, content))
    }

    fn set(&mut self, key: String, content: Option<Bytes>) {
        let before = self.objects.remove(&key);
        if before.zip(content.clone()).is_some_and(|(before, next)| before != next) {
            self.overwritten = Some(key.clone());
        }
        self.objects.extend(content.map(|it| (key, it)));
    }
}

impl Store for FaultyStore {
    fn put(&self, key: String, pieces: Vec<Bytes>) -> Answer<'_, ()> {
        self.request(move |it| it.change(key, Some(pieces.concat().into())))
    }

    fn get(&self, key: String, bytes: Option<Range<u64>>) -> Answer<'_, Bytes> {
        self.request(move |it| {
            let whole = it.objects.get(&key).ok_or(TierError::Missing(key.clone()))?;
            let mut content =
                bytes.map_or(&whole[..], |it| &whole[it.start as usize..it.end as usize]).to_vec();
            if it.may_fail().is_err() {
                let at = it.random.below(content.len());
                content[at] ^= 1;
            }
            Ok(content.into())
        })
    }

    fn list(&self, folder: String) -> Answer<'_, Vec<String>> {
        self.request(move |it| {
            let mut names = Vec::from_iter(
                it.objects
                    .keys()
                    .filter_map(|key| Some(key.strip_prefix(&folder)?.strip_prefix('/')?.to_owned())),
            );
            names.retain(|_| it.may_fail().is_ok());
            Ok(names)
        })
    }

    fn folders(&self) -> Answer<'_, Vec<String>> {
        self.request(|it| {
            let mut folders =
                Vec::from_iter(it.objects.keys().filter_map(|key| Some(key.split_once('/')?.0.to_owned())));
            folders.dedup();
            Ok(folders)
        })
    }

    fn delete(&self, keys: Vec<String>) -> Answer<'_, ()> {
        self.request(|it| keys.into_iter().try_for_each(|key| it.change(key, None)))
    }
}

/// Lets the world take other steps.
pub(super) async fn pause() {
    let mut has_paused = false;
    std::future::poll_fn(|_| {
        if std::mem::replace(&mut has_paused, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Runs a future to its end while the world stands still.
pub(super) fn at_once<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}
