//! The passwords and certificates that this cluster makes for an application, by the [`Recipe`] of a version.
//!
//! A version gets its values once, and they are stored in a Secret before any object has them. So all nodes use the same,
//! going back restores them, and backups of the cluster include them. That Secret outlives the add-on, as its volumes do.
//!
//! | file | what |
//! |---|---|
//! | `keep.rs` | finds the values that the cluster has already |
//! | `make.rs` | makes the others |

mod keep;
mod make;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use qb_drivers::addon_sets::application::recipe::Recipe;
use qb_drivers::addons;
use qb_drivers::records::{self, NAMESPACE};
use qb_model::ids::Digest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::addons::objects::{read_batch, run};
use crate::host::jobs::order::ApplicationJob;
use crate::host::{Host, clock};
use crate::kubernetes::records::{REMEDY, cannot_read};
use crate::service::progress::StepError;

/// The key of [`Stored`] in the Secret's data.
const KEY: &str = "values.json";

/// What the cluster keeps. It has no `Debug`, which would print values.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Stored {
    /// The values of the present and the previous version, by the id of the key of their sealed data.
    versions: BTreeMap<Digest, Vec<String>>,
    /// The value that each [place](keep::places) had last. It is for objects that were deleted since.
    last: BTreeMap<String, String>,
}

fn passing(error: StepError) -> StepError {
    StepError::waiting(error.text)
}

/// The Secret's resource version and its contents; none if the cluster lacks it.
async fn read(host: &Host, name: &str) -> Result<Option<(Value, Stored)>, StepError> {
    let args = ["get", "secret", name, "-n", NAMESPACE, "--ignore-not-found", "-o", "json"];
    let answer = async {
        let answer = run(host, &args, String::new()).await?.success("kubectl get secret", REMEDY)?;
        records::objects(&answer).map_err(cannot_read)
    };
    let Some(secret) = answer.await.map_err(passing)?.pop() else { return Ok(None) };
    let bytes = secret["data"][KEY].as_str().and_then(|text| BASE64.decode(text).ok());
    let stored = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).ok_or_else(|| {
        StepError::new(
            format!("Secret {NAMESPACE}/{name} is damaged"),
            "delete it; the generated values are then taken from the application's objects",
        )
    })?;
    Ok(Some((secret["metadata"]["resourceVersion"].clone(), stored)))
}

/// Fails if another node has written the Secret since it had `version`.
async fn write(host: &Host, name: &str, version: Option<Value>, stored: &Stored) -> Result<(), StepError> {
    let verb = if version.is_some() { "replace" } else { "create" };
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "data": {KEY: BASE64.encode(json!(stored).to_string())},
        "metadata": {"namespace": NAMESPACE, "name": name, "resourceVersion": version},
    });
    let args = [verb, "-f", "-", "--validate=false", "-o", "name"];
    // kubectl's message may quote the values.
    match run(host, &args, secret.to_string()).await.map_err(passing)?.is_ok() {
        true => Ok(()),
        false => Err(StepError::waiting(format!(
            "the cluster has not accepted Secret {NAMESPACE}/{name} with the generated values yet"
        ))),
    }
}

/// The objects with generated fields as the cluster has them.
async fn live_objects(host: &Host, recipe: &Recipe) -> Result<Vec<Value>, StepError> {
    let objects = BTreeMap::from_iter(recipe.fields.iter().map(|field| (field.number, &field.object)));
    let mut live = Vec::new();
    for batch in addons::in_batches(addons::references(objects.into_values())) {
        live.extend(read_batch(host, batch).await.map_err(passing)?);
    }
    Ok(live)
}

/// The values of the version whose sealed data has the key `id`.
///
/// # Errors
/// Without a remedy: the API does not answer. With one: a value that the cluster has cannot be kept.
pub(super) async fn values(
    host: &Host,
    job: &ApplicationJob,
    id: Digest,
    recipe: &Recipe,
) -> Result<Vec<String>, StepError> {
    let name = Recipe::store(&job.name);
    let (version, before) = read(host, &name).await?.unzip();
    let mut stored = before.clone().unwrap_or_default();
    let values = match stored.versions.get(&id) {
        Some(values) => values.clone(),
        None if recipe.regenerate => make::complete(recipe, Vec::new(), clock::now())?,
        None => {
            let (live, last) = (live_objects(host, recipe).await?, before.as_ref().map(|it| &it.last));
            make::complete(recipe, keep::present(recipe, &live, last)?, clock::now())?
        }
    };
    let in_use = job.previous.iter().chain([&job.current]).filter_map(|it| it.secrets.as_ref());
    stored.versions.retain(|id, _| in_use.clone().any(|secrets| secrets.sealed.key == *id));
    stored.versions.insert(id, values.clone());
    let places = keep::places(recipe).into_iter();
    stored.last.extend(places.filter_map(|(place, number)| Some((place, values.get(number)?.clone()))));
    if before.as_ref() != Some(&stored) {
        write(host, &name, version, &stored).await?;
    }
    Ok(values)
}
