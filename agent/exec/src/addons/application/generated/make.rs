//! Makes passwords, keys and certificates in the forms in which Helm's functions return them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use qb_drivers::addon_sets::application::recipe::{Certificate, Generator, Piece, Recipe};
use qb_model::ids::Millis;
use qb_model::limits::DAY_MS;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rsa::rand_core::{TryCryptoRng, TryRng};
use rsa::traits::{PrivateKeyParts as _, PublicKeyParts as _};
use x509_parser::extensions::GeneralName;

use crate::service::progress::StepError;

/// Milliseconds by which a certificate is backdated, since the clocks of nodes differ.
const EARLIER_MS: u64 = 3_600_000;
/// Most days of a certificate. Helm's own dates overflow beyond that.
const MAX_DAYS: u32 = 106_000;
/// The version and the algorithm `rsaEncryption` with which a key in PKCS #8 begins, in DER.
const PKCS8_RSA: &[u8] = b"\x02\x01\x00\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";

/// The system's random number generator.
struct System;

/// The system has no random numbers.
#[derive(Debug, thiserror::Error)]
#[error("the system's random number generator failed")]
struct NoRandomness;

impl TryRng for System {
    type Error = NoRandomness;

    fn try_next_u32(&mut self) -> Result<u32, NoRandomness> {
        getrandom::u32().map_err(|_| NoRandomness)
    }

    fn try_next_u64(&mut self) -> Result<u64, NoRandomness> {
        getrandom::u64().map_err(|_| NoRandomness)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), NoRandomness> {
        getrandom::fill(bytes).map_err(|_| NoRandomness)
    }
}

impl TryCryptoRng for System {}

fn random(count: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    System.try_fill_bytes(&mut bytes)?;
    Ok(bytes)
}

fn text(alphabet: &str, length: u16) -> Result<String> {
    let all = Vec::from_iter(alphabet.chars());
    ensure!(!all.is_empty(), "an alphabet is empty");
    // Among 64 bits, the bias of the remainder is too small to measure.
    (0..length).map(|_| Ok(all[(System.try_next_u64()? % all.len() as u64) as usize])).collect()
}

fn uuid() -> Result<String> {
    let hex = |length| text("0123456789abcdef", length);
    Ok(format!("{}-{}-4{}-{}{}-{}", hex(8)?, hex(4)?, hex(3)?, text("89ab", 1)?, hex(3)?, hex(12)?))
}

/// An element of DER.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = Vec::from_iter(content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0));
    match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => [&[tag, short], content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], length.as_slice(), content].concat(),
    }
}

/// An unsigned big-endian number in DER.
fn integer(bytes: &[u8]) -> Vec<u8> {
    let mut digits = Vec::from_iter(bytes.iter().copied().skip_while(|byte| *byte == 0));
    if digits.first().is_none_or(|first| *first >= 0x80) {
        digits.insert(0, 0);
    }
    der(0x02, &digits)
}

/// A new key as `RSAPrivateKey` of RFC 8017. Some programs take no other kind of key from their chart.
fn rsa_key(bits: u16) -> Result<Vec<u8>> {
    ensure!([2_048, 4_096].contains(&bits), "a key has {bits} bits");
    let key = rsa::PrivateKey::new(&mut System, bits.into()).ok().context("no RSA key was found")?;
    let numbers = || {
        let ([p, q], inverse) = (key.primes().first_chunk()?, key.crt_coefficient()?);
        let private = [key.d(), p, q, key.dp()?, key.dq()?, &inverse].map(rsa::BoxedUint::to_be_bytes);
        Some([Box::default(), key.n_bytes(), key.e_bytes()].into_iter().chain(private))
    };
    let numbers = numbers().context("an RSA key is incomplete")?;
    Ok(der(0x30, &Vec::from_iter(numbers.flat_map(|number| integer(&number)))))
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines = String::from_iter(der.chunks(48).map(|line| BASE64.encode(line) + "\n"));
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----")
}

fn parameters(wanted: &Certificate, now: Millis) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(wanted.names.clone())?;
    params.distinguished_name.push(DnType::CommonName, wanted.common_name.as_str());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.key_usages.extend(wanted.is_authority.then_some(KeyUsagePurpose::KeyCertSign));
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.is_ca =
        if wanted.is_authority { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::ExplicitNoCa };
    params.use_authority_key_identifier_extension = true;
    let at = |ms: u64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(ms);
    params.not_before = at(now.0.saturating_sub(EARLIER_MS));
    params.not_after = at(now.0 + u64::from(wanted.days.min(MAX_DAYS)) * DAY_MS);
    Ok(params)
}

