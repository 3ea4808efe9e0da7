//! Finds the secret of a target: in the file or variable that was named, or for S3 where AWS's tools look. It never asks a
//! metadata service, and runs no program.

use std::path::PathBuf;

use zeroize::Zeroizing;

use super::place::PlaceArgs;
use super::s3_keys::{self, Choice, Keys, Unreadable};
use crate::error::CliError;
use crate::local::files;
use crate::text::clean;

/// Most bytes of a secret that is sealed, such as a private key.
const SEALED_BYTES: u64 = 12 * 1024;
/// Most bytes of a file with S3 keys, of which only one pair is sealed.
const KEYS_BYTES: u64 = 1 << 20;

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

fn is_s3(place: &PlaceArgs) -> bool {
    place.address.trim().to_lowercase().starts_with("http")
}

fn read(place: &PlaceArgs, max: u64) -> Result<Option<Zeroizing<String>>, CliError> {
    Ok(crate::cmd::secret::read(place.secret_file.as_deref(), place.secret_env.as_deref(), max)?
        .map(Zeroizing::new))
}

fn explained(source: &str, Unreadable { line, cause, remedy }: Unreadable) -> CliError {
    let line = line.map(|line| format!(", line {line}")).unwrap_or_default();
    CliError::usage(format!("Cannot read S3 keys from {}{line}: {}.", clean(source), clean(&cause)))
        .remedy(remedy)
}

/// The keys in the file or variable that was named, or else in AWS's variables. None if there is neither.
fn given(place: &PlaceArgs) -> Result<Option<Keys>, CliError> {
    let profile = variable("AWS_PROFILE");
    let choice = Choice { profile: profile.as_deref(), address: &place.address };
    if let Some(text) = read(place, KEYS_BYTES)? {
        let source = match (&place.secret_file, &place.secret_env) {
            (Some(file), _) => file.display().to_string(),
            (None, name) => format!("the variable {}", name.as_deref().unwrap_or_default()),
        };
        return s3_keys::read(&text, choice).map(Some).map_err(|why| explained(&source, why));
    }
    let [access, secret, token] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]
        .map(|name| variable(name).map(Zeroizing::new));
    if access.is_none() && secret.is_none() {
        return Ok(None);
    }
    let keys = s3_keys::of_values(
        [&access, &secret, &token].map(|value| value.as_ref().map_or("", |value| value.as_str())),
    );
    let remedy = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the plain values";
    keys.map(Some).map_err(|why| explained("the environment", Unreadable { remedy, ..why }))
}

/// The keys of `AWS_PROFILE`, or of `default`, in AWS's own files.
fn of_profile() -> Result<Option<Keys>, CliError> {
    let (name, mut keys, mut region) =
        (variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned()), None, None);
    let home = std::env::var_os(if cfg!(windows) { "USERPROFILE" } else { "HOME" }).map(PathBuf::from);
    for (setting, usual) in [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")] {
        let usual = home.as_ref().map(|home| home.join(".aws").join(usual));
        let Some(file) = variable(setting).map(PathBuf::from).or(usual).filter(|file| file.exists()) else {
            continue;
        };
        let text = Zeroizing::new(files::read_text(&file, KEYS_BYTES)?);
        match s3_keys::read_profile(&text, &name) {
            Ok(found) => (keys, region) = (keys.or(found.0), region.or(found.1)),
            // The keys of the first file count, whatever the second says.
            Err(_) if keys.is_some() => {}
            Err(why) => return Err(explained(&file.display().to_string(), why)),
        }
    }
    if let Some(keys) = &mut keys {
        keys.region = region;
    }
    Ok(keys)
}

/// The secret that is sealed to the machines that write to a target. AWS's own files are not searched: the keys there are
/// usually a person's, with more rights than a site should get.
pub(super) fn for_target(place: &PlaceArgs) -> Result<Zeroizing<String>, CliError> {
    if !is_s3(place) {
        return Ok(read(place, SEALED_BYTES)?.unwrap_or_default());
    }
    let keys = given(place)?.ok_or_else(|| {
        CliError::usage("S3 needs an access key and a secret key.")
            .remedy("name a file with --secret-file FILE, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
    })?;
    if keys.token.is_some() {
        return Err(CliError::usage(
            "These S3 keys have a session token, so they expire within hours, and backups would stop.",
        )
        .remedy("give a target keys that do not expire, such as those of aws iam create-access-key"));
    }
    Ok(keys.text())
}

/// The secret with which this computer reads a target. If no file or variable was named, the region of AWS's variables or
/// profile comes with it.
pub(super) fn for_fetch(place: &PlaceArgs) -> Result<(Zeroizing<String>, Option<String>), CliError> {
    if !is_s3(place) {
        return Ok((for_target(place)?, None));
    }
    let keys = match given(place)? {
        Some(keys) => keys,
        None => of_profile()?.ok_or_else(|| {
            let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
            CliError::usage(format!(
                "S3 needs an access key and a secret key, and neither AWS's variables nor its profile {} have any.",
                clean(&profile)
            ))
            .remedy("name a file with --secret-file FILE, or set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        })?,
    };
    let is_named = place.secret_file.is_some() || place.secret_env.is_some();
    let region =
        variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).or_else(|| keys.region.clone());
    Ok((keys.text(), region.filter(|_| !is_named)))
}
