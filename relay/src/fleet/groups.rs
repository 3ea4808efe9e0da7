//! Groups the alerts of a fleet's sites, so that one cause makes one message.
//!
//! Alerts of one rule and severity that begin together form a group. The group is sent as one alert once no further site has
//! joined it for a while. After that it only shrinks, and it is resolved with its last member. An alert that begins later
//! starts a new group, so a site that stays dark for weeks hides no other.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::fleet::report::ReportedAlert;
use qb_model::{Millis, Name};
use qb_notify::{Firing, Notice};
use serde::{Deserialize, Serialize};

/// The most sites that the text of a group names.
const NAMED_SITES: usize = 10;
/// A group that keeps growing is sent after this many quiet periods.
const MAX_PERIODS: u64 = 6;

/// A rule, and whether its alerts are critical.
type Kind = (String, bool);
/// The name of a site, and the subject of an alert there.
type Member = (Name, String);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Group {
    kind: Kind,
    members: BTreeSet<Member>,
    opened_ms: u64,
    grew_ms: u64,
    /// What identifies it to receivers; none while it still takes members.
    subject: Option<String>,
}

/// The groups of a fleet's firing alerts. They are stored, so that a restart sends nothing twice.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Groups(Vec<Group>);

/// The alerts of a fleet at one time.
#[derive(Clone, Copy)]
pub(super) struct Observed<'a> {
    pub(super) fleet: &'a Name,
    /// Each alert with the name of its site.
    pub(super) alerts: &'a [(Name, ReportedAlert)],
    /// Whether a missing alert has ended. After its start, a relay does not know yet which sites are dark.
    pub(super) complete: bool,
    pub(super) now_ms: u64,
    /// How long a group must not have grown before it is sent.
    pub(super) quiet_ms: u64,
}

impl Groups {
    /// Updates the groups, and returns one alert for each that is ready to be sent.
    pub(super) fn update(&mut self, observed: Observed<'_>) -> Vec<Firing> {
        let Observed { now_ms, quiet_ms, .. } = observed;
        let mut alerts: BTreeMap<Kind, BTreeMap<Member, &ReportedAlert>> = BTreeMap::new();
        for (site, alert) in observed.alerts {
            let of_kind = alerts.entry((alert.rule.clone(), alert.critical)).or_default();
            of_kind.insert((site.clone(), alert.subject.clone()), alert);
        }
        if observed.complete {
            self.0.retain_mut(|group| {
                let Some(firing) = alerts.get(&group.kind) else { return false };
                group.members.retain(|member| firing.contains_key(member));
                !group.members.is_empty()
            });
        }
        for (kind, firing) in &alerts {
            self.add(kind, firing.keys(), now_ms);
        }
        let mut taken: BTreeSet<(String, String)> =
            self.0.iter().filter_map(|group| Some((group.kind.0.clone(), group.subject.clone()?))).collect();
        for group in self.0.iter_mut().filter(|group| group.subject.is_none()) {
            if now_ms.abs_diff(group.grew_ms) >= quiet_ms
                || now_ms.abs_diff(group.opened_ms) >= MAX_PERIODS * quiet_ms
            {
                let title = group.title();
                let mut titles = (1..=taken.len() + 1)
                    .map(|n| if n == 1 { title.clone() } else { format!("{title} ({n})") });
                group.subject = titles.find(|title| taken.insert((group.kind.0.clone(), title.clone())));
            }
        }
        self.0.iter().filter_map(|group| group.firing(observed.fleet, alerts.get(&group.kind)?)).collect()
    }

    /// Puts the alerts that are in no group into the one of their kind that still takes members.
    fn add<'a>(&mut self, kind: &Kind, firing: impl Iterator<Item = &'a Member>, now_ms: u64) {
        let known: BTreeSet<&Member> =
            self.0.iter().filter(|group| group.kind == *kind).flat_map(|group| &group.members).collect();
        let members: BTreeSet<Member> = firing.filter(|member| !known.contains(*member)).cloned().collect();
        if members.is_empty() {
            return;
        }
        if let Some(group) = self.0.iter_mut().find(|group| group.kind == *kind && group.subject.is_none()) {
            group.members.extend(members);
            group.grew_ms = now_ms;
        } else {
            self.0.push(Group {
                kind: kind.clone(),
                members,
                opened_ms: now_ms,
                grew_ms: now_ms,
                subject: None,
            });
        }
    }
}

