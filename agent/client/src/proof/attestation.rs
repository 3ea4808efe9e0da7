//! What doors show of a site's state, verified from the pinned charter and compared with what this computer
//! has seen before.

use qb_model::Millis;
use qb_model::attest::{
    Attestation, Attested, Unverified, Verdict, Verifier, compare, judge_door, known_log,
};
use qb_model::limits::ATTESTATION_BYTES;
use qb_model::trust::TrustState;
use qb_portal::paths;

use crate::context::session::Session;
use crate::error::{Error, sentence};
use crate::local::memory::Memory;
use crate::proof::source::Source;
use crate::text::{Clock, age, count};

/// What a door returned.
#[derive(Debug, Clone)]
pub enum DoorState {
    /// A state that a majority of the voters signed.
    Signed(Box<Attested>),
    /// A state without valid signatures, with the door's explanation.
    Unsigned(Unverified, Option<String>),
    /// Nothing, with the reason.
    Unavailable(String),
}

/// A door with the result of its check.
#[derive(Debug, Clone)]
pub struct DoorRow {
    /// The door.
    pub door: String,
    /// What it returned.
    pub shown: DoorState,
    /// The result of the check; `None` if the door returned nothing.
    pub verdict: Option<Verdict>,
}

/// Verifies what a door returned.
pub fn read(verifier: &mut Verifier, document: &Attestation) -> DoorState {
    let why = document.why.clone();
    match document.decode().and_then(|proof| verifier.verify(&proof)) {
        Ok(state) => DoorState::Signed(Box::new(state)),
        Err(error) => DoorState::Unsigned(error, why),
    }
}

/// Compares every door with what this computer remembers, and the doors with one another.
pub fn check_all(doors: Vec<(String, DoorState)>, memory: &Memory, now: Millis) -> Vec<DoorRow> {
    let mut rows: Vec<DoorRow> = Vec::new();
    for (door, shown) in doors {
        let verdict = match &shown {
            DoorState::Signed(state) => {
                let own = judge_door(memory.attested.as_ref(), memory.shown.get(&door), state, now);
                let other = rows.iter().find_map(|row| match &row.shown {
                    DoorState::Signed(before) => compare(before, state),
                    _ => None,
                });
                Some(other.unwrap_or(own))
            }
            DoorState::Unsigned(why, _) => Some(Verdict::Unverified(why.clone())),
            DoorState::Unavailable(_) => None,
        };
        rows.push(DoorRow { door, shown, verdict });
    }
    rows
}

/// The result for the whole site: the worst one of all doors. Doors that returned nothing count only if all did.
pub fn overall(rows: &[DoorRow]) -> Verdict {
    let rank = |verdict: &Verdict| match verdict {
        Verdict::Split { .. } => 0,
        Verdict::RolledBack { .. } => 1,
        Verdict::Unverified(Unverified::None) => 5,
        Verdict::Unverified(_) => 2,
        Verdict::Verified { .. } => 3,
        Verdict::StaleSince(_) => 4,
    };
    let newest = |verdict: &Verdict| match verdict {
        Verdict::Verified { age_ms } => *age_ms,
        Verdict::StaleSince(at) => u64::MAX - at.0,
        _ => 0,
    };
    let verdicts = rows.iter().filter_map(|row| row.verdict.as_ref());
    let worst = verdicts.min_by_key(|verdict| (rank(verdict), newest(verdict)));
    worst.cloned().unwrap_or(Verdict::Unverified(Unverified::None))
}

fn whole_age(ms: u64) -> String {
    if ms < 60_000 { format!("{} s", ms / 1_000) } else { age(ms) }
}

/// A result as text. The web portal uses the same words, and both are compared with the same golden file.
pub fn words(verdict: &Verdict, clock: &Clock) -> String {
    match verdict {
        Verdict::Verified { age_ms } => format!("verified, {} old", whole_age(*age_ms)),
        Verdict::StaleSince(at) => format!("stale since {}", clock.moment(*at)),
        Verdict::RolledBack { ours, theirs } => {
            format!(
                "unverified: rolled back to index {}, index {} was seen before",
                count(*theirs),
                count(*ours)
            )
        }
        Verdict::Split { index, what, .. } => {
            format!("SPLIT VIEW: index {} has two {}", count(*index), what.word())
        }
        Verdict::Unverified(why) => format!("unverified: {why}"),
    }
}

