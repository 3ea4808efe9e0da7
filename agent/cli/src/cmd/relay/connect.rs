//! A relay that this computer may not know yet: connects to it and compares its key.

use qb_model::PublicKey;
use qb_model::words::{fingerprint, words};

use crate::client::Client;
use crate::client::connect::{Target, connect};
use crate::context::Ctx;
use crate::door::{Door, RelayUrl};
use crate::error::CliError;
use crate::local::memory::Memory;

/// Connects to a relay without logging in.
pub(crate) async fn connect_unverified(ctx: &Ctx, url: &RelayUrl) -> Result<Client, CliError> {
    let current = ctx.current_site()?;
    let target =
        Target { door: Door::Relay(url.clone()), site: current.config.id, memory: Memory::default() };
    let connection = connect(&target).await.map_err(|cause| {
        CliError::unreachable(format!("{url} cannot be reached: {cause}.")).remedy("check the address")
    })?;
    Ok(Client::new(target, connection, ctx.out.clone()))
}

/// The key that the relay shows. Callers compare it, or print it for the user to compare.
pub(in crate::cmd) async fn fetch_key(client: &Client, url: &RelayUrl) -> Result<PublicKey, CliError> {
    let challenge = client.challenge().await.map_err(|mut error| {
        error.remedy = Some(format!("{url} answers, but is not a relay of qb: check the address"));
        error
    })?;
    Ok(challenge.server_key)
}

/// Compares the key that the relay shows with the expected one, and describes it for the user.
///
/// # Errors
/// The keys differ.
pub fn compare(url: &RelayUrl, shown: &PublicKey, expected: Option<&PublicKey>) -> Result<String, CliError> {
    let text = format!("{url}\n  key          {shown}\n  fingerprint  {}", fingerprint(&shown.0));
    match expected {
        Some(expected) if expected == shown => Ok(format!("{text}\n  It matches --relay-key.")),
        Some(expected) => Err(CliError::refused(format!(
            "The relay at {url} has another key: {}, not {}. Nothing was sent.",
            fingerprint(&shown.0),
            fingerprint(&expected.0)
        ))
        .remedy("ask the relay's operator for its key")),
        None => Ok(format!(
            "{text}\n  words        {}\n  Compare the words with those that the relay's operator tells you, or give --relay-key KEY.",
            words(&shown.0).join(" ")
        )),
    }
}
