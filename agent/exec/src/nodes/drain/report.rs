//! Words what a drain waits for, so that it fits into a node's report. Pure.
//!
//! The site cuts longer texts. Here every cause and every remedy stays, and names that do not fit are counted.

use qb_model::board::REPORT_TEXT_BYTES;
use serde::{Deserialize, Serialize};

/// Most bytes of a text. The rest is room for the words that callers put before it.
const TEXT_BYTES: usize = REPORT_TEXT_BYTES - 48;

/// Names of pods or workloads, grouped by cause, with what helps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    opening: String,
    groups: Vec<(String, Vec<String>)>,
    remedies: Vec<String>,
    /// Whether each heading is what is said of one pod, such as "has no controller".
    #[serde(default)]
    is_about_pods: bool,
}

impl Report {
    /// `opening` is the start of a sentence that each group completes.
    pub(super) fn new(opening: impl Into<String>) -> Self {
        Self { opening: opening.into(), groups: Vec::new(), remedies: Vec::new(), is_about_pods: false }
    }

    /// A report of the pods that block the drain of a node.
    pub(super) fn blocked(node: &str) -> Self {
        Self { is_about_pods: true, ..Self::new(format!("cannot drain {node}:")) }
    }

    /// Adds a group, unless it has no names. The remedy may be empty.
    pub(super) fn with(mut self, heading: &str, names: Vec<String>, remedy: &str) -> Self {
        if !names.is_empty() {
            self.groups.push((heading.to_owned(), names));
            self.remedies.extend((!remedy.is_empty()).then(|| remedy.to_owned()));
        }
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Each heading with its names.
    pub(super) fn groups(&self) -> &[(String, Vec<String>)] {
        &self.groups
    }

    pub(super) fn remedy(&self) -> String {
        self.remedies.join(", and ")
    }

    /// The causes, for a message that has its remedy apart.
    pub(super) fn cause(&self) -> String {
        self.cause_within(TEXT_BYTES)
    }

    /// Causes and remedies in one text.
    pub(crate) fn text(&self) -> String {
        let remedy = if self.remedies.is_empty() { String::new() } else { format!("; {}", self.remedy()) };
        self.cause_within(TEXT_BYTES.saturating_sub(remedy.len())) + &remedy
    }

    /// The causes with all names, for the log.
    pub(super) fn full_cause(&self) -> String {
        self.render(&vec![usize::MAX; self.groups.len()])
    }

    /// Gives each group one more name in turn, for as long as that fits.
    fn cause_within(&self, bytes: usize) -> String {
        let mut shown = vec![0; self.groups.len()];
        loop {
            let before = shown.clone();
            for (at, (_, names)) in self.groups.iter().enumerate() {
                shown[at] += 1;
                if shown[at] > names.len() || self.render(&shown).len() > bytes {
                    shown[at] -= 1;
                }
            }
            if shown == before {
                return self.render(&shown);
            }
        }
    }

    fn render(&self, shown: &[usize]) -> String {
        let group = |((heading, names), shown): (&(String, Vec<String>), &usize)| {
            let (listed, rest) = names.split_at(names.len().min(*shown));
            let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
            match (self.is_about_pods, listed, names.len()) {
                (true, [], 1) => format!("a pod {heading}"),
                (true, [], all) => format!("each of {all} pods {heading}"),
                (true, [one], 1) => format!("pod {one} {heading}"),
                (true, ..) => format!("each of the pods {}{more} {heading}", listed.join(", ")),
                (false, [], all) => format!("{heading} ({all})"),
                (false, ..) => format!("{heading}: {}{more}", listed.join(", ")),
            }
        };
        format!("{} {}", self.opening, Vec::from_iter(self.groups.iter().zip(shown).map(group)).join("; "))
    }
}
