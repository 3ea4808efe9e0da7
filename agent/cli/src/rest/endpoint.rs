//! A route with the grammar of its command: which fields it has, and the command line that a request stands for.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction};
use qb_portal::Answer;
use qb_portal::error::shown;
use qb_portal::view::Problem;
use serde_json::{Map, Value};

use super::bad_field::invalid;
use super::routes::{Kind, ROUTES, Route};
use super::{site_file, sources};
use crate::args::values;
use crate::error::CliError;
use crate::openssh;
use crate::text::nearest;

/// The longest value in bytes, apart from the content of a file.
const VALUE_BYTES: usize = 4_096;
/// The most elements of a list.
const ELEMENTS: usize = 1_000;

/// The JSON type of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Switch,
    /// A switch whose absence differs from false: it leaves the choice to the site.
    OnOff,
    Integer,
    Text,
    /// Text that the command must not take for a path.
    Id,
    List,
    /// Texts by name; null removes one.
    Map,
    /// The content of a file. The command gets a copy that is named after the field.
    Content,
    /// Like [`Self::Content`], or an object in its place.
    Values,
    /// The whole body, as a file for `qb apply`.
    Body,
}

/// A field of a request.
#[derive(Debug, Clone)]
pub(super) struct Field {
    pub name: String,
    pub form: Form,
    pub is_required: bool,
    pub is_in_path: bool,
    pub arg: Arg,
}

/// A route with its fields, positional ones in their order.
#[derive(Debug, Clone)]
pub(super) struct Endpoint {
    pub route: Route,
    pub fields: Vec<Field>,
    pub grammar: clap::Command,
}

/// What a request runs.
#[derive(Clone, Default, serde::Serialize)]
pub(super) struct Call {
    /// Nouns and verb.
    pub command: Vec<String>,
    /// Each value is joined to its flag with `=`, so that none can become a flag.
    pub flags: Vec<String>,
    /// What stands behind `--`.
    pub objects: Vec<String>,
    /// The files of its folder, by name. They may hold secrets.
    pub files: BTreeMap<String, String>,
}

/// All routes. `root` is the grammar of `qb`.
///
/// # Errors
/// The table names a command or an argument that does not exist.
pub(super) fn all(mut root: clap::Command) -> Result<Vec<Endpoint>, CliError> {
    root.build();
    let unknown =
        |route: &Route| CliError::failed(format!("The route {} does not fit its command.", route.id));
    ROUTES.iter().map(|route| Endpoint::new(&root, *route).ok_or_else(|| unknown(route))).collect()
}

impl Call {
    /// Returns the argument that names the file.
    fn add_file(&mut self, name: &str, text: String) -> Vec<String> {
        self.files.insert(name.to_owned(), text);
        vec![name.to_owned()]
    }
}

impl Field {
    fn new(route: &Route, name: &str, arg: &Arg) -> Self {
        let (is_required, name) = (name.ends_with('!'), name.trim_end_matches('!').replace('-', "_"));
        let is_in_path = route.path.contains(&format!("{{{name}}}"));
        let value_name = arg.get_value_names().and_then(<[_]>::first).map(clap::builder::Str::as_str);
        let form = match (name.as_str(), arg.get_action()) {
            ("file", _) if route.takes_file => Form::Body,
            ("values", _) => Form::Values,
            ("bundle" | "intent", _) => Form::Id,
            _ if value_name == Some("FILE") => Form::Content,
            ("labels" | "options", _) => Form::Map,
            (_, ArgAction::SetTrue) => Form::Switch,
            (_, ArgAction::Append) => Form::List,
            _ if value_name == Some("on|off") => Form::OnOff,
            _ if matches!(value_name, Some("N" | "1|3|5" | "ORDER")) => Form::Integer,
            _ => Form::Text,
        };
        let name = match (form, name.as_str()) {
            (Form::Content, "file") => "manifest".to_owned(),
            (Form::Content, _) => name.trim_end_matches("_file").to_owned(),
            _ => name,
        };
        let is_required = is_required || is_in_path || arg.is_required_set();
        Self { name, form, is_required, is_in_path, arg: arg.clone() }
    }

