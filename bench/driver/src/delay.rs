//! A long cable: carries IPv4 packets between TUN devices, each after a fixed time.
//!
//! It works on packets, so TCP's windows meet the delay as they do on a real link, and it needs no `netem` in the kernel.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::{FromRawFd, RawFd};
use std::sync::mpsc::{sync_channel, Receiver, SyncSender};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::{Fallible, Options, Outcome};

const LARGEST_PACKET: usize = u16::MAX as usize;
/// Packets on their way to one device; more than TCP's windows allow.
const UNDER_WAY: usize = 8_192;

struct Packet {
    due: Instant,
    bytes: Vec<u8>,
}

/// `devices` names the address behind each device, and the descriptor under which this process has inherited it.
pub fn delay(options: &Options) -> Outcome {
    let one_way = Duration::from_micros(options.number("microseconds", 10_000)?);
    let (mut routes, mut devices) = (HashMap::new(), Vec::new());
    for word in options.text("devices", "").split(',') {
        let (address, device) = inherited(word)?;
        let (sender, receiver) = sync_channel(UNDER_WAY);
        routes.insert(address, sender);
        devices.push(device.try_clone()?);
        std::thread::spawn(move || deliver(&receiver, device));
    }
    for device in devices {
        let routes = routes.clone();
        std::thread::spawn(move || collect(device, &routes, one_way));
    }
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
    Ok(json!({}))
}

fn inherited(word: &str) -> Fallible<(Ipv4Addr, File)> {
    let (address, descriptor) = word.split_once(':').ok_or("devices: not ADDRESS:DESCRIPTOR")?;
    let descriptor: RawFd = descriptor.parse()?;
    // SAFETY: the caller has passed the descriptor on for this use alone.
    Ok((address.parse()?, unsafe { File::from_raw_fd(descriptor) }))
}

fn collect(mut device: File, routes: &HashMap<Ipv4Addr, SyncSender<Packet>>, one_way: Duration) {
    let mut buffer = vec![0; LARGEST_PACKET];
    while let Ok(length) = device.read(&mut buffer) {
        let bytes = &buffer[..length];
        if let Some(route) = destination(bytes).and_then(|it| routes.get(&it)) {
            // A full link loses the packet.
            let _ = route.try_send(Packet { due: Instant::now() + one_way, bytes: bytes.to_vec() });
        }
    }
}

fn deliver(packets: &Receiver<Packet>, mut device: File) {
    for packet in packets {
        std::thread::sleep(packet.due.saturating_duration_since(Instant::now()));
        if let Err(error) = device.write_all(&packet.bytes) {
            eprintln!("a packet is lost: {error}");
        }
    }
}

fn destination(packet: &[u8]) -> Option<Ipv4Addr> {
    let octets: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    (packet[0] >> 4 == 4).then(|| octets.into())
}
