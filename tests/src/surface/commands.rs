//! The commands, arguments and options of a program, read from `--help` of each of its commands.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};

use super::record::{ALONE, ANY, MANY, Promise, Record};

/// Commands that help leaves out and that files outside the packages call: scripts of completion.
const HIDDEN: [&str; 1] = ["qb __complete"];
/// A width at which no text of help is wrapped.
pub(super) const COLUMNS: &str = "100000";

/// The commands, arguments, flags and exit codes of a program. What `before` names and help does not list is
/// asked for one by one: an old name that is kept and no longer shown is kept.
///
/// # Errors
/// The program cannot be started, or its help is no help.
pub fn record(program: &Path, before: &[Record]) -> Result<Record> {
    let name = program.file_name().and_then(|n| n.to_str()).context("a program has a name")?.to_owned();
    let mut record = Record::default();
    let mut left = vec![name.clone()];
    left.extend(HIDDEN.iter().filter(|hidden| is_of(hidden, &name)).map(|hidden| (*hidden).to_owned()));
    while let Some(command) = left.pop() {
        let page = help(program, &command, "--help", COLUMNS)?;
        ensure!(page.status.success(), "`{command} --help` fails: {}", text(&page.stderr));
        let page = text(&page.stdout);
        left.extend(read(&command, &page, &mut record).into_iter().map(|sub| format!("{command} {sub}")));
        formats(&name, &page, &mut record);
    }
    for (old, was) in before.iter().flat_map(|record| &record.0).filter(|(old, _)| is_of(old, &name)) {
        if !record.0.contains_key(old) && !old.ends_with(|c: char| c.is_ascii_digit()) {
            let asked = help(program, old, "--help", COLUMNS)?;
            let (page, said) = (text(&asked.stdout), text(&asked.stderr));
            still((old, was), asked.status.success(), &page, &said, &mut record);
        }
    }
    Ok(record)
}

fn is_of(command: &str, program: &str) -> bool {
    command.split(' ').next() == Some(program)
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Runs a command with `flag`, `-h` or `--help`, on a terminal that is so wide.
pub(super) fn help(program: &Path, command: &str, flag: &str, columns: &str) -> Result<Output> {
    let mut asked = Command::new(program);
    asked.args(command.split(' ').skip(1)).arg(flag);
    asked.env("COLUMNS", columns).env("QB_CONFIG", "/nonexistent/config.toml");
    asked.output().with_context(|| format!("cannot start {}", program.display()))
}

/// Adds what a program takes though its help does not list it: a command that has another name now, or a flag. That
/// is what it answers when it is asked for help behind that name. Default and short form of a flag are not told.
fn still((old, was): (&str, &Promise), helps: bool, page: &str, said: &str, record: &mut Record) {
    let as_before = Promise { stays: was.stays.clone(), ..Promise::default() };
    let flag = old.rsplit(' ').next().is_some_and(|last| last.starts_with("--"));
    if flag && helps {
        record.add(old, as_before.takes([ALONE]));
    } else if flag && said.contains("a value is required") {
        record.add(old, as_before.takes([ANY]));
    } else if helps {
        read(old, page, record);
    }
}

/// Reads one page of help; gives the names of further commands.
fn read(command: &str, page: &str, record: &mut Record) -> Vec<String> {
    record.add(command, Promise::default());
    let usage = page.lines().find_map(|line| line.strip_prefix("Usage: ")).unwrap_or_default();
    let (mut commands, mut arguments) = (Vec::new(), 0);
    for Entry { part, spec, about } in entries(page) {
        match part {
            "Commands:" if spec != "help" => commands.push(spec.to_owned()),
            "Arguments:" => {
                arguments += 1;
                let required = spec.starts_with('<');
                record.add(format!("{command} {arguments}"), Promise { required, ..given(spec, &about) });
            }
            // Every command has this one.
            // 0.1.0 has the second heading.
            "Options:" | "Flags on everything:" | "Flags of every command:" if !spec.contains("--help") => {
                let (name, promise) = flag(spec, &about);
                let required = usage.split(' ').any(|word| word == name);
                record.add(format!("{command} {name}"), Promise { required, ..promise });
            }
            "Exit codes:" => {
                for (code, means) in codes(spec, &about) {
                    record.add(format!("{command} exit {code}"), Promise::default().stays("means", means));
                }
            }
            _ => {}
        }
    }
    commands
}

/// `-o table|json`: what a flag of every command takes stands at the end of the pages of single commands.
fn formats(program: &str, page: &str, record: &mut Record) {
    let words = page.lines().filter(|line| line.starts_with("  -")).flat_map(|line| line.split("  "));
    for (short, given) in words.filter_map(|word| word.trim().split_once(' ')) {
        let of = |promise: &&mut Promise| promise.stays.get("short").is_some_and(|known| known == short);
        let flags = record.0.iter_mut().filter(|(name, _)| name.starts_with(&format!("{program} --")));
        if short.len() == 2
            && given.contains('|')
            && let Some(promise) = flags.map(|(_, promise)| promise).find(of)
        {
            promise.takes.extend(given.split('|').map(str::to_owned));
        }
    }
}

/// What a page explains: under which head, how it is spelled, and the sentence.
pub(super) struct Entry<'a> {
    pub(super) part: &'a str,
    pub(super) spec: &'a str,
    about: String,
}

