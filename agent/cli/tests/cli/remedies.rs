//! Every command that the product prints exists: each `qb ...` in a text of the source is read with
//! the grammar. Placeholders get values of their kind.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use qb_cli::cmd::help::{command, parse};
use qb_model::dsse::{SecretKey, Signer as _};

/// Words after `qb` that are no nouns: sentences about the program.
const PROSE: [&str; 16] = [
    "cannot",
    "does",
    "signs",
    "is",
    "older",
    "removes",
    "has",
    "that",
    "did",
    "set",
    "spread",
    "configures",
    "expects",
    "choose",
    "then",
    "keeps",
];

fn sources(folder: &Path, out: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap().flatten() {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        let skip =
            ["target", "tests", "tests.rs", "node_modules", "dist", "benches"].contains(&name.as_str());
        if skip || name.starts_with('.') {
            continue;
        }
        if path.is_dir() {
            sources(&path, out);
        } else if name.ends_with(".rs") {
            out.push(path);
        }
    }
}

/// The texts of a source: its string literals, comments left out.
fn literals(source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]").next().unwrap_or_default();
    let lines: String =
        code.lines().filter(|l| !l.trim_start().starts_with("//")).fold(String::new(), |a, l| a + l + "\n");
    let mut out = Vec::new();
    let (mut text, mut inside, mut escaped) = (String::new(), false, false);
    for c in lines.chars() {
        match (inside, c) {
            (true, 'n') if escaped => text.push('\n'),
            (true, _) if escaped => text.push(c),
            (true, '\\') => {
                escaped = true;
                continue;
            }
            (true, '"') => {
                out.push(std::mem::take(&mut text));
                inside = false;
            }
            (true, _) => text.push(c),
            (false, '"') => inside = true,
            (false, _) => {}
        }
        escaped = false;
    }
    out
}

/// The commands in a text: from `qb ` to what ends a command.
fn commands(text: &str) -> Vec<String> {
    const ENDS: &[&str] = &[
        " | ",
        " && ",
        "`",
        "\n",
        ", ",
        "; ",
        ": ",
        " (",
        ". ",
        " or ",
        " and ",
        " then ",
        " does it",
        "  ",
        " here",
        " shows",
        " <",
        " >",
        " founds",
        " the site's",
        " with its",
        ")\"",
    ];
    let mut out = Vec::new();
    for (at, _) in text.match_indices("qb ") {
        let begins = at == 0 || text[..at].ends_with([' ', '`', '(', '\n', ':']);
        let rest = &text[at + 3..];
        let word: String = rest.chars().take_while(char::is_ascii_lowercase).collect();
        if !begins || word.is_empty() || PROSE.contains(&word.as_str()) {
            continue;
        }
        let end = ENDS.iter().filter_map(|end| rest.find(end)).min().unwrap_or(rest.len());
        out.push(format!("qb {}", rest[..end].trim_end_matches(['.', ',', ';', ':', ')'])));
    }
    out
}

/// Words as a shell takes them apart.
pub(super) fn split(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for c in text.chars().chain([' ']) {
        match (quote, c) {
            (Some(q), _) if q == c => quote = None,
            (None, '\'' | '"') => quote = Some(c),
            (None, ' ') if !word.is_empty() => words.push(std::mem::take(&mut word)),
            (None, ' ') => {}
            _ => word.push(c),
        }
    }
    if !word.trim().is_empty() {
        words.push(word.trim().to_owned());
    }
    words
}

/// Words of a command, with values for placeholders; `open` is that of the ones in braces.
fn filled(command: &str, open: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for word in split(command) {
        let before = words.last().map(String::as_str).unwrap_or_default();
        let shout = word.len() > 1 && word.chars().all(|c| c.is_ascii_uppercase() || c == '-');
        words.push(match word.as_str() {
            _ if matches!(before, "-n" | "--owners-needed" | "--batch" | "--threshold") => "3".into(),
            _ if before == "--bundle" => qb_model::Digest([7; 32]).to_string(),
            _ if before.ends_with("-door") => "https://10.0.0.1:8443".into(),
            _ if before == "--pods" => "10.8.0.0/16".into(),
            _ if before == "--services" => "10.9.0.0/16".into(),
            _ if before == "--version" || words.ends_with(&["release".into(), "add".into()]) => {
                "1.36.2".into()
            }
            "FINGERPRINT" if command.contains("release update") => "A".repeat(40),
            _ if before == "--approve" => format!("x1:{:032}", 0),
            "{}" if before == "--allow" => "owners".into(),
            "{}s" if before == "--renew-every" => "60s".into(),
            _ if before == "--class" => "cli".into(),
            _ if before == "--role" && command.contains("sso ") => "viewer".into(),
            _ if before == "--role" => "owner".into(),
            _ if before == "--ignore" => "HOST-MEMORY".into(),
            "KEY" | "PUBLIC-KEY" => key(),
            "KEY,KEY,KEY" => {
                [5, 6, 7].map(|n| SecretKey::from_bytes(&[n; 32]).public_key().to_string()).join(",")
            }
            "N" => "3".into(),
            "FILE" => "x1.json".into(),
            "VERSION" | "{version}" => "1.36.2".into(),
            _ if word.ends_with("=KEY") => format!("x1={}", key()),
            "URL" => "https://relay.example".into(),
            _ if word.contains("url}") => "https://relay.example".into(),
            _ if word.contains("key}") || before == "--public-key" => key(),
            _ if shout && before != "explain" && !word.starts_with("--") => "x1".into(),
            _ => fill(&word, open),
        });
    }
    words
}

