//! The parts of objects that are downloaded, and how each is verified.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::CrcAlgorithm::Crc32Iscsi;
use milena_bug_switches::{Bug, is_on};
use milena_metadata::tier::TierPointer;
use milena_records::Offset;
use prost::Message;

use crate::excerpt::Excerpt;
use crate::manifest::are_valid;
use crate::stored::{Entry, Footer, Format, Page};
use crate::{Answer, Manifest, Store, TierError, keys, successors};

/// Gives parts, from the store or from a cache.
pub trait Parts: Send + Sync {
    /// The verified content of a part.
    fn load(&self, part: Part) -> Answer<'_, Content>;

    /// Whether [`Parts::load`] also gives excerpts. Otherwise each read [cuts](Part::cut) its own from the manifest.
    fn keeps_excerpts(&self) -> bool {
        false
    }
}

/// What one request downloads. Its content never changes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Part {
    pub(crate) key: String,
    kind: Kind,
}

/// What a part holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartKind {
    /// A whole manifest, or a page.
    List,
    /// The objects of a manifest from an offset on. It is not downloaded, but [cut](Part::cut).
    Excerpt,
    /// The aborted transactions of an object.
    Footer,
    /// Batches.
    Chunk,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Manifest,
    Page,
    Excerpt { from: Offset },
    Footer { position: u64, bytes: u64 },
    Chunk { position: u64, bytes: u64, crc: u32 },
}

/// The content of a part. Cloning it is cheap.
#[derive(Debug, Clone)]
pub struct Content {
    pub(crate) decoded: Decoded,
    /// About the memory that it takes.
    pub bytes: usize,
}

#[derive(Debug, Clone)]
pub(crate) enum Decoded {
    Manifest(Arc<Manifest>),
    Page(Arc<Page>),
    Excerpt(Arc<Excerpt>),
    Footer(Arc<Footer>),
    Chunk(Bytes),
}

/// A decoded message takes about so many times its stored bytes.
const DECODED_SIZE: usize = 4;

impl Content {
    /// Its bytes, if they are batches.
    pub fn batches(&self) -> Option<Bytes> {
        match &self.decoded {
            Decoded::Chunk(bytes) => Some(bytes.clone()),
            Decoded::Manifest(_) | Decoded::Page(_) | Decoded::Excerpt(_) | Decoded::Footer(_) => None,
        }
    }
}

impl Part {
    /// The manifest that a pointer names.
    pub fn manifest(pointer: &TierPointer) -> Self {
        Self { key: keys::object(pointer.owner, pointer, &pointer.manifest), kind: Kind::Manifest }
    }

    pub(crate) fn excerpt(pointer: &TierPointer, from: Offset) -> Self {
        Self { kind: Kind::Excerpt { from }, ..Self::manifest(pointer) }
    }

    /// The manifest and the first offset of an excerpt.
    pub(crate) fn origin(&self) -> Option<(Self, Offset)> {
        let Kind::Excerpt { from } = self.kind else { return None };
        Some((Self { key: self.key.clone(), kind: Kind::Manifest }, from))
    }

    pub(crate) fn page(pointer: &TierPointer, entry: &Entry) -> Self {
        Self { key: entry.key(pointer), kind: Kind::Page }
    }

    pub(crate) fn footer(pointer: &TierPointer, entry: &Entry) -> Self {
        let kind = Kind::Footer { position: entry.position + entry.bytes, bytes: entry.footer_bytes };
        Self { key: entry.key(pointer), kind }
    }

    pub(crate) fn chunk(pointer: &TierPointer, entry: &Entry, at: usize) -> Self {
        let position = entry.position + entry.chunks[..at].iter().map(|it| it.bytes).sum::<u64>();
        let kind = Kind::Chunk { position, bytes: entry.chunks[at].bytes, crc: entry.chunks[at].crc };
        Self { key: entry.key(pointer), kind }
    }

    /// Its size, if it holds batches.
    pub fn batch_bytes(&self) -> Option<usize> {
        match self.kind {
            Kind::Chunk { bytes, .. } => Some(bytes as usize),
            Kind::Manifest | Kind::Page | Kind::Excerpt { .. } | Kind::Footer { .. } => None,
        }
    }

    /// About the memory of its content, if that is known before the download.
    pub fn memory_bytes(&self) -> Option<usize> {
        match self.kind {
            Kind::Footer { bytes, .. } => Some(bytes as usize * DECODED_SIZE),
            _ => self.batch_bytes(),
        }
    }

