//! Grants: signed requests of admins to reach a cluster. One pure function judges them, for the agent at the end of a
//! tunnel and for the executor that signs client certificates.
//!
//! A grant is no bearer token: its user must prove the client key that it names, and each works once.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, Millis, Name, Nonce16, PublicKey, SiteId};
use crate::basics::limits::{GRANT_AHEAD_MS, GRANTS_USED, GRANTS_USED_ADMIN};
use crate::judgement::trust::{Signatory, TrustState};
use crate::orders::action::{KeyClass, Role};
use crate::orders::document::{DocumentError, Grant, GrantScope, GrantTarget, open, peek};
use crate::orders::question::{Question, tunnel_name};
use crate::orders::shell::Event;
use crate::orders::sso::{Credential, LoginError, Person, person_id};
use crate::signing::envelope::Envelope;
use crate::signing::key::KeyKind;

/// Why a grant is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GrantError {
    /// Not a grant.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// Nobody who may sign has signed it.
    #[error("the grant is not signed by a key of a current admin: see qb admin list")]
    Unsigned,
    /// Its login by single sign-on is not valid.
    #[error(transparent)]
    Login(#[from] LoginError),
    /// For another site.
    #[error("the grant is for another site")]
    OtherSite,
    /// For another cluster than the one asked for.
    #[error("the grant is for another cluster: sign one for this one, see qb cluster list")]
    OtherCluster,
    /// The cluster is not there.
    #[error("there is no cluster {0}: see qb cluster list")]
    NoCluster(Name),
    /// For something else than what is asked for.
    #[error("the grant is for something else: sign one for this request")]
    Target,
    /// The class of key may not.
    #[error(
        "a key of class browser or automation cannot access a cluster: sign with a key of `qb`, qb key list shows those of this computer"
    )]
    KeyClass,
    /// Signed later than now.
    #[error("the grant begins {} from now: set the clock of the computer that signed it", crate::basics::words::span(*.ahead_ms))]
    Early {
        /// How far ahead of the judge's clock.
        ahead_ms: u64,
    },
    /// Over.
    #[error("the grant expired {} ago: sign a new one; if this happens again, compare the clocks", crate::basics::words::span(*.ago_ms))]
    Expired {
        /// How long ago by the judge's clock.
        ago_ms: u64,
    },
    /// Used before.
    #[error("the grant was used before: each is valid only once, so sign a new one")]
    Used,
    /// Too many were used lately.
    #[error("{0} used too many grants in a short time: try again in a few minutes")]
    Full(Name),
}

impl GrantError {
    /// The stable code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Document(_) => "malformed",
            Self::Unsigned => "unsigned",
            Self::Login(why) => why.code(),
            Self::OtherSite => "other_site",
            Self::OtherCluster => "other_cluster",
            Self::NoCluster(_) => "no_cluster",
            Self::Target => "target",
            Self::KeyClass => "key_class",
            Self::Early { .. } => "not_yet_valid",
            Self::Expired { .. } => "expired",
            Self::Used => "used",
            Self::Full(_) => "busy",
        }
    }
}

/// What a grant is judged against.
pub struct GrantContext<'a> {
    /// This site.
    pub site: SiteId,
    /// Who may do what.
    pub trust: &'a TrustState,
    /// The cluster that is asked for.
    pub cluster: &'a Name,
    /// Whether that cluster is there.
    pub exists: bool,
    /// The judge's clock.
    pub now: Millis,
}

/// A valid grant. Only [`judge_grant`] makes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Granted {
    admin: Name,
    role: Role,
    class: KeyClass,
    cluster: Name,
    grant: Grant,
    digest: Digest,
    login: Option<Box<(Credential, Person)>>,
}

impl Granted {
    /// Who is let in.
    pub fn admin(&self) -> &Name {
        &self.admin
    }

    /// What they may do. For a [person](Self::person) without a role it is the lowest one.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The person, if they logged in by single sign-on. One without a role may use only what their groups were granted.
    pub fn person(&self) -> Option<&Person> {
        self.login.as_ref().map(|login| &login.1)
    }

    /// The key that signed.
    pub fn key(&self) -> PublicKey {
        self.grant.admin_key
    }

