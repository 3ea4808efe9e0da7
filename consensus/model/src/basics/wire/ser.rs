//! Writes both layouts. What has no fields that could grow is postcard's own.

use core::convert::Infallible;

use postcard::ser_flavors::Flavor;
use serde::ser::{self, Serialize, Serializer as _};
use sha2::{Digest as _, Sha256};

use super::grown::fields_at;
use super::{Layout, WireError};
use crate::basics::ids::Digest;

/// Where bytes go. Lengths are known after what they count was written.
pub(crate) trait Sink: Flavor<PushError = Infallible, FinalizeError = Infallible> {
    /// Makes room for a length and says where.
    fn open(&mut self) -> usize;
    /// Writes the number of bytes since then into it.
    fn close(&mut self, at: usize);
}

/// Bytes in memory.
pub(super) struct Buffer(Vec<u8>);

impl Flavor for Buffer {
    type Output = Vec<u8>;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<Vec<u8>, Infallible> {
        Ok(self.0)
    }
}

impl Sink for Buffer {
    fn open(&mut self) -> usize {
        // One byte is enough for most.
        self.0.push(0);
        self.0.len()
    }

    fn close(&mut self, at: usize) {
        let mut length = self.0.len() - at;
        let mut digits = Vec::new();
        while length >= 0x80 {
            digits.push(length as u8 | 0x80);
            length >>= 7;
        }
        if digits.is_empty() {
            self.0[at - 1] = length as u8;
        } else {
            digits.push(length as u8);
            self.0.splice(at - 1..at, digits);
        }
    }
}

/// Hashes what is written, so that no copy of it is made. Plain layouts alone: they have no lengths.
pub(crate) struct Hashing(pub(crate) Sha256);

impl Flavor for Hashing {
    type Output = Digest;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.update([byte]);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0.update(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<Digest, Infallible> {
        Ok(Digest(self.0.finalize().into()))
    }
}

impl Sink for Hashing {
    fn open(&mut self) -> usize {
        0
    }

    fn close(&mut self, _: usize) {}
}

/// Appends a value to bytes.
pub(super) fn append<T: Serialize + ?Sized>(
    layout: Layout,
    value: &T,
    out: Vec<u8>,
) -> Result<Vec<u8>, WireError> {
    let mut writer = Writer { output: Buffer(out), layout };
    value.serialize(&mut writer)?;
    let Ok(written) = writer.output.finalize();
    Ok(written)
}

/// The digest of a value as a site of that feature level has it, after what was hashed before.
pub(crate) fn hash_plain<T: Serialize>(level: u32, value: &T, before: Hashing) -> Result<Digest, WireError> {
    let layout = Layout::Plain { level };
    let mut writer = Writer { output: before, layout };
    value.serialize(&mut writer)?;
    let Ok(written) = writer.output.finalize();
    Ok(written)
}

struct Writer<S: Sink> {
    output: S,
    layout: Layout,
}

impl<S: Sink> Writer<S> {
    /// Writes what both layouts have in common.
    fn postcard(&mut self) -> postcard::Serializer<&mut S> {
        postcard::Serializer::from_flavor(&mut self.output)
    }

    /// The number of a variant; in the sized layout with whether it has content, and room for its length.
    fn variant(&mut self, index: u32, content: bool) -> Result<Option<usize>, WireError> {
        match self.layout {
            Layout::Plain { .. } => {
                self.postcard().serialize_u32(index)?;
                Ok(None)
            }
            Layout::Sized => {
                self.postcard().serialize_u64(u64::from(index) * 2 + u64::from(content))?;
                Ok(content.then(|| self.output.open()))
            }
        }
    }

    /// Begins a struct or the content of a variant with fields: those that are written, and where their length goes.
    fn fields(&mut self, name: &'static str, all: usize) -> Fields<'_, S> {
        let (left, opened) = match self.layout {
            Layout::Plain { level } => (fields_at(level, name, all), None),
            Layout::Sized => (all, Some(self.output.open())),
        };
        Fields { writer: self, left, opened }
    }
}

/// Fields on their way.
pub(super) struct Fields<'a, S: Sink> {
    writer: &'a mut Writer<S>,
    /// How many are still written.
    left: usize,
    opened: Option<usize>,
}

impl<S: Sink> Fields<'_, S> {
    fn put<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), WireError> {
        match self.left.checked_sub(1) {
            Some(left) => {
                self.left = left;
                value.serialize(&mut *self.writer)
            }
            // The other side does not know it.
            None => Ok(()),
        }
    }

    fn finish(self) {
        if let Some(at) = self.opened {
            self.writer.output.close(at);
        }
    }
}

