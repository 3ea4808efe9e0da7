//! What the answers to probes say about a leader, as pure functions.

use std::time::Duration;

use tokio::time::Instant;

/// Probes of one round. If a quarter of all packets is lost, 44 % of the probes get no answer, and all of a round get none
/// twice in a billion rounds.
pub(super) const PROBES: u32 = 24;
/// How long a round takes, besides a round trip.
pub(super) const WINDOW: Duration = Duration::from_millis(150);
/// With fewer answers the network is too bad for TCP to recover, and waiting would not help.
const FEWEST: u32 = 4;
/// With more answers the network loses too little to explain a stalled connection.
const MOST: u32 = PROBES - 3;
/// A round that takes longer shows that this machine is busy.
const OVERLONG: Duration = Duration::from_millis(225);
/// A leader that is further away is not replaced early: long paths fail for moments too often.
const NEAR: Duration = Duration::from_millis(10);
/// A leader that shows no sign of life for this long in a round has paused.
const PROMPT: Duration = Duration::from_millis(50);
/// After a pause, no leader is replaced early for this long. So pauses cause at most one early election in this time.
const CAUTION: Duration = Duration::from_secs(600);
/// The shortest and the longest time between two trials of whether the leader answers probes.
const TRIAL_SOON: Duration = Duration::from_secs(1);
const TRIAL_LATEST: Duration = Duration::from_secs(60);

/// What a round of probes found.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Round {
    /// Probes that were answered.
    pub(super) answers: u32,
    /// When the first answer came, since the round began.
    pub(super) first: Option<Duration>,
    /// Whether the node still leads, if it answered the echo over its connection.
    pub(super) leads: Option<bool>,
    /// An append arrived, which ends the round.
    pub(super) heard: bool,
    pub(super) lasted: Duration,
}

/// What a round means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    /// The heartbeat was only late.
    Heard,
    /// The node does not lead any more.
    Resigned,
    /// Nothing at all came from it.
    Silent,
    /// It can hardly be reached.
    Faint,
    /// It runs, and the network loses packets: its connection waits for a retransmission.
    Lossy,
    /// It runs, and the network is not why its heartbeats are missing.
    Reachable,
}

impl Round {
    pub(super) fn finding(&self) -> Finding {
        match (self.leads, self.answers) {
            (Some(false), _) => Finding::Resigned,
            _ if self.heard => Finding::Heard,
            (None, 0) => Finding::Silent,
            (_, 0..FEWEST) => Finding::Faint,
            (_, FEWEST..=MOST) => Finding::Lossy,
            _ => Finding::Reachable,
        }
    }
}

/// What trials have shown of one leader.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Trials {
    /// The round trip of the last trial that was answered. `None`: this leader has never answered a probe.
    pub(super) round_trip: Option<Duration>,
    /// The last trial was answered within [`NEAR`].
    near: bool,
    /// When the last trial ended, and the time until the next.
    last: Option<(Instant, Duration)>,
}

impl Trials {
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.last.is_none_or(|(at, pause)| now >= at + pause)
    }

    /// Records a trial. One that failed is repeated soon, then ever more rarely. Returns whether it was the first.
    pub(super) fn record(&mut self, round_trip: Option<Duration>, now: Instant) -> bool {
        let near = round_trip.is_some_and(|time| time <= NEAR);
        let pause = match self.last {
            _ if near => TRIAL_LATEST,
            Some((_, pause)) if !self.near => TRIAL_LATEST.min(pause * 2),
            _ => TRIAL_SOON,
        };
        (self.near, self.round_trip) = (near, round_trip.or(self.round_trip));
        self.last.replace((now, pause)).is_none()
    }
}

/// Remembers that a leader paused. Leaders share hosts and switches, so it outlasts a change of the leader.
#[derive(Debug, Default)]
pub(super) struct Caution {
    until: Option<Instant>,
}

