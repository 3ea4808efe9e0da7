//! A site's state machine without Raft: its time, its orders, and the files of its last machine.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use qb_agent::context::config::AUDIT_ARCHIVE_MIB;
use qb_agent::context::{admission, files};
use qb_agent::membership::record::Membership;
use qb_agent::messages::VoterChain;
use qb_agent::site::archive;
use qb_agent::site::attestation::AttestationStore;
use qb_consensus::{LogEnd, NewStore, build_store};
use qb_model::action::Action;
use qb_model::charter::CharterBody;
use qb_model::command::{Command, Found};
use qb_model::intent::{Anchor, Expect, Intent};
use qb_model::limits::FEATURE_LEVEL;
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, SiteState};
use qb_model::statement::Statement as _;
use qb_model::trust::required;
use qb_model::{Millis, Name, Nonce16, ticks};
use qb_tests::age::{CHARTER, MACHINE};
use serde_json::{Value, json};

use crate::calendar::{Calendar, MINUTE_MS};
use crate::chance::Chance;
use crate::machines::Machine;
use crate::staff::{Person, Signed, Staff, at_site};

/// Audit records after which segments are written. The state holds little more than one segment at the least.
const ARCHIVE_EVERY: u64 = 100;

/// A site.
pub(crate) struct Replica {
    /// Its state.
    pub(crate) state: SiteState,
    /// Its members.
    pub(crate) machines: Vec<Machine>,
    /// Its chain of voters.
    pub(crate) voters: AttestationStore,
    /// What its history is made from.
    pub(crate) calendar: Calendar,
    /// Its keys and choices.
    pub(crate) chance: Chance,
    /// The state folder of its last machine.
    folder: PathBuf,
    /// The last audit record when segments were last written.
    archived: u64,
}

impl Replica {
    /// Founds a site of five machines at the beginning of the calendar. Its files go below `dir`.
    pub(crate) fn found(calendar: Calendar, name: &str, staff: &Staff, dir: &Path) -> Result<Self> {
        let (mut chance, at, owner) = (Chance::new(calendar.seed, name), calendar.beginning(), staff.owner());
        let body = CharterBody {
            v: 1,
            name: name.parse()?,
            nonce: Nonce16(chance.number().to_le_bytes()),
            founders: vec![staff.founder()],
            recovery: None,
            relays: Vec::new(),
            issued_ms: at,
        };
        let charter = body.sign(&[&*owner.key.secret]).to_bytes();
        let (state, folder) = (SiteState::new(&charter)?, dir.join(MACHINE));
        files::make_dir(&folder)?;
        std::fs::write(dir.join(CHARTER), &charter)?;
        let voters = AttestationStore::open(&folder, state.trust().clone())?;
        let mut site = Self { state, machines: Vec::new(), voters, calendar, chance, folder, archived: 0 };

        let first = site.first_machine(0)?;
        let intent = Intent {
            issued_ms: at,
            expires_ms: at.plus(10 * MINUTE_MS),
            anchor: Anchor::founding(site.state.site()),
            ..site.intent(&owner.admin, Action::SiteFound { nodes: vec![first.authorized()] })?
        };
        let envelope = intent.sign(&[&*owner.key.secret])?.to_bytes();
        site.apply(&Command::Found(Found { charter, envelope: envelope.clone(), at }))?;
        site.voters
            .adopt(VoterChain { v: 1, founding: envelope, links: Vec::new(), roster: Vec::new() }, false)?;
        site.apply(&Command::Level(FEATURE_LEVEL))?;
        site.grow(first, owner)?;
        site.change_people(staff.additions())?;
        Ok(site)
    }

    /// Applies the next entry of the log.
    ///
    /// # Errors
    /// It has no effect, or is refused.
    pub(crate) fn apply(&mut self, command: &Command) -> Result<()> {
        match self.state.apply(self.state.applied() + 1, &command.encode()?)?.0 {
            Applied::Done | Applied::Intent { outcome: Outcome::Accepted { .. }, .. } => {}
            Applied::Intent { outcome: Outcome::Rejected(reason), .. } => bail!("it is refused: {reason}"),
            other => bail!("it has no effect: {other:?}"),
        }
        if self.state.chain_head().0 >= self.archived + ARCHIVE_EVERY {
            self.archive()?;
        }
        Ok(())
    }

