//! Reads the list of members from this node's etcd, and carries out what [`super::members`] decides.

use std::net::SocketAddrV4;
use std::time::Duration;

use serde::Deserialize;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::members::{self, Located, PEER_PORT, Registration, Urls};
use super::record::Record;
use super::{Waiting, redirects};
use crate::host::Host;
use crate::host::programs::Call;
use crate::kubernetes::containers;
use crate::kubernetes::etcd::{OWN, etcdctl};
use crate::kubernetes::static_pods::restart_kubelet;
use crate::network::address::state::Addresses;
use crate::service::progress::StepError;

/// After so many rounds without quorum, the kubelet may pause long before it starts the failing API server again.
pub(super) const LONG_OUTAGE: u8 = 4;
/// For so many rounds after the last change, redirected connections are still reset. etcd closes idle ones after 5 s.
const SETTLED_ROUNDS: u8 = 4;
const CLIENT_PORT: u16 = 2379;
const CONNECT_LIMIT: Duration = Duration::from_millis(1_500);
const REMEDY: &str = "etcd's log in /var/log/pods shows why; it is tried again";

/// A member, as the peer port lists it.
#[derive(Deserialize)]
struct Member {
    id: u64,
    /// Absent until it has started.
    name: Option<String>,
    #[serde(rename = "peerURLs")]
    urls: Vec<String>,
}

/// What this node's member knows.
struct View {
    id: u64,
    registered: SocketAddrV4,
    urls: Urls,
}

/// Reads the view of the member `name`. Before its first quorum, etcd serves only the peer port.
///
/// kubectl is the client, since ours speaks only TLS 1.3, which older releases of etcd lack. They also take any HTTP/2 for gRPC.
async fn view(host: &Host, name: &str, server: SocketAddrV4) -> Result<View, StepError> {
    let pki = host.root.path().join("etc/kubernetes/pki/etcd").display().to_string();
    let flags = [
        format!("--server=https://{server}"),
        format!("--certificate-authority={pki}/ca.crt"),
        format!("--client-certificate={pki}/healthcheck-client.crt"),
        format!("--client-key={pki}/healthcheck-client.key"),
    ];
    let get = ["get", "--raw=/members", "--request-timeout=3s", "--kubeconfig=/dev/null"].map(str::to_owned);
    let call = Call::tree("kubectl", get.into_iter().chain(flags)).env(&[("DISABLE_HTTP2", "1")]);
    let mut output = host.programs.run(call).await?;
    // The lines before it are kubectl's log, with times that would make each report differ.
    output.tail = output.tail.trim_end().lines().last().unwrap_or_default().to_owned();
    let bytes = output.success("the request for its members", REMEDY)?;
    let all: Vec<Member> = serde_json::from_slice(&bytes)
        .map_err(|_| StepError::new("its list of members has an unexpected format", REMEDY))?;
    let url = |member: &Member| member.urls.first()?.strip_prefix("https://")?.parse::<SocketAddrV4>().ok();
    let key = |member: &Member| member.name.clone().unwrap_or_else(|| format!("{:x}", member.id));
    let own = all.iter().find(|member| key(member) == name).and_then(|own| Some((own.id, url(own)?)));
    let (id, registered) =
        own.ok_or_else(|| StepError::new(format!("it lists no member {name} with an IPv4 address"), REMEDY))?;
    Ok(View { id, registered, urls: all.iter().filter_map(|one| Some((key(one), url(one)?))).collect() })
}

/// Whether a linearizable read succeeds. The member has then applied all committed changes.
async fn has_quorum(host: &Host) -> Result<bool, StepError> {
    Ok(host.programs.run(etcdctl(host, OWN, &["get", "health", "--command-timeout=3s"])).await?.is_ok())
}

/// The current addresses of the started members, as far as they are known.
fn locate(name: &str, addresses: &Addresses, urls: &Urls) -> Located {
    let peers = addresses.peers.iter().flatten();
    peers
        .filter_map(|peer| Some((peer.host.to_string(), peer.address.parse().ok()?)))
        .filter(|(other, address)| urls.contains_key(other) && *address != addresses.own)
        .chain([(name.to_owned(), addresses.own)])
        .collect()
}

