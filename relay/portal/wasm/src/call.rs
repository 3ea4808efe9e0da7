//! One call of a page: its arguments, the values behind handles, and its answer.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Display;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::basics::json::from_tree;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Why a call failed. Pages decide by `code`, and show `text`.
pub(crate) struct Failure {
    pub(crate) code: Option<&'static str>,
    pub(crate) text: String,
}

impl<E: Display> From<E> for Failure {
    fn from(error: E) -> Self {
        Self { code: None, text: error.to_string() }
    }
}

pub(crate) type Answer<T = Value> = Result<T, Failure>;

/// Fails with `text` unless something holds.
pub(crate) fn ensure(holds: bool, text: &str) -> Answer<()> {
    if holds { Ok(()) } else { Err(text.into()) }
}

/// The values that a page refers to by number. Numbers are never reused.
#[derive(Default)]
pub(crate) struct Handles {
    last: u64,
    values: BTreeMap<u64, Box<dyn Any>>,
}

pub(crate) struct Call<'a> {
    arguments: &'a [Value],
    /// What follows the arguments: a payload or a file.
    pub(crate) bytes: &'a [u8],
    handles: &'a mut Handles,
}

const NO_HANDLE: &str = "the page used a handle that is gone, or of another kind";

impl Call<'_> {
    /// The argument at this position, from 0.
    pub(crate) fn argument<T: DeserializeOwned>(&self, at: usize) -> Answer<T> {
        Ok(from_tree(self.arguments.get(at).ok_or("an argument is missing")?)?)
    }

    /// An argument that is given as base64.
    pub(crate) fn binary(&self, at: usize) -> Answer<Vec<u8>> {
        Ok(STANDARD.decode(self.argument::<String>(at)?)?)
    }

    /// The value behind the handle at this position.
    pub(crate) fn held<T: Any>(&self, at: usize) -> Answer<&T> {
        let value = self.handles.values.get(&self.argument(at)?);
        Ok(value.and_then(|value| value.downcast_ref()).ok_or(NO_HANDLE)?)
    }

    pub(crate) fn held_mut<T: Any>(&mut self, at: usize) -> Answer<&mut T> {
        let handle = self.argument(at)?;
        Ok(self.handles.values.get_mut(&handle).and_then(|value| value.downcast_mut()).ok_or(NO_HANDLE)?)
    }

    /// Keeps a value until the page frees the returned handle.
    pub(crate) fn keep(&mut self, value: impl Any) -> Value {
        self.handles.last += 1;
        self.handles.values.insert(self.handles.last, Box::new(value));
        self.handles.last.into()
    }

    /// `handle`: drops its value.
    pub(crate) fn free(&mut self) -> Answer {
        let handle = self.argument(0)?;
        self.handles.values.remove(&handle);
        Ok(Value::Null)
    }
}

fn run(request: &[u8], handles: &mut Handles) -> Answer {
    let mut parts = request.splitn(2, |byte| *byte == b'\n');
    let line: Vec<Value> = serde_json::from_slice(parts.next().unwrap_or_default())?;
    let (name, arguments) = line.split_first().ok_or("the request names no function")?;
    let mut call = Call { arguments, bytes: parts.next().unwrap_or_default(), handles };
    crate::dispatch(name.as_str().unwrap_or_default(), &mut call)
}

/// The answer to a request, as JSON.
pub(crate) fn answer(request: &[u8], handles: &mut Handles) -> Vec<u8> {
    let answer = match run(request, handles) {
        Ok(value) => Value::from_iter([("ok", value)]),
        Err(Failure { code, text }) => json!({"error": text, "code": code}),
    };
    serde_json::to_vec(&answer).unwrap_or_default()
}
