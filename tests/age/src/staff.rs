//! People with keys. Each gets a new key every year and is replaced after 900 days; a pipeline gets a new key every 90 days.

use anyhow::Result;
use qb_model::action::{Action, KeyClass, NewKey, RevokeReason, Role};
use qb_model::charter::Founder;
use qb_model::fleet::entry::{Binding, Change};
use qb_model::fleet::selector::Selector;
use qb_model::limits::DAY_MS;
use qb_model::{Millis, Name};
use qb_tests::site::ADMIN;

use crate::calendar::{Calendar, Day, Every};
use crate::chance::{Chance, Key};

/// The owner's place among the staff.
const OWNER: usize = 0;
/// The pipeline's place.
const PIPELINE: usize = 1;

/// An admin.
#[derive(Clone)]
pub(crate) struct Person {
    /// Their id.
    pub(crate) admin: Name,
    /// Their only key.
    pub(crate) key: Key,
}

/// An owner, a pipeline and operators. The last owner is the one whom tests know.
pub(crate) struct Staff {
    calendar: Calendar,
    chance: Chance,
    /// By place.
    pub(crate) people: Vec<Person>,
    hired: usize,
}

/// A change, and who signs it.
pub(crate) type Signed = (Person, Change);

fn full_name(admin: &Name) -> String {
    if admin.as_str() == ADMIN { "Mira Okafor".to_owned() } else { admin.as_str().to_uppercase() }
}

fn new_key(place: usize, key: &Key, now: Millis) -> NewKey {
    match place {
        PIPELINE => NewKey {
            key: key.public(),
            class: KeyClass::Automation,
            expires_ms: Some(now.plus(180 * DAY_MS)),
        },
        _ => NewKey { key: key.public(), class: KeyClass::Cli, expires_ms: None },
    }
}

fn addition(place: usize, person: &Person, now: Millis) -> Change {
    let role = if place == OWNER { Role::Owner } else { Role::Operator };
    Change::Add {
        admin: person.admin.clone(),
        name: full_name(&person.admin),
        roles: vec![Binding { role, sites: Selector::all() }],
        keys: vec![new_key(place, &person.key, now)],
    }
}

impl Staff {
    /// The first `count` people. `name` distinguishes their keys from those of another staff.
    pub(crate) fn new(calendar: Calendar, name: &str, count: usize) -> Result<Self> {
        let chance = Chance::new(calendar.seed, &format!("staff of {name}"));
        let mut staff = Self { calendar, chance, people: Vec::new(), hired: 0 };
        for place in 0..count {
            let person = staff.hire(place, !calendar.has(staff.tenure(place)))?;
            staff.people.push(person);
        }
        Ok(staff)
    }

    fn tenure(&self, place: usize) -> Every {
        self.calendar.every(900, 450 + 43 * place as u64)
    }

    fn hire(&mut self, place: usize, is_last: bool) -> Result<Person> {
        self.hired += 1;
        let admin = match place {
            OWNER if is_last => ADMIN.to_owned(),
            PIPELINE => "pipeline".to_owned(),
            _ => format!("person-{}", self.hired),
        };
        Ok(Person { admin: admin.parse()?, key: self.chance.key() })
    }

    /// The present owner.
    pub(crate) fn owner(&self) -> &Person {
        &self.people[OWNER]
    }

    /// The pipeline, which a staff of one lacks.
    pub(crate) fn pipeline(&self) -> &Person {
        &self.people[PIPELINE]
    }

    /// The owner, for a charter or a fleet's first entry.
    pub(crate) fn founder(&self) -> Founder {
        let Person { admin, key } = self.owner();
        Founder { admin: admin.clone(), name: full_name(admin), keys: vec![new_key(OWNER, key, Millis(0))] }
    }

    /// The changes by which the founder adds all others.
    pub(crate) fn additions(&self) -> Vec<Signed> {
        let (others, now) = (self.people.iter().enumerate().skip(1), self.calendar.beginning());
        others.map(|(place, person)| (self.owner().clone(), addition(place, person, now))).collect()
    }

    /// Today's changes, in order. The staff is then as it is after them.
    pub(crate) fn changes(&mut self, day: Day) -> Result<Vec<Signed>> {
        let (mut all, now, reason) = (Vec::new(), day.at(0, 0), RevokeReason::Retired);
        for place in 0..self.people.len() {
            if place != PIPELINE && day.is_due(self.tenure(place)) {
                let new = self.hire(place, day.is_last(self.tenure(place)))?;
                all.push((self.owner().clone(), addition(place, &new, now)));
                let old = std::mem::replace(&mut self.people[place], new);
                all.push((self.owner().clone(), Change::Remove { admin: old.admin, reason }));
            }
            let period = if place == PIPELINE { 90 } else { 365 };
            if day.is_due(self.calendar.every(period, 5 + 17 * place as u64)) {
                let signer = if place == PIPELINE { OWNER } else { place };
                let (admin, new) = (self.people[place].admin.clone(), self.chance.key());
                let add = Change::KeyAdd { admin: admin.clone(), key: new_key(place, &new, now) };
                all.push((self.people[signer].clone(), add));
                let key = std::mem::replace(&mut self.people[place].key, new).public();
                all.push((self.people[signer].clone(), Change::KeyRevoke { admin, key, reason }));
            }
        }
        Ok(all)
    }
}

/// The order to a single site that makes a change of [`Staff`].
pub(crate) fn at_site(change: Change) -> Result<Action> {
    Ok(match change {
        Change::Add { admin, name, roles, keys } => {
            Action::AdminAdd { admin, name, role: roles[0].role, keys }
        }
        Change::Remove { admin, reason } => Action::AdminRemove { admin, reason },
        Change::KeyAdd { admin, key } => Action::KeyAdd { admin, key },
        Change::KeyRevoke { admin, key, reason } => Action::KeyRevoke { admin, key, reason },
        other => anyhow::bail!("no order of a site does {other:?}"),
    })
}
