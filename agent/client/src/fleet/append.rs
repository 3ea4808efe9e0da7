//! Signs entries and appends them to a fleet's log.

use qb_model::action::{KeyClass, Label};
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Body, Entry, FleetError};
use qb_model::fleet::log::Retention;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::step::Step;
use qb_model::{Digest, Name};
use qb_portal::view::{FleetAppend, FleetPendingView, FleetView};

use super::conflict::may_undo;
use super::session::FleetSession;
use crate::error::{Error, Exit, sentence};
use crate::local::files;
use crate::text::{clean, long_id, now};

/// How often an entry is signed while other entries keep coming first.
const ATTEMPTS: usize = 16;

/// An entry that the relay has stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Its sequence number.
    pub seq: u64,
    /// Its digest.
    pub digest: Digest,
}

enum Attempt {
    Appended(Appended),
    /// The signed entry, which was not sent.
    NeedsSignatures(Envelope),
}

/// The error for an entry that the fleet's rules do not allow.
pub fn refused(error: FleetError) -> Error {
    let text = sentence(&format!("Nothing was sent: {error}"));
    match error {
        FleetError::Malformed(_) => Error::usage(text),
        FleetError::Refused(qb_model::outcome::Reason::Precondition { remedy, .. }) => {
            Error { remedy, ..Error::refused(text) }
        }
        _ => Error::refused(text).remedy("qb fleet admin list"),
    }
}

fn request(entry: &Envelope, parts: Option<&Parts>) -> FleetAppend {
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    FleetAppend { entry: text(entry.to_bytes()), parts: parts.map(|parts| text(parts.to_bytes())) }
}

impl FleetSession {
    /// The name under which an entry is signed. Recovery keys belong to nobody, so they use a new owner's.
    fn author_of(&self, body: &Body) -> Result<Name, Error> {
        let new_owner = if let Body::Recover { owners, .. } = body { owners.first() } else { None };
        new_owner.map_or_else(|| self.author(), |owner| Ok(owner.admin.clone()))
    }

    fn unsigned(&self, body: &Body) -> Result<Envelope, Error> {
        self.log.next(self.author_of(body)?, now(), body.clone()).sign(&[]).map_err(refused)
    }

    /// Checks on this computer that the fleet would accept an entry, and returns how many people must sign it.
    ///
    /// # Errors
    /// It would be refused.
    pub fn check(&self, body: &Body) -> Result<u8, Error> {
        let bytes = self.key.sign_to("check the change on this computer", self.unsigned(body)?)?.to_bytes();
        match self.log.check_new(&bytes, now()) {
            Err(FleetError::Pending { need, .. }) => self.log.check_proposal(&bytes, now()).map(|_| need),
            checked => checked.map(|_| 1),
        }
        .map_err(refused)
    }

    /// Checks that a site with these labels would let this key sign these steps of its part. The fleet's log does not show
    /// parts, so otherwise only that site would refuse them, maybe weeks later.
    ///
    /// # Errors
    /// The signer's role there, or the class of the key, does not allow a step.
    pub fn check_steps(&self, steps: &[Step], labels: &[Label]) -> Result<(), Error> {
        let (people, author) = (self.log.people(), self.author()?);
        let (role, mut classes) = (people.role_at(&author, labels), steps.iter().map(Step::class));
        if let Some(class) = classes.clone().find(|class| Some(class.role) > role) {
            let (name, needed) = (class.name, crate::sentence::role(class.role));
            let text = format!("{name} needs the role {needed}, which {author} does not have there.");
            return Err(Error::refused(text).remedy("ask an owner, or choose other sites with --sites"));
        }
        let is_automation =
            people.signatory(&self.key.public, now()).is_some_and(|who| who.class == KeyClass::Automation);
        match classes.find(|class| is_automation && !class.is_automated()) {
            Some(class) => {
                Err(Error::refused(format!("A key of class automation may not sign {}.", class.name)).remedy(
                    "have a person make this change with their own key, or choose other sites with --sites",
                ))
            }
            None => Ok(()),
        }
    }

    /// Signs an entry and appends it, without asking.
    ///
    /// # Errors
    /// It is refused, or the relay cannot be reached. [`Exit::Signatures`] if it waits there for more owners.
    pub async fn append(&mut self, body: Body) -> Result<Appended, Error> {
        self.append_with_parts(&body, None).await
    }

