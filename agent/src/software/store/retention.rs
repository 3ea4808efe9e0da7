//! Decides which bundles a node fetches and which it deletes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::{Digest, Name};
use serde::{Deserialize, Serialize};

/// The user of a bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum User {
    /// The current version of a cluster.
    Cluster(Name),
    /// The next version of a cluster.
    Upgrade(Name),
    /// An add-on of a cluster.
    Addon(Name, Name),
    /// The version to which an add-on of a cluster can go back.
    PreviousAddon(Name, Name),
    /// The agents of the site.
    Agents,
}

impl std::fmt::Display for User {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Cluster(name) => write!(f, "{name}"),
            // A cluster's name cannot contain a slash.
            Self::Upgrade(name) => write!(f, "{name}/upgrade"),
            Self::Addon(name, addon) => write!(f, "{name}/addon/{addon}"),
            Self::PreviousAddon(name, addon) => write!(f, "{name}/addon/{addon}/previous"),
            Self::Agents => f.write_str("/agents"),
        }
    }
}

/// A bundle in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Named {
    /// The user of the bundle.
    pub user: User,
    /// The digest of the bundle.
    pub bundle: Digest,
    /// Whether it contains Kubernetes or images, some hundred MiB, which is not copied without need. Other
    /// bundles have at most some MiB.
    pub large: bool,
}

/// The bundles that a node fetches before they are ordered, so that nobody depends on the node to which a
/// bundle was pushed. A cluster's bundle goes to all nodes of the cluster. Bundles that are not large also go
/// to `spares`: all nodes of a small site, the voters of a larger one.
pub fn needed(named: &[Named], mine: Option<&Name>, spares: bool) -> BTreeSet<Digest> {
    let wants = |named: &&Named| match &named.user {
        User::Cluster(name) | User::Upgrade(name) | User::Addon(name, _) | User::PreviousAddon(name, _) => {
            mine == Some(name) || spares && !named.large
        }
        User::Agents => spares,
    };
    named.iter().filter(wants).map(|named| named.bundle).collect()
}

/// The current and the previous bundle of each cluster and of the site's agents.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uses(BTreeMap<String, Use>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Use {
    now: Digest,
    before: Option<Digest>,
}

impl Uses {
    /// Updates the bundles that are in use. Clusters that use none are removed. Returns whether anything
    /// changed.
    pub fn update(&mut self, named: &[Named]) -> bool {
        let mut next = BTreeMap::new();
        for named in named {
            let (user, now) = (named.user.to_string(), named.bundle);
            let used = match self.0.get(&user) {
                Some(used) if used.now == now => *used,
                Some(used) => Use { now, before: Some(used.now) },
                None => Use { now, before: None },
            };
            next.insert(user, used);
        }
        let news = next != self.0;
        self.0 = next;
        news
    }

    /// The previous bundle of each user.
    pub fn previous(&self) -> BTreeSet<Digest> {
        self.0.values().filter_map(|used| used.before).collect()
    }

    /// The bundles in use, and the previous one of each user, to go back to it.
    pub fn named(&self) -> BTreeSet<Digest> {
        self.0.values().flat_map(|used| [Some(used.now), used.before]).flatten().collect()
    }
}

/// The bundles that can be deleted: not in use now or just before, not being fetched, and at least `keep_ms` old, since
/// they may have been pushed for a cluster that is created later. `here` lists all bundles with their age in
/// milliseconds.
pub fn deletable(
    here: &[(Digest, u64)],
    uses: &Uses,
    fetching: &BTreeSet<Digest>,
    keep_ms: u64,
) -> Vec<Digest> {
    let named = uses.named();
    here.iter()
        .filter(|(digest, age)| *age >= keep_ms && !named.contains(digest) && !fetching.contains(digest))
        .map(|(digest, _)| *digest)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNNAMED_MS: u64 = 24 * 3_600_000;

    fn digest(n: u8) -> Digest {
        Digest([n; 32])
    }

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    #[test]
    fn a_bundle_goes_to_those_that_install_from_it() {
        let named = [
            (User::Cluster(name("blue")), 1, true),
            (User::Upgrade(name("blue")), 2, true),
            (User::Cluster(name("green")), 3, true),
            (User::Cluster(name("demo")), 4, false),
            (User::Agents, 5, false),
        ]
        .map(|(user, n, large)| Named { user, bundle: digest(n), large });
        let table = [
            (None, false, &[][..]),
            (None, true, &[4, 5]),
            (Some("blue"), false, &[1, 2]),
            (Some("green"), true, &[3, 4, 5]),
            (Some("demo"), false, &[4]),
            (Some("gone"), false, &[]),
        ];
        for (mine, spares, bundles) in table {
            let mine = mine.map(name);
            let all: BTreeSet<Digest> = bundles.iter().map(|n| digest(*n)).collect();
            assert_eq!(needed(&named, mine.as_ref(), spares), all, "{mine:?} {spares}");
        }
    }

    #[test]
    fn the_bundle_of_each_cluster_and_the_one_before_are_kept() {
        let (blue, green) = (User::Cluster(name("blue")), User::Cluster(name("green")));
        let of = |user: &User, n| Named { user: user.clone(), bundle: digest(n), large: true };
        let mut uses = Uses::default();
        let all: Vec<(Digest, u64)> = (1..=6).map(|n| (digest(n), UNNAMED_MS)).collect();
        let gone = |uses: &Uses| deletable(&all, uses, &BTreeSet::from([digest(6)]), UNNAMED_MS);
        assert_eq!(gone(&uses).len(), 5, "nothing is named, one is on its way");
        assert!(uses.update(&[of(&blue, 1), of(&green, 1)]));
        assert!(!uses.update(&[of(&blue, 1), of(&green, 1)]));
        assert!(uses.update(&[of(&blue, 2), of(&green, 1)]));
        assert_eq!(gone(&uses), [digest(3), digest(4), digest(5)]);
        uses.update(&[of(&blue, 3), of(&green, 2)]);
        assert_eq!(gone(&uses), [digest(4), digest(5)], "1 is before green's, 2 before blue's");
        // Back to the previous bundle: the bad one counts as the previous one now.
        uses.update(&[of(&blue, 2), of(&green, 2)]);
        assert_eq!(gone(&uses), [digest(4), digest(5)]);
        // A deleted cluster uses no bundle.
        uses.update(&[of(&green, 2)]);
        assert_eq!(gone(&uses), [digest(3), digest(4), digest(5)]);
        // A bundle that arrived today may get its cluster later.
        assert_eq!(deletable(&[(digest(4), UNNAMED_MS - 1)], &uses, &BTreeSet::new(), UNNAMED_MS), []);
    }
}
