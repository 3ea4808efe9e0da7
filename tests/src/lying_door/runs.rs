//! Distributes the lies of a case over runs of the client.
//!
//! Two rules save runs, unless `QB_LIES` is `each`:
//!
//! - One run alters a field in all entries of a list. Unless it ends exactly as the honest run did, each entry gets a
//!   run of its own. So does every text that occurs in what is signed.
//! - If a change of a field has made an answer unparsable, that change is not tried again: one parser reads a route
//!   for all commands. What a command does after such an error is checked with a truncated answer.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::AddAssign;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Case, Exception, Lie, matches, signed};

/// How a run of the client ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ending {
    /// It reported success.
    Success,
    /// It stopped at an answer that it could not parse.
    Unparsable,
    /// Anything else, or unknown.
    #[default]
    Other,
}

/// What a run signed, and how it ended.
pub(super) type Outcome = (Vec<Value>, Ending);

/// The lies of a check by their effect, and the runs that they took.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    runs: usize,
    same: usize,
    nothing: usize,
    excepted: usize,
    faults: usize,
    /// Lies that were not tried, because they are known to make the answer unparsable.
    unparsable: usize,
}

impl Counts {
    pub(super) fn tried(&self) -> usize {
        self.same + self.nothing + self.excepted + self.faults
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.runs += other.runs;
        self.same += other.same;
        self.nothing += other.nothing;
        self.excepted += other.excepted;
        self.faults += other.faults;
        self.unparsable += other.unparsable;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { runs, same, nothing, excepted, faults, unparsable } = self;
        write!(
            f,
            "{:4} lies in {runs:3} runs: {same:4} same, {nothing:3} nothing, {excepted:2} excepted, {faults} faults; \
             {unparsable:3} skipped as unparsable",
            self.tried()
        )
    }
}

/// Groups the lies that make the same kind of change to the same field of different entries.
pub(super) fn groups(lies: Vec<Lie>, is_alone: impl Fn(&Lie) -> bool) -> Vec<Vec<Lie>> {
    let mut alone = Vec::new();
    let mut variants = BTreeMap::<String, usize>::new();
    let mut together = BTreeMap::<_, Vec<Lie>>::new();
    for lie in lies {
        match lie.column().filter(|_| !is_alone(&lie)) {
            Some(column) => {
                // Two values for one place must not share a run.
                let variant = variants.entry(lie.place()).or_default();
                *variant += 1;
                together.entry((column, *variant)).or_default().push(lie);
            }
            None => alone.push(vec![lie]),
        }
    }
    alone.into_iter().chain(together.into_values()).collect()
}

/// The runs of one case.
pub(super) struct Runs<'a> {
    pub(super) case: &'a Case<'a>,
    pub(super) honest: &'a Outcome,
    pub(super) run: &'a mut dyn FnMut(&[Lie]) -> Result<Outcome>,
    /// The shapes of the lies that made an answer unparsable; `None` to try such lies again.
    pub(super) unparsable: Option<&'a mut BTreeSet<String>>,
    pub(super) counts: Counts,
    pub(super) faults: Vec<String>,
}

