//! The objects of one version of an application: those in its unpacked bundle, and its opened Secrets.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::FileExt as _;

use qb_drivers::addon_sets::application::recipe::Recipe;
use qb_drivers::addon_sets::application::{OBJECT_BYTES, OBJECTS, Outline, SECRETS, SECRETS_BYTES};
use qb_drivers::addons::Object;
use qb_drivers::addons::application::label;
use qb_drivers::bundle::directory_name;
use qb_model::ids::Name;
use serde_json::Value;

use super::generated;
use crate::addons::REBUILD;
use crate::host::Host;
use crate::host::cluster_dir::ADDONS;
use crate::host::files::rel_path;
use crate::host::jobs::order::{ApplicationJob, ApplicationVersion};
use crate::security::secrets::on_host::open_with_recipe;
use crate::service::progress::StepError;

/// Where the manifest of an object is.
enum Place {
    /// A line of the file: its offset and its bytes.
    Line(u64, usize),
    Secret(Value),
}

pub(super) struct Source {
    pub(super) outline: Outline,
    addon: Name,
    file: File,
    /// By the numbers of the outline.
    places: Vec<Place>,
    /// The values that the cluster generates for this version, and where they go.
    generated: (Recipe, Vec<String>),
}

fn damaged() -> StepError {
    StepError::new(format!("{OBJECTS} of its bundle is damaged"), REBUILD)
}

fn parse(line: &[u8], addon: &Name) -> Result<Value, StepError> {
    let mut manifest = serde_json::from_slice(line).map_err(|_| damaged())?;
    label(&mut manifest, addon.as_str());
    Ok(manifest)
}

/// The object at the position `number` with its generated values.
fn filled(
    mut manifest: Value,
    number: usize,
    (recipe, values): &(Recipe, Vec<String>),
) -> Result<Value, StepError> {
    recipe.fill(number, &mut manifest, values).ok_or_else(damaged)?;
    Ok(manifest)
}

impl Source {
    /// Opens the Secrets, has the cluster generate the values that it lacks, and reads the objects once, one at a time.
    ///
    /// # Errors
    /// Without a remedy: the bundle or the key of the Secrets has not arrived yet, or the API does not answer.
    pub(super) async fn open(
        host: &Host,
        job: &ApplicationJob,
        version: &ApplicationVersion,
    ) -> Result<Self, StepError> {
        let addon = &job.name;
        let tree = rel_path(&format!("{ADDONS}/{addon}/{}", directory_name(&version.ordered.bundle)))?;
        if !host.dir.has_dir(&tree) {
            let text =
                format!("the bundle of version {} is not on the control plane yet", version.ordered.version);
            return Err(StepError::waiting(text));
        }
        let at = rel_path(&format!("{tree}/{OBJECTS}"))?;
        let file = host.dir.file(&at).map_err(|e| StepError::disk(&at, &e))?.ok_or_else(damaged)?;
        let (mut secrets, mut generated) = (Vec::new(), <(Recipe, Vec<String>)>::default());
        if let Some(sealed) = &version.secrets {
            let at = rel_path(&format!("{tree}/{SECRETS}"))?;
            let encrypted =
                host.dir.read(&at, 2 * SECRETS_BYTES as u64).map_err(|e| StepError::disk(&at, &e))?;
            let opened = open_with_recipe(&host.dir, (&host.cluster, addon), sealed, encrypted.as_deref())?;
            secrets = opened.0;
            if let Some(recipe) = opened.1 {
                let values = generated::values(host, job, sealed.sealed.key, &recipe).await?;
                generated = (recipe, values);
            }
        }
        let (mut outline, mut places) = (Outline::default(), Vec::new());
        let (mut reader, mut line, mut offset) = (BufReader::new(&file), Vec::new(), 0);
        loop {
            line.clear();
            let read = (&mut reader).take(OBJECT_BYTES as u64).read_until(b'\n', &mut line);
            if read.map_err(|e| StepError::disk(&at, &e))? == 0 {
                break;
            }
            outline.add(&filled(parse(&line, addon)?, places.len(), &generated)?).map_err(|_| damaged())?;
            places.push(Place::Line(offset, line.len()));
            offset += line.len() as u64;
        }
        for secret in secrets {
            let secret = filled(secret, places.len(), &generated)?;
            outline.add(&secret).map_err(|_| damaged())?;
            places.push(Place::Secret(secret));
        }
        Ok(Self { outline, addon: addon.clone(), file, places, generated })
    }

    pub(super) fn object(&self, number: usize) -> Result<&Object, StepError> {
        self.outline.object(number).ok_or_else(damaged)
    }

    /// The manifest of an object with the add-on's label, and its bytes in the bundle.
    pub(super) fn manifest(&self, number: usize) -> Result<(Value, usize), StepError> {
        match self.places.get(number).ok_or_else(damaged)? {
            Place::Secret(secret) => Ok((secret.clone(), 0)),
            Place::Line(offset, bytes) => {
                let mut line = vec![0; *bytes];
                self.file.read_exact_at(&mut line, *offset).map_err(|e| StepError::disk(OBJECTS, &e))?;
                Ok((filled(parse(&line, &self.addon)?, number, &self.generated)?, *bytes))
            }
        }
    }
}
