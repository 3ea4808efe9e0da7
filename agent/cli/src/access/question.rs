//! Asks a node a signed question, through a tunnel that ends at that very node.

use qb_link::LinkError;
use qb_link::noise::{NoiseStream, StaticKey};
use qb_link::tunnel::{Ask, ClientEnd, dial};
use qb_model::document::{Document as _, Grant, GrantScope, GrantTarget};
use qb_model::limits::GRANT_MS;
use qb_model::question::{Question, Reply, tunnel_name};
use qb_model::{Digest, NodeId, Nonce16, PublicKey};
use qb_portal::paths;
use qb_portal::view::NodeView;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::random::random;
use crate::text::now;

/// Most bytes of a reply.
const REPLY_BYTES: u64 = 2 << 20;
/// How long a reply may take: more than the node gives its own programs.
const WAIT_LIMIT: std::time::Duration = std::time::Duration::from_secs(90);

/// An encrypted stream to a node's agent.
pub type Tunnel = NoiseStream<Box<dyn qb_portal::tunnel::Duplex>>;

/// The replies to a question.
pub struct Replies(BufReader<Tunnel>);

pub(super) fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::unreachable(sentence(&format!("The tunnel failed: {error}"))).remedy("qb doctor")
}

impl Replies {
    /// The next reply; none after the last one.
    ///
    /// # Errors
    /// The tunnel breaks or stays silent.
    pub async fn next(&mut self) -> Result<Option<Reply>, CliError> {
        let (mut line, mut limited) = (Vec::new(), (&mut self.0).take(REPLY_BYTES));
        match tokio::time::timeout(WAIT_LIMIT, limited.read_until(b'\n', &mut line))
            .await
            .map_err(failed)?
            .map_err(failed)?
        {
            0 => Ok(None),
            _ => serde_json::from_slice(&line).map(Some).map_err(|_| failed("a reply is truncated")),
        }
    }
}

/// Signs a grant for one question, and opens its tunnel.
///
/// # Errors
/// The key cannot be decrypted, the node cannot be reached or refuses, or another one answers.
pub async fn ask(
    session: &mut Session<'_>,
    node: &NodeView,
    question: &Question,
) -> Result<Replies, CliError> {
    let request = serde_json::to_vec(question).map_err(failed)?;
    let target = GrantTarget::Question(Digest(Sha256::digest(&request).into()));
    Ok(Replies(BufReader::new(open(session, node, target, request).await?)))
}

/// Signs a grant with this target, and opens a tunnel that ends at this very node.
///
/// # Errors
/// See [`ask`].
pub async fn open(
    session: &mut Session<'_>,
    node: &NodeView,
    target: GrantTarget,
    request: Vec<u8>,
) -> Result<Tunnel, CliError> {
    let is_proven = session.roster().await?.contains(&node.id);
    let name = tunnel_name(&node.id).map_err(failed)?;
    let (noise, site) = (StaticKey::generate().map_err(failed)?, session.site.config.id);
    let key = session.key()?;
    let issued_ms = now();
    let grant = Grant {
        v: 1,
        site,
        scope: GrantScope::Node(node.id),
        target,
        admin_key: key.public,
        client_key: PublicKey(noise.public()),
        issued_ms,
        expires_ms: issued_ms.plus(GRANT_MS),
        nonce: Nonce16(random::<16>()?),
    };
    let ask = Ask { grant: key.sign(grant.sign(&[]))?.to_bytes(), request };
    let io = session.api.client.tunnel(&paths::tunnel(&site.to_string(), name.as_str())).await?;
    let known = |end: &NodeId| is_proven && *end == node.id;
    match dial(io, &ClientEnd { noise: &noise, site, cluster: &name, known: &known }, &ask).await {
        Ok((stream, ..)) => Ok(stream),
        Err(LinkError::Turned { code, .. }) if code == "malformed" && target == GrantTarget::ShellTunnel => {
            Err(CliError::refused(format!("The agent of {} is too old for shells.", node.name))
                .remedy("qb agent list"))
        }
        Err(LinkError::Turned { code, text }) => Err(CliError::refused(format!("Refused: {text} ({code})."))),
        Err(LinkError::Mismatch { remedy, .. }) => {
            Err(CliError::refused(format!("The tunnel cannot be trusted: it does not end at {}.", node.name))
                .remedy(remedy))
        }
        Err(other) => Err(failed(other)),
    }
}