impl Caution {
    /// Records a round. Returns whether it alone is reason enough to take the leader for gone.
    pub(super) fn convicts(&mut self, round: &Round, trials: &Trials, now: Instant) -> bool {
        let (finding, calm) = (round.finding(), self.until.is_none_or(|until| now >= until));
        if trials.near && finding != Finding::Resigned && round.first.unwrap_or(round.lasted) > PROMPT {
            self.until = Some(now + CAUTION);
        }
        finding == Finding::Silent && calm && trials.near && round.lasted <= OVERLONG
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    const SILENT: Round = Round { answers: 0, first: None, leads: None, heard: false, lasted: WINDOW };

    fn after(round_trips: &[Option<Duration>], now: Instant) -> Trials {
        let mut trials = Trials::default();
        for (n, round_trip) in round_trips.iter().enumerate() {
            assert_eq!(trials.record(*round_trip, now), n == 0);
        }
        trials
    }

    #[test]
    fn findings() {
        for (answers, leads, heard, expected) in [
            (0, None, false, Finding::Silent),
            (0, None, true, Finding::Heard),
            (0, Some(true), false, Finding::Faint),
            (3, None, false, Finding::Faint),
            (4, None, false, Finding::Lossy),
            (21, Some(true), false, Finding::Lossy),
            (22, None, false, Finding::Reachable),
            (12, Some(false), false, Finding::Resigned),
        ] {
            let round = Round { answers, leads, heard, ..SILENT };
            assert_eq!(round.finding(), expected, "{round:?}");
        }
    }

    #[test]
    fn silence_counts_only_of_a_leader_that_answered_quickly_and_on_a_machine_that_is_not_busy() {
        let now = Instant::now();
        let table: [(&[Option<Duration>], Round, bool); 7] = [
            (&[Some(ms(1))], SILENT, true),
            (&[None, Some(ms(1))], SILENT, true),
            (&[], SILENT, false),
            (&[Some(ms(30))], SILENT, false),
            (&[Some(ms(1)), None], SILENT, false),
            (&[Some(ms(1))], Round { lasted: ms(300), ..SILENT }, false),
            (&[Some(ms(1))], Round { answers: 1, ..SILENT }, false),
        ];
        for (n, (trials, round, expected)) in table.into_iter().enumerate() {
            assert_eq!(Caution::default().convicts(&round, &after(trials, now), now), expected, "row {n}");
        }
    }

    #[test]
    fn after_a_pause_silence_does_not_count_for_a_while() {
        let now = Instant::now();
        let trials = after(&[Some(ms(1))], now);
        for (before, is_pause) in [
            (SILENT, true),
            (Round { heard: true, lasted: ms(80), ..SILENT }, true),
            (Round { answers: 24, first: Some(ms(80)), ..SILENT }, true),
            (Round { heard: true, lasted: ms(20), ..SILENT }, false),
            (Round { answers: 12, first: Some(ms(10)), ..SILENT }, false),
            (Round { leads: Some(false), ..SILENT }, false),
        ] {
            for (later, expected) in [(CAUTION / 2, !is_pause), (CAUTION, true)] {
                let mut caution = Caution::default();
                caution.convicts(&before, &trials, now);
                assert_eq!(caution.convicts(&SILENT, &trials, now + later), expected, "{before:?}");
            }
        }
    }

    #[test]
    fn failed_trials_are_repeated_ever_more_rarely() {
        let now = Instant::now();
        let table: [(&[Option<Duration>], u64); 5] = [
            (&[Some(ms(1))], 60_000),
            (&[None], 1_000),
            (&[None, Some(ms(30)), None], 4_000),
            (&[None; 9], 60_000),
            (&[Some(ms(1)), None], 1_000),
        ];
        for (trials, pause) in table {
            let trials = after(trials, now);
            assert!(!trials.is_due(now + ms(pause - 1)) && trials.is_due(now + ms(pause)), "{trials:?}");
        }
    }
}
