//! Orders that recover a site from the loss of voters, state or keys.

use crate::orders::registry::prelude::*;

orders! {
    /// Replaces the recovery keys: at once where the site has none, else 72 h later. Until then the old ones stand, and
    /// may replace the owners.
    "recovery.set" => RecoverySet {
        /// The new ones; null for none.
        #[serde(deserialize_with = "required_nullable")]
        recovery: Option<Recovery>,
    }
    rights: TRUST,
    example: {"recovery": {"keys": [example_key(200), example_key(201)], "threshold": 2}},
    sentence: |_| keys_sentence(recovery.as_ref()),
    validate: recovery.iter().try_for_each(validate::recovery),
    trust: |trust, with| trust.recovery_set(recovery.as_ref(), with.log_time, with.elsewhere).map(|()| None),

    /// Continues without a majority of the voters: one member starts a new epoch from its log.
    "site.recover" => SiteRecover {
        /// The epoch that begins: above every one that a survivor knows.
        epoch: u64 = range(1, EPOCHS as usize),
        /// The member that carries the site on: the one whose log reaches furthest.
        node: NodeId,
        /// The reachable members, including `node`.
        survivors: Vec<Survivor> = set(1, SURVIVORS),
        /// The unreachable voters. They return as followers.
        fenced: Vec<NodeId> = set(0, VOTERS),
        /// Whether voters that were heard in the last minute are given up as well.
        force: bool,
    }
    rights: TRUST,
    example: {
        "epoch": 1, "fenced": [example_key(103), example_key(102)], "force": false, "node": example_key(101),
        "survivors": [{"index": 812, "node": example_key(101), "term": 3}]
    },
    sentence: |names| recovery_sentence(node, survivors, fenced, *force, names),
    validate: check_survivors(node, survivors, fenced),
    trust: |_, _| Ok(None),

    /// Restores the site from a backup: one node starts a new epoch from it.
    "site.restore" => SiteRestore {
        /// The epoch that begins.
        epoch: u64 = range(1, EPOCHS as usize),
        /// The node that begins it. One that is not in the backup is let in by this.
        node: NodeId,
        /// Its host name.
        host: HostName,
        /// SHA-256 of the backup's state.
        backup: Digest,
        /// Whether members that hold a state of their own are overruled.
        force: bool,
    }
    rights: TRUST.cited(),
    example: {"backup": example_digest(12), "epoch": 1, "force": true, "host": "n101", "node": example_key(101)},
    sentence: |_| restore_sentence(host, backup, *force),
    trust: |_, _| Ok(None),

    /// Lets a restored site change its machines again, after an owner has reviewed it.
    "site.resume" => SiteResume {
        /// The epoch that the restore began.
        epoch: u64 = range(1, EPOCHS as usize),
    }
    rights: OWNERS,
    example: {"epoch": 1},
    sentence: "let the restored site change its machines again",
    validate: ensure(*epoch > 0, "epoch", "is 0: this site was not restored, so there is nothing to resume"),
    apply: |site, _| site.resume(*epoch),
}

payload! {
    /// Keys that may replace the owners.
    pub struct Recovery {
        /// How many of them must sign.
        threshold: u8 = range(1, RECOVERY_KEYS),
        /// The keys.
        keys: Vec<PublicKey> = set(1, RECOVERY_KEYS),
    }

    /// A member that answered when a recovery was signed, and where its log ended.
    #[derive(Copy)]
    pub struct Survivor {
        /// The node.
        node: NodeId,
        /// Term of its last entry.
        term: u64,
        /// Index of its last entry.
        index: u64,
    }
}

fn check_survivors(node: &NodeId, survivors: &[Survivor], fenced: &[NodeId]) -> Result<(), ValueError> {
    let survives = |node: &NodeId| survivors.iter().any(|survivor| survivor.node == *node);
    ensure(survives(node), "node", "is not among the survivors")?;
    ensure(!fenced.iter().any(survives), "fenced", "names a survivor")
}

fn keys_sentence(new: Option<&Recovery>) -> String {
    let Some(new) = new else { return "remove the recovery keys".to_owned() };
    let keys = shortened(new.keys.iter().map(|key| fingerprint(&key.0)).collect());
    format!("set the recovery keys to {keys}, of which {} must sign", new.threshold)
}

fn recovery_sentence(node: &NodeId, all: &[Survivor], lost: &[NodeId], force: bool, names: Names) -> String {
    let last = all.iter().find(|s| s.node == *node).map_or(0, |s| s.index);
    let without = match lost {
        [] => String::new(),
        _ => format!(" without {}; what only they have in their logs is lost", names.hosts(lost)),
    };
    let force = if force { "; some of them may still be running" } else { "" };
    format!("continue the site from the log of {} up to entry {last}{without}{force}", names.host(node))
}

fn restore_sentence(host: &HostName, backup: &Digest, force: bool) -> String {
    let force = if force { ", also where members still have a state" } else { "" };
    format!("restore the site from backup {} on {host}; later changes are lost{force}", backup.short())
}
