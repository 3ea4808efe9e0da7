//! Repeats rows of the table as requests to `qb serve`. They are made from its OpenAPI document and from the help of each route's
//! command, so a new route is covered as soon as its command has a row.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use qb_tests::command::{Qb, Ran};
use qb_tests::process::Process;
use qb_tests::relay::Door;
use qb_tests::wait::eventually;
use serde_json::{Map, Value, json};

use super::table::{Step, expand};
use crate::SOON;

/// Parameters that are no arguments of a command.
const NOT_ARGUMENTS: [&str; 5] = ["site", "fleet", "wait", "dry_run", "Idempotency-Key"];
/// How an operation reports that its command has crashed.
const CRASHED: &str = "The command was interrupted";

/// A route that changes a site or a fleet.
pub(super) struct Route {
    /// The `operationId`.
    pub(super) id: String,
    /// Nouns and verb.
    pub(super) command: String,
    /// The flags that the command always gets.
    fixed: Vec<String>,
    method: String,
    path: String,
    /// The schemas of its fields.
    fields: BTreeMap<String, Value>,
    /// The fields that are positional arguments, in their order.
    positional: Vec<String>,
    /// For each spelling of a flag, its field and whether it takes the next word.
    flags: BTreeMap<String, (String, bool)>,
}

/// A row as a request. It still has the row's placeholders.
pub(super) struct Request {
    pub(super) id: String,
    method: String,
    path: String,
    body: Map<String, Value>,
    /// Whether the route supplies a value that the command would not.
    pub(super) has_default: bool,
}

/// The flags in a help text, as in [`Route::flags`].
fn flags_of(help: &str) -> BTreeMap<String, (String, bool)> {
    let mut all = BTreeMap::new();
    for line in help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --")) {
        let usage = line.trim().split("  ").next().unwrap_or_default();
        let spellings = Vec::from_iter(usage.split([' ', ',', '[']).filter(|word| word.starts_with('-')));
        let name = match spellings.last().copied().unwrap_or_default().trim_start_matches('-') {
            "file" => "manifest".to_owned(),
            name => name.replace('-', "_"),
        };
        let takes_word = usage.split(' ').any(|word| !word.starts_with('-'));
        all.extend(spellings.iter().map(|flag| ((*flag).to_owned(), (name.clone(), takes_word))));
    }
    all
}

/// The routes below a path that change something.
pub(super) fn routes(qb: &Qb, below: &str) -> Result<Vec<Route>> {
    let (document, global) = (qb.ok(&["serve", "--openapi"])?.json()?, qb.ok(&["--help"])?.stdout);
    let paths = document["paths"].as_object().context("the document has no paths")?;
    let mut all = Vec::new();
    for (path, methods) in paths.iter().filter(|(path, _)| path.starts_with(below)) {
        for (method, operation) in
            methods.as_object().into_iter().flatten().filter(|(method, _)| *method != "get")
        {
            all.push(
                Route::new(qb, &global, (method, path), operation)
                    .with_context(|| format!("{method} {path}"))?,
            );
        }
    }
    Ok(all)
}