    /// The value of a path's or query's parameter as JSON, added to what earlier ones of the same name have given.
    fn read(&self, text: &str, earlier: Option<Value>) -> Answer<Value> {
        Ok(match (self.form, earlier) {
            (Form::List, Some(Value::Array(all))) => all.into_iter().chain([text.into()]).collect(),
            (_, Some(_)) => return Err(invalid(&self.name, "is given twice")),
            (Form::List, None) => Value::Array(vec![text.into()]),
            (Form::Switch | Form::OnOff | Form::Integer, None) => {
                serde_json::from_str(text).unwrap_or_else(|_| text.into())
            }
            (_, None) => text.into(),
        })
    }

    fn text(&self, value: &Value) -> Answer<String> {
        let is_id = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        let why = match value.as_str() {
            // As a number, the version 1.30 would be 1.3.
            None => "must hold text, in quotes",
            Some(text) if text.len() > VALUE_BYTES => "is too long",
            Some(text) if text.contains('\0') => "holds a null character",
            // Commands read stdin in its place.
            Some("-") => "cannot be a hyphen",
            // Commands would read a file of that name.
            Some(text) if self.form == Form::Id && !is_id(text) => "must be an id or a digest",
            Some(text)
                if self.name == "public_key"
                    && values::public_key(text).is_err()
                    && !openssh::is_line(text) =>
            {
                "must be a public key"
            }
            Some(text) if sources::ADDRESSES.contains(&self.name.as_str()) => {
                match sources::check_address(&self.name, text) {
                    Some(why) => why,
                    None => return Ok(text.to_owned()),
                }
            }
            Some(text) => return Ok(text.to_owned()),
        };
        Err(invalid(&self.name, why))
    }

    fn assignment(&self, name: &str, value: &Value) -> Answer<String> {
        if name.is_empty() || name.contains(['=', '\0']) || name.len() > VALUE_BYTES {
            return Err(invalid(&self.name, &format!("cannot have the name {}", shown(name))));
        }
        match value {
            Value::Null => Ok(format!("{name}-")),
            value => Ok(format!("{name}={}", self.text(value)?)),
        }
    }

    /// Adds its arguments to a call.
    fn add(&self, value: &Value, call: &mut Call) -> Answer<()> {
        let wrong = |why| Err(invalid(&self.name, why));
        let flag = self.arg.get_long();
        let words = match (self.form, value) {
            (Form::Switch, Value::Bool(is_on)) => {
                call.flags.extend(flag.filter(|_| *is_on).map(|flag| format!("--{flag}")));
                return Ok(());
            }
            (Form::OnOff, Value::Bool(is_on)) => vec![is_on.to_string()],
            (Form::Switch | Form::OnOff, _) => return wrong("must be true or false"),
            (Form::Integer, value) if value.is_u64() => vec![value.to_string()],
            (Form::Integer, _) => return wrong("must be a whole number"),
            (Form::Body, Value::String(text)) => {
                site_file::check(text)?;
                call.add_file("body", text.clone())
            }
            (Form::Content | Form::Values, Value::String(text)) => call.add_file(&self.name, text.clone()),
            (Form::Values, Value::Object(_)) => call.add_file(&self.name, value.to_string()),
            (Form::Values, _) => return wrong("must be an object, or the text of a YAML file"),
            (Form::Text | Form::Id | Form::Content | Form::Body, value) => vec![self.text(value)?],
            (Form::List, Value::Array(all)) => all.iter().map(|one| self.text(one)).collect::<Answer<_>>()?,
            (Form::List, _) => return wrong("must be a list of texts"),
            (Form::Map, Value::Object(all)) => {
                all.iter().map(|(name, value)| self.assignment(name, value)).collect::<Answer<_>>()?
            }
            (Form::Map, _) => return wrong("must be an object of names and texts"),
        };
        match flag {
            _ if words.len() > ELEMENTS => return wrong("has more than 1,000 elements"),
            Some(flag) => call.flags.extend(words.iter().map(|word| format!("--{flag}={word}"))),
            None => call.objects.extend(words),
        }
        Ok(())
    }

    /// How the parser's errors write its argument.
    fn spellings(&self) -> Vec<String> {
        let own = self.arg.to_string();
        vec![own.replace('[', "<").replace(']', ">"), own]
    }
}

