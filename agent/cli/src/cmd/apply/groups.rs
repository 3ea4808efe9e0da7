//! Groups of nodes in the files of `qb apply`. A group that a file names is replaced whole; others stay.

use qb_drivers::groups::pairs;
use qb_model::Name;
use qb_model::action::{NodeGroup, Standing};
use qb_model::fields::Values;
use qb_model::proofs::verified::VerifiedSite;

use super::file::{GroupSpec, SiteFile};
use super::step::line;
use crate::cmd::cluster::group::{self, SetArgs};
use crate::error::CliError;
use crate::text::clean;

fn words(values: &Values) -> impl Iterator<Item = String> {
    values.iter().map(|(key, value)| format!("{key}={value}"))
}

impl GroupSpec {
    fn of(group: &NodeGroup) -> Self {
        Self {
            selector: Some(group.selector.clone()).filter(|selector| !selector.is_empty()),
            all: group.selector.is_empty(),
            priority: Some(group.priority).filter(|priority| *priority > 0),
            labels: pairs(&group.labels),
            taints: group::shown(group).taints,
            settings: pairs(&group.settings),
        }
    }

    /// The group in the form that is signed.
    ///
    /// # Errors
    /// A value is invalid, or it is not clear which machines are meant.
    pub(super) fn group(&self, cluster: &str, name: &str) -> Result<NodeGroup, CliError> {
        if self.all == self.selector.is_some() {
            let text = format!("Group {} needs either a `selector` or `all: true`.", clean(name));
            return Err(
                CliError::failed(text).remedy("a file never removes a group; `qb cluster group remove` does")
            );
        }
        let args = SetArgs {
            cluster: cluster.parse::<Name>()?,
            name: name.parse::<Name>()?,
            settings: words(&self.settings).collect(),
            selector: self.selector.clone(),
            all: self.all,
            label: words(&self.labels).collect(),
            taint: self.taints.clone(),
            priority: self.priority.unwrap_or_default(),
        };
        group::group(&args).map_err(|error| CliError { exit: crate::error::Exit::Failed, ..error })
    }

    /// The arguments of `qb cluster group set` after the names.
    fn arguments(&self) -> Vec<String> {
        let machines =
            self.selector.as_ref().map_or("--all".to_owned(), |selector| format!("--selector={selector}"));
        let priority = self.priority.map(|priority| format!("--priority={priority}"));
        let labels = words(&self.labels).map(|label| format!("--label={label}"));
        let taints = self.taints.iter().map(|taint| format!("--taint={taint}"));
        [machines]
            .into_iter()
            .chain(priority)
            .chain(labels)
            .chain(taints)
            .chain(words(&self.settings))
            .collect()
    }
}

/// Adds a site's groups to its description. One that a compromised key signed is left out, so that a file sets it again.
pub(super) fn describe(file: &mut SiteFile, site: &VerifiedSite) {
    for (stored, _) in site.standing().filter(|(_, origin)| !site.is_held(origin)) {
        if let Standing::Group(group) = stored
            && let Some(cluster) = file.clusters.get_mut(group.cluster.as_str())
        {
            cluster.groups.insert(group.name.to_string(), GroupSpec::of(&group));
        }
    }
}

/// The command that sets a group.
pub(super) fn arguments(group: &NodeGroup) -> Vec<String> {
    let command = ["cluster", "group", "set", group.cluster.as_str(), group.name.as_str()];
    line(&command, GroupSpec::of(group).arguments())
}

/// What a step takes out of a group and adds to it, as indented lines; none for any other step.
pub(super) fn differences(words: &[&str], is: &SiteFile) -> Option<Vec<String>> {
    let ["cluster", "group", "set", cluster, name, ref new @ ..] = *words else { return None };
    let old = is.clusters.get(cluster).and_then(|now| now.groups.get(name)).map(GroupSpec::arguments);
    let old = Vec::from_iter(old.iter().flatten().map(String::as_str));
    let only = |sign: char, these: &[&str], others: &[&str]| {
        let own = these.iter().filter(|word| !others.contains(word));
        Vec::from_iter(own.map(|word| format!("  {sign} {}", clean(word.trim_start_matches('-')))))
    };
    Some([only('-', &old, new), only('+', new, &old)].concat())
}

#[cfg(test)]
mod tests {
    use super::super::step::Step;
    use super::*;

    #[test]
    fn a_group_is_set_if_it_differs_in_its_signed_form() {
        let file = |group: &str| -> SiteFile {
            serde_saphyr::from_str(&format!("clusters: {{prod: {{groups: {{gpu: {group}}}}}}}")).unwrap()
        };
        let is =
            file("{selector: 'a=1,kind=gpu', taints: ['gpu:NoSchedule'], settings: {kubelet.maxPods: 60}}");
        for (wanted, expected) in [
            (
                "{selector: 'kind == gpu, a=1', priority: 0, taints: ['gpu=:NoSchedule'], settings: {kubelet.maxpods: 060}}",
                "",
            ),
            (
                "{all: true, labels: {ssd: no}, settings: {kubelet.maxPods: 60}}",
                "cluster group set prod gpu --all --label=ssd=no kubelet.maxPods=60  - selector=a=1,kind=gpu  \
                 - taint=gpu:NoSchedule  + all  + label=ssd=no",
            ),
            ("{}", "needs either a `selector` or `all: true`"),
            ("{selector: ''}", "the selector is empty"),
            ("{all: true, settings: {kubelet.maxPod: 1}}", "there is no setting"),
            ("{all: true, taints: ['a=1:NoSchedule', 'a=2:NoSchedule']}", "taints"),
            ("{all: true, labels: {node-role.kubernetes.io/control-plane: ''}}", "reserved for Kubernetes"),
            ("{all: true, taints: ['qb.io/joining:NoSchedule']}", "which is reserved for qb"),
        ] {
            match super::super::difference::tests::between(&is, &file(wanted)) {
                Ok(all) => {
                    let text = |step: &Step| step.arguments.join(" ") + &step.differences(&is).concat();
                    assert_eq!(String::from_iter(all.iter().map(text)), expected, "{wanted}");
                }
                Err(error) => {
                    assert!(!expected.is_empty() && error.text.contains(expected), "{}", error.text);
                }
            }
        }
    }
}
