//! What became of an intent, and why: the reasons are data, with a code, a sentence and a remedy.

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, Generation, IntentId, Millis, Name, NodeId, PublicKey, SiteId};
use crate::basics::limits::{REASON_BYTES, REMEDY_BYTES};
use crate::basics::words::span;
use crate::orders::action::KeyUse;
use crate::orders::action::{KeyClass, Role};
use crate::orders::intent::ObjectRef;
use crate::orders::sentence::role_word;

/// What became of a validly signed intent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Applied. The generation is that of the object it changed.
    Accepted {
        /// The object's generation afterwards.
        generation: Generation,
    },
    /// Waits for more admins to sign, or, with all signatures, [for its turn](Self::is_queued).
    Pending {
        /// Admins who signed.
        have: u8,
        /// Admins who must sign.
        need: u8,
    },
    /// Refused for good: it cannot be replayed when it would pass.
    Rejected(Reason),
    /// Seen before.
    Duplicate {
        /// What became of it the first time.
        first: Box<Outcome>,
        /// Where in the audit chain that is.
        index: u64,
    },
}

impl Outcome {
    /// The byte that enters the audit chain. 0 is for records that have no outcome.
    pub fn chain_code(&self) -> u8 {
        match self {
            Self::Accepted { .. } => 1,
            Self::Pending { .. } => 2,
            Self::Rejected(_) => 3,
            Self::Duplicate { .. } => 4,
        }
    }

    /// The generation that enters the audit chain: 0 unless accepted.
    pub fn generation(&self) -> Generation {
        match self {
            Self::Accepted { generation } => *generation,
            _ => Generation(0),
        }
    }

    /// Whether it has all its signatures, and waits in [a queue](crate::orders::queue).
    pub fn is_queued(&self) -> bool {
        matches!(self, Self::Pending { have, need } if have >= need)
    }

