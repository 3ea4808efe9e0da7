//! Reads a signed intent.

use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;

use crate::error::{CliError, sentence};

/// Parses a signed intent. Its signatures are not checked.
pub(super) fn parse(bytes: &[u8]) -> Result<(Envelope, Intent), CliError> {
    let wrong = |e: &dyn std::fmt::Display| CliError::usage(sentence(&e.to_string()));
    let envelope = Envelope::parse(bytes).map_err(|e| wrong(&e))?;
    if envelope.purpose() != Purpose::Intent {
        return Err(CliError::usage(format!("The file contains {}, not an intent.", envelope.purpose())));
    }
    let intent = Intent::parse(envelope.payload()).map_err(|e| wrong(&e))?;
    Ok((envelope, intent))
}
