//! Splits a connection's byte stream into request frames.
//!
//! The length prefix is checked before memory is allocated for the frame. A frame of known length is read directly into
//! a buffer of that size: a batch inside it is later written, cached and sent to readers from the same bytes.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use milena_listeners::handshake::foreign_protocol;
use milena_server_common::memory_budget::{Charge, MemoryBudget};
use milena_wire::SpareBuffer;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

/// Bytes to read while the next frame's length is unknown. Small pipelined requests arrive many per read; of a large
/// frame, at most this much is copied once.
const CHUNK: usize = 64 * 1024;

/// A client that sends less than this at a time has no buffer between its requests. With thousands of such clients, a
/// chunk for each costs memory, and a cache miss for every heartbeat.
const LITTLE: usize = 4 * 1024;

/// The buffer of a frame up to this size is allocated at once: a producer's default limit, plus a margin.
const COMMON: usize = 1_200 * 1024;

/// Bytes to read at a time from a client that has not logged in. Passwords need less.
const LOGIN_CHUNK: usize = 2 * 1024;

/// Width of the length prefix.
const PREFIX: usize = 4;

/// Why a connection's input cannot be read further. Each of these errors closes the connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The prefix is negative or above `socket.request.max.bytes`. `hint` names the protocol that the input looks like.
    #[error("request of {size} bytes is outside 0..={limit} (socket.request.max.bytes){hint}")]
    Size { size: i32, limit: usize, hint: &'static str },
    /// The client closed the connection in the middle of a frame.
    #[error("connection ended inside a request, {got} bytes after its start")]
    Torn { got: usize },
    /// See [`FrameReader::refuse`].
    #[error("a connection beyond a limit serves only requests of administration")]
    Refused,
    #[error("reading from the connection failed: {0}")]
    Io(#[from] std::io::Error),
}

/// Reads frames of one connection.
pub(crate) struct FrameReader {
    buffer: BytesMut,
    limit: usize,
    /// Bytes to read while the length of the next frame is unknown. They do not count against the budget.
    chunk: usize,
    /// The buffer of a frame up to this size is allocated at once.
    common: usize,
    /// Whether the latest read that began between two frames brought less than [`LITTLE`].
    sends_little: bool,
    refuses: Option<fn(&[u8]) -> bool>,
    charge: Charge,
}

impl FrameReader {
    /// Frames above `limit` bytes are refused; buffered bytes beyond one chunk count against `budget`.
    pub(crate) fn new(limit: usize, budget: &MemoryBudget) -> Self {
        Self {
            buffer: BytesMut::new(),
            limit,
            chunk: CHUNK,
            common: COMMON,
            sends_little: true,
            refuses: None,
            charge: budget.charge(),
        }
    }

    /// As [`Self::new`], for a client that has not logged in: memory is only allocated for bytes that arrive.
    pub(crate) fn for_login(limit: usize, budget: &MemoryBudget) -> Self {
        Self { chunk: LOGIN_CHUNK, common: LOGIN_CHUNK, ..Self::new(limit, budget) }
    }

    /// Goes on with the limits of a client that has logged in, and with the bytes read so far.
    pub(crate) fn with_limits(self, limit: usize, budget: &MemoryBudget) -> Self {
        Self { buffer: self.buffer, ..Self::new(limit, budget) }
    }

    /// From now on, a frame for which `refuses` is true is an error.
    pub(crate) fn refuse(&mut self, refuses: fn(&[u8]) -> bool) {
        self.refuses = Some(refuses);
    }

    /// Waits for the next frame and returns a copy, which is empty if the frame is invalid or longer than `most`. `None`
    /// if the connection ends before. Dropping the future loses no data.
    pub(crate) async fn peek(&mut self, socket: &mut (impl AsyncRead + Unpin), most: usize) -> Option<Bytes> {
        loop {
            match self.frame_size() {
                Ok(None) => {}
                Ok(Some(size)) if size <= most => {
                    if let Some(frame) = self.buffer.get(PREFIX..PREFIX + size) {
                        return Some(Bytes::copy_from_slice(frame));
                    }
                }
                Ok(Some(_)) | Err(_) => return Some(Bytes::new()),
            }
            self.fill(socket).await.ok().filter(|is_open| *is_open)?;
        }
    }

    /// The next complete frame among the bytes read so far, without its length prefix.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(size) = self.frame_size()? else { return Ok(None) };
        if self.buffer.len() < PREFIX + size {
            return Ok(None);
        }
        self.buffer.advance(PREFIX);
        let frame = self.buffer.split_to(size).freeze();
        if self.refuses.is_some_and(|refuses| refuses(&frame)) {
            return Err(FrameError::Refused);
        }
        if self.buffer.is_empty() && (size > self.common || self.sends_little) {
            // Otherwise the connection would keep the buffer of its largest request, or the thread's spare one.
            self.buffer = BytesMut::new();
        }
        self.charge.set(self.buffer.len().saturating_sub(self.chunk));
        Ok(Some(frame))
    }

    /// Bytes that the next frame lacks; 0 while its length is unknown.
    pub(crate) fn missing(&self) -> usize {
        self.frame_size().ok().flatten().map_or(0, |size| (PREFIX + size).saturating_sub(self.buffer.len()))
    }

    /// Waits for more bytes. `false` means that the client closed the connection between two frames.
    ///
    /// Dropping the future before it completes loses no data.
    pub(crate) async fn fill(&mut self, socket: &mut (impl AsyncRead + Unpin)) -> Result<bool, FrameError> {
        let is_between_frames = self.buffer.is_empty();
        let read = match is_between_frames && self.sends_little {
            true => poll_fn(|context| self.poll_little(Pin::new(&mut *socket), context)).await?,
            false => self.read_into_buffer(socket).await?,
        };
        if is_between_frames {
            self.sends_little = read < LITTLE.min(self.chunk);
        }
        self.charge.set(self.buffer.len().saturating_sub(self.chunk));
        match (read, self.buffer.len()) {
            (0, 0) => Ok(false),
            (0, got) => Err(FrameError::Torn { got }),
            _ => Ok(true),
        }
    }

    /// Replaces the empty buffer by a small one for the bytes that arrive.
    fn poll_little(
        &mut self,
        socket: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
    ) -> Poll<std::io::Result<usize>> {
        thread_local!(static SPARE: SpareBuffer = SpareBuffer::default());
        self.buffer = BytesMut::new();
        let mut bytes = [MaybeUninit::uninit(); LITTLE];
        let mut bytes = ReadBuf::uninit(&mut bytes[..LITTLE.min(self.chunk)]);
        ready!(socket.poll_read(context, &mut bytes))?;
        self.buffer = SPARE.with(|spare| spare.take(bytes.filled().len()));
        self.buffer.extend_from_slice(bytes.filled());
        Poll::Ready(Ok(self.buffer.len()))
    }

    async fn read_into_buffer(&mut self, socket: &mut (impl AsyncRead + Unpin)) -> Result<usize, FrameError> {
        let wanted = match self.frame_size()? {
            Some(size) => (PREFIX + size - self.buffer.len()).min(self.may_reserve(size)),
            None => self.chunk,
        };
        let wanted = match self.chunk.checked_sub(self.buffer.len()) {
            // Small requests such as heartbeats, commits and fetches do not wait for the memory of large ones.
            Some(left) if left > 0 && !self.charge.may_grow() => wanted.min(left),
            _ => {
                self.charge.settled().await;
                wanted
            }
        };
        self.buffer.reserve(wanted);
        Ok(socket.read_buf(&mut (&mut self.buffer).limit(wanted)).await?)
    }

    /// Bytes to allocate for a frame of this size. The buffer of a common frame is allocated at once. That of a very
    /// large frame doubles as its bytes arrive, so that a length prefix alone costs no memory.
    fn may_reserve(&self, size: usize) -> usize {
        if size <= self.common { size + PREFIX } else { self.buffer.len().max(self.chunk) }
    }

    fn frame_size(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX>() else { return Ok(None) };
        let size = i32::from_be_bytes(*prefix);
        match usize::try_from(size) {
            Ok(bytes) if bytes <= self.limit => Ok(Some(bytes)),
            _ => Err(FrameError::Size { size, limit: self.limit, hint: foreign_protocol(*prefix) }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn frames_of(input: &[u8], limit: usize) -> (Vec<Bytes>, Result<bool, FrameError>) {
        let mut reader = FrameReader::new(limit, &MemoryBudget::new(1 << 20));
        let (mut socket, mut frames) = (input, Vec::new());
        loop {
            match reader.next_frame() {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => match reader.fill(&mut socket).await {
                    Ok(true) => {}
                    end => return (frames, end),
                },
                Err(error) => return (frames, Err(error)),
            }
        }
    }

    #[tokio::test]
    async fn frames_come_out_whole_and_in_order() {
        let big = vec![7u8; 200_000];
        let mut input = vec![0, 0, 0, 2, b'a', b'b', 0, 0, 0, 0];
        input.extend_from_slice(&200_000u32.to_be_bytes());
        input.extend_from_slice(&big);
        let (frames, end) = frames_of(&input, 1 << 20).await;
        assert_eq!(frames, [Bytes::from("ab"), Bytes::new(), Bytes::from(big)]);
        assert!(matches!(end, Ok(false)));
    }

    #[tokio::test]
    async fn lengths_outside_the_limit_end_the_connection() {
        for (prefix, text) in [
            (*b"GET ", "HTTP"),
            (*b"PRI ", "HTTP"),
            (*b"PROX", "PROXY protocol"),
            ([0x16, 0x03, 0x01, 0x02], "TLS"),
            ([0xff; 4], "-1 bytes"),
            ([0x7f, 0xff, 0xff, 0xff], "2147483647 bytes"),
        ] {
            let (frames, end) = frames_of(&prefix, 1000).await;
            assert_eq!(frames.len(), 0);
            let error = end.unwrap_err();
            assert!(matches!(error, FrameError::Size { .. }), "{error}");
            assert!(error.to_string().contains(text), "{error}");
        }
    }

    #[tokio::test]
    async fn small_requests_get_through_while_large_ones_wait_for_memory() {
        let budget = MemoryBudget::new(10);
        let mut other = budget.charge();
        other.set(11);
        let mut reader = FrameReader::new(1 << 20, &budget);
        assert!(reader.fill(&mut &[0, 0, 0, 1, 7][..]).await.unwrap());
        assert_eq!(reader.next_frame().unwrap(), Some(Bytes::from_static(&[7])));
        let large = [&200_000u32.to_be_bytes()[..], &[7; 200_000]].concat();
        let mut socket = &large[..];
        while reader.buffer.len() < CHUNK {
            assert!(reader.fill(&mut socket).await.unwrap());
        }
        assert!(futures_util::FutureExt::now_or_never(reader.fill(&mut socket)).is_none());
        assert_eq!(reader.buffer.len(), CHUNK);
        drop(other);
        assert!(reader.fill(&mut socket).await.unwrap());
    }

    #[tokio::test]
    async fn buffer_of_a_very_large_request_is_released_with_it() {
        let budget = MemoryBudget::new(usize::MAX);
        let mut reader = FrameReader::new(usize::MAX, &budget);
        let size = COMMON + 1;
        let input = [&(size as u32).to_be_bytes()[..], &vec![7; size]].concat();
        let mut socket = &input[..];
        while reader.fill(&mut socket).await.unwrap() && reader.buffer.len() < PREFIX + size {}
        assert_eq!(reader.next_frame().unwrap().map(|frame| frame.len()), Some(size));
        assert_eq!(reader.buffer.capacity(), 0);
    }

    #[tokio::test]
    async fn client_that_has_not_logged_in_gets_memory_for_what_it_sends() {
        let budget = MemoryBudget::new(1 << 20);
        let mut reader = FrameReader::for_login(500_000, &budget);
        let input = [&500_000u32.to_be_bytes()[..], &[7; 500_000]].concat();
        let mut socket = &input[..5];
        assert!(reader.fill(&mut socket).await.unwrap());
        assert!(reader.fill(&mut socket).await.is_err());
        assert!(reader.buffer.capacity() < 8_192, "{}", reader.buffer.capacity());
        assert_eq!(budget.used(), 0);
        let mut socket = &input[5..];
        while reader.next_frame().unwrap().is_none() {
            assert!(reader.fill(&mut socket).await.unwrap());
            assert!(reader.buffer.capacity() <= 4 * reader.buffer.len().max(LOGIN_CHUNK));
            assert_eq!(budget.used(), reader.buffer.len().saturating_sub(LOGIN_CHUNK));
        }
        assert_eq!((budget.used(), reader.buffer.capacity()), (0, 0));
    }

    #[tokio::test]
    async fn client_that_sends_little_has_no_buffer_and_a_busy_one_is_read_in_chunks() {
        let mut reader = FrameReader::new(1 << 20, &MemoryBudget::new(1 << 20));
        // Frames of eight bytes: how many are waiting, how many one read brings, whether a chunk is allocated.
        for (waiting, want) in [
            (1, (1, false)),
            (CHUNK, (LITTLE / 8, false)),
            (CHUNK, (CHUNK / 8, true)),
            (1, (1, true)),
            (1, (1, false)),
        ] {
            let input = [0, 0, 0, 4, 7, 7, 7, 7].repeat(waiting);
            assert!(reader.fill(&mut &input[..]).await.unwrap());
            let has_chunk = reader.buffer.capacity() >= CHUNK;
            let frames = std::iter::from_fn(|| reader.next_frame().unwrap()).count();
            assert_eq!((frames, has_chunk), want);
        }
        assert_eq!(reader.buffer.capacity(), 0);
    }

    #[tokio::test]
    async fn a_frame_cut_in_half_is_torn() {
        let (frames, end) = frames_of(&[0, 0, 0, 9, 1, 2], 1000).await;
        assert_eq!(frames.len(), 0);
        assert!(matches!(end, Err(FrameError::Torn { got: 6 })));
    }
}
