//! How messages between machines, programs and releases are written, so that each release can add fields.
//!
//! Two forms, both postcard in their parts. A message is one byte, the form's number, and the body:
//!
//! ```text
//! form 1  fields one after the other, nothing between them: what release 0.1.0 speaks. A reader has to know
//!         exactly the fields that the writer had, so what grew since is left out (see `grown`)
//! form 2  a struct is the length of its fields in bytes, then the fields. A reader skips what it does not know
//!         and takes the default for what is not there. An enum's content has its length, too
//! ```
//!
//! Both ends agree on the newest form that both speak when they connect. Bytes that are signed, hashed or
//! written into the log are not messages: they keep the exact form that they had when they were made.
//!
//! To add a field to a message: put it at the end of its struct with `#[serde(default)]`; if 0.1.0 has the
//! struct, add a row to [`grown`]. To add a variant: at the end of the enum, and send it only to who knows it,
//! unless the enum has a variant `#[serde(other)]`.

mod de;
mod grown;
mod ser;

use core::convert::Infallible;

use serde::{Deserialize, Serialize};

pub(crate) use ser::{Hashing, hash_plain};

/// How messages are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Form {
    /// What release 0.1.0 speaks.
    First,
    /// Structs with their length: each release may add fields.
    Sized,
}

impl Form {
    /// All forms, the newest first.
    pub const ALL: [Self; 2] = [Self::Sized, Self::First];

    /// The number that messages begin with.
    pub const fn number(self) -> u8 {
        match self {
            Self::First => 1,
            Self::Sized => 2,
        }
    }

    /// What all agents of a site speak that has come to this feature level: for what is said to all at once.
    pub const fn of_level(level: u32) -> Self {
        if level < 2 { Self::First } else { Self::Sized }
    }

    /// The form with that number.
    pub fn of_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|form| form.number() == number)
    }
}

/// Why bytes are no message, or a value cannot be written as one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Of a form that this release does not know, or empty.
    #[error(
        "a message of form {0:?} is not known, this release reads 1 and 2: upgrade the older one of the two"
    )]
    Form(Option<u8>),
    /// Does not decode.
    #[error("a message does not decode: {0}")]
    Malformed(String),
}

impl serde::ser::Error for WireError {
    fn custom<T: std::fmt::Display>(text: T) -> Self {
        Self::Malformed(text.to_string())
    }
}

impl serde::de::Error for WireError {
    fn custom<T: std::fmt::Display>(text: T) -> Self {
        Self::Malformed(text.to_string())
    }
}

impl From<postcard::SerializerError<Infallible, Infallible>> for WireError {
    fn from(error: postcard::SerializerError<Infallible, Infallible>) -> Self {
        Self::Malformed(error.to_string())
    }
}

impl From<PostcardError> for WireError {
    fn from(error: PostcardError) -> Self {
        Self::Malformed(describe(&error).into())
    }
}

/// Why postcard cannot read a value from a slice.
pub type PostcardError = postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>;

/// The cause of an error for a message. postcard itself prints only the name of the variant, such as `Pop`.
pub fn describe(error: &PostcardError) -> &'static str {
    use postcard::DecodeError::{BadBool, BadChar, BadOption, BadUtf8, BadVarint, Pop};
    match error {
        PostcardError::Decode(Pop(_)) => "the data ends too early",
        PostcardError::Decode(BadVarint) => "a number is too large",
        PostcardError::Decode(BadBool | BadOption) => "a flag is neither 0 nor 1",
        PostcardError::Decode(BadUtf8 | BadChar) => "a text is not UTF-8",
        _ => "a value is not valid for its field",
    }
}

/// Which fields of structs that have grown are written and read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// One after the other, those that a site of this feature level has.
    Plain {
        /// The level; 1 is release 0.1.0.
        level: u32,
    },
    /// All, with their length.
    Sized,
}

impl From<Form> for Layout {
    fn from(form: Form) -> Self {
        match form {
            Form::First => Self::Plain { level: 1 },
            Form::Sized => Self::Sized,
        }
    }
}

/// A message: the form's number and the body.
///
/// # Errors
/// The value holds something that neither form can, such as a sequence of unknown length.
pub fn encode<T: Serialize + ?Sized>(form: Form, value: &T) -> Result<Vec<u8>, WireError> {
    ser::append(form.into(), value, vec![form.number()])
}

/// An answer in the form of its question, since whoever asks speaks that.
///
/// # Errors
/// As [`encode`].
pub fn answer<T: Serialize + ?Sized>(question: &[u8], value: &T) -> Result<Vec<u8>, WireError> {
    let (form, _) = split(question)?;
    encode(form, value)
}

/// Reads what [`encode`] wrote, in whichever form. Further bytes behind it are ignored in form 1, where releases
/// put what may be missed, and are an error in form 2.
///
/// # Errors
/// Not a message of this type, or of a form that is not known.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, WireError> {
    let (form, body) = split(bytes)?;
    let (value, rest) = de::read(form.into(), body)?;
    match form {
        Form::Sized if !rest.is_empty() => Err(WireError::Malformed("trailing bytes".into())),
        _ => Ok(value),
    }
}

/// The same, where further bytes are an error in every form.
///
/// # Errors
/// Not exactly a message of this type.
pub fn decode_exact<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, WireError> {
    let (form, body) = split(bytes)?;
    body_exact(form, body)
}

/// The form of a message.
///
/// # Errors
/// It is empty, or of a form that is not known.
pub fn form(bytes: &[u8]) -> Result<Form, WireError> {
    split(bytes).map(|(form, _)| form)
}

fn split(bytes: &[u8]) -> Result<(Form, &[u8]), WireError> {
    let (number, body) = bytes.split_first().ok_or(WireError::Form(None))?;
    Ok((Form::of_number(*number).ok_or(WireError::Form(Some(*number)))?, body))
}

/// A body alone, where both ends agreed on the form and no number is sent. Appended to `out`.
///
/// # Errors
/// As [`encode`].
pub fn append_body<T: Serialize + ?Sized>(form: Form, value: &T, out: Vec<u8>) -> Result<Vec<u8>, WireError> {
    ser::append(form.into(), value, out)
}

/// Reads a body alone, with nothing behind it.
///
/// # Errors
/// Not exactly a value of this type.
pub fn body_exact<'a, T: Deserialize<'a>>(form: Form, body: &'a [u8]) -> Result<T, WireError> {
    exact(form.into(), body)
}

fn exact<'a, T: Deserialize<'a>>(layout: Layout, body: &'a [u8]) -> Result<T, WireError> {
    match de::read(layout, body)? {
        (value, []) => Ok(value),
        _ => Err(WireError::Malformed("trailing bytes".into())),
    }
}

/// A value as a site of that feature level has it: exact bytes, for what is hashed or kept by all replicas.
///
/// # Errors
/// As [`encode`].
pub fn plain<T: Serialize>(level: u32, value: &T, out: Vec<u8>) -> Result<Vec<u8>, WireError> {
    ser::append(Layout::Plain { level }, value, out)
}

/// Reads what [`plain`] wrote, with nothing behind it.
///
/// # Errors
/// Not exactly a value of this type.
pub fn from_plain<'a, T: Deserialize<'a>>(level: u32, bytes: &'a [u8]) -> Result<T, WireError> {
    exact(Layout::Plain { level }, bytes)
}

#[cfg(test)]
mod tests;
