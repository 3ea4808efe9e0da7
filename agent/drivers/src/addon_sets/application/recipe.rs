//! Tells a site how to make the passwords and certificates that a chart generates, and where they go.
//!
//! A recipe is the last entry of an application's sealed data. It is not a Secret, so an agent of 0.3 refuses that data,
//! and applies no object with an empty password. Sites store it: no field is renamed or given another meaning. The types
//! have no `Debug`, because the texts around a value come from Secrets.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use qb_model::ids::Name;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::path::{self, Path};
use crate::addons::Object;
use crate::records::NAMESPACE;

/// The `kind` of a recipe in the sealed data.
const KIND: &str = "GeneratedValues";

/// The generated values of one version of an application.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Recipe {
    /// The values, by the numbers with which fields and certificates refer to them.
    pub values: Vec<Generator>,
    /// The fields that contain them, the simplest first. In the signed objects they are empty.
    pub fields: Vec<Field>,
    /// Whether this version replaces the values that the site has.
    pub regenerate: bool,
}

/// How a site makes a value that it lacks.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum Generator {
    /// Random characters.
    Text {
        /// The characters to choose from, in ASCII.
        alphabet: String,
        /// How many.
        length: u16,
    },
    /// So many random bytes, in base64.
    Bytes(u16),
    /// A UUID of version 4.
    Uuid,
    /// An RSA key with so many bits, as PKCS #1 in PEM without the last line break.
    Key(u16),
    /// A certificate in PEM, without the last line break.
    Certificate(Certificate),
    /// It cannot make the value, and takes this one, as all other sites that lack it.
    Shared(String),
}

/// A certificate for servers and clients.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Certificate {
    /// The number of its key.
    pub key: usize,
    /// The number of the certificate that signs it; its own if it is self-signed.
    pub issuer: usize,
    /// The common name of its subject.
    pub common_name: String,
    /// Its DNS names and IP addresses.
    pub names: Vec<String>,
    /// Whether it may sign others.
    pub is_authority: bool,
    /// For how many days it is valid.
    pub days: u32,
}

/// A text in an object that contains generated values.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Field {
    /// The position of the object: those of the bundle from 0, and then the Secrets.
    pub number: usize,
    /// Its identity.
    pub object: Object,
    /// Where the text is.
    pub path: Path,
    /// What the text consists of.
    pub pieces: Vec<Piece>,
}

/// A part of a field's text.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Piece {
    /// The same at all sites.
    Text(String),
    /// The value with this number.
    Value(usize),
    /// Further pieces, joined and encoded.
    Base64(Vec<Piece>),
}

impl Piece {
    /// The text of pieces with these values; none if one is missing.
    pub fn join(pieces: &[Self], values: &[String]) -> Option<String> {
        let text = |piece: &Self| match piece {
            Self::Text(text) => Some(text.clone()),
            Self::Value(number) => values.get(*number).cloned(),
            Self::Base64(inner) => Self::join(inner, values).map(|text| BASE64.encode(text)),
        };
        pieces.iter().map(text).collect()
    }

    /// The numbers of the values in pieces, in their sequence.
    pub fn values(pieces: &[Self]) -> Vec<usize> {
        let numbers = |piece: &Self| match piece {
            Self::Text(_) => Vec::new(),
            Self::Value(number) => vec![*number],
            Self::Base64(inner) => Self::values(inner),
        };
        pieces.iter().flat_map(numbers).collect()
    }
}

/// The bytes of the PEM block with which a text begins, without its last line break; none if it begins with none.
pub fn pem_length(text: &str) -> Option<usize> {
    let label = text.strip_prefix("-----BEGIN ")?.split_once("-----")?.0;
    let end = format!("-----END {label}-----");
    Some(text.find(&end)? + end.len())
}

impl Field {
    /// A field of the object at the position `number`; none if that has no identity.
    pub fn new(number: usize, manifest: &Value, path: Path, pieces: Vec<Piece>) -> Option<Self> {
        Some(Self { number, object: Object::of(manifest).ok()?, path, pieces })
    }

    /// Its object and its path, as in `Secret shop/db data.password`.
    pub fn name(&self) -> String {
        format!("{} {}", self.object, path::describe(&self.path))
    }
}

impl Recipe {
    /// The name of the Secret in which a cluster keeps the values of an add-on. It is in [`NAMESPACE`].
    pub fn store(addon: &Name) -> String {
        format!("qb-generated-{addon}")
    }

    /// The entry to append to the Secrets of an add-on before they are sealed. Plans name it like its [store](Self::store).
    pub fn entry(&self, addon: &Name) -> Value {
        let metadata = json!({"namespace": NAMESPACE, "name": Self::store(addon)});
        json!({"apiVersion": "addons.qb.io/v1", "kind": KIND, "metadata": metadata, "spec": self})
    }

    /// Takes the recipe out of decrypted entries. One that cannot be read stays, and has the data refused.
    pub fn take(entries: &mut Vec<Value>) -> Option<Self> {
        let recipe = Self::deserialize(&entries.last().filter(|last| last["kind"] == KIND)?["spec"]).ok()?;
        entries.pop();
        Some(recipe)
    }

    /// Writes values into the object at the position `number`. None if it lacks a field, or a value is missing.
    pub fn fill(&self, number: usize, manifest: &mut Value, values: &[String]) -> Option<()> {
        for field in self.fields.iter().filter(|field| field.number == number) {
            // Those who approve an order see its bundle, and not its recipe.
            let place = path::find_mut(manifest, &field.path).filter(|place| **place == "")?;
            *place = Piece::join(&field.pieces, values)?.into();
        }
        Some(())
    }
}
