//! Orders about the registries that a cluster pulls images from.
//!
//! Both are removed by storing an empty value, so that executors can verify the removal. The login is an order of its own:
//! it rotates without the rest, and a fleet can set the rest at sites that have different logins.

use super::secrets::{ClusterSecret, SecretScope};
use crate::orders::registry::prelude::*;

/// As a host: every registry that has no setting of its own.
pub const EVERY_REGISTRY: &str = "*";
/// Most mirrors of one registry.
pub const MAX_MIRRORS: usize = 16;
/// Most lines of the certificates for one host: about twenty certificates.
pub const MAX_REGISTRY_TRUST: usize = 700;
/// Other names of `docker.io`. Orders never use them, so that one registry has one entry.
pub const DOCKER_HUB_ALIASES: [&str; 2] = ["index.docker.io", "registry-1.docker.io"];

orders! {
    /// Replaces the mirrors of a registry, and how its certificate is verified.
    "cluster.registry" => ClusterRegistry(new: Registry)
    rights: OPERATOR.since(3),
    example: {
        "cluster": "clus100", "host": "docker.io", "insecure": false,
        "mirrors": ["https://harbor.example/v2/dockerhub"], "mirrors_only": false, "trust": []
    },
    sentence: |_| sentence(new),
    validate: new.check(),
    stores: Change::set(format!("registry {} of {}", new.host, new.cluster), Standing::Registry(new.clone())),
    undo: Action::ClusterRegistry(Registry::empty(&new.cluster, &new.host)),

    /// Replaces the login for a registry, a mirror or the proxy.
    "cluster.registry.login" => ClusterRegistryLogin(new: RegistryLogin)
    rights: OPERATOR.since(3),
    disrupts: [Operation::Registries],
    example: {"cluster": "clus100", "host": "harbor.example", "secret": null},
    sentence: |_| match new.secret {
        Some(_) => format!("set the login of {} for {}", new.cluster, new.host),
        None => format!("remove the login of {} for {}", new.cluster, new.host),
    },
    validate: check_host(&new.host),
    stores: Change::set(format!("login of {} for {}", new.cluster, new.host), Standing::RegistryLogin(new.clone())),
    undo: Action::ClusterRegistryLogin(RegistryLogin { secret: None, ..new.clone() }),
}

payload! {
    /// How the nodes of a cluster reach one registry or mirror.
    pub struct Registry {
        /// The cluster.
        cluster: Name,
        /// `HOST` or `HOST:PORT`, as in the names of images; `*` for all registries.
        host: String = range(1, 200),
        /// The URLs that are asked first for its images, in this order. A path replaces `/v2`.
        mirrors: Vec<String> = range(0, MAX_MIRRORS).each(1, 400),
        /// Whether the registry itself is never asked.
        mirrors_only: bool,
        /// Certificate authorities that are accepted for this host besides those of the machine, as lines of PEM.
        trust: Vec<String> = range(0, MAX_REGISTRY_TRUST).each(1, 1_000),
        /// Whether the host's certificate is accepted without verification.
        insecure: bool,
    }

    /// The login that the nodes of a cluster send to one host.
    pub struct RegistryLogin {
        /// The cluster.
        cluster: Name,
        /// `HOST` or `HOST:PORT`.
        host: String = range(1, 200),
        /// The login, sealed to the cluster's nodes; null removes it.
        #[serde(deserialize_with = "required_nullable")]
        secret: Option<ClusterSecret>,
    }
}

impl Registry {
    /// The value that removes a host's settings.
    pub fn empty(cluster: &Name, host: &str) -> Self {
        let (cluster, host) = (cluster.clone(), host.to_owned());
        Self { cluster, host, mirrors: Vec::new(), mirrors_only: false, trust: Vec::new(), insecure: false }
    }

    /// Whether it sets nothing.
    pub fn is_empty(&self) -> bool {
        self.mirrors.is_empty() && self.trust.is_empty() && !self.insecure
    }

