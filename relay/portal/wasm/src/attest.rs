//! What a site's voters signed of its state. Trust log and voters seldom change, so they are verified apart.

use qb_model::attest::{self, Attestation, Attested, Memory, Unverified, Verdict, VoterSet};
use qb_model::basics::json::from_slice;
use serde_json::json;

use crate::call::{Answer, Call, ensure};
use crate::trust;

/// The pinned `site` and the bytes of an attestation: its trust, and a handle for its voters.
pub(crate) fn voters(call: &mut Call<'_>) -> Answer {
    let proof = from_slice::<Attestation>(call.bytes)?.decode()?;
    let trust = attest::verify_trust(call.argument(0)?, &proof)?;
    let founding = proof.checkpoint.as_ref().and(proof.founding.as_ref()).ok_or(Unverified::None)?;
    let set = attest::chain(&trust, founding, &proof.roster, &proof.voters)?;
    Ok(json!({"trust": trust::view(call, trust)?, "voters": call.keep(set)}))
}

/// Refuses an index that JavaScript would round, because the pages store and compare it.
pub(crate) fn check_index(signed: &Attested) -> Answer<()> {
    ensure(signed.index < 1 << f64::MANTISSA_DIGITS, "the index of its checkpoint is too large")
}

/// `trust`, `voters` and the bytes of an attestation, of which only the checkpoint counts: what they signed.
pub(crate) fn checkpoint(call: &mut Call<'_>) -> Answer {
    let signed = from_slice::<Attestation>(call.bytes)?.decode()?.checkpoint;
    let set = call.held::<VoterSet>(1)?.clone();
    let attested = attest::verify_checkpoint(call.held(0)?, set, &signed.ok_or(Unverified::None)?)?;
    check_index(&attested)?;
    let mut view = json!(Memory::from(&attested));
    view["site"] = json!(attested.site);
    view["term"] = attested.term.into();
    view["seq"] = attested.voters.seq.into();
    view["voters"] = json!(attested.voters.nodes);
    view["signed"] = json!(attested.signed);
    view["handle"] = call.keep(attested);
    Ok(view)
}

/// `checkpoint`, what is `remembered` or null, `time`: the verdict, and what to remember now.
pub(crate) fn judge(call: &Call<'_>) -> Answer {
    let (shown, mut memory): (&Attested, Option<Memory>) = (call.held(0)?, call.argument(1)?);
    let verdict = attest::judge(memory.as_ref(), shown, call.argument(2)?);
    if matches!(verdict, Verdict::Verified { .. } | Verdict::StaleSince(_)) {
        Memory::advance(&mut memory, shown);
    }
    let verdict = match verdict {
        Verdict::Verified { .. } => json!({"kind": "verified", "at": shown.log_time}),
        Verdict::StaleSince(since) => json!({"kind": "stale", "since": since}),
        Verdict::RolledBack { ours, theirs } => json!({"kind": "back", "ours": ours, "theirs": theirs}),
        Verdict::Split { index, what, ours, theirs } => {
            json!({"kind": "split", "index": index, "what": what.word(), "ours": ours, "theirs": theirs})
        }
        Verdict::Unverified(why) => json!({"kind": "unverified", "why": why.to_string()}),
    };
    Ok(json!({"verdict": verdict, "seen": memory}))
}