pub(super) fn entries(page: &str) -> Vec<Entry<'_>> {
    let (mut found, mut part): (Vec<Entry<'_>>, &str) = (Vec::new(), "");
    for line in page.lines() {
        let (text, deep) = (line.trim(), line.len() - line.trim_start().len());
        let begins = match part {
            "Commands:" | "Exit codes:" => deep == 2,
            "Arguments:" => deep == 2 && text.starts_with(['<', '[']),
            _ => (deep == 2 || deep == 6) && text.starts_with('-'),
        };
        if text.is_empty() {
        } else if deep == 0 {
            // `qb --help` lists its commands in groups.
            part = if text.ends_with(" commands:") { "Commands:" } else { text };
        } else if begins {
            let (spec, about) = text.split_once("  ").unwrap_or((text, ""));
            found.push(Entry { part, spec, about: about.trim().to_owned() });
        } else if let Some(last) = found.last_mut().filter(|last| last.part == part) {
            last.about = format!("{} {text}", last.about);
        }
    }
    found
}

/// `-n, --count <N>` and its sentence.
fn flag(spec: &str, about: &str) -> (String, Promise) {
    let long = spec.find("--").map_or(spec, |at| &spec[at..]);
    let end = long.find([' ', '[', '=']).unwrap_or(long.len());
    let (name, value) = long.split_at(end);
    let mut promise = given(value, about);
    if value.is_empty() || value.starts_with('[') {
        promise = promise.takes([ALONE]);
    }
    if let Some((short, _)) = spec.split_once(", ") {
        promise = promise.stays("short", short);
    }
    (name.to_owned(), promise)
}

/// What may be given, as `<N>`, `[=short|full]` or `<NODE>...` and the sentence say.
fn given(value: &str, about: &str) -> Promise {
    let words = value.trim_matches(['<', '>', '[', ']', '.', '=', ' ']);
    let between = |open: &str, close: char| {
        let rest = &about[about.find(open)? + open.len()..];
        Some(rest[..rest.find(close).unwrap_or(rest.len())].trim().to_owned())
    };
    let mut promise = Promise::default();
    if let Some(possible) = between("[possible values: ", ']') {
        promise = promise.takes(possible.split(", "));
    } else if let Some((_, possible)) = about.split_once("Possible values: ") {
        let each = possible.split(" - ").filter_map(|one| one.trim_start_matches("- ").split_once(':'));
        promise = promise.takes(each.map(|(word, _)| word));
    } else if words.contains('|') && !words.contains(char::is_uppercase) {
        promise = promise.takes(words.split('|'));
    } else if !words.is_empty() {
        promise = promise.takes([ANY]);
    }
    if value.ends_with("...") {
        promise = promise.takes([MANY]);
    }
    if let Some(default) = between("[default: ", ']').or_else(|| between("default: ", '[')) {
        promise = promise.stays("default", default);
    }
    match between("[env: ", '=') {
        Some(variable) => promise.stays("variable", variable),
        None => promise,
    }
}

