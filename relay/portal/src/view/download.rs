//! A release of Kubernetes that a node downloads for a publisher, and the manifests of bundles.

use qb_model::{Digest, HostName, Name, Version};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A release of Kubernetes that a node can download.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DownloadableView {
    /// The release.
    #[schema(value_type = String)]
    pub version: Version,
    /// Its last day with support, as `2027-06-28`; empty if that is not known.
    pub end_of_support: String,
    /// Whether new clusters get it unless another is chosen.
    pub default: bool,
    /// For which machines: `amd64`, `arm64`.
    pub architectures: Vec<String>,
    /// Its versions and digests, for `entry` in the request.
    pub entry: String,
}

/// A publisher's request that a node download a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DownloadRequest {
    /// The signed request, an envelope of `download.v1+json`, as text.
    pub request: String,
    /// The envelope of the bundle's manifest, as text: the publisher signs it when the download is `built`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub manifest: Option<String>,
}

/// How far a download is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DownloadState {
    /// Files and images are being downloaded.
    Downloading,
    /// The bundle waits for the publisher's signature.
    Built,
    /// The signed bundle is being verified and stored.
    Storing,
    /// The site has the bundle.
    Stored,
    /// The download failed. The next request resumes it.
    Failed,
}

/// A release that a node downloads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DownloadView {
    /// Version of this document: 1.
    pub v: u8,
    /// The node.
    #[schema(value_type = String)]
    pub node: HostName,
    /// The release.
    #[schema(value_type = String)]
    pub version: Version,
    /// Architecture: `amd64` or `arm64`.
    #[schema(value_type = String)]
    pub arch: Name,
    /// How far it is.
    pub state: DownloadState,
    /// Bytes that are downloaded.
    pub done: u64,
    /// Total bytes to download, as far as known.
    pub total: u64,
    /// The manifest to sign, as text, when the bundle is built.
    #[schema(required)]
    pub manifest: Option<String>,
    /// The node's signature of that manifest, as base64. Left out before release 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest_signature: Option<String>,
    /// Why it failed.
    #[schema(required)]
    pub error: Option<String>,
    /// What to do about that.
    #[schema(required)]
    pub remedy: Option<String>,
}

/// The signed manifest of a bundle, or of the copy of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ManifestView {
    /// Digest of the manifest.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// The first bytes of the file, which hold the manifest and its signature, as base64.
    pub head: String,
}
