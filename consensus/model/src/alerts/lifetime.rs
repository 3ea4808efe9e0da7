//! Measures of what runs out over the years: the room in the trust log, and the keys of pipelines.

use std::collections::BTreeMap;

use super::metrics::Metric;
use crate::basics::ids::{Millis, Name};
use crate::basics::limits::{DAY_MS, TRUST_BYTES, TRUST_ENTRIES};
use crate::basics::words::span;
use crate::judgement::trust::{Admin, TrustState};
use crate::orders::action::KeyClass;
use crate::reports::board::Measure;

/// For how many days before its end a pipeline's key is reported.
const NOTICE_DAYS: u64 = 30;
/// For how many days after its end. By then its pipeline has a new key, or is not in use.
const EXPIRED_DAYS: u64 = 7;

/// The pipelines whose last key expires soon or has just expired, each with that time and a clause that says so.
pub fn expiring_keys(admins: &BTreeMap<Name, Admin>, now: Millis) -> Vec<(&Name, Millis, String)> {
    let last_end = |admin: &Admin| {
        let last = admin.keys.values().max_by_key(|key| key.expires.unwrap_or(Millis(u64::MAX)))?;
        last.expires.filter(|_| last.class == KeyClass::Automation)
    };
    let all = admins.iter().filter_map(|(name, admin)| Some((name, last_end(admin)?)));
    let near = all
        .filter(|(_, end)| end.since(now) < NOTICE_DAYS * DAY_MS && now.since(*end) < EXPIRED_DAYS * DAY_MS);
    let clause = |end: Millis| {
        if now < end {
            format!("expires in {}", span(end.since(now)))
        } else {
            format!("expired {} ago", span(now.since(end)))
        }
    };
    near.map(|(name, end)| (name, end, clause(end))).collect()
}

pub(super) fn measures(trust: &TrustState, now: Millis) -> impl Iterator<Item = Measure> {
    // `qb fleet status` names a fleet's people once, instead of an alert at each of its sites.
    let own = expiring_keys(trust.admins(), now).into_iter().filter(|(name, ..)| !trust.is_fleet_admin(name));
    let key = own.min_by_key(|(_, end, _)| *end).map(|(name, end, clause)| {
        Metric::KeyExpires.at(NOTICE_DAYS.saturating_sub(end.since(now) / DAY_MS), format!("{name} {clause}"))
    });
    let (share, what) = match trust.sso() {
        // From their first rotation on, machines need no room.
        Some(sso) if !sso.provider.machines.is_empty() && trust.is_append_only() => {
            (2, "new keys of the identity provider")
        }
        _ => (1, "new administrators, keys and policies"),
    };
    let (entries, bytes) = trust.usage();
    let used = (entries * share * 100 / TRUST_ENTRIES).max(bytes.saturating_mul(share * 100) / TRUST_BYTES);
    key.into_iter().chain([Metric::TrustLogUsed.at(used.min(100) as u64, what)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::ids::{Generation, PublicKey};
    use crate::judgement::trust::AdminKey;
    use crate::orders::action::Role;

    #[test]
    fn only_a_pipeline_whose_last_key_is_near_its_end_is_named() {
        use KeyClass::{Automation, Cli};
        for (keys, is_named) in [
            (vec![(Automation, Some(129))], true),
            (vec![(Automation, Some(131))], false),
            (vec![(Automation, Some(94))], true),
            (vec![(Automation, Some(92))], false),
            (vec![(Automation, Some(101)), (Automation, Some(400))], false),
            (vec![(Automation, Some(101)), (Cli, None)], false),
            (vec![(Cli, Some(101))], false),
        ] {
            let key = |(n, (class, day)): (u8, (KeyClass, Option<u64>))| {
                (PublicKey([n; 32]), AdminKey { class, expires: day.map(|day| Millis(day * DAY_MS)) })
            };
            let all = (0..).zip(keys.clone()).map(key).collect();
            let admin =
                Admin { name: "CI".into(), role: Role::Operator, keys: all, generation: Generation(1) };
            let admins = BTreeMap::from([("ci".parse().unwrap(), admin)]);
            assert_eq!(expiring_keys(&admins, Millis(100 * DAY_MS)).len(), usize::from(is_named), "{keys:?}");
        }
    }
}
