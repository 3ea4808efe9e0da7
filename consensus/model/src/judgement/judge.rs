//! The one judgement: a pure function that relay, leader, every replica and
//! every executor run in the same order.
//!
//! size, envelope, type, base64; digest; replay table; signatures by current admins; payload; author;
//! room in the table | site; issued floor; cancelled; window; `after`; label; anchor; role and class
//! of key; threshold; expectations. A failure before the bar is refused and not recorded. A failure after it
//! is final and recorded, except "not yet valid" and a missing `after`: the leader holds these and tries again.
//!
//! Rule for changing this file: it is consensus-critical. A change that alters one verdict needs a
//! new feature level.

mod derived;
mod late;
mod logged;
mod sso;
mod stages;

use std::collections::BTreeMap;

use crate::basics::ids::{Digest, Generation, Millis, Name, PublicKey, SiteId};
use crate::basics::limits::LIFETIME_MANY_MS;
use crate::judgement::chain::AnchorRing;
use crate::judgement::replay::ReplayTable;
use crate::judgement::trust::{Signatory, TrustState, counts, required, revocation};
use crate::orders::action::level;
use crate::orders::action::{Action, KeyClass, PORTAL_LEVEL, Role};
use crate::orders::intent::{Intent, IntentError, ObjectRef};
use crate::orders::outcome::{Outcome, Reason};
use crate::orders::sso::{Credential, LoginError};
use crate::signing::dsse::Purpose;
use crate::signing::envelope::{Envelope, EnvelopeError, EnvelopeSignature};
use crate::signing::key::{KeyId, KeyKind, verify_kind};

pub use crate::judgement::replay::Record;
pub use logged::{LoggedError, verify_author, verify_authority, verify_logged};
use stages::{Stop, stages};

/// What an intent is judged against.
pub struct Context<'a> {
    /// This site.
    pub site: SiteId,
    /// Who may do what.
    pub trust: &'a TrustState,
    /// The intents that were judged before.
    pub replay: &'a ReplayTable,
    /// The chain heads that an intent may name.
    pub anchors: &'a AnchorRing,
    /// The site's feature level. Actions that came with a later one are refused.
    pub feature_level: u32,
    /// The site's time; 0 until the first tick.
    pub log_time: Millis,
    /// Intents issued before this are refused: raised by restore, recover and a reset of time.
    pub issued_floor: Millis,
    /// Generations of clusters and nodes; of admins the trust state knows them.
    pub generation: &'a dyn Fn(&ObjectRef) -> Option<Generation>,
}

/// Why bytes are refused and not recorded: no admin who may sign has signed them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Not an envelope.
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    /// An envelope of something else.
    #[error("the envelope holds {0}, not an intent")]
    Purpose(Purpose),
    /// No signature is valid by a key of a current admin.
    #[error("no signature is by a current admin's key: see qb admin list")]
    Unsigned,
    /// It is signed with a login by single sign-on that is not valid.
    #[error(transparent)]
    Login(LoginError),
    /// Not an intent.
    #[error(transparent)]
    Intent(#[from] IntentError),
    /// An action that older agents of the site would not understand.
    #[error(
        "{action} needs feature level {needs}, the site is at {has}: upgrade all agents first, see qb agent list"
    )]
    Level {
        /// The action, or what in it needs the level.
        action: &'static str,
        /// The level that it needs.
        needs: u32,
        /// The site's.
        has: u32,
    },
    /// A viewer signed it with RS256, at a site whose feature level is too low for that.
    #[error(
        "a passkey with RS256 needs feature level 4, and a viewer cannot raise it: use another passkey or a browser key"
    )]
    ViewersPasskey,
    /// Other admins signed it, but not the one that it names as its author.
    #[error("no signature is by a key of its author {0}")]
    NotByAuthor(Name),
    /// The replay table has no room for it now.
    #[error("{0}: wait for some intents to expire, then try again")]
    Busy(Reason),
}

