//! A door: an endpoint that serves the API of a site. Agents and relays are doors.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

/// The unix socket of an agent on this computer.
pub const LOCAL: &str = "/run/qb/agent/agent.sock";

/// `unix:/path`, `https://ip:port` or `relay:https://host`. An agent proves its key, so it is reached by address; a
/// relay is reached by name, and its certificate must be valid for that name. The prefix `relay:` tells the two
/// apart.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
pub enum Door {
    /// The socket of an agent on this computer.
    #[display("unix:{}", _0.display())]
    Unix(PathBuf),
    /// An agent's address.
    #[display("https://{_0}")]
    Https(SocketAddr),
    /// A relay's address.
    #[display("relay:{_0}")]
    Relay(RelayUrl),
}

impl Door {
    /// The door of the agent on this computer.
    pub fn local() -> Self {
        Self::Unix(PathBuf::from(LOCAL))
    }

    /// The value of the header `Host`.
    pub fn authority(&self) -> String {
        match self {
            Self::Unix(_) => "localhost".to_owned(),
            Self::Https(address) => address.to_string(),
            Self::Relay(url) => url.authority(),
        }
    }

    /// The origin that a login is signed for: the address that was connected to, never one that the door sends.
    pub fn origin(&self) -> String {
        match self {
            Self::Unix(_) => self.to_string(),
            Self::Https(address) => format!("https://{address}"),
            Self::Relay(url) => url.to_string(),
        }
    }

    /// The relay's address, if the door is a relay.
    pub fn relay(&self) -> Option<&RelayUrl> {
        match self {
            Self::Relay(url) => Some(url),
            Self::Unix(_) | Self::Https(_) => None,
        }
    }
}

/// The address of a relay: `https://host[:port]`, or `http://` on this computer for development.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RelayUrl {
    tls: bool,
    host: String,
    port: u16,
}

impl RelayUrl {
    /// Whether the connection uses TLS.
    pub fn tls(&self) -> bool {
        self.tls
    }

    /// The host: a name, or an address without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Host and port as browsers write them: the default port is left out.
    pub fn authority(&self) -> String {
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        let usual = if self.tls { 443 } else { 80 };
        if self.port == usual { host } else { format!("{host}:{}", self.port) }
    }
}

impl fmt::Display for RelayUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.tls { "https" } else { "http" }, self.authority())
    }
}

/// A site's doors followed by further ones, without duplicates. An empty list stands for the agent on this computer.
pub fn with(doors: &[Door], more: &[Door]) -> Vec<Door> {
    let mut all = if doors.is_empty() { vec![Door::local()] } else { doors.to_vec() };
    for door in more {
        if !all.contains(door) {
            all.push(door.clone());
        }
    }
    all
}

impl FromStr for RelayUrl {
    type Err = DoorError;
    fn from_str(text: &str) -> Result<Self, DoorError> {
        let fail = |rule| DoorError { text: text.chars().take(80).collect(), rule };
        let lower = text.to_ascii_lowercase();
        let (tls, rest) = match (lower.strip_prefix("https://"), lower.strip_prefix("http://")) {
            (Some(rest), _) => (true, rest),
            (None, Some(rest)) => (false, rest),
            (None, None) => return Err(fail("give a relay as https://HOST or https://HOST:PORT")),
        };
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        let uri: hyper::http::uri::Authority =
            rest.parse().map_err(|_| fail("give a relay as https://HOST or https://HOST:PORT"))?;
        let bare = !uri.as_str().contains(['@', '/', '?', '#']) && !uri.host().is_empty();
        if !bare || (uri.as_str() != uri.host() && uri.port_u16().is_none_or(|port| port == 0)) {
            return Err(fail("a relay's address consists of host and port only"));
        }
        let host = uri.host().trim_matches(['[', ']']).to_owned();
        let local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        if !tls && !local {
            return Err(fail("use https://; http:// works for a relay on this computer only"));
        }
        Ok(Self { tls, port: uri.port_u16().unwrap_or(if tls { 443 } else { 80 }), host })
    }
}

qb_model::serde_as_text!(RelayUrl);

/// The text is not the address of a door.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid door {text:?}: {rule}")]
pub struct DoorError {
    text: String,
    rule: &'static str,
}

impl FromStr for Door {
    type Err = DoorError;
    fn from_str(text: &str) -> Result<Self, DoorError> {
        let fail = |rule| DoorError { text: text.chars().take(80).collect(), rule };
        if let Some(path) = text.strip_prefix("unix:") {
            let path = PathBuf::from(path);
            // A socket's address holds 108 bytes.
            if !path.has_root() || path.as_os_str().len() > 107 {
                return Err(fail("give unix: with an absolute path of at most 107 bytes"));
            }
            return Ok(Self::Unix(path));
        }
        if let Some(url) = text.strip_prefix("relay:") {
            return url.parse().map(Self::Relay);
        }
        if let Some(rest) = text.strip_prefix("https://") {
            let rest = rest.strip_suffix('/').unwrap_or(rest);
            let address = rest.parse().map_err(|_| {
                fail("give an agent's IP address and port, such as https://10.20.1.11:8443, or a relay as relay:https://HOST")
            })?;
            return Ok(Self::Https(address));
        }
        if text.starts_with("http://") {
            return Err(fail("use https://: without encryption, others could read what is sent"));
        }
        Err(fail("give unix:/path, https://IP:PORT or relay:https://HOST"))
    }
}

qb_model::serde_as_text!(Door);
