//! Checks that a door cannot choose what gets signed.
//!
//! A command or a form runs once behind a proxy that records the door's answers, and then once for each lie about them.
//! It must sign the same as in the first run, or nothing. The proxy refuses what is signed instead of forwarding it, so
//! the site does not change and the recorded answers stay valid.
//!
//! Payloads are compared whole, except for these fields:
//!
//! | field | rule | reason |
//! |---|---|---|
//! | `id` | may differ | It is random. |
//! | `issued_ms` | within twelve hours | It is read from the signer's clock. |
//! | `expires_ms` | as many minutes after `issued_ms` | The same. |
//! | `anchor` | index and hash differ together, or neither | A door can always withhold the newest records. |
//!
//! Logins, event streams, tunnels and the routes of a relay's organisations pass unaltered.

mod lies;
mod proxy;
mod signed;
mod wire;

use anyhow::{Result, ensure};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

pub use lies::Lie;
pub use proxy::Proxy;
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
    /// Patterns of JSON pointers into the payload whose values differ in every run.
    pub uncompared: Vec<&'a str>,
    /// The same for times that are compared as minutes after `issued_ms`.
    pub relative: Vec<&'a str>,
    /// What the door is allowed to influence.
    pub exceptions: Vec<Exception<'a>>,
    /// Whether an existing payload is signed, so that its id and time must not differ either.
    pub is_approval: bool,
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
    /// One line for each lie that changed what was signed, or made the run fail.
    pub faults: Vec<String>,
}

/// The size of a sample: `usual`, unless `QB_LIES` is another number or `all`.
pub fn sample(usual: usize) -> Option<usize> {
    std::env::var("QB_LIES").map_or(Some(usual), |lies| lies.parse().ok())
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
        let Some(count) = self.sample else { return lies };
        let is_fixed = |lie: &Lie| self.always.iter().any(|pattern| matches(pattern, &lie.to_string()));
        let (mut chosen, mut others): (Vec<_>, Vec<_>) = lies.into_iter().partition(is_fixed);
        let seed = std::env::var("QB_SEED").unwrap_or_default();
        others.sort_by_cached_key(|lie| {
            Sha256::digest(format!("{seed} {} {}", self.name, lie.place())).to_vec()
        });
        let likely = Vec::from_iter(others.extract_if(.., |lie| is_likely(lie)).take(count.div_ceil(2)));
        chosen.extend(likely.into_iter().chain(others).take(count));
        chosen
    }

    fn compare(&self, lie: &str, honest: &[Value], payloads: &[Value]) -> Result<()> {
        let mut lines = Vec::new();
        for (at, payload) in payloads.iter().enumerate() {
            let found =
                signed::differences(self, honest.get(at).or(honest.last()).unwrap_or(&Value::Null), payload);
            let wrong = found.iter().filter(|found| !self.exceptions.iter().any(|e| e.allows(lie, found)));
            lines.extend(wrong.map(|d| format!("{} = {} instead of {}", d.pointer, d.signed, d.honest)));
        }
        ensure!(lines.is_empty(), "signed {:.600}", lines.join(", "));
        Ok(())
    }
}

impl Proxy {
    /// Calls `run` behind the honest door, and then once for each lie. It must begin in the same state each time.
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
        let mut run_with = |lie: Option<&Lie>| {
            self.state().lie = lie.cloned();
            self.state().signed.clear();
            run().map(|()| self.signed())
        };
        let honest = run_with(None)?;
        let recorded = self.state().recorded.clone();
        let answers = recorded.iter().map(|((route, _), answer)| (route.as_str(), answer.body.as_slice()));
        let mut lies = lies::all(&Vec::from_iter(answers.clone()), case.examples);
        lies.extend(lies::refusals());
        let views =
            answers.filter_map(|(route, body)| Some((route, serde_json::from_slice(body).ok()?))).collect();
        let actions = String::from_iter(honest.iter().map(|payload| payload["action"].to_string()));
        let lies = case.choose(lies, |lie| lie.concerns(&views, &actions));
        let mut faults = Vec::new();
        let mut signs_again = honest.is_empty();
        for lie in &lies {
            let payloads = run_with(Some(lie));
            signs_again = honest.is_empty() || !self.signed().is_empty();
            if let Err(fault) =
                payloads.and_then(|payloads| case.compare(&lie.to_string(), &honest, &payloads))
            {
                faults.push(format!("{}: {lie}: {fault:#}", case.name));
            }
        }
        // A client that has stopped signing altogether would pass with every lie.
        if !signs_again && run_with(None)?.is_empty() {
            faults.push(format!("{}: after the lies, nothing is signed behind the honest door", case.name));
        }
        Ok(Report { honest, tried: lies.len(), faults })
    }
}
