//! Whether these signers may order this action: role, class of key, number of owners.

use std::collections::BTreeSet;

use crate::basics::ids::{Name, PublicKey};
use crate::fleet::bootstrap;
use crate::judgement::trust::{ActionClass, TrustState, required};
use crate::orders::action::KeyRule;
use crate::orders::action::{Action, KeyClass, Role};
use crate::orders::intent::Intent;
use crate::orders::outcome::{Reason, refuse};

/// A key that signed validly, and whose it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signatory {
    /// The key.
    pub key: PublicKey,
    /// Its class.
    pub class: KeyClass,
    /// The admin.
    pub admin: Name,
    /// The admin's role now.
    pub role: Role,
}

impl Signatory {
    /// Whether it is an owner's key that signs all that an owner may: not one of a browser or a pipeline.
    pub fn is_full_owner(&self) -> bool {
        self.role == Role::Owner && self.class.is_full()
    }
}

/// The power under which an intent acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Authority {
    /// The author's role.
    pub role: Role,
    /// Admins with the needed role who signed.
    pub have: u8,
    /// Admins who had to sign.
    pub need: u8,
}

/// Why signers may not order an action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shortfall {
    /// They may not order it, for this reason.
    Refused(Reason),
    /// More admins must sign.
    Pending {
        /// Admins with the needed role who signed.
        have: u8,
        /// Admins who must sign.
        need: u8,
    },
}

/// Judges the signers of an intent. `signers` hold one entry per valid key; one of them is the
/// author's.
///
/// # Errors
/// The role or the class of the keys is too low, or more admins must sign.
pub fn authority(trust: &TrustState, intent: &Intent, signers: &[Signatory]) -> Result<Authority, Shortfall> {
    // `signers_of` has counted the machines, and accepts them for nothing but the provider's keys.
    if trust.is_sso_machines(&intent.by)
        && matches!(intent.action, Action::SsoKeys { .. } | Action::SsoRotate { .. })
    {
        return Ok(Authority { role: Role::Viewer, have: 1, need: 1 });
    }
    let class = required(&intent.action);
    let own = is_own(intent);
    let author = signers.iter().find(|s| s.admin == intent.by);
    let role = author.map_or(Role::Viewer, |s| s.role);
    #[cfg(mutant)]
    let role = if crate::mutant::planted("any-role") { Role::Owner } else { role };
    if !own && role < class.role {
        let (admin, have, need) = (intent.by.clone(), role, class.role);
        return Err(Shortfall::Refused(Reason::Role { admin, have, need }));
    }
    if own && trust.is_sso_name(&intent.by) {
        let text = "a login by single sign-on has no keys to add or revoke";
        return refuse("sso_own_keys", text, "ask an owner for an account: qb admin add")
            .map_err(Shortfall::Refused);
    }
    check_limits(trust, intent).map_err(Shortfall::Refused)?;
    let counted: Vec<&Signatory> = signers.iter().filter(|s| counts(trust, intent, s)).collect();
    let ceiling = counted.iter().map(|s| ceiling(s.class)).max();
    #[cfg(mutant)]
    let ceiling = if crate::mutant::planted("any-key-class") { Some(u8::MAX) } else { ceiling };
    if ceiling.is_none_or(|c| c < needed_ceiling(&intent.action)) {
        let class = author.map_or(KeyClass::Browser, |s| s.class.listed());
        let action = intent.action.name().to_owned();
        return Err(Shortfall::Refused(Reason::KeyClass { action, class }));
    }
    let need = threshold(trust, intent, class, own);
    if need > 1 && trust.is_sso_name(&intent.by) {
        let text = format!("the order needs {need} signatures, and none of them can be by single sign-on");
        return refuse("sso_signatures", text, "propose it instead").map_err(Shortfall::Refused);
    }
    let admins: BTreeSet<&Name> = counted.iter().map(|s| &s.admin).collect();
    let have = u8::try_from(admins.len()).unwrap_or(u8::MAX);
    #[cfg(mutant)]
    let have = if crate::mutant::planted("count-keys") { counted.len() as u8 } else { have };
    if have < need { Err(Shortfall::Pending { have, need }) } else { Ok(Authority { role, have, need }) }
}

