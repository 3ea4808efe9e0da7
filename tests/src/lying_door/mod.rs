//! Checks that a door cannot choose what gets signed.
//!
//! A command or a form runs once behind a proxy that records the door's answers, and then again with each lie about them.
//! It must sign the same as in the first run, or nothing. The proxy refuses what is signed instead of forwarding it, so
//! the site does not change and the recorded answers stay valid.
//!
//! Payloads are compared whole, except for these fields:
//!
//! | field | rule | reason |
//! |---|---|---|
//! | `id` | may differ | It is random. |
//! | `issued_ms` | within twelve hours | It is read from the signer's clock. |
//! | `expires_ms`, also of an order | as many minutes after `issued_ms` | The same. |
//! | `anchor` | index and hash differ together, or neither | A door can always withhold the newest records. |
//!
//! Logins, event streams, tunnels and the routes of a relay's organisations pass unaltered.

mod fleet;
mod lies;
mod proxy;
mod runs;
mod signed;
mod wire;

use anyhow::{Result, ensure};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

pub use lies::Lie;
pub use proxy::Proxy;
pub use runs::{Counts, Ending};
pub use wire::Address;

/// The text of the error with which the proxy answers a signed request.
pub const CAPTURED: &str = "The proxy captured this signature.";

/// What is checked. In all patterns, `*` matches any text.
#[derive(Debug, Default)]
pub struct Case<'a> {
    /// The command or form.
    pub name: &'a str,
    /// How many lies `QB_SEED` chooses; `None` for all.
    pub sample: Option<usize>,
    /// Patterns of [`Lie`]s that are part of every sample.
    pub always: Vec<&'a str>,
    /// Patterns of [`Lie`]s that are left out, unless `always` names them.
    pub omitted: Vec<&'a str>,
    /// Patterns of JSON pointers into the payload whose values differ in every run.
    pub uncompared: Vec<&'a str>,
    /// The same for times that are compared as minutes after `issued_ms`.
    pub relative: Vec<&'a str>,
    /// What the door is allowed to influence.
    pub exceptions: Vec<Exception<'a>>,
    /// Whether an existing payload is signed, so that its id and time must not differ either.
    pub is_approval: bool,
    /// Whether a lie must not make it report success, unless the honest run does. Exceptions have the pointer `exit`.
    pub needs_proof: bool,
    /// Whether entries of a fleet's log are accepted and then withheld from the sites, instead of refused.
    pub is_withheld: bool,
    /// Observations that the test's site cannot make. They count as part of the honest answers.
    pub given: Vec<Lie>,
    /// Documents with further plausible values, such as the list of all nodes.
    pub examples: &'a [Value],
}

/// Allows some lies to change one part of the payload.
#[derive(Debug)]
pub struct Exception<'a> {
    /// A pattern of [`Lie`]s.
    pub lies: &'a str,
    /// A pattern of JSON pointers.
    pub pointer: &'a str,
    /// The only texts that may be signed there; any if this is empty.
    pub among: Vec<&'a str>,
}

/// The result of a check.
#[derive(Debug)]
pub struct Report {
    /// The payloads that were signed behind the honest door.
    pub honest: Vec<Value>,
    /// The number of lies.
    pub tried: usize,
    /// Their effects.
    pub counts: Counts,
    /// One line for each lie that changed what was signed, or made the run fail.
    pub faults: Vec<String>,
}

/// The size of a sample: `usual`, unless `QB_LIES` is another number, `all` or `each`.
pub fn sample(usual: usize) -> Option<usize> {
    std::env::var("QB_LIES").map_or(Some(usual), |lies| lies.parse().ok())
}

/// Whether `QB_LIES` is `each`: every lie gets a run of its own, also where the result is known from another run.
pub fn is_exhaustive() -> bool {
    std::env::var("QB_LIES").is_ok_and(|lies| lies == "each")
}

/// Whether a name begins with one of the comma-separated texts in `QB_COMMANDS`. Without that variable, all names do.
pub fn is_chosen(name: &str) -> bool {
    std::env::var("QB_COMMANDS").unwrap_or_default().split(',').any(|chosen| name.starts_with(chosen.trim()))
}

fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(prefix) else { return false };
    (0..=text.len()).filter_map(|at| text.get(at..)).any(|suffix| matches(rest, suffix))
}

fn is_among(patterns: &[&str], lie: &Lie) -> bool {
    let text = lie.to_string();
    patterns.iter().any(|pattern| matches(pattern, &text))
}

impl Exception<'_> {
    fn allows(&self, lie: &str, difference: &signed::Difference<'_>) -> bool {
        let is_listed =
            difference.signed.is_null() || self.among.iter().any(|text| difference.signed == text);
        matches(self.lies, lie)
            && matches(self.pointer, &difference.pointer)
            && (self.among.is_empty() || is_listed)
    }
}