    /// Hosts and URLs become names of folders and keys in root's files, so only plain ones pass.
    fn check(&self) -> Result<(), ValueError> {
        if self.host != EVERY_REGISTRY {
            check_host(&self.host)?;
        }
        for (at, url) in self.mirrors.iter().enumerate() {
            let rule = "must be http:// or https://, a host in lower case and a plain path, without a login";
            ensure(split_mirror(url).is_some(), "mirrors", rule)?;
            ensure(!self.mirrors[..at].contains(url), "mirrors", format_args!("name {url} twice"))?;
        }
        ensure(!self.mirrors_only || !self.mirrors.is_empty(), "mirrors_only", "needs a mirror")?;
        let is_pem = |line: &String| {
            matches!(line.as_str(), "-----BEGIN CERTIFICATE-----" | "-----END CERTIFICATE-----")
                || line.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
        };
        let is_whole = self.trust.first().is_none_or(|line| line.starts_with("-----BEGIN"))
            && self.trust.last().is_none_or(|line| line.starts_with("-----END"));
        ensure(is_whole && self.trust.iter().all(is_pem), "trust", "must hold only certificates in PEM")
    }
}

impl RegistryLogin {
    /// What the secret of this host is bound to, so that it cannot be copied into the login for another one.
    pub fn scope(cluster: &Name, host: &str) -> SecretScope {
        SecretScope::members(cluster, format!("registry {host}"))
    }
}

/// Whether a text is `HOST` or `HOST:PORT` in lower case, with a name or an IPv4 address.
pub fn is_registry_host(text: &str) -> bool {
    let (name, port) = text.split_once(':').unwrap_or((text, "1"));
    let is_label = |label: &str| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    };
    text.len() <= 200
        && name.split('.').all(is_label)
        && port.parse::<u16>().is_ok_and(|number| number > 0 && number.to_string() == port)
}

/// Scheme, host and path of a mirror's URL; none if it is not one. The path has no slash at either end, and may be empty.
pub fn split_mirror(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https"))?;
    let (host, path) = rest.split_once('/').map_or((rest, None), |(host, path)| (host, Some(path)));
    let is_part = |part: &str| {
        !matches!(part, "" | "." | "..")
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-~".contains(&byte))
    };
    (is_registry_host(host) && path.is_none_or(|path| path.split('/').all(is_part)))
        .then(|| (scheme, host, path.unwrap_or_default()))
}

fn check_host(host: &str) -> Result<(), ValueError> {
    ensure(is_registry_host(host), "host", "must be HOST or HOST:PORT in lower case")?;
    ensure(!DOCKER_HUB_ALIASES.contains(&host), "host", "must be docker.io for Docker Hub")
}

fn sentence(new: &Registry) -> String {
    let Registry { cluster, host, mirrors, .. } = new;
    if new.is_empty() {
        return format!("reset registry {host} of {cluster}");
    }
    let only = if new.mirrors_only { "only " } else { "" };
    let parts = [
        (!mirrors.is_empty()).then(|| format!("pull {only}from {}", mirrors.join(", "))),
        (!new.trust.is_empty()).then(|| "trust an own authority".to_owned()),
        new.insecure.then(|| "do not verify its certificate".to_owned()),
    ];
    format!("set registry {host} of {cluster}: {}", Vec::from_iter(parts.into_iter().flatten()).join("; "))
}

impl Standing {
    /// The cluster, if this is a registry or its login.
    pub fn registry_of(&self) -> Option<&Name> {
        match self {
            Self::Registry(Registry { cluster, .. }) | Self::RegistryLogin(RegistryLogin { cluster, .. }) => {
                Some(cluster)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_hosts_and_mirrors_pass() {
        for url in ["https://a.example", "http://192.0.2.1:5000", "https://harbor.example/v2/Docker_hub"] {
            assert!(split_mirror(url).is_some(), "{url}");
        }
        for rest in
            ["", "A", "a:0", "a:080", "a:", "a..b", "-a", "u:p@a", "a/", "a/../b", "a/b?c", "a/\"", "*"]
        {
            assert!(split_mirror(&format!("https://{rest}")).is_none(), "{rest}");
        }
        assert!(split_mirror("ftp://a").is_none() && check_host("index.docker.io").is_err());
    }
}
