//! The rules that say who may use a route. [`crate::router::ROUTES`] has one for each route, and `door/authorize` enforces it.

use axum::http::StatusCode;
use qb_model::action::{KeyClass, Role};
use qb_model::sso::Person;

use crate::error::{Answer, code};
use crate::view::Problem;

/// A route of the API with its rule.
#[derive(Debug, Clone, Copy)]
pub struct Route {
    /// The method in lower case.
    pub method: &'static str,
    /// The path, with parameters in braces.
    pub path: &'static str,
    /// Who may use it at a door on a network.
    pub who: Who,
    /// What relays may do with it.
    pub reach: Reach,
}

/// Who may use a route at a door on a network. At a local socket, the socket's file mode decides instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Who {
    /// Anybody. A request that changes something carries its own signature or token.
    Anybody,
    /// Any session. The answer concerns only its own key.
    Session,
    /// A key of one of these classes, with at least this role in the site that the path names.
    Admin(Role, Keys),
    /// A key of one of these classes that the site in the path knows, even if its person has no role there.
    Person(Keys),
    /// An owner of the org that the path names.
    OrgOwner,
    /// The same, or the member whose key the path names.
    OrgOwnerOrSelf,
    /// An owner of the site that the path names, or of its org.
    SiteOrOrgOwner,
    /// A person with at least this role in the fleet that the path names. Its recovery keys count as viewers.
    Fleet(Role),
}

/// The classes of keys that a route accepts. Recovery keys have no class, and pass only [`Keys::Any`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// All keys.
    Any,
    /// All classes except `automation`.
    NotAutomation,
    /// All classes except `browser`.
    NotBrowser,
    /// Neither `automation` nor `browser`.
    Full,
}

/// What relays may do with a route. A site cannot tell for whom a relay asks, so whatever a link may read, the relay's
/// operator can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// A relay may request it from the site over its link.
    Link,
    /// Each door answers it from its own data, and a link may not request it.
    Door,
    /// Only the site's machines serve it. Relays and links refuse it.
    OnSite,
}

/// The current rights of a session's key in one site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRights {
    /// The role of its admin; none for a person whose groups have only grants in clusters.
    pub role: Option<Role>,
    /// Its class; none for a recovery key.
    pub class: Option<KeyClass>,
}

/// Who may read lines of services and containers, which can hold secrets.
pub(crate) const LOG_READERS: (Role, Keys) = (Role::Operator, Keys::NotAutomation);

impl From<&Person> for KeyRights {
    fn from(person: &Person) -> Self {
        Self { role: person.role, class: Some(person.class) }
    }
}

impl KeyRights {
    /// Checks that the key has at least `role` and one of the classes `keys`.
    ///
    /// # Errors
    /// Status 403 with the code `role` or `key_class`.
    pub fn require(self, role: Role, keys: Keys) -> Answer<()> {
        #[cfg(mutant)]
        let role = if qb_model::mutant::planted("routes-any-role") { Role::Viewer } else { role };
        match self.role {
            Some(own) if own >= role => self.require_class(keys),
            Some(own) => Err(Problem::role("This request", role_word(own), role_word(role))),
            None => {
                let detail = "Your groups have no role at this site, only access to clusters.";
                let remedy = "use `qb kubectl`, or ask an owner to give one of your groups a role";
                Err(Problem::new(code::ROLE, StatusCode::FORBIDDEN, "Refused", detail, remedy))
            }
        }
    }

    /// Checks that the key has one of the classes `keys`.
    ///
    /// # Errors
    /// Status 403 with the code `key_class`.
    pub fn require_class(self, keys: Keys) -> Answer<()> {
        #[cfg(mutant)]
        let keys = if qb_model::mutant::planted("routes-any-key") { Keys::Any } else { keys };
        let refused = match (self.class, keys) {
            (_, Keys::Any)
            | (
                Some(KeyClass::Cli | KeyClass::Hardware | KeyClass::AgentOrigin | KeyClass::TrustedPasskey),
                _,
            )
            | (Some(KeyClass::Browser | KeyClass::Passkey), Keys::NotAutomation)
            | (Some(KeyClass::Automation), Keys::NotBrowser) => return Ok(()),
            (Some(KeyClass::Browser), _) => "A key of class browser",
            (Some(KeyClass::Passkey), _) => "A passkey",
            (Some(KeyClass::Automation), _) => "A key of class automation",
            (None, _) => "A recovery key",
        };
        let detail = format!("{refused} may not make this request.");
        let remedy = "use a key of class cli: qb key list";
        Err(Problem::new(code::KEY_CLASS, StatusCode::FORBIDDEN, "Refused", detail, remedy))
    }
}

fn role_word(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Operator => "operator",
        Role::Owner => "owner",
    }
}