    /// To which cluster.
    pub fn cluster(&self) -> &Name {
        &self.cluster
    }

    /// What it opens.
    pub fn target(&self) -> GrantTarget {
        self.grant.target
    }

    /// Reads the question that it names.
    ///
    /// # Errors
    /// It names other bytes, these are no question, or the admin is a viewer: logs can hold secrets.
    pub fn question(&self, bytes: &[u8]) -> Result<Question, String> {
        if self.target() != GrantTarget::Question(Digest(Sha256::digest(bytes).into())) {
            return Err(GrantError::Target.to_string());
        }
        if self.role == Role::Viewer {
            return Err(format!("{} is a viewer, and logs can hold secrets: ask an operator", self.admin));
        }
        Question::parse(bytes)
    }

    /// The X25519 key that the client must prove inside the tunnel.
    pub fn client_key(&self) -> [u8; 32] {
        self.grant.client_key.0
    }

    /// The value that makes it unique; for a shell, the executor's challenge.
    pub fn nonce(&self) -> Nonce16 {
        self.grant.nonce
    }

    /// The audit's record of what happened with it.
    pub fn record(&self, what: Access) -> AccessRecord {
        let (admin, cluster) = (self.admin.clone(), self.cluster.clone());
        AccessRecord { admin, key: self.key(), cluster, grant: self.digest, what }
    }

    /// The grant's digest: what the audit names.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Whether a tunnel that it opened may stay open: key, class and role of the admin are unchanged, and the cluster
    /// exists. The grant's expiry limits only when a tunnel can be opened.
    pub fn still_stands(&self, trust: &TrustState, now: Millis, exists: bool) -> bool {
        if let Some((credential, was)) = self.login.as_deref() {
            let is_same = |is: Person| (is.role, is.class, &is.groups) == (was.role, was.class, &was.groups);
            return exists && trust.sso_person(credential, now).is_ok_and(is_same);
        }
        let who = trust.signatory(&self.grant.admin_key, now);
        exists && who.is_some_and(|w| w.admin == self.admin && w.role == self.role && w.class == self.class)
    }
}

/// Judges a grant's envelope, but for its single use: [`UsedGrants::take`] is next. In this order:
/// form, signature by a current admin's key, site, cluster, key class, times.
///
/// # Errors
/// The first check that fails.
pub fn judge_grant(ctx: &GrantContext<'_>, envelope: &[u8]) -> Result<Granted, GrantError> {
    let claimed = peek::<Grant>(envelope, "the grant")?.admin_key;
    let credential = Credential::of(&Envelope::parse(envelope).map_err(DocumentError::from)?);
    let (who, kind, login) = match credential.filter(|credential| credential.key() == claimed) {
        Some(credential) => {
            let person = ctx.trust.sso_person(&credential, ctx.now)?;
            let (admin, role) = (person.admin.clone(), person.role.unwrap_or(Role::Viewer));
            let who = Signatory { key: claimed, class: person.class, admin, role };
            (who, KeyKind::Sso, Some(Box::new((credential, person))))
        }
        None => {
            let who = ctx.trust.signatory(&claimed, ctx.now).ok_or(GrantError::Unsigned)?;
            let kind = KeyKind::of(who.class);
            (who, kind, None)
        }
    };
    let (grant, digest) = match open::<Grant>(envelope, kind, &claimed) {
        Err(DocumentError::Unsigned(_)) => return Err(GrantError::Unsigned),
        opened => opened?,
    };
    if grant.site != ctx.site {
        return Err(GrantError::OtherSite);
    }
    match &grant.scope {
        GrantScope::Cluster(cluster) if cluster == ctx.cluster => {}
        GrantScope::Node(node) if tunnel_name(node).is_ok_and(|name| name == *ctx.cluster) => {}
        GrantScope::Cluster(_) | GrantScope::Node(_) => return Err(GrantError::OtherCluster),
    }
    let is_for_node = !matches!(grant.target, GrantTarget::Apiserver | GrantTarget::Certificate(_));
    if grant.target == GrantTarget::AgentPortal || is_for_node != matches!(grant.scope, GrantScope::Node(_)) {
        return Err(GrantError::Target);
    }
    if !ctx.exists {
        return Err(GrantError::NoCluster(ctx.cluster.clone()));
    }
    // Even a trusted portal opens no shell.
    if !(if is_for_node { who.class.listed() } else { who.class }).is_full() {
        return Err(GrantError::KeyClass);
    }
    let ahead_ms = grant.issued_ms.since(ctx.now);
    if ahead_ms > GRANT_AHEAD_MS {
        return Err(GrantError::Early { ahead_ms });
    }
    if ctx.now >= grant.expires_ms {
        return Err(GrantError::Expired { ago_ms: ctx.now.since(grant.expires_ms) });
    }
    let (admin, role, class) = (who.admin, who.role, who.class);
    Ok(Granted { admin, role, class, cluster: ctx.cluster.clone(), grant, digest, login })
}

