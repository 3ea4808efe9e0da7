//! A TCP proxy on loopback that counts the bytes which a server sends. In front of a relay, these are the bytes that
//! reach its sites, and its short answers to `qb`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use anyhow::{Context as _, Result};

/// The proxy. It stops listening when it is dropped.
#[derive(Debug)]
pub struct Meter {
    address: Address,
    shared: Arc<Shared>,
    listener: Option<JoinHandle<()>>,
}

#[derive(Debug)]
enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

#[derive(Debug, Default)]
struct Shared {
    sent: AtomicU64,
    is_stopped: AtomicBool,
}

impl Meter {
    /// Listens at `address`, and forwards to `server`, which need not run yet.
    ///
    /// # Errors
    /// The address is in use.
    pub fn start(address: SocketAddr, server: SocketAddr) -> Result<Self> {
        let socket = TcpListener::bind(address).with_context(|| format!("cannot listen at {address}"))?;
        let shared = Arc::new(Shared::default());
        let own = Arc::clone(&shared);
        let listener = thread::spawn(move || {
            while let Some((client, _)) =
                socket.accept().ok().filter(|_| !own.is_stopped.load(Ordering::SeqCst))
            {
                let own = Arc::clone(&own);
                // An error closes the connection, which the client reports.
                thread::spawn(move || forward(&client, server, &own.sent));
            }
        });
        Ok(Self { address: Address::Tcp(address), shared, listener: Some(listener) })
    }

    /// The same in front of an agent's socket.
    ///
    /// # Errors
    /// The path exists.
    pub fn start_unix(path: &Path, server: &Path) -> Result<Self> {
        let socket =
            UnixListener::bind(path).with_context(|| format!("cannot listen at {}", path.display()))?;
        let (shared, server) = (Arc::new(Shared::default()), server.to_owned());
        let own = Arc::clone(&shared);
        let listener = thread::spawn(move || {
            while let Some((client, _)) =
                socket.accept().ok().filter(|_| !own.is_stopped.load(Ordering::SeqCst))
            {
                let (own, server) = (Arc::clone(&own), UnixStream::connect(&server));
                thread::spawn(move || server.map(|server| pass(&client, &server, &own.sent)));
            }
        });
        Ok(Self { address: Address::Unix(path.to_owned()), shared, listener: Some(listener) })
    }

    /// How many bytes the server sends while `work` runs.
    ///
    /// # Errors
    /// That of `work`.
    pub fn count(&self, work: impl FnOnce() -> Result<()>) -> Result<u64> {
        let before = self.shared.sent.load(Ordering::SeqCst);
        work()?;
        Ok(self.shared.sent.load(Ordering::SeqCst) - before)
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        // The listener sees the flag after its next connection.
        let connected = match &self.address {
            Address::Tcp(address) => TcpStream::connect(address).map(drop),
            Address::Unix(path) => UnixStream::connect(path).map(drop),
        };
        if let (Ok(()), Some(listener)) = (connected, self.listener.take()) {
            let _ = listener.join();
        }
    }
}

fn forward(client: &TcpStream, server: SocketAddr, sent: &AtomicU64) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    server.set_nodelay(true)?;
    client.set_nodelay(true)?;
    pass(client, &server, sent);
    Ok(())
}

/// Passes bytes in both directions until both are closed.
fn pass<S: AsFd + Sync>(client: &S, server: &S, sent: &AtomicU64)
where
    for<'a> &'a S: Read + Write,
{
    // Copies until either end closes, and then closes the direction.
    let copy = |mut from: &S, mut to: &S, count: &AtomicU64| {
        let mut part = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from.read(&mut part) {
            count.fetch_add(length as u64, Ordering::SeqCst);
            if to.write_all(&part[..length]).is_err() {
                break;
            }
        }
        // It may be closed already.
        let _ = rustix::net::shutdown(to, rustix::net::Shutdown::Write);
    };
    thread::scope(|scope| {
        scope.spawn(|| copy(client, server, &AtomicU64::new(0)));
        copy(server, client, sent);
    });
}
