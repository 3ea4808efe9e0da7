//! Reads the commands out of the manual's pages.

use anyhow::{Context as _, Result};
use qb_tests::surface::root;

fn read(page: &str) -> Result<String> {
    std::fs::read_to_string(root().join("docs").join(page))
        .with_context(|| format!("cannot read docs/{page}"))
}

/// The pages that the table of contents lists before the reference.
pub(super) fn guides() -> Result<Vec<String>> {
    let contents = read("SUMMARY.md")?;
    let (guides, _) = contents.split_once("# Reference").context("the manual has no reference")?;
    let page = |line: &str| Some(line.split_once("](")?.1.trim_end_matches(')').to_owned());
    Ok(guides.lines().filter_map(page).collect())
}

/// The lines of a page's blocks of shell, without comments.
pub(super) fn commands(page: &str) -> Result<Vec<String>> {
    let (mut all, mut language) = (Vec::new(), "");
    let text = read(page)?.replace("\\\n", " ");
    for line in text.lines().map(str::trim) {
        let command = match line.strip_prefix("```") {
            Some(name) => {
                language = name;
                None
            }
            None if language == "sh" => Some(line),
            None => line.strip_prefix("$ ").filter(|_| language == "console"),
        };
        let words = command.into_iter().flat_map(str::split_whitespace);
        all.push(Vec::from_iter(words.take_while(|word| *word != "#")).join(" "));
    }
    all.retain(|command| !command.is_empty());
    Ok(all)
}

/// Replaces whole words, or sequences of them, by the rules in their order.
pub(super) fn replaced(command: &str, rules: &[(&str, &str)]) -> String {
    let padded = format!(" {command} ");
    let apply =
        |text: String, (from, to): &(&str, &str)| text.replace(&format!(" {from} "), &format!(" {to} "));
    rules.iter().fold(padded, apply).trim().to_owned()
}
