//! The console producer and the console consumers.

pub mod console_consumer;
pub mod console_producer;
pub mod console_share_consumer;
mod console_tool;
mod line_reader;
mod message_formatter;
