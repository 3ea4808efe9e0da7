//! Decides who may open and keep a [shell session](crate::orders::shell). The executor runs this.
//!
//! A grant is fresh because it answers a challenge, so its own times are not compared with the machine's clock.

use std::collections::BTreeMap;

use crate::basics::ids::{Digest, Millis, Name, NodeId, Nonce16};
use crate::fleet::bootstrap;
use crate::judgement::grant::{GrantContext, GrantError, Granted, judge_grant};
use crate::judgement::trust::TrustState;
use crate::orders::action::{Role, ShellPolicy};
use crate::orders::document::{Grant, peek};
use crate::orders::question::tunnel_name;
use crate::orders::shell::{Kind, Refusal, approval_code, approval_target, session_target};

impl From<GrantError> for Refusal {
    fn from(error: GrantError) -> Self {
        Self::new(error.code(), error)
    }
}

/// What a machine has verified about its site.
pub struct Rules {
    /// The machine.
    pub node: NodeId,
    /// The admins.
    pub trust: TrustState,
    /// The owners' policy.
    pub policy: ShellPolicy,
}

impl Rules {
    /// Verifies a grant of any target for this machine.
    ///
    /// # Errors
    /// It is invalid, or the policy does not allow its signer a shell.
    pub fn judge(&self, envelope: &[u8], now: Millis) -> Result<Granted, Refusal> {
        let issued = peek::<Grant>(envelope, "the grant").map_err(GrantError::from)?.issued_ms;
        let cluster = &tunnel_name(&self.node).map_err(|e| Refusal::new("malformed", e))?;
        let context =
            GrantContext { site: self.trust.site(), trust: &self.trust, cluster, exists: true, now: issued };
        let granted = judge_grant(&context, envelope)?;
        self.check(&granted, now.max(issued)).map(|()| granted)
    }

    fn check(&self, granted: &Granted, now: Millis) -> Result<(), Refusal> {
        let admin = granted.admin();
        let Some(least) = self.policy.least_role() else {
            let text =
                "shells are off at this site; owners allow them with `qb node shell-policy --allow owners`";
            return Err(Refusal::new("shell_off", text));
        };
        if !granted.still_stands(&self.trust, now, true) {
            let text = format!(
                "the key or role of {admin} has expired, or was revoked or changed; see `qb admin list`"
            );
            return Err(Refusal::new("revoked", text));
        }
        // The key that starts a site from a template is on its machines.
        let is_bootstrap = self.trust.admins().get(admin).is_some_and(|it| bootstrap::is_founder(&it.name));
        if granted.role() < least || is_bootstrap {
            let text = format!("the role of {admin} does not allow shells; see `qb node shell-policy`");
            return Err(Refusal::new("role", text));
        }
        Ok(())
    }
}

/// A request for one period of a session, and the owners who have signed or approved it.
#[derive(Debug, Clone)]
pub struct Period {
    /// The request.
    pub granted: Granted,
    /// What it is for.
    pub kind: Kind,
    /// Whether it is in the audit; none until the agent has tried that.
    is_logged: Option<bool>,
    owners: BTreeMap<Name, Granted>,
}

/// What follows from the signatures so far.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// No request waits, or the agent is still entering it in the audit.
    Wait,
    /// This many more owners must approve.
    NeedsOwners(u8),
    /// A period begins. It names the owners whose signatures replace the leader, if any.
    Admit(Vec<Name>),
}

/// The authorization of one session.
#[derive(Debug)]
pub struct Gate {
    machine_key: [u8; 32],
    challenge: Option<Nonce16>,
    pending: Option<Period>,
    active: Option<Period>,
}

impl Gate {
    /// For a session with this public key of the executor.
    pub fn new(machine_key: [u8; 32]) -> Self {
        Self { machine_key, challenge: None, pending: None, active: None }
    }

    /// The period that was admitted last.
    pub fn active(&self) -> Option<&Period> {
        self.active.as_ref()
    }

    /// Accepts one request with this random nonce.
    pub fn challenge(&mut self, nonce: Nonce16) {
        self.challenge = Some(nonce);
    }

    /// Takes the answer to the challenge, which [`Rules::judge`] has verified.
    ///
    /// # Errors
    /// It is for another challenge or session, or would hand the session to another key.
    pub fn request(&mut self, granted: Granted, kind: Kind) -> Result<(), Refusal> {
        let identity = |it: &Granted| (it.key(), it.client_key(), it.target());
        if self.challenge.take() != Some(granted.nonce())
            || granted.target() != session_target(&self.machine_key, kind)
            || self.active.as_ref().is_some_and(|active| identity(&active.granted) != identity(&granted))
        {
            let text = "the signature does not answer this session's challenge; open a new session";
            return Err(Refusal::new("challenge", text));
        }
        let own = (granted.role() == Role::Owner).then(|| (granted.admin().clone(), granted.clone()));
        self.pending = Some(Period { granted, kind, is_logged: None, owners: BTreeMap::from_iter(own) });
        Ok(())
    }

    /// Notes whether the request with this digest has reached the audit.
    pub fn logged(&mut self, grant: Digest, is_logged: bool) {
        if let Some(pending) = self.pending.as_mut().filter(|it| it.granted.digest() == grant) {
            pending.is_logged = Some(is_logged);
        }
    }

    /// Counts a verified grant if it is an owner's approval of the waiting request.
    pub fn approve(&mut self, approval: Granted) {
        let Some(pending) = &mut self.pending else { return };
        let code = approval_code(pending.granted.admin(), &pending.granted.digest());
        if approval.role() == Role::Owner && approval.target() == approval_target(&code) {
            pending.owners.insert(approval.admin().clone(), approval);
        }
    }

    /// Checks that everybody on whose signature the session rests may still sign it.
    ///
    /// # Errors
    /// The session must end.
    pub fn check(&self, rules: &Rules, now: Millis) -> Result<(), Refusal> {
        let periods = self.active.iter().chain(&self.pending);
        let mut signers = periods.flat_map(|it| [&it.granted].into_iter().chain(it.owners.values()));
        signers.try_for_each(|granted| rules.check(granted, now))
    }

    /// Admits the waiting request if it is in the audit, or else has the owners' quorum.
    ///
    /// # Errors
    /// See [`Self::check`].
    pub fn decide(&mut self, rules: &Rules, now: Millis) -> Result<Decision, Refusal> {
        self.check(rules, now)?;
        let Some(pending) = &mut self.pending else { return Ok(Decision::Wait) };
        match (pending.is_logged, missing_owners(&rules.trust, pending)) {
            (None, _) => return Ok(Decision::Wait),
            (Some(true), _) => pending.owners.clear(),
            (Some(false), 0) => {}
            (Some(false), missing) => return Ok(Decision::NeedsOwners(missing)),
        }
        let owners = pending.owners.keys().cloned().collect();
        self.active = self.pending.take();
        Ok(Decision::Admit(owners))
    }
}

/// The site's own owners and those of its fleet do not count for each other, since one person can be among both.
fn missing_owners(trust: &TrustState, period: &Period) -> u8 {
    let missing_beside = |admin: &Name| {
        let is_peer = |owner: &&Name| trust.is_fleet_admin(owner) == trust.is_fleet_admin(admin);
        let have = u8::try_from(period.owners.keys().filter(is_peer).count()).unwrap_or(u8::MAX);
        trust.owners_needed_by(admin).max(1).saturating_sub(have)
    };
    period.owners.keys().map(missing_beside).fold(missing_beside(period.granted.admin()), u8::min)
}
