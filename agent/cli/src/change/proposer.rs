//! What the approver of a proposal is told about its origin, from the verified audit log.

use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::judgement::proposals::{Proposal, cited_by};
use qb_model::outcome::Reason;
use qb_model::sso::{Credential, Person};

use crate::error::{CliError, sentence};
use crate::proof::verified::Snapshot;
use crate::sentence::{class_label, role, short_key};
use crate::text::clean;

/// What to print before the question.
#[derive(Debug)]
pub struct Review {
    /// Sentences that are safe to print.
    pub lines: Vec<String>,
}

/// The review of the proposal that an intent approves; none if it approves none.
///
/// # Errors
/// That proposal is not open, or is for another action.
pub fn of_intent(site: &Snapshot, intent: &Intent) -> Result<Option<Review>, CliError> {
    site.proposals.approved_by(intent, &site.trust, site.time).map_err(|why| refusal(&why))?;
    let proposal = cited_by(intent).and_then(|digest| site.proposals.get(&digest));
    Ok(proposal.map(|proposal| of_proposal(site, proposal, &intent.action)))
}

pub(crate) fn refusal(why: &Reason) -> CliError {
    let error = CliError::refused(format!("{} Nothing was signed.", sentence(&why.to_string())));
    CliError { reason: Some(why.code().to_owned()), remedy: why.remedy(), ..error }
}

/// The person whose login signed a proposal, by the trust log of that time: the provider's keys may have changed since.
fn person(site: &Snapshot, proposal: &Proposal) -> Option<Person> {
    let credential = Credential::of(&Envelope::parse(&proposal.envelope).ok()?)?;
    let trust = site.trust.before(proposal.index).ok()?;
    trust.sso_person(&credential, proposal.since).ok().filter(|person| person.admin == proposal.by)
}

/// Who proposed `action` with which key, and what the approver cannot see in it.
pub(crate) fn of_proposal(site: &Snapshot, proposal: &Proposal, action: &Action) -> Review {
    let (by, mut lines) = (&proposal.by, Vec::new());
    let by_page = format!("A web page can sign with such a key. If you did not expect this, ask {by}.");
    if let Some((who, admin)) =
        site.trust.signatory(&proposal.key, site.time).zip(site.trust.admins().get(by))
    {
        let (name, class, key) = (clean(&admin.name), class_label(who.class), short_key(&who.key));
        lines.push(format!("Proposed by {by} ({name}, {}) with key {key} of class {class}.", role(who.role)));
        if who.class.listed().is_browser() {
            lines.push(by_page);
        }
    } else if let Some(person) = person(site, proposal) {
        let (name, groups) =
            (clean(&person.username), Vec::from_iter(person.groups.iter().map(|it| it.as_str())));
        let (role, class) = (person.role.map_or("no role", role), class_label(person.class));
        lines.push(format!(
            "Proposed by {by} ({name}, {role} in {}) with a login by single sign-on of class {class}.",
            groups.join(", ")
        ));
        lines.extend(person.class.is_browser().then_some(by_page));
    } else {
        lines.push(format!(
            "Proposed by {by} with key {}, whose login cannot be verified.",
            short_key(&proposal.key)
        ));
    }
    match action {
        Action::TokenMint { .. } => lines.push(format!("{by} has the token's secret, and can add machines with it.")),
        Action::ClusterAddonSet { .. } => {
            lines.push("An add-on can run anything as root on the cluster's nodes. Read its manifest.".into());
        }
        _ if ["alert.channel.set", "backup.target.set"].contains(&action.name()) => lines.push(format!(
            "You cannot check the encrypted secret, which can decide who receives the data. Confirm it with {by}."
        )),
        _ => {}
    }
    Review { lines }
}
