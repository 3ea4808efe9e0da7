//! Answers an operator's question inside a tunnel, with a line of JSON for each [`Reply`].

use std::io;
use std::time::Duration;

use qb_exec::QuestionRequest;
use qb_link::tunnel::Ask;
use qb_model::assignment::NodeResult;
use qb_model::grant::{AccessRecord, Granted};
use qb_model::limits::GRANT_MS;
use qb_model::question::{Question, Reply};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::time::Instant;

use super::{AdminTunnel, TUNNELS_ADMIN, Tunnels};
use crate::cluster::grounds;
use crate::context::node::Node;

/// Pause between two checks of a log that somebody follows.
const PAUSE: Duration = Duration::from_secs(1);
/// How long one tunnel follows a log. That leaves the grant a margin for clocks that differ; `qb` signs the next one.
const FOLLOW: Duration = Duration::from_millis(GRANT_MS / 2);

/// Reads the question of a grant, and counts its tunnel until the second result is dropped.
///
/// # Errors
/// The admin may not ask it, or has too many tunnels.
pub(super) fn admit<'a>(
    tunnels: &'a Tunnels,
    granted: &Granted,
    bytes: &[u8],
) -> Result<(Question, AdminTunnel<'a>), String> {
    let question = granted.question(bytes)?;
    let counted = tunnels.count_tunnel(granted.admin());
    Ok((
        question,
        counted.ok_or_else(|| {
            format!("{} has {TUNNELS_ADMIN} open tunnels at this node: close one", granted.admin())
        })?,
    ))
}

/// Has the audit record a question. That does not wait for a leader, since logs are needed most when there is none. Only
/// the first question at a site of feature level 1 does: its record raises the level.
///
/// # Errors
/// The level cannot rise.
pub(super) async fn record(tunnels: &Tunnels, asked: AccessRecord) -> Result<(), String> {
    if tunnels.node.site().feature_level() < 2 {
        let recorded = tunnels.commands.submit(None, &NodeResult::Access(vec![asked])).await;
        return recorded.map_err(|why| format!("cannot record the request in the audit log: {why}"));
    }
    super::records::record(tunnels, asked);
    Ok(())
}

async fn ask_executor(node: &Node, ask: &Ask, after_us: u64) -> Result<Reply, String> {
    let exec = node.exec.get().and_then(|exec| exec.remote());
    let exec = exec.ok_or("logs and checks need the packaged executor: install qb-agent")?;
    let own = node.seal_record().ok_or("its executor is not up yet: try again in a moment")?;
    let (grant, question) = (ask.grant.clone(), ask.request.clone());
    let request =
        QuestionRequest { grant, question, after_us, grounds: grounds::of_trust(&node.site()), own };
    exec.answer_question(request).await.map_err(|error| error.to_string())
}

/// Sends the answer, and for a log that is followed one more each second. Empty ones show whether `qb` is still there.
///
/// # Errors
/// The tunnel is closed.
pub(super) async fn reply(
    node: &Node,
    question: &Question,
    ask: Ask,
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let (follows, begun, mut after_us) =
        (matches!(question, Question::Logs(logs) if logs.follow), Instant::now(), 0);
    loop {
        let reply = ask_executor(node, &ask, after_us)
            .await
            .unwrap_or_else(|why| Reply { error: Some(why), ..Reply::default() });
        let mut line = serde_json::to_vec(&reply)?;
        line.push(b'\n');
        to.write_all(&line).await?;
        to.flush().await?;
        if !follows || reply.error.is_some() || begun.elapsed() > FOLLOW {
            return Ok(());
        }
        after_us = reply.newest_us.max(1);
        tokio::time::sleep(PAUSE).await;
    }
}