/// Whether a certificate has all wanted names, and more than a third of its time left.
fn is_usable(pem: &str, wanted: &Certificate, now: Millis) -> bool {
    let Ok((_, block)) = x509_parser::pem::parse_x509_pem(pem.as_bytes()) else { return false };
    let Ok(certificate) = block.parse_x509() else { return false };
    let names = certificate.subject_alternative_name().ok().flatten();
    let has = |wanted: &String| {
        names.iter().flat_map(|names| &names.value.general_names).any(|name| match (name, wanted.parse()) {
            (GeneralName::DNSName(name), _) => name == wanted,
            (GeneralName::IPAddress(bytes), Ok(IpAddr::V4(address))) => *bytes == address.octets(),
            (GeneralName::IPAddress(bytes), Ok(IpAddr::V6(address))) => *bytes == address.octets(),
            _ => false,
        })
    };
    let validity = certificate.validity();
    let (start, end) = (validity.not_before.timestamp(), validity.not_after.timestamp());
    wanted.names.iter().all(has) && now.0 / 1_000 < u64::try_from(end - (end - start) / 3).unwrap_or(0)
}

fn certificates(recipe: &Recipe) -> BTreeMap<usize, &Certificate> {
    let all = recipe.values.iter().enumerate();
    all.filter_map(|(number, value)| match value {
        Generator::Certificate(wanted) => Some((number, wanted)),
        _ => None,
    })
    .collect()
}

/// Forgets the certificates that must be issued anew, with their keys. The key of an authority is seldom in an object, so
/// an authority and all that it signs are kept or replaced together.
fn forget_unusable(recipe: &Recipe, kept: &mut [Option<String>], now: Millis) {
    let all = certificates(recipe);
    let used = Vec::from_iter(recipe.fields.iter().flat_map(|field| Piece::values(&field.pieces)));
    let value = |number: usize| kept.get(number).and_then(Option::as_deref);
    let mut replaced = Vec::new();
    for (&number, wanted) in &all {
        let has_key = value(wanted.key).is_some() || !used.contains(&wanted.key);
        if !(has_key && value(number).is_some_and(|pem| is_usable(pem, wanted, now))) {
            replaced.push(number);
        }
    }
    while let Some(joined) = all.iter().find_map(|(&number, wanted)| {
        let [own, issuer] = [number, wanted.issuer].map(|it| replaced.contains(&it));
        (own != issuer).then_some(if own { wanted.issuer } else { number })
    }) {
        replaced.push(joined);
    }
    let keys = replaced.iter().filter_map(|number| Some(all.get(number)?.key));
    for number in keys.chain(replaced.iter().copied()) {
        kept.get_mut(number).map(Option::take);
    }
}

fn fill(recipe: &Recipe, mut values: Vec<Option<String>>, now: Millis) -> Result<Vec<String>> {
    values.resize(recipe.values.len(), None);
    forget_unusable(recipe, &mut values, now);
    let (all, mut keys) = (certificates(recipe), BTreeMap::new());
    let is_kept = |(number, wanted): (&usize, &&Certificate)| values[*number].as_ref().map(|_| wanted.key);
    let of_kept = Vec::from_iter(all.iter().filter_map(is_kept));
    for (number, generator) in recipe.values.iter().enumerate() {
        if values[number].is_some() {
            continue;
        }
        values[number] = Some(match generator {
            Generator::Text { alphabet, length } => text(alphabet, *length)?,
            Generator::Bytes(count) => BASE64.encode(random((*count).into())?),
            Generator::Uuid => uuid()?,
            Generator::Shared(value) => value.clone(),
            // No object has this key, and its certificate stays.
            Generator::Key(_) if of_kept.contains(&number) => String::new(),
            Generator::Key(bits) => {
                let key = rsa_key(*bits)?;
                keys.insert(number, KeyPair::try_from(der(0x30, &[PKCS8_RSA, &der(0x04, &key)].concat()))?);
                pem("RSA PRIVATE KEY", &key)
            }
            Generator::Certificate(_) => continue,
        });
    }
    let key = |of: &Certificate| keys.get(&of.key).context("a certificate has no key");
    for (&number, wanted) in &all {
        if values[number].is_none() {
            let issuer = all.get(&wanted.issuer).context("a certificate has no issuer")?;
            let issuer = Issuer::new(parameters(issuer, now)?, key(issuer)?);
            let signed = parameters(wanted, now)?.signed_by(key(wanted)?, &issuer)?;
            values[number] = Some(pem("CERTIFICATE", signed.der()));
        }
    }
    Ok(values.into_iter().map(Option::unwrap_or_default).collect())
}

/// All values of a recipe: the `kept` ones by their numbers, and new ones for the rest. Certificates that lack a name or
/// end soon are replaced.
///
/// # Errors
/// The recipe contradicts itself, or the system has no randomness.
pub(super) fn complete(
    recipe: &Recipe,
    kept: Vec<Option<String>>,
    now: Millis,
) -> Result<Vec<String>, StepError> {
    fill(recipe, kept, now).map_err(|why| {
        StepError::new(
            format!("cannot generate its passwords and certificates: {why}"),
            "set the add-on again, with these in --values",
        )
    })
}