impl Case<'_> {
    /// Takes half of a sample from the likely lies.
    fn choose(&self, lies: Vec<Lie>, is_likely: impl Fn(&Lie) -> bool) -> Vec<Lie> {
        let (mut chosen, mut others): (Vec<_>, Vec<_>) =
            lies.into_iter().partition(|lie| is_among(&self.always, lie));
        others.retain(|lie| !is_among(&self.omitted, lie));
        lies::dedup(&mut others);
        let Some(count) = self.sample else { return [chosen, others].concat() };
        let seed = std::env::var("QB_SEED").unwrap_or_default();
        others.sort_by_cached_key(|lie| {
            Sha256::digest(format!("{seed} {} {}", self.name, lie.place())).to_vec()
        });
        let likely = Vec::from_iter(others.extract_if(.., |lie| is_likely(lie)).take(count.div_ceil(2)));
        chosen.extend(likely.into_iter().chain(others).take(count));
        chosen
    }

    /// Returns whether the payloads are the honest ones.
    ///
    /// # Errors
    /// No exception allows a difference.
    pub fn compare(&self, lie: &str, honest: &[Value], payloads: &[Value]) -> Result<bool> {
        let (mut lines, mut is_same) = (Vec::new(), true);
        for (at, payload) in payloads.iter().enumerate() {
            let found =
                signed::differences(self, honest.get(at).or(honest.last()).unwrap_or(&Value::Null), payload);
            is_same &= found.is_empty();
            let wrong = found.iter().filter(|found| !self.exceptions.iter().any(|e| e.allows(lie, found)));
            lines.extend(wrong.map(|d| format!("{} = {} instead of {}", d.pointer, d.signed, d.honest)));
        }
        ensure!(lines.is_empty(), "signed {:.600}", lines.join(", "));
        Ok(is_same)
    }
}

impl Proxy {
    /// Calls `run` behind the honest door, and then with the lies. It must begin in the same state each time.
    ///
    /// # Errors
    /// The honest run failed.
    pub fn check(&self, case: &Case<'_>, mut run: impl FnMut() -> Result<()>) -> Result<Report> {
        let mut state = self.state();
        state.recorded.clear();
        state.given.clone_from(&case.given);
        state.is_checking = true;
        drop(state);
        let report = self.try_lies(case, &mut run);
        self.state().is_checking = false;
        report
    }

    fn try_lies(&self, case: &Case<'_>, run: &mut dyn FnMut() -> Result<()>) -> Result<Report> {
        let mut run_with = |lies: &[Lie]| {
            let mut state = self.state();
            (state.lies, state.signed, state.ending) = (lies.to_vec(), Vec::new(), Ending::Other);
            state.withheld = case.is_withheld.then(fleet::Withheld::default);
            drop(state);
            run()?;
            let state = self.state();
            Ok((state.signed.clone(), state.ending))
        };
        let honest = run_with(&[])?;
        let mut recorded = self.state().recorded.clone();
        recorded.retain(|(route, _), _| !route.ends_with(proxy::LOGIN));
        let answers = recorded.iter().map(|((route, _), answer)| (route.as_str(), answer.body.as_slice()));
        let mut lies = lies::all(&Vec::from_iter(answers.clone()), case.examples);
        lies.extend(lies::refusals());
        let views =
            answers.filter_map(|(route, body)| Some((route, serde_json::from_slice(body).ok()?))).collect();
        let actions = String::from_iter(
            honest.0.iter().map(|payload| payload.get("action").unwrap_or(&payload["body"]).to_string()),
        );
        let is_likely = |lie: &Lie| lie.concerns(&views, &actions);
        let is_reduced = case.sample.is_none() && !is_exhaustive();
        let is_alone = |lie: &Lie| !is_reduced || is_likely(lie) || is_among(&case.always, lie);
        let mut unparsable = std::mem::take(&mut self.state().unparsable);
        let mut runs = runs::Runs {
            case,
            honest: &honest,
            run: &mut run_with,
            unparsable: is_reduced.then_some(&mut unparsable),
            counts: Counts::default(),
            faults: Vec::new(),
        };
        for group in runs::groups(case.choose(lies, is_likely), is_alone) {
            runs.try_group(group);
        }
        let runs::Runs { counts, mut faults, .. } = runs;
        self.state().unparsable = unparsable;
        // A client that has stopped signing altogether would pass with every further lie.
        if counts.tried() > 1
            && !honest.0.is_empty()
            && self.signed().is_empty()
            && run_with(&[])?.0.is_empty()
        {
            faults.push(format!("{}: after the lies, nothing is signed behind the honest door", case.name));
        }
        Ok(Report { honest: honest.0, tried: counts.tried(), counts, faults })
    }
}
