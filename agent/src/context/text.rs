//! Makes text from other machines safe to display: removes control characters and limits the length.

use qb_model::board::NodeReport;
use qb_model::facts::Facts;
use qb_model::words::abridged;

/// Longest text of a fact about a machine, in characters.
const MAX_TEXT: usize = 128;
/// Largest number of addresses of a node.
const MAX_ADDRESSES: usize = 16;

/// Longest text of a step or its error in a report, in bytes: room for what failed and a command.
const MAX_STEP: usize = 700;
/// Longest sentence in bytes. It may consist of several texts of a report.
const MAX_LINE: usize = 2_000;

/// Removes control characters and characters that change the text direction, and cuts the text to 128
/// characters.
pub fn clean(text: &str) -> String {
    clean_to(text, MAX_TEXT)
}

/// Like [`clean`], but for sentences: joins the lines, and leaves out the middle of more than 2,000 bytes.
pub fn clean_line(text: &str) -> String {
    clean_cause(text, MAX_LINE)
}

fn clean_cause(text: &str, bytes: usize) -> String {
    abridged(&clean_to(&text.trim_end().replace('\n', " "), usize::MAX), bytes)
}

fn clean_to(text: &str, max: usize) -> String {
    text.chars()
        .filter(|c| {
            !c.is_control()
                && !matches!(*c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        })
        .take(max)
        .collect()
}

/// Cleans all texts of a node's report.
pub fn clean_report(mut report: NodeReport) -> NodeReport {
    report.bound();
    report.facts = clean_facts(report.facts);
    report.executor = clean(&report.executor);
    for unit in &mut report.units {
        unit.name = clean(&unit.name);
        unit.state = clean_cause(&unit.state, MAX_STEP);
    }
    for measure in report.measures.iter_mut().flatten() {
        measure.detail = clean_line(&measure.detail);
    }
    for outcome in &mut report.keeping {
        (outcome.text, outcome.remedy) = (clean_line(&outcome.text), clean_line(&outcome.remedy));
    }
    for text in report.removals.iter_mut().flat_map(|one| [&mut one.title, &mut one.text, &mut one.remedy]) {
        *text = clean_line(text);
    }
    if let Some(work) = &mut report.work {
        work.title = clean_cause(&work.title, MAX_STEP);
        if let Some((error, remedy)) = &mut work.error {
            (*error, *remedy) = (clean_cause(error, MAX_STEP), clean_cause(remedy, MAX_STEP));
        }
    }
    if let Some(upkeep) = &mut report.upkeep {
        upkeep.certificate = clean(&upkeep.certificate);
        let (trouble, remedy) = &mut upkeep.trouble;
        (*trouble, *remedy) = (clean_line(trouble), clean_line(remedy));
    }
    report
}

/// Cleans all texts of the facts that a node reports about its machine.
pub fn clean_facts(mut facts: Facts) -> Facts {
    facts.addresses.truncate(MAX_ADDRESSES);
    for text in facts.addresses.iter_mut().chain([
        &mut facts.os,
        &mut facts.kernel,
        &mut facts.arch,
        &mut facts.agent,
        &mut facts.zone,
    ]) {
        *text = clean(text);
    }
    facts
}

/// The words by which people compare a key or a site id, separated by blanks.
pub fn words_of(bytes: &[u8; 32]) -> String {
    qb_model::words::words(bytes).join(" ")
}

#[cfg(test)]
mod tests {
    use super::{MAX_STEP, clean, clean_cause};

    #[test]
    fn a_long_error_keeps_what_failed_and_why_and_says_where_the_rest_is() {
        for filler in ["x", "ø", "語\n"] {
            let text = clean_cause(&format!("it failed: {}\nthe disk is full", filler.repeat(900)), MAX_STEP);
            assert!(text.starts_with("it failed: ") && text.ends_with(" the disk is full"), "{text}");
            assert!(text.len() <= MAX_STEP && text.contains("qb node logs NODE"), "{text}");
            assert_eq!(clean_cause(&text, MAX_STEP), text);
        }
    }

    #[test]
    fn control_and_direction_characters_go() {
        assert_eq!(clean("a\u{1b}[31mb\u{202e}c\n"), "a[31mbc");
        assert_eq!(clean(&"x".repeat(500)).len(), 128);
    }
}
