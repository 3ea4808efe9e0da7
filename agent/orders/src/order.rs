//! What planning yields: orders, and the plan that they make up.

use qb_model::action::Action;
use qb_model::fleet::step::{Choice, Step};
use qb_model::intent::ObjectRef;
use serde::Serialize;

/// One change, in the two forms in which it can be signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Order {
    /// For a fleet's log. It leaves open what the site knows better when its turn comes.
    pub step: Step,
    /// For an intent: the step, completed with what is known of the site.
    pub action: Action,
    /// Objects that must not have changed when the site gets the intent.
    pub expect: Vec<ObjectRef>,
}

impl Order {
    pub(crate) fn new(step: Step, choice: Choice) -> Self {
        Self { action: step.complete(choice), step, expect: Vec::new() }
    }

    pub(crate) fn exactly(action: Action) -> Self {
        Self::new(Step::Do(action), Choice::default())
    }

    pub(crate) fn expecting(self, object: ObjectRef) -> Self {
        Self { expect: vec![object], ..self }
    }
}

/// What a request does at one site.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The orders in their sequence. Each needs the one before it to be finished.
    pub orders: Vec<Order>,
    /// What the signer should know, as sentences.
    pub notes: Vec<String>,
}

impl From<Order> for Plan {
    fn from(order: Order) -> Self {
        Self { orders: vec![order], notes: Vec::new() }
    }
}