/// Refuses what the site does not allow its fleet, or the founder of a bootstrap.
fn check_limits(trust: &TrustState, intent: &Intent) -> Result<(), Reason> {
    let (action, name) = (&intent.action, intent.action.name());
    if trust.is_fleet_admin(&intent.by) && trust.fleet().is_some_and(|fleet| !fleet.limits.allows(action)) {
        let text = format!("the site does not allow its fleet to sign {name}");
        return refuse("fleet_limit", text, "ask one of the site's own owners: qb admin list");
    }
    if trust.bootstrap_name(&intent.by).is_some_and(|founder| !bootstrap::permits(founder, action)) {
        let text = format!("the key that starts a site may not sign this {name}");
        return refuse("bootstrap", text, "use a key of the site's fleet");
    }
    Ok(())
}

/// Whether a key that signed validly counts for what an intent orders: role and class suffice. The site's own admins
/// and the fleet's people do not count for each other, since one person can be among both. For the same reason, a login by
/// single sign-on counts only for its own intents.
pub(crate) fn counts(trust: &TrustState, intent: &Intent, signer: &Signatory) -> bool {
    let class = required(&intent.action);
    let lists = |action: &str| trust.policy().browser_actions.iter().any(|name| name == action);
    let listed = lists(class.name)
        || class.keys == KeyRule::Any
        || (class.keys == KeyRule::AsLabels && lists("node.label"));
    (signer.role >= class.role || (is_own(intent) && signer.admin == intent.by))
        && trust.is_fleet_admin(&signer.admin) == trust.is_fleet_admin(&intent.by)
        && (signer.admin == intent.by || !trust.is_sso_name(&signer.admin))
        && (listed || !signer.class.is_browser())
        && (class.keys != KeyRule::NoPage || matches!(signer.class, KeyClass::Cli | KeyClass::Hardware))
        && (class.is_automated() || signer.class != KeyClass::Automation)
}

/// Whether an admin changes their own keys, which needs no second signature.
pub(crate) fn is_own(intent: &Intent) -> bool {
    required(&intent.action).own && subject(&intent.action) == Some(&intent.by)
}

/// Whose keys the action changes.
fn subject(action: &Action) -> Option<&Name> {
    match action {
        Action::KeyAdd { admin, .. } | Action::KeyRevoke { admin, .. } => Some(admin),
        _ => None,
    }
}

/// Whether as many admins must sign an action as the policy says.
pub fn takes_many(trust: &TrustState, class: &ActionClass) -> bool {
    #[cfg(mutant)]
    if crate::mutant::planted("one-owner-is-enough") {
        return false;
    }
    class.many || trust.policy().cosigned.iter().any(|name| name == class.name)
}

/// How many admins must sign. A policy that asks for more owners is signed by as many.
fn threshold(trust: &TrustState, intent: &Intent, class: &ActionClass, own: bool) -> u8 {
    if own || !takes_many(trust, class) {
        return 1;
    }
    let needed = trust.owners_needed_by(&intent.by);
    match &intent.action {
        Action::PolicySet { policy } => needed.max(policy.owners_needed),
        _ => needed,
    }
}

/// The rank of a class of keys: browser keys and untrusted passkeys are below all others, which are equal.
fn ceiling(class: KeyClass) -> u8 {
    u8::from(!class.is_browser())
}

/// A key adds only keys whose ceiling is not above its own. Browser keys sign no wrappers that allow more than the
/// action that the policy lists.
fn needed_ceiling(action: &Action) -> u8 {
    match action {
        Action::KeyAdd { key, .. } => ceiling(key.class),
        Action::AdminAdd { keys, .. } => keys.iter().map(|k| ceiling(k.class)).max().unwrap_or(0),
        Action::WithDrain { .. } | Action::WithDeletion { .. } => ceiling(KeyClass::Cli),
        _ => 0,
    }
}
