//! Permissions inside a cluster, from the admins of the site: one ClusterRoleBinding per admin, and the changes that
//! make a cluster have exactly these.
//!
//! A client certificate names the admin, and no group that Kubernetes itself defines. Without the binding it grants
//! nothing, so that deleting the binding revokes it at once. People who use single sign-on get their rights through
//! groups, whose bindings are in [`crate::grants`].

use std::collections::BTreeMap;

use qb_model::action::{Role, RoleGrant};
use qb_model::ids::Name;
use qb_model::sso::{Person, group_subject};
use qb_model::trust::Admin;
use serde::{Deserialize, Serialize};

use crate::kube::{List, ObjectMeta};

/// The label of every binding that qb manages. All others are ignored.
pub const BINDING_LABEL: (&str, &str) = ("app.kubernetes.io/managed-by", "qb");
/// Prefix of the names of bindings.
const PREFIX: &str = "qb:admin:";
/// Largest list of bindings in bytes: many times the bindings of all admins.
pub const BINDING_LIST_BYTES: usize = 4 * 1024 * 1024;

/// An admin's user name in a cluster: the common name of the certificate.
pub fn user(admin: &Name) -> String {
    format!("qb:{admin}")
}

/// The group of these users: the organization in the certificate. qb binds no role to it, and it is not one of the
/// groups that Kubernetes itself defines.
pub fn group(role: Role) -> &'static str {
    match role {
        Role::Viewer => "qb:viewer",
        Role::Operator => "qb:operator",
        Role::Owner => "qb:owner",
    }
}

/// The name in a cluster of a group of single sign-on.
pub fn sso_group(name: &Name) -> String {
    format!("qb:group:{name}")
}

/// The user name in a cluster of a person who uses single sign-on. No admin has it, since their names have no colon.
///
/// `%`, blanks and invisible characters are percent-encoded: the API server passes the name on in HTTP headers, and two
/// names must not become one.
pub fn sso_user(username: &str) -> String {
    let mut user = String::from("qb:sso:");
    for c in username.chars() {
        if c.is_alphanumeric() || (c.is_ascii_graphic() && c != '%') {
            user.push(c);
        } else {
            user.extend(c.encode_utf8(&mut [0; 4]).bytes().map(|byte| format!("%{byte:02X}")));
        }
    }
    user
}

/// Whom a client certificate names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The common name.
    pub user: String,
    /// The organizations.
    pub groups: Vec<String>,
}

impl Identity {
    /// An admin with a key of their own.
    pub fn of_admin(admin: &Name, role: Role) -> Self {
        Self { user: user(admin), groups: vec![group(role).to_owned()] }
    }

    /// A person who uses single sign-on. The groups have the names that owners gave them, never the provider's.
    pub fn of_person(person: &Person) -> Self {
        let of_role = person.role.map(|role| group(role).to_owned());
        let groups = person.groups.iter().map(sso_group).chain(of_role).collect();
        Self { user: sso_user(&person.username), groups }
    }
}

/// Whether a grant names one of these groups of single sign-on.
pub fn is_granted_to(grant: &RoleGrant, groups: &[Name]) -> bool {
    groups.iter().any(|group| group_subject(group) == grant.admin)
}

/// The cluster role for a role of the site. Operators are root on every node anyway.
pub fn cluster_role(role: Role) -> &'static str {
    match role {
        Role::Viewer => "view",
        Role::Operator | Role::Owner => "cluster-admin",
    }
}

/// A binding of one admin.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Binding {
    /// Its name.
    pub name: String,
    /// The user.
    pub user: String,
    /// The cluster role.
    pub role: String,
}

/// Changes to the role bindings of a cluster, in this order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BindingChanges {
    /// Names of bindings to delete: of admins that are gone, or with a wrong role or user. They are deleted first, so
    /// that nobody retains a lost role while others get new ones.
    pub delete: Vec<String>,
    /// Bindings to create.
    pub create: Vec<Binding>,
}

impl BindingChanges {
    /// Whether there is nothing to change.
    pub fn is_empty(&self) -> bool {
        self.delete.is_empty() && self.create.is_empty()
    }
}

/// The admins of a site who get a binding, with their roles.
pub fn roles(admins: &BTreeMap<Name, Admin>) -> BTreeMap<Name, Role> {
    // An admin without a key cannot request certificates.
    let able = admins.iter().filter(|(_, entry)| !entry.keys.is_empty());
    able.map(|(admin, entry)| (admin.clone(), entry.role)).collect()
}

