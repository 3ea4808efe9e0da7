//! Where a target is: its flags, and the checked settings.

use std::path::PathBuf;

use qb_model::Name;
use qb_model::standing::Target;
use qb_targets::Store;

use crate::error::{CliError, sentence};
use crate::local::files;

/// Where a target is, and how to get in.
#[derive(Debug, clap::Args)]
pub struct PlaceArgs {
    /// `https://HOST/BUCKET/FOLDER` for S3, `sftp://USER@HOST/FOLDER`, or a folder such as /mnt/nas/qb
    pub address: String,
    /// S3's access key and secret key, or a private SSH key [default: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY]
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// An environment variable with that secret instead
    #[arg(long, value_name = "NAME", conflicts_with = "secret_file")]
    pub secret_env: Option<String>,
    /// The CA certificate of an S3 server, or an SSH server's host keys from ssh-keyscan
    #[arg(long, value_name = "FILE")]
    pub trust: Option<PathBuf>,
    /// The region of the S3 server [default: us-east-1]
    #[arg(long, value_name = "NAME")]
    pub region: Option<String>,
}

/// Most bytes of a file with certificates or host keys.
const FILE_BYTES: u64 = 12 * 1024;

/// A target without writers and limits.
pub(super) fn target(name: Name, place: &PlaceArgs) -> Result<Target, CliError> {
    let url = match place.address.trim() {
        path if path.starts_with('/') => {
            format!("file://{}", path.replace('%', "%25").replace('#', "%23").replace('?', "%3F"))
        }
        url => url.to_owned(),
    };
    let (region, trust) = (
        place.region.clone().unwrap_or_default(),
        files::read_public_lines(place.trust.as_deref(), FILE_BYTES)?,
    );
    Ok(Target { name, url, region, trust, kib_per_s: 0, lock_days: 0, writers: Vec::new() })
}

/// Checks a target's settings.
pub(super) fn open(target: &Target, secret: &str) -> Result<Store, CliError> {
    Store::open(target, secret).map_err(|e| CliError::usage(sentence(&e.to_string())))
}
