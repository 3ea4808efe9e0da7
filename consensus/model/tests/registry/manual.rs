//! Generates docs/orders.md and the JSON schema of actions.

use qb_model::action::{ActionClass, KeyRule};
use qb_model::orders::registry::{Description, Shape};
use qb_model::sentence::role_word;

use super::{joined, properties};

const INTRODUCTION: &str = "# Orders

Everything that an admin can sign. `just generate` writes this page and the [JSON schema](orders.schema.json) from
`consensus/model/src/orders/action`. To add an order, see [Development](development.md#add-an-order).

- **Role** is the lowest role of the author. With *quorum*, as many owners must sign as the site's policy requires.
- Keys of the classes `cli`, `hardware` and `agent-origin` sign every order that the role allows, and so do owners' passkeys where the
  site [trusts its portal](getting-started/trusted-portal.md). Only `portal.set` needs `cli` or `hardware`. **Other keys** names the
  further classes that may sign it under the default policy.
- **Level** is the feature level that the site needs. Some values need a higher one, such as a key of class `automation`.

| order | role | other keys | level |
|---|---|---|---|
";

const TYPES: &str = "## Types

A set is a list without duplicates, sorted by value or by its elements' first field. `NodeId`, `PublicKey` and `Digest` are
32 bytes in base64url, and sort by those bytes. `Millis` is a time in milliseconds since 1970. `Name` is a DNS label.
";

fn rights(class: &ActionClass) -> String {
    if class.wrapper {
        return "as the order inside | as the order inside".into();
    }
    let quorum = if class.many { ", quorum" } else { "" };
    let own = if class.own { "; any admin for their own keys" } else { "" };
    let keys = [
        (!matches!(class.keys, KeyRule::Lasting | KeyRule::NoPage), "`browser`"),
        (class.automated, "`automation`"),
    ];
    let keys = joined(keys.iter().filter(|key| key.0), ", ", |key| key.1.into());
    format!("{}{quorum}{own} | {keys}", role_word(class.role))
}

fn type_text(shape: &Shape) -> String {
    match shape {
        Shape::Boolean => "boolean".into(),
        Shape::Integer(range) if *range.end() >= u32::MAX.into() => format!("{} or more", range.start()),
        Shape::Integer(range) => format!("{} to {}", range.start(), range.end()),
        Shape::Text(None) => "text".into(),
        Shape::Text(Some(range)) => format!("text of {} to {} bytes", range.start(), range.end()),
        Shape::Named(name) => format!("`{name}`"),
        Shape::Nullable(inner) => format!("{}, or null", type_text(inner)),
        Shape::List(inner, range, is_set) => {
            let length = joined(range, "", |range| format!(" of {} to {}", range.start(), range.end()));
            format!("{}{length}: {}", if *is_set { "set" } else { "list" }, type_text(inner))
        }
        Shape::Object("", all) => joined(all, ", ", |f| format!("`{}` ({})", f.name, type_text(&f.shape))),
        Shape::Object(name, _) | Shape::Enum(name, _) => format!("[{name}](#{})", name.to_lowercase()),
    }
}

fn details(shape: &Shape) -> String {
    if let Shape::Enum(_, variants) = shape {
        return joined(variants, "", |(tag, fields)| match fields {
            None => format!("- `\"{tag}\"`\n"),
            Some(fields) => format!("- `{{\"{tag}\": {{...}}}}` with {}\n", type_text(fields)),
        });
    }
    let rows = joined(properties(shape), "", |field| {
        let optional = if field.is_optional { ", optional" } else { "" };
        format!("| `{}` | {}{optional} |{} |\n", field.name, type_text(field.present()), field.doc)
    });
    format!("| field | type | meaning |\n|---|---|---|\n{rows}")
}

pub(super) fn page(orders: &[Description], types: &[(&str, &Shape)]) -> String {
    let table = joined(orders, "", |Description { class, .. }| {
        format!(
            "| [`{}`](#{}) | {} | {} |\n",
            class.name,
            class.name.replace('.', ""),
            rights(class),
            class.level
        )
    });
    let orders = joined(orders, "", |o| {
        format!("\n### {}\n\n{}\n\n{}", o.class.name, o.doc.trim(), details(&o.shape))
    });
    let types = joined(types, "", |(name, shape)| format!("\n### {name}\n\n{}", details(shape)));
    format!("{INTRODUCTION}{table}\n## Fields\n{orders}\n{TYPES}{types}")
}

/// Writes one line for each order, so that a diff shows which ones changed.
pub(super) fn schema(orders: &[Description]) -> String {
    let orders = joined(orders, ",\n    ", |order| order.schema("#").to_string());
    format!(
        r#"{{
  "$schema": "https://json-schema.org/draft/2020-12/schema",
  "description": "The action of an intent. A site also checks the form of names and keys, the order of sets, and lengths in bytes.",
  "oneOf": [
    {orders}
  ]
}}
"#
    )
}