/// The grants that were used, each until it expires. The table is bounded: an admin who fills it has to wait.
#[derive(Debug, Default)]
pub struct UsedGrants {
    live: BTreeMap<Nonce16, (Millis, Name)>,
}

impl UsedGrants {
    /// Uses a grant up.
    ///
    /// # Errors
    /// It was used before, or too many are remembered.
    pub fn take(&mut self, granted: &Granted, now: Millis) -> Result<(), GrantError> {
        self.live.retain(|_, (end, _)| *end > now);
        let grant = &granted.grant;
        #[cfg(mutant)]
        self.live.retain(|_, _| !crate::mutant::planted("grants-work-twice"));
        if self.live.contains_key(&grant.nonce) {
            return Err(GrantError::Used);
        }
        // A person's name changes with their user name at the provider.
        let id = granted.person().and_then(|person| person_id(&person.admin));
        let is_same = |admin: &Name| *admin == granted.admin || (id.is_some() && person_id(admin) == id);
        let own = self.live.values().filter(|(_, admin)| is_same(admin)).count();
        if own >= GRANTS_USED_ADMIN || self.live.len() >= GRANTS_USED {
            return Err(GrantError::Full(granted.admin.clone()));
        }
        self.live.insert(grant.nonce, (grant.expires_ms, granted.admin.clone()));
        Ok(())
    }
}

/// An access to a cluster by a grant, for the audit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessRecord {
    /// Whose grant.
    pub admin: Name,
    /// The key that signed it.
    pub key: PublicKey,
    /// To which cluster.
    pub cluster: Name,
    /// Digest of the grant.
    pub grant: Digest,
    /// What happened.
    pub what: Access,
}

/// What happened with a grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// A tunnel to the API server was opened.
    Opened {
        /// When, by the node's clock.
        at: Millis,
    },
    /// A tunnel was closed.
    Closed {
        /// When it was opened.
        opened: Millis,
        /// When it was closed.
        closed: Millis,
        /// Bytes towards the API server.
        up: u64,
        /// Bytes from it.
        down: u64,
        /// Whether the node cut it: the admin, the key or the cluster was no longer what it was.
        cut: bool,
    },
    /// A client certificate was signed.
    Certificate {
        /// When.
        at: Millis,
        /// When it ends.
        expires: Millis,
    },
    /// The node that records this was asked a question. From feature level 2 on.
    Asked {
        /// When.
        at: Millis,
        /// What.
        question: Question,
    },
    /// A shell session on the node that records this. From feature level 4 on.
    Shell {
        /// When, by the node's clock. Without a leader, the record reaches the log later.
        at: Millis,
        /// What.
        event: Event,
    },
}

impl fmt::Display for AccessRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (admin, cluster) = (&self.admin, &self.cluster);
        match &self.what {
            Access::Opened { .. } => write!(f, "{admin} opened a tunnel to {cluster}"),
            Access::Closed { opened, closed, up, down, cut } => {
                let how = if *cut { "was cut off from" } else { "closed a tunnel to" };
                let s = closed.since(*opened) / 1_000;
                write!(f, "{admin} {how} {cluster} after {s} s, {up} bytes up, {down} down")
            }
            Access::Certificate { .. } => write!(f, "{admin} was given a certificate for {cluster}"),
            Access::Asked { question, .. } => write!(f, "{admin} asked for {question}"),
            Access::Shell { at, event } => {
                write!(f, "{admin} {event} ({})", crate::orders::sentence::utc(*at))
            }
        }
    }
}
