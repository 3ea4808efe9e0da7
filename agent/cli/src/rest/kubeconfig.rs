//! Makes a kubeconfig work on another computer. That of `qb` runs `qb` for a certificate, which the caller cannot do.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_portal::Answer;
use serde_json::{Value, json};

use super::child::{Program, problem};
use super::endpoint::Call;

/// Replaces the user of a kubeconfig by a certificate with its key. `call` is the one that has printed `file`.
///
/// # Errors
/// The site issues no certificate.
pub(super) async fn with_certificate(program: &Program, call: &Call, mut file: Value) -> Answer<Value> {
    let site = call.flags.iter().filter(|flag| flag.starts_with("--site=")).cloned().collect();
    let command = vec!["cluster".to_owned(), "credential".to_owned()];
    let outcome = program.run(&Call { command, flags: site, ..call.clone() }).await;
    let Some(credential) = &outcome.document else { return Err(outcome.into_problem()) };
    let data = |name: &str| credential["status"][name].as_str().map(|pem| STANDARD.encode(pem));
    match (data("clientCertificateData"), data("clientKeyData"), file.pointer_mut("/users/0/user")) {
        (Some(certificate), Some(key), Some(user)) => {
            *user = json!({"client-certificate-data": certificate, "client-key-data": key});
            Ok(file)
        }
        _ => Err(problem(None, "The command has printed no certificate.".to_owned(), None)),
    }
}
