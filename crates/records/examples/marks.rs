//! Prints what validation costs: `cargo run --release -p milena-records --example marks`.
//!
//! Targets, on two shared cores of 2026: 1 MiB of 1,024 uncompressed records in 107 us (of which CRC-32C 37 us), 1 MiB
//! of 10,000 records of 100 bytes in 150 us.
#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

use std::hint::black_box;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_records::{BatchBuilder, BatchHeader, BatchRecords, Compression, Rules, validate};

fn main() {
    println!("{:<28} {:>10} {:>12} {:>12} {:>12}", "batch", "bytes", "crc us", "validate us", "read us");
    for codec in Compression::ALL {
        for (count, size) in [(1, 1_000), (1_024, 1_010), (10_000, 95)] {
            let batch = batch(codec, count, size);
            let header = BatchHeader::parse(&batch).unwrap();
            let rules = Rules { max_message_bytes: usize::MAX, ..Rules::default() };
            let crc = best(|| assert!(black_box(header.verify_crc(&batch)).is_ok()));
            let check = best(|| drop(black_box(validate(&batch, &rules).unwrap())));
            let read = best(|| {
                let records = BatchRecords::open(&batch, 1 << 30).unwrap();
                black_box(records.iter().map(|it| it.unwrap().value.unwrap().len()).sum::<usize>());
            });
            let name = format!("{codec}, {count} of {size} B");
            println!(
                "{name:<28} {:>10} {:>12.2} {:>12.2} {:>12.2}",
                batch.len(),
                us(crc),
                us(check),
                us(read)
            );
        }
    }
}

/// Values of which half repeats, so that codecs have something to do.
fn batch(codec: Compression, count: usize, size: usize) -> Bytes {
    let mut builder = BatchBuilder::new(codec);
    let mut state = 1u64;
    for index in 0..count {
        let mut value = vec![b'x'; size];
        for byte in &mut value[..size / 2] {
            state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            *byte = (state >> 33) as u8;
        }
        builder.push(index as i64 / 100, None, Some(&value), &[]);
    }
    builder.build().to_bytes()
}

/// The fastest of many rounds, because other load on the machine can only add time.
fn best(mut round: impl FnMut()) -> Duration {
    let started = Instant::now();
    let mut best = Duration::MAX;
    while started.elapsed() < Duration::from_millis(150) {
        let start = Instant::now();
        round();
        best = best.min(start.elapsed());
    }
    best
}

fn us(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e3
}
