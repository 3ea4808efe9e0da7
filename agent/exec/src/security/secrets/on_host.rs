//! Opens and applies the Secrets of an add-on. Their values go to kubectl's standard input and nowhere else.

use std::time::Duration;

use qb_drivers::addon_sets::application::recipe::Recipe;
use qb_drivers::addons::{list, secrets};
use qb_model::action::{AddonSecrets, SecretScope};
use qb_model::ids::Name;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::host::Host;
use crate::host::dir::Dir;
use crate::kubernetes::api::{kubectl, server_side_apply};
use crate::service::progress::StepError;

/// Time limit of one call of kubectl.
const LIMIT: Duration = Duration::from_secs(120);

/// The Secrets of an add-on, with the add-on's label and the mark by which [`secrets::is_sealed`] knows them. `dir` is
/// the cluster's directory; `file` is the encrypted data if that is in the bundle.
///
/// # Errors
/// As [`super::open`].
pub(crate) fn open_objects(
    dir: &Dir,
    (cluster, addon): (&Name, &Name),
    sealed: &AddonSecrets,
    file: Option<&[u8]>,
) -> Result<Vec<Value>, StepError> {
    let data = super::open(dir, &SecretScope::addon(cluster, addon), &sealed.sealed, file)?;
    secrets::from_data(&data, addon).ok_or_else(|| unreadable(addon))
}

/// As [`open_objects`] for an application, with its recipe if it generates values.
///
/// # Errors
/// As [`super::open`].
pub(crate) fn open_with_recipe(
    dir: &Dir,
    (cluster, addon): (&Name, &Name),
    sealed: &AddonSecrets,
    file: Option<&[u8]>,
) -> Result<(Vec<Value>, Option<Recipe>), StepError> {
    let data = super::open(dir, &SecretScope::addon(cluster, addon), &sealed.sealed, file)?;
    let mut entries: Vec<Value> = serde_json::from_slice(&data).map_err(|_| unreadable(addon))?;
    let recipe = Recipe::take(&mut entries);
    let rest = Zeroizing::new(Value::from(entries).to_string());
    Ok((secrets::from_data(rest.as_bytes(), addon).ok_or_else(|| unreadable(addon))?, recipe))
}

fn unreadable(addon: &Name) -> StepError {
    StepError::new(format!("the sealed data of add-on {addon} is not a list of Secrets"), super::SET_AGAIN)
}

/// Applies opened Secrets on the server's side, since kubectl would otherwise copy the values into an annotation.
///
/// # Errors
/// The first that the cluster refuses. The error has nothing of kubectl's own text, which may quote values.
pub(crate) async fn apply(host: &Host, objects: Vec<Value>) -> Result<(), StepError> {
    let args = server_side_apply(secrets::FIELD_MANAGER);
    let run = async |objects: Vec<Value>| {
        let Some(input) = list(objects) else { return Ok::<_, StepError>(None) };
        let output = host.programs.run(kubectl(host, args)?.input(input).limit(LIMIT)).await?;
        Ok((!output.is_ok()).then_some(output.tail))
    };
    if run(objects.clone()).await?.is_none() {
        return Ok(());
    }
    // One by one, to name the Secret.
    for object in objects {
        let name = secrets::name(&object);
        if let Some(output) = run(vec![object]).await? {
            let (why, remedy) = secrets::refusal(&output);
            return Err(StepError::new(format!("cannot apply Secret {name}: {why}"), remedy));
        }
    }
    Ok(())
}
