//! `admin.conf` of a control plane node. Up to Kubernetes 1.28 it is in the group `system:masters`, whose rights nobody can
//! take away. The upgrade to 1.29 gives it a group with a role binding, but only on the first node, and renewals keep the
//! group. Here the other nodes follow.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use super::kubelet_certificate;
use crate::host::Host;
use crate::host::clock;
use crate::host::files::rel_path;
use crate::kubernetes::api::{ADMIN, kubectl};
use crate::service::progress::StepError;

/// Group and user that kubeadm uses from [`SINCE`] on. The group's role binding has the group's name.
const LIMITED: (&str, &str) = ("kubeadm:cluster-admins", "kubernetes-admin");
const SINCE: u32 = 29;
const MANIFEST: &str = "etc/kubernetes/manifests/kube-apiserver.yaml";
/// The fields of a kubeconfig that hold certificate and key, each in one line.
const FIELDS: [&str; 2] = ["client-certificate-data:", "client-key-data:"];
/// Bytes of either file.
const FILE_BYTES: u64 = 64 * 1024;

fn is_in_masters(config: &str) -> Option<bool> {
    let data = config.lines().find_map(|line| line.trim().strip_prefix(FIELDS[0]))?;
    let der = CertificateDer::from_pem_slice(&STANDARD.decode(data.trim()).ok()?).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    Some(certificate.subject().iter_organization().any(|group| group.as_str().ok() == Some("system:masters")))
}

/// The minor version of Kubernetes that the manifest of an API server names.
fn minor(manifest: &str) -> Option<u32> {
    let image = manifest.lines().find_map(|line| line.trim().strip_prefix("image:"))?;
    image.rsplit_once(':')?.1.split('.').nth(1)?.parse().ok()
}

/// A kubeconfig with the certificate and the key that follow one another in `pem`.
fn with_certificate(config: &str, pem: &str) -> Option<Zeroizing<String>> {
    let parts: [&str; 2] = pem.split_at(pem.rfind("-----BEGIN")?).into();
    let mut new = Zeroizing::new(String::with_capacity(config.len() + 2 * pem.len()));
    for line in config.lines() {
        match FIELDS.iter().zip(parts).find_map(|(field, part)| Some((line.find(field)? + field.len(), part)))
        {
            Some((end, part)) => {
                new.extend([&line[..end], " "]);
                STANDARD.encode_string(part, &mut new);
            }
            None => new.push_str(line),
        }
        new.push('\n');
    }
    Some(new)
}

/// Takes this node's `admin.conf` out of `system:masters` once the cluster has the role binding. Returns whether it did.
///
/// # Errors
/// A file cannot be read or written.
pub(super) async fn limit(host: &Host) -> Result<bool, StepError> {
    let read = |path: &str| -> Result<Zeroizing<Vec<u8>>, StepError> {
        match host.root.read(&rel_path(path)?, FILE_BYTES) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Zeroizing::default()),
            found => {
                Ok(found.map_err(|e| StepError::disk(format!("/{path}"), &e))?.unwrap_or_default().into())
            }
        }
    };
    let (config, manifest) = (read(ADMIN)?, read(MANIFEST)?);
    let [config, manifest] = [&config, &manifest].map(|bytes| std::str::from_utf8(bytes).unwrap_or_default());
    if minor(manifest) < Some(SINCE) || is_in_masters(config) != Some(true) {
        return Ok(false);
    }
    // An API that is away is reported elsewhere, and asked again at the next check.
    if !host.programs.run(kubectl(host, ["get", "clusterrolebinding", LIMITED.0])?).await?.is_ok() {
        return Ok(false);
    }
    let pem = kubelet_certificate::make(&host.root, LIMITED, clock::now())?;
    let new = with_certificate(config, &pem).ok_or_else(|| StepError::damaged("the new certificate"))?;
    host.root
        .write(&rel_path(ADMIN)?, new.as_bytes(), 0o600)
        .map_err(|e| StepError::disk(format!("/{ADMIN}"), &e))?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_certificate_and_key_are_replaced() {
        let config =
            "users:\n- user:\n    client-certificate-data: x\n    client-key-data: y\nkind: Config\n";
        assert_eq!(is_in_masters(config), None);
        for (group, expected) in [("system:masters", true), (LIMITED.0, false)] {
            let (key, mut params) = (
                rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
                rcgen::CertificateParams::default(),
            );
            params.distinguished_name.push(rcgen::DnType::OrganizationName, group);
            let pem = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
            let new = with_certificate(config, &pem).unwrap();
            assert_eq!(is_in_masters(&new), Some(expected));
            let end =
                format!("    client-key-data: {}\nkind: Config\n", STANDARD.encode(key.serialize_pem()));
            assert!(new.ends_with(&end));
        }
        assert_eq!(minor("    image: registry.example:5000/kube-apiserver:v1.29.3\n"), Some(29));
    }
}
