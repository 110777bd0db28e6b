//! Yardsticks: servers that make the copies and system calls that a broker cannot do without, and nothing else.
//!
//! Each connection has a thread at both ends. Only the CPU time of the servers' threads is reported.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::JoinHandle;

use serde_json::json;

use crate::cpu::thread_cpu_seconds;
use crate::ready_made::IN_FLIGHT;
use crate::ready_made_fetch::FETCH_BYTES;
use crate::{on_threads, Fallible, Options, Outcome};

/// Sends a file of `megabytes` over each of `connections`, `passes` times, in pieces that a client asks for one by one.
pub fn serve(folder: &Path, options: &Options) -> Outcome {
    let pieces: usize = options.number("megabytes", 100)?;
    let requests = pieces * options.number("passes", 1)?;
    let connections = options.number("connections", 4)?;
    let send = match options.text("way", "sendfile") {
        "sendfile" => by_sendfile,
        "pread" => by_pread,
        way => return Err(format!("way={way}: neither sendfile nor pread").into()),
    };
    let seconds = on_threads(connections, |number| {
        let mut piece = vec![1; FETCH_BYTES];
        let mut file = nameless_file(folder, number)?;
        (0..pieces).try_for_each(|_| file.write_all(&piece))?;
        let (mut client, server) = Server::start(move |mut socket| {
            let (mut position, mut buffer) = ([0; 8], vec![0; FETCH_BYTES]);
            (0..requests).try_for_each(|_| {
                socket.read_exact(&mut position)?;
                send(&file, u64::from_be_bytes(position), &mut socket, &mut buffer)
            })
        })?;
        for request in 0..requests {
            client.write_all(&((request % pieces * FETCH_BYTES) as u64).to_be_bytes())?;
            client.read_exact(&mut piece)?;
        }
        server.cpu_seconds()
    })?;
    Ok(report(connections * requests * FETCH_BYTES, &seconds))
}

/// Takes `megabytes` over each of `connections` in frames of `batch` bytes. A leader appends each frame to its file, sends
/// it to its `followers`, which append it too, and acknowledges it after they have.
pub fn append(folder: &Path, options: &Options) -> Outcome {
    let size: usize = options.number("batch", 64 * 1024)?;
    let frames = (options.number("megabytes", 100_usize)? << 20) / size;
    let connections = options.number("connections", 4)?;
    let followers: usize = options.number("followers", 0)?;
    let seconds = on_threads(connections, |number| {
        let replica = |to| {
            let file = nameless_file(folder, number)?;
            Server::start(move |from| store(from, file, to, size, frames))
        };
        let (sockets, mut servers): (Vec<_>, Vec<_>) =
            (0..followers).map(|_| replica(Vec::new())).collect::<io::Result<_>>()?;
        let (mut client, leader) = replica(sockets)?;
        servers.push(leader);
        let frame = vec![1; size];
        for turn in 0..frames + IN_FLIGHT {
            if turn >= IN_FLIGHT {
                client.read_exact(&mut [0])?;
            }
            if turn < frames {
                client.write_all(&frame)?;
            }
        }
        servers.into_iter().map(Server::cpu_seconds).sum()
    })?;
    Ok(report(connections * frames * size, &seconds))
}

/// A thread that serves one connection.
struct Server(JoinHandle<io::Result<f64>>);

impl Server {
    /// Returns the client's end too.
    fn start(
        work: impl FnOnce(TcpStream) -> io::Result<()> + Send + 'static,
    ) -> io::Result<(TcpStream, Self)> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let client = TcpStream::connect(listener.local_addr()?)?;
        let (socket, _) = listener.accept()?;
        client.set_nodelay(true)?;
        socket.set_nodelay(true)?;
        Ok((client, Self(std::thread::spawn(move || work(socket).map(|()| thread_cpu_seconds())))))
    }

    /// Waits for its end.
    fn cpu_seconds(self) -> Fallible<f64> {
        Ok(self.0.join().map_err(|_| "a server panicked")??)
    }
}

fn store(
    mut from: TcpStream,
    mut file: File,
    mut to: Vec<TcpStream>,
    size: usize,
    frames: usize,
) -> io::Result<()> {
    let mut frame = vec![0; size];
    for _ in 0..frames {
        from.read_exact(&mut frame)?;
        file.write_all(&frame)?;
        to.iter_mut().try_for_each(|follower| follower.write_all(&frame))?;
        to.iter_mut().try_for_each(|follower| follower.read_exact(&mut [0]))?;
        from.write_all(&[0])?;
    }
    Ok(())
}

fn by_pread(file: &File, position: u64, socket: &mut TcpStream, buffer: &mut [u8]) -> io::Result<()> {
    file.read_exact_at(buffer, position)?;
    socket.write_all(buffer)
}

fn by_sendfile(file: &File, position: u64, socket: &mut TcpStream, _: &mut [u8]) -> io::Result<()> {
    let (mut position, mut left) = (position as libc::off_t, FETCH_BYTES);
    while left > 0 {
        // SAFETY: both descriptors are open, and the call writes only to `position`.
        match unsafe { libc::sendfile(socket.as_raw_fd(), file.as_raw_fd(), &mut position, left) } {
            ..0 => return Err(io::Error::last_os_error()),
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            sent => left -= sent as usize,
        }
    }
    Ok(())
}

/// A file that goes when the process ends: freeing its pages is no part of the servers' work.
fn nameless_file(folder: &Path, connection: usize) -> io::Result<File> {
    let path = folder.join(format!("bare-{connection}"));
    let file = File::options().read(true).write(true).create_new(true).open(&path)?;
    std::fs::remove_file(path)?;
    std::mem::forget(file.try_clone()?);
    Ok(file)
}

fn report(bytes: usize, seconds: &[f64]) -> serde_json::Value {
    json!({ "bytes": bytes, "server_cpu_seconds": seconds.iter().sum::<f64>() })
}