impl Refusal {
    /// The stable code.
    pub fn code(&self) -> &str {
        match self {
            Self::Envelope(_) => "envelope",
            Self::Purpose(_) => "payload_type",
            Self::Unsigned => "unsigned",
            Self::Login(why) => why.code(),
            Self::Intent(_) => "malformed",
            Self::Level { .. } | Self::ViewersPasskey => "feature_level",
            Self::NotByAuthor(_) => "not_by_author",
            Self::Busy(reason) => reason.code(),
        }
    }
}

/// An intent that passed. Only this module makes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    intent: Intent,
    record: Record,
    role: Role,
    signers: Vec<Signatory>,
}

impl Verified {
    /// The intent.
    pub fn intent(&self) -> &Intent {
        &self.intent
    }

    /// Its digest.
    pub fn digest(&self) -> Digest {
        self.record.digest
    }

    /// Its envelope with only the signatures that are kept, sorted by key.
    pub fn envelope(&self) -> &[u8] {
        &self.record.envelope
    }

    /// Its author.
    pub fn author(&self) -> &Name {
        &self.record.author
    }

    /// The author's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Every key whose signature is kept.
    pub fn signers(&self) -> &[Signatory] {
        &self.signers
    }

    /// What the replay table stores.
    pub fn record(&self) -> &Record {
        &self.record
    }
}

/// The result of the judgement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// No admin who may sign has signed it. It never enters the log.
    Refused(Refusal),
    /// Judged before.
    Duplicate {
        /// The intent.
        digest: Digest,
        /// Its outcome.
        outcome: Outcome,
        /// Its record in the audit chain.
        index: u64,
    },
    /// Too early. The leader keeps it and tries again; nothing is recorded.
    Hold {
        /// The intent.
        digest: Digest,
        /// What it waits for.
        reason: Reason,
        /// When it expires.
        expires: Millis,
    },
    /// Refused for good. This is recorded.
    Rejected {
        /// Why.
        reason: Reason,
        /// What the replay table stores.
        record: Record,
    },
    /// Waits for more admins to sign. It is stored outside the replay table and judged again with each signature.
    Pending {
        /// Admins with the needed role who signed.
        have: u8,
        /// Admins who must sign.
        need: u8,
        /// What to remember.
        record: Record,
        /// What it orders.
        action: Action,
    },
    /// Every check passed; the action's own preconditions are next.
    Pass(Box<Verified>),
}

/// Which keys of current admins and of [single sign-on](sso) signed an envelope validly, one entry per key, sorted by key; and the
/// envelope with only those signatures. Bad and unknown signatures are skipped, never fatal.
pub fn signers_of(envelope: &Envelope, trust: &TrustState, log_time: Millis) -> (Vec<Signatory>, Envelope) {
    if envelope.is_derived() {
        return derived::signers_of(envelope, trust, log_time);
    }
    let mut found = sso::machines(envelope, trust).unwrap_or_default();
    for line in envelope.signatures() {
        let Ok(keyid) = line.keyid.parse::<KeyId>() else { continue };
        if keyid.kind == KeyKind::Sso {
            if let Some(person) = sso::person(trust, &envelope.digest(), line, log_time) {
                found.entry(keyid.key).or_insert_with(|| (person, line.clone()));
            }
            continue;
        }
        let Some(signatory) = trust.signatory(&keyid.key, log_time) else { continue };
        let kind = KeyKind::of(signatory.class);
        if found.contains_key(&keyid.key) || kind != keyid.kind {
            continue;
        }
        #[cfg(mutant)]
        if crate::mutant::planted("no-signature-check") {
            found.insert(keyid.key, (signatory, line.clone()));
            continue;
        }
        if verify_kind(kind, envelope.purpose(), envelope.payload(), &keyid.key, &line.sig) {
            found.insert(keyid.key, (signatory, line.clone()));
        }
    }
    let (signers, lines) = found.into_values().unzip();
    (signers, envelope.with_signatures(lines))
}

