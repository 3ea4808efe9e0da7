//! `qb cluster registry`.
//!
//! | file | what |
//! |---|---|
//! | `wanted.rs` | from flags and files to what each host should have |
//! | `sign.rs` | signs what differs, and waits for the nodes |
//! | `list.rs` | the registries, and what the nodes report |

pub(super) mod list;
pub(in crate::cmd) mod sign;
pub(in crate::cmd) mod wanted;

use std::path::PathBuf;

use qb_model::Name;

/// The verbs of `qb cluster registry`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb cluster registry set prod docker.io --mirror https://harbor.example/v2/dockerhub
  qb cluster registry import prod registries.yaml
  qb cluster registry list prod")]
pub enum RegistryCommand {
    /// Set the mirrors, the certificate authority or the login of a host
    Set(Box<RegistrySetArgs>),
    /// Set what k3s' registries.yaml or docker's config.json has
    Import(RegistryImportArgs),
    /// List the registries, and the nodes that do not have them yet
    #[command(after_help = "Examples:
  qb cluster registry list prod
  qb cluster registry list prod --watch
  qb cluster registry list prod -o json")]
    List {
        /// The cluster
        cluster: Name,
    },
    /// Remove the settings and the login of a host
    Remove(RegistryRemoveArgs),
}

/// `qb cluster registry set`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  qb cluster registry set prod docker.io --mirror https://harbor.example/v2/dockerhub
  qb cluster registry set prod harbor.example --ca company.pem
  qb cluster registry set prod harbor.example --user robot --password-file token.txt

A host has settings (--mirror, --mirrors-only, --ca, --insecure) and a login (the other flags). The
command replaces whichever it names as a whole, and leaves the other as it is. A mirror or a proxy
gets the login that is set for its own host. Logins are sealed to the cluster's nodes.")]
pub struct RegistrySetArgs {
    /// The cluster
    pub cluster: Name,
    /// HOST or HOST:PORT of a registry, a mirror or the proxy; '*' for all registries
    pub host: String,
    /// Ask this mirror first for the host's images; repeat it for several
    #[arg(long = "mirror", value_name = "URL", value_delimiter = ',')]
    pub mirrors: Vec<String>,
    /// Never ask the registry itself
    #[arg(long, requires = "mirrors")]
    pub mirrors_only: bool,
    /// A PEM file with the certificate authority of the host
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Accept the host's certificate without verification
    #[arg(long)]
    pub insecure: bool,
    /// The user of the login
    #[arg(long, value_name = "NAME", requires = "password")]
    pub user: Option<String>,
    /// A file with the user's password or access token; - reads it from stdin
    #[arg(long, value_name = "FILE", requires = "user", group = "password")]
    pub password_file: Option<PathBuf>,
    /// An environment variable with it
    #[arg(long, value_name = "NAME", requires = "user", group = "password")]
    pub password_env: Option<String>,
    /// A file with an identity token, for registries that take one without a user
    #[arg(long, value_name = "FILE", conflicts_with = "user")]
    pub token_file: Option<PathBuf>,
    /// A PEM file with a client certificate
    #[arg(long, value_name = "FILE", requires = "client_key")]
    pub client_cert: Option<PathBuf>,
    /// A PEM file with its key
    #[arg(long, value_name = "FILE", requires = "client_cert")]
    pub client_key: Option<PathBuf>,
}

/// `qb cluster registry import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster registry import prod registries.yaml --plan
  qb cluster registry import prod /etc/rancher/k3s/registries.yaml
  qb cluster registry import prod ~/.docker/config.json --only harbor.example

Hosts that the file does not name stay as they are. If anything in it cannot be honoured, nothing is signed.")]
pub struct RegistryImportArgs {
    /// The cluster
    pub cluster: Name,
    /// The file
    pub file: PathBuf,
    /// Take only these hosts from it
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub only: Vec<String>,
}

/// `qb cluster registry remove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster registry remove prod docker.io
  qb cluster registry remove prod harbor.example --login
  qb cluster registry remove prod harbor.example --settings --plan")]
pub struct RegistryRemoveArgs {
    /// The cluster
    pub cluster: Name,
    /// The host
    pub host: String,
    /// Only its login
    #[arg(long, conflicts_with = "settings")]
    pub login: bool,
    /// Only its mirrors and what verifies its certificate
    #[arg(long)]
    pub settings: bool,
}
