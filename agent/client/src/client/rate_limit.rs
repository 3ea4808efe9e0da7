//! Repeats single requests that a relay's rate limit has refused. Repeating a whole command instead would spend a low quota
//! on its first requests each time.

use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::RETRY_AFTER;
use hyper::{Method, Response, StatusCode};

use super::Client;
use super::answer::{body, check};
use crate::error::Error;

/// How often one request is repeated.
const RETRIES: u32 = 30;
/// The longest `Retry-After` that is waited for, in seconds. After a longer one, the refusal is reported.
const MAX_WAIT_SECONDS: u64 = 10;

/// How long to wait before the request is repeated; none if the answer is final.
fn retry_after(response: &Response<Incoming>) -> Option<Duration> {
    let seconds: u64 = response.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    (response.status() == StatusCode::TOO_MANY_REQUESTS && seconds <= MAX_WAIT_SECONDS)
        .then_some(Duration::from_secs(seconds))
}

impl Client {
    /// Sends a request, and turns an error document into an error. Reads and logins wait for the rate limit.
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        kind: &str,
        bytes: Bytes,
    ) -> Result<Response<Incoming>, Error> {
        let may_repeat =
            method == Method::GET || path == qb_portal::paths::LOGIN || path.ends_with("/proofs");
        let mut retries = 0..RETRIES;
        loop {
            let response = Box::pin(self.call_once(method.clone(), path, kind, bytes.clone())).await?;
            let Some(wait) = retry_after(&response).filter(|_| may_repeat && retries.next().is_some()) else {
                return check(response).await;
            };
            // Reading the refusal keeps the connection usable.
            body(response).await?;
            tokio::time::sleep(wait).await;
        }
    }
}