fn is_settled(urls: &Urls, located: &Located) -> bool {
    urls.iter()
        .all(|(name, url)| url.port() == PEER_PORT && located.get(name).is_none_or(|at| at == url.ip()))
}

/// Whether a member is registered elsewhere than it is; none if this node's member cannot tell now. Changes nothing.
pub(super) async fn has_moved_members(
    host: &Host,
    name: &str,
    addresses: &Addresses,
) -> Result<Option<bool>, StepError> {
    // First, since a member that has just started lists old URLs while it replays its log.
    let is_current = has_quorum(host).await?;
    let Ok(View { urls, .. }) = view(host, name, members::url_at(addresses.own)).await else {
        return Ok(None);
    };
    let has_moved = !is_settled(&urls, &locate(name, addresses, &urls));
    Ok((has_moved || is_current).then_some(has_moved))
}

/// Takes the next step for this node's member `name`. Returns none once all members are registered at their addresses.
///
/// # Errors
/// The rules cannot be set, or etcd refuses the update.
pub(super) async fn step(
    host: &Host,
    name: &str,
    addresses: &Addresses,
    record: &mut Record,
) -> Result<Option<Waiting>, StepError> {
    let (own, settled_rounds) = (addresses.own, std::mem::take(&mut record.settled_rounds));
    let server = SocketAddrV4::new(own, redirects::own_port(host).await?);
    let View { id, registered, urls } = match view(host, name, server).await {
        Ok(view) => view,
        // This node has not moved, so its member has a fault of its own, which has another alert.
        Err(_) if record.addresses.is_empty() => return Ok(Some(Waiting::Unreported)),
        Err(error) => return Ok(Some(Waiting::OwnMember(error.text))),
    };
    let (claimed, mut located) = (locate(name, addresses, &urls), Located::new());
    for (other, address) in &claimed {
        // etcd can know of a move before this executor does. A working URL must not be redirected to the dead address then.
        let connect = timeout(CONNECT_LIMIT, TcpStream::connect((*address, CLIENT_PORT)));
        let is_registered = urls.get(other).is_some_and(|url| url.ip() == address);
        if other == name || is_registered || matches!(connect.await, Ok(Ok(_))) {
            located.insert(other.clone(), *address);
        }
    }
    let others = Vec::from_iter(located.values().copied().filter(|address| *address != own));
    redirects::set(host, own, &members::redirects(name, &urls, &located), &others).await?;
    if !has_quorum(host).await? {
        record.rounds_without_quorum = record.rounds_without_quorum.saturating_add(1).min(LONG_OUTAGE);
        return Ok(Some(Waiting::Quorum));
    }
    let was_long = std::mem::take(&mut record.rounds_without_quorum) == LONG_OUTAGE;
    if was_long && containers::running(host, "kube-apiserver").await?.is_empty() {
        eprintln!("restarting the kubelet, so that it starts the API server without its back-off");
        restart_kubelet(host).await?;
    }
    match members::registration(registered, own, &urls, &located) {
        Registration::Taken(other) => return Ok(Some(Waiting::AddressTaken(other.to_owned()))),
        Registration::Update(url) => {
            let (id, flag) = (format!("{id:x}"), format!("--peer-urls=https://{url}"));
            // etcd drops a change of members while another is pending, and the request then waits for its timeout.
            let call = etcdctl(host, OWN, &["member", "update", &id, &flag, "--command-timeout=3s"]);
            host.programs.run(call).await?.success("etcdctl member update", REMEDY)?;
            eprintln!("changed the peer URL of this node's etcd member from {registered} to {url}");
            return Ok(Some(Waiting::Registration));
        }
        Registration::Current if is_settled(&urls, &claimed) => {
            record.settled_rounds = settled_rounds.saturating_add(1).min(SETTLED_ROUNDS);
        }
        Registration::Current => {}
    }
    Ok((record.settled_rounds < SETTLED_ROUNDS).then_some(Waiting::Unreported))
}
