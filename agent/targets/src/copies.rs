//! What copies at a target are called, and which of them are kept. Pure.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use qb_model::limits::DAY_MS;
use qb_model::standing::Schedule;
use qb_model::{Millis, Name, SiteId};

const TIME: &str = "%Y%m%dT%H%M%SZ";

/// A backup at a target. Its name says all of this but the size: `lyon-3f9a51c2.cluster-prod.20261225T031500Z.backup`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCopy {
    /// The site's name and the beginning of its id: two sites of one name may share a folder.
    pub site: String,
    /// The cluster; none for the site's own state.
    pub cluster: Option<Name>,
    /// For a segment of the site's audit archive: its name, of hexadecimal digits and dashes.
    pub segment: Option<String>,
    /// When it was taken, in whole seconds.
    pub taken: Millis,
    /// Its size.
    pub bytes: u64,
}

impl StoredCopy {
    /// What a site is called in names of copies.
    pub fn site_of(name: &Name, id: SiteId) -> String {
        let [a, b, c, d, ..] = id.0.0;
        format!("{name}-{:08x}", u32::from_be_bytes([a, b, c, d]))
    }

    /// Whether it is of the site with this id, whatever that is called.
    pub fn is_of(&self, id: SiteId) -> bool {
        let name = self.site.rsplit_once('-').and_then(|(name, _)| name.parse().ok());
        name.is_some_and(|name| Self::site_of(&name, id) == self.site)
    }

    /// The name of its file.
    pub fn name(&self) -> String {
        let of = match (&self.cluster, &self.segment) {
            (Some(cluster), _) => format!("cluster-{cluster}"),
            (None, Some(segment)) => format!("audit-{segment}"),
            (None, None) => "site".to_owned(),
        };
        format!("{}.{of}.{}.backup", self.site, self.time())
    }

    fn time(&self) -> String {
        let at = i64::try_from(self.taken.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        at.unwrap_or(Timestamp::MAX).strftime(TIME).to_string()
    }

    /// The copy that a file is; none if [`Self::name`] did not name it.
    pub fn parse(name: &str, bytes: u64) -> Option<Self> {
        let [site, of, time, "backup"] = name.split('.').collect::<Vec<_>>()[..] else { return None };
        let (cluster, segment) = match of.split_once('-') {
            None if of == "site" => (None, None),
            Some(("cluster", name)) => (Some(name.parse().ok()?), None),
            Some(("audit", name)) if name.chars().all(|c| c.is_ascii_hexdigit() || c == '-') => {
                (None, Some(name.to_owned()))
            }
            _ => return None,
        };
        let taken = Millis(time.parse::<Timestamp>().ok()?.as_millisecond().try_into().ok()?);
        site.rsplit_once('-')
            .filter(|(name, id)| name.parse::<Name>().is_ok() && u32::from_str_radix(id, 16).is_ok())?;
        Some(Self { site: site.to_owned(), cluster, segment, taken, bytes })
            .filter(|copy| copy.name() == name)
    }
}

/// The copies that a schedule does not keep. Only hours, days and months that have a copy count, so backups that stop,
/// or a clock that jumps, delete nothing. The newest copy of each cluster and of the site always stays.
///
/// A copy for which `counts` is false takes no other's place, and stays if the schedule has room for it.
pub(crate) fn surplus(
    all: &[StoredCopy],
    counts: impl Fn(&StoredCopy) -> bool,
    schedule: Schedule,
    lock_days: u16,
    now: Millis,
) -> Vec<&StoredCopy> {
    let mut newest: Vec<&StoredCopy> = all.iter().filter(|copy| copy.taken <= now).collect();
    newest.sort_by_key(|copy| std::cmp::Reverse(copy.taken));
    // So many characters of a time name its hour, its day and its month.
    let periods = [(11, schedule.hourly.max(1)), (8, schedule.daily), (6, schedule.monthly)];
    let mut covered: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    newest.retain(|copy| {
        let mut kept = now.since(copy.taken) < u64::from(lock_days) * DAY_MS;
        let counts = counts(copy);
        for (length, most) in periods {
            let seen = covered.entry((&copy.site, &copy.cluster, length)).or_default();
            let period: String = copy.time().chars().take(length).collect();
            if seen.len() < most.into() && !seen.contains(&period) {
                kept = true;
                seen.extend(counts.then_some(period));
            }
        }
        !kept
    });
    newest
}

/// What a copy is called while it is written. A small one has no time in that name, so the next copy replaces one that was
/// interrupted. A large one has, so that it can be continued.
pub(crate) fn part_name(name: &str, is_large: bool) -> String {
    name.split('.').take(if is_large { 4 } else { 2 }).chain(["part"]).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_names_of_ours_are_copies() {
        let name = "lyon-0a0b0c0d.cluster-site.20261225T031500Z.backup";
        assert_eq!(StoredCopy::parse(name, 7).unwrap().taken, Millis(1_798_168_500_000));
        for other in [
            "notes.txt".to_owned(),
            format!("{name}.part"),
            format!("x/{name}"),
            name.replace("1225", "1325"),
            name.replace("lyon", "\" !rm"),
        ] {
            assert_eq!(StoredCopy::parse(&other, 7), None, "{other}");
        }
    }

    #[test]
    fn the_last_of_each_hour_day_and_month_stays() {
        let copy =
            |time: &str| StoredCopy::parse(&format!("a-00000000.site.2026{time}00Z.backup"), 1).unwrap();
        let mut all = [
            "1231T0000",
            "1225T0345",
            "1225T0315",
            "1225T0200",
            "1225T0100",
            "1224T2300",
            "1223T2300",
            "1130T0000",
            "1030T0000",
        ]
        .map(copy)
        .to_vec();
        all.push(StoredCopy { cluster: Some("deleted".parse().unwrap()), ..copy("0101T0000") });
        let gone = |n: u16, lock_days| -> Vec<usize> {
            let schedule = Schedule { every_minutes: 30, hourly: n, daily: n, monthly: n };
            let gone = surplus(&all, |_| true, schedule, lock_days, copy("1225T0400").taken);
            (0..all.len()).filter(|at| gone.contains(&&all[*at])).collect()
        };
        assert_eq!(gone(2, 0), [2, 4, 6, 8]);
        assert_eq!(gone(2, 1), [6, 8]);
        assert_eq!(gone(0, 0), [2, 3, 4, 5, 6, 7, 8]);
    }
}