/// The bindings for these admins, by name.
pub fn desired(roles: &BTreeMap<Name, Role>) -> BTreeMap<String, Binding> {
    let binding = |(admin, role): (&Name, &Role)| {
        let name = format!("{PREFIX}{admin}");
        let role = cluster_role(*role).to_owned();
        (name.clone(), Binding { name, user: user(admin), role })
    };
    roles.iter().map(binding).collect()
}

/// The changes that turn the cluster's bindings into the desired ones. The role of a binding cannot be changed, so
/// that such a binding is deleted and created again.
pub fn changes(desired: &BTreeMap<String, Binding>, actual: &[Found]) -> BindingChanges {
    let as_wanted = |found: &&Found| desired.get(&found.name).is_some_and(|want| found.is(want));
    let kept: Vec<&str> = actual.iter().filter(as_wanted).map(|found| found.name.as_str()).collect();
    BindingChanges {
        delete: actual.iter().filter(|f| !as_wanted(f)).map(|f| f.name.clone()).collect(),
        create: desired.values().filter(|b| !kept.contains(&b.name.as_str())).cloned().collect(),
    }
}

/// A binding that exists in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Its name.
    pub name: String,
    role: (String, String),
    subjects: Vec<(String, String)>,
}

impl Found {
    /// Whether it binds exactly this user to exactly this role.
    fn is(&self, want: &Binding) -> bool {
        self.role == ("ClusterRole".to_owned(), want.role.clone())
            && self.subjects == [("User".to_owned(), want.user.clone())]
    }
}

/// Why a list of bindings cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// The list is too long.
    #[error(
        "the list of role bindings has {0} bytes, over {BINDING_LIST_BYTES}: delete bindings with the label of qb that qb did not create"
    )]
    TooLong(usize),
    /// It does not have the format of the API server's answers.
    #[error("the list of role bindings cannot be read: {0}")]
    Form(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Item {
    metadata: ObjectMeta,
    role_ref: RoleRef,
    #[serde(default)]
    subjects: Vec<Subject>,
}

#[derive(Deserialize)]
struct RoleRef {
    kind: String,
    name: String,
}

#[derive(Deserialize)]
struct Subject {
    kind: String,
    name: String,
}

/// Parses the output of `kubectl get clusterrolebindings -l ... -o json`.
///
/// # Errors
/// The list is too long or has another format.
pub fn read_bindings(json: &[u8]) -> Result<Vec<Found>, AccessError> {
    if json.len() > BINDING_LIST_BYTES {
        return Err(AccessError::TooLong(json.len()));
    }
    let list: List<Item> = serde_json::from_slice(json).map_err(|e| AccessError::Form(e.to_string()))?;
    let found = |item: Item| Found {
        name: item.metadata.name,
        role: (item.role_ref.kind, item.role_ref.name),
        subjects: item.subjects.into_iter().map(|s| (s.kind, s.name)).collect(),
    };
    Ok(list.items.into_iter().map(found).collect())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Manifest<'a> {
    api_version: &'static str,
    kind: &'static str,
    items: Vec<BindingManifest<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BindingManifest<'a> {
    api_version: &'static str,
    kind: &'static str,
    metadata: MetaManifest<'a>,
    role_ref: RefManifest<'a>,
    subjects: [RefManifest<'a>; 1],
}

#[derive(Serialize)]
struct MetaManifest<'a> {
    name: &'a str,
    labels: BTreeMap<&'static str, &'static str>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RefManifest<'a> {
    api_group: &'static str,
    kind: &'static str,
    name: &'a str,
}

const GROUP: &str = "rbac.authorization.k8s.io";

impl<'a> From<&'a Binding> for BindingManifest<'a> {
    fn from(Binding { name, user, role }: &'a Binding) -> Self {
        Self {
            api_version: "rbac.authorization.k8s.io/v1",
            kind: "ClusterRoleBinding",
            metadata: MetaManifest { name, labels: BTreeMap::from([BINDING_LABEL]) },
            role_ref: RefManifest { api_group: GROUP, kind: "ClusterRole", name: role },
            subjects: [RefManifest { api_group: GROUP, kind: "User", name: user }],
        }
    }
}