impl Endpoint {
    fn new(root: &clap::Command, route: Route) -> Option<Self> {
        let grammar =
            route.command.split(' ').try_fold(root, |command, word| command.find_subcommand(word))?;
        let scope = ["site", "fleet"].into_iter().filter(|name| route.path.contains(&format!("{{{name}}}")));
        let expect = (route.kind == Kind::Change).then_some("expect");
        let (mut fields, mut positionals) = (Vec::new(), grammar.get_positionals());
        for name in route.objects.split_whitespace() {
            fields.push(Field::new(&route, name, positionals.next()?));
        }
        for name in scope.chain(route.flags.iter().flat_map(|flags| flags.split_whitespace())).chain(expect) {
            let arg =
                grammar.get_arguments().find(|arg| arg.get_long() == Some(name.trim_end_matches('!')))?;
            fields.push(Field::new(&route, name, arg));
        }
        Some(Self { route, fields, grammar: grammar.clone() })
    }

    fn unknown(&self, name: &str) -> Problem {
        let known = self.fields.iter().filter(|field| !field.is_in_path).map(|field| field.name.as_str());
        let near = nearest(name, &Vec::from_iter(known)).map(|near| format!("; did you mean {near}"));
        invalid(name, &format!("is unknown here{}", near.unwrap_or_default()))
    }

    /// The command line of a request. `query` lacks the parameters that concern the answer.
    ///
    /// # Errors
    /// A field is unknown, missing or invalid. The error names it.
    pub(super) fn call(
        &self,
        path: &[(String, String)],
        query: &[(String, String)],
        mut values: Map<String, Value>,
    ) -> Answer<Call> {
        let find = |name: &str, is_in_path| {
            self.fields.iter().find(|it| it.name == name && it.is_in_path == is_in_path)
        };
        let is_in_body = |field: &Field| self.route.has_body() || field.form == Form::Body;
        if let Some(name) = values.keys().find(|name| !find(name, false).is_some_and(is_in_body)) {
            return Err(match find(name, false) {
                Some(_) => invalid(name, "belongs in the query"),
                None => self.unknown(name),
            });
        }
        let parameters = path.iter().map(|pair| (pair, true)).chain(query.iter().map(|pair| (pair, false)));
        for ((name, text), is_in_path) in parameters {
            let field = find(name, is_in_path).ok_or_else(|| self.unknown(name))?;
            if !is_in_path && is_in_body(field) {
                return Err(invalid(name, "belongs in the body"));
            }
            let value = field.read(text, values.remove(name))?;
            values.insert(name.clone(), value);
        }
        values.retain(|_, value| !value.is_null());
        if let Some((name, value)) = self.route.default {
            values.entry(name).or_insert(value.into());
        }
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        let mut call =
            Call { command: words(self.route.command), flags: words(self.route.fixed), ..Call::default() };
        for field in &self.fields {
            match values.get(&field.name) {
                Some(value) => field.add(value, &mut call)?,
                None if field.is_required => return Err(invalid(&field.name, "is missing")),
                None => {}
            }
        }
        let is_for_all = values.get("all_sites") == Some(&Value::Bool(true));
        if find("sites", false).is_some() && values.contains_key("sites") == is_for_all {
            return Err(invalid("sites", r#"or "all_sites" must be given, but not both"#));
        }
        let text = |name: &str| values.get(name).and_then(Value::as_str);
        if let Some((field, why)) = sources::check_chart(text("chart"), text("repo")) {
            return Err(invalid(field, why));
        }
        self.check(&call).map(|()| call)
    }

    /// Parses a call as the command will, and words an error with the names of fields.
    fn check(&self, call: &Call) -> Answer<()> {
        let words = ["qb"].into_iter().chain(call.flags.iter().map(String::as_str));
        let words = words.chain(["--"]).chain(call.objects.iter().map(String::as_str));
        let Err(error) = self.grammar.clone().try_get_matches_from(words) else { return Ok(()) };
        let text = error.to_string();
        let mut cause =
            text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ").to_owned();
        for field in &self.fields {
            cause =
                field.spellings().iter().fold(cause, |cause, spelled| cause.replace(spelled, &field.name));
        }
        let cause = Vec::from_iter(cause.split_whitespace()).join(" ").replace("argument", "field");
        Err(Problem::malformed("The request", cause, "GET /v1/openapi.json describes all fields"))
    }
}
