//! The schemas of signed payloads in the OpenAPI document, held against the golden vectors and the types that read them.
//!
//! A sample must fit its schema. Wherever it has an object or a choice, the type must know the same names as the schema,
//! and need the same fields. serde lists the names that it knows when it meets another one.

use std::collections::BTreeSet;

use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::rollout::{self, Wave};
use qb_model::fleet::step::{Part, Step};
use qb_model::{Digest, NodeId, SiteId};
use qb_tests::surface::root;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

type Names = BTreeSet<String>;
/// Reads a payload as its type, and writes it again.
type Reader = fn(&Value) -> Result<Value, String>;

fn read<T: DeserializeOwned + Serialize>(value: &Value) -> Result<Value, String> {
    serde_json::from_str::<T>(&value.to_string()).map(|typed| json!(typed)).map_err(|error| error.to_string())
}

const PAYLOADS: [(Purpose, &str, Reader); 9] = [
    (Purpose::Charter, "CharterPayload", read::<qb_model::charter::CharterBody>),
    (Purpose::Intent, "IntentPayload", read::<qb_model::intent::Intent>),
    (Purpose::Login, "LoginPayload", read::<qb_model::document::Login>),
    (Purpose::Grant, "GrantPayload", read::<qb_model::document::Grant>),
    (Purpose::TrustRecover, "TrustRecoverPayload", read::<qb_model::document::TrustRecover>),
    (Purpose::Bundle, "BundlePayload", read::<qb_drivers::bundle::Manifest>),
    (Purpose::Download, "DownloadPayload", read::<qb_model::document::Download>),
    (Purpose::FleetEntry, "FleetEntryPayload", read::<qb_model::fleet::entry::Entry>),
    (Purpose::FleetCheckpoint, "FleetCheckpointPayload", read::<qb_model::fleet::checkpoint::Checkpoint>),
];

/// What only nodes and relays sign. Any other purpose needs a schema, whatever its encoding is.
const NOT_BY_CLIENTS: [Purpose; 19] = [
    Purpose::TokenUse,
    Purpose::TokenEntry,
    Purpose::Knock,
    Purpose::Admit,
    Purpose::LinkAgent,
    Purpose::LinkRelay,
    Purpose::TunnelAgent,
    Purpose::Command,
    Purpose::Report,
    Purpose::Clock,
    Purpose::Voters,
    Purpose::Checkpoint,
    Purpose::Receipt,
    Purpose::SealKey,
    Purpose::TlsKey,
    Purpose::Gossip,
    Purpose::FleetResult,
    Purpose::SiteReport,
    Purpose::Alive,
];

fn file(path: &str) -> Value {
    serde_json::from_slice(&std::fs::read(root().join(path)).expect(path)).expect(path)
}

/// The payloads of all envelopes in a file of vectors.
fn collect(value: &Value, found: &mut Vec<(Purpose, Value)>) {
    match value {
        Value::Array(all) => all.iter().for_each(|one| collect(one, found)),
        Value::Object(all) => all.values().for_each(|one| collect(one, found)),
        Value::String(text) => found.extend(Envelope::parse(text.as_bytes()).ok().and_then(|envelope| {
            Some((envelope.purpose(), serde_json::from_slice(envelope.payload()).ok()?))
        })),
        _ => {}
    }
}

/// The golden vectors, and samples of what they lack.
fn samples() -> Vec<(Purpose, Value)> {
    let mut all = Vec::new();
    let vectors = file("consensus/model/tests/golden/vectors.json");
    ["charters", "documents", "intents"].iter().for_each(|part| collect(&vectors[part], &mut all));
    collect(&file("consensus/model/tests/golden/fleet.json")["log"], &mut all);
    // A bundle begins with the length of its envelope.
    let bundle = file("agent/drivers/tests/golden/bundle-v2.json");
    let digits = bundle["head"].as_str().expect("a head");
    let number =
        |from: usize, count: usize| usize::from_str_radix(&digits[from..from + count], 16).expect("digits");
    let envelope = String::from_iter((0..number(0, 8)).map(|at| char::from(number(8 + 2 * at, 2) as u8)));
    collect(&envelope.into(), &mut all);

    let first = |purpose| all.iter().find(|(own, _)| *own == purpose).expect("a vector").1.clone();
    let with = |purpose, field: &str, value: &Value| {
        let mut sample = first(purpose);
        sample[field] = value.clone();
        (purpose, sample)
    };
    let more = file("tests/golden/payloads.json");
    let each = |name: &str| more[name].as_array().expect(name).clone();
    let mut added = vec![(Purpose::Download, more["download"].clone())];
    let (digest, roles) = (qb_model::Digest([1; 32]), json!([{"role": "owner", "sites": ""}]));
    let checkpoint = json!({"v": 1, "head": {"seq": 9, "digest": digest}, "entries": digest, "roles": roles});
    added.push((Purpose::FleetCheckpoint, checkpoint));
    for (purpose, field) in
        [(Purpose::Grant, "scope"), (Purpose::Grant, "target"), (Purpose::FleetEntry, "body")]
    {
        added.extend(each(field).iter().map(|value| with(purpose, field, value)));
    }
    added.push(with(Purpose::Bundle, "artifacts", &more["artifacts"]));
    [all, added].concat()
}

