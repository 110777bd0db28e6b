//! `kafka-dump-log`: what the files of a partition hold, read without a broker.

mod batches;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use milena_log::dump;
use milena_records::{
    BatchHeader, BatchRecords, ControlRecord, Offset, Record, TimestampType, TransactionResult,
};
use milena_tool_common::output::{self, complain};

use crate::common::exception::Exception;
use crate::common::options::{Flag, Options, Refusal, optional, switch, value};
use crate::common::tool::{self, Spec, When};
use batches::Batches;

const FLAGS: &[Flag] = &[
    value("files", "file1, file2, ...", "REQUIRED: Logs, indexes and snapshots, separated by commas."),
    switch("print-data-log", "Show keys and values of records."),
    switch("deep-iteration", "Show records, not only batches; implied by --print-data-log."),
    switch("skip-record-metadata", "Show keys and values alone."),
    switch("verify-index-only", "Check an index without showing it."),
    switch("index-sanity-check", "Only tell whether a broker would keep an index."),
    value("max-message-size", "size", "Accepted; batches of any size are read."),
    value("max-bytes", "size", "Read no more than so many bytes of a log."),
    switch("offsets-decoder", "Refused; committed offsets are not in a log."),
    switch("transaction-log-decoder", "Refused; transactions are not in a log."),
    switch("cluster-metadata-decoder", "Refused; metadata is not in a log."),
    optional("key-decoder-class", "class", "StringDecoder (default), IntegerDecoder or LongDecoder."),
    optional("value-decoder-class", "class", "StringDecoder (default), IntegerDecoder or LongDecoder."),
];

const SPEC: Spec = Spec {
    intro: "This tool helps to parse a log file and dump its contents to the console, useful for debugging a seemingly \
            corrupt log segment.",
    flags: FLAGS,
    throw,
};

/// The maximum number of bytes that the records of a batch may inflate to.
const INFLATED_LIMIT: usize = 1 << 30;

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, check, work)
}

fn check(options: &Options) -> Result<(), Refusal> {
    options.require(&["files"])?;
    let decoders = ["offsets-decoder", "transaction-log-decoder", "cluster-metadata-decoder"];
    match decoders.iter().find(|decoder| options.has(decoder)) {
        None => Ok(()),
        Some(decoder) => Err(Exception::illegal_argument(format!(
            "--{decoder} is for a log that only Apache Kafka writes; read it with Apache's own kafka-dump-log"
        ))
        .into()),
    }
}

fn throw(exception: &Exception, when: When) -> ExitCode {
    match when {
        When::Parsing => tool::usage(&SPEC, exception.message()),
        When::Running => {
            complain!("{}\n{exception}", exception.message());
            ExitCode::FAILURE
        }
    }
}

async fn work(options: Options) -> Result<(), Refusal> {
    let dump = Dump {
        shows_contents: options.has("print-data-log"),
        shows_records: options.has("print-data-log") || options.has("deep-iteration"),
        skips_metadata: options.has("skip-record-metadata"),
        verifies_only: options.has("verify-index-only"),
        checks_only: options.has("index-sanity-check"),
        max_bytes: options.number("max-bytes")?.unwrap_or(u64::MAX),
        key: Decoder::of(options.value("key-decoder-class")?)?,
        value: Decoder::of(options.value("value-decoder-class")?)?,
    };
    let mut complaints = Complaints::new();
    let mut out = output::stdout();
    for file in options.values("files").flat_map(|list| list.split(',')).map(|file| Path::new(file.trim())) {
        writeln!(out, "Dumping {}", file.display())?;
        let done = match file.extension().and_then(|it| it.to_str()) {
            // The last two hold records that a broker has set aside.
            Some("log" | "lost" | "diverged") => dump.log(file, &mut out, &mut complaints),
            Some("index") => dump.offset_index(file, &mut out, &mut complaints),
            Some("timeindex") => dump.time_index(file, &mut out, &mut complaints),
            Some("txnindex") => aborted_transactions(file, &mut out),
            Some("snapshot") => producers(file, &mut out),
            _ => {
                out.flush()?;
                complain!("Ignoring unknown file {}", file.display());
                Ok(())
            }
        };
        done.map_err(|error| match error.kind() {
            io::ErrorKind::BrokenPipe => Refusal::BrokenPipe,
            _ => Exception::new("java.io.IOException", format!("{}: {error}", file.display())).into(),
        })?;
    }
    out.flush()?;
    for (heading, lines) in complaints {
        complain!("{heading}");
        lines.iter().for_each(|line| complain!("{line}"));
    }
    Ok(())
}

/// The inconsistencies that were found, by heading. They are printed at the end.
type Complaints = BTreeMap<String, Vec<String>>;

/// How a key or value is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decoder {
    Text,
    Int,
    Long,
}

