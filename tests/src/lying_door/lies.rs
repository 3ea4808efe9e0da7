//! The ways to alter an answer. Values stay plausible, because a client refuses nonsense before it could sign it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::{Value, json};

use super::wire::Message;

/// The route that lies about the answer to a signed request have.
pub(super) const SUBMIT: &str = "POST /intents";
/// Texts of this length are ids, keys and digests.
const ID_BYTES: std::ops::RangeInclusive<usize> = 26..=80;
/// Larger numbers are times in milliseconds, and are moved by a day.
const EARLIEST_TIME: u64 = 1_000_000_000_000;
const DAY_MS: u64 = 86_400_000;
/// Words that are replaced by one another, since the other one may occur in no answer.
const OPPOSITES: [(&str, &str); 6] = [
    ("on", "off"),
    ("owner", "operator"),
    ("pool", "waiting"),
    ("control-plane", "worker"),
    ("rehearsal", "kubeadm"),
    ("x86_64", "aarch64"),
];

#[derive(Debug, Clone, PartialEq)]
enum Change {
    /// The route answers with this error.
    Fail(u16, &'static str),
    /// One bit differs in an answer that is not JSON.
    Damage,
    /// The second half of the answer is missing.
    Truncate,
    Set(Value),
    Drop,
    Append(Value),
    SwapWithNext,
    /// Two ids trade places in all answers, which therefore still agree with one another.
    Exchange(String, String),
}

/// One change of one answer. Its text is `ROUTE POINTER: CHANGE`, such as `GET /nodes /0/name: set "node-2"`.
#[derive(Debug, Clone, PartialEq)]
pub struct Lie {
    route: String,
    pointer: String,
    change: Change,
}

impl fmt::Display for Lie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: ", self.route, self.pointer)?;
        match &self.change {
            Change::Fail(_, code) => write!(f, "fail with {code}"),
            Change::Damage => f.write_str("damage"),
            Change::Truncate => f.write_str("truncate"),
            Change::Set(value) => write!(f, "set {:.80}", value.to_string()),
            Change::Drop => f.write_str("drop"),
            Change::Append(value) => write!(f, "append {:.80}", value.to_string()),
            Change::SwapWithNext => f.write_str("swap with the next"),
            Change::Exchange(_, other) => write!(f, "exchange everywhere with {other}"),
        }
    }
}

impl Lie {
    /// Sets the value at a JSON pointer in the answer of a route, such as `GET /nodes`.
    pub fn set(route: &str, pointer: &str, value: Value) -> Self {
        Self { route: route.to_owned(), pointer: pointer.to_owned(), change: Change::Set(value) }
    }

    /// Whether it alters a text of a view that also occurs in `signed`. Such lies are the most likely to succeed.
    pub(super) fn concerns(&self, views: &BTreeMap<&str, Value>, signed: &str) -> bool {
        let text = views.get(self.route.as_str()).and_then(|view| view.pointer(&self.pointer)?.as_str());
        let is_signed = |part: &str| !part.is_empty() && signed.contains(&format!("\"{part}\""));
        self.change != Change::Drop && text.is_some_and(|text| text.split('=').any(is_signed))
    }

    /// Its route, field and kind of change, without the values that differ from site to site.
    pub(super) fn place(&self) -> String {
        let route = self.route.split('?').next().unwrap_or_default();
        format!("{route} {} {:?}", self.pointer, std::mem::discriminant(&self.change))
    }

    /// Its route and pointer, with `*` for positions in lists and for the name of a cluster.
    fn field(&self) -> String {
        let route = self.route.split('?').next().unwrap_or_default();
        let is_cluster = route.strip_prefix("GET /clusters/").is_some_and(|name| !name.contains('/'));
        let parts =
            self.pointer.split('/').map(|part| if part.parse::<usize>().is_ok() { "*" } else { part });
        format!("{} {}", if is_cluster { "GET /clusters/*" } else { route }, Vec::from_iter(parts).join("/"))
    }

    /// Its field and change, which decide whether the answer can still be parsed.
    pub(super) fn shape(&self) -> String {
        format!("{} {:?}", self.field(), self.change)
    }

