//! A long link on loopback: a relay that delays all bytes in both directions.
//!
//! It needs neither root nor netem. It uses threads, because tokio rounds a sleep up to a millisecond. Only data is delayed:
//! a connect takes no time, and TCP's windows don't limit the link.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::report::median;

const CHUNK_BYTES: usize = 64 << 10;
/// With so many chunks under way in one direction, the sender waits.
const MAX_CHUNKS: usize = 4_096;

/// A port that leads to another one. Dropping it closes the port; open connections go on.
pub struct DelayedPort {
    pub port: u16,
    is_closed: Arc<AtomicBool>,
    bytes: Arc<AtomicU64>,
}

impl DelayedPort {
    /// `delay` applies each way.
    pub fn to(target: u16, delay: Duration) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let relay = Self { port: listener.local_addr()?.port(), is_closed: Arc::default(), bytes: Arc::default() };
        let is_closed = relay.is_closed.clone();
        let bytes = relay.bytes.clone();
        thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok).take_while(|_| !is_closed.load(Ordering::SeqCst)) {
                // If the target is down, the caller sees a closed connection.
                let _ = TcpStream::connect(("127.0.0.1", target)).and_then(|far| join(near, far, delay, &bytes));
            }
        });
        Ok(relay)
    }

    /// Returns the bytes of both directions, without the headers of TCP and IP.
    pub fn carried_bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for DelayedPort {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts. An error means that it has ended.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

/// Measures the median round trip of one byte through a relay.
pub fn round_trip_ms(delay: Duration) -> Result<f64> {
    let listener = TcpListener::bind(("127.0.0.1", 0))?;
    let relay = DelayedPort::to(listener.local_addr()?.port(), delay)?;
    let near = TcpStream::connect(("127.0.0.1", relay.port))?;
    let (far, _) = listener.accept()?;
    let mut times = Vec::new();
    for _ in 0..15 {
        let began = Instant::now();
        for (mut sender, mut receiver) in [(&near, &far), (&far, &near)] {
            sender.write_all(&[0])?;
            receiver.read_exact(&mut [0])?;
        }
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    median(&times).context("no round trip")
}

fn join(near: TcpStream, far: TcpStream, delay: Duration, bytes: &Arc<AtomicU64>) -> io::Result<()> {
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let [near, far] = [near, far].map(Arc::new);
    carry(near.clone(), far.clone(), delay, bytes.clone());
    carry(far, near, delay, bytes.clone());
    Ok(())
}

/// One thread reads while another one sleeps, so no chunk waits for the delay of an earlier one.
fn carry(source: Arc<TcpStream>, target: Arc<TcpStream>, delay: Duration, bytes: Arc<AtomicU64>) {
    let (sender, chunks) = mpsc::sync_channel::<(Instant, Vec<u8>)>(MAX_CHUNKS);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = source.as_ref().read(&mut buffer) {
            bytes.fetch_add(length as u64, Ordering::Relaxed);
            if sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            target.as_ref().write_all(&chunk)?;
        }
        target.shutdown(Shutdown::Write)
    });
}
