//! Generates the web pages' table of actions: their types, and the lists that pages read without the WebAssembly module.

use qb_model::action::{ActionClass, KeyRule};
use qb_model::alerts::Rule;
use qb_model::orders::registry::{Description, Shape};

use super::joined;

const HEAD: &str = "// Generated from consensus/model/src/orders/action by `just generate`. Do not edit.
// biome-ignore-all lint/suspicious/noThenProperty: node.revoke has a field of that name.

export type ActionName = keyof Actions;
export type Action = { [N in ActionName]: { [K in N]: Actions[N] } }[ActionName];
";

/// The TypeScript type of a shape, by its name if it has one.
fn reference(shape: &Shape) -> String {
    match shape {
        Shape::Object(name, _) | Shape::Enum(name, _) | Shape::Named(name @ "Action") if !name.is_empty() => {
            (*name).into()
        }
        _ => definition(shape),
    }
}

fn definition(shape: &Shape) -> String {
    match shape {
        Shape::Boolean => "boolean".into(),
        Shape::Integer(_) | Shape::Named("Millis") => "number".into(),
        Shape::Text(_) | Shape::Named(_) => "string".into(),
        Shape::Nullable(inner) => format!("{} | null", reference(inner)),
        Shape::List(inner, ..) => format!("{}[]", reference(inner)),
        Shape::Object(_, all) => {
            let members = joined(all, "; ", |field| {
                let mark = if field.is_optional { "?" } else { "" };
                format!("{}{mark}: {}", field.name, reference(field.present()))
            });
            format!("{{ {members} }}")
        }
        Shape::Enum(_, all) => joined(all, " | ", |(tag, fields)| {
            fields.as_ref().map_or(format!("'{tag}'"), |f| format!("{{ {tag}: {} }}", reference(f)))
        }),
    }
}

/// The values that `alert.threshold` replaces. A form starts with them, so they must not come from a door.
fn default_thresholds() -> String {
    let rows = joined(Rule::all().map(Rule::entry), "", |entry| {
        joined(entry.thresholds, "", |(default, unit)| {
            let critical = default.critical.map_or_else(|| "null".to_owned(), |value| value.to_string());
            format!(
                "  '{}': {{ warning: {}, critical: {critical}, unit: {unit:?} }},\n",
                entry.code, default.warning
            )
        })
    });
    format!(
        "\nexport const DEFAULT_THRESHOLDS: Record<string, Thresholds & {{ unit: string }}> = {{\n{rows}}};\n"
    )
}

pub(super) fn module(orders: &[Description], types: &[(&str, &Shape)]) -> String {
    let types = joined(types, "", |(name, shape)| format!("export type {name} = {};\n", definition(shape)));
    let actions = joined(orders, "", |o| format!("  '{}': {};\n", o.class.name, definition(&o.shape)));
    let list = |name: &str, has: fn(&ActionClass) -> bool| {
        let mut all =
            Vec::from_iter(orders.iter().map(|o| o.class).filter(|class| !class.wrapper && has(class)));
        all.sort_by_key(|class| (class.keys != KeyRule::Portal, class.name));
        let names = joined(all, ", ", |class| format!("'{}'", class.name));
        format!("export const {name}: readonly ActionName[] = [{names}];\n")
    };
    let lists = list("PORTAL_SET", |class| class.keys == KeyRule::Portal)
        + &list("BROWSER_SET", |class| matches!(class.keys, KeyRule::Portal | KeyRule::AsLabels))
        + &list("BY_QUORUM", |class| class.many)
        + &default_thresholds();
    format!("{HEAD}\n{types}\nexport interface Actions {{\n{actions}}}\n\n{lists}")
}
