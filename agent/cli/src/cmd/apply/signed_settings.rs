//! Signed settings as the fields of a file. Each value has one form, so fields can be compared as text.

use std::time::Duration;

use qb_model::action::{Channel, Holder, Standing, Target, VolumeBackups};
use qb_model::care::{HealingPolicy, MaintenancePolicy, RoleGrant};
use qb_model::drain::DrainChoices;
use qb_model::fields::Values;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::standing::{Schedule, Thresholds};
use qb_model::units::{Unit, duration_text};
use qb_model::{Name, SiteId};
use qb_portal::view::NodeView;

use super::file::SiteFile;
use crate::cmd::node::find::name_of;

/// The fields that have a value.
fn fields<const N: usize>(all: [(&str, String); N]) -> Values {
    all.into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(field, value)| (field.to_owned(), value))
        .collect()
}

fn switch(is_on: bool) -> String {
    if is_on { "on" } else { "off" }.to_owned()
}

/// A time in the largest of hours, minutes and seconds that does not round it.
fn time(seconds: u32) -> String {
    duration_text(Duration::from_secs(seconds.into()), Unit::HOUR)
}

/// The same for flags that take days; empty for 0.
fn minutes(count: u16) -> String {
    match count {
        0 => String::new(),
        _ if count.is_multiple_of(1_440) => format!("{}d", count / 1_440),
        _ => time(u32::from(count) * 60),
    }
}

fn unless_zero(number: u32) -> String {
    if number == 0 { String::new() } else { number.to_string() }
}

fn text_of(lines: &[String]) -> String {
    lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect()
}

pub(super) fn schedule(it: &Schedule) -> Values {
    fields([
        ("every", minutes(it.every_minutes)),
        ("hourly", it.hourly.to_string()),
        ("daily", it.daily.to_string()),
        ("monthly", it.monthly.to_string()),
    ])
}

pub(super) fn volume_backups(it: &VolumeBackups) -> Values {
    fields([("neighbours", it.neighbours.to_string()), ("limit", unless_zero(it.kib_per_s))])
}

pub(super) fn maintenance(it: &MaintenancePolicy) -> Values {
    let window = if it.window.is_empty() { "none" } else { &it.window };
    fields([
        ("window", window.to_owned()),
        ("consent", switch(it.consent)),
        ("drain_upgrades", switch(it.drain_upgrades)),
    ])
}

pub(super) fn drains(it: &DrainChoices) -> Values {
    fields([
        ("delete_emptydir_data", it.delete_emptydir_data.map(switch).unwrap_or_default()),
        ("force", it.force.map(switch).unwrap_or_default()),
        ("timeout", it.timeout_s.map(time).unwrap_or_default()),
        ("on_timeout", it.on_timeout.map(|then| then.word().to_owned()).unwrap_or_default()),
    ])
}

pub(super) fn healing(it: &HealingPolicy) -> Values {
    fields([
        ("budget", it.budget.to_string()),
        ("cordon_after", time(it.cordon_after_s)),
        ("replace_after", it.replace_after_s.map(time).unwrap_or_default()),
    ])
}

pub(super) fn thresholds(it: &Thresholds) -> Values {
    fields([("warning", it.warning.to_string()), ("critical", it.critical.unwrap_or_default().to_string())])
}

/// A target, without its secret and those who hold it.
pub(super) fn target(it: &Target) -> Values {
    fields([
        ("address", it.url.clone()),
        ("region", it.region.clone()),
        ("trust", text_of(&it.trust)),
        ("limit", unless_zero(it.kib_per_s)),
        ("lock_days", unless_zero(it.lock_days.into())),
    ])
}

/// A channel, without its secret and those who hold it.
pub(super) fn channel(it: &Channel) -> Values {
    fields([
        ("kind", it.kind.to_string()),
        ("url", it.url.clone()),
        ("trust", text_of(&it.trust)),
        ("sender", it.from.clone()),
        ("to", it.to.join(",")),
        ("severity", it.severity.to_string()),
        ("cluster", Vec::from_iter(it.clusters.iter().map(Name::as_str)).join(",")),
        ("hours", it.hours.clone()),
        ("after", minutes(it.after_minutes)),
        ("repeat", minutes(it.repeat_minutes)),
        ("alive", minutes(it.alive_minutes)),
    ])
}

/// A grant's key under `grants`.
pub(super) fn grantee(it: &RoleGrant) -> String {
    it.namespace
        .as_ref()
        .map_or_else(|| it.admin.to_string(), |namespace| format!("{}/{namespace}", it.admin))
}

/// Whether anything but an empty text is sealed, which the length tells.
fn has_secret(site: SiteId, holder: &Holder) -> bool {
    let length = |holder: &Holder| holder.sealed.concat().len();
    qb_backup::seal_secret(site, "", holder.node, "").is_ok_and(|empty| length(holder) > length(&empty))
}

/// Adds a site's settings to its description. A secret is named by a variable that nobody needs to set while its entry stays
/// as it is. Grants that expire, and what a compromised key signed last, are left out.
pub(super) fn describe(file: &mut SiteFile, (id, site): (SiteId, &VerifiedSite), nodes: &[NodeView]) {
    let holders = |noun: &str, name: &Name, all: &[Holder]| {
        let members = nodes.iter().filter(|node| all.iter().any(|holder| holder.node == node.id));
        let mut from = Vec::from_iter(members.map(|node| name_of(node, nodes)));
        from.sort();
        let has_relay = all.iter().any(|holder| site.trust.relays().contains_key(&holder.node.public_key()));
        let variable = format!("{noun}_{name}_SECRET").to_uppercase().replace('-', "_");
        fields([
            ("from", from.join(",")),
            ("relay", if has_relay { switch(true) } else { String::new() }),
            (
                "secret_env",
                if all.iter().any(|holder| has_secret(id, holder)) { variable } else { String::new() },
            ),
        ])
    };
    for (stored, _) in site.standing().filter(|(_, origin)| !site.is_held(origin)) {
        match stored {
            Standing::Schedule(it) => file.backups.get_or_insert_default().schedule = schedule(&it),
            Standing::MaintenancePolicy(it) => file.maintenance = maintenance(&it),
            Standing::DrainPolicy(it) => file.drains = drains(&it),
            Standing::Healing(it) => file.healing = healing(&it),
            Standing::Thresholds(rule, it) => {
                file.alerts.get_or_insert_default().thresholds.insert(rule.to_string(), thresholds(&it));
            }
            Standing::Target(it) => {
                let all = target(&it).into_iter().chain(holders("target", &it.name, &it.writers));
                file.backups.get_or_insert_default().targets.insert(it.name.to_string(), all.collect());
            }
            Standing::Channel(it) => {
                let all = channel(&it).into_iter().chain(holders("channel", &it.name, &it.senders));
                file.alerts.get_or_insert_default().channels.insert(it.name.to_string(), all.collect());
            }
            Standing::VolumeBackups(it) if it.enabled => {
                if let Some(cluster) = file.clusters.get_mut(it.cluster.as_str()) {
                    cluster.volume_backups = volume_backups(&it);
                }
            }
            Standing::Grant(it) if it.until_ms.is_none() => {
                if let Some(cluster) = file.clusters.get_mut(it.cluster.as_str()) {
                    cluster.grants.insert(grantee(&it), Some(it.role.clone()));
                }
            }
            _ => {}
        }
    }
}
