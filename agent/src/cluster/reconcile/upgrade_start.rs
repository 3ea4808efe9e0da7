//! The wait before the upgrade of this node: its drain, its permits, and whether a halt ends it.

use futures::future::BoxFuture;
use qb_exec::RemoteError;
use qb_model::site::permit::Phase;

/// How the wait before an upgrade ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The node may be upgraded now.
    Ready,
    /// The upgrade was halted, and has not touched this node's software.
    CalledOff,
}

/// Whether an earlier attempt has handed the order to the executor. If so, it must be finished in spite of a halt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Begun {
    No,
    Yes,
    /// An agent of release 0.3, which kept no record, may have. An unfinished drain shows that it has not.
    Unknown,
}

/// What the wait needs from the site and the executor.
pub(super) trait Steps: Sync {
    /// Whether the upgrade is halted; none if the order is no longer active.
    fn is_halted(&self) -> Option<bool>;
    /// Advances the drain. Returns true if the node is drained or needs no drain, and otherwise false after a pause.
    fn drain(&self) -> BoxFuture<'_, Result<bool, RemoteError>>;
    /// Waits a few seconds for a permit, and returns whether it is granted.
    fn ask(&self, phase: Phase) -> BoxFuture<'_, bool>;
    /// Waits until the node takes pods again.
    fn end_drain(&self) -> BoxFuture<'_, ()>;
}

/// Undoes the drain of a halted upgrade. Returns whether it is still halted afterwards, so that the order may end.
pub(super) async fn call_off(steps: &dyn Steps) -> bool {
    steps.end_drain().await;
    steps.is_halted() == Some(true)
}

/// Drains the node and waits for the permit to restart its services. `may_drain` says that it has the permit to drain.
pub(super) async fn wait(steps: &dyn Steps, begun: Begun, mut may_drain: bool) -> Result<Start, String> {
    let mut is_untouched = begun == Begun::No;
    loop {
        let is_halted = steps.is_halted().ok_or("the order is no longer active")?;
        if is_halted && is_untouched {
            if call_off(steps).await {
                return Ok(Start::CalledOff);
            }
            // The upgrade was ordered again meanwhile, and that result would halt it.
            may_drain = false;
            continue;
        }
        if may_drain {
            let is_drained = match steps.drain().await {
                Err(RemoteError::Refused(_)) if is_halted && begun != Begun::Yes => false,
                other => other.map_err(|error| error.to_string())?,
            };
            if !is_drained {
                is_untouched = begun != Begun::Yes;
                continue;
            }
        }
        if steps.ask(if may_drain { Phase::Restart } else { Phase::Drain }).await {
            let is_called_off = is_untouched && steps.is_halted() == Some(true);
            if may_drain && !is_called_off {
                return Ok(Start::Ready);
            }
            may_drain = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;

    /// The expected calls as `CALL:ANSWER`, and between them the admin's commands `halt` and `resume`.
    struct Script {
        words: Vec<&'static str>,
        at: AtomicUsize,
    }

    impl Script {
        fn next_call(&self) -> usize {
            let mut left = self.at.load(Relaxed)..self.words.len();
            left.find(|at| self.words[*at].contains(':')).unwrap_or(self.words.len())
        }

        fn answer(&self, call: &str) -> &'static str {
            let at = self.next_call();
            self.at.store(at + 1, Relaxed);
            let answer = self.words.get(at).copied().and_then(|word| word.strip_prefix(call));
            answer.unwrap_or_else(|| panic!("unexpected {call} at {at} of {:?}", self.words))
        }
    }

    impl Steps for Script {
        fn is_halted(&self) -> Option<bool> {
            Some(self.words[..self.next_call()].iter().rfind(|word| !word.contains(':')) == Some(&"halt"))
        }

        fn drain(&self) -> BoxFuture<'_, Result<bool, RemoteError>> {
            Box::pin(std::future::ready(match self.answer("drain:") {
                "refused" => Err(RemoteError::Refused("blocked".to_owned())),
                answer => Ok(answer == "done"),
            }))
        }

        fn ask(&self, phase: Phase) -> BoxFuture<'_, bool> {
            let call = if phase == Phase::Drain { "may-drain:" } else { "may-restart:" };
            Box::pin(std::future::ready(self.answer(call) == "yes"))
        }

        fn end_drain(&self) -> BoxFuture<'_, ()> {
            self.answer("uncordon:");
            Box::pin(std::future::ready(()))
        }
    }

    #[tokio::test]
    async fn a_halt_ends_the_drain_and_the_wait_for_a_permit_unless_the_upgrade_has_begun() {
        use Start::{CalledOff, Ready};
        for (begun, script, expected) in [
            (Begun::No, "drain:waits drain:done may-restart:yes", Some(Ready)),
            (Begun::No, "drain:refused", None),
            (Begun::No, "halt uncordon:", Some(CalledOff)),
            (Begun::No, "drain:waits halt uncordon:", Some(CalledOff)),
            (Begun::No, "drain:done may-restart:no halt uncordon:", Some(CalledOff)),
            (Begun::No, "drain:done may-restart:yes halt uncordon:", Some(CalledOff)),
            (Begun::No, "halt uncordon: resume may-drain:yes drain:done may-restart:yes", Some(Ready)),
            (Begun::Unknown, "drain:waits halt uncordon:", Some(CalledOff)),
            (Begun::Unknown, "halt drain:refused uncordon:", Some(CalledOff)),
            (Begun::Unknown, "halt drain:done may-restart:yes", Some(Ready)),
            (Begun::Yes, "halt drain:waits drain:done may-restart:yes", Some(Ready)),
            (Begun::Yes, "halt drain:refused", None),
        ] {
            let steps = Script { words: script.split(' ').collect(), at: AtomicUsize::new(0) };
            assert_eq!(wait(&steps, begun, true).await.ok(), expected, "{begun:?}: {script}");
            assert_eq!(steps.next_call(), steps.words.len(), "{begun:?}: {script}");
        }
    }
}