    /// Whether nothing can change it any more.
    pub fn is_final(&self) -> bool {
        !matches!(self, Self::Pending { .. })
    }
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $code:literal ($($text:tt)+) $name:ident { $($(#[$fdoc:meta])* $field:ident: $ty:ty),* $(,)? },)*) => {
        /// Why an intent was refused. Codes are stable; sentences are for people.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
        #[serde(rename_all = "snake_case")]
        pub enum Reason {
            $($(#[$doc])* #[error($($text)+)] $name { $($(#[$fdoc])* $field: $ty),* },)*
            /// A refusal with words of its own.
            #[error("{}", reworded(text))]
            Precondition {
                /// The code, in snake case.
                code: String,
                /// The sentence, with its values.
                text: String,
                /// What helps.
                remedy: Option<String>,
            },
        }

        impl Reason {
            /// The stable code.
            pub fn code(&self) -> &str {
                match self {
                    $(Self::$name { .. } => $code,)*
                    Self::Precondition { code, .. } => code,
                }
            }
        }
    };
}

/// Rejects an intent. The texts enter the replicated state, so they must not change once they are released.
pub(crate) fn refuse<T>(code: &str, text: impl Into<String>, remedy: impl Into<String>) -> Result<T, Reason> {
    Err(Reason::Precondition { code: code.into(), text: text.into(), remedy: Some(remedy.into()) })
}

/// What a busy cluster does while nodes join it. Wording is fixed: it is stored.
pub(crate) const ATTACHING: &str = "attaching nodes";
/// The same during an upgrade.
pub(crate) const UPGRADING: &str = "being upgraded";
/// The same during a restore.
pub(crate) const RESTORING: &str = "being restored";
/// The same during a rotation.
pub(crate) const ROTATING: &str = "rotating its certificate authorities";
/// The same while nodes leave it.
pub(crate) const DETACHING: &str = "detaching nodes";
/// The same while it is deleted.
pub(crate) const DELETING: &str = "being deleted";
/// The same while it is handed back.
pub(crate) const HANDING_BACK: &str = "being released";

/// How to wait for the order that keeps a cluster busy, and how to cancel it. `doing` is all that a rejection stores of it.
fn busy_remedy(cluster: &Name, doing: &str) -> String {
    let show = format!("qb cluster show {cluster}");
    match doing {
        ATTACHING => {
            format!("wait until they have joined: {show}; or take them out: qb cluster detach {cluster} NODE")
        }
        UPGRADING => format!(
            "wait until the upgrade has finished: {show}; or stop it before the next node: qb cluster halt {cluster}"
        ),
        ROTATING => format!(
            "a rotation cannot be cancelled, so wait until it has finished: {show}; to skip its pause: qb cluster rotate-ca {cluster} --set-pause 0m"
        ),
        RESTORING | DETACHING | DELETING | HANDING_BACK => {
            format!("that cannot be cancelled, so wait until it has finished: {show}")
        }
        _ => show,
    }
}

/// Phrases of stored rejections, and what is displayed instead. Replicas of all releases must store the same bytes.
const REWORDED: &[(&str, &str)] = &[
    ("a node that joins now would fit neither", "nodes cannot join during an unfinished upgrade"),
    ("bring the upgrade to its end", "finish the upgrade"),
    ("nodes of this site begin with", "this site requires"),
    ("control plane nodes survive no more than", "control plane nodes tolerate no more failures than"),
    ("a cluster never goes back", "a cluster cannot be downgraded"),
    ("lie versions that cannot be left out", "are minor versions, which cannot be skipped"),
    ("is of driver", "uses driver"),
    ("have a store", "have etcd"),
    ("has no Kubernetes inside", "does not run Kubernetes"),
    ("is no machine of", "is not a machine of"), // Wording is fixed: it is stored.
    ("is no admin of", "is not an admin of"),    // Wording is fixed: it is stored.
    ("which is no majority", "which is not a majority"), // Wording is fixed: it is stored.
    ("give it again", "repeat the command"),
    ("votes in the place of the one before", "has replaced the previous voter"),
    ("is nobody's any more", "has been removed"),
    ("for what is ordered", "for its state"),
    (" -n N --control-planes 1 (or 3, or 5)", " --help"),
    ("orders for maintenance stand already", "maintenance orders are already active"),
    ("writes no more than it must", "writes compact JSON"),
    ("which is all that a site takes", "which is the limit"),
    ("look at the site again, then sign anew", "check the site, then sign again"),
    ("has ended by the time", "has expired by the time"),
    ("the upgrade does not go on any more: it is already as ordered", "the upgrade is not running"),
    ("the intent is not held: it is already as ordered", "the intent is not held"),
    ("the site acts already: it is already as ordered", "the site is not waiting to be resumed"),
    ("the epoch that this began: it is already as ordered", "this epoch has already started"),
    (": it is already as ordered", ": nothing to change"),
];

fn reworded(stored: &str) -> String {
    REWORDED.iter().fold(stored.to_owned(), |text, (old, new)| text.replace(old, new))
}

/// An unfounded site has no time yet, so that every intent is early.
fn too_early(issued: Millis, site_time: Millis) -> String {
    if site_time == Millis(0) {
        return "the site is not founded yet".to_owned();
    }
    format!("the intent was issued {} ahead of the site's time", span(issued.since(site_time)))
}

reasons! {
    /// Signed for another site.
    "wrong_site" ("the intent is for another site: {site}") WrongSite { /** The site named. */ site: SiteId },
    /// Its time is over.
    "expired" ("the intent expired {} before the site's time", span(.log_time.since(*.expires)))
        Expired { /** When it ended. */ expires: Millis, /** Site time. */ log_time: Millis },
    /// Its time has not come.
    "not_yet_valid" ("{}", too_early(*.issued, *.log_time))
        NotYetValid { /** When it was issued. */ issued: Millis, /** Site time. */ log_time: Millis },
    /// Issued before a restore or a reset of time.
    "issued_floor" ("the intent was signed before the site was restored or its time was set back")
        IssuedFloor { /** When it was issued. */ issued: Millis, /** The floor. */ floor: Millis },
    /// Lives too short or too long.
    "lifetime" ("the intent is valid for {}, allowed are {} to {}", span(*.ms), span(*.min_ms), span(*.max_ms))
        Lifetime { /** Its life. */ ms: u64, /** Shortest. */ min_ms: u64, /** Longest. */ max_ms: u64 },
    /// Names a chain head that this site does not remember.
    "anchor_unknown" ("the intent names a head at index {index} that this site's audit chain does not have")
        AnchorUnknown { /** The index named. */ index: u64 },
    /// Names a chain head of long before it was issued.
    "anchor_too_old" ("the intent names a chain head that was {} old when it was signed, allowed are {}", span(*.age_ms), span(*.max_ms))
        AnchorTooOld { /** The index named. */ index: u64, /** Its age at issue. */ age_ms: u64, /** The policy. */ max_ms: u64 },
    /// Another intent of the same key has the same id.
    "id_reused" ("the same key signed another intent with the id {id}")
        IdReused { /** The id. */ id: IntentId, /** The other intent. */ first: Digest },
    /// Cancelled, possibly before it arrived.
    "cancelled" ("the intent was cancelled by {by}") Cancelled { /** Who cancelled it. */ by: Name },
    /// It waits for an intent that has no outcome.
    "after" ("the intent has to wait for {missing}, which has no outcome yet")
        After { /** The first one missing. */ missing: Digest },
    /// The author's role is too low.
    "role" ("admin {admin} is {}, the action needs the role {}", role_word(*.have), role_word(*.need))
        Role { /** The author. */ admin: Name, /** Their role. */ have: Role, /** The role needed. */ need: Role },
    /// No signing key's class may sign this.
    "key_class" ("a key of class {class:?} may not sign {action}")
        KeyClass { /** The action. */ action: String, /** The class. */ class: KeyClass },
    /// Too few owners with a lasting key would be left.
    "last_owner" ("{left} owners with a key that does not expire and is not in a browser would be left, {need} are needed")
        LastOwner { /** How many would be left. */ left: u32, /** How many are needed. */ need: u32 },
    /// The object changed since the signer looked.
    "stale_generation" ("{object} changed after the intent was prepared: it is at generation {actual}, the intent expects {expected}")
        StaleGeneration { /** The object. */ object: ObjectRef, /** As signed. */ expected: Generation, /** As it is. */ actual: Generation },
    /// The trust log went on, or never had this head.
    "stale_trust" ("admins, keys or policy changed after the intent was prepared: {hash} is not a recent head of the trust log")
        StaleTrust { /** The head named. */ hash: Digest },
    /// There is no such object.
    "unknown_object" ("{object} does not exist") UnknownObject { /** The object. */ object: ObjectRef },
    /// The form is wrong in a way that only the state shows.
    "malformed" ("the intent is malformed: {what}") Malformed { /** What is wrong. */ what: String },
    /// There is no such admin.
    "unknown_admin" ("there is no admin {admin}") UnknownAdmin { /** The admin. */ admin: Name },
    /// There is such an admin already.
    "exists" ("there is an admin {admin} already") AdminExists { /** The admin. */ admin: Name },
    /// The admin has no such key.
    "unknown_key" ("there is no such key to remove: {key}") UnknownKey { /** The key. */ key: PublicKey },
    /// The key is used already, here or for something else.
    "key_in_use" ("key {key} is in use as {used_as} key") KeyInUse { /** The key. */ key: PublicKey, /** As what. */ used_as: KeyUse },
    /// The key was revoked as compromised.
    "key_revoked" ("key {key} was revoked as compromised") KeyRevoked { /** The key. */ key: PublicKey },
    /// The key is weak.
    "weak_key" ("{what}") WeakKey { /** The rule it breaks. */ what: String },
    /// There is nothing to change.
    "no_change" ("{}", reworded(&[.what.as_str(), " is already as ordered"].concat())) NoChange { /** What. */ what: String },
    /// A bound of the site is reached.
    "cap" ("the site has {max} {what}, which is the limit") Cap { /** What. */ what: String, /** The bound. */ max: u64 },
    /// A table is full for now.
    "busy" ("{what} is full for now") Busy { /** What. */ what: String },
    /// Only the signer or an owner may cancel.
    "not_signer" ("admin {admin} neither signed that intent nor is an owner") NotSigner { /** Who asked. */ admin: Name },
    /// The site is founded.
    "already_founded" ("the site is founded already") AlreadyFounded {},
    /// The site is not founded.
    "not_founded" ("the site is not founded yet") NotFounded {},
    /// There is no such node.
    "unknown_node" ("there is no node {node}") UnknownNode { /** The node. */ node: NodeId },
    /// There is no such cluster.
    "unknown_cluster" ("there is no cluster {cluster}") UnknownCluster { /** The cluster. */ cluster: Name },
    /// The node is in no pool.
    "not_in_pool" ("node {node} is not in the pool: it is {status}")
        NodeNotInPool { /** The node. */ node: NodeId, /** What it is. */ status: String },
    /// The node is not in that cluster.
    "not_in_cluster" ("node {node} is not in cluster {cluster}")
        NodeNotInCluster { /** The node. */ node: NodeId, /** The cluster. */ cluster: Name },
    /// The name is taken.
    "name_taken" ("there is a cluster {cluster} already") ClusterExists { /** The cluster. */ cluster: Name },
    /// The host name is taken by another node.
    "host_taken" ("host name {host} is taken by node {node}") HostTaken { /** The name. */ host: String, /** By whom. */ node: NodeId },
    /// The pool is too small.
    "not_enough_nodes" ("{want} nodes are needed, and only {have} in the pool fit")
        NotEnoughNodes { /** Asked for. */ want: u32, /** There are. */ have: u32 },
    /// The cluster is at work.
    "cluster_busy" ("cluster {cluster} is {doing}") ClusterBusy { /** The cluster. */ cluster: Name, /** What it does. */ doing: String },
    /// The node was revoked; its key never comes back.
    "tombstone" ("node {node} was revoked and cannot return with the same key") NodeRevoked { /** The node. */ node: NodeId },
    /// The node is authorized.
    "already_member" ("node {node} is authorized already") AlreadyMember { /** The node. */ node: NodeId },
    /// The node is on probation.
    "probation" ("node {node} is on probation, so it cannot vote or run a control plane")
        Probation { /** The node. */ node: NodeId },
    /// The last control plane or voter would go.
    "last_control_plane" ("node {node} is the last control plane of cluster {cluster}")
        LastControlPlane { /** The node. */ node: NodeId, /** The cluster. */ cluster: Name },
    /// Bundles of unknown publishers are not installed.
    "unknown_publisher" ("no publisher with key {key} is accepted") UnknownPublisher { /** The key. */ key: PublicKey },
    /// There is no such relay.
    "unknown_relay" ("no relay with key {key} is trusted") UnknownRelay { /** The key. */ key: PublicKey },
    /// There is no such intent.
    "unknown_intent" ("there is no intent {digest}") UnknownIntent { /** The intent. */ digest: Digest },
}

impl Reason {
    /// The reason with texts that are no longer than the state keeps: some repeat what was signed.
    #[must_use]
    pub(crate) fn shortened(self) -> Self {
        let cut = |mut text: String, most: usize| {
            let end = (0..=most.min(text.len())).rev().find(|at| text.is_char_boundary(*at));
            text.truncate(end.unwrap_or(0));
            text
        };
        match self {
            Self::Precondition { code, text, remedy } => Self::Precondition {
                code,
                text: cut(text, REASON_BYTES),
                remedy: remedy.map(|remedy| cut(remedy, REMEDY_BYTES)),
            },
            Self::Malformed { what } => Self::Malformed { what: cut(what, REASON_BYTES) },
            other => other,
        }
    }

    /// Whether a text has the length that [`Self::shortened`] leaves.
    fn may_be_shortened(&self) -> bool {
        // A cut within a character takes up to three more bytes.
        let is_full = |text: &str, most: usize| {
            text.len() == most || (!text.is_ascii() && (most - 3..most).contains(&text.len()))
        };
        match self {
            Self::Precondition { text, remedy, .. } => {
                is_full(text, REASON_BYTES)
                    || remedy.as_deref().is_some_and(|text| is_full(text, REMEDY_BYTES))
            }
            Self::Malformed { what } => is_full(what, REASON_BYTES),
            _ => false,
        }
    }

    /// What clears it: a command of `qb`, or a sentence. If the state has cut the reason, it also says how to read all of it.
    pub fn remedy(&self) -> Option<String> {
        const WHOLE: &str = "the same command with --plan shows the whole reason";
        let remedy = self.own_remedy();
        if !self.may_be_shortened() {
            return remedy;
        }
        Some(remedy.map_or_else(|| WHOLE.to_owned(), |remedy| format!("{remedy}; {WHOLE}")))
    }

    fn own_remedy(&self) -> Option<String> {
        let text = match self {
            Self::WrongSite { .. } => "choose the site that the intent is for: qb site list".into(),
            Self::Expired { .. } => "if you signed it just now, this computer's clock is behind: set it; then sign it again".into(),
            Self::IssuedFloor { .. }
            | Self::AnchorTooOld { .. }
            | Self::Lifetime { .. } => "sign it again: run the same command once more".into(),
            Self::NotYetValid { log_time: Millis(0), .. } => "qb node authorize --waiting".into(),
            Self::NotYetValid { .. } => "set the clock of the machine that signs".into(),
            Self::AnchorUnknown { .. } => "the door showed you another site's chain, or an old copy: qb audit verify".into(),
            Self::IdReused { .. } => "sign it again: every intent has an id of its own".into(),
            Self::Role { need, .. } => {
                format!("ask an admin with the role {need:?} to sign it").to_lowercase()
            }
            Self::KeyClass { .. } => "sign it in a terminal with a key of class cli: qb key list".into(),
            Self::LastOwner { .. } => "first add an owner with a cli or hardware key: qb admin add ADMIN --role owner --public-key KEY".into(),
            Self::StaleGeneration { object, .. } => format!("check {object}, then run the same command again"),
            Self::StaleTrust { .. } => "check the admins, then run the same command again: qb admin list".into(),
            Self::UnknownAdmin { .. }
            | Self::AdminExists { .. }
            | Self::UnknownKey { .. }
            | Self::KeyInUse { .. } => "qb admin list".into(),
            Self::KeyRevoked { .. } | Self::WeakKey { .. } => "make a new key: qb key new NAME".into(),
            Self::Busy { .. } => "wait for some intents to expire, then try again".into(),
            Self::Cap { what, .. } if what == FULL_TRUST_LOG => "have an owner make room: qb admin compact".into(),
            Self::Cap { what, .. } if what == FULL_FLEET_PEOPLE => {
                "have an owner make room: qb fleet admin compact".into()
            }
            Self::Cap { what, .. } => format!("remove some {what} first"),
            Self::UnknownNode { .. } | Self::NodeNotInPool { .. } | Self::NotEnoughNodes { .. } => {
                "qb node list".into()
            }
            Self::UnknownCluster { .. } | Self::ClusterExists { .. } => "qb cluster list".into(),
            Self::ClusterBusy { cluster, doing } => busy_remedy(cluster, doing),
            Self::NodeNotInCluster { cluster, .. } => format!("qb cluster show {cluster}"),
            Self::NodeRevoked { .. } => {
                "qb-agent identity reset on that host, then authorize it again".into()
            }
            Self::Probation { node } => format!("sign with a cli or hardware key: qb node authorize {node}"),
            Self::LastControlPlane { cluster, .. } => {
                format!("attach another control plane first, or qb cluster delete {cluster}")
            }
            Self::NotFounded {} => "qb node authorize --waiting".into(),
            Self::Precondition { remedy, .. } => return remedy.as_deref().map(reworded),
            _ => return None,
        };
        Some(text)
    }
}

/// What [`Reason::Cap`] names if the trust log is full.
// Wording is fixed: rejections are stored.
pub(crate) const FULL_TRUST_LOG: &str = "entries of the trust log";
/// What it names if a fleet has no room for a change of people.
pub(crate) const FULL_FLEET_PEOPLE: &str = "bytes of changes to the fleet's people";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_cluster_says_how_to_cancel_its_order() {
        for (doing, expected) in [
            ("being upgraded", "qb cluster halt blue"),
            ("rotating its certificate authorities", "qb cluster rotate-ca blue --set-pause 0m"),
            ("being restored", "cannot be cancelled"),
            ("detaching nodes", "cannot be cancelled"),
            ("being deleted", "cannot be cancelled"),
            ("being released", "cannot be cancelled"),
        ] {
            let busy = Reason::ClusterBusy { cluster: "blue".parse().unwrap(), doing: doing.into() };
            assert!(busy.remedy().unwrap().contains(expected), "{doing}");
        }
    }

    #[test]
    fn only_a_reason_that_was_cut_points_to_the_plan() {
        for (what, is_cut) in [("x".repeat(900), true), ("語".repeat(900), true), ("x".repeat(150), false)] {
            let whole = Reason::Malformed { what };
            assert_eq!(whole.remedy(), None);
            assert_eq!(whole.shortened().remedy().is_some_and(|text| text.contains("--plan")), is_cut);
        }
    }
}
