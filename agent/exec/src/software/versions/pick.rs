//! Decides which program a unit starts. This runs before every start and uses the stored state only, so that a version
//! that never works is given up even if processes are killed.

use qb_model::ids::Version;

use super::state::{Installed, Program, State, Target};

/// Most starts of a version on trial: one by its executor, and two by systemd.
pub(super) const STARTS: u8 = 3;

/// The program to start, and the state to store before that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Picked {
    pub(super) target: Target,
    pub(super) state: State,
    /// Messages for the journal.
    pub(super) notes: Vec<String>,
}

/// Picks the program. `sound` checks the files of a version; its error says what is wrong.
pub(super) fn pick(
    state: &State,
    packaged: &Version,
    which: Program,
    sound: &dyn Fn(&Installed) -> Result<(), String>,
) -> Picked {
    let mut pick = Pick { state: state.clone(), notes: Vec::new() };
    pick.state.packaged = Some(packaged.clone());
    pick.outdated(packaged);
    let trial = pick.trial(which, sound);
    pick.damaged(sound);
    let target = trial.unwrap_or_else(|| pick.state.settled());
    match which {
        Program::Agent => pick.state.started.agent = Some(target),
        Program::Exec => pick.state.started.exec = Some(target),
    }
    Picked { target, state: pick.state, notes: pick.notes }
}

struct Pick {
    state: State,
    notes: Vec<String>,
}

impl Pick {
    /// A package that is as new or newer wins: an administrator installed it.
    fn outdated(&mut self, packaged: &Version) {
        let old = |held: &Installed| !packaged.precedence(&held.version).is_lt();
        if let Some(trial) = self.state.trial.as_ref().filter(|trial| old(&trial.of)) {
            self.give_up(format!("a package of version {packaged} was installed over {}", trial.of.version));
        }
        if let Some(current) = self.state.current.take_if(|current| old(current)) {
            self.notes.push(format!("the package's version {packaged} replaces {}", current.version));
            self.state.previous = None;
        }
        self.state.previous.take_if(|previous| old(previous));
    }

    /// The version on trial, if this program takes part in the trial now. Its starts are counted, and too many end the
    /// trial.
    fn trial(&mut self, which: Program, sound: &dyn Fn(&Installed) -> Result<(), String>) -> Option<Target> {
        let trial = self.state.trial.as_mut()?;
        let starts = match (which, trial.confirmed) {
            (Program::Agent, false) => &mut trial.agent_starts,
            (Program::Exec, true) => &mut trial.exec_starts,
            (Program::Exec, false) => return None,
            // The agent has confirmed once. The trial continues with its executor.
            (Program::Agent, true) => {
                return match sound(&trial.of) {
                    Ok(()) => Some(trial.of.target()),
                    Err(why) => self.give_up(why),
                };
            }
        };
        if *starts >= STARTS {
            let why = format!(
                "{} {} was started {STARTS} times and never became ready",
                which.name(),
                trial.of.version
            );
            return self.give_up(why);
        }
        *starts += 1;
        match sound(&trial.of) {
            Ok(()) => Some(trial.of.target()),
            Err(why) => self.give_up(why),
        }
    }

    fn damaged(&mut self, sound: &dyn Fn(&Installed) -> Result<(), String>) {
        while let Some(current) = &self.state.current {
            let Err(why) = sound(current) else { return };
            self.notes.push(why);
            self.state.current = self.state.previous.take();
        }
    }

    fn give_up(&mut self, why: String) -> Option<Target> {
        self.notes.push(format!("going back to the previous version: {why}"));
        self.state.give_up(why);
        None
    }
}

#[cfg(test)]
#[path = "pick_tests.rs"]
mod tests;
