//! As much HTTP/1 as the proxy needs, over TCP and unix sockets.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

/// Headers that describe one connection, and are not forwarded.
const PER_CONNECTION: [&str; 3] = ["connection", "content-length", "transfer-encoding"];

/// Where a door or a proxy listens, without TLS.
#[derive(Debug, Clone)]
pub enum Address {
    /// A unix socket.
    Unix(PathBuf),
    /// A port on loopback.
    Tcp(SocketAddr),
}

pub(super) trait Stream: Read + Write + Send {
    fn duplicate(&self) -> io::Result<Box<dyn Stream>>;
    fn close(&self) -> io::Result<()>;
}

impl Stream for UnixStream {
    fn duplicate(&self) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(self.try_clone()?))
    }
    fn close(&self) -> io::Result<()> {
        self.shutdown(Shutdown::Both)
    }
}

impl Stream for TcpStream {
    fn duplicate(&self) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(self.try_clone()?))
    }
    fn close(&self) -> io::Result<()> {
        self.shutdown(Shutdown::Both)
    }
}

pub(super) type Connection = BufReader<Box<dyn Stream>>;
type Accept = Box<dyn Fn() -> io::Result<Connection> + Send>;

fn connection(stream: impl Stream + 'static) -> Connection {
    BufReader::new(Box::new(stream))
}

impl Address {
    pub(super) fn connect(&self) -> io::Result<Connection> {
        match self {
            Self::Unix(path) => UnixStream::connect(path).map(connection),
            Self::Tcp(address) => TcpStream::connect(address).map(connection),
        }
    }

    /// Returns a function that waits for the next connection.
    pub(super) fn listen(&self) -> io::Result<Accept> {
        Ok(match self {
            Self::Unix(path) => {
                let listener = UnixListener::bind(path)?;
                Box::new(move || Ok(connection(listener.accept()?.0)))
            }
            Self::Tcp(address) => {
                let listener = TcpListener::bind(address)?;
                Box::new(move || Ok(connection(listener.accept()?.0)))
            }
        })
    }
}

/// A request or an answer.
#[derive(Debug, Clone)]
pub(super) struct Message {
    /// The first line without the protocol: `GET /path` or `200 OK`.
    pub(super) start: String,
    headers: Vec<(String, String)>,
    pub(super) body: Vec<u8>,
}

fn line(from: &mut impl BufRead) -> Result<String> {
    let mut line = String::new();
    ensure!(from.read_line(&mut line)? > 0, "the connection was closed");
    Ok(line.trim_end().to_owned())
}

impl Message {
    /// An error of the API.
    pub(super) fn problem(status: u16, code: &str, detail: &str) -> Self {
        let body = json!({"type": code, "status": status, "title": code, "detail": detail, "remedy": null});
        Self {
            start: format!("{status} Error"),
            headers: vec![("content-type".into(), "application/problem+json".into())],
            body: body.to_string().into_bytes(),
        }
    }

    /// A document of the API.
    pub(super) fn json(document: &serde_json::Value) -> Self {
        let headers = vec![("content-type".into(), "application/json".into())];
        Self { start: "200 OK".to_owned(), headers, body: document.to_string().into_bytes() }
    }

    pub(super) fn read_head(from: &mut impl BufRead) -> Result<Self> {
        let first = line(from)?;
        let start = Vec::from_iter(first.split(' ').filter(|word| !word.starts_with("HTTP/"))).join(" ");
        let mut headers = Vec::new();
        while let Some((name, value)) = line(from)?.split_once(':') {
            headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
        Ok(Self { start, headers, body: Vec::new() })
    }

    pub(super) fn read_body(&mut self, from: &mut impl BufRead) -> Result<()> {
        if self.header("transfer-encoding").is_none() {
            self.body = vec![0; self.header("content-length").unwrap_or("0").parse()?];
            return Ok(from.read_exact(&mut self.body)?);
        }
        loop {
            let size = u64::from_str_radix(&line(from)?, 16).context("a chunk has no size")?;
            from.by_ref().take(size).read_to_end(&mut self.body)?;
            line(from)?;
            if size == 0 {
                return Ok(());
            }
        }
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn remove_header(&mut self, name: &str) {
        self.headers.retain(|(known, _)| known != name);
    }

    fn encode(&self, first_line: &str, last_headers: &str) -> Vec<u8> {
        let kept = self.headers.iter().filter(|(name, _)| !PER_CONNECTION.contains(&name.as_str()));
        let headers: String = kept.flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect();
        [format!("{first_line}\r\n{headers}{last_headers}\r\n\r\n").as_bytes(), &self.body].concat()
    }

    pub(super) fn as_request(&self) -> Vec<u8> {
        let last = format!("connection: close\r\ncontent-length: {}", self.body.len());
        self.encode(&format!("{} HTTP/1.1", self.start), &last)
    }

    pub(super) fn as_answer(&self) -> Vec<u8> {
        self.encode(&format!("HTTP/1.1 {}", self.start), &format!("content-length: {}", self.body.len()))
    }

    /// The head of an answer whose chunks are copied as they arrive.
    pub(super) fn as_stream(&self) -> Vec<u8> {
        self.encode(&format!("HTTP/1.1 {}", self.start), "connection: close\r\ntransfer-encoding: chunked")
    }
}

/// Forwards a request for another protocol, such as a relay's link, and copies bytes both ways until one side closes.
pub(super) fn splice(client: &mut Connection, request: &Message, mut door: Connection) -> Result<()> {
    let (mut to_client, mut to_door) = (client.get_ref().duplicate()?, door.get_ref().duplicate()?);
    to_door.write_all(&request.encode(&format!("{} HTTP/1.1", request.start), "connection: upgrade"))?;
    std::thread::spawn(move || io::copy(&mut door, &mut to_client).and(to_client.close()));
    Ok(io::copy(client, &mut to_door).and(to_door.close())?)
}