impl Decoder {
    fn of(class: Option<&str>) -> Result<Self, Exception> {
        match class.map(|class| class.rsplit('.').next().unwrap_or(class)) {
            None | Some("StringDecoder") => Ok(Self::Text),
            Some("IntegerDecoder") => Ok(Self::Int),
            Some("LongDecoder") => Ok(Self::Long),
            Some(class) => Err(Exception::new(
                "java.lang.ClassNotFoundException",
                format!(
                    "{class}: no Java classes are loaded; there are StringDecoder, IntegerDecoder and LongDecoder"
                ),
            )),
        }
    }

    fn show(self, bytes: &[u8]) -> String {
        match (self, bytes.len()) {
            (Self::Int, 4) => i32::from_be_bytes(bytes.try_into().unwrap_or_default()).to_string(),
            (Self::Long, 8) => i64::from_be_bytes(bytes.try_into().unwrap_or_default()).to_string(),
            _ => String::from_utf8_lossy(bytes).into_owned(),
        }
    }
}

/// What the flags ask for.
struct Dump {
    shows_contents: bool,
    shows_records: bool,
    skips_metadata: bool,
    verifies_only: bool,
    checks_only: bool,
    max_bytes: u64,
    key: Decoder,
    value: Decoder,
}

impl Dump {
    fn log(&self, file: &Path, out: &mut impl Write, complaints: &mut Complaints) -> io::Result<()> {
        writeln!(out, "Log starting offset: {}", base_offset(file)?.0)?;
        let mut batches = Batches::open(file, self.max_bytes)?;
        let mut last = Offset(-1);
        while let Some((position, header, batch)) = batches.next()? {
            writeln!(out, "{}", batch_line(position, &header, &batch))?;
            if !self.shows_records {
                continue;
            }
            let records = BatchRecords::open(&batch, INFLATED_LIMIT).map_err(io::Error::other)?;
            for record in &records {
                let record = record.map_err(io::Error::other)?;
                if record.offset.0 != last.0 + 1 {
                    let heading = format!("Non-consecutive offsets in {}", absolute(file).display());
                    let line = format!("  {} is followed by {}", last.0, record.offset.0);
                    complaints.entry(heading).or_default().push(line);
                }
                last = record.offset;
                writeln!(out, "{}", self.record_line(&header, &record))?;
            }
        }
        match batches.left() {
            0 => Ok(()),
            _ if self.max_bytes < u64::MAX => Ok(()),
            left => {
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                writeln!(out, "Found {left} invalid bytes at the end of {name}")
            }
        }
    }

    fn record_line(&self, header: &BatchHeader, record: &Record<'_>) -> String {
        let mut line = String::new();
        if !self.skips_metadata {
            let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |it| it.len() as i64);
            let names: Vec<_> = record.headers.map(|it| it.key_text().into_owned()).collect();
            let delta = (record.offset.0 - header.base_offset.0) as i32;
            let sequence = BatchHeader { last_offset_delta: delta, ..*header }.last_sequence();
            line = format!(
                "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]",
                record.offset.0,
                timestamp_type(header),
                record.timestamp,
                size(record.key),
                size(record.value),
                names.join(",")
            );
            if header.is_control() {
                line += &control(record);
            }
        }
        if self.shows_contents && !header.is_control() {
            let contents = [("key", self.key, record.key), ("payload", self.value, record.value)];
            for (name, decoder, bytes) in contents {
                let Some(bytes) = bytes else { continue };
                line += if line.is_empty() { "| " } else { " " };
                line += &format!("{name}: {}", decoder.show(bytes));
            }
        }
        line
    }

    fn offset_index(&self, file: &Path, out: &mut impl Write, complaints: &mut Complaints) -> io::Result<()> {
        let entries = dump::offset_index(base_offset(file)?, &std::fs::read(file)?);
        if entries.is_empty() {
            return writeln!(out, "{} is empty.", file.display());
        }
        if self.checks_only {
            return passed(file, out);
        }
        let log = File::open(file.with_extension("log"))?;
        for (offset, position) in entries {
            let mut bytes = [0; BatchHeader::SIZE];
            log.read_exact_at(&mut bytes, position.into())?;
            let found = BatchHeader::parse(&bytes).map_err(io::Error::other)?.last_offset();
            if found != offset {
                let heading = format!("Mismatches in :{}", absolute(file).display());
                let line = format!("  Index offset: {}, log offset: {}", offset.0, found.0);
                complaints.entry(heading).or_default().push(line);
            }
            if !self.verifies_only {
                writeln!(out, "offset: {} position: {position}", offset.0)?;
            }
        }
        Ok(())
    }

    fn time_index(&self, file: &Path, out: &mut impl Write, complaints: &mut Complaints) -> io::Result<()> {
        let entries = dump::time_index(base_offset(file)?, &std::fs::read(file)?);
        if self.checks_only {
            return passed(file, out);
        }
        let path = absolute(file);
        let mut complain = |heading: &str, line: String| {
            complaints.entry(format!("{heading} :{}", path.display())).or_default().push(line);
        };
        // Both the entries and the batches ascend: one pass finds the batch of each entry.
        let mut batches = Batches::open(&file.with_extension("log"), u64::MAX)?;
        let (mut batch, mut before) = (batches.next()?, -1);
        for entry in entries {
            while batch.as_ref().is_some_and(|(_, header, _)| header.last_offset() < entry.offset) {
                batch = batches.next()?;
            }
            let found = batch.as_ref().map(|(_, header, _)| (header.last_offset(), header.max_timestamp));
            match found {
                Some((offset, timestamp)) if offset == entry.offset => {
                    if timestamp != entry.timestamp {
                        let line =
                            format!("  Index timestamp: {}, log timestamp: {timestamp}", entry.timestamp);
                        complain("Found timestamp mismatch in", line);
                    }
                    if before >= entry.timestamp {
                        let line = format!(
                            "  Index timestamp: {}, Previously indexed timestamp: {before}",
                            entry.timestamp
                        );
                        complain("Found out of order timestamp in", line);
                    }
                }
                _ => {
                    let found = found.map_or(-1, |(offset, _)| offset.0);
                    let line = format!("Indexed offset: {}, found log offset: {found}", entry.offset.0);
                    complain("The following indexed offsets are not found in", line);
                }
            }
            if !self.verifies_only {
                writeln!(out, "timestamp: {} offset: {}", entry.timestamp, entry.offset.0)?;
            }
            before = entry.timestamp;
        }
        Ok(())
    }
}

