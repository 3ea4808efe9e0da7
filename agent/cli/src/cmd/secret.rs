//! Seals a secret to machines of the site.

use qb_model::NodeId;
use qb_model::standing::Holder;

use super::node::find::find;
use crate::context::session::Session;
use crate::error::CliError;
use crate::sentence::Hosts;

/// Seals the secret for an address to the named machines, or to the voters. Returns them with their names.
///
/// # Errors
/// A name means no machine, or the signed log does not prove one: a relay could name a key of its own.
pub(super) async fn seal(
    session: &Session<'_>,
    to: &[String],
    address: &str,
    secret: &str,
) -> Result<(Vec<Holder>, Hosts), CliError> {
    let hosts: Hosts = if to.is_empty() {
        session.api.site().await?.voters.into_iter().map(|voter| (voter.node, voter.host)).collect()
    } else {
        let nodes = session.api.nodes().await?;
        to.iter()
            .map(|name| find(&nodes, name.trim()).map(|node| (node.id, node.name.clone())))
            .collect::<Result<_, _>>()?
    };
    let proven = session.roster().await?;
    if let Some((_, host)) = hosts.iter().find(|(node, _)| !proven.contains(node)) {
        return Err(CliError::refused(format!(
            "The site's signed log does not prove that {host} is a member."
        ))
        .remedy("name other machines with --from; to check this door: qb site verify"));
    }
    let seal = |node: &NodeId| {
        qb_backup::seal_secret(session.site.config.id, address, *node, secret)
            .map_err(|e| CliError::failed(e.to_string()))
    };
    Ok((hosts.keys().map(seal).collect::<Result<_, _>>()?, hosts))
}

/// Seals the secret to the relays that the signed log names, too.
///
/// # Errors
/// The site trusts none.
pub(super) async fn seal_to_relays(
    session: &Session<'_>,
    address: &str,
    secret: &str,
    (holders, hosts): (&mut Vec<Holder>, &mut Hosts),
) -> Result<(), CliError> {
    let trust = crate::proof::audit::trust_state(session).await?;
    if trust.relays().is_empty() {
        return Err(
            CliError::usage("The site trusts no relay.").remedy("leave out --relay, or: qb relay add URL")
        );
    }
    for relay in trust.relays().keys().map(|key| NodeId(key.0)) {
        let sealed = qb_backup::seal_secret(session.site.config.id, address, relay, secret);
        holders.push(sealed.map_err(|e| CliError::failed(e.to_string()))?);
        hosts.insert(relay, format!("relay-{}", qb_model::words::fingerprint(&relay.0)).parse()?);
    }
    holders.sort_by_key(|holder| holder.node);
    Ok(())
}
