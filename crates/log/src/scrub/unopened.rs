//! Reads and repairs the segments of a log that cannot be opened. After a crash that may be so on all replicas.

use std::io::{self, IoSlice};
use std::path::Path;

use bytes::Bytes;
use milena_records::Offset;

use super::reader::CHUNK_BYTES;
use crate::fs::{File, Open, read_exact_at, write_all_at};
use crate::linked::replace_by_copy;
use crate::names::{self, LOG};
use crate::scan::{Found, Scanner};
use crate::storage::Storage;

/// Reads the batches from an offset on, once for each other replica that answers. They keep their order, and one that
/// has not answered is not asked again.
pub type OtherReplicas<'a> = dyn Fn(Offset) -> Vec<Bytes> + 'a;

/// A batch begins with its offset, length and leader epoch, which no other batch of the partition has.
const IDENTITY_BYTES: usize = 16;

/// Where a batch lies in the segment at `base`, and the least offset that it may have.
#[derive(Clone, Copy)]
struct BatchPlace {
    base: Offset,
    position: u64,
    least: Offset,
}

impl Storage {
    /// The first run of sound batches from offset `from` on, in the files of `dir`.
    pub fn read_unopened(&self, dir: &Path, from: Offset) -> io::Result<Bytes> {
        let bases = self.bases_up_to(dir, Offset(i64::MAX))?;
        // Compaction may have removed the rest of the segment.
        for &base in &bases[bases.partition_point(|it| *it <= from).saturating_sub(1)..] {
            let run = self.first_run(dir, base, from)?;
            if !run.is_empty() {
                return Ok(run);
            }
        }
        Ok(Bytes::new())
    }

    fn first_run(&self, dir: &Path, base: Offset, from: Offset) -> io::Result<Bytes> {
        let file = self.fs.open(&names::file(dir, base, LOG), Open::Existing)?;
        let (mut scanner, mut run) = (Scanner::new(&*file, 0, file.len()?, base), 0..0);
        while run.end - run.start < CHUNK_BYTES as u64 {
            let least = scanner.expected();
            match scanner.next(|_, _| true)? {
                Found::Batch { header, .. } if header.base_offset > least && scanner.has_risen(true)? => {
                    scanner.seek(scanner.position(), least);
                }
                Found::Batch { header, .. } if header.base_offset < from => {}
                Found::Batch { position, .. } if run.is_empty() => run = position..scanner.position(),
                Found::Batch { position, .. } if position == run.end => run.end = scanner.position(),
                Found::Bad(_) if run.is_empty() => {
                    scanner.seek(scanner.position() + 1, least);
                    let Some(next) = scanner.valid_batch_behind()? else { break };
                    scanner.seek(next, least);
                }
                _ => break,
            }
        }
        Ok(read_exact_at(&*file, run.start, (run.end - run.start) as usize)?.into())
    }

    /// Overwrites the damaged batches of the segment at `path`, and of the one before, with those of `others`. Returns
    /// whether anything was written.
    pub fn repair_unopened(&self, path: &Path, others: &OtherReplicas<'_>) -> io::Result<bool> {
        let name = path.file_name().and_then(|it| names::parse(it.to_str()?));
        let Some((dir, (base, LOG))) = path.parent().zip(name) else { return Ok(false) };
        let (mut has_written, mut previous) = (false, None);
        let bases = self.bases_up_to(dir, base)?;
        for &base in &bases[bases.len().saturating_sub(2)..] {
            let file = self.fs.open(&names::file(dir, base, LOG), Open::Existing)?;
            let mut scanner = Scanner::new(&*file, 0, file.len()?, base);
            loop {
                let here = BatchPlace { base, position: scanner.position(), least: scanner.expected() };
                match scanner.next(|_, _| true)? {
                    Found::End => break,
                    Found::Batch { header, .. }
                        if header.base_offset == here.least || !scanner.has_risen(false)? =>
                    {
                        let epoch = header.partition_leader_epoch;
                        if let Some((before, _)) = previous.replace((here, epoch)).filter(|it| it.1 > epoch) {
                            has_written |= self.overwrite(dir, before, others)?.is_some()
                                || self.overwrite(dir, here, others)?.is_some();
                        }
                    }
                    _ => {
                        let Some(next) = self.overwrite(dir, here, others)? else { break };
                        scanner.seek(next.position, next.least);
                        has_written = true;
                    }
                }
            }
        }
        Ok(has_written)
    }

    /// Writes the batches of another replica at a place, if they belong there and differ. Returns the place after them.
    fn overwrite(
        &self,
        dir: &Path,
        at: BatchPlace,
        others: &OtherReplicas<'_>,
    ) -> io::Result<Option<BatchPlace>> {
        let path = names::file(dir, at.base, LOG);
        let file = self.fs.open(&path, Open::Existing)?;
        let found = others(at.least).iter().find_map(|it| replacement(&*file, at.position, at.least, it));
        let Some((bytes, least)) = found else { return Ok(None) };
        if self.fs.is_linked(&path)? {
            replace_by_copy(&*self.fs, &path, u64::MAX)?;
        }
        let own = self.fs.open(&path, Open::Existing)?;
        write_all_at(&*own, &mut [IoSlice::new(&bytes)], at.position)?;
        own.sync()?;
        Ok(Some(BatchPlace { position: at.position + bytes.len() as u64, least, ..at }))
    }

    /// The base offsets of the segments that begin at `last` or before it, ascending.
    pub(crate) fn bases_up_to(&self, dir: &Path, last: Offset) -> io::Result<Vec<Offset>> {
        let files = self.fs.list(dir)?;
        let segments =
            files.iter().filter_map(|it| names::parse(&it.name)).filter(|it| it.1 == LOG && it.0 <= last);
        let mut bases: Vec<_> = segments.map(|(base, _)| base).collect();
        bases.sort_unstable();
        Ok(bases)
    }
}

/// The batches of `other` that belong at `position`, and the offset after them. They end with one that is recognised in
/// `file`, by its identity or by all else. That shows that the two logs have not diverged before.
fn replacement(file: &dyn File, position: u64, mut least: Offset, other: &Bytes) -> Option<(Bytes, Offset)> {
    let (mut len, mut differs) = (0, false);
    for (header, batch) in milena_records::batches(other).map_while(Result::ok) {
        header.verify_crc(&batch).ok().filter(|()| header.base_offset >= least)?;
        let own = read_exact_at(file, position + len as u64, batch.len()).ok()?;
        (len, least, differs) = (len + batch.len(), header.next_offset(), differs || own != batch);
        if own[..IDENTITY_BYTES] == batch[..IDENTITY_BYTES]
            || own[IDENTITY_BYTES..] == batch[IDENTITY_BYTES..]
        {
            return differs.then(|| (other.slice(..len), least));
        }
    }
    None
}