    /// Like [`Self::append`], for an order that may have parts.
    ///
    /// # Errors
    /// As there.
    pub async fn append_with_parts(&mut self, body: &Body, parts: Option<&Parts>) -> Result<Appended, Error> {
        if let Some(parts) = parts {
            files::write(
                &self.config.parts_file(&self.ctx.paths, &parts.root()),
                &parts.to_bytes(),
                0o600,
                false,
            )?;
        }
        match self.append_signed(|fleet| fleet.unsigned(body), parts).await? {
            Attempt::Appended(appended) => Ok(appended),
            Attempt::NeedsSignatures(entry) => self.propose(&entry, parts).await,
        }
    }

    /// Adds a signature to a waiting entry with this body, and appends it if that was the last one.
    ///
    /// # Errors
    /// As for [`Self::append`].
    pub async fn approve(&mut self, waiting: &Envelope, body: &Body) -> Result<Appended, Error> {
        let approval =
            |fleet: &Self| fleet.log.approval(waiting, fleet.author_of(body)?, now()).map_err(refused);
        if let Attempt::Appended(appended) = self.append_signed(approval, None).await? {
            return Ok(appended);
        }
        self.propose(&self.key.sign(waiting.clone())?, None).await
    }

    /// Signs and appends what `draft` makes for the current head.
    async fn append_signed(
        &mut self,
        draft: impl Fn(&Self) -> Result<Envelope, Error>,
        parts: Option<&Parts>,
    ) -> Result<Attempt, Error> {
        for _ in 0..ATTEMPTS {
            let envelope = self.key.sign(draft(self)?)?;
            let signed = match self.log.check_new(&envelope.to_bytes(), now()) {
                Err(FleetError::Pending { .. }) => return Ok(Attempt::NeedsSignatures(envelope)),
                checked => checked.map_err(refused)?,
            };
            let head = signed.head();
            let appended = Appended { seq: head.seq, digest: head.digest };
            let Err(mut error) = self.send(&envelope, parts).await else {
                let archived =
                    self.log.append_and_compact(&envelope.to_bytes(), Retention::USUAL).map_err(refused)?;
                self.config.archive(&self.ctx.paths, &archived)?;
                return self
                    .config
                    .save_log(&self.ctx.paths, &self.log)
                    .map(|()| Attempt::Appended(appended));
            };
            if error.exit == Exit::Unreachable {
                error = error.remedy(
                    "the entry may have arrived; check before you repeat the command: qb fleet audit",
                );
            }
            // Only the signed log says whether another entry came first. A relay that stores the entry and claims a
            // conflict would otherwise get the same order twice.
            self.refresh().await.map_err(|_| error.clone())?;
            match self.log.get(head.seq) {
                Some(stored) if stored.digest() == head.digest => return Ok(Attempt::Appended(appended)),
                Some(_) => self.check_overtaken(signed.entry())?,
                None => return Err(error),
            }
        }
        Err(Error::failed("Other entries kept coming first, so this one was not appended.")
            .remedy("repeat the command"))
    }

    /// Checks that an entry whose place others have taken may be signed again without asking.
    fn check_overtaken(&self, own: &Entry) -> Result<(), Error> {
        let mut entries = self.log.entries().iter().map(|signed| signed.entry());
        let Some(other) = entries.find(|other| other.seq >= own.seq && may_undo(&own.body, &other.body))
        else {
            return Ok(());
        };
        let text = format!(
            "Your change was not made, because it could undo entry {} by {}, which came first: {}.",
            other.seq,
            other.by,
            clean(&other.body.sentence())
        );
        Err(Error::refused(text).remedy("if you still want it, repeat the command"))
    }

    /// Sends the entry that follows the relay's head.
    pub async fn send(&self, entry: &Envelope, parts: Option<&Parts>) -> Result<FleetView, Error> {
        self.client.post(&self.path("/log"), &request(entry, parts)).await
    }

    /// Leaves an entry at the relay for other signers. It always ends in an error, which says what they type.
    async fn propose(&self, entry: &Envelope, parts: Option<&Parts>) -> Result<Appended, Error> {
        let (have, need) = self.log.check_proposal(&entry.to_bytes(), now()).map_err(refused)?;
        let _: FleetPendingView = self.client.post(&self.path("/pending"), &request(entry, parts)).await?;
        Err(Error::signatures(format!(
            "You signed. The entry has {have} of {need} signatures, and waits at the relay."
        ))
        .remedy(format!("the next signer types: qb fleet approve {}", long_id(&entry.digest()))))
    }
}
