//! Limits how many rejected intents of one key or person enter the log. The log records each of
//! them for good, so without a limit an admin without the necessary role could fill the disks.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::PublicKey;
use qb_model::judge::Record;
use qb_model::sso::person_id;
use qb_model::trust::TrustState;
use tokio::time::Instant;

/// Largest number of rejected intents of one key that enter the log within a minute. A person causes a few, a
/// script in a loop reaches the limit.
const MAX_REJECTIONS: u32 = 60;
const MINUTE: Duration = Duration::from_secs(60);

/// Against whom a rejected intent counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Author {
    /// The key of an admin.
    Key(PublicKey),
    /// The id of a person who logs in by single sign-on, and can make any number of keys.
    Person(String),
}

impl Author {
    /// The author of a validly signed intent.
    pub fn of(record: &Record, trust: &TrustState) -> Self {
        let person = person_id(&record.author).filter(|_| trust.is_sso_name(&record.author));
        person.map_or(Self::Key(record.key), |id| Self::Person(id.to_owned()))
    }
}

/// For each author: when their current minute began, and how many of their intents were rejected since.
#[derive(Debug, Default)]
pub struct Rejections(BTreeMap<Author, (Instant, u32)>);

impl Rejections {
    /// Whether another rejected intent of this author may enter the log now.
    pub fn room(&self, author: &Author, now: Instant) -> bool {
        let current = self.0.get(author).filter(|(since, _)| now.duration_since(*since) < MINUTE);
        current.is_none_or(|(_, count)| *count < MAX_REJECTIONS)
    }

    /// Counts a rejected intent of this author.
    pub fn count(&mut self, author: Author, now: Instant) {
        self.0.retain(|_, (since, _)| now.duration_since(*since) < MINUTE);
        self.0.entry(author).or_insert((now, 0)).1 += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_key_is_refused_sixty_times_a_minute_and_others_are_not_held_up() {
        let (mut refusals, start) = (Rejections::default(), Instant::now());
        let (vera, opal) = (Author::Key(PublicKey([1; 32])), Author::Key(PublicKey([2; 32])));
        for n in 0..MAX_REJECTIONS {
            assert!(refusals.room(&vera, start), "{n}");
            refusals.count(vera.clone(), start);
        }
        let late = start + MINUTE - Duration::from_millis(1);
        assert!(!refusals.room(&vera, late) && refusals.room(&opal, late));
        assert!(refusals.room(&vera, start + MINUTE));
        refusals.count(opal, start + MINUTE);
        assert_eq!(refusals.0.len(), 1, "minutes that have ended are removed");
    }
}
