//! Sends a site's alerts to people: by mail, to chats and to pagers.
//!
//! | file | what |
//! |---|---|
//! | `ledger.rs` | what was sent on a channel, and what is due. Pure |
//! | `hours.rs` | the hours in which a channel sends |
//! | `message.rs` | a message, and its words. Pure |
//! | `forms.rs` | the requests that each kind of receiver wants. Pure |
//! | `refusals.rs` | what the answers of chats and pagers mean. Pure |
//! | `secret_file.rs` | finds a channel's secret in a file. Pure |
//! | `mail.rs`, `mail/address.rs`, `mail/smtp.rs`, `mail/oauth.rs` | mail: the message, its addresses, the protocol, and tokens of Microsoft and Google |
//! | `hook.rs` | the receivers that take HTTP |
//! | `answer.rs`, `tls.rs`, `error.rs` | one HTTP request; TLS for mail and syslog; why a try failed, or a file gives no secret |
//! | `authorization.rs` | the header that carries a token |
//! | `stream.rs` | alerts and audit for a SIEM: syslog, or JSON lines over HTTP |
//! | `remote_write.rs` | the remote write protocol of Prometheus |
//! | `post.rs` | the HTTP requests of the SIEM and of remote write |
//! | `metrics.rs` | the metrics of agent and relay, as text or as series. Pure |
//!
//! No error holds a secret, and no text of a machine is read as markup by a receiver.

mod answer;
mod authorization;
mod error;
#[cfg(test)]
mod fixtures;
mod forms;
mod hook;
mod hours;
mod ledger;
mod mail;
mod message;
mod metrics;
mod post;
mod refusals;
mod remote_write;
mod secret_file;
mod stream;
mod tls;
mod window;

use std::io;
use std::time::Duration;

use qb_model::standing::Channel;

pub use error::{SecretError, SendError};
pub use forms::Kind;
pub use hours::Hours;
pub use ledger::{Firing, Ledger, LedgerInput};
pub use message::{Message, Notice, Occasion};
pub use metrics::{FamilyWriter, Metrics};
pub use remote_write::{RemoteWrite, Series};
pub use secret_file::read_secret;
pub use stream::{Entry, Level, Stream};
pub use window::Window;

/// How long a server may take to answer.
const TIMEOUT: Duration = Duration::from_secs(20);

/// What sends on a channel.
pub struct Sender(Transport);

enum Transport {
    Mail(Box<mail::Mail>),
    Hook(hook::Hook),
}

impl Sender {
    /// Checks a channel's settings and its secret; nothing is connected to yet.
    ///
    /// # Errors
    /// What is wrong with them, and what would be right.
    pub fn open(channel: &Channel, secret: &str) -> io::Result<Self> {
        Hours::parse(&channel.hours)?;
        let kind = Kind::of(channel.kind.as_str())?;
        let url = qb_fetch::reqwest::Url::parse(&channel.url).map_err(|_| io::Error::other(kind.needs()))?;
        if !url.username().is_empty() || url.password().is_some() || url.query().is_some() {
            return Err(io::Error::other(
                "the URL is stored unencrypted and must not contain credentials or a query: give secrets with --secret-file",
            ));
        }
        Ok(Self(match kind {
            Kind::Mail => Transport::Mail(Box::new(mail::Mail::new(channel, &url, secret)?)),
            kind => Transport::Hook(hook::Hook::new(kind, channel, secret.trim())?),
        }))
    }

    /// The server that it asks for tokens, which the secret names. It is connected to besides the channel's own.
    pub fn token_server(&self) -> Option<&qb_fetch::reqwest::Url> {
        match &self.0 {
            Transport::Mail(mail) => mail.token_server(),
            Transport::Hook(_) => None,
        }
    }

    /// Sends a message, and waits until the server has accepted it.
    ///
    /// # Errors
    /// The server refuses, or does not answer in time.
    pub async fn send(self, message: &Message) -> Result<(), SendError> {
        match self.0 {
            Transport::Mail(mail) => mail.send(message).await,
            Transport::Hook(hook) => hook.send(message).await,
        }
    }
}
