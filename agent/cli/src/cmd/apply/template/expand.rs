//! Turns a template and the row or file of one site into the description of that site. Pure.
//!
//! Placeholders are replaced after the YAML is parsed, so a cell can never change the structure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::manifest::{self, replace};
use super::table::{Row, column_name, is_formula_error};
use crate::cmd::apply::file::{ClusterSpec, SiteFile};

/// The columns that have an effect without a placeholder.
pub(super) const OWN_COLUMNS: [&str; 5] = ["site", "name", "labels", "machines", "addresses"];
/// The number of keys in `clusters.NAME.addons.NAME.manifest`.
const MANIFEST_DEPTH: usize = 5;
/// Most characters of a cell that becomes a number in a chart's values. Helm prints 1000000 as 1e+06.
const NUMBER_CHARS: usize = 6;

/// The items of a cell that holds a list.
fn items(cell: &str) -> Vec<String> {
    let items = cell.split(|c: char| c.is_whitespace() || ",;".contains(c));
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// The file that says the same as a row.
///
/// # Errors
/// A label has no value.
pub(super) fn file_of(row: Row) -> Result<SiteFile, String> {
    let list = |column: &str| row.cells.get(column).map(|cell| items(cell)).unwrap_or_default();
    let label = |text: &String| match text.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), Some(value.to_owned()))),
        None => Err(format!("the label `{text}` is not KEY=VALUE without spaces")),
    };
    Ok(SiteFile {
        site: row.cells.get("site").cloned(),
        labels: list("labels").iter().map(label).collect::<Result<_, _>>()?,
        machines: list("machines"),
        addresses: list("addresses"),
        values: row.cells,
        ..SiteFile::default()
    })
}

/// Replaces the placeholders for one site.
struct Placeholders<'a> {
    /// The values by name; `None` for an empty cell without a default.
    values: BTreeMap<String, Option<String>>,
    used: &'a mut BTreeSet<String>,
}

impl Placeholders<'_> {
    fn value(&mut self, name: &str) -> Result<&str, String> {
        self.used.insert(name.to_owned());
        match self.values.get(name) {
            Some(Some(value)) if is_formula_error(value) => {
                Err(format!("`{name}` is {value}; correct the formula"))
            }
            Some(Some(value)) => Ok(value),
            _ => {
                Err(format!("$({name}) has no value; give one, or a default under `values` in the template"))
            }
        }
    }

    fn text(&mut self, text: &str) -> Result<String, String> {
        replace(text, |_| true, |name| Ok(self.value(&column_name(name))?.to_owned()))
    }

    /// Fills in the values of a chart, which keep their structure. `$(NAME)` stays unless it names a column, since
    /// Kubernetes expands the same form.
    fn fill_values(&mut self, tree: Value) -> Result<Value, String> {
        Ok(match tree {
            Value::String(text) => {
                let known = BTreeSet::from_iter(self.values.keys().cloned());
                let filled =
                    replace(&text, |name| known.contains(name), |name| Ok(self.value(name)?.to_owned()))?;
                let name = text.strip_prefix("$(").and_then(|rest| rest.strip_suffix(')'));
                let may_be_typed =
                    name.is_some_and(|name| known.contains(name)) && filled.len() <= NUMBER_CHARS;
                manifest::typed(&filled).filter(|_| may_be_typed).unwrap_or_else(|| filled.into())
            }
            Value::Array(all) => {
                all.into_iter().map(|one| self.fill_values(one)).collect::<Result<_, _>>()?
            }
            Value::Object(all) => all
                .into_iter()
                .map(|(key, one)| Ok((key, self.fill_values(one)?)))
                .collect::<Result<_, String>>()?,
            other => other,
        })
    }

    /// A field that becomes empty is left out, and an item of a list can become several. `depth` counts the keys above `tree`.
    fn fill(&mut self, tree: Value, field: &str, depth: usize) -> Result<Value, String> {
        Ok(match tree {
            // Manifests are documents of their own.
            Value::String(text) if (field, depth) == ("manifest", MANIFEST_DEPTH) => text.into(),
            values if (field, depth) == ("values", MANIFEST_DEPTH) => self.fill_values(values)?,
            Value::String(text) => self.text(&text)?.into(),
            // Paths may have spaces.
            Value::Array(list) if depth == MANIFEST_DEPTH && ["files", "values_files"].contains(&field) => {
                list.into_iter().map(|path| self.fill(path, field, depth)).collect::<Result<_, _>>()?
            }
            Value::Array(list) => {
                let texts = list.iter().filter_map(Value::as_str).map(|text| self.text(text));
                items(&texts.collect::<Result<Vec<_>, _>>()?.join(" ")).into()
            }
            Value::Object(fields) => {
                let mut filled = Map::new();
                for (name, value) in fields {
                    let was_empty = value == "";
                    let (name, value) = (self.text(&name)?, self.fill(value, &name, depth + 1)?);
                    if !name.is_empty() && (was_empty || value != "") {
                        merge(filled.entry(name).or_insert(Value::Null), value);
                    }
                }
                filled.into()
            }
            other => other,
        })
    }
}