/// The signatures that are stored with an intent: all of its author, and of each other admin the one of the
/// strongest key, if the admin may sign this action. An envelope holds few signatures. Without this rule a viewer
/// with several keys could use them all up.
pub fn kept_signatures(
    (signers, envelope): (Vec<Signatory>, Envelope),
    intent: &Intent,
    trust: &TrustState,
) -> (Vec<Signatory>, Envelope) {
    // An action that sets the site's time is verified later at the time that it sets: the key must be valid then.
    let lasts = |s: &Signatory| {
        intent.action.sets_time().is_none() || trust.signatory(&s.key, intent.issued_ms).is_some()
    };
    let strength = |class: KeyClass| (class.is_full(), !class.is_browser(), class);
    let mut strongest: BTreeMap<Name, (KeyClass, PublicKey)> = BTreeMap::new();
    for s in signers.iter().filter(|&s| s.admin != intent.by && counts(trust, intent, s) && lasts(s)) {
        let best = strongest.entry(s.admin.clone()).or_insert((s.class, s.key));
        if strength(s.class) > strength(best.0) {
            *best = (s.class, s.key);
        }
    }
    let keeps =
        |s: &Signatory| s.admin == intent.by || strongest.get(&s.admin).is_some_and(|(_, key)| *key == s.key);
    let lines = envelope.signatures().iter().cloned();
    let (signers, lines): (Vec<_>, Vec<_>) = signers.into_iter().zip(lines).filter(|(s, _)| keeps(s)).unzip();
    (signers, envelope.with_signatures(lines))
}

/// An intent that its author signed. Nothing else is checked yet.
struct Signed {
    intent: Intent,
    record: Record,
    signers: Vec<Signatory>,
}

fn read(bytes: &[u8]) -> Result<Envelope, Refusal> {
    let envelope = Envelope::parse(bytes)?;
    if envelope.purpose() != Purpose::Intent {
        return Err(Refusal::Purpose(envelope.purpose()));
    }
    Ok(envelope)
}

fn signed(
    envelope: &Envelope,
    digest: Digest,
    trust: &TrustState,
    log_time: Millis,
) -> Result<Signed, Refusal> {
    if trust.sso().is_none() {
        envelope.check_short_signatures()?;
    }
    let found = signers_of(envelope, trust, log_time);
    if found.0.is_empty() {
        let login = Credential::of(envelope).map(|credential| trust.sso_person(&credential, log_time));
        return Err(login.and_then(Result::err).map_or(Refusal::Unsigned, Refusal::Login));
    }
    let intent = Intent::parse(envelope.payload())?;
    let author = found.0.iter().find(|s| s.admin == intent.by);
    #[cfg(mutant)]
    let author = author.or(found.0.first().filter(|_| crate::mutant::planted("any-author")));
    let key = author.ok_or_else(|| Refusal::NotByAuthor(intent.by.clone()))?.key;
    let (signers, stripped) = kept_signatures(found, &intent, trust);
    let record = Record {
        digest,
        id: intent.id.clone(),
        author: intent.by.clone(),
        key,
        expires: intent.expires_ms,
        envelope: stripped.to_bytes(),
    };
    let signed = Signed { intent, record, signers };
    derived::check(&stripped, &signed, trust)?;
    Ok(signed)
}

/// Judges an envelope. Never panics, whatever the bytes. Revocations are treated like all other intents, since their
/// own rules need the audit chain: `SiteState::judge` applies those.
pub fn judge(ctx: &Context<'_>, envelope: &[u8]) -> Verdict {
    judge_with(ctx, None, envelope)
}

/// Judges an envelope. With `audit`, revocations are valid until they are delivered, if the feature level allows it.
pub(crate) fn judge_with(ctx: &Context<'_>, audit: Option<&late::Audit>, envelope: &[u8]) -> Verdict {
    match read(envelope) {
        #[cfg(mutant)]
        Ok(envelope) if crate::mutant::planted("doors-take-derived") => judge_envelope(ctx, audit, &envelope),
        Ok(envelope) if envelope.is_derived() => {
            Verdict::Refused(derived::refusal("is run only by the site itself"))
        }
        Ok(envelope) => judge_envelope(ctx, audit, &envelope),
        Err(refusal) => Verdict::Refused(refusal),
    }
}

