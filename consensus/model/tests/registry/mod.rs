//! The registry of orders: its own rules, and the files that are generated from it. `just generate` writes them.

mod manual;
mod pages;

use qb_model::action::{Action, descriptions};
use qb_model::basics::json::from_tree;
use qb_model::orders::registry::{Description, Property, Shape};
use serde_json::{Value, json};

use crate::support::World;

fn properties(shape: &Shape) -> &[Property] {
    if let Shape::Object(_, all) = shape { all } else { &[] }
}

fn joined<T>(items: impl IntoIterator<Item = T>, separator: &str, text: impl FnMut(T) -> String) -> String {
    Vec::from_iter(items.into_iter().map(text)).join(separator)
}

/// Collects the structs and enums that have a name, each after those that it contains.
fn named_types<'a>(shape: &'a Shape, found: &mut Vec<(&'static str, &'a Shape)>) {
    match shape {
        Shape::Nullable(inner) | Shape::List(inner, ..) => named_types(inner, found),
        Shape::Enum(_, variants) => variants.iter().flat_map(|v| &v.1).for_each(|v| named_types(v, found)),
        _ => properties(shape).iter().for_each(|field| named_types(&field.shape, found)),
    }
    if let Shape::Object(name, _) | Shape::Enum(name, _) = shape
        && !name.is_empty()
        && found.iter().all(|(known, _)| known != name)
    {
        found.push((name, shape));
    }
}

#[test]
fn each_generated_file_is_what_the_table_says() {
    let orders = descriptions();
    let mut types = Vec::new();
    orders.iter().flat_map(|order| properties(&order.shape)).for_each(|f| named_types(&f.shape, &mut types));
    for (file, fresh) in [
        ("docs/orders.md", manual::page(&orders, &types)),
        ("docs/orders.schema.json", manual::schema(&orders)),
        ("relay/portal/web/src/signed/actions.ts", pages::module(&orders, &types)),
    ] {
        let path = format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("QB_BLESS").is_some() {
            std::fs::write(&path, &fresh).unwrap();
        }
        assert!(
            std::fs::read_to_string(path).unwrap() == fresh,
            "{file} is out of date: run `just generate`"
        );
    }
}

#[test]
fn the_reader_for_webassembly_reads_each_example_as_serde_json_does() {
    for Description { example, .. } in descriptions() {
        let expected: Action = serde_json::from_value(example.clone()).unwrap();
        assert_eq!(from_tree::<Action>(&example).unwrap(), expected);
        assert!(from_tree::<Action>(&json!([example])).is_err());
    }
}

#[test]
fn released_feature_levels_gain_no_orders() {
    let count = |level| descriptions().iter().filter(|order| order.class.level == level).count();
    assert_eq!(
        [count(1), count(2), count(3)],
        [39, 19, 26],
        "a new order needs `.since` with the unreleased level"
    );
}

/// Values just outside the declared bounds of a field.
fn out_of_bounds(shape: &Shape, valid: &Value) -> Vec<Value> {
    match shape {
        Shape::Nullable(inner) => out_of_bounds(inner, valid),
        Shape::Integer(range) => [range.start().checked_sub(1), range.end().checked_add(1)]
            .iter()
            .flatten()
            .map(|n| json!(n))
            .collect(),
        Shape::Text(Some(range)) => vec![json!("a".repeat(range.end() + 1)), json!("a\u{202e}a")],
        Shape::List(_, Some(range), is_set) => {
            let lengths = [range.start().checked_sub(1), Some(range.end() + 1), is_set.then_some(2)];
            lengths.into_iter().flatten().map(|length| json!(vec![&valid[0]; length])).collect()
        }
        _ => Vec::new(),
    }
}

#[test]
fn examples_are_valid_and_declared_bounds_are_enforced() {
    let mut world = World::staffed();
    let mut is_valid = |json: &Value| {
        serde_json::from_value::<Action>(json.clone()).is_ok_and(|a| world.intent("olga", a).check().is_ok())
    };
    for order in descriptions() {
        let name = order.class.name;
        assert!(is_valid(&order.example), "the example of {name} is not valid");
        for field in properties(&order.shape) {
            for value in out_of_bounds(&field.shape, &order.example[name][field.name]) {
                let mut action = order.example.clone();
                action[name][field.name] = value;
                assert!(!is_valid(&action), "{name} accepts {} out of its bounds", field.name);
            }
        }
    }
}