    /// What it holds.
    pub fn kind(&self) -> PartKind {
        match self.kind {
            Kind::Manifest | Kind::Page => PartKind::List,
            Kind::Excerpt { .. } => PartKind::Excerpt,
            Kind::Footer { .. } => PartKind::Footer,
            Kind::Chunk { .. } => PartKind::Chunk,
        }
    }

    /// Reads it from the store, and once more if it is damaged.
    pub async fn download(&self, store: &dyn Store) -> Result<Content, TierError> {
        match self.verify(store.get(self.key.clone(), self.range()).await?) {
            Err(_) => self.verify(store.get(self.key.clone(), self.range()).await?),
            verified => verified,
        }
    }

    /// Like [`Part::download`], but the newest manifest stands in for one that it has replaced. So a copy of a cluster
    /// can read its records while the original goes on.
    pub async fn download_or_newer(&self, store: &dyn Store) -> Result<Content, TierError> {
        let result = self.download(store).await;
        if let (Err(TierError::Missing(_)), Kind::Manifest) = (&result, self.kind)
            && let Some((at, _)) = self.key.rmatch_indices('/').nth(1)
            && let (folder, own) = (&self.key[..at], &self.key[at + 1..])
            && let Some(newer) = successors::newest_after(&successors::manifests(store, folder).await?, own)
        {
            return Self { key: format!("{folder}/{newer}"), kind: Kind::Manifest }.download(store).await;
        }
        result
    }

    /// Checks and decodes its bytes.
    pub fn verify(&self, bytes: Bytes) -> Result<Content, TierError> {
        let mut size = self.memory_bytes().unwrap_or(bytes.len() * DECODED_SIZE);
        let decoded = match self.kind {
            Kind::Manifest => Manifest::decode(bytes)
                .filter(|it| Self::manifest(&it.pointer) == *self)
                // The producers stay encoded.
                .inspect(|it| size -= it.stored.producers.len() * (DECODED_SIZE - 1))
                .map(|it| Decoded::Manifest(it.into())),
            Kind::Page => unseal::<Page>(bytes)
                .filter(|it| are_valid(&it.entries, Format::Batches))
                .map(|it| Decoded::Page(it.into())),
            Kind::Excerpt { .. } => None,
            Kind::Footer { .. } => unseal::<Footer>(bytes).map(|it| Decoded::Footer(it.into())),
            // The checksum of a batch covers neither its offset nor its leader epoch.
            Kind::Chunk { crc, .. } => {
                (checksum(&[&bytes]) == crc || is_on(Bug::SkipChunkChecksum)).then_some(Decoded::Chunk(bytes))
            }
        };
        decoded.map(|decoded| Content { decoded, bytes: size }).ok_or_else(|| self.damaged())
    }

    pub(crate) fn missing(&self) -> TierError {
        TierError::Missing(self.key.clone())
    }

    pub(crate) fn damaged(&self) -> TierError {
        TierError::Damaged(self.key.clone())
    }

    fn range(&self) -> Option<Range<u64>> {
        match self.kind {
            Kind::Manifest | Kind::Page | Kind::Excerpt { .. } => None,
            Kind::Footer { position, bytes } | Kind::Chunk { position, bytes, .. } => {
                Some(position..position + bytes)
            }
        }
    }
}

/// Without a cache.
impl Parts for &dyn Store {
    fn load(&self, part: Part) -> Answer<'_, Content> {
        Box::pin(async move { part.download(*self).await })
    }
}

pub(crate) fn checksum(pieces: &[impl AsRef<[u8]>]) -> u32 {
    let mut digest = crc_fast::Digest::new(Crc32Iscsi);
    pieces.iter().for_each(|piece| digest.update(piece.as_ref()));
    digest.finalize() as u32
}

/// A message, its length and its checksum.
pub(crate) fn seal(message: &impl Message) -> Bytes {
    let mut bytes = message.encode_to_vec();
    bytes.extend(trailer(&bytes));
    bytes.into()
}

pub(crate) fn unseal<M: Message + Default>(mut bytes: Bytes) -> Option<M> {
    let end = bytes.split_off(bytes.len().checked_sub(8)?);
    (end == trailer(&bytes)).then(|| milena_levels::whole(bytes).ok())?
}

fn trailer(message: &[u8]) -> Vec<u8> {
    [message.len() as u32, checksum(&[message])].map(u32::to_be_bytes).concat()
}
