//! Changes that the page plans first and then runs, and their command lines. The rules of [`super::request`] apply.

use std::path::Path;

use qb_model::action::{KeyClass, Role};
use qb_model::{Digest, Name, PublicKey, SiteId, Version};
use serde::Deserialize;

use super::chart::ChartRequest;
use super::line::Line;
use crate::door::{Door, RelayUrl};
use crate::sentence::{class_word, role};

/// What a task plans or runs.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Operation {
    /// Reverts the changes of one revoked key, or else of all compromised keys that are not reviewed yet.
    Review {
        site: SiteId,
        key: Option<PublicKey>,
        from: Option<u64>,
        keep: Vec<String>,
    },
    RegisterRelay {
        site: SiteId,
        url: RelayUrl,
        org: Name,
    },
    JoinFleet {
        site: SiteId,
        fleet: Digest,
        terms: Terms,
    },
    /// Without a `door`, the first one that answers is used.
    Recover {
        site: SiteId,
        door: Option<Door>,
        force: bool,
    },
    /// `file` is the number of an upload, here and below.
    Restore {
        site: SiteId,
        door: Option<Door>,
        file: u64,
        with: Option<Name>,
        force: bool,
    },
    GetKubernetes {
        site: SiteId,
        version: Version,
        architectures: Vec<String>,
        on_site: bool,
    },
    /// An add-on of this program's catalogue.
    GetAddon {
        site: SiteId,
        name: Name,
        version: Version,
        allow_unverified_images: bool,
    },
    PushBundle {
        site: SiteId,
        file: u64,
    },
    SetChart {
        site: SiteId,
        chart: ChartRequest,
    },
    PushFleetBundle {
        fleet: Digest,
        file: u64,
    },
    Person {
        fleet: Digest,
        admin: Name,
        change: PersonChange,
    },
    FleetSetting {
        fleet: Digest,
        change: SettingChange,
    },
    /// Removes a site from the fleet's list.
    Unlist {
        fleet: Digest,
        name: Name,
    },
    /// Adds a signature to a change that waits at the relay.
    Approve {
        fleet: Digest,
        id: Digest,
    },
    /// Sends the relay the entries that it lost.
    Repair {
        fleet: Digest,
    },
}

/// The labels of a site in a fleet, and what the fleet may do there.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Terms {
    /// `KEY=VALUE`.
    labels: Vec<String>,
    max_role: Option<Role>,
    refuse: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewKey {
    key: PublicKey,
    class: KeyClass,
    /// Its lifetime, such as `90d`.
    expires: Option<String>,
}

/// A role, at the sites that a selector matches.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Binding {
    role: Role,
    /// Null for all sites. It is required, so that an omission cannot select them all.
    #[serde(deserialize_with = "Option::deserialize")]
    sites: Option<String>,
}

/// A change of one of a fleet's people.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum PersonChange {
    Add { name: Option<String>, role: Binding, key: NewKey },
    Role { role: Binding, add: bool },
    Remove { compromised: bool },
    AddKey { key: NewKey },
    RevokeKey { key: PublicKey, compromised: bool },
}

/// A change of a fleet's policy, recovery keys or alert channels.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum SettingChange {
    Policy {
        owners_needed: u8,
    },
    /// Without `keys`, the recovery keys are removed.
    Recovery {
        keys: Vec<PublicKey>,
        threshold: u8,
    },
    /// `secret` is the number of an upload.
    AddChannel {
        name: Name,
        kind: Name,
        url: Option<String>,
        to: Vec<String>,
        severity: Name,
        secret: Option<u64>,
    },
    TestChannel {
        name: Name,
    },
    RemoveChannel {
        name: Name,
    },
}

impl SettingChange {
    pub(super) fn sends_test(&self) -> bool {
        matches!(self, Self::AddChannel { .. } | Self::TestChannel { .. })
    }

    /// `file` is its upload, if it has one.
    pub(super) fn line(&self, file: &Path) -> Line {
        match self {
            Self::Policy { owners_needed } => Line::of("fleet policy").flag("owners-needed", [owners_needed]),
            Self::Recovery { keys, .. } if keys.is_empty() => Line::of("fleet recovery remove"),
            Self::Recovery { keys, threshold } => Line::of("fleet recovery set")
                .with(Vec::from_iter(keys.iter().map(PublicKey::to_string)).join(","))
                .flag("threshold", [threshold]),
            Self::AddChannel { name, kind, url, to, severity, secret } => Line::of("fleet channel add")
                .with(name)
                .with(kind)
                .flag("url", url)
                .flag("to", to)
                .flag("severity", [severity])
                .flag("secret-file", secret.map(|_| file.display())),
            Self::TestChannel { name } => Line::of("fleet channel test").with(name),
            Self::RemoveChannel { name } => Line::of("fleet channel remove").with(name),
        }
    }
}

impl Operation {
    /// The upload that it reads.
    pub(super) fn file(&self) -> Option<u64> {
        match self {
            Self::Restore { file, .. }
            | Self::PushBundle { file, .. }
            | Self::PushFleetBundle { file, .. } => Some(*file),
            Self::SetChart { chart, .. } => chart.values,
            Self::FleetSetting { change: SettingChange::AddChannel { secret, .. }, .. } => *secret,
            _ => None,
        }
    }
}

impl Line {
    /// Adds the path of an upload, which is absolute and so cannot become a flag.
    pub(super) fn with_file(self, path: &Path) -> Self {
        self.with(path.display())
    }

    fn with_terms(self, key: &NewKey) -> Self {
        self.flag("class", [class_word(key.class)]).flag("expires", &key.expires)
    }
}

impl Terms {
    pub(super) fn line(&self, site: &Name) -> Line {
        let line = Line::of("fleet join").with(site).flag("label", &self.labels);
        line.flag("max-role", self.max_role.map(role)).flag("refuse", &self.refuse)
    }
}

impl PersonChange {
    pub(super) fn line(&self, admin: &Name) -> Line {
        let verb = |command| Line::of(command).with(admin);
        match self {
            Self::Add { name, role: binding, key } => verb("fleet admin add")
                .flag("name", name)
                .flag("role", [role(binding.role)])
                .flag("sites", &binding.sites)
                .flag("public-key", [key.key])
                .with_terms(key),
            Self::Role { role: binding, add } => verb("fleet admin role")
                .with(role(binding.role))
                .flag("sites", &binding.sites)
                .switch("add", *add),
            Self::Remove { compromised } => verb("fleet admin remove").switch("compromised", *compromised),
            Self::AddKey { key } => verb("fleet admin add-key").with(key.key).with_terms(key),
            Self::RevokeKey { key, compromised } => {
                verb("fleet admin revoke-key").with(key).switch("compromised", *compromised)
            }
        }
    }
}