fn key() -> String {
    SecretKey::from_bytes(&[1; 32]).public_key().to_string()
}

fn fill(word: &str, open: &str) -> String {
    let (mut out, mut depth) = (String::new(), 0);
    for c in word.chars() {
        match c {
            '{' => {
                depth += 1;
                out.push_str(open);
            }
            '}' => depth -= 1,
            _ if depth == 0 => out.push(c),
            _ => {}
        }
    }
    out
}

/// Whether the grammar takes the words. A verb that is named without its objects is a reference.
fn takes(words: &[String]) -> Result<(), String> {
    let Err(error) = parse(words) else { return Ok(()) };
    let root = command();
    let noun = words.get(1).and_then(|noun| root.find_subcommand(noun));
    let verb = words.get(2).and_then(|verb| noun?.find_subcommand(verb));
    match error.kind() {
        ErrorKind::DisplayHelp => Ok(()),
        ErrorKind::MissingRequiredArgument if verb.is_some() || (noun.is_some() && words.len() == 2) => {
            Ok(())
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand if noun.is_some() => Ok(()),
        _ => Err(error.to_string().lines().next().unwrap_or_default().to_owned()),
    }
}

fn wrong(text: &str) -> Option<String> {
    // Each try builds the whole grammar, so the first that works ends the search.
    let why = takes(&filled(text, "x1")).err()?;
    let is_wrong = [key().as_str(), "owner", "3"].iter().all(|open| takes(&filled(text, open)).is_err());
    is_wrong.then(|| format!("{text}\n    {why}"))
}

#[test]
fn every_command_in_a_text_of_the_product_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = Vec::new();
    for part in ["agent", "consensus", "mesh", "relay"] {
        sources(&root.join(part), &mut files);
    }
    // Many texts name the same command, which is parsed only once.
    let mut found = BTreeMap::new();
    for file in files {
        let name = file.strip_prefix(&root).unwrap().display().to_string();
        for text in literals(&std::fs::read_to_string(&file).unwrap()) {
            found.extend(commands(&text).into_iter().map(|command| (command, name.clone())));
        }
    }
    assert!(found.len() > 100, "the texts are found: {}", found.len());
    let bad =
        Vec::from_iter(found.iter().filter_map(|(text, name)| Some(format!("{name}: {}", wrong(text)?))));
    assert!(bad.is_empty(), "{} commands do not exist:\n{}", bad.len(), bad.join("\n"));
}

/// What drivers and model say is typed as it stands: who names the cluster names the rest as well.
#[test]
fn orders_about_a_cluster_are_whole() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = Vec::new();
    for part in ["agent/drivers", "consensus/model"] {
        sources(&root.join(part), &mut files);
    }
    let texts = files.iter().flat_map(|file| literals(&std::fs::read_to_string(file).unwrap()));
    let orders = texts.flat_map(|text| commands(&text));
    let begins = |order: &String| {
        ["qb cluster attach ", "qb cluster upgrade "].iter().any(|verb| order.starts_with(verb))
    };
    let orders: Vec<String> = orders.filter(begins).collect();
    assert!(orders.len() > 5, "{orders:?}");
    for order in orders {
        assert!(parse(filled(&order, "x1")).is_ok(), "{order}");
    }
}

#[test]
fn every_alert_has_a_way_out_that_exists() {
    for rule in qb_model::alerts::Rule::all() {
        let remedy = rule.remedy("x1");
        if remedy.starts_with("qb ") {
            let command = remedy.split(" | ").next().unwrap();
            assert_eq!(commands(&remedy), [command]);
            assert_eq!(wrong(command), None);
        } else {
            assert!(remedy.starts_with("on x1: "), "{remedy}");
        }
    }
}

#[test]
fn a_command_that_does_not_exist_is_seen() {
    for text in
        ["qb site found", "see `qb admin key list`", "qb intent sing ID", "x: qb node list --wher state:pool"]
    {
        let found = commands(text);
        assert_eq!(found.len(), 1, "{text}");
        assert!(wrong(&found[0]).is_some(), "{text}");
    }
    assert_eq!(commands("first: qb node list, or `qb site status`"), ["qb node list", "qb site status"]);
}
