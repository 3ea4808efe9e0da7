//! Labels, taints and add-ons that the site applies to clusters, as the API shows them. Pure.

use qb_drivers::addon_sets::Choice;
use qb_drivers::addons::{planned_deletions, secrets};
use qb_model::action::{Label, Taint};
use qb_model::board::Board;
use qb_model::plan::why::keeping;
use qb_model::state::{Cluster, NodeMarks, NodeRecord, SiteState};
use qb_model::{HostName, Name};
use qb_portal::view::{AddonState, AddonView};

use crate::site::addons::{choice, signed_lines};

fn marks<'a>(state: &'a SiteState, record: &NodeRecord) -> Option<&'a NodeMarks> {
    state.cluster(record.phase.cluster()?)?.marks.get(&record.node)
}

/// The labels that the site applies to a node in Kubernetes.
pub fn labels(state: &SiteState, record: &NodeRecord) -> Vec<String> {
    let all = marks(state, record).map(|m| &*m.labels).unwrap_or_default();
    all.iter().map(|l| format!("{}={}", l.key, l.value)).collect()
}

/// The taints that the site applies there.
pub fn taints(state: &SiteState, record: &NodeRecord) -> Vec<String> {
    let all = marks(state, record).map(|m| &*m.taints).unwrap_or_default();
    let value = |value: &str| if value.is_empty() { String::new() } else { format!("={value}") };
    all.iter().map(|t| format!("{}{}:{}", t.key, value(&t.value), t.effect.word())).collect()
}

/// The plan of a change of labels and taints: one line for each difference.
pub fn planned(
    cluster: &Name,
    host: &HostName,
    now: Option<&NodeMarks>,
    (labels, taints): (&[Label], &[Taint]),
) -> Vec<String> {
    let words = |labels: &[Label], taints: &[Taint]| -> Vec<(String, String)> {
        let labels = labels.iter().map(|l| (format!("label {}", l.key), l.value.clone()));
        let taints = taints.iter().map(|t| (format!("taint {}:{}", t.key, t.effect.word()), t.value.clone()));
        labels.chain(taints).collect()
    };
    let before = now.map(|m| words(&m.labels, &m.taints)).unwrap_or_default();
    let after = words(labels, taints);
    let value = |value: &str| if value.is_empty() { String::new() } else { format!(" = {value}") };
    let mut lines = vec![format!("~ node {host}  of cluster {cluster}")];
    for (key, new) in &after {
        match before.iter().find(|(k, _)| k == key) {
            None => lines.push(format!("  + {key}{}", value(new))),
            Some((_, old)) if old != new => lines.push(format!("  ~ {key}  {old} > {new}")),
            Some(_) => {}
        }
    }
    let gone = before.iter().filter(|(key, _)| !after.iter().any(|(k, _)| k == key));
    lines.extend(gone.map(|(key, old)| format!("  - {key}{}", value(old))));
    lines
}

/// The plan of setting an add-on to the lines of an intent.
pub fn planned_addon(state: &SiteState, cluster: &Name, addon: &Name, lines: &[String]) -> Vec<String> {
    let known = state.cluster(cluster).and_then(|c| c.addons.get(addon)).filter(|a| !a.removed);
    let (mark, before) =
        (if known.is_some() { "~" } else { "+" }, known.and_then(|known| choice(state, known)));
    let after = Choice::read(lines).ok().flatten();
    let what = match (&before, &after, known) {
        (Some(before), Some(after), _) if before.version != after.version => {
            format!("{} > {}", before.version, after.version)
        }
        (_, Some(after), _) => after.version.to_string(),
        (None, None, Some(known)) => format!("{} > {} lines", known.lines, lines.len()),
        _ => format!("{} lines", lines.len()),
    };
    let [before, after] =
        [before, after].map(|choice| choice.map(|choice| choice.words()).unwrap_or_default());
    let gone = before.iter().filter(|word| !after.contains(word)).map(|word| format!("  - {word}"));
    let new = after.iter().filter(|word| !before.contains(word)).map(|word| format!("  + {word}"));
    let first = format!("{mark} add-on {addon}  of cluster {cluster}, {what}, applied again every 10 min");
    let objects = secrets::signed_objects;
    let earlier = known.and_then(|known| objects(&signed_lines(state, known)?));
    let dropped = earlier.zip(objects(lines)).map(|(earlier, now)| planned_deletions(&earlier, &now));
    [first].into_iter().chain(gone).chain(new).chain(dropped.unwrap_or_default()).collect()
}