/// Remembers new states. Contradicting ones are not remembered, so that the next run reports them again.
pub fn remember(memory: &mut Memory, rows: &[DoorRow]) {
    for row in rows {
        if let (DoorState::Signed(state), Some(verdict)) = (&row.shown, &row.verdict)
            && !verdict.forbids_signing()
        {
            memory.record(&row.door, state);
        }
    }
}

/// Reads a door's attestation. It need not send the trust log that the verifier has.
pub(crate) async fn fetch(source: &Source<'_>, verifier: &Verifier) -> Result<Attestation, Error> {
    let known = verifier.trust().map(TrustState::log).unwrap_or_default();
    let path = paths::without_log(&paths::attestation(&source.site.config.id.to_string()), known_log(known));
    let mut document: Attestation = source.client.get_bounded(&path, ATTESTATION_BYTES).await?;
    document.put_back(known);
    Ok(document)
}

/// Checks what a door returned, and remembers its state.
fn check_door(
    source: &Source<'_>,
    verifier: &mut Verifier,
    answer: &Result<Attestation, Error>,
) -> Result<DoorRow, Error> {
    let shown = match answer {
        Ok(document) => read(verifier, document),
        Err(error) => DoorState::Unavailable(error.text.clone()),
    };
    let mut rows = Vec::new();
    Memory::update(&source.ctx.paths.memory(&source.site.name), |memory| {
        rows = check_all(
            vec![(source.client.door().to_string(), shown)],
            memory,
            source.ctx.observer.clock().now,
        );
        remember(memory, &rows);
    })?;
    rows.into_iter().next().ok_or_else(|| Error::failed("No door was checked."))
}

/// Checks the state that the door of a session shows, and remembers it.
///
/// # Errors
/// The file with remembered states cannot be read or written.
pub async fn check_session(session: &Session) -> Result<DoorRow, Error> {
    let source = session.source();
    let mut verifier = source.verifier();
    let answer = fetch(&source, &verifier).await;
    check_door(&source, &mut verifier, &answer)
}

/// Returns the door's valid checkpoint and a warning. An old or unsigned state causes a warning only, since the
/// site refuses intents that rest on a wrong history.
///
/// # Errors
/// The state was rolled back, or contradicts what this computer has seen.
pub(crate) fn check_for_signing(
    source: &Source<'_>,
    verifier: &mut Verifier,
    answer: &Result<Attestation, Error>,
) -> Result<(Option<Attested>, Option<String>), Error> {
    let DoorRow { door, shown, verdict } = check_door(source, verifier, answer)?;
    let clock = source.ctx.observer.clock();
    let warning = match &verdict {
        Some(verdict) if verdict.forbids_signing() => {
            let text = format!("{door}: {}. Nothing was signed.", words(verdict, &clock));
            return Err(Error::refused(text).remedy("qb site verify"));
        }
        Some(Verdict::StaleSince(at)) => {
            Some(format!("The state of the site at {door} is outdated since {}.", clock.moment(*at)))
        }
        Some(Verdict::Verified { .. }) => None,
        None | Some(Verdict::Unverified(Unverified::None)) => {
            // Suspicious if the site returned signed states before: somebody may have removed them.
            let memory = Memory::load(&source.ctx.paths.memory(&source.site.name))?;
            memory.attested.map(|_| format!("{door} no longer returns a signed state of the site."))
        }
        Some(verdict) => Some(sentence(&format!("{door}: {}", words(verdict, &clock)))),
    };
    Ok((if let DoorState::Signed(state) = shown { Some(*state) } else { None }, warning))
}

/// Reports the warning about the door's checkpoint, if there is one.
///
/// # Errors
/// See [`Session::verified`].
pub async fn check_before_signing(session: &Session) -> Result<(), Error> {
    session.verified().await?.warning.iter().for_each(|warning| session.ctx.observer.hint(warning));
    Ok(())
}
