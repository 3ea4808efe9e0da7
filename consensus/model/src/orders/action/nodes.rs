//! Orders that add nodes to the site, rename them and revoke them.

use crate::orders::registry::prelude::*;

orders! {
    /// Starts the site's Raft group on these nodes. A founder signs it, with the site's id as the anchor.
    "site.found" => SiteFound {
        /// The founding nodes. One is recommended: further voters are added automatically.
        nodes: Vec<AuthorizedNode> = set(1, FOUNDING_NODES),
    }
    rights: OPERATOR.by_owner().cited(),
    example: {"nodes": [{"host": "host-101.plant", "knock": example_digest(101), "node": example_key(101)}]},
    sentence: |_| format!("start the site on {}", hosts(nodes)),
    apply: |_, _| Err(Reason::AlreadyFounded {}),

    /// Adds waiting nodes to the pool. The policy decides whether they may become voters.
    "node.authorize" => NodeAuthorize {
        /// The nodes.
        nodes: Vec<AuthorizedNode> = set(1, ACTION_NODES),
    }
    rights: OPERATOR.browser().cited(),
    example: {"nodes": [{"host": "host-102.plant", "knock": example_digest(102), "node": example_key(102)}]},
    sentence: |_| format!("authorize {}", hosts(nodes)),
    apply: |site, intent| site.authorize_nodes(nodes, intent),

    /// Ends a node's membership permanently.
    "node.revoke" => NodeRevoke {
        /// The node.
        node: NodeId,
        /// What the node does when it learns of the revocation.
        then: RevokeMode,
    }
    rights: OPERATOR.removal().urgent().cited(),
    disrupts: [Operation::Detach],
    example: {"node": example_key(101), "then": "wipe"},
    sentence: |names| revocation(&names.host(node), *then),
    apply: |site, intent| site.revoke(node, *then, intent.cites),

    /// Gives a node of the pool another name.
    "node.rename" => NodeRename {
        /// The node.
        node: NodeId,
        /// The new name, which no other node may have.
        name: HostName,
    }
    rights: OPERATOR.since(2),
    example: {"name": "rack-7", "node": example_key(101)},
    sentence: |names| renaming(node, name, names),
    apply: |site, _| site.rename(node, name),
}

payload! {
    /// A node named by an authorization.
    pub struct AuthorizedNode {
        /// The node's key.
        node: NodeId,
        /// The host name shown to the admin.
        host: HostName,
        /// Digest of the signed join request, or all zeros if the signer has not verified one. It has no effect.
        knock: Digest,
    }

    /// What a revoked node does when it learns of it.
    #[serde(rename_all = "kebab-case")]
    pub enum RevokeMode {
        /// Keeps its workloads and takes no more orders.
        Isolate,
        /// Tears its cluster role down and deletes keys and state.
        Wipe,
    }
}

fn hosts(nodes: &[AuthorizedNode]) -> String {
    crate::orders::sentence::sorted(nodes.iter().map(|node| node.host.to_string()).collect())
}

fn revocation(host: &str, mode: RevokeMode) -> String {
    match mode {
        RevokeMode::Isolate => format!("revoke {host} permanently"),
        RevokeMode::Wipe => format!("revoke {host} permanently and delete its agent's keys and state"),
    }
}

fn renaming(node: &NodeId, name: &HostName, names: Names<'_>) -> String {
    // Once the node is renamed, its new name is the only one that is known.
    let before = Some(names.host(node)).filter(|host| host != name.as_str());
    format!("rename {} to {name}", before.unwrap_or_else(|| fingerprint(&node.0)))
}
