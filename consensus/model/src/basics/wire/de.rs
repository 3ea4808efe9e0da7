//! Reads both layouts. What has no fields that could grow is postcard's own.

use serde::de::value::U32Deserializer;
use serde::de::{self, Deserialize, DeserializeSeed, IntoDeserializer as _, Visitor};

use super::grown::fields_at;
use super::{Layout, PostcardError, WireError};

/// Reads a value and returns what stands behind it.
pub(super) fn read<'de, T: Deserialize<'de>>(
    layout: Layout,
    bytes: &'de [u8],
) -> Result<(T, &'de [u8]), WireError> {
    let mut reader = Reader { rest: bytes, layout };
    let value = T::deserialize(&mut reader)?;
    Ok((value, reader.rest))
}

struct Reader<'de> {
    rest: &'de [u8],
    layout: Layout,
}

impl<'de> Reader<'de> {
    fn take<T: Deserialize<'de>>(&mut self) -> Result<T, WireError> {
        let (value, rest) = postcard::take_from_bytes(self.rest)?;
        self.rest = rest;
        Ok(value)
    }

    /// What stands behind a length; memory is taken by nobody for it.
    fn take_sized(&mut self) -> Result<Self, WireError> {
        Ok(Self { rest: self.take::<&'de [u8]>()?, layout: self.layout })
    }

    /// Reads the fields of a struct, or of a variant whose content begins here.
    fn fields<V: Visitor<'de>>(&mut self, name: &str, all: usize, visitor: V) -> Result<V::Value, WireError> {
        let mut inner;
        let fields = match self.layout {
            Layout::Plain { level } => Elements { left: Some(fields_at(level, name, all)), reader: self },
            Layout::Sized => {
                inner = self.take_sized()?;
                Elements { reader: &mut inner, left: None }
            }
        };
        visitor.visit_seq(fields)
    }
}

/// Elements, one after the other. One type serves both layouts, because each struct's code is compiled once for each type.
struct Elements<'a, 'de> {
    reader: &'a mut Reader<'de>,
    /// None for fields that go on until their bytes end: the writer may have had fewer. What it had more is left.
    left: Option<usize>,
}

impl Elements<'_, '_> {
    fn advance(&mut self) -> bool {
        let has_more = self.left.map_or(!self.reader.rest.is_empty(), |left| left > 0);
        self.left = self.left.map(|left| left.saturating_sub(1));
        has_more
    }
}

impl<'de> de::SeqAccess<'de> for Elements<'_, 'de> {
    type Error = WireError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, WireError> {
        if self.advance() { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }

    fn size_hint(&self) -> Option<usize> {
        // What is announced and cannot be there takes no memory.
        self.left.map(|left| left.min(self.reader.rest.len()))
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_, 'de> {
    type Error = WireError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, WireError> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, WireError> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        de::SeqAccess::size_hint(self)
    }
}

/// An enum whose variants are known by name.
struct Variants<'a, 'de> {
    reader: &'a mut Reader<'de>,
    names: &'static [&'static str],
}

/// The content of a variant.
struct Content<'a, 'de> {
    name: &'static str,
    /// In the sized layout what belongs to the variant and nothing else; none where it has no content.
    own: Option<Reader<'de>>,
    /// In the plain layout everything that follows.
    after: &'a mut Reader<'de>,
}

impl<'de> Content<'_, 'de> {
    /// Reads elements of the variant: all that are there, or exactly so many.
    fn elements<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, WireError> {
        let mut own = self.own;
        let elements = match (&mut own, self.after.layout) {
            (Some(reader), _) => Elements { reader, left: None },
            (None, Layout::Plain { .. }) => Elements { reader: self.after, left: Some(count) },
            (None, Layout::Sized) => return Err(de::Error::custom("a variant lacks its content")),
        };
        visitor.visit_seq(elements)
    }
}

impl<'de> de::VariantAccess<'de> for Content<'_, 'de> {
    type Error = WireError;

    fn unit_variant(self) -> Result<(), WireError> {
        // Content of a variant that has none here is that of a later release.
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, WireError> {
        match (self.own, self.after.layout) {
            (Some(mut own), _) => seed.deserialize(&mut own),
            (None, Layout::Plain { .. }) => seed.deserialize(self.after),
            (None, Layout::Sized) => Err(de::Error::custom("a variant lacks its content")),
        }
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, WireError> {
        self.elements(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, WireError> {
        let count = match self.after.layout {
            Layout::Plain { level } => fields_at(level, self.name, fields.len()),
            Layout::Sized => fields.len(),
        };
        self.elements(count, visitor)
    }
}

impl<'a, 'de> de::EnumAccess<'de> for Variants<'a, 'de> {
    type Error = WireError;
    type Variant = Content<'a, 'de>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self::Variant), WireError> {
        let Self { reader, names } = self;
        let (index, own) = match reader.layout {
            Layout::Plain { .. } => (reader.take::<u32>()?, None),
            Layout::Sized => {
                let code: u64 = reader.take()?;
                let index = u32::try_from(code / 2).map_err(<WireError as de::Error>::custom)?;
                (index, if code % 2 == 1 { Some(reader.take_sized()?) } else { None })
            }
        };
        let name = names.get(index as usize).copied().unwrap_or_default();
        let index: U32Deserializer<WireError> = index.into_deserializer();
        Ok((seed.deserialize(index)?, Content { name, own, after: reader }))
    }
}

/// Takes what cannot grow by postcard.
macro_rules! as_it_is {
    ($($method:ident $visit:ident: $type:ty),+ $(,)?) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, WireError> {
            visitor.$visit(self.take::<$type>()?)
        })+
    };
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = WireError;

    as_it_is! {
        deserialize_bool visit_bool: bool, deserialize_i8 visit_i8: i8, deserialize_i16 visit_i16: i16,
        deserialize_i32 visit_i32: i32, deserialize_i64 visit_i64: i64, deserialize_i128 visit_i128: i128,
        deserialize_u8 visit_u8: u8, deserialize_u16 visit_u16: u16, deserialize_u32 visit_u32: u32,
        deserialize_u64 visit_u64: u64, deserialize_u128 visit_u128: u128, deserialize_f32 visit_f32: f32,
        deserialize_f64 visit_f64: f64, deserialize_char visit_char: char,
        deserialize_str visit_borrowed_str: &'de str, deserialize_string visit_borrowed_str: &'de str,
        deserialize_bytes visit_borrowed_bytes: &'de [u8],
        deserialize_byte_buf visit_borrowed_bytes: &'de [u8],
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, WireError> {
        Err(de::Error::custom("this encoding is not self-describing"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, WireError> {
        match self.take::<u8>()? {
            0 => visitor.visit_none(),
            1 => visitor.visit_some(self),
            _ => Err(PostcardError::Decode(postcard::DecodeError::BadOption).into()),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, WireError> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, WireError> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, WireError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, WireError> {
        let left = self.take::<usize>()?;
        visitor.visit_seq(Elements { reader: self, left: Some(left) })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, WireError> {
        visitor.visit_seq(Elements { reader: self, left: Some(length) })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, WireError> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, WireError> {
        let left = self.take::<usize>()?;
        visitor.visit_map(Elements { reader: self, left: Some(left) })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, WireError> {
        self.fields(name, fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, WireError> {
        visitor.visit_enum(Variants { reader: self, names })
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value, WireError> {
        Err(de::Error::custom("neither form has names of fields"))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, WireError> {
        Err(de::Error::custom("this encoding is not self-describing"))
    }
}
