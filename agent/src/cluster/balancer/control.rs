//! The protocol between the agent and the balancer's own service: lines of JSON on a unix socket.
//!
//! The agent sends [`Backends`](super::Backends) and the service sends [`Report`]. The two can be of different releases
//! for a long time, so readers ignore unknown fields and skip lines that they cannot parse.

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::View;

/// What the service tells the agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Report {
    /// Its state: at first, and after each change.
    View(View),
    /// An event for the site.
    Event(String),
}

/// One end of a connection.
pub(super) struct Control {
    lines: Lines<BufReader<OwnedReadHalf>>,
    writer: OwnedWriteHalf,
}

impl Control {
    pub(super) fn new(stream: UnixStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self { lines: BufReader::new(reader).lines(), writer }
    }

    /// Sends one message.
    ///
    /// # Errors
    /// The other end has closed the connection.
    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.writer.write_all(&line).await
    }

    /// The next message that this release can read. No message is lost if the call is cancelled.
    ///
    /// # Errors
    /// The other end has closed the connection.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        while let Some(line) = self.lines.next_line().await? {
            match serde_json::from_str(&line) {
                Ok(message) => return Ok(message),
                Err(error) => tracing::warn!("skipped a message between agent and balancer: {error}"),
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}
