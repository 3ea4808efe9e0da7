//! Datagrams that were sent to one port, and their answers: round trips, packet sizes, losses, clock difference.

use std::time::{Duration, Instant};

use qb_model::preflight::Size;

use super::{Answer, HEADERS, NONCE, encode_request};

/// Sizes that are tried if packets of the full size get lost.
const SMALLER: [u16; 5] = [1_450, 1_400, 1_300, 1_280, 576];
/// Packet size of the smallest request.
const SMALL: u16 = (super::ANSWER_BYTES + HEADERS) as u16;

/// What one answer shows about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) rtt_us: u32,
    /// How far its clock is ahead, in microseconds.
    pub(super) ahead_us: i64,
}

impl Sample {
    /// From an answer that took `took` and arrived at `now_us`.
    pub(super) fn of(answer: &Answer, took: Duration, now_us: u64) -> Self {
        let rtt_us = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        // The node read its clock half a round trip ago. Clocks may show anything, so that this must not overflow.
        let then = i128::from(now_us) - i128::from(rtt_us / 2);
        let ahead = (i128::from(answer.clock_us) - then).clamp(i64::MIN.into(), i64::MAX.into());
        Self { rtt_us, ahead_us: ahead as i64 }
    }
}

struct Datagram {
    at: Instant,
    packet: u16,
    is_back: bool,
}

/// The datagrams to one port.
pub(super) struct Sent {
    /// A random number of this run. Answers with another one are ignored.
    secret: [u8; NONCE - 4],
    /// The full packet size; none if sizes are not measured.
    wanted: Option<u16>,
    /// Number of small datagrams that measure losses.
    echoes: u16,
    all: Vec<Datagram>,
}

impl Sent {
    pub(super) fn new(secret: [u8; NONCE - 4], wanted: Option<u16>, echoes: u16) -> Self {
        Self {
            secret,
            wanted: wanted.filter(|wanted| *wanted > SMALL),
            echoes: echoes.max(1),
            all: Vec::new(),
        }
    }

    /// The next requests: first small ones and one of the full size, then smaller sizes to find out which pass.
    pub(super) fn next(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let first = self.all.is_empty();
        let mut packets: Vec<u16> = Vec::new();
        if first {
            packets.extend(std::iter::repeat_n(SMALL, self.echoes.into()));
        } else if !self.is_answered() {
            packets.push(SMALL);
        }
        if let Some(wanted) = self.wanted.filter(|wanted| self.passed() < *wanted) {
            packets.push(wanted);
            if !first {
                packets.extend(SMALLER.iter().filter(|size| **size < wanted && **size > self.passed()));
            }
        }
        let requests = packets.into_iter().map(|packet| {
            let mut nonce = [0; NONCE];
            let (secret, number) = nonce.split_at_mut(NONCE - 4);
            secret.copy_from_slice(&self.secret);
            // Only a few are ever sent.
            number.copy_from_slice(&(self.all.len() as u32).to_be_bytes());
            self.all.push(Datagram { at: now, packet, is_back: false });
            encode_request(&nonce, packet.into())
        });
        requests.collect()
    }

    /// Records an answer; none if no open request matches.
    pub(super) fn receive(&mut self, answer: &Answer, now: Instant, now_us: u64) -> Option<Sample> {
        let number = answer.nonce.strip_prefix(&self.secret)?;
        let number = u32::from_be_bytes(number.try_into().ok()?) as usize;
        let datagram = self.all.get_mut(number).filter(|datagram| !datagram.is_back)?;
        datagram.is_back = true;
        Some(Sample::of(answer, now.saturating_duration_since(datagram.at), now_us))
    }

    pub(super) fn is_answered(&self) -> bool {
        self.all.iter().any(|datagram| datagram.is_back)
    }

    /// Whether there is nothing more to measure.
    pub(super) fn is_complete(&self) -> bool {
        let (sent, back) = self.losses();
        self.is_answered() && sent == back && self.wanted.is_none_or(|wanted| self.passed() >= wanted)
    }

    fn passed(&self) -> u16 {
        self.all.iter().filter(|datagram| datagram.is_back).map(|datagram| datagram.packet).max().unwrap_or(0)
    }

    /// Which packet sizes passed; none if that was not measured or nothing was answered.
    pub(super) fn size(&self) -> Option<Size> {
        let wanted = self.wanted.filter(|_| self.is_answered())?;
        Some(Size { passed: self.passed(), wanted })
    }

    /// Number of small datagrams that were sent first, and number of their answers.
    pub(super) fn losses(&self) -> (u16, u16) {
        let echoes = self.all.iter().take(self.echoes.into());
        let back = echoes.clone().filter(|datagram| datagram.is_back).count();
        (echoes.count() as u16, back as u16)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::{ANSWER_BYTES, decode_request};
    use super::*;
    use qb_model::ids::NodeId;

    /// A way that lets packets up to `most` bytes through, and of small ones each but the `lost`th.
    fn through(sent: &mut Sent, most: u16, lost: usize, at: Instant) {
        for (place, request) in sent.next(at).into_iter().enumerate() {
            assert!(request.len() >= ANSWER_BYTES);
            if request.len() + HEADERS <= usize::from(most) && place != lost {
                let nonce = decode_request(&request).unwrap();
                let answer = Answer { nonce, node: NodeId([1; 32]), clock_us: 5_000_000 };
                let now = at + Duration::from_micros(400);
                let sample = sent.receive(&answer, now, 4_000_200).unwrap();
                assert_eq!(sample, Sample { rtt_us: 400, ahead_us: 1_000_000 });
                assert_eq!(sent.receive(&answer, now, 0), None, "an answer counts once");
            }
        }
    }

    #[test]
    fn sizes_and_losses_are_told() {
        let now = Instant::now();
        let new = || Sent::new([7; NONCE - 4], Some(1_500), 4);
        // (what passes, which is lost, whether the first round is enough, what is reported in the end)
        for (most, lost, complete, passed, losses) in [
            (1_500, 99, true, 1_500, (4, 4)),
            (1_420, 99, false, 1_400, (4, 4)),
            (1_500, 1, false, 1_500, (4, 3)),
            (100, 99, false, SMALL, (4, 4)),
        ] {
            let mut sent = new();
            through(&mut sent, most, lost, now);
            assert_eq!(sent.is_complete(), complete, "{most}");
            through(&mut sent, most, 99, now);
            assert_eq!(sent.size(), Some(Size { passed, wanted: 1_500 }), "{most}");
            assert_eq!(sent.losses(), losses);
        }
        let mut silent = new();
        through(&mut silent, 0, 99, now);
        assert_eq!((silent.size(), silent.is_answered(), silent.losses()), (None, false, (4, 0)));
    }

    #[test]
    fn answers_of_others_are_none() {
        let mut sent = Sent::new([7; NONCE - 4], None, 1);
        let now = Instant::now();
        let request = sent.next(now).remove(0);
        let mut nonce = decode_request(&request).unwrap();
        nonce[0] = 8;
        let answer = |nonce| Answer { nonce, node: NodeId([1; 32]), clock_us: u64::MAX };
        assert_eq!(sent.receive(&answer(nonce), now, 0), None);
        nonce[0] = 7;
        nonce[NONCE - 1] = 9;
        assert_eq!(sent.receive(&answer(nonce), now, 0), None);
        nonce[NONCE - 1] = 0;
        assert_eq!(sent.receive(&answer(nonce), now, 0).unwrap().ahead_us, i64::MAX);
    }
}