fn qualified((site, subject): &Member) -> String {
    if site.as_str() == subject { subject.clone() } else { format!("{site}/{subject}") }
}

impl Group {
    fn sites(&self) -> Vec<&str> {
        let mut sites: Vec<&str> = self.members.iter().map(|(site, _)| site.as_str()).collect();
        sites.dedup();
        sites
    }

    fn title(&self) -> String {
        match (self.members.first(), self.sites().as_slice()) {
            (Some(member), _) if self.members.len() == 1 => qualified(member),
            (_, [site]) => format!("{} subjects at {site}", self.members.len()),
            (_, sites) => format!("{} sites", sites.len()),
        }
    }

    fn firing(&self, fleet: &Name, alerts: &BTreeMap<Member, &ReportedAlert>) -> Option<Firing> {
        let subject = self.subject.clone()?;
        let members: Vec<_> = self.members.iter().filter_map(|member| alerts.get_key_value(member)).collect();
        let (&(first, example), (rule, critical), sites) = (members.first()?, &self.kind, self.sites());
        let text = if subject == qualified(first) {
            example.text.clone()
        } else {
            let (named, rest) = sites.split_at(sites.len().min(NAMED_SITES));
            let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
            let (named, first) = (named.join(", "), qualified(first));
            format!("raised {rule}, which fires at {named}{more}; for example, {first} {}", example.text)
        };
        let notice = Notice {
            rule: rule.clone(),
            subject,
            severity: if *critical { "critical" } else { "warning" }.to_owned(),
            text,
            remedy: match sites.as_slice() {
                [site] => format!("qb alert list --site {site}"),
                _ => format!("qb fleet status --fleet {fleet}"),
            },
            // A site whose clock is ahead must not delay an escalation.
            since: members.iter().map(|(_, alert)| alert.since).fold(Millis(self.opened_ms), Ord::min),
            resolved: false,
        };
        let acknowledged = members.iter().all(|(_, alert)| alert.acknowledged);
        Some(Firing { notice, cluster: None, silenced: false, acknowledged })
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// The subjects that are sent when the shops with these numbers are dark.
    fn subjects(groups: &mut Groups, dark: Range<u64>, seconds: u64, complete: bool) -> Vec<String> {
        let alert = |number| {
            let (rule, subject, text) = ("site-dark".into(), format!("shop-{number}"), "is dark".into());
            let site: Name = subject.parse().unwrap();
            (
                site,
                ReportedAlert { rule, critical: true, subject, text, since: Millis(0), acknowledged: false },
            )
        };
        let (fleet, alerts): (Name, Vec<_>) = ("shops".parse().unwrap(), dark.map(alert).collect());
        let observed =
            Observed { fleet: &fleet, alerts: &alerts, complete, now_ms: seconds * 1_000, quiet_ms: 15_000 };
        *groups = serde_json::from_slice(&serde_json::to_vec(groups).unwrap()).unwrap();
        groups.update(observed).into_iter().map(|firing| firing.notice.subject).collect()
    }

    #[test]
    fn sites_that_go_dark_together_are_one_alert_and_hide_no_later_one() {
        let groups = &mut Groups::default();
        for (dark, seconds, complete, expected) in [
            (0..70, 0, true, vec![]),
            (0..150, 10, true, vec![]),
            (0..200, 20, true, vec![]),
            (0..200, 35, true, vec!["200 sites"]),
            // The relay restarts.
            (0..0, 40, false, vec![]),
            (0..201, 130, true, vec!["200 sites"]),
            (199..201, 145, true, vec!["200 sites", "shop-200"]),
            (199..401, 150, true, vec!["200 sites", "shop-200"]),
            (199..401, 165, true, vec!["200 sites", "shop-200", "200 sites (2)"]),
            (200..201, 170, true, vec!["shop-200"]),
            (0..0, 175, true, vec![]),
        ] {
            assert_eq!(subjects(groups, dark, seconds, complete), expected, "after {seconds} s");
        }
        assert_eq!(*groups, Groups::default());
    }

    #[test]
    fn a_group_that_keeps_growing_is_sent_all_the_same() {
        let groups = &mut Groups::default();
        assert_eq!((0..100).find(|step| !subjects(groups, 0..step + 1, step * 10, true).is_empty()), Some(9));
    }
}
