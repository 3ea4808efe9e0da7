//! A Service, and a client outside the cluster that counts its failed requests.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::time::{Duration, Instant};

use crate::fleet::ENTER;
use crate::lab::{Host, Lab};
use crate::wait::eventually;
use anyhow::{Result, anyhow, bail, ensure};
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};

/// The port of the Service on every node.
const PORT: u16 = 30_080;
/// The client's own ports, below those that the kernel hands out.
const CLIENT_PORTS: Range<u16> = 16_384..32_768;
/// Time from one request to the next.
const PACE: Duration = Duration::from_millis(50);
/// Shows where a node sent the connections that got no answer, and where it sends new ones.
const UNANSWERED: &str = "set +e; date +%T; grep 'SYN_.*dport=30080' /proc/net/nf_conntrack
    iptables-save | grep 'default/web.*-j \\(DNAT\\|REJECT\\)'; ip route; ip -4 neighbour";

/// Two replicas on workers, as Kubernetes' manual has them: with a budget, a probe, and time to finish requests.
/// On two busy cores, a node can still send requests to a pod six seconds after its eviction.
pub const SHOP: &str = r#"k apply -f - <<END
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 2, selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}}, spec: {volumes: [{name: www, emptyDir: {}}],
    affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [
      {key: kubernetes.io/hostname, operator: NotIn, values: [h1]}]}]}}},
    containers: [{name: web, image: "$(image)", volumeMounts: [{name: www, mountPath: /www}],
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1},
      command: [sh, -c, "echo served >/www/index.html; trap 'busybox sleep 15; exit' TERM; busybox httpd -f -p 8080 -h /www & wait"]}]}}}}
END
k create service nodeport web --tcp=8080:8080 --node-port=30080
k create pdb web --selector=app=web --min-available=1; k rollout status deployment/web --timeout=200s"#;

/// Connects to a Service over IPv4, from one port after the other.
///
/// A node remembers an unanswered connection for two minutes, and sends a new one from the same port to the same dead pod.
/// The kernel chooses ports at random, so an outage would fail single requests long after its end.
///
/// # Errors
/// The connection is refused, or not answered within `limit`.
pub fn connect(to: &SocketAddr, limit: Duration) -> Result<TcpStream> {
    static USED: AtomicU16 = AtomicU16::new(0);
    let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Send, Some(limit))?;
    for _ in CLIENT_PORTS {
        let port = CLIENT_PORTS.start
            + USED.fetch_add(1, Ordering::Relaxed) % (CLIENT_PORTS.end - CLIENT_PORTS.start);
        match net::bind(&socket, &SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))) {
            Err(Errno::ADDRINUSE) => continue,
            bound => bound?,
        }
        return match rustix::io::retry_on_intr(|| net::connect(&socket, to)) {
            Ok(()) => Ok(socket.into()),
            Err(Errno::INPROGRESS | Errno::ALREADY) => bail!("the connection from port {port} timed out"),
            Err(error) => Err(error.into()),
        };
    }
    bail!("all ports of the client are in use")
}

fn request(to: &SocketAddr) -> Result<()> {
    let (limit, mut answer) = (Duration::from_secs(3), String::new());
    let mut stream = connect(to, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut answer)?;
    ensure!(answer.ends_with("served\n"), "it answers {answer:?}");
    Ok(())
}

fn service(node: &Host) -> Result<SocketAddr> {
    Ok(SocketAddr::new(node.address().parse()?, PORT))
}

/// Waits until the Service answers twenty requests in a row at `node`.
///
/// # Errors
/// It does not come to that.
pub fn await_service(lab: &Lab, node: &Host) -> Result<()> {
    let to = service(node)?;
    lab.in_net(|| eventually(ENTER, "the Service answers", || (0..20).try_for_each(|_| request(&to))))
}

/// Sends requests to the Service at `node` for as long as `work` takes, prints the figures, and returns the failures.
///
/// # Errors
/// `work` fails.
pub fn during(lab: &Lab, node: &Host, what: &str, work: impl FnOnce() -> Result<()>) -> Result<Vec<String>> {
    let (to, is_over, begun) = (service(node)?, AtomicBool::new(false), Instant::now());
    let load = || {
        let (mut sent, mut failed) = (0, Vec::new());
        while !is_over.load(Ordering::Relaxed) {
            sent += 1;
            failed.extend(request(&to).err().map(|e| format!("after {:.1?}: {e}", begun.elapsed())));
            std::thread::sleep(PACE);
        }
        Ok((sent, failed))
    };
    let (sent, failed) = std::thread::scope(|scope| {
        let client = scope.spawn(|| lab.in_net(load));
        let done = work();
        is_over.store(true, Ordering::Relaxed);
        done.and(client.join().map_err(|_| anyhow!("the client panicked"))?)
    })?;
    eprintln!(
        "{what:>40}: {:5.1} s, {} of {sent} requests failed {failed:?}",
        begun.elapsed().as_secs_f32(),
        failed.len()
    );
    if !failed.is_empty() {
        // The kernel remembers such a connection for two minutes.
        let shown = node.shell(UNANSWERED).map_or_else(|error| format!("{error:#}"), |ran| ran.stdout);
        eprintln!("unanswered connections, endpoints and routes of {}: {shown}", node.name());
    }
    Ok(failed)
}
