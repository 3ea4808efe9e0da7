//! Reads JSON into our types with little machine code, for the pages' WebAssembly module.
//!
//! `serde_json` compiles its parser into every type that it reads, and lets each struct be read from a list as well. Here the text
//! becomes a [`Value`] first, and a type only walks that. Signed documents are accepted only if writing the result gives the same
//! JSON (`signing::strict`), so both readers accept the same ones.

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, Visitor};
use serde_json::{Error, Value};

/// Like [`serde_json::from_slice`], which it is everywhere but in WebAssembly. There it is [`from_tree`].
///
/// # Errors
/// The bytes are not JSON of this type.
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    if cfg!(target_arch = "wasm32") {
        from_tree(&serde_json::from_slice(bytes)?)
    } else {
        serde_json::from_slice(bytes)
    }
}

/// Reads a parsed value. Structs must be objects, and the keys of maps are texts.
///
/// # Errors
/// The value is not of this type.
pub fn from_tree<T: DeserializeOwned>(value: &Value) -> Result<T, Error> {
    T::deserialize(Tree(value))
}

#[derive(Clone, Copy)]
struct Tree<'a>(&'a Value);

struct Items<'a>(std::slice::Iter<'a, Value>);

struct Members<'a> {
    rest: serde_json::map::Iter<'a>,
    value: &'a Value,
}

/// A variant's name and its content, which is null for a plain word.
struct Variant<'a>(&'a str, Tree<'a>);

fn expected<T>(found: Option<T>, what: &str) -> Result<T, Error> {
    found.ok_or_else(|| Error::custom(format_args!("expected {what}")))
}

// Not generic, so that all types share them.
impl<'a> Tree<'a> {
    fn number(self) -> Result<u64, Error> {
        expected(self.0.as_u64(), "a whole number")
    }

    fn text(self) -> Result<&'a str, Error> {
        expected(self.0.as_str(), "a text")
    }

    fn items(self, length: Option<usize>) -> Result<Items<'a>, Error> {
        let list = self.0.as_array().filter(|all| length.is_none_or(|length| all.len() == length));
        expected(list.map(|all| Items(all.iter())), "a list of the right length")
    }

    fn members(self) -> Result<Members<'a>, Error> {
        expected(self.0.as_object().map(|all| Members { rest: all.iter(), value: &Value::Null }), "an object")
    }

    fn variant(self) -> Result<Variant<'a>, Error> {
        let found = match self.0 {
            Value::String(name) => Some(Variant(name, Tree(&Value::Null))),
            Value::Object(all) if all.len() == 1 => {
                all.iter().next().map(|(name, content)| Variant(name, Tree(content)))
            }
            _ => None,
        };
        expected(found, "a word, or an object with one member")
    }
}

impl<'a> Members<'a> {
    fn next_name(&mut self) -> Option<&'a str> {
        let (name, value) = self.rest.next()?;
        self.value = value;
        Some(name)
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        self.0.next().map(|item| seed.deserialize(Tree(item))).transpose()
    }
}

impl<'de> de::MapAccess<'de> for Members<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        self.next_name().map(|name| seed.deserialize(StrDeserializer::new(name))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(Tree(self.value))
    }
}

impl<'de, 'a> de::EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Tree<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Tree<'a>), Error> {
        Ok((seed.deserialize(StrDeserializer::<Error>::new(self.0))?, self.1))
    }
}

impl<'de> de::VariantAccess<'de> for Tree<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        expected(self.0.as_null(), "no content")
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.items(Some(length))?)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.members()?)
    }
}

macro_rules! read_as {
    ($($($method:ident)+ => |$tree:ident, $visitor:ident| $body:expr;)+) => {
        $($(fn $method<V: Visitor<'de>>(self, $visitor: V) -> Result<V::Value, Error> {
            let $tree = self;
            $body
        })+)+
    };
}

impl<'de> de::Deserializer<'de> for Tree<'_> {
    type Error = Error;

    read_as! {
        deserialize_bool => |tree, visitor| visitor.visit_bool(expected(tree.0.as_bool(), "true or false")?);
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 => |tree, visitor| visitor.visit_u64(tree.number()?);
        deserialize_str deserialize_string deserialize_identifier => |tree, visitor| visitor.visit_str(tree.text()?);
        deserialize_option => |tree, visitor| if tree.0.is_null() { visitor.visit_none() } else { visitor.visit_some(tree) };
        deserialize_seq => |tree, visitor| visitor.visit_seq(tree.items(None)?);
        deserialize_map => |tree, visitor| visitor.visit_map(tree.members()?);
        deserialize_ignored_any => |_tree, visitor| visitor.visit_unit();
        deserialize_any => |tree, visitor| de::Deserializer::deserialize_any(tree.0.clone(), visitor);
    }

    serde::forward_to_deserialize_any! { i8 i16 i32 i64 f32 f64 char bytes byte_buf unit unit_struct tuple_struct }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.items(Some(length))?)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.members()?)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_enum(self.variant()?)
    }
}
