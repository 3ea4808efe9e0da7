//! Reads `commands.txt` and `fleet.txt`, whose first lines describe their format.

use anyhow::{Context as _, Result, bail, ensure};
use qb_tests::lying_door::{Case, Exception, Lie, is_exhaustive, sample};

/// How many lies each row gets in `just test`, beside those that it names.
const SAMPLE: usize = 1;
/// Lies about the answers that one verifier reads for all commands. Only rows with `verifier` get all of them.
const VERIFIER: [&str; 3] = ["GET /attestation *", "GET /audit?*", "GET /fleet/log?*"];
/// The other rows get these: the verifier then fails, or goes on without a checkpoint or with fewer records.
const VERIFIER_RESULTS: [&str; 5] = [
    "GET /attestation : fail with unavailable",
    "GET /audit?* : fail with unavailable",
    "GET /audit?* /records/0: drop",
    "GET /audit?* /records/0/record: set *",
    "GET /fleet/log?* /entries/0: drop",
];
/// Words that weaken the proof, and therefore need a reason.
const NEED_A_REASON: [&str; 8] =
    ["uncompared", "relative", "except", "given", "unchecked", "unsigned", "unrouted", "unapplied"];

/// A line without its comment, and the indented lines below it.
#[derive(Debug, Clone)]
pub(super) struct Step {
    pub(super) number: usize,
    pub(super) word: String,
    pub(super) text: String,
    pub(super) details: Vec<Step>,
}

pub(super) fn read(name: &str) -> Result<Vec<Step>> {
    let path = format!("{}/tests/site/lying_door/{name}", env!("CARGO_MANIFEST_DIR"));
    let mut steps: Vec<Step> = Vec::new();
    for (number, line) in (1..).zip(std::fs::read_to_string(&path).context(path)?.lines()) {
        let (content, reason) = line.split_once('#').unwrap_or((line, ""));
        let (word, text) = content.trim().split_once(' ').unwrap_or((content.trim(), ""));
        ensure!(!NEED_A_REASON.contains(&word) || !reason.is_empty(), "line {number} needs a reason after #");
        let step = Step { number, word: word.to_owned(), text: text.trim().to_owned(), details: Vec::new() };
        match steps.last_mut() {
            _ if word.is_empty() => {}
            Some(parent) if line.starts_with(' ') => parent.details.push(step),
            _ => steps.push(step),
        }
    }
    Ok(steps)
}

/// Replaces each `{NAME}` by its value.
pub(super) fn expand(text: &str, values: &[(String, String)]) -> String {
    values
        .iter()
        .rev()
        .fold(text.to_owned(), |text, (name, value)| text.replace(&format!("{{{name}}}"), value))
}

impl Step {
    /// The arguments of a row, and the order that they sign.
    pub(super) fn row(&self) -> Result<(&str, &str)> {
        self.text.split_once(" => ").with_context(|| format!("line {} lacks => ORDER", self.number))
    }

    pub(super) fn expanded(&self, values: &[(String, String)]) -> Self {
        let details = self.details.iter().map(|detail| detail.expanded(values)).collect();
        Self { text: expand(&self.text, values), details, ..self.clone() }
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.details.iter().any(|detail| detail.word == word)
    }

    pub(super) fn case<'a>(&'a self, name: &'a str) -> Result<Case<'a>> {
        let mut case = Case { name, sample: sample(SAMPLE), ..Case::default() };
        if case.sample == Some(SAMPLE) {
            // These make qb wait for seconds.
            case.omitted.extend(VERIFIER.into_iter().chain(["POST /intents *"]));
        } else if !self.has("verifier") && !is_exhaustive() {
            case.omitted.extend(VERIFIER);
            case.always.extend(VERIFIER_RESULTS);
        }
        for Step { number, word, text, .. } in &self.details {
            match (word.as_str(), Vec::from_iter(text.split(" => ")).as_slice()) {
                ("always", _) => case.always.push(text),
                ("uncompared", _) => case.uncompared.extend(text.split(' ')),
                ("relative", _) => case.relative.push(text),
                ("approval", _) => case.is_approval = true,
                ("first-use" | "verifier" | "relay" | "withheld" | "fails" | "trusted" | "then", _) => {}
                ("except", [lies, pointers, among @ ..]) => {
                    let among = Vec::from_iter(among.iter().flat_map(|texts| texts.split(' ')));
                    for lies in lies.split(" | ") {
                        let exception = |pointer| Exception { lies, pointer, among: among.clone() };
                        case.exceptions.extend(pointers.split(' ').map(exception));
                    }
                }
                ("given", [route, pointer, value]) => {
                    case.given.push(Lie::set(route, pointer, serde_json::from_str(value)?));
                }
                _ => bail!("line {number} cannot be read: {word} {text}"),
            }
        }
        Ok(case)
    }
}
