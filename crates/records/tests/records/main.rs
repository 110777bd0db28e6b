//! Record batches: those of real clients, damaged ones and our own.

mod bombs;
mod golden;
mod hostile;
mod oracle;
mod refusals;
mod round_trip;
