//! What `qb` needs to reach the clusters of a site. People without a role at the site get no other view of it.

use qb_model::Name;
use qb_model::attest::EntryLine;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{GrantView, schemas};

/// The clusters that the caller may use, with the signed documents that prove their control plane nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessView {
    /// Version of this document: 1.
    pub v: u8,
    /// Whether the caller has no role at the site, and gets only the clusters and grants of their groups.
    pub limited: bool,
    /// The signed charter, as JSON text.
    pub charter: String,
    /// The entries of the trust log that are older than the newest admission, oldest first.
    #[schema(value_type = Vec<schemas::CitedIntent>)]
    pub trust: Vec<EntryLine>,
    /// The clusters, in the order of their names.
    pub clusters: Vec<ClusterAccessView>,
}

/// How a cluster is reached, and which roles were granted in it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterAccessView {
    /// Its name.
    #[schema(value_type = String)]
    pub name: Name,
    /// Whether it only simulates Kubernetes.
    pub rehearsal: bool,
    /// The URL of an API server; none until one serves.
    #[schema(required)]
    pub endpoint: Option<String>,
    /// `HOST:PORT` of the cluster's first load balancer.
    #[schema(required)]
    pub load_balancer: Option<String>,
    /// The grants in force.
    pub grants: Vec<GrantView>,
    /// The intents that authorized the nodes at which its tunnels end.
    #[schema(value_type = Vec<schemas::CitedIntent>)]
    pub admissions: Vec<EntryLine>,
}

/// A request for a client certificate, with the grant that allows it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateRequest {
    /// The envelope of a signed grant whose target is `certificate`, with the SHA-256 of the request.
    pub grant: String,
    /// The certificate request: PKCS #10 in DER form, as base64. The site decides on name and groups.
    pub request: String,
    /// The X25519 secret of the grant's `client_key`, as base64. Make a new one for each grant.
    pub tunnel_secret: String,
}

/// A client certificate for a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateView {
    /// Version of this form: 1.
    pub v: u8,
    /// The certificate as PEM.
    pub certificate: String,
    /// The cluster's certificate authority as PEM.
    pub authority: String,
    /// When the certificate expires, in milliseconds since 1970.
    pub expires_ms: u64,
}

impl AccessView {
    /// The view with as much of `trust` as verifies the admissions of these clusters.
    pub fn new(charter: String, mut trust: Vec<EntryLine>, clusters: Vec<ClusterAccessView>) -> Self {
        let newest = clusters.iter().flat_map(|cluster| &cluster.admissions).map(|line| line.index).max();
        trust.retain(|entry| newest.is_some_and(|newest| entry.index < newest));
        Self { v: 1, limited: false, charter, trust, clusters }
    }

    /// What a person in these groups may see who has no role at the site.
    #[must_use]
    pub fn limited_to(mut self, groups: &[Name]) -> Self {
        self.clusters.retain_mut(|cluster| {
            cluster.grants.retain(|grant| grant.group.as_ref().is_some_and(|group| groups.contains(group)));
            !cluster.grants.is_empty()
        });
        Self { limited: true, ..Self::new(self.charter, self.trust, self.clusters) }
    }

    /// The cluster of this name.
    pub fn cluster(&self, name: &Name) -> Option<&ClusterAccessView> {
        self.clusters.iter().find(|cluster| cluster.name == *name)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_model::Millis;

    use super::*;

    fn line(index: u64) -> EntryLine {
        EntryLine { index, log_time: Millis(index), envelope: format!("intent {index}") }
    }

    fn cluster(name: &str, admitted: u64, grantees: &[&str]) -> ClusterAccessView {
        let grant = |to: &&str| GrantView {
            admin: (*to).into(),
            group: to.strip_prefix("group-").map(|name| name.parse().unwrap()),
            role: "edit".into(),
            namespace: None,
            until: None,
        };
        ClusterAccessView {
            name: name.parse().unwrap(),
            rehearsal: false,
            endpoint: None,
            load_balancer: None,
            grants: grantees.iter().map(grant).collect(),
            admissions: vec![line(admitted)],
        }
    }

    #[test]
    fn a_developer_sees_only_what_their_groups_were_granted() {
        let clusters =
            vec![cluster("bank", 7, &["group-bank", "shop"]), cluster("prod", 4, &["eve", "group-shop"])];
        let whole = AccessView::new("charter".into(), vec![line(2), line(5), line(9)], clusters);
        assert_eq!((whole.limited, &whole.trust), (false, &vec![line(2), line(5)]));
        let own = whole.clone().limited_to(&["shop".parse().unwrap()]);
        assert_eq!((own.limited, own.trust), (true, vec![line(2)]));
        assert_eq!(own.clusters, [cluster("prod", 4, &["group-shop"])]);
        let nothing = whole.limited_to(&["other".parse().unwrap()]);
        assert!(nothing.clusters.is_empty() && nothing.trust.is_empty());
    }
}