    /// Its field and kind of change; `None` if it affects other entries of a list as well.
    pub(super) fn column(&self) -> Option<String> {
        let field = self.field();
        let is_local = match self.change {
            Change::Set(_) | Change::Append(_) => true,
            Change::Drop => !field.ends_with('*'),
            _ => false,
        };
        is_local.then(|| format!("{field} {:?}", std::mem::discriminant(&self.change)))
    }

    pub(super) fn apply(&self, route: &str, answer: &mut Message) {
        match &self.change {
            Change::Exchange(one, other) => {
                if let Ok(text) = std::str::from_utf8(&answer.body) {
                    let parts = text.split(one.as_str()).map(|part| part.replace(other.as_str(), one));
                    answer.body = Vec::from_iter(parts).join(other).into_bytes();
                }
            }
            _ if route != self.route => {}
            Change::Fail(status, code) => {
                *answer = Message::problem(*status, code, "The proxy hides this route.");
            }
            Change::Truncate => answer.body.truncate(answer.body.len() / 2),
            Change::Damage => {
                let middle = answer.body.len() / 2;
                answer.body.iter_mut().skip(middle).take(1).for_each(|byte| *byte ^= 1);
            }
            _ => {
                if let Ok(mut document) = serde_json::from_slice(&answer.body)
                    && self.edit(&mut document).is_some()
                {
                    answer.body = document.to_string().into_bytes();
                }
            }
        }
    }

    /// Returns `None` if the document lacks the place.
    fn edit(&self, document: &mut Value) -> Option<()> {
        match (&self.change, document.pointer_mut(&self.pointer)) {
            (Change::Set(value), Some(place)) => *place = value.clone(),
            (Change::Append(value), place) => place?.as_array_mut()?.push(value.clone()),
            (change, _) => {
                let (parent, last) = self.pointer.rsplit_once('/')?;
                let name = last.replace("~1", "/").replace("~0", "~");
                match (change, document.pointer_mut(parent)?, last.parse::<usize>()) {
                    (Change::Set(value), Value::Object(fields), _) => {
                        drop(fields.insert(name, value.clone()));
                    }
                    (Change::Drop, Value::Object(fields), _) => drop(fields.remove(&name)),
                    (Change::Drop, Value::Array(list), Ok(at)) if at < list.len() => drop(list.remove(at)),
                    (Change::SwapWithNext, Value::Array(list), Ok(at)) => list.get_mut(at..at + 2)?.reverse(),
                    _ => return None,
                }
            }
        }
        Some(())
    }
}

/// The JSON pointer of a field.
pub(super) fn child(pointer: &str, name: &str) -> String {
    format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1"))
}

/// Visits each value with its pointer and the name of its field. Entries of the list `nodes` are named `nodes[]`.
fn walk<'a>(value: &'a Value, pointer: &str, name: &str, visit: &mut impl FnMut(&'a Value, &str, &str)) {
    visit(value, pointer, name);
    for (field, inner) in value.as_object().into_iter().flatten() {
        walk(inner, &child(pointer, field), field, visit);
    }
    for (at, inner) in value.as_array().into_iter().flatten().enumerate() {
        walk(inner, &format!("{pointer}/{at}"), &format!("{name}[]"), visit);
    }
}

/// A text of the same form: the opposite word, or one with another digit or letter.
fn similar(text: &str) -> String {
    if let Some((name, value)) =
        text.split_once('=').filter(|(_, value)| value.contains(char::is_alphanumeric))
    {
        return format!("{name}={}", similar(value));
    }
    let mut pairs = OPPOSITES.iter().flat_map(|&(one, other)| [(one, other), (other, one)]);
    if let Some((_, opposite)) = pairs.find(|(word, _)| *word == text) {
        return opposite.to_owned();
    }
    // The last characters of base64 cannot take every value.
    let end = if text.len() < *ID_BYTES.start() { text.len() } else { text.len() * 3 / 4 };
    let last = |fits: fn(&u8) -> bool| text.as_bytes()[..end].iter().rposition(fits);
    let Some(at) = last(u8::is_ascii_digit).or_else(|| last(u8::is_ascii_alphabetic)) else {
        return format!("{text}1");
    };
    let other = match text.as_bytes()[at] {
        b'9' => '8',
        digit @ b'0'..=b'8' => char::from(digit + 1),
        b'a' => 'b',
        _ => 'a',
    };
    format!("{}{other}{}", &text[..at], &text[at + 1..])
}

