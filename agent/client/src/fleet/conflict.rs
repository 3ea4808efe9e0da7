//! Decides whether an entry may be signed again after another one has come first.

use qb_model::action::Action;
use qb_model::fleet::entry::{Body, Change};
use qb_model::fleet::step::{Order, Step};

/// Whether `own`, which was made and confirmed without knowing `other`, could undo it. A relay can choose what the signer
/// does not know, so such an entry is not signed again. Removals always are.
pub(super) fn may_undo(own: &Body, other: &Body) -> bool {
    match (own, other) {
        // `--add` repeats the roles that the person had.
        (
            Body::People(Change::Roles { admin, .. }),
            Body::People(Change::Roles { admin: changed, .. } | Change::Remove { admin: changed, .. }),
        )
        // The id may belong to somebody else by now.
        | (Body::People(Change::KeyAdd { admin, .. }), Body::People(Change::Remove { admin: changed, .. })) => {
            admin == changed
        }
        (Body::Resume { order, .. }, Body::Pause { order: paused }) => order == paused,
        (Body::Order(own), Body::Order(other)) => {
            (own.series.is_some() && own.series == other.series) || may_trust_again(own, other)
        }
        _ => false,
    }
}

/// Whether `own` may accept a publisher that `other` distrusts. Templates and applications with Secrets have such steps
/// in their parts.
fn may_trust_again(own: &Order, other: &Order) -> bool {
    other.steps.iter().any(|step| {
        let Step::Do(Action::PublisherRemove { key: distrusted }) = step else { return false };
        let accepts =
            |step: &Step| matches!(step, Step::Do(Action::PublisherAdd { key, .. }) if key == distrusted);
        own.series.is_some() || own.steps.is_empty() || own.steps.iter().any(accepts)
    })
}

#[cfg(test)]
mod tests {
    use qb_model::action::RevokeReason;
    use qb_model::fleet::selector::Selector;
    use qb_model::{Millis, Name, PublicKey};

    use super::*;

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    fn order(series: Option<&str>, action: Option<Action>) -> Body {
        let order = Order::new(Selector::all(), Millis(0), Vec::from_iter(action.map(Step::Do)));
        Body::Order(Box::new(Order { series: series.map(name), ..order }))
    }

    #[test]
    fn an_entry_is_not_signed_again_over_one_that_it_could_undo() {
        let roles = |admin: &str| Body::People(Change::Roles { admin: name(admin), roles: Vec::new() });
        let remove = || Body::People(Change::Remove { admin: name("ana"), reason: RevokeReason::Retired });
        let trust = |seed: u8| {
            order(None, Some(Action::PublisherAdd { publisher: name("acme"), key: PublicKey([seed; 32]) }))
        };
        let distrust = || order(None, Some(Action::PublisherRemove { key: PublicKey([1; 32]) }));
        let template = |series: &str| order(Some(series), None);
        let resume = || Body::Resume { order: 7, max_failures: None };
        for (own, other, expected) in [
            (roles("ana"), roles("ana"), true),
            (roles("ana"), roles("bob"), false),
            (roles("ana"), remove(), true),
            (remove(), roles("ana"), false),
            (trust(1), distrust(), true),
            (trust(2), distrust(), false),
            (distrust(), trust(1), false),
            (template("shop"), distrust(), true),
            (order(None, None), distrust(), true),
            (template("shop"), template("shop"), true),
            (template("shop"), template("depot"), false),
            (resume(), Body::Pause { order: 7 }, true),
            (resume(), Body::Pause { order: 8 }, false),
        ] {
            assert_eq!(may_undo(&own, &other), expected, "{own:?} after {other:?}");
        }
    }
}
