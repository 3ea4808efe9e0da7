//! Mirrors: which address is asked in place of the publisher's. Pure.
//!
//! A file of mirrors names them by the host that they stand for. `*` stands for all others, each below its own
//! name there, as proxies of registries and files lay them out:
//!
//! ```toml
//! "registry.k8s.io" = "https://harbor.example.com/k8s"            # harbor.example.com/k8s/pause:3.10
//! "dl.k8s.io" = "https://nexus.example.com/repository/k8s"        # .../repository/k8s/release/v1.35.8/...
//! "*" = "https://mirror.example.com"                              # mirror.example.com/github.com/...
//! ```

use std::collections::BTreeMap;

use reqwest::Url;

use crate::error::FetchError;
use crate::reference::ImageName;

/// The name of a mirror that stands for every other host.
const REST: &str = "*";
const REMEDY: &str =
    "a mirror is a host, or an address: \"registry.k8s.io\" = \"https://mirror.example.com/k8s\"";

/// Which mirror stands for which host. By default there is none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mirrors(BTreeMap<String, Url>);

impl Mirrors {
    /// One mirror for everything: a host, or an address with a path. Each file and image is expected below the
    /// name of its own host there.
    ///
    /// # Errors
    /// It is none.
    pub fn all(mirror: &str) -> Result<Self, FetchError> {
        Ok(Self(BTreeMap::from([(REST.to_owned(), address(mirror)?)])))
    }

    /// Reads a file of mirrors. Errors give its name and the line.
    ///
    /// # Errors
    /// It is not a valid mirrors file; the remedy shows what one looks like.
    pub fn parse_file(name: &str, text: &str) -> Result<Self, FetchError> {
        let entries: BTreeMap<String, String> = toml::from_str(text).map_err(|e| {
            let before = text.bytes().take(e.span().map_or(0, |span| span.start));
            let line = 1 + before.filter(|byte| *byte == b'\n').count();
            FetchError::usage(format!("{name} line {line}"), e.message(), REMEDY)
        })?;
        let entry = |(host, mirror): (String, String)| Ok((host.to_ascii_lowercase(), address(&mirror)?));
        entries.into_iter().map(entry).collect::<Result<_, _>>().map(Self)
    }

    /// The mirror of a host, as an address whose path ends without a slash.
    fn of(&self, host: &str) -> Option<(Url, String)> {
        let exact = self.0.get(host).map(|url| (url, String::new()));
        let (url, below) = exact.or_else(|| self.0.get(REST).map(|url| (url, format!("/{host}"))))?;
        let path = format!("{}{below}", url.path().trim_end_matches('/'));
        Some((url.clone(), path))
    }

    /// Where a file is requested.
    pub(crate) fn file(&self, url: &Url) -> Url {
        let Some((mut mirror, path)) = self.of(&host(url)) else { return url.clone() };
        mirror.set_path(&format!("{path}{}", url.path()));
        mirror.set_query(url.query());
        mirror
    }

    /// Where an image is requested: the registry's interface, and the image's path in it.
    pub(crate) fn image(&self, image: &ImageName) -> Result<(Url, String), FetchError> {
        if let Some((mut mirror, path)) = self.of(&image.registry) {
            mirror.set_path("/");
            let path = format!("{path}/{}", image.repository);
            return Ok((mirror, path.trim_start_matches('/').to_owned()));
        }
        let host = image.host();
        let url = Url::parse(&format!("https://{host}/"))
            .map_err(|e| FetchError::usage(image.to_string(), e.to_string(), "check the registry's name"))?;
        // A registry on this computer has no certificate, as for docker.
        let url = if is_loopback(&url) { Url::parse(&format!("http://{host}/")).unwrap_or(url) } else { url };
        Ok((url, image.repository.clone()))
    }
}

/// Host and port, as mirrors and credentials are named.
pub(crate) fn host(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// Whether an address is on this computer, so that nobody can listen on the way.
pub(crate) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn address(mirror: &str) -> Result<Url, FetchError> {
    let full = if mirror.contains("://") { mirror.to_owned() } else { format!("https://{mirror}") };
    // The text may hold a password: it is not repeated.
    let error = |reason, remedy| Err(FetchError::usage("a mirror", reason, remedy));
    let Ok(url) = Url::parse(&full) else { return error("it is not a valid URL", REMEDY) };
    if !url.username().is_empty() || url.password().is_some() {
        return error(
            "its URL contains credentials, which others could read",
            "log in with `docker login HOST`",
        );
    }
    if !matches!(url.scheme(), "https" | "http") || url.query().is_some() || url.fragment().is_some() {
        return error("it is neither a host nor an address with https:// or http:// and a path", REMEDY);
    }
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
        "registry.k8s.io" = "https://harbor.example.com/k8s/"
        "dl.k8s.io" = "http://nexus.example.com:8081/repository/k8s"
        "docker.io" = "hub.example.com"
    "#;

    #[test]
    fn files_come_from_mirrors() {
        let (some, all) =
            (Mirrors::parse_file("mirrors.toml", FILE).unwrap(), Mirrors::all("m.example.com").unwrap());
        let below = Mirrors::all("https://m.example.com:8443/qb/").unwrap();
        let (kubeadm, runc) =
            ("https://dl.k8s.io/release/v1.35.8/bin/linux/amd64/kubeadm", "https://github.com:444/runc?x=1");
        for (mirrors, from, to) in [
            (&Mirrors::default(), kubeadm, kubeadm),
            (
                &some,
                kubeadm,
                "http://nexus.example.com:8081/repository/k8s/release/v1.35.8/bin/linux/amd64/kubeadm",
            ),
            (&some, runc, runc),
            (&all, kubeadm, "https://m.example.com/dl.k8s.io/release/v1.35.8/bin/linux/amd64/kubeadm"),
            (&below, runc, "https://m.example.com:8443/qb/github.com:444/runc?x=1"),
        ] {
            assert_eq!(mirrors.file(&Url::parse(from).unwrap()).as_str(), to);
        }
    }

    #[test]
    fn images_come_from_mirrors() {
        let (none, some) = (Mirrors::default(), Mirrors::parse_file("mirrors.toml", FILE).unwrap());
        let all = Mirrors::all("m.example.com/proxy").unwrap();
        for (mirrors, image, host, repository) in [
            (&none, "registry.k8s.io/pause:3", "https://registry.k8s.io/", "pause"),
            (&none, "busybox", "https://registry-1.docker.io/", "library/busybox"),
            (&none, "localhost:5000/a", "http://localhost:5000/", "a"),
            (&some, "registry.k8s.io/pause:3", "https://harbor.example.com/", "k8s/pause"),
            (&some, "busybox", "https://hub.example.com/", "library/busybox"),
            (&some, "quay.io/a/b", "https://quay.io/", "a/b"),
            (&all, "busybox", "https://m.example.com/", "proxy/docker.io/library/busybox"),
        ] {
            let (url, path) = mirrors.image(&image.parse().unwrap()).unwrap();
            assert_eq!((url.as_str(), path.as_str()), (host, repository), "{image}");
        }
    }

    #[test]
    fn what_is_no_mirror_is_refused_without_repeating_a_login() {
        for wrong in
            ["https://me:secret@m.example.com", "me@m.example.com", "ftp://m", "https://m/?secret", "", "a b"]
        {
            let error = Mirrors::all(wrong).unwrap_err();
            assert!(!format!("{error}{}", error.remedy).contains("me:secret"), "{error}");
        }
        assert!(Mirrors::parse_file("mirrors.toml", "a = 1").is_err());
    }
}