/// Passes what cannot grow on to postcard.
macro_rules! as_it_is {
    ($($method:ident: $type:ty),+ $(,)?) => {
        $(fn $method(self, value: $type) -> Result<(), WireError> {
            Ok(self.postcard().$method(value)?)
        })+
    };
}

impl<'a, S: Sink> ser::Serializer for &'a mut Writer<S> {
    type Ok = ();
    type Error = WireError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Fields<'a, S>;
    type SerializeMap = Self;
    type SerializeStruct = Fields<'a, S>;
    type SerializeStructVariant = Fields<'a, S>;

    as_it_is! {
        serialize_bool: bool, serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64,
        serialize_i128: i128, serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64,
        serialize_u128: u128, serialize_f32: f32, serialize_f64: f64, serialize_char: char, serialize_str: &str,
        serialize_bytes: &[u8], serialize_unit_struct: &'static str,
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_none(self) -> Result<(), WireError> {
        Ok(self.postcard().serialize_none()?)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), WireError> {
        self.postcard().serialize_u8(1)?;
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), WireError> {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> Result<(), WireError> {
        self.variant(index, false)?;
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), WireError> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), WireError> {
        let opened = self.variant(index, true)?;
        value.serialize(&mut *self)?;
        if let Some(at) = opened {
            self.output.close(at);
        }
        Ok(())
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, WireError> {
        let length = length.ok_or_else(|| WireError::Malformed("a list has no known length".into()))?;
        self.postcard().serialize_u64(length as u64)?;
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, WireError> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, WireError> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        length: usize,
    ) -> Result<Fields<'a, S>, WireError> {
        let opened = self.variant(index, true)?;
        Ok(Fields { writer: self, left: length, opened })
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, WireError> {
        self.serialize_seq(length)
    }

    fn serialize_struct(self, name: &'static str, length: usize) -> Result<Fields<'a, S>, WireError> {
        Ok(self.fields(name, length))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Fields<'a, S>, WireError> {
        let opened = self.variant(index, true)?;
        let left = match self.layout {
            Layout::Plain { level } => fields_at(level, variant, length),
            Layout::Sized => length,
        };
        Ok(Fields { writer: self, left, opened })
    }

    fn collect_str<T: std::fmt::Display + ?Sized>(self, value: &T) -> Result<(), WireError> {
        Ok(self.postcard().collect_str(value)?)
    }
}

/// Elements that stand one after the other in both layouts.
macro_rules! elements {
    ($($trait:ident $method:ident),+ $(,)?) => {
        $(impl<S: Sink> ser::$trait for &mut Writer<S> {
            type Ok = ();
            type Error = WireError;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), WireError> {
                value.serialize(&mut **self)
            }

            fn end(self) -> Result<(), WireError> {
                Ok(())
            }
        })+
    };
}

elements! {
    SerializeSeq serialize_element, SerializeTuple serialize_element, SerializeTupleStruct serialize_field,
}

impl<S: Sink> ser::SerializeMap for &mut Writer<S> {
    type Ok = ();
    type Error = WireError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), WireError> {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), WireError> {
        value.serialize(&mut **self)
    }

    fn end(self) -> Result<(), WireError> {
        Ok(())
    }
}

impl<S: Sink> ser::SerializeTupleVariant for Fields<'_, S> {
    type Ok = ();
    type Error = WireError;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), WireError> {
        self.put(value)
    }

    fn end(self) -> Result<(), WireError> {
        self.finish();
        Ok(())
    }
}

/// Fields with names, which are not written.
macro_rules! named_fields {
    ($($trait:ident),+) => {
        $(impl<S: Sink> ser::$trait for Fields<'_, S> {
            type Ok = ();
            type Error = WireError;

            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                _: &'static str,
                value: &T,
            ) -> Result<(), WireError> {
                self.put(value)
            }

            fn end(self) -> Result<(), WireError> {
                self.finish();
                Ok(())
            }
        })+
    };
}

named_fields! { SerializeStruct, SerializeStructVariant }
