//! Who may sign an order, and how the site treats it.

use crate::orders::action::{Action, CLASSES, Role};

/// Which keys may sign an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyRule {
    /// Keys of every class, while the policy keeps the default list.
    Portal,
    /// Not keys of class `browser`, unless owners widened the policy's list.
    Lasting,
    /// Browser keys too, wherever the policy lets them sign `node.label`: a site's policy is older than these actions.
    AsLabels,
    /// Keys of every class, whatever the policy says.
    Any,
    /// Only the classes `cli` and `hardware`, which no web page can use, whatever the policy says.
    NoPage,
}

/// What an action needs, and what it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActionClass {
    /// The action's name.
    pub name: &'static str,
    /// The least role of its author.
    pub role: Role,
    /// The default for browser keys. The policy's list decides.
    pub keys: KeyRule,
    /// Whether it is an entry of the trust log.
    pub trust: bool,
    /// Whether the intent must name a recent trust head.
    pub names_trust: bool,
    /// Whether it takes something away, or sets the site's time: no generation is expected, and it works at
    /// every cap.
    pub removal: bool,
    /// Whether an admin of any role may do it alone to their own keys.
    pub own: bool,
    /// Whether as many owners must sign as the policy says. It may list further actions.
    pub many: bool,
    /// The feature level that it came with.
    pub level: u32,
    /// Whether keys of class `automation` may sign it.
    pub automated: bool,
    /// Whether it is accepted while the leader's disk is full, because it stops something or frees space.
    pub urgent: bool,
    /// Whether the state keeps the intent while something cites it. `Change::set` implies this.
    pub cited: bool,
    /// Whether nodes still have work to do when it is accepted.
    pub long_running: bool,
    /// Whether it wraps another order, whose name and rights apply.
    pub wrapper: bool,
}

/// One operator signs it, with a key that is neither a browser's nor a pipeline's.
pub(crate) const OPERATOR: ActionClass = ActionClass {
    name: "",
    role: Role::Operator,
    keys: KeyRule::Lasting,
    trust: false,
    names_trust: false,
    removal: false,
    own: false,
    many: false,
    level: 1,
    automated: false,
    urgent: false,
    cited: false,
    long_running: false,
    wrapper: false,
};
/// Any admin signs it alone, with any key. Only for orders that change nothing.
pub(crate) const ANYBODY: ActionClass =
    ActionClass { role: Role::Viewer, keys: KeyRule::Any, automated: true, ..OPERATOR };
/// As many owners sign it as the policy requires.
pub(crate) const OWNERS: ActionClass = ActionClass { names_trust: true, many: true, ..OPERATOR.by_owner() };
/// Like [`OWNERS`], and it is an entry of the trust log, which `judgement/trust/change.rs` applies.
pub(crate) const TRUST: ActionClass = ActionClass { trust: true, ..OWNERS };
pub(crate) const WRAPPER: ActionClass = ActionClass { wrapper: true, ..OWNERS };

impl ActionClass {
    /// Whether keys of class `automation` may sign it.
    pub fn is_automated(&self) -> bool {
        self.automated
    }
    pub(crate) const fn since(self, level: u32) -> Self {
        Self { level, ..self }
    }
    pub(crate) const fn by_owner(self) -> Self {
        Self { role: Role::Owner, ..self }
    }
    /// Only for the orders in the default policy. Later ones use [`Self::browser_like_labels`].
    pub(crate) const fn browser(self) -> Self {
        Self { keys: KeyRule::Portal, ..self }
    }
    pub(crate) const fn browser_like_labels(self) -> Self {
        Self { keys: KeyRule::AsLabels, ..self }
    }
    pub(crate) const fn no_page(self) -> Self {
        Self { keys: KeyRule::NoPage, ..self }
    }
    pub(crate) const fn automation(self) -> Self {
        Self { automated: true, ..self }
    }
    pub(crate) const fn own_keys(self) -> Self {
        Self { own: true, ..self }
    }
    pub(crate) const fn removal(self) -> Self {
        Self { removal: true, ..self }
    }
    pub(crate) const fn urgent(self) -> Self {
        Self { urgent: true, ..self }
    }
    pub(crate) const fn cited(self) -> Self {
        Self { cited: true, ..self }
    }
    pub(crate) const fn long_running(self) -> Self {
        Self { long_running: true, cited: true, ..self }
    }
}

/// The names of the orders that are not wrappers, and how many there are.
const NAMES: ([&str; CLASSES.len()], usize) = {
    let (mut names, mut count, mut at) = ([""; CLASSES.len()], 0, 0);
    while at < CLASSES.len() {
        names[count] = CLASSES[at].name;
        count += !CLASSES[at].wrapper as usize;
        at += 1;
    }
    (names, count)
};

/// The names of all actions, without wrappers.
pub const ACTIONS: [&str; NAMES.1] = *NAMES.0.first_chunk().expect("the count is at most the length");

/// The feature level that an action needs, and what needs it: the order itself, or a value that a later release allowed.
pub fn level(action: &Action) -> (u32, &'static str) {
    let order = action.order();
    let own = (order.level)(action).unwrap_or((order.class.level, order.class.name));
    // A replica cannot read an action that carries or names an order which it does not know.
    let carried = match action {
        Action::ProposalOpen { order } => Some(level(order)),
        Action::FleetJoin { limits, .. } | Action::FleetLimit { limits } => limits
            .refused
            .iter()
            .filter_map(|name| required_by_name(name))
            .map(|it| (it.level, it.name))
            .max(),
        _ => order.class.wrapper.then(|| level(action.inner())),
    };
    carried.filter(|carried| carried.0 > own.0).unwrap_or(own)
}

/// The rights of the order with this name.
pub fn required_by_name(name: &str) -> Option<&'static ActionClass> {
    CLASSES.iter().find(|class| class.name == name && !class.wrapper)
}

/// The rights of an action; for a wrapper, those of the action inside.
pub fn required(action: &Action) -> &'static ActionClass {
    let class = &action.order().class;
    if class.wrapper { required(action.inner()) } else { class }
}

impl Action {
    /// The name on the wire; for a wrapper, that of the action inside.
    pub fn name(&self) -> &'static str {
        required(self).name
    }

    /// Whether nodes still have work to do when it is accepted, so that "accepted" does not mean "done".
    pub fn goes_on(&self) -> bool {
        required(self).long_running
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::action::PORTAL_SET;

    #[test]
    fn the_portal_set_is_what_the_table_says() {
        let mut portal: Vec<_> =
            CLASSES.iter().filter(|r| r.keys == KeyRule::Portal).map(|r| r.name).collect();
        portal.sort_unstable();
        assert_eq!(portal, PORTAL_SET);
    }
}
