//! Steps that make keys and certificates.

use std::net::IpAddr;

use qb_drivers::TlsFiles;
use secrecy::ExposeSecret as _;

use crate::lifecycle::stage::Context;
use crate::security::tls::files::{authority_name, read_certificate, read_key, write_pair};
use crate::security::tls::pki;
use crate::service::progress::StepError;

pub(super) fn has_authority(context: &Context, at: &TlsFiles) -> Result<bool, StepError> {
    let key = read_key(&context.dir, &at.key)?;
    let certificate = read_certificate(&context.dir, &at.certificate)?;
    Ok(key.is_some() && certificate.is_some_and(|pem| pki::is_authority(&pem)))
}

pub(super) fn make_authority(context: &Context, name: &str, at: &TlsFiles) -> Result<(), StepError> {
    // A key without a certificate is what a crash left: nothing was issued by it yet.
    let key = pki::new_key().map_err(failed)?;
    let certificate = pki::authority(name, &key).map_err(failed)?;
    context.dir.remove(&at.certificate).map_err(|e| StepError::disk(&at.certificate, &e))?;
    write_pair(&context.dir, at, &key, &certificate)
}

pub(super) fn has_serving(
    context: &Context,
    authority: &TlsFiles,
    serving: &TlsFiles,
    address: &str,
) -> Result<bool, StepError> {
    let key = read_key(&context.dir, &serving.key)?;
    let certificate = read_certificate(&context.dir, &serving.certificate)?;
    let authority = read_certificate(&context.dir, &authority.certificate)?;
    let (Some(key), Some(certificate), Some(authority)) = (key, certificate, authority) else {
        return Ok(false);
    };
    let fits = pki::server(&certificate, key.expose_secret().as_bytes()).is_ok();
    Ok(fits && pki::is_valid(&certificate, &authority, parse(address)?))
}

pub(super) fn issue_serving(
    context: &Context,
    authority: &TlsFiles,
    serving: &TlsFiles,
    address: &str,
) -> Result<(), StepError> {
    let key = read_key(&context.dir, &authority.key)?.ok_or_else(|| StepError::damaged(&authority.key))?;
    let name = authority_name(&context.order.cluster);
    let pair = pki::serving(&name, &key, parse(address)?).map_err(failed)?;
    write_pair(&context.dir, serving, &pair.key, &pair.certificate)
}

fn parse(address: &str) -> Result<IpAddr, StepError> {
    address.parse().map_err(|_| StepError::damaged(address))
}

fn failed(error: pki::PkiError) -> StepError {
    StepError::new(
        error.to_string(),
        "the step is tried again; if this repeats, see `qb node logs NODE qb-exec`",
    )
}
