//! What options need of a cluster's API for as long as they are set. Every control plane node does this.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::kube::CertificateSigningRequest;
use qb_drivers::options::{CIS, KUBELET_CERTIFICATES, Published};
use serde_json::json;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::FromDer as _;

use crate::kubernetes::client::Resource::{CertificateSigningRequests as Requests, RoleBindings};
use crate::kubernetes::client::{Api, ApiError};
use crate::kubernetes::control_plane::ControlPlane;
use crate::service::exec::Inner;

/// This RoleBinding lets anybody read the cluster's authority and address, for joins by token. qb's nodes join by a file.
const PUBLIC: &str = "kubeadm:bootstrap-signer-clusterinfo";

/// Whether a request is open, and by a member for its own name and address alone. Kubernetes approves none of them itself,
/// since it cannot know a node's address; its signer checks the usages.
fn is_due(request: &CertificateSigningRequest, members: &[(String, String)]) -> Option<bool> {
    let user = request.spec.username.as_str();
    let (name, address) = members.iter().find(|(name, _)| user.strip_prefix("system:node:") == Some(name))?;
    let address = match address.parse().ok()? {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let pem = STANDARD.decode(&request.spec.request).ok()?;
    let (_, pem) = x509_parser::pem::parse_x509_pem(&pem).ok()?;
    let (_, asked) = X509CertificationRequest::from_der(&pem.contents).ok()?;
    let is_own = |extension: &ParsedExtension<'_>| match extension {
        ParsedExtension::SubjectAlternativeName(all) => all.general_names.iter().all(|one| match one {
            GeneralName::DNSName(other) => other == name,
            GeneralName::IPAddress(other) => *other == address,
            _ => false,
        }),
        _ => false,
    };
    let mut common_names = asked.certification_request_info.subject.iter_common_name();
    Some(
        request.status.conditions.is_empty()
            && common_names.all(|common| common.as_str().ok() == Some(user))
            && asked.requested_extensions()?.all(is_own),
    )
}

/// Approves what kubelets may have, and closes what an upgrade opens again. `name` is that of this node.
pub(super) async fn keep(
    inner: &Inner,
    node: &ControlPlane,
    name: &str,
    api: &mut Api,
    published: &Published,
) -> Result<(), ApiError> {
    if published.is_on(KUBELET_CERTIFICATES) {
        let peers = inner.reported_peers().get(&node.cluster).cloned().unwrap_or_default();
        let mut members: Vec<_> =
            peers.into_iter().map(|peer| (peer.host.to_string(), peer.address)).collect();
        members.push((name.to_owned(), node.own_member()?.address.to_string()));
        let of_kubelets = Requests.all().fields("spec.signerName=kubernetes.io/kubelet-serving");
        let requests: Vec<CertificateSigningRequest> = api.list(&of_kubelets).await?;
        for request in requests.iter().filter(|request| is_due(request, &members) == Some(true)) {
            let approved = json!({"type": "Approved", "status": "True", "reason": "MemberOfTheCluster"});
            // With the version, only the request that was judged is approved.
            let version = json!({"resourceVersion": request.metadata.resource_version});
            let patch = json!({"metadata": version, "status": {"conditions": [approved]}});
            api.patch(&Requests.named(&request.metadata.name).approval(), &patch).await?;
        }
    }
    let public = RoleBindings.within("kube-public").named(PUBLIC);
    if published.is_on(CIS) && !api.get(&public).await?.is_null() {
        api.delete(&public).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_kubelet_gets_its_own_name_and_address_alone() {
        let members = [("a", "10.0.0.1"), ("b", "10.0.0.2")]
            .map(|(name, address)| (name.to_owned(), address.to_owned()));
        for (user, common, names, expected) in [
            ("a", "a", "a 10.0.0.1", true),
            ("a", "a", "a 10.0.0.2", false),
            ("a", "a", "a kubernetes.default", false),
            ("a", "b", "a 10.0.0.1", false),
            ("b", "a", "a 10.0.0.1", false),
            ("c", "c", "c 10.0.0.3", false),
        ] {
            let mut params =
                rcgen::CertificateParams::new(Vec::from_iter(names.split(' ').map(str::to_owned))).unwrap();
            params.distinguished_name.push(rcgen::DnType::CommonName, format!("system:node:{common}"));
            let pem = params
                .serialize_request(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap()
                .pem()
                .unwrap();
            let request =
                json!({"spec": {"username": format!("system:node:{user}"), "request": STANDARD.encode(pem)}});
            let mut request: CertificateSigningRequest = serde_json::from_value(request).unwrap();
            assert_eq!(is_due(&request, &members) == Some(true), expected, "{user} {common} {names}");
            request.status = serde_json::from_value(json!({"conditions": [{"type": "Denied"}]})).unwrap();
            assert_ne!(is_due(&request, &members), Some(true));
        }
    }
}
