//! Gives a certificate a subject with several organizations, which Kubernetes reads as groups. rcgen writes each kind of
//! attribute only once.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::access::Identity;
use rcgen::SigningKey;
use x509_parser::asn1_rs::{Any, FromDer as _};

use crate::security::tls::pki::{PkiError, der};

const BIT_STRING: u8 = 0x03;
const OBJECT_IDENTIFIER: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
/// 2.5.4.3.
const COMMON_NAME: [u8; 3] = [0x55, 4, 3];
/// 2.5.4.10.
const ORGANIZATION: [u8; 3] = [0x55, 4, 10];
/// In a certificate of version 3, the subject follows version, serial number, algorithm, issuer and validity (RFC 5280, 4.1).
const SUBJECT_AT: usize = 5;
/// Bytes in a line of PEM, which has 64 characters.
const PEM_LINE_BYTES: usize = 48;

/// Replaces the subject of a certificate (DER) that `key` has signed, signs it again, and returns it as PEM.
///
/// # Errors
/// The bytes are no certificate, or signing fails.
pub(super) fn with_subject(
    certificate: &[u8],
    identity: &Identity,
    key: &impl SigningKey,
) -> Result<String, PkiError> {
    let damaged = || PkiError::Damaged("the new certificate");
    let parts = elements(certificate).ok_or_else(damaged)?;
    let &[body, algorithm, _] = parts.as_slice() else { return Err(damaged()) };
    let subject = subject(identity);
    let mut fields = elements(body).ok_or_else(damaged)?;
    *fields.get_mut(SUBJECT_AT).ok_or_else(damaged)? = &subject;
    let body = value(SEQUENCE, &fields);
    // A bit string begins with the number of its unused bits.
    let signature = value(BIT_STRING, &[&[0], &key.sign(&body)?]);
    let signed = value(SEQUENCE, &[&body, algorithm, &signature]);
    let lines: Vec<String> = signed.chunks(PEM_LINE_BYTES).map(|line| STANDARD.encode(line)).collect();
    Ok(format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n")))
}

fn subject(identity: &Identity) -> Vec<u8> {
    let attribute = |kind: &[u8], text: &str| {
        let (kind, text) = (value(OBJECT_IDENTIFIER, &[kind]), value(UTF8_STRING, &[text.as_bytes()]));
        value(SET, &[&value(SEQUENCE, &[&kind, &text])])
    };
    let groups: Vec<u8> = identity.groups.iter().flat_map(|group| attribute(&ORGANIZATION, group)).collect();
    value(SEQUENCE, &[&attribute(&COMMON_NAME, &identity.user), &groups])
}

/// A DER value whose content is these parts.
fn value(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut encoded = Vec::new();
    der(&mut encoded, tag, &parts.concat());
    encoded
}

/// The elements of a DER sequence, each with its tag and length.
fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut rest, mut all) = (Any::from_der(sequence).ok()?.1.data, Vec::new());
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        all.push(rest.get(..rest.len() - after.len())?);
        rest = after;
    }
    Some(all)
}
