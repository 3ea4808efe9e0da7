//! Tells the disruption budgets that qb made from those of people.

use qb_drivers::kube::{Budget, ObjectMeta};

/// The label of qb's budgets. With the value `off` on a Namespace, it turns all of this off there.
pub(super) const LABEL: &str = "qb.io/spread";

/// Whether qb created this budget and nobody has changed it. Somebody's copy has the label, too, but another name.
pub(crate) fn is_own(budget: &Budget) -> bool {
    let ObjectMeta { name, labels, generation, owner_references, .. } = &budget.metadata;
    let is_of = |deployment: &str| owner_references.iter().all(|owner| owner.name == deployment);
    labels.contains_key(LABEL) && *generation <= 1 && name.strip_prefix("qb-").is_some_and(is_of)
}
