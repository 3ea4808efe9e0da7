//! Evaluates what arrives on the sockets of a run.

use std::time::{Duration, Instant};

use qb_model::preflight::{ProbeResult, Proto, Served};
use rustix::io::Errno;
use rustix::net::{RecvFlags, sockopt};

use super::{Run, Slot, failed};
use crate::host::clock;
use crate::network::probe::sent::{Sample, Sent};
use crate::network::probe::{ANSWER, ANSWER_BYTES, Answer, PACKET, decode_answer};

/// Most datagrams that are read from one socket before others get their turn.
const READS: usize = 64;

impl Run<'_> {
    /// Reads a socket that has data.
    pub(super) fn receive(&mut self, place: usize) {
        let Some(slot) = self.slots.get(place).and_then(Option::as_ref) else { return };
        let probe = slot.probe;
        match (self.probes[probe].asked.proto, self.probes[probe].asked.how) {
            (Proto::Udp, _) => self.receive_udp(place, probe),
            (Proto::Tcp, Served::Answers) => self.receive_tcp(place, probe),
            (Proto::Tcp, _) => {
                let rtt_us = micros(slot.started.elapsed());
                let result = match sockopt::socket_error(&slot.socket) {
                    Ok(Ok(())) => {
                        let quickest = &mut self.connected[self.probes[probe].target];
                        *quickest = Some(quickest.map_or(rtt_us, |known| known.min(rtt_us)));
                        ProbeResult::Ok { rtt_us }
                    }
                    Ok(Err(errno)) | Err(errno) => failed_late(errno),
                };
                self.finish(probe, result);
            }
        }
    }

    fn receive_tcp(&mut self, place: usize, probe: usize) {
        let Some(slot) = &self.slots[place] else { return };
        let (took, mut bytes) = (slot.started.elapsed(), [0; ANSWER_BYTES + 1]);
        // Incomplete answers stay in the socket's buffer.
        let result = match rustix::net::recv(&slot.socket, &mut bytes[..], RecvFlags::PEEK) {
            Err(Errno::AGAIN | Errno::INTR) => return,
            Err(errno) => failed_late(errno),
            Ok((read, _)) => match decode_answer(&bytes[..read]) {
                Some(answer) => self.answered(probe, &answer, took),
                None if read > 0
                    && read < ANSWER_BYTES
                    && ANSWER.starts_with(&bytes[..read.min(ANSWER.len())]) =>
                {
                    return;
                }
                None => ProbeResult::WrongAnswer,
            },
        };
        self.finish(probe, result);
    }

    fn answered(&mut self, probe: usize, answer: &Answer, took: Duration) -> ProbeResult {
        if !self.is_right(probe, answer) {
            return ProbeResult::WrongAnswer;
        }
        let sample = Sample::of(answer, took, clock::now_us());
        self.record(probe, sample);
        ProbeResult::Ok { rtt_us: sample.rtt_us }
    }

    fn is_right(&self, probe: usize, answer: &Answer) -> bool {
        self.targets[self.probes[probe].target].as_ref().is_some_and(|target| target.node == answer.node)
    }

    fn receive_udp(&mut self, place: usize, probe: usize) {
        let mut bytes = [0; PACKET];
        for _ in 0..READS {
            let Some(slot) = &self.slots[place] else { return };
            let read = match rustix::net::recv(&slot.socket, &mut bytes[..], RecvFlags::empty()) {
                Ok((read, _)) => read,
                Err(Errno::AGAIN) => return,
                Err(Errno::INTR) => continue,
                // The port answered before, and was closed since.
                Err(_) if self.probes[probe].result.is_some() => return self.close(probe),
                Err(errno) => return self.finish(probe, failed_late(errno)),
            };
            let now = Instant::now();
            let Some(answer) = decode_answer(&bytes[..read]) else { continue };
            let sample =
                self.probes[probe].sent.as_mut().and_then(|sent| sent.receive(&answer, now, clock::now_us()));
            let Some(sample) = sample else { continue };
            if !self.is_right(probe, &answer) {
                return self.finish(probe, ProbeResult::WrongAnswer);
            }
            self.last_answer = now;
            self.record(probe, sample);
            let known = &mut self.probes[probe];
            known.result.get_or_insert(ProbeResult::Ok { rtt_us: sample.rtt_us });
            if known.sent.as_ref().is_some_and(Sent::is_complete) {
                return self.close(probe);
            }
        }
        // It sends more data than an answer has, so that its answers cannot be used.
        self.finish(probe, ProbeResult::WrongAnswer);
    }

    /// Keeps the fastest answer of a node: it is the most accurate for distance and clock.
    fn record(&mut self, probe: usize, sample: Sample) {
        let best = &mut self.best[self.probes[probe].target];
        if best.is_none_or(|best| sample.rtt_us < best.rtt_us) {
            *best = Some(sample);
        }
    }

    /// The result for a port that sent nothing. If its connection is open, another program has the port and waits for
    /// a request.
    pub(super) fn silence(&self, probe: usize) -> ProbeResult {
        let mut sockets = self.probes[probe].slots.iter().filter_map(|slot| self.slots[*slot].as_ref());
        let stands = |slot: &Slot| rustix::net::getpeername(&slot.socket).is_ok();
        if self.probes[probe].asked.proto == Proto::Tcp && sockets.any(stands) {
            ProbeResult::WrongAnswer
        } else {
            ProbeResult::Dropped
        }
    }
}

fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}

/// The result of a probe that failed after its start.
fn failed_late(errno: Errno) -> ProbeResult {
    match errno {
        // Firewalls reject with the last two.
        Errno::CONNREFUSED | Errno::HOSTUNREACH | Errno::ACCESS => ProbeResult::Refused,
        // It accepted the connection and closed it without an answer.
        Errno::CONNRESET | Errno::PIPE => ProbeResult::WrongAnswer,
        Errno::TIMEDOUT => ProbeResult::Dropped,
        _ => failed(errno),
    }
}
