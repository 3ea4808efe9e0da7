//! A client of ssh-agent (draft-miller-ssh-agent): it lists keys and requests signatures.

use std::io::{self, Read as _, Write as _};
use std::sync::mpsc;
use std::time::Duration;

use crate::error::Error;
use crate::openssh::{Reader, string};

/// The variable with the agent's address.
pub const VARIABLE: &str = "SSH_AUTH_SOCK";
/// Where OpenSSH for Windows listens.
const WINDOWS_PIPE: &str = r"\\.\pipe\openssh-ssh-agent";
const START: &str = "start ssh-agent, and load the key with ssh-add";

const FAILURE: u8 = 5;
const REQUEST_IDENTITIES: u8 = 11;
const IDENTITIES_ANSWER: u8 = 12;
const SIGN_REQUEST: u8 = 13;
const SIGN_RESPONSE: u8 = 14;

/// The longest reply in bytes.
const REPLY_BYTES: u32 = 256 * 1024;
/// How long a reply may take, including a touch or a PIN. A login that took much longer would have expired.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The ssh-agent of this shell. Each request has a connection of its own.
#[derive(Debug, Clone)]
pub struct Agent {
    address: Option<String>,
}

/// A key in the agent, of any type.
#[derive(Debug)]
pub struct Identity {
    /// The public key in the wire encoding.
    pub blob: Vec<u8>,
    /// Its comment, not escaped.
    pub comment: String,
}

impl Agent {
    /// The agent at the value of [`VARIABLE`].
    pub fn at(address: Option<String>) -> Self {
        let default = cfg!(windows).then(|| WINDOWS_PIPE.to_owned());
        Self { address: address.filter(|address| !address.is_empty()).or(default) }
    }

    /// The agent's keys. A locked agent lists none.
    ///
    /// # Errors
    /// The agent cannot be reached, or its reply is invalid.
    pub fn identities(&self) -> Result<Vec<Identity>, Error> {
        let Some(reply) = self.request(&[REQUEST_IDENTITIES], IDENTITIES_ANSWER)? else {
            return Ok(Vec::new());
        };
        let mut reader = Reader(&reply);
        let count = reader.number().ok_or_else(invalid_reply)?;
        let next = |_| {
            let (blob, comment) = (reader.string()?.to_vec(), reader.string()?);
            Some(Identity { blob, comment: String::from_utf8_lossy(comment).into_owned() })
        };
        (0..count).map(next).collect::<Option<_>>().ok_or_else(invalid_reply)
    }

    /// The signature of `data` in the wire encoding; `None` if the agent refuses, for which it gives no reason.
    pub(super) fn sign(&self, key: &[u8], data: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let no_flags = vec![0; 4];
        let request = [vec![SIGN_REQUEST], string(key), string(data), no_flags].concat();
        let Some(reply) = self.request(&request, SIGN_RESPONSE)? else { return Ok(None) };
        Ok(Some(Reader(&reply).string().ok_or_else(invalid_reply)?.to_vec()))
    }

    /// The content of the reply with type `expected`; `None` if the agent refuses.
    fn request(&self, message: &[u8], expected: u8) -> Result<Option<Vec<u8>>, Error> {
        let address = self.address.as_ref().ok_or_else(|| {
            Error::refused(format!("Cannot find ssh-agent, because {VARIABLE} is not set.")).remedy(START)
        })?;
        let failed = |e: io::Error| {
            Error::refused(format!("Cannot use the ssh-agent at {address}: {e}.")).remedy(START)
        };
        let (sender, receiver) = mpsc::sync_channel(1);
        let (to, frame) = (address.clone(), string(message));
        // Named pipes have no read timeout, so another thread waits.
        std::thread::Builder::new().spawn(move || sender.send(exchange(&to, &frame))).map_err(failed)?;
        let reply = receiver.recv_timeout(TIMEOUT).map_err(|_| {
            Error::refused(format!("The ssh-agent did not answer within {} s.", TIMEOUT.as_secs()))
                .remedy("check whether it waits for a touch, a PIN or a confirmation, and try again")
        })?;
        match reply.map_err(failed)?.as_slice() {
            [FAILURE, ..] => Ok(None),
            [kind, content @ ..] if *kind == expected => Ok(Some(content.to_vec())),
            _ => Err(invalid_reply()),
        }
    }
}

fn invalid_reply() -> Error {
    Error::refused("The reply of ssh-agent is not valid.")
        .remedy(format!("check {VARIABLE}, and try: ssh-add -l"))
}

fn exchange(address: &str, frame: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = connect(address)?;
    stream.write_all(frame)?;
    let closed = |_| io::Error::other("it closed the connection");
    let mut length = [0; 4];
    stream.read_exact(&mut length).map_err(closed)?;
    let length = u32::from_be_bytes(length);
    if length > REPLY_BYTES {
        return Err(io::Error::other("its reply is too long"));
    }
    let mut reply = vec![0; length as usize];
    stream.read_exact(&mut reply).map_err(closed)?;
    Ok(reply)
}

#[cfg(unix)]
fn connect(address: &str) -> io::Result<std::os::unix::net::UnixStream> {
    std::os::unix::net::UnixStream::connect(address)
}

#[cfg(windows)]
fn connect(address: &str) -> io::Result<std::fs::File> {
    // An ordinary file would be overwritten with the request.
    if !address.replace('/', "\\").starts_with(r"\\.\pipe\") {
        return Err(io::Error::other("only named pipes are supported on Windows"));
    }
    std::fs::OpenOptions::new().read(true).write(true).open(address)
}
