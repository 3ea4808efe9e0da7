//! `docs/cli.md`: the reference of all commands, written from the help texts of the programs themselves.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::commands::{COLUMNS as UNWRAPPED, entries, help, text};
use crate::binaries::Binaries;

/// Columns at which usage and options are wrapped on the page.
const COLUMNS: &str = "100";
const HEAD: &str = "# Commands

Every command of the three programs: `qb` for administrators, `qb-agent` on each machine of a site, `qb-relay` on a
server on the internet. [Tutorial](getting-started/tutorial.md) and [Concepts](getting-started/concepts.md) are the places to begin.

This page is generated from the programs' own help: `just generate` writes it anew.
";
/// Begins the block on flags that the help of every single command of `qb` repeats. The page of `qb` explains them.
const SHARED_FLAGS: &str = "Flags of every command (qb --help explains them):";
/// The only option of a command that has none of its own.
const ONLY_HELP: &str = "Options:\n  -h, --help  Print help";

/// One command as its help describes it.
struct Page {
    /// `qb node list`.
    command: String,
    /// The first sentence of its help.
    summary: String,
    /// Further paragraphs.
    details: String,
    /// Command lines, each with an optional comment behind `#`.
    examples: String,
    /// What the help says below the examples.
    notes: String,
    /// Usage, arguments and options.
    usage: String,
}

/// The page as Markdown.
///
/// # Errors
/// A program cannot be started, or its help cannot be read.
pub fn page(binaries: &Binaries) -> Result<String> {
    let mut out = HEAD.to_owned();
    for program in [&binaries.qb, &binaries.agent, &binaries.relay] {
        let pages = pages(program)?;
        let name = &pages.first().context("a program has a page")?.command;
        write!(out, "\n## Program {name}\n\n| command | does |\n|---|---|\n")?;
        for page in &pages {
            let summary = page.summary.replace('|', "\\|");
            writeln!(out, "| [`{0}`](#{1}) | {summary} |", page.command, page.command.replace(' ', "-"))?;
        }
        pages.iter().for_each(|page| section(page, &mut out));
    }
    Ok(out)
}

fn section(page: &Page, out: &mut String) {
    out.push_str(&format!("\n### {}\n\n{}.\n", page.command, page.summary.trim_end_matches('.')));
    if !page.details.is_empty() {
        out.push_str(&format!("\n{}\n", page.details));
    }
    if !page.examples.is_empty() {
        out.push_str(&format!("\n```sh\n{}\n```\n", page.examples));
    }
    if !page.notes.is_empty() {
        out.push_str(&format!("\n{}\n", page.notes));
    }
    out.push_str(&format!("\n```text\n{}\n```\n", page.usage));
}

/// The pages of a program and of all its commands, each before those below it.
fn pages(program: &Path) -> Result<Vec<Page>> {
    let name = program.file_name().and_then(|n| n.to_str()).context("a program has a name")?;
    let (mut pages, mut left) = (Vec::new(), vec![name.to_owned()]);
    while let Some(command) = left.pop() {
        let ask = |flag, columns| -> Result<String> {
            let answer = help(program, &command, flag, columns)?;
            ensure!(answer.status.success(), "`{command} {flag}` fails: {}", text(&answer.stderr));
            Ok(text(&answer.stdout))
        };
        // The long help has all sentences about the command, the short help one line for each option.
        let short = ask("-h", COLUMNS)?;
        let below = entries(&short).into_iter().filter(|e| e.part == "Commands:" && e.spec != "help");
        let below: Vec<String> = below.map(|e| format!("{command} {}", e.spec)).collect();
        left.extend(below.into_iter().rev());
        let long = ask("--help", UNWRAPPED)?;
        pages.push(read(command, &long, &short)?);
    }
    Ok(pages)
}

fn read(command: String, long: &str, short: &str) -> Result<Page> {
    let (about, _) = long.split_once("\nUsage: ").with_context(|| format!("{command}: help has no usage"))?;
    let (about, below) = about.split_once("\nExamples:\n").unwrap_or((about, ""));
    let (summary, details) = about.split_once("\n\n").unwrap_or((about, ""));
    let (examples, notes) = below.split_once("\n\n").unwrap_or((below, ""));
    // The agent's help names its one example at the end of a sentence.
    let (details, example) = details.split_once("Example: ").unwrap_or((details, ""));
    let usage = &short[short.find("Usage: ").with_context(|| format!("{command}: help has no usage"))?..];
    let usage = usage.split(SHARED_FLAGS).next().unwrap_or_default();
    let usage =
        usage.split("\n\n").map(str::trim_end).filter(|block| !block.is_empty() && *block != ONLY_HELP);
    let examples = examples.lines().chain(example.lines()).map(commented);
    Ok(Page {
        summary: summary.split_whitespace().collect::<Vec<_>>().join(" "),
        details: details.trim().to_owned(),
        examples: examples.collect::<Vec<_>>().join("\n"),
        notes: notes.trim().to_owned(),
        usage: usage.collect::<Vec<_>>().join("\n\n"),
        command,
    })
}

/// `qb node list      shows all` becomes `qb node list  # shows all`.
fn commented(line: &str) -> String {
    match line.trim().split_once("  ") {
        Some((typed, comment)) => format!("{typed}  # {}", comment.trim()),
        None => line.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_has_its_sentence_examples_and_options() {
        let long = "Pour a drink\n\nOnce.\n\nExamples:\n  tap pour tea     a cup of tea\n  tap pour\n\nMind the cup.\n\nUsage: tap pour\n";
        let short = format!(
            "Pour a drink\n\nUsage: tap pour\n\nOptions:\n  --hot  Boil it\n\n{ONLY_HELP}\n\n{SHARED_FLAGS}\n  --cup\n"
        );
        let page = read("tap pour".into(), long, &short).expect("it is help");
        let mut out = String::new();
        section(&page, &mut out);
        assert_eq!(
            out,
            "\n### tap pour\n\nPour a drink.\n\nOnce.\n\n```sh\ntap pour tea  # a cup of tea\ntap pour\n```\n\nMind the cup.\n\n\
             ```text\nUsage: tap pour\n\nOptions:\n  --hot  Boil it\n```\n"
        );
    }
}
