//! Limits how long an API server that is replaced may take to end, for a change of options as for an upgrade.
//!
//! Watches or streams of logs keep it running for 30 s after it has closed its port. A server that still listens is never
//! killed: nobody has told it to end, or it waits for a load balancer.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use qb_drivers::options::restart::address_to_watch;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::containers::signal;
use crate::host::Host;
use crate::service::progress::StepError;

/// How long an API server that takes no new connections may finish its requests. It has to end before the kubelet tries the
/// new pod again, or another 10 to 15 s pass.
const END_LIMIT: Duration = Duration::from_secs(8);
/// Pause between two attempts to connect, and the time limit of one.
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// Awaits `work`, which ends the API server with this `manifest`. Meanwhile its `containers` are killed [`END_LIMIT`] after
/// it has closed its port, unless the manifest sets a time of its own. A failure of that is only logged.
pub(crate) async fn limit_end<T>(
    host: &Host,
    manifest: &str,
    containers: &BTreeSet<String>,
    work: impl Future<Output = T>,
) -> T {
    let mut work = std::pin::pin!(work);
    if let Some(address) = address_to_watch(manifest).filter(|_| !containers.is_empty()) {
        tokio::select! {
            biased;
            output = &mut work => return output,
            killed = kill_when_late(host, address, containers) => {
                if let Err(error) = killed {
                    eprintln!("the old API server ends at its own pace, because {}", error.text);
                }
            }
        }
    }
    work.await
}

async fn kill_when_late(
    host: &Host,
    address: SocketAddr,
    containers: &BTreeSet<String>,
) -> Result<(), StepError> {
    while !is_closed(address).await {
        sleep(CHECK_PAUSE).await;
    }
    sleep(END_LIMIT).await;
    signal(host, "SIGKILL", containers).await
}

async fn is_closed(address: SocketAddr) -> bool {
    let answer = timeout(CHECK_PAUSE, TcpStream::connect(address)).await;
    matches!(answer, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}
