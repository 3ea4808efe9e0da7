//! The enrolment file, by which a machine finds the site and asks to be let in. It holds no secret.

use std::net::SocketAddr;
use std::path::Path;

use qb_model::charter::Charter;
use qb_model::enrolment;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::Error;

use super::files;

/// Most seeds in a file. Machines learn further addresses from one another.
const SEEDS: usize = 16;

/// The content of an enrolment file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Enrolment {
    /// 1.
    pub v: u8,
    /// The charter's envelope.
    pub charter: Value,
    /// The relays of the site.
    pub relays: Vec<Value>,
    /// Seeds: addresses that a machine contacts first.
    pub seeds: Vec<String>,
    /// The instructions for a site that starts by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Value>,
}

/// The enrolment file of a site. Its relay writes the same bytes for the same seeds.
///
/// # Errors
/// A seed is not an address with a port, or there are too many.
pub fn build(charter: &Charter, seeds: &[String]) -> Result<Vec<u8>, Error> {
    if seeds.len() > SEEDS {
        return Err(Error::usage(format!(
            "An enrolment file has at most {SEEDS} seeds: machines learn further addresses from one another."
        )));
    }
    let seeds = seeds.iter().map(|seed| address(seed)).collect::<Result<Vec<_>, _>>()?;
    enrolment::write(charter, &charter.body().relays, &seeds)
        .map_err(|e| Error::failed(format!("Cannot write the enrolment file: {e}.")))
}

/// Reads a seed: `address:port`.
fn address(seed: &str) -> Result<SocketAddr, Error> {
    match seed.parse::<SocketAddr>() {
        Ok(address) if address.port() > 0 => Ok(address),
        _ => Err(Error::usage(format!(
            "Invalid --seed {seed:?}: give an IP address and a port, such as 10.20.1.11:7444."
        ))),
    }
}
/// Longest charter or enrolment file in bytes.
const CHARTER_MAX: u64 = 256 * 1024;

/// Reads a site's charter from a charter file or an enrolment file, and the seeds of the latter.
///
/// # Errors
/// The file is neither of them.
pub fn read_charter(path: &Path) -> Result<(Charter, Vec<String>), Error> {
    let text = files::read_text(path, CHARTER_MAX)?;
    let wrong = |why: String| {
        Error::usage(format!("{} is neither a charter nor an enrolment file: {why}.", path.display()))
    };
    if let Ok(enrolment) = serde_json::from_str::<Enrolment>(&text) {
        let envelope = serde_json::to_vec(&enrolment.charter).map_err(|e| wrong(e.to_string()))?;
        let charter = Charter::verify(&envelope).map_err(|e| wrong(e.to_string()))?;
        return Ok((charter, enrolment.seeds));
    }
    let charter = Charter::verify(text.trim_end().as_bytes()).map_err(|e| wrong(e.to_string()))?;
    Ok((charter, Vec::new()))
}