fn read_parts(value: &Value) -> Result<Value, String> {
    let parts = Parts::parse(value.to_string().as_bytes()).map_err(|error| error.to_string())?;
    serde_json::from_slice(&parts.to_bytes()).map_err(|error| error.to_string())
}

/// The one wave of a rollout at three of four sites, the table of its parts, and their root.
fn parts() -> (Wave, Value, Digest) {
    let site = |number| SiteId(Digest([number; 32]));
    let wave = Vec::from_iter((1..=3).map(|number| (site(number), vec![NodeId([number; 32])])));
    let (waves, mut members) = rollout::waves(&[wave]).expect("a wave");
    let steps = vec![Step::StopUpgrade { cluster: None }];
    let all = (1..=4)
        .map(|number| (site(number), Part { steps: steps.clone(), wave: members.remove(&site(number)) }));
    let parts = Parts::new(&all.collect()).expect("parts");
    (waves[0], serde_json::from_slice(&parts.to_bytes()).expect("JSON"), parts.root())
}

fn piece<'a>(table: &'a Value, index: &Value) -> Option<&'a str> {
    table["pieces"][usize::try_from(index.as_u64()?).ok()?].as_str()
}

struct Document(Value);

impl Document {
    fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        schema["$ref"].as_str().map_or(schema, |name| self.0.pointer(&name[1..]).expect(name))
    }

    fn fits(&self, schema: &Value, value: &Value) -> bool {
        let schema = self.resolve(schema);
        if let Some(options) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
            return options.iter().any(|option| self.fits(option, value));
        }
        match (schema["type"].as_str(), value) {
            (None, _) => schema.get("const") == Some(value),
            (Some("array"), Value::Array(all)) => all.iter().all(|one| self.fits(&schema["items"], one)),
            (Some("object"), Value::Object(all)) => {
                let mut required =
                    schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
                let fits = |(name, one): (&String, &Value)| {
                    schema["properties"].get(name).is_some_and(|it| self.fits(it, one))
                };
                required.all(|name| all.contains_key(name)) && all.iter().all(fits)
            }
            (Some("integer"), _) => value.is_u64(),
            (Some("string"), Value::String(_))
            | (Some("boolean"), Value::Bool(_))
            | (Some("null"), Value::Null) => true,
            _ => false,
        }
    }

    /// Adds the place of each object and choice in a value that fits, with the names that the schema allows there.
    fn places(&self, schema: &Value, value: &Value, at: &str, found: &mut Vec<(String, Names)>) {
        // The schemas of actions are generated from their types.
        if schema["$ref"] == "#/components/schemas/Action" {
            return;
        }
        let mut schema = self.resolve(schema);
        let names = |one: &Value| {
            let fields = one["properties"].as_object().into_iter().flat_map(|all| all.keys().cloned());
            Names::from_iter(fields.chain(one["const"].as_str().map(str::to_owned)))
        };
        if let Some(options) = schema["anyOf"].as_array() {
            let option = options.iter().find(|option| self.fits(option, value)).expect("it fits");
            return self.places(option, value, at, found);
        }
        if let Some(options) = schema["oneOf"].as_array() {
            found.push((at.to_owned(), options.iter().flat_map(names).collect()));
            schema = options.iter().find(|option| self.fits(option, value)).expect("it fits");
        } else if value.is_object() {
            found.push((at.to_owned(), names(schema)));
        }
        for (name, inner) in value.as_object().into_iter().flatten() {
            self.places(&schema["properties"][name], inner, &format!("{at}/{name}"), found);
        }
        for (index, inner) in value.as_array().into_iter().flatten().enumerate() {
            self.places(&schema["items"], inner, &format!("{at}/{index}"), found);
        }
    }
}

/// The sample with another value in one place.
fn changed(sample: &Value, at: &str, value: Value) -> Value {
    let mut sample = sample.clone();
    *sample.pointer_mut(at).expect(at) = value;
    sample
}

