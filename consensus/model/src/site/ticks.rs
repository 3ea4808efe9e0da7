//! Site time: what voters' signed clocks attest together, and how a tick carries them.
//!
//! A voter signs "it is at least this late". The site's time is the latest one that a majority attests, so at least one
//! honest voter agrees with it while fewer than a majority lie. A single clock in the year 2100 changes nothing, and
//! neither does a leader that leaves clocks out.

use crate::basics::ids::Millis;
use crate::basics::limits::TICK_STAMPS;
use crate::orders::statement::SignedBytes;

/// The body of a tick.
pub fn encode(stamps: &[SignedBytes]) -> Vec<u8> {
    // Serializing into memory fails for no list of bytes.
    postcard::to_vec(stamps).unwrap_or_default()
}

/// The stamps of a tick's body; none if it is not exact or holds more than voters can have signed.
pub fn decode(body: &[u8]) -> Option<Vec<SignedBytes>> {
    let (stamps, rest): (Vec<SignedBytes>, _) = postcard::take_from_bytes(body).ok()?;
    (rest.is_empty() && stamps.len() <= TICK_STAMPS).then_some(stamps)
}

/// The greatest time that a majority of `voters` attests; none if fewer attest one. `times` holds one of
/// each voter.
pub fn attested(mut times: Vec<Millis>, voters: usize) -> Option<Millis> {
    #[cfg(mutant)]
    let voters = if crate::mutant::planted("one-clock-is-enough") { 1 } else { voters };
    times.sort_unstable_by(|a, b| b.cmp(a));
    times.get(voters / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::ids::PublicKey;
    use crate::signing::key::Signature;

    #[test]
    fn a_minority_moves_nothing() {
        for (times, voters, want) in [
            (&[5][..], 1, Some(5)),
            (&[], 1, None),
            (&[5], 2, None),
            (&[5, 9], 2, Some(5)),
            (&[900], 3, None),
            (&[900, 7], 3, Some(7)),
            (&[7, 900, 8], 3, Some(8)),
            (&[900, 901, 7], 5, Some(7)),
            (&[900, 901], 5, None),
            (&[1, 2, 3, 4, 5], 5, Some(3)),
        ] {
            let times = times.iter().map(|ms| Millis(*ms)).collect();
            assert_eq!(attested(times, voters), want.map(Millis), "{voters}");
        }
    }

    #[test]
    fn a_body_is_exact_and_bounded() {
        let stamp = SignedBytes { body: vec![1, 2], key: PublicKey([3; 32]), sig: Signature([4; 64]) };
        let most = vec![stamp.clone(); TICK_STAMPS];
        let mut bytes = encode(&most);
        assert_eq!(decode(&bytes), Some(most));
        bytes.push(0);
        assert_eq!(decode(&bytes), None);
        assert_eq!(decode(&encode(&vec![stamp; TICK_STAMPS + 1])), None);
        assert_eq!(decode(&[]), None);
    }
}