/// Maps are merged; anything else replaces what is below it, except for an empty list.
fn merge(below: &mut Value, above: Value) {
    match (below, above) {
        (Value::Object(below), Value::Object(above)) => {
            for (name, value) in above {
                merge(below.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(_), Value::Array(list)) if list.is_empty() => {}
        (below, above) => *below = above,
    }
}

/// The fields that a file sets.
fn tree(file: &SiteFile) -> Value {
    let mut tree = serde_json::json!(SiteFile { values: BTreeMap::new(), ..file.clone() });
    let clusters = tree["clusters"].as_object_mut().into_iter().flat_map(Map::values_mut);
    clusters.filter_map(Value::as_object_mut).for_each(|fields| fields.retain(|_, value| !value.is_null()));
    tree
}

/// Removes what a site sets itself, so that the placeholders there need no values.
fn remove_overridden(template: &mut Value, own: &Value) {
    let Value::Object(fields) = template else { return };
    fields.retain(|name, value| match own.get(name) {
        Some(inner @ Value::Object(_)) => {
            remove_overridden(value, inner);
            true
        }
        other => other.is_none_or(|set| set.as_array().is_some_and(Vec::is_empty)),
    });
}

/// The template with a site's values filled in, and its own fields on top. `used` collects the names of placeholders.
///
/// # Errors
/// A placeholder has no value.
pub(super) fn expand(
    template: &SiteFile,
    own: &SiteFile,
    used: &mut BTreeSet<String>,
) -> Result<SiteFile, String> {
    let mut values = BTreeMap::from(["site", "name"].map(|name| (name.to_owned(), own.name())));
    values.extend(template.values.iter().map(|(name, value)| (column_name(name), Some(value.clone()))));
    for (name, value) in &own.values {
        let known = values.entry(column_name(name)).or_default();
        if !value.is_empty() {
            *known = Some(value.clone());
        }
    }
    let mut placeholders = Placeholders { values, used };
    let machines = if own.machines.is_empty() { &template.machines } else { &own.machines };
    if !machines.is_empty() {
        let machines = placeholders.text(&machines.join(" "))?;
        placeholders.values.insert("machines".to_owned(), Some(machines));
    }
    let mut origins = template.origins.clone();
    origins.extend(own.origins.clone());
    let (mut all, own) = (tree(template), tree(own));
    remove_overridden(&mut all, &own);
    let mut all = placeholders.fill(all, "", 0)?;
    merge(&mut all, placeholders.fill(own, "", 0)?);
    let mut site: SiteFile = serde_json::from_value(all).map_err(|e| e.to_string())?;
    site.origins = origins;
    let known = BTreeSet::from_iter(placeholders.values.keys().cloned());
    for (name, addon) in site.clusters.values_mut().flat_map(|cluster| &mut cluster.addons) {
        let value = |name: &str| Ok(placeholders.value(name)?.to_owned());
        (addon.manifest, addon.filled) = manifest::fill(&addon.manifest, &known, value)
            .map_err(|why| format!("in add-on {name}, {why}"))?;
    }
    site.clusters.values_mut().for_each(ClusterSpec::add_pod_network);
    complete_machines(&mut site)?;
    Ok(site)
}

/// Completes `machines` and the members of clusters from each other, all in lower case.
fn complete_machines(site: &mut SiteFile) -> Result<(), String> {
    site.nodes =
        std::mem::take(&mut site.nodes).into_iter().map(|(name, node)| (name.to_lowercase(), node)).collect();
    let members = site.clusters.values_mut().flat_map(|c| c.control_plane.iter_mut().chain(&mut c.nodes));
    members.chain(&mut site.machines).for_each(|name| name.make_ascii_lowercase());
    let mut seen = BTreeSet::new();
    if let Some(twice) = site.machines.iter().find(|name| !seen.insert((*name).clone())) {
        return Err(format!("the machine {twice} is listed twice"));
    }
    let named =
        site.clusters.values().flat_map(|c| c.control_plane.iter().chain(&c.nodes)).chain(site.nodes.keys());
    let unlisted = Vec::from_iter(named.filter(|name| seen.insert((*name).clone())).cloned());
    if let Some(name) = unlisted.first().filter(|_| !site.machines.is_empty()) {
        return Err(format!("{name} is not among the site's machines"));
    }
    site.machines.extend(unlisted);
    let is_only = site.clusters.len() == 1;
    for cluster in
        site.clusters.values_mut().filter(|c| is_only && c.nodes.is_empty() && c.selector.is_empty())
    {
        cluster.nodes.clone_from(&site.machines);
    }
    Ok(())
}
