//! Names of images: `registry.k8s.io/pause:3.10`, with or without a digest. Pure.

use std::str::FromStr;

use crate::checksum::Checksum;
use crate::error::FetchError;

/// The registry of names that begin with none.
const DEFAULT: &str = "docker.io";
/// Where that registry's interface is.
const DEFAULT_HOST: &str = "registry-1.docker.io";
/// Characters of a name, by the distribution protocol.
const CHARS: usize = 255;

/// The name of an image. Written as containerd has it: `docker.io/library/busybox:1`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{registry}/{repository}:{tag}")]
pub struct ImageName {
    /// Host and port of the registry.
    pub(crate) registry: String,
    /// The path there: `coredns/coredns`.
    pub(crate) repository: String,
    /// The tag.
    pub(crate) tag: String,
    /// The digest that the name itself pins.
    pub(crate) digest: Option<Checksum>,
}

impl ImageName {
    /// The host that answers for the registry.
    pub(crate) fn host(&self) -> &str {
        if self.registry == DEFAULT { DEFAULT_HOST } else { &self.registry }
    }
}

impl FromStr for ImageName {
    type Err = FetchError;

    fn from_str(text: &str) -> Result<Self, FetchError> {
        let error = |reason: &str| {
            FetchError::usage(text, reason, "write it as in a pod: registry.example.com/team/name:tag")
        };
        let (name, digest) = match text.split_once('@') {
            None => (text, None),
            Some((name, digest)) => {
                (name, Some(digest.parse::<Checksum>().map_err(|e| error(&e.to_string()))?))
            }
        };
        let (name, tag) = match name.rsplit_once(':') {
            // A colon before a slash belongs to the registry's port.
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
            _ => (name, None),
        };
        let tag = match (tag, digest) {
            (Some(tag), _) => tag,
            (None, None) => "latest",
            (None, Some(_)) => {
                return Err(error("it has a digest but no tag, which nodes need: write name:tag@sha256:..."));
            }
        };
        let (registry, path) = match name.split_once('/') {
            Some((first, path)) if first.contains(['.', ':']) || first == "localhost" => {
                (first, path.to_owned())
            }
            Some(_) => (DEFAULT, name.to_owned()),
            None => (DEFAULT, format!("library/{name}")),
        };
        // Docker Hub's own images are in `library`, even if its name is written out.
        let registry = if registry == "index.docker.io" { DEFAULT } else { registry };
        let path = if registry == DEFAULT && !path.contains('/') { format!("library/{path}") } else { path };
        if registry.chars().any(|c| !(c.is_ascii_alphanumeric() || ".-:[]".contains(c))) {
            return Err(error("its registry is not a valid host name"));
        }
        let is_part = |part: &str| {
            part.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit())
                && part.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c))
        };
        if path.len() > CHARS || !path.split('/').all(is_part) {
            return Err(error(
                "an image name may contain only lower-case letters and digits, separated by . _ - /",
            ));
        }
        let is_tag = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if tag.is_empty() || tag.len() > 128 || !tag.chars().all(is_tag) || tag.starts_with(['.', '-']) {
            return Err(error("a tag may contain only letters, digits and . _ -"));
        }
        Ok(Self { registry: registry.to_owned(), repository: path, tag: tag.to_owned(), digest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_containerd_does() {
        let sum = Checksum::of(b"");
        for (text, full, host, digest) in [
            ("busybox", "docker.io/library/busybox:latest", "registry-1.docker.io", None),
            ("busybox:1", "docker.io/library/busybox:1", "registry-1.docker.io", None),
            ("flannel/flannel:v0.26", "docker.io/flannel/flannel:v0.26", "registry-1.docker.io", None),
            ("registry.k8s.io/pause:3.10", "registry.k8s.io/pause:3.10", "registry.k8s.io", None),
            ("docker.io/traefik:v3", "docker.io/library/traefik:v3", "registry-1.docker.io", None),
            ("index.docker.io/a/b:1", "docker.io/a/b:1", "registry-1.docker.io", None),
            ("host:5000/a/b", "host:5000/a/b:latest", "host:5000", None),
            ("localhost/x:1", "localhost/x:1", "localhost", None),
            (&format!("quay.io/a/b:1@{sum}"), "quay.io/a/b:1", "quay.io", Some(sum)),
        ] {
            let name: ImageName = text.parse().unwrap();
            assert_eq!((name.to_string().as_str(), name.host(), name.digest), (full, host, digest), "{text}");
        }
    }

    #[test]
    fn what_is_no_name_is_refused() {
        let digest = format!("busybox@{}", Checksum::of(b""));
        for (text, reason) in [
            ("", "lower-case"),
            ("Busybox", "lower-case"),
            ("a//b", "lower-case"),
            ("a/../b", "lower-case"),
            ("a:b c", "a tag may contain"),
            ("a:", "a tag may contain"),
            ("a@sha256:1", "64 hexadecimal digits"),
            ("me@quay.io/a", "64 hexadecimal digits"),
            ("qu?ay.io/a", "not a valid host name"),
            (&digest, "no tag"),
        ] {
            let error = text.parse::<ImageName>().unwrap_err();
            assert!(error.reason.contains(reason), "{text}: {error}");
        }
    }
}