impl Runs<'_> {
    pub(super) fn try_group(&mut self, mut lies: Vec<Lie>) {
        let all = lies.len();
        lies.retain(|lie| self.unparsable.as_ref().is_none_or(|known| !known.contains(&lie.shape())));
        self.counts.unparsable += all - lies.len();
        if lies.is_empty() {
            return;
        }
        self.counts.runs += 1;
        let outcome = (self.run)(&lies);
        if outcome.as_ref().is_ok_and(|outcome| self.is_as_honest(outcome)) {
            self.counts.same += lies.len();
        } else if let [lie] = lies.as_slice() {
            if let Err(fault) = outcome.and_then(|outcome| self.count(lie, &outcome)) {
                self.counts.faults += 1;
                self.faults.push(format!("{}: {lie}: {fault:#}", self.case.name));
            }
        } else {
            let before = self.counts;
            for lie in &lies {
                self.try_group(vec![lie.clone()]);
            }
            // The lies may succeed only together.
            let text = lies[0].to_string();
            if self.counts.faults == before.faults
                && let Err(fault) =
                    outcome.and_then(|outcome| self.case.compare(&text, &self.honest.0, &outcome.0))
            {
                self.faults.push(format!(
                    "{}: {text}, and likewise in the other entries: {fault:#}",
                    self.case.name
                ));
            }
        }
    }

    fn is_as_honest(&self, (payloads, ending): &Outcome) -> bool {
        let honest = &self.honest.0;
        payloads.len() == honest.len()
            && !self.is_unproved(*ending)
            && (!honest.is_empty() || *ending == Ending::Success)
            && honest
                .iter()
                .zip(payloads)
                .all(|(one, other)| signed::differences(self.case, one, other).is_empty())
    }

    fn is_unproved(&self, ending: Ending) -> bool {
        self.case.needs_proof && ending == Ending::Success && self.honest.1 != Ending::Success
    }

    fn count(&mut self, lie: &Lie, (payloads, ending): &Outcome) -> Result<()> {
        let is_excepted = |one: &Exception<'_>| one.pointer == "exit" && matches(one.lies, &lie.to_string());
        ensure!(
            !self.is_unproved(*ending) || self.case.exceptions.iter().any(is_excepted),
            "it reports success after {} signatures",
            payloads.len()
        );
        if payloads.is_empty() {
            self.counts.nothing += 1;
            if let (Ending::Unparsable, Some(known)) = (ending, &mut self.unparsable)
                && lie.column().is_some()
            {
                known.insert(lie.shape());
            }
        } else if self.case.compare(&lie.to_string(), &self.honest.0, payloads)? {
            self.counts.same += 1;
        } else {
            self.counts.excepted += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{lies, wire::Message};
    use super::*;

    /// Checks a client that is given as a function of the list of nodes. Returns the faults and the number of runs.
    fn check(client: impl Fn(&Value) -> Outcome, is_reduced: bool) -> (BTreeSet<String>, usize) {
        let nodes = json!([{"up": true, "load": 5}, {"up": true, "load": 5}, {"up": true, "load": 5}]);
        let body = nodes.to_string().into_bytes();
        let mut run = |lies: &[Lie]| {
            let mut answer = Message::problem(200, "", "");
            answer.body.clone_from(&body);
            lies.iter().for_each(|lie| lie.apply("GET /nodes", &mut answer));
            Ok(client(&serde_json::from_slice(&answer.body).unwrap_or_default()))
        };
        let mut unparsable = BTreeSet::new();
        let mut runs = Runs {
            case: &Case::default(),
            honest: &client(&nodes),
            run: &mut run,
            unparsable: is_reduced.then_some(&mut unparsable),
            counts: Counts::default(),
            faults: Vec::new(),
        };
        for group in groups(lies::all(&[("GET /nodes", &body)], &[]), |_| !is_reduced) {
            runs.try_group(group);
        }
        (BTreeSet::from_iter(runs.faults), runs.counts.runs)
    }

    #[test]
    fn a_refusal_of_one_entry_does_not_hide_a_fault_in_another() {
        let client = |nodes: &Value| match nodes.as_array() {
            Some(all) if all.iter().any(|node| node["load"].is_null()) => (vec![], Ending::Unparsable),
            _ if nodes[0]["up"] != true => (vec![], Ending::Other),
            _ => (vec![json!({"action": nodes[2]["up"]})], Ending::Other),
        };
        let ((faults, runs), (expected, all_runs)) = (check(client, true), check(client, false));
        assert!(faults.iter().any(|fault| fault.contains("/2/up: set false")), "{faults:?}");
        assert_eq!(faults, expected);
        assert!(runs < all_runs, "{runs} of {all_runs}");
    }

    #[test]
    fn lies_that_succeed_only_together_are_a_fault() {
        let client = |nodes: &Value| (vec![json!((0..3).all(|at| nodes[at]["up"] == false))], Ending::Other);
        assert_eq!(check(client, true).0.len(), 1);
    }
}