fn passed(file: &Path, out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "{} passed sanity check.", file.display())
}

fn batch_line(position: u64, header: &BatchHeader, batch: &[u8]) -> String {
    format!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {} position: {position} \
         {}: {} size: {} magic: {} compresscodec: {} crc: {} isvalid: {}",
        header.base_offset.0,
        header.last_offset().0,
        header.record_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id.0,
        header.producer_epoch.0,
        header.partition_leader_epoch.0,
        header.is_transactional(),
        header.is_control(),
        optional_long(header.delete_horizon()),
        timestamp_type(header),
        header.max_timestamp,
        header.total_size(),
        header.magic,
        header.compression().name(),
        header.crc,
        header.verify_crc(batch).is_ok()
    )
}

/// As Java prints an `OptionalLong`.
fn optional_long(number: Option<i64>) -> String {
    number.map_or_else(|| "OptionalLong.empty".to_owned(), |it| format!("OptionalLong[{it}]"))
}

fn timestamp_type(header: &BatchHeader) -> &'static str {
    match header.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

fn control(record: &Record<'_>) -> String {
    match ControlRecord::parse(record.key, record.value) {
        Some(ControlRecord::EndTransaction { result, coordinator_epoch }) => {
            let result = if result == TransactionResult::Commit { "COMMIT" } else { "ABORT" };
            format!(" endTxnMarker: {result} coordinatorEpoch: {coordinator_epoch}")
        }
        Some(ControlRecord::Other(kind)) => format!(" controlType: UNKNOWN({kind})"),
        None => String::new(),
    }
}

fn aborted_transactions(file: &Path, out: &mut impl Write) -> io::Result<()> {
    for it in dump::aborted_transactions(&std::fs::read(file)?) {
        writeln!(
            out,
            "version: 0 producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            it.producer_id.0, it.first_offset.0, it.last_offset.0, it.last_stable_offset.0
        )?;
    }
    Ok(())
}

fn producers(file: &Path, out: &mut impl Write) -> io::Result<()> {
    let producers = dump::producers(&std::fs::read(file)?);
    for it in producers.ok_or_else(|| io::Error::other("the snapshot is damaged"))? {
        write!(
            out,
            "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} lastTimestamp: {}",
            it.producer_id.0,
            it.epoch.0,
            it.coordinator_epoch,
            optional_long(Some(it.current_transaction_first_offset.0).filter(|it| *it >= 0)),
            it.timestamp
        )?;
        if let Some(it) = it.last_batch() {
            write!(
                out,
                " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                it.first_sequence, it.last_sequence, it.last_offset.0, it.offset_delta, it.timestamp
            )?;
        }
        writeln!(out)?;
    }
    Ok(())
}

/// The offset that a file is named after.
fn base_offset(file: &Path) -> io::Result<Offset> {
    let offset = file.file_stem().and_then(|it| it.to_str()?.split('.').next()?.parse().ok()).map(Offset);
    offset.ok_or_else(|| {
        io::Error::other("the file's name is not that of a segment, such as 00000000000000000000.log")
    })
}

fn absolute(file: &Path) -> PathBuf {
    std::path::absolute(file).unwrap_or_else(|_| file.to_owned())
}