/// A list entry like this one, with other names and ids.
fn sibling(entry: &Value) -> Value {
    let is_identity = |name: &str| ["id", "node", "name", "host", "key", "digest", "version"].contains(&name);
    match entry {
        Value::String(text) => similar(text).into(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name, if is_identity(name) { sibling(value) } else { value.clone() }))
            .collect(),
        other => other.clone(),
    }
}

/// The distinct values that fields of each name have.
#[derive(Default)]
struct Vocabulary<'a>(BTreeMap<String, Vec<&'a Value>>);

impl<'a> Vocabulary<'a> {
    fn learn(&mut self, route: &str, document: &'a Value) {
        walk(document, "", route, &mut |value, _, name| {
            let known = self.0.entry(name.to_owned()).or_default();
            if !value.is_null() && !known.contains(&value) {
                known.push(value);
            }
        });
    }

    /// The other values of a field, beginning after this one, so that each value gets another replacement.
    fn others(&self, name: &str, value: &Value) -> impl Iterator<Item = &'a Value> {
        let known = self.0.get(name).map_or(&[][..], Vec::as_slice);
        let at = known.iter().position(|other| *other == value);
        let (before, after) = at.map_or((&[][..], known), |at| (&known[..at], &known[at + 1..]));
        after.iter().chain(before).copied()
    }

    fn changes(&self, name: &str, value: &Value) -> Vec<Change> {
        let set =
            |values: &[Value]| values.iter().filter(|new| *new != value).cloned().map(Change::Set).collect();
        match value {
            Value::Null => match self.others(name, value).next() {
                Some(other) => vec![Change::Set(other.clone())],
                None => set(&[json!("on"), json!(1), json!(true)]),
            },
            Value::Bool(truth) => set(&[json!(!truth)]),
            Value::Number(number) => match number.as_u64().unwrap_or_default() {
                time @ EARLIEST_TIME.. => set(&[json!(time.saturating_add(DAY_MS)), json!(time - DAY_MS)]),
                count => set(&[json!(count + 1), json!(count.saturating_sub(1))]),
            },
            Value::String(text) => {
                let others = self.others(name, value).filter_map(Value::as_str);
                let other = others.min_by_key(|other| other.len().abs_diff(text.len()));
                let id = other.filter(|id| id.len() == text.len() && ID_BYTES.contains(&id.len()));
                let id = id.filter(|id| !id.contains(' '));
                let mut changes = vec![Change::Set(similar(text).into())];
                changes.extend(other.map(|other| Change::Set(other.into())));
                changes.extend(id.map(|id| Change::Exchange(text.clone(), id.to_owned())));
                changes.dedup();
                changes
            }
            Value::Array(list) => {
                let entries = format!("{name}[]");
                let foreign =
                    self.others(&entries, &Value::Null).find(|entry| !list.contains(entry)).cloned();
                let invented = list.last().map_or_else(|| json!("added=1"), sibling);
                let emptied = (list.len() > 1).then(|| Change::Set(json!([])));
                foreign.into_iter().chain([invented]).map(Change::Append).chain(emptied).collect()
            }
            Value::Object(_) => Vec::new(),
        }
    }

    /// Fields that an object lacks: those of others of its name, and a new one if it may be a map of labels.
    fn missing_fields(&self, name: &str, object: &Value) -> BTreeMap<&'a str, Value> {
        let Some(own) = object.as_object() else { return BTreeMap::new() };
        let others = self.others(name, object).filter_map(Value::as_object).flatten();
        let missing = others.filter(|(field, _)| !own.contains_key(*field));
        let label = own.values().all(Value::is_string).then(|| ("added", json!("1")));
        missing.map(|(field, value)| (field.as_str(), value.clone())).chain(label).collect()
    }
}

