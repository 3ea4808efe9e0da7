//! A bad line between a site and a server.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

/// Bytes that pass at a time, and how long they take: 64 kbit/s.
const PIECE: (usize, Duration) = (400, Duration::from_millis(50));

/// A slow line that ends each connection after so many bytes towards the server.
pub(super) struct Line {
    /// Where clients connect to.
    pub(super) at: SocketAddr,
    most: Arc<AtomicUsize>,
}

impl Line {
    pub(super) fn to(server: SocketAddr, most: usize) -> io::Result<Self> {
        let listener = TcpListener::bind((server.ip(), 0))?;
        let line = Self { at: listener.local_addr()?, most: Arc::new(most.into()) };
        let most = Arc::clone(&line.most);
        thread::spawn(move || -> io::Result<()> {
            loop {
                let (client, server) = (listener.accept()?.0, TcpStream::connect(server)?);
                let (back, most) = ((server.try_clone()?, client.try_clone()?), most.load(Ordering::Relaxed));
                thread::spawn(move || carry(&client, &server, most));
                thread::spawn(move || carry(&back.0, &back.1, usize::MAX));
            }
        });
        Ok(line)
    }

    /// New connections last. The line stays slow.
    pub(super) fn repair(&self) {
        self.most.store(usize::MAX, Ordering::Relaxed);
    }
}

fn carry(from: &TcpStream, mut to: &TcpStream, most: usize) -> io::Result<()> {
    let (mut limited, mut piece) = (from.take(most as u64), [0; PIECE.0]);
    while let Ok(read @ 1..) = limited.read(&mut piece) {
        to.write_all(&piece[..read])?;
        thread::sleep(PIECE.1);
    }
    to.shutdown(Shutdown::Both).and(from.shutdown(Shutdown::Both))
}
