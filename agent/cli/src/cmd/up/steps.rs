//! What `qb up` still has to do, as text that the user confirms.

use std::path::PathBuf;

use qb_model::settings::Settings;
use qb_model::{Name, Version};

/// What exists already.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Found {
    /// This computer has the keys of the site.
    pub site: bool,
    /// This machine is a member of the site.
    pub member: bool,
    /// The version of the newest bundle of Kubernetes that the site has.
    pub bundle: Option<Version>,
    /// The cluster exists.
    pub cluster: bool,
    /// Its networks, if it has any.
    pub settings: Option<Settings>,
    /// This machine is one of its nodes, or becomes one.
    pub attached: bool,
    /// Its nodes may open their firewalls.
    pub opens_firewall: bool,
}

/// Where Kubernetes comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// From the publishers.
    Download {
        /// The release.
        version: Version,
    },
    /// From a bundle file.
    File {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: Version,
        /// The fingerprint of the key that signed it.
        publisher: String,
    },
}

impl Source {
    /// The version that is installed.
    pub fn version(&self) -> &Version {
        match self {
            Self::Download { version } | Self::File { version, .. } => version,
        }
    }
}

/// The steps that are left, numbered; none if all is done. `open_firewall` is the flag of that name.
pub fn describe(
    found: &Found,
    site: &Name,
    cluster: &Name,
    source: &Source,
    open_firewall: bool,
) -> Vec<String> {
    let mut steps = Vec::new();
    if !found.site {
        steps.push(format!("create site {site}; its keys are stored on this machine, readable by root only"));
    }
    if !found.member {
        steps.push(format!("start the agent, and site {site} with this machine as its first member"));
    }
    if !found.cluster && found.bundle.as_ref() != Some(source.version()) {
        steps.push(source.to_string());
    }
    match (found.cluster, found.attached) {
        (_, true) => {}
        (true, false) => steps.push(format!("attach this machine to cluster {cluster}")),
        (false, false) => {
            steps.push(format!(
                "create Kubernetes cluster {cluster} with this machine, which also runs its pods"
            ));
        }
    }
    if open_firewall && !found.opens_firewall {
        steps.push(format!("allow cluster {cluster} to open its ports in firewalld and ufw"));
    }
    steps.iter().zip(1..).map(|(step, number)| format!("  {number}  {step}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_left_is_named() {
        let (site, cluster) = ("oslo".parse().unwrap(), "main".parse().unwrap());
        let source = Source::Download { version: "1.36.2".parse().unwrap() };
        let of = |found: &Found| {
            let steps = describe(found, &site, &cluster, &source, false);
            steps.iter().map(|step| step[5..].split(' ').next().unwrap().to_owned()).collect::<Vec<_>>()
        };
        let mut found = Found::default();
        assert_eq!(of(&found), ["create", "start", "download", "create"]);
        found.site = true;
        assert_eq!(of(&found), ["start", "download", "create"]);
        found.member = true;
        found.bundle = Some("1.35.8".parse().unwrap());
        assert_eq!(of(&found), ["download", "create"]);
        found.bundle = Some("1.36.2".parse().unwrap());
        assert_eq!(of(&found), ["create"]);
        found.cluster = true;
        assert_eq!(of(&found), ["attach"]);
        found.attached = true;
        assert!(of(&found).is_empty());
        let with_flag = |found: &Found| describe(found, &site, &cluster, &source, true);
        assert_eq!(with_flag(&found), ["  1  allow cluster main to open its ports in firewalld and ufw"]);
        found.opens_firewall = true;
        assert!(with_flag(&found).is_empty());
    }
}
