//! Downloads what a bundle is made of: files by their address, and images from registries.
//!
//! ```text
//!   Artifact::file, Artifact::image                                   Fetched: path, origin, digest
//!            |                                                                     ^
//!        mirrors ──> request ──> redirect, login, pause ──> bytes ──> SHA-256 ──> store
//!                       ^                                               |
//!                       +------- goes on behind what is there ----------+
//! ```
//!
//! ```no_run
//! # async fn example(sha256: &str) -> Result<(), qb_fetch::FetchError> {
//! use qb_fetch::{Artifact, Fetcher, Mirrors, Options};
//!
//! let mut options = Options::new("/home/me/.cache/qb/bundles");
//! options.mirrors = Mirrors::all("mirror.example.com")?;
//! let wanted = [
//!     Artifact::file("https://dl.k8s.io/release/v1.35.8/bin/linux/amd64/kubeadm", sha256)?,
//!     Artifact::image("registry.k8s.io/pause:3.10.1", None, "amd64")?,
//! ];
//! for fetched in Fetcher::new(options)?.fetch(&wanted, &|event| eprintln!("{event:?}")).await? {
//!     println!("{} is in {}", fetched.origin, fetched.path.display());
//! }
//! # Ok(())
//! # }
//! ```
//!
//! | file | what |
//! |---|---|
//! | `fetcher.rs` | [`Fetcher`]: what all downloads share; [`Options`], [`Artifact`], [`Fetched`] |
//! | `artifacts.rs` | [`Fetcher::fetch`]: many artifacts side by side |
//! | `download.rs`, `range.rs`, `retry.rs` | one file: going on where it broke off, trying again |
//! | `reach.rs` | [`check_servers`]: whether a download can begin |
//! | `http.rs`, `answer.rs` | one request: redirects, and why a server refuses |
//! | `auth.rs`, `challenge.rs`, `credentials.rs`, `helper.rs` | logins of docker and podman, tokens of registries |
//! | `mirror.rs`, `proxy.rs` | [`Mirrors`] in place of publishers; proxies of the environment |
//! | `outbound.rs`, `outbound/proxy.rs` | the proxy and the certificate authorities of an agent, for all its connections |
//! | `image.rs`, `reference.rs`, `manifest.rs`, `archive.rs` | one image: its name, its parts, the archive of it |
//! | `registry.rs` | addresses and small documents in a registry |
//! | `chart.rs` | Helm charts in registries |
//! | `hosts.rs` | [`HostPattern`]: the only hosts that are asked |
//! | `archive_check.rs` | [`verify_archive`]: whether an archive still holds what its publisher published |
//! | `signature.rs`, `signature/verify.rs` | who signed an image |
//! | `signature/file.rs` | who signed a file |
//! | `store.rs`, `checksum.rs` | the folder of downloads by their digest |
//! | `progress.rs`, `error.rs` | what callers are told: [`Event`], [`FetchError`] |
//!
//! # Invariants
//! - Nothing is returned whose digest was not compared. Where none was known beforehand, [`Fetched::pinned`] says so.
//! - Images of Kubernetes are signed in a way that can be verified offline, and are. Of everything else
//!   [`Signature`] says that only the digest was compared. An image whose signature is invalid is not returned.
//! - A login is sent to the server that it is for, over https or to this computer, and only after that server asked.
//!   A redirect to another server takes nothing along.
//! - With [`Options::hosts`], nothing is sent to another host, whoever names it.
//! - No password, token or query of an address gets into an error, an event or an argument of a program.
//! - Whatever is interrupted goes on with what is there, in the same run or the next.
//! - Time passes in one place, [`Options::pause`].
//!
//! # Why registries are spoken to here
//! An image takes two kinds of requests, for a manifest and for a blob. The library `oci-client` makes them with an
//! HTTP client of its own, which cannot be given our roots with `ring`, and leaves to its caller what is most of the
//! work: `Retry-After`, the logins of docker and podman, mirrors with a path, and files that are not images. So both
//! go through one client here, `reqwest`, which also knows proxies.

mod answer;
mod archive;
mod archive_check;
mod artifacts;
mod auth;
mod challenge;
mod chart;
mod checksum;
mod credentials;
mod download;
mod error;
mod fetcher;
mod helper;
mod hosts;
mod http;
mod image;
mod manifest;
mod mirror;
pub mod outbound;
mod progress;
mod proxy;
mod range;
mod reach;
mod reference;
mod registry;
mod retry;
mod signature;
mod small_file;
mod store;

pub use answer::requested_pause;
pub use archive_check::verify_archive;
pub use checksum::{Checksum, ChecksumError};
pub use error::{ErrorKind, FetchError};
pub use fetcher::{Artifact, Environment, Fetched, Fetcher, Options, Signature};
pub use hosts::HostPattern;
pub use http::{Pause, client, failure, tls_config, with_remedy};
pub use mirror::Mirrors;
pub use progress::{Change, Event, Totals};
pub use reach::check_servers;
pub use reference::ImageName;
pub use reqwest;
