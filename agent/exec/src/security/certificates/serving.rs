//! The API server's serving certificate: the names that it has, and a copy of it with other names.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose,
    SubjectPublicKeyInfo,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::authority::{Authority, FOLDER};
use crate::security::tls::client::Client;
use crate::security::tls::files::read_certificate;
use crate::security::tls::pki::PkiError;
use crate::service::progress::StepError;

/// The certificate's file, below `/`.
pub(crate) const FILE: &str = "etc/kubernetes/pki/apiserver.crt";
/// Time limit of a handshake.
const LIMIT: Duration = Duration::from_secs(10);
/// The last line of a certificate in PEM.
const END: &str = "-----END CERTIFICATE-----";

fn names_in(der: &[u8]) -> Option<Vec<String>> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let text = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            Some(v4.or(<[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?.to_string())
        }
        // kubeadm's renewal drops other kinds, too.
        _ => None,
    };
    Some(certificate.subject_alternative_name().ok()??.value.general_names.iter().filter_map(text).collect())
}

/// The names and addresses of the first certificate in a PEM file; none if it is damaged.
pub(crate) fn names(pem: &str) -> Option<Vec<String>> {
    names_in(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
}

/// The names and addresses of the certificate that an API server presents to a new connection.
///
/// # Errors
/// It does not answer, or its certificate is not valid by the cluster's authority below `root`.
pub(crate) async fn served_names(root: &Dir, server: SocketAddr) -> Result<Vec<String>, StepError> {
    let failed = |why: &dyn std::fmt::Display| {
        StepError::new(format!("cannot read the certificate of the API server: {why}"), "it is tried again")
    };
    let authority = read_certificate(root, &rel_path(&format!("{FOLDER}/ca.crt"))?)?.unwrap_or_default();
    let client = Client::new(server, &authority).map_err(|e| failed(&e))?;
    let der = client.certificate(LIMIT).await.map_err(|e| failed(&e))?;
    names_in(&der).ok_or_else(|| failed(&"it has no names"))
}

/// The same certificate for other names. Key and lifetime stay, so only one file changes and renewals keep their dates.
/// Certificates that follow it in the file stay, too.
///
/// # Errors
/// The certificate or the authority is damaged.
pub(crate) fn with_names(pem: &str, names: &[String], authority: &Authority) -> Result<String, PkiError> {
    let damaged = || PkiError::Damaged("the serving certificate");
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| damaged())?;
    let (_, old) = X509Certificate::from_der(&der).map_err(|_| damaged())?;
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    let organizations = old.subject().iter_organization().map(|part| (DnType::OrganizationName, part));
    for (kind, part) in
        organizations.chain(old.subject().iter_common_name().map(|part| (DnType::CommonName, part)))
    {
        params.distinguished_name.push(kind, part.as_str().map_err(|_| damaged())?);
    }
    params.not_before = old.validity().not_before.to_datetime();
    params.not_after = old.validity().not_after.to_datetime();
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    if old.key_usage().ok().flatten().is_some_and(|usage| usage.value.key_encipherment()) {
        params.key_usages.push(KeyUsagePurpose::KeyEncipherment);
    }
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // etcd's members are each other's clients, too.
    if old.extended_key_usage().ok().flatten().is_some_and(|usage| usage.value.client_auth) {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
    }
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    // The library's default depends on the key alone, and an authority must not use a serial number twice.
    let serial = Sha256::new_with_prefix(&*der).chain_update(names.join(",")).finalize();
    params.serial_number = Some(serial[..16].to_vec().into());
    let new = authority.sign(&params, &SubjectPublicKeyInfo::from_der(old.public_key().raw)?)?;
    Ok(new + pem.split_once(END).map_or("", |(_, chain)| chain.trim_start()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rcgen::KeyPair;

    use super::*;

    #[test]
    fn a_copy_differs_in_names_and_serial_number_only() {
        let authority = Authority::for_test();
        let params = CertificateParams::new(["kubernetes".to_owned()]).unwrap();
        let old =
            authority.sign(&params, &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap()
                + &authority.certificate;
        let wanted = ["kubernetes", "10.0.0.1", "fd00::5", "api.example.com"].map(str::to_owned);
        let new = with_names(&old, &wanted, &authority).unwrap();
        assert_eq!(names(&new).unwrap(), wanted);
        assert!(new.ends_with(&authority.certificate));
        let ders = [&old, &new].map(|pem| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap());
        let [old, new] = [&ders[0], &ders[1]].map(|der| X509Certificate::from_der(der).unwrap().1);
        assert_eq!((old.public_key().raw, old.validity()), (new.public_key().raw, new.validity()));
        assert_eq!(
            (old.subject().as_raw(), old.issuer().as_raw()),
            (new.subject().as_raw(), new.issuer().as_raw())
        );
        assert_ne!(old.raw_serial(), new.raw_serial());
        assert!(with_names("", &wanted, &authority).is_err() && names("x").is_none());
    }
}