/// Judges a [derived intent](crate::fleet::derive) whose turn the caller has checked. It is never pending.
pub fn judge_derived(ctx: &Context<'_>, envelope: &[u8]) -> Verdict {
    match read(envelope) {
        Ok(envelope) if envelope.is_derived() => judge_envelope(ctx, None, &envelope),
        Ok(_) => Verdict::Refused(derived::refusal("is missing")),
        Err(refusal) => Verdict::Refused(refusal),
    }
}

/// Refuses the long signatures of RS256 below the feature level at which all replicas read them. Only a valid one of an
/// operator or owner asks for that level, since a rise cannot be undone.
fn check_long_passkeys(ctx: &Context<'_>, envelope: &Envelope) -> Result<(), Refusal> {
    if ctx.feature_level >= PORTAL_LEVEL
        || !envelope.signatures().iter().any(EnvelopeSignature::is_long_passkey)
    {
        return Ok(());
    }
    let (signers, valid) = signers_of(envelope, ctx.trust, ctx.log_time);
    let mut long = signers.iter().zip(valid.signatures()).filter(|(_, line)| line.is_long_passkey());
    Err(match long.clone().next() {
        None => Refusal::Unsigned,
        Some(_) if long.any(|(who, _)| who.role >= Role::Operator) => {
            Refusal::Level { action: "a passkey with RS256", needs: PORTAL_LEVEL, has: ctx.feature_level }
        }
        Some(_) => Refusal::ViewersPasskey,
    })
}

fn judge_envelope(ctx: &Context<'_>, audit: Option<&late::Audit>, envelope: &Envelope) -> Verdict {
    if let Err(refusal) = check_long_passkeys(ctx, envelope) {
        return Verdict::Refused(refusal);
    }
    let digest = envelope.digest();
    if let Some(entry) = ctx.replay.get(&digest) {
        return Verdict::Duplicate { digest, outcome: entry.outcome.clone(), index: entry.index };
    }
    let mut signed = match signed(envelope, digest, ctx.trust, ctx.log_time) {
        Ok(signed) => signed,
        Err(refusal) => return Verdict::Refused(refusal),
    };
    let class = required(&signed.intent.action);
    let ((needs, action), has) = (level(&signed.intent.action), ctx.feature_level);
    if needs > has {
        // Not recorded, since agents of the site's level cannot read it.
        return Verdict::Refused(Refusal::Level { action, needs, has });
    }
    let audit =
        audit.filter(|_| has >= revocation::LEVEL && revocation::is_lasting(&signed.intent, ctx.trust));
    if let Some(audit) = audit {
        if let Some((outcome, index)) = late::earlier_outcome(ctx, audit, &digest) {
            return Verdict::Duplicate { digest, outcome, index };
        }
        if ctx.log_time > signed.record.expires {
            // Other owners get their usual time to sign it.
            signed.record.expires = ctx.log_time.plus(LIFETIME_MANY_MS);
        }
    }
    let owner = signed.signers.iter().any(|s| s.admin == signed.intent.by && s.role == Role::Owner);
    let removal = owner && class.removal;
    if let Err(busy) = ctx.replay.room(&signed.intent.by, removal) {
        return Verdict::Refused(Refusal::Busy(busy));
    }
    match stages(ctx, &signed, audit) {
        Ok(role) => {
            let Signed { intent, record, signers } = signed;
            Verdict::Pass(Box::new(Verified { intent, record, role, signers }))
        }
        Err(Stop::Hold(reason)) => Verdict::Hold { digest, reason, expires: signed.intent.expires_ms },
        Err(Stop::Reject(reason)) => Verdict::Rejected { reason, record: signed.record },
        Err(Stop::Pending { have, need }) => {
            Verdict::Pending { have, need, record: signed.record, action: signed.intent.action }
        }
    }
}