/// The bindings as one manifest for `kubectl apply -f -`.
pub fn manifest(bindings: &[Binding]) -> String {
    let items = bindings.iter().map(BindingManifest::from).collect();
    let list = Manifest { api_version: "v1", kind: "List", items };
    // Structs of strings can always be serialized as JSON.
    serde_json::to_string_pretty(&list).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_model::action::KeyClass;
    use qb_model::ids::{Generation, PublicKey};
    use qb_model::trust::AdminKey;

    use super::*;

    fn admins(list: &[(&str, Role)]) -> BTreeMap<Name, Admin> {
        let key = AdminKey { class: KeyClass::Cli, expires: None };
        let admin = |role: Role| Admin {
            name: "A person".to_owned(),
            role,
            keys: BTreeMap::from([(PublicKey([1; 32]), key)]),
            generation: Generation(1),
        };
        list.iter().map(|(name, role)| (name.parse().unwrap(), admin(*role))).collect()
    }

    fn found(bindings: &BTreeMap<String, Binding>) -> Vec<Found> {
        read_bindings(manifest(&bindings.values().cloned().collect::<Vec<_>>()).as_bytes()).unwrap()
    }

    const STAFF: [(&str, Role); 3] = [("ana", Role::Owner), ("jon", Role::Operator), ("eve", Role::Viewer)];

    #[test]
    fn what_is_written_is_what_is_wanted_and_is_kept() {
        let wanted = desired(&roles(&admins(&STAFF)));
        let users: Vec<_> = wanted.values().map(|b| (b.user.as_str(), b.role.as_str())).collect();
        assert_eq!(users, [("qb:ana", "cluster-admin"), ("qb:eve", "view"), ("qb:jon", "cluster-admin")]);
        assert_eq!(changes(&wanted, &found(&wanted)), BindingChanges::default());
        let all = changes(&wanted, &[]);
        assert!(all.delete.is_empty() && all.create.len() == 3);
    }

    #[test]
    fn who_is_gone_or_demoted_loses_it() {
        let before = found(&desired(&roles(&admins(&STAFF))));
        let wanted = desired(&roles(&admins(&[("ana", Role::Viewer), ("eve", Role::Viewer)])));
        let diff = changes(&wanted, &before);
        assert_eq!(diff.delete, ["qb:admin:ana", "qb:admin:jon"]);
        assert_eq!(diff.create.len(), 1);
        assert_eq!(diff.create[0], wanted["qb:admin:ana"]);
        // Who has no key is nobody.
        let mut keyless = admins(&[("ana", Role::Owner)]);
        keyless.values_mut().for_each(|a| a.keys.clear());
        assert!(desired(&roles(&keyless)).is_empty());
    }

    #[test]
    fn a_binding_that_was_tampered_with_is_made_anew() {
        let wanted = desired(&roles(&admins(&[("eve", Role::Viewer)])));
        let good = manifest(&wanted.values().cloned().collect::<Vec<_>>());
        for (from, to) in [
            (r#""name": "view""#, r#""name": "cluster-admin""#),
            (r#""kind": "ClusterRole","#, r#""kind": "Role","#),
            (r#""name": "qb:eve""#, r#""name": "qb:mallory""#),
            (r#""kind": "User""#, r#""kind": "Group""#),
        ] {
            let bad = good.replace(from, to);
            assert_ne!(bad, good, "{from}");
            let diff = changes(&wanted, &read_bindings(bad.as_bytes()).unwrap());
            assert_eq!((diff.delete.len(), diff.create.len()), (1, 1), "{to}");
        }
        let more = good.replace("\"subjects\": [", "\"subjects\": [{\"kind\": \"User\", \"name\": \"x\"},");
        assert_eq!(changes(&wanted, &read_bindings(more.as_bytes()).unwrap()).delete, ["qb:admin:eve"]);
        assert!(read_bindings(b"[]").is_err());
        assert!(read_bindings(&vec![b' '; BINDING_LIST_BYTES + 1]).is_err());
    }

    #[test]
    fn a_providers_name_stays_below_its_prefix() {
        for (username, user) in [
            ("ana@example.com", "qb:sso:ana@example.com"),
            ("system:admin", "qb:sso:system:admin"),
            ("qb:olga", "qb:sso:qb:olga"),
            ("Zoë Li", "qb:sso:Zoë%20Li"),
            ("Zoë%20Li", "qb:sso:Zoë%2520Li"),
            ("a\r\nb\0\u{202e}", "qb:sso:a%0D%0Ab%00%E2%80%AE"),
        ] {
            assert_eq!(sso_user(username), user);
        }
        assert!("sso:ana".parse::<Name>().is_err());
    }

    #[test]
    fn nobody_is_ever_of_a_group_of_kubernetes_own() {
        for role in [Role::Viewer, Role::Operator, Role::Owner] {
            assert!(group(role).starts_with("qb:") && !group(role).starts_with("system:"));
        }
        assert!(user(&"system".parse().unwrap()).starts_with("qb:"));
    }
}
