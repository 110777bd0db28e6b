//! What validation can note on its way about the schema ids of a batch, so that its records are inflated only once.

use std::num::NonZeroU64;

use crate::walk::Shape;

/// A zero and the four bytes of an id. A shorter key or value has `[0xff; 5]`.
pub type Prefix = [u8; 5];

/// A prefix in the low bytes, under bytes of 0xff. Unlike an array it stays in a register.
pub(crate) type Packed = NonZeroU64;

/// Most different prefixes that are noted of keys, and of values.
const MOST: usize = 16;

/// How the keys and values of a batch begin.
#[derive(Debug, Default)]
pub struct Prefixes {
    keys: Vec<Prefix>,
    values: Vec<Prefix>,
    header_lengths: u64,
    /// The key and value of the last record.
    last: (Option<Packed>, Option<Packed>),
}

impl Prefixes {
    /// The different prefixes of the keys that are not null; `None` if there are too many.
    pub fn of_keys(&self) -> Option<&[Prefix]> {
        (self.keys.len() <= MOST).then_some(&self.keys)
    }

    /// As [`Self::of_keys`], of the values.
    pub fn of_values(&self) -> Option<&[Prefix]> {
        (self.values.len() <= MOST).then_some(&self.values)
    }

    /// False only if no record has a header of this name.
    pub fn may_have_header(&self, name: &str) -> bool {
        self.header_lengths & length_bit(name.len()) != 0
    }

    #[inline]
    pub(crate) fn note(&mut self, shape: Shape) {
        self.header_lengths |= shape.header_lengths;
        if self.last != (shape.key, shape.value) {
            self.last = (shape.key, shape.value);
            self.add_last();
        }
    }

    fn add_last(&mut self) {
        for (all, found) in [(&mut self.keys, self.last.0), (&mut self.values, self.last.1)] {
            let found = found.map(|it| it.get().to_be_bytes()).map(|[_, _, _, prefix @ ..]| prefix);
            if let Some(new) = found.filter(|it| all.len() <= MOST && !all.contains(it)) {
                all.push(new);
            }
        }
    }
}

/// Stands for the names of headers with this length.
pub(crate) fn length_bit(length: usize) -> u64 {
    1 << length.min(63)
}
