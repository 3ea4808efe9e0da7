//! The steps of an order that `--yes` does not confirm.

use qb_model::action::Action;
use qb_model::fleet::step::Step;

/// The name of the first thing that these steps can destroy, or give away for good, at some site. The user confirms it as
/// `FLEET/NAME`. Give the steps of the order's parts, too.
pub(in crate::cmd) fn destroyed<'a>(steps: impl IntoIterator<Item = &'a Step>) -> Option<&'a str> {
    steps.into_iter().find_map(|step| {
        let Step::Do(action) = step else { return None };
        match action.inner() {
            Action::ClusterDelete { cluster: name }
            | Action::ClusterRelease { cluster: name }
            | Action::ClusterRotateCa { cluster: name, .. }
            | Action::ClusterRotationPause { cluster: name, .. }
            | Action::ClusterAddonRemove { addon: name, .. }
            | Action::AdminRemove { admin: name, .. } => Some(name.as_str()),
            // Sites never accept its key again.
            Action::RelayRemove { .. } => Some("relay"),
            Action::SsoRemove { .. } => Some("sso"),
            // A site may keep more of them now.
            Action::BackupSchedule(_) if action.named_fields() != ["every_minutes"] => Some("backups"),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use qb_model::standing::Schedule;

    use super::*;

    #[test]
    fn a_step_is_destructive_inside_its_wrappers_and_a_schedule_only_if_it_may_keep_less() {
        let (cluster, addon) = ("shop".parse().unwrap(), "web".parse().unwrap());
        let removal =
            Action::ClusterAddonRemove { cluster, addon }.with_deletion(vec!["Namespace web".into()]);
        let whole = Action::BackupSchedule(Schedule::default());
        let only =
            |field: &str| Action::WithFields { order: whole.clone().into(), fields: vec![field.into()] };
        for (action, name) in [
            (removal, Some("web")),
            (only("daily"), Some("backups")),
            (only("every_minutes"), None),
            (whole.clone(), Some("backups")),
            (Action::ClusterBackup { cluster: "shop".parse().unwrap() }, None),
        ] {
            assert_eq!(destroyed(&[Step::StopUpgrade { cluster: None }, Step::Do(action)]), name);
        }
    }
}