/// `0  done     5  accepted and still going`: columns of codes.
fn codes<'a>(spec: &'a str, about: &'a str) -> Vec<(&'a str, &'a str)> {
    let mut found = Vec::new();
    let mut cells =
        std::iter::once(spec).chain(about.split("  ")).map(str::trim).filter(|cell| !cell.is_empty());
    while let (Some(code), Some(means)) = (cells.next(), cells.next()) {
        found.push((code, means));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "Pours a drink

Examples:
  tap pour tea --sugar 2

Usage: tap pour [OPTIONS] --cup <CUP> <DRINK> [GUEST]...

Commands:
  help  Print this message

Arguments:
  <DRINK>     The drink
  [GUEST]...  Who gets it; default: you

Options:
  -c, --cup <CUP>      Which cup [possible values: big, small]
      --milk[=<KIND>]  With milk
      --sugar <N>
          How many lumps
          
          [env: TAP_SUGAR=]
          [default: 1]

      --heat <HOW>
          How hot

          Possible values:
          - mild: As it comes
          - hot:  Boiled
  -h, --help           Print help

Exit codes:
  0  poured     2  no such drink
  1  spilled
";

    #[test]
    fn a_page_of_help_is_read_whole() {
        let mut record = Record::default();
        assert_eq!(read("tap pour", PAGE, &mut record), Vec::<String>::new());
        let told = record.text().expect("it is written");
        let lines: Vec<&str> = told.lines().map(|line| line.trim_end_matches(',')).collect();
        let wanted = [
            "{",
            r#""tap pour": {}"#,
            r#""tap pour --cup": {"required":true,"takes":["big","small"],"stays":{"short":"-c"}}"#,
            r#""tap pour --heat": {"takes":["hot","mild"]}"#,
            r#""tap pour --milk": {"takes":["no value","value"]}"#,
            r#""tap pour --sugar": {"takes":["value"],"stays":{"default":"1","variable":"TAP_SUGAR"}}"#,
            r#""tap pour 1": {"required":true,"takes":["value"]}"#,
            r#""tap pour 2": {"takes":["many","value"],"stays":{"default":"you"}}"#,
            r#""tap pour exit 0": {"stays":{"means":"poured"}}"#,
            r#""tap pour exit 1": {"stays":{"means":"spilled"}}"#,
            r#""tap pour exit 2": {"stays":{"means":"no such drink"}}"#,
            "}",
        ];
        assert_eq!(lines, wanted);
    }

    #[test]
    fn an_old_name_that_is_not_shown_is_kept() {
        let (mut record, was) = (Record::default(), Promise::default());
        let needs = "error: a value is required for '--cup <CUP>' but none was supplied";
        still(("tap pour --hot", &was), true, PAGE, "", &mut record);
        still(("tap pour --cup", &was), false, "", needs, &mut record);
        still(("tap serve", &was), true, "Usage: tap pour\n", "", &mut record);
        still(("tap pour --gone", &was), false, "", "error: unexpected argument '--gone' found", &mut record);
        still(("tap gone", &was), false, "", "error: unrecognized subcommand 'gone'", &mut record);
        let names: Vec<_> = record.0.keys().map(String::as_str).collect();
        assert_eq!(names, ["tap pour --cup", "tap pour --hot", "tap serve"]);
    }

    #[test]
    fn what_a_flag_on_everything_takes_stands_below() {
        let mut record = Record::default();
        record.add("tap --output", Promise::default().takes([ANY]).stays("short", "-o"));
        formats("tap", "Flags of every command:\n  --site NAME  -o table|json\n", &mut record);
        let takes: Vec<_> = record.0["tap --output"].takes.iter().collect();
        assert_eq!(takes, ["json", "table", "value"]);
    }
}
