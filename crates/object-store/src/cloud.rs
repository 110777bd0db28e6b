//! A bucket as the store.

use std::error::Error;
use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use milena_tier::{Answer, Store, TierError, keys};
use object_store::path::Path;
use object_store::{Attribute, GetOptions, ObjectStore, PutOptions};
use tokio::runtime::Handle;

pub(crate) struct Cloud {
    pub bucket: std::sync::Arc<dyn ObjectStore>,
    pub prefix: Path,
    /// Of objects with batches. The others are small and short-lived, which costs more in a colder class.
    pub storage_class: Option<String>,
}

impl Cloud {
    fn path(&self, key: &str) -> Path {
        self.prefix.parts().chain(key.split('/').map(Into::into)).collect()
    }
}

impl Store for Cloud {
    fn put(&self, key: String, pieces: Vec<Bytes>) -> Answer<'_, ()> {
        let class = self.storage_class.clone().filter(|_| keys::has_batches(&key));
        let attributes = class.map(|it| (Attribute::StorageClass, it)).into_iter().collect();
        let (bucket, path, options) =
            (self.bucket.clone(), self.path(&key), PutOptions { attributes, ..PutOptions::default() });
        let is_large = pieces.iter().map(Bytes::len).sum::<usize>() > 1 << 20;
        let mut putting =
            Box::pin(async move { bucket.put_opts(&path, pieces.into_iter().collect(), options).await });
        Box::pin(async move {
            if is_large {
                // Its first step hashes the object for the signature, which would hold up the clients of this thread.
                let runtime = Handle::current();
                let begin =
                    move || (runtime.block_on(futures_util::future::poll_immediate(&mut putting)), putting);
                match tokio::task::spawn_blocking(begin)
                    .await
                    .map_err(|it| TierError::Unavailable(it.to_string()))?
                {
                    (Some(result), _) => return result.map(drop).map_err(|error| cause(&error)),
                    (None, rest) => putting = rest,
                }
            }
            putting.await.map(drop).map_err(|error| cause(&error))
        })
    }

    fn get(&self, key: String, bytes: Option<Range<u64>>) -> Answer<'_, Bytes> {
        Box::pin(async move {
            let options = GetOptions { range: bytes.map(Into::into), ..GetOptions::default() };
            let content =
                async { self.bucket.get_opts(&self.path(&key), options).await?.bytes().await }.await;
            content.map_err(|error| match cause(&error) {
                TierError::Missing(_) => TierError::Missing(key),
                error => error,
            })
        })
    }

    fn list(&self, folder: String) -> Answer<'_, Vec<String>> {
        let folder = self.path(&folder);
        let (listed, beginning) = (self.bucket.list(Some(&folder)), format!("{folder}/"));
        let names = listed.try_filter_map(move |it| {
            std::future::ready(Ok(it.location.as_ref().strip_prefix(&beginning).map(str::to_owned)))
        });
        Box::pin(names.map_err(|error| cause(&error)).try_collect())
    }

    fn folders(&self) -> Answer<'_, Vec<String>> {
        Box::pin(async move {
            let listed =
                self.bucket.list_with_delimiter(Some(&self.prefix)).await.map_err(|error| cause(&error))?;
            Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn delete(&self, keys: Vec<String>) -> Answer<'_, ()> {
        let paths = Vec::from_iter(keys.iter().map(|key| Ok(self.path(key))));
        let results = self.bucket.delete_stream(stream::iter(paths).boxed()).map(|it| {
            match it.map_err(|error| cause(&error)) {
                Ok(_) | Err(TierError::Missing(_)) => Ok(()),
                Err(error) => Err(error),
            }
        });
        Box::pin(results.try_collect())
    }
}

/// The connector's error, or else the innermost one.
fn cause(error: &object_store::Error) -> TierError {
    let chain = || std::iter::successors(Some(error as &(dyn Error + 'static)), |it| (*it).source());
    let text = chain().last().map(ToString::to_string).unwrap_or_default();
    match chain().find_map(|it| it.downcast_ref::<TierError>()) {
        Some(error) => error.clone(),
        // The results for the keys of a deletion come within a successful answer.
        None if matches!(error, object_store::Error::NotFound { .. }) || text.contains("NoSuchKey") => {
            TierError::Missing(text)
        }
        None if text.contains("AccessDenied") => TierError::Refused(text),
        None => TierError::Unavailable(text),
    }
}
