use std::collections::BTreeMap;

use proptest::prelude::*;
use serde::de::DeserializeOwned;

use super::*;

/// A struct as one release has it, and as a later one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Before {
    name: String,
    inner: Vec<InnerBefore>,
    last: u8,
}
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct InnerBefore {
    at: u64,
}
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct After {
    name: String,
    inner: Vec<InnerAfter>,
    last: u8,
    #[serde(default)]
    more: Option<BTreeMap<u8, String>>,
}
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct InnerAfter {
    at: u64,
    #[serde(default)]
    text: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum KindBefore {
    Unit,
    One(u32),
    Fields {
        a: u8,
    },
    #[serde(other)]
    Unknown,
}
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum KindAfter {
    Unit,
    One(u32),
    Fields {
        a: u8,
        #[serde(default)]
        b: u16,
    },
    Filler,
    Pair(u64, String),
    Bare,
}

fn across<A: Serialize, B: DeserializeOwned>(value: &A) -> B {
    decode(&encode(Form::Sized, value).unwrap()).unwrap()
}

#[test]
fn releases_read_each_other_whichever_has_more_fields() {
    let inner =
        vec![InnerAfter { at: 300, text: "x".repeat(200) }, InnerAfter { at: 1, text: String::new() }];
    let after = After { name: "a".into(), inner, last: 7, more: Some(BTreeMap::from([(1, "b".into())])) };
    let before =
        Before { name: "a".into(), inner: vec![InnerBefore { at: 300 }, InnerBefore { at: 1 }], last: 7 };
    assert_eq!(across::<_, Before>(&after), before);
    let plain = |at| InnerAfter { at, text: String::new() };
    assert_eq!(
        across::<_, After>(&before),
        After { name: "a".into(), inner: vec![plain(300), plain(1)], last: 7, more: None }
    );
}

#[test]
fn a_variant_that_is_not_known_is_passed_over() {
    let kinds =
        (KindAfter::Pair(1 << 40, "text".into()), KindAfter::Bare, KindAfter::Fields { a: 3, b: 9 }, 5u8);
    let read: (KindBefore, KindBefore, KindBefore, u8) = across(&kinds);
    assert_eq!(read, (KindBefore::Unknown, KindBefore::Unknown, KindBefore::Fields { a: 3 }, 5));
    let read: (KindAfter, KindAfter) = across(&(KindBefore::Fields { a: 3 }, KindBefore::One(8)));
    assert_eq!(read, (KindAfter::Fields { a: 3, b: 0 }, KindAfter::One(8)));
}

#[test]
fn golden_bytes() {
    let value = Before { name: "ab".into(), inner: vec![InnerBefore { at: 300 }], last: 7 };
    assert_eq!(encode(Form::First, &value).unwrap(), [1, 2, b'a', b'b', 1, 0xac, 2, 7]);
    assert_eq!(encode(Form::Sized, &value).unwrap(), [2, 8, 2, b'a', b'b', 1, 2, 0xac, 2, 7]);
    let kinds = (KindBefore::Unit, KindBefore::One(300), KindBefore::Fields { a: 3 });
    assert_eq!(encode(Form::First, &kinds).unwrap(), [1, 0, 1, 0xac, 2, 2, 3]);
    assert_eq!(encode(Form::Sized, &kinds).unwrap(), [2, 0, 3, 2, 0xac, 2, 5, 1, 3]);
}

#[test]
fn what_is_no_message_is_refused() {
    assert_eq!(decode::<u8>(&[]), Err(WireError::Form(None)));
    assert_eq!(decode::<u8>(&[3, 0]), Err(WireError::Form(Some(3))));
    assert!(matches!(decode::<u8>(&[2, 1, 1]), Err(WireError::Malformed(_))), "trailing bytes");
    assert_eq!(decode::<u8>(&[1, 1, 1]), Ok(1));
    assert!(matches!(decode_exact::<u8>(&[1, 1, 1]), Err(WireError::Malformed(_))));
    // A length that goes beyond the message, and a number of elements that cannot be there.
    assert!(decode::<Before>(&[2, 90, 1]).is_err());
    assert!(decode::<Vec<u64>>(&[2, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 1]).is_err());
}

/// Values with everything that messages have.
type Everything =
    (bool, i64, u128, Option<String>, Vec<(u8, Option<i32>)>, BTreeMap<u16, Vec<u8>>, Result<char, [u8; 3]>);

fn everything() -> impl Strategy<Value = Everything> {
    any::<Everything>()
}

proptest! {
    #[test]
    fn the_first_form_is_postcard(value in everything(), name: String, at: u64) {
        let value = (value, Before { name, inner: vec![InnerBefore { at }; 2], last: 1 }, KindBefore::One(9));
        let bytes = encode(Form::First, &value).unwrap();
        prop_assert_eq!(&bytes[1..], postcard::to_vec(&value).unwrap());
        prop_assert_eq!(decode_exact::<(Everything, Before, KindBefore)>(&bytes).unwrap(), value);
    }

    #[test]
    fn the_second_form_gives_back_what_it_was_given(value in everything(), names: Vec<String>) {
        let inner = names.iter().map(|n| InnerAfter { at: n.len() as u64, text: n.clone() }).collect();
        let value = (value, After { name: names.concat(), inner, last: 1, more: None });
        let bytes = encode(Form::Sized, &value).unwrap();
        prop_assert_eq!(decode::<(Everything, After)>(&bytes).unwrap(), value);
    }

    #[test]
    fn any_bytes_are_taken_or_refused(bytes: Vec<u8>) {
        let _ = decode::<(Everything, After, KindAfter)>(&bytes);
    }
}