#[test]
fn the_schemas_of_signed_payloads_are_what_the_model_reads() {
    let (document, samples) = (Document(file("relay/portal/openapi.json")), samples());
    // Nodes sign a site's report, and no route takes it.
    let signed =
        Purpose::ALL.iter().filter(|it| it.media_type().ends_with("+json") && **it != Purpose::SiteReport);
    assert_eq!(Vec::from_iter(signed.copied()), PAYLOADS.map(|(purpose, ..)| purpose));
    let own =
        |purpose| samples.iter().filter(move |(own, _)| *own == purpose).map(|(_, sample)| sample.clone());
    let cases = PAYLOADS.map(|(purpose, name, read)| (name, read, Vec::from_iter(own(purpose))));
    let table = parts().1;
    let firsts =
        table["leaves"].as_array().expect("leaves").iter().filter_map(|leaf| piece(&table, &leaf[1][0]));
    let firsts = firsts.map(|text| serde_json::from_str(text).expect("JSON")).collect();
    let of_parts: [(&str, Reader, Vec<Value>); 2] =
        [("FleetPart", read::<Part>, firsts), ("FleetParts", read_parts, vec![table])];
    let mut wrong = Names::new();
    for (name, read, samples) in cases.into_iter().chain(of_parts) {
        let schema = json!({"$ref": format!("#/components/schemas/{name}")});
        let (mut allowed, mut used) = (Names::new(), Names::new());
        for sample in &samples {
            if read(sample).as_ref() != Ok(sample) || !document.fits(&schema, sample) {
                wrong.insert(format!("{name} does not fit {sample}: {:?}", read(sample).err()));
                continue;
            }
            let mut places = Vec::new();
            document.places(&schema, sample, "", &mut places);
            // One schema stands for both forms of an expectation, which the model reads by hand.
            for (at, names) in places.into_iter().filter(|(at, _)| !at.starts_with("/expect/")) {
                let error = read(&changed(sample, &at, json!({"?": 0}))).err().unwrap_or_default();
                if Names::from_iter(error.split('`').skip(3).step_by(2).map(str::to_owned)) != names {
                    wrong.insert(format!("{name} has {names:?} at {at}, but the model says: {error}"));
                }
                let here = sample.pointer(&at).expect("a place");
                for field in here.as_object().into_iter().flat_map(|all| all.keys()) {
                    let mut fewer = here.clone();
                    fewer.as_object_mut().expect("an object").remove(field);
                    let fewer = changed(sample, &at, fewer);
                    if (read(&fewer).as_ref() == Ok(&fewer)) != document.fits(&schema, &fewer) {
                        wrong.insert(format!(
                            "{name} and the model disagree whether {at}/{field} is required"
                        ));
                    }
                    used.insert(format!("{field} of {names:?}"));
                }
                // A plain word needs no sample of its own.
                allowed.extend(
                    names.iter().filter(|_| here.is_object()).map(|one| format!("{one} of {names:?}")),
                );
                used.extend(here.as_str().map(|word| format!("{word} of {names:?}")));
            }
        }
        assert!(!used.is_empty(), "{name} has no sample: {wrong:#?}");
        wrong.extend(allowed.difference(&used).map(|one| format!("{name} has no sample with {one}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn whatever_clients_sign_has_a_schema() {
    let document = file("relay/portal/openapi.json");
    let schemas = document["components"]["schemas"].as_object().expect("schemas");
    for purpose in Purpose::ALL.iter().filter(|purpose| !NOT_BY_CLIENTS.contains(purpose)) {
        let about = format!("The payload of type `{purpose}`");
        let is_its =
            |schema: &Value| schema["description"].as_str().is_some_and(|text| text.starts_with(&about));
        assert!(schemas.values().any(is_its), "{purpose} has no schema");
    }
    let parts = &document["components"]["schemas"]["FleetAppend"]["properties"]["parts"];
    assert_eq!(parts["x-payload"]["$ref"], "#/components/schemas/FleetParts");
}

#[test]
fn the_roots_of_parts_and_waves_follow_from_their_descriptions() {
    let ((wave, table, root), schemas) =
        (parts(), file("relay/portal/openapi.json")["components"]["schemas"].take());
    let about = format!("{} {}", schemas["FleetParts"], schemas["FleetPart"]);
    let hash = |label: &str, bytes: &[&[u8]]| -> [u8; 32] {
        assert!(about.contains(&format!("`{label}`")), "{label}");
        Sha256::digest([&[label.as_bytes(), &[0][..]][..], bytes].concat().concat()).into()
    };
    let leaves: Vec<(SiteId, Vec<Value>)> = serde_json::from_value(table["leaves"].clone()).expect("pairs");
    assert!(about.contains(&leaves[0].0.to_string()));
    let mut level = Vec::from_iter(leaves.iter().enumerate().map(|(at, (site, indexes))| {
        let next = leaves.get(at + 1).map(|next| next.0.0.0);
        let texts = indexes.iter().map(|index| piece(&table, index).expect("a piece"));
        let pieces = Vec::from_iter(texts.flat_map(|text| hash("qb/part-piece/1", &[text.as_bytes()])));
        hash("qb/part-leaf/1", &[&[u8::from(next.is_some())], &site.0.0, &next.unwrap_or_default(), &pieces])
    }));
    while level.len() > 1 {
        let node = |a: [u8; 32], b: [u8; 32]| hash("qb/part-node/1", &[&a.min(b), &a.max(b)]);
        level = level.chunks(2).filter_map(|pair| pair.iter().copied().reduce(node)).collect();
    }
    assert_eq!(level, [root.0]);

    let [a, b, c] = [1_u8, 2, 3].map(|number| hash("qb/wave/leaf/1", &[&[number; 32], &[number; 32]]));
    let node = |left: [u8; 32], right: [u8; 32]| hash("qb/wave/node/1", &[&left, &right]);
    assert_eq!(node(node(a, b), node(c, [0; 32])), wave.root.0);
}