/// How the line of a removal's plan begins that names a chart's hooks for a removal or a rollback.
pub(super) const HOOKS_NOT_RUN: &str = "! These hooks are not run: ";

/// The plan of removing an add-on, as far as the site knows it: the objects of a manifest, but not those in a bundle. The
/// first line names the add-on. `addon_removal` replaces the others by what the cluster says.
pub fn planned_removal(state: &SiteState, cluster: &Name, addon: &Name) -> Vec<String> {
    let known = state.cluster(cluster).and_then(|c| c.addons.get(addon));
    let objects = known.and_then(|known| secrets::signed_objects(&signed_lines(state, known)?));
    let details = match objects {
        Some(objects) => planned_deletions(&objects, &[]),
        None => vec![
            "  Objects that existed before the add-on stay, and so do bound claims and volumes.".to_owned(),
            "  Namespaces and CustomResourceDefinitions stay if they hold objects that the add-on did not create.".to_owned(),
        ],
    };
    let hooks = known.and_then(|known| choice(state, known)?.application).map(|its| its.hooks_not_run);
    let hooks = hooks.filter(|all| !all.is_empty()).map(|all| format!("{HOOKS_NOT_RUN}{}", all.join(", ")));
    [format!("- add-on {addon}  of cluster {cluster}")].into_iter().chain(details).chain(hooks).collect()
}

/// The add-ons of a cluster. A removed one is listed until the responsible node reports that it is gone.
pub fn addons(state: &SiteState, board: &Board, cluster: &Cluster) -> Vec<AddonView> {
    let results: Vec<_> = keeping::results(state, board, cluster).collect();
    let view = cluster.addons.iter().map(|(name, addon)| {
        let result = results.iter().find(|item| item.addon.as_ref() == Some(name));
        let choice = choice(state, addon);
        let state = match result {
            None => AddonState::Waits,
            Some(item) if item.is_applied() => AddonState::Applied,
            Some(item) if item.has_failed() => AddonState::Failed,
            Some(_) => AddonState::Waits,
        };
        AddonView {
            name: name.clone(),
            intent: addon.cites.digest,
            lines: addon.lines,
            removed: addon.removed,
            values: choice.iter().flat_map(Choice::words).collect(),
            kubernetes: choice.as_ref().and_then(|choice| choice.kubernetes).map(String::from),
            bundle: choice.as_ref().map(|choice| choice.bundle),
            version: choice.map(|choice| choice.version),
            state,
            since: result.map_or(addon.at, |item| item.since),
            text: result.map(|item| item.text.clone()).unwrap_or_default(),
            remedy: result.map(|item| item.remedy.clone()).unwrap_or_default(),
        }
    });
    view.filter(|addon| !(addon.removed && addon.state == AddonState::Applied)).collect()
}

#[cfg(test)]
mod tests {
    use qb_model::Digest;
    use qb_model::action::TaintEffect;
    use qb_model::assignment::Citation;

    use super::*;

    #[test]
    fn a_plan_says_what_comes_changes_and_goes() {
        let label = |key: &str, value: &str| Label { key: key.into(), value: value.into() };
        let taint = |key: &str, value: &str| Taint {
            key: key.into(),
            effect: TaintEffect::NoSchedule,
            value: value.into(),
        };
        let before = NodeMarks {
            cites: Citation { digest: Digest([0; 32]), index: 1 },
            labels: vec![label("disk", "hdd"), label("old", "1"), label("rack", "r7")],
            taints: vec![taint("spare", "")],
        };
        let (cluster, host) = ("c1".parse().expect("a name"), "n1".parse().expect("a name"));
        let labels = [label("disk", "ssd"), label("new", "x"), label("rack", "r7")];
        let lines = planned(&cluster, &host, Some(&before), (&labels, &[taint("gpu", "a100")]));
        let want = [
            "~ node n1  of cluster c1",
            "  ~ label disk  hdd > ssd",
            "  + label new = x",
            "  + taint gpu:NoSchedule = a100",
            "  - label old = 1",
            "  - taint spare:NoSchedule",
        ];
        assert_eq!(lines, want);
        assert_eq!(planned(&cluster, &host, None, (&[], &[])), want[..1]);
    }
}