impl Route {
    fn new(qb: &Qb, global_help: &str, (method, path): (&str, &str), operation: &Value) -> Result<Self> {
        let line =
            operation["description"].as_str().and_then(|text| text.split("`qb ").nth(1)?.split('`').next());
        let (fixed, command): (Vec<_>, Vec<_>) =
            line.context("it names no command")?.split(' ').partition(|word| word.starts_with('-'));
        let flags =
            flags_of(&format!("{global_help}{}", qb.ok(&[&command[..], &["--help"]].concat())?.stdout));
        let body = &operation["requestBody"]["content"]["application/json"]["schema"];
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let parameters = parameters.filter_map(|it| Some((it["name"].as_str()?, &it["schema"])));
        // The properties are sorted by name, but the required ones are listed in the command's order.
        let required = body["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let others = body["properties"].as_object().into_iter().flat_map(Map::keys).map(String::as_str);
        let properties = required.chain(others).map(|name| (name, &body["properties"][name]));
        let (mut fields, mut positional) = (BTreeMap::new(), Vec::new());
        for (name, schema) in parameters.chain(properties).filter(|(name, _)| !NOT_ARGUMENTS.contains(name)) {
            let is_new = fields.insert(name.to_owned(), schema.clone()).is_none();
            if is_new && flags.values().all(|(field, _)| field != name) {
                positional.push(name.to_owned());
            }
        }
        Ok(Self {
            id: operation["operationId"].as_str().context("it has no id")?.to_owned(),
            command: command.join(" "),
            fixed: fixed.into_iter().map(str::to_owned).collect(),
            method: method.to_uppercase(),
            path: path.replace("{site}", "lyon"),
            fields,
            positional,
            flags,
        })
    }

    /// Adds an argument to its field. Returns whether that takes further ones, or `None` if the route cannot take it.
    fn add(&self, values: &mut Map<String, Value>, name: &str, word: &str) -> Option<bool> {
        let (kind, slot) =
            (self.fields.get(name)?["type"].as_str()?, values.entry(name).or_insert(Value::Null));
        match (kind, word.split_once('=')) {
            ("array", _) => {
                let earlier = slot.as_array().into_iter().flatten().cloned();
                *slot = earlier.chain(word.split(',').map(Value::from)).collect();
            }
            ("object", Some((key, value))) => slot[key] = json!(value),
            ("object", None) => slot[word.strip_suffix('-')?] = Value::Null,
            ("boolean", _) => *slot = json!(true),
            // A placeholder, which goes into the path.
            ("integer", _) if word.starts_with('{') => *slot = json!(word),
            ("integer", _) => *slot = json!(word.parse::<u64>().ok()?),
            _ => *slot = json!(word),
        }
        Some(matches!(kind, "array" | "object"))
    }

    /// The request for a command line; `None` if that is of another command, or has an argument that the route lacks.
    fn request(&self, line: &str) -> Option<Request> {
        let arguments =
            line.strip_prefix(&self.command).filter(|rest| rest.is_empty() || rest.starts_with(' '))?;
        let mut words = arguments
            .split_whitespace()
            .filter(|word| *word != "--" && !self.fixed.iter().any(|flag| flag == word));
        let (mut body, mut position) = (Map::new(), 0);
        while let Some(word) = words.next() {
            if word.starts_with('-') {
                let (name, takes_word) = self.flags.get(word)?;
                self.add(&mut body, name, if *takes_word { words.next()? } else { "on" })?;
            } else if !self.add(&mut body, self.positional.get(position)?, word)? {
                position += 1;
            }
        }
        let has_default =
            self.fields.iter().any(|(name, schema)| !schema["default"].is_null() && !body.contains_key(name));
        let mut path = format!("{}?wait=35s", self.path);
        for (name, value) in std::mem::take(&mut body) {
            let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let placeholder = format!("{{{name}}}");
            if self.path.contains(&placeholder) {
                path = path.replace(&placeholder, &text(&value));
            } else if self.method == "DELETE" {
                let each = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
                path.extend(each.iter().map(|one| format!("&{name}={}", text(one))));
            } else {
                body.insert(name, value);
            }
        }
        Some(Request { id: self.id.clone(), method: self.method.clone(), path, body, has_default })
    }
}

/// By line, the requests for the first row of each route, order and kind of door.
pub(super) fn requests(routes: &[Route], steps: &[Step]) -> Result<BTreeMap<usize, Request>> {
    let (mut all, mut seen) = (BTreeMap::new(), BTreeSet::new());
    for step in steps.iter().filter(|step| step.word == "qb") {
        let (line, orders) = step.row()?;
        if let Some(request) = routes.iter().find_map(|route| route.request(line))
            && seen.insert((
                request.id.clone(),
                orders.rsplit(' ').next(),
                step.has("relay"),
                step.has("withheld"),
            ))
        {
            all.insert(step.number, request);
        }
    }
    Ok(all)
}

/// A running `qb serve`, with the keys and the memory of the site's `qb`.
pub(super) struct Server {
    /// The configuration of the site's `qb`.
    original: PathBuf,
    door: Door,
    _process: Process,
}

impl Server {
    const CONFIG: &str = "served.toml";

    /// `environment` has the arguments of `env` that come before the program.
    pub(super) fn start(qb: &Qb, environment: &[&str]) -> Result<Self> {
        let [config, log, token] =
            [Self::CONFIG, "serve.log", "serve/token"].map(|it| qb.config.with_file_name(it));
        fs::copy(&qb.config, &config)?;
        let env = Qb { program: "/usr/bin/env".into(), config, ..qb.clone() };
        let process = env.start(&[environment, &["qb", "serve", "--listen=127.0.0.1:0"]].concat(), &log)?;
        let url = eventually(SOON, "qb serve listens", || {
            let text = fs::read_to_string(&log)?;
            let url = text.split_once('\n').map(|(url, _)| url.to_owned());
            url.filter(|url| url.starts_with("http://")).context(text)
        })?;
        let door =
            Door::at(url.trim_start_matches("http://").parse()?, url).with_token(fs::read_to_string(token)?);
        Ok(Self { original: qb.config.clone(), door, _process: process })
    }

    /// Sends a request, whose command knows only `door` if there is one. The answer is the result's `stderr`, and its code is 0 for a success.
    pub(super) fn send(
        &self,
        request: &Request,
        values: &[(String, String)],
        door: Option<&str>,
    ) -> Result<Ran> {
        let mut config = fs::read_to_string(&self.original)?;
        if let Some(door) = door {
            let around = config
                .split_once("doors = [")
                .and_then(|(before, rest)| Some((before, rest.split_once(']')?.1)));
            let (before, after) = around.context("the configuration has no doors")?;
            config = format!("{before}doors = [{door:?}]{after}");
        }
        fs::write(self.original.with_file_name(Self::CONFIG), config)?;
        let mut body = request.body.clone();
        if let Some(Value::String(file)) = body.get_mut("manifest") {
            *file = fs::read_to_string(self.original.with_file_name(&file))?;
        }
        let (path, body) = (expand(&request.path, values), expand(&Value::Object(body).to_string(), values));
        let answer = self.door.exchange(&request.method, &path, body.as_bytes())?;
        let stderr = String::from_utf8_lossy(&answer.body).into_owned();
        ensure!(answer.text("state") != "running" && !stderr.contains(CRASHED), "{path}: {stderr}");
        Ok(Ran { line: path, code: i32::from(answer.status != 200), stdout: String::new(), stderr })
    }
}