    fn archive(&mut self) -> Result<()> {
        self.archived = self.state.chain_head().0;
        archive::write_segments(&self.folder, AUDIT_ARCHIVE_MIB, &self.state).context("the audit archive")
    }

    /// Advances the site's time by the clocks of a majority of its voters.
    pub(crate) fn advance(&mut self, to: Millis) -> Result<()> {
        if to <= self.state.log_time() {
            return Ok(());
        }
        let voters = self.machines.iter().filter(|machine| self.votes(machine));
        let majority = voters.take(self.state.seats().len() / 2 + 1);
        let stamps =
            Vec::from_iter(majority.map(|it| self.state.clock(it.key.node(), to).sign(&*it.key.secret)));
        self.apply(&Command::Tick(ticks::encode(&stamps))).context("a tick")
    }

    /// An intent as `qb` would make it now.
    pub(crate) fn intent(&mut self, by: &Name, action: Action) -> Result<Intent> {
        let ((index, hash), now) = (self.state.chain_head(), self.state.log_time());
        let trust = required(&action).names_trust.then(|| Expect::Trust { hash: self.state.trust().head() });
        Ok(Intent {
            v: 1,
            site: self.state.site(),
            id: ulid::Ulid::from_parts(now.0, self.chance.number()).to_string().parse()?,
            by: by.clone(),
            issued_ms: now,
            expires_ms: now.plus(5 * MINUTE_MS),
            anchor: Anchor { index, hash },
            after: None,
            expect: Vec::from_iter(trust),
            action,
            note: None,
        })
    }

    /// The envelope of a person's order.
    pub(crate) fn sign(&mut self, by: &Person, action: Action) -> Result<Vec<u8>> {
        Ok(self.intent(&by.admin, action)?.sign(&[&*by.key.secret])?.to_bytes())
    }

    /// Applies a person's order.
    pub(crate) fn order(&mut self, by: &Person, action: Action) -> Result<()> {
        let name = action.name();
        let envelope = self.sign(by, action)?;
        self.apply(&Command::Intent(envelope)).with_context(|| format!("{name} by {}", by.admin))
    }

    /// Applies changes of the site's own admins.
    pub(crate) fn change_people(&mut self, changes: Vec<Signed>) -> Result<()> {
        changes.into_iter().try_for_each(|(by, change)| self.order(&by, at_site(change)?))
    }

    /// Completes the state folder of the only machine that is left, and returns what the site has come to.
    pub(crate) fn save(&mut self) -> Result<Value> {
        self.archive()?;
        let (state, [machine]) = (&self.state, &self.machines[..]) else {
            bail!("consensus creates the store of one voter only");
        };
        let (identity, node) = (self.folder.join("identity"), machine.key.node());
        files::make_dir(&identity)?;
        files::write_atomic(&identity.join("node.key"), &machine.key.seed, 0o600)?;
        files::write_atomic(&identity.join("incarnation"), machine.starts.to_string().as_bytes(), 0o600)?;
        ensure!(machine.admit.is_some(), "the last machine was never admitted");
        let membership =
            Membership { admit: machine.admit.clone(), voters: vec![node], ..Membership::default() };
        membership.write(&self.folder.join(admission::FILE))?;

        let seat = *state.seats().keys().next().context("nobody votes")?;
        let (snapshot, changes) = (state.to_snapshot(), self.voters.set().map_or(0, |set| set.seq));
        let described = json!({
            "log_entries": state.applied(), "audit_records": state.chain_head().0, "state_bytes": snapshot.len(),
            "trust_entries": state.trust().log().len(), "changes_of_voters": changes,
            "links_of_voters": self.voters.length().map(|(links, _)| links),
        });
        let last = LogEnd { term: changes, leader: seat.0, index: state.applied() };
        let store = NewStore { site_epoch_tag: state.trust().epoch_tag(), node, seat, last, snapshot };
        tokio::runtime::Runtime::new()?.block_on(build_store(&self.folder.join("raft"), store))?;
        Ok(described)
    }
}