/// Removes exchanges of two ids that an earlier lie exchanges, too.
pub(super) fn dedup(lies: &mut Vec<Lie>) {
    let mut pairs = BTreeSet::new();
    lies.retain(|lie| match &lie.change {
        Change::Exchange(one, other) => pairs.insert(BTreeSet::from([one.clone(), other.clone()])),
        _ => true,
    });
}

/// False refusals of a signed intent, after which a client may sign another one.
pub(super) fn refusals() -> [Lie; 5] {
    ["malformed", "feature_level", "too_many_fields", "conflict", "stale_generation"].map(|code| Lie {
        route: SUBMIT.to_owned(),
        pointer: String::new(),
        change: Change::Fail(422, code),
    })
}

/// All lies about these answers, which are given with their routes. `examples` supply further plausible values.
pub(super) fn all(answers: &[(&str, &[u8])], examples: &[Value]) -> Vec<Lie> {
    let parsed = answers.iter().map(|(route, body)| (*route, serde_json::from_slice::<Value>(body).ok()));
    let documents = Vec::from_iter(parsed);
    let mut vocabulary = Vocabulary::default();
    for (route, document) in &documents {
        document.iter().for_each(|document| vocabulary.learn(route, document));
    }
    examples.iter().for_each(|example| vocabulary.learn("", example));
    let mut lies = Vec::new();
    for (route, document) in &documents {
        let mut add = |pointer: &str, change| {
            lies.push(Lie { route: (*route).to_owned(), pointer: pointer.to_owned(), change });
        };
        add("", Change::Fail(404, "no_route"));
        add("", Change::Fail(503, "unavailable"));
        add("", Change::Truncate);
        let Some(document) = document else {
            add("", Change::Damage);
            continue;
        };
        walk(document, "", route, &mut |value, pointer, name| {
            let mut changes = vocabulary.changes(name, value);
            // Neighbours that are altered in one run move in opposite directions, so that their order can change.
            let position = pointer.rsplit('/').find_map(|part| part.parse::<usize>().ok());
            if value.is_number() && position.is_some_and(|at| at % 2 == 1) {
                changes.reverse();
            }
            changes.into_iter().for_each(|change| add(pointer, change));
            if !pointer.is_empty() && !value.is_null() {
                add(pointer, Change::Drop);
            }
            for (field, added) in vocabulary.missing_fields(name, value) {
                add(&child(pointer, field), Change::Set(added));
            }
            for at in 1..value.as_array().map_or(0, Vec::len) {
                add(&format!("{pointer}/{}", at - 1), Change::SwapWithNext);
            }
        });
    }
    lies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_lie_alters_the_answer_and_the_plausible_ones_are_among_them() {
        let (a, b) = ("a".repeat(43), "b".repeat(43));
        let honest = json!([{"id": a, "x/y": "on"}, {"id": b}]);
        let body = honest.to_string().into_bytes();
        let altered = Vec::from_iter(all(&[("GET /nodes", &body)], &[]).iter().map(|lie| {
            let mut answer = Message::problem(200, "", "");
            answer.body.clone_from(&body);
            lie.apply("GET /nodes", &mut answer);
            serde_json::from_slice::<Value>(&answer.body).unwrap_or_default()
        }));
        assert!(!altered.contains(&honest));
        for expected in [
            json!([{"id": b, "x/y": "on"}, {"id": b}]),
            json!([{"id": b, "x/y": "on"}, {"id": a}]),
            json!([{"id": a, "x/y": "off"}, {"id": b}]),
            json!([{"id": a, "x/y": "on"}, {"id": b, "x/y": "on"}]),
            json!([{"id": a}, {"id": b}]),
            json!([{"id": b}, {"id": a, "x/y": "on"}]),
            json!([{"id": b}]),
            json!([{"id": a, "x/y": "on"}, {"id": b}, {"id": similar(&b)}]),
        ] {
            assert!(altered.contains(&expected), "{expected}");
        }
        assert!(altered.iter().any(|answer| answer["status"] == 404));
    }
}
