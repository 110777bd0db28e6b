//! The numbers that Avro and Protobuf share.

use crate::{Result, Undecodable};

/// The bytes that are left to read.
pub(crate) struct Payload<'a>(pub &'a [u8]);

impl<'a> Payload<'a> {
    pub fn take(&mut self, count: u64) -> Result<&'a [u8]> {
        self.0
            .split_off(..usize::try_from(count).unwrap_or(usize::MAX))
            .ok_or(Undecodable("it ends too early"))
    }

    pub fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N as u64)?.try_into().expect("N bytes were taken"))
    }

    pub fn varint(&mut self) -> Result<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.fixed()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Undecodable("a number has more than ten bytes"))
    }

    pub fn zigzag(&mut self) -> Result<i64> {
        self.varint().map(|it| (it >> 1) as i64 ^ -((it & 1) as i64))
    }
}
