//! `qb backup volumes list`, and the wait for a backup of volumes.

use std::time::Duration;

use qb_model::action::Standing;
use qb_model::{Digest, Name};
use qb_portal::view::NodeVolumesView;

use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::out::paint::Tone;
use crate::text::{clean, names, plural};

/// How long a command waits for a node, which reports no progress meanwhile.
pub(super) const WAIT: Duration = Duration::from_secs(6 * 3_600);
pub(super) const LIST: &str = "qb backup volumes list";

/// What a node has not backed up.
fn problems(node: &NodeVolumesView) -> Vec<String> {
    let volumes =
        node.volumes.iter().filter_map(|it| Some(format!("{}: {}", it.claim, it.problem.as_ref()?)));
    let of_node = node.problems.iter().map(|why| format!("{}: {why}", node.host));
    of_node.chain(volumes).map(|line| clean(&line)).collect()
}

/// Waits until each node of a cluster has finished a backup that follows an intent. Fails unless all volumes have one.
pub(super) async fn await_backup(
    session: &mut Session<'_>,
    cluster: &Name,
    intent: &str,
) -> Result<(), CliError> {
    if session.ctx.globals.no_wait {
        return Ok(());
    }
    let nodes = async |session: &Session<'_>| {
        let mut nodes = session.api.volume_backups().await?.nodes;
        nodes.retain(|node| node.cluster == cluster.as_str());
        Ok::<_, CliError>(nodes)
    };
    until_done(session, WAIT, LIST, async |session: &Session<'_>| {
        let mut busy = nodes(session).await?;
        // A node that cannot be asked has a problem, and no backup.
        busy.retain(|node| {
            !node.follows.iter().any(|it| it == intent) && (node.taken.is_some() || node.problems.is_empty())
        });
        let hosts = Vec::from_iter(busy.iter().map(|node| node.host.as_str()));
        let line = (!hosts.is_empty()).then(|| format!("Backing up the volumes of {}.", names(&hosts)));
        Ok((Vec::from_iter(line), hosts.is_empty()))
    })
    .await?;
    let nodes = nodes(session).await?;
    let failed = Vec::from_iter(nodes.iter().flat_map(problems));
    if !failed.is_empty() {
        failed.iter().for_each(|line| session.ctx.out.print_err(line));
        return Err(CliError::failed(format!(
            "Not all volumes of {cluster} were backed up; the nodes keep trying."
        ))
        .remedy(LIST));
    }
    let count = nodes.iter().map(|node| node.volumes.len()).sum();
    session.ctx.out.hint(&format!("Backed up {} of {cluster}.", plural(count, "volume")));
    Ok(())
}

/// After `qb cluster backup`: waits for the volumes too, if they are backed up.
pub(in crate::cmd) async fn await_requested(
    session: &mut Session<'_>,
    cluster: &Name,
    intent: Digest,
) -> Result<(), CliError> {
    let site = session.verified().await?;
    let is_enabled = site
        .standing()
        .any(|(it, _)| matches!(it, Standing::VolumeBackups(it) if it.enabled && it.cluster == *cluster));
    if is_enabled { await_backup(session, cluster, &intent.to_string()).await } else { Ok(()) }
}

pub(super) async fn run(session: &Session<'_>, cluster: Option<&Name>) -> Result<(), CliError> {
    let (mut view, out) = (session.api.volume_backups().await?, &session.ctx.out);
    let is_asked = |name: &str| cluster.is_none_or(|cluster| cluster.as_str() == name);
    view.enabled.retain(|name| is_asked(name));
    view.nodes.retain(|node| is_asked(&node.cluster));
    view.repositories.retain(|repository| repository.cluster.is_empty() || is_asked(&repository.cluster));
    if out.documents() {
        return out.document(&view);
    }
    let (mut lines, clock) = (Vec::new(), out.clock());
    let mut add = |tone, text: String| lines.push(format!("{} {}", out.paint.marked(tone), clean(&text)));
    for node in &view.nodes {
        let (of, host) = (&node.cluster, &node.host);
        for volume in &node.volumes {
            let copies =
                volume.copies.iter().map(|copy| format!("{} ago at {}", clock.ago(copy.taken), copy.place));
            let copies = Vec::from_iter(copies).join(", ");
            match (&volume.problem, copies.is_empty()) {
                (Some(why), true) => add(Tone::Broken, format!("{of} {}  no backup: {why}", volume.claim)),
                (Some(why), false) => {
                    add(Tone::Broken, format!("{of} {} on {host}  {copies}; {why}", volume.claim));
                }
                (None, _) => add(Tone::Good, format!("{of} {} on {host}  {copies}", volume.claim)),
            }
        }
        for why in node.problems.iter().chain(node.restore.iter().flat_map(|restore| &restore.errors)) {
            add(Tone::Broken, format!("{of} {host}  {why}"));
        }
        if node.restore.as_ref().is_some_and(|restore| !restore.is_done) {
            add(Tone::Unknown, format!("{of} {host}  is restoring volumes"));
        } else if let Some(since) = node.running_since {
            add(Tone::Unknown, format!("{of} {host}  began a backup {} ago", clock.ago(since)));
        }
    }
    view.unknown.iter().for_each(|why| add(Tone::Unknown, why.clone()));
    lines.extend((!view.repositories.is_empty()).then(|| "\nRepositories".to_owned()));
    for repository in &view.repositories {
        let host = if repository.host.is_empty() { "an unknown machine" } else { &repository.host };
        lines.push(format!(
            "  {}",
            clean(&format!("{}  of {host}, at {}", repository.name, repository.places.join(", ")))
        ));
    }
    if !lines.is_empty() {
        out.print(&lines.join("\n"))?;
    }
    let clusters = session.api.clusters().await?;
    for name in clusters
        .iter()
        .map(|it| it.name.as_str())
        .filter(|it| is_asked(it) && view.enabled.iter().all(|on| on != it))
    {
        out.hint(&format!("The volumes of {name} are not backed up.  Next: qb backup volumes enable {name}"));
    }
    Ok(())
}
