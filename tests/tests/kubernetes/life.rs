//! A cluster's whole life, in stages; each may rely on those before it.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use qb_tests::fleet::{ENTER, Fleet, LATE, stages};
use qb_tests::kubernetes::Version;
use qb_tests::lab::Host;
use qb_tests::releases::{self, Release, Upgrade};
use qb_tests::wait::eventually;

use super::CLUSTER;

struct Life {
    fleet: Fleet,
    /// Hosts 2 to 6.
    nodes: Vec<Host>,
    /// Each as it was in the pool.
    before: BTreeMap<u8, BTreeSet<String>>,
    /// The numbers of control plane nodes.
    control: Vec<u8>,
    /// And of workers.
    workers: Vec<u8>,
    /// What an older release's agents are upgraded to, where one installed the site.
    next: Option<Release>,
}

type Stage = (&'static str, fn(&mut Life) -> Result<()>);

const STAGES: &[Stage] = &[
    ("create", order),
    ("attach-3", attach_three),
    ("nodes", nodes),
    ("attach-2", attach_two),
    ("pods", pods),
    ("kubectl", kubectl),
    ("agents", agents),
    ("power-cut", power_cut),
    ("restart", restart),
    ("loss", loss),
    ("detach-worker", detach_worker),
    ("replace", replace),
    ("restore", restore),
    ("renew", renew),
    ("upgrade", upgrade),
    ("given-up", given_up),
    ("delete", delete),
    ("clean", clean),
];

#[test]
fn a_cluster_lives_on_real_hosts() -> Result<()> {
    let chosen = qb_tests::stages::chosen(STAGES)?;
    let begun = Instant::now();
    // Without that stage, the agents of the old release would carry out all others, and this tree none.
    let upgrades_agents = chosen.iter().any(|(name, _)| *name == "agents");
    let upgrade = if upgrades_agents { releases::upgrade()? } else { None };
    let (fleet, nodes, next) = match upgrade {
        // Agents that are locked out never see a healthy cluster: `identity` tests their upgrade.
        Some(Upgrade { old, new }) if !super::identity::is_locked_out(&old)? => {
            let (fleet, nodes) = Fleet::of_kubernetes_by(&old, "t-k8s", "lyon", 2..=6)?;
            (fleet, nodes, Some(new))
        }
        _ => {
            let (fleet, nodes) = Fleet::of_kubernetes("t-k8s", "lyon", 2..=6)?;
            (fleet, nodes, None)
        }
    };
    eprintln!("{:>16} {:6.1} s", "site", begun.elapsed().as_secs_f32());
    let before = pictures(&nodes)?;
    let mut life = Life { fleet, nodes, before, control: Vec::new(), workers: Vec::new(), next };
    for (name, stage) in chosen {
        let began = Instant::now();
        let done = stage(&mut life);
        eprintln!("{name:>16} {:6.1} s", began.elapsed().as_secs_f32());
        if let Err(e) = done {
            bail!(
                "{}\n{}\n{}\n{name}: {e:#}",
                life.fleet.journals(),
                life.fleet.kubernetes_journals(CLUSTER),
                stages(&life.fleet, &life.nodes[0], CLUSTER).unwrap_or_default()
            );
        }
    }
    Ok(())
}

/// Each host as it is now.
fn pictures(nodes: &[Host]) -> Result<BTreeMap<u8, BTreeSet<String>>> {
    nodes.iter().map(|host| Ok((host.index(), host.picture()?))).collect()
}

impl Life {
    fn host(&self, index: u8) -> &Host {
        self.nodes.iter().find(|host| host.index() == index).unwrap_or_else(|| unreachable!("a node"))
    }

    fn members(&self) -> Vec<u8> {
        let mut all = [&self.control[..], &self.workers[..]].concat();
        all.sort_unstable();
        all
    }

    /// A control plane node to ask.
    fn first(&self) -> &Host {
        self.host(self.control[0])
    }

    /// All that there is to a cluster that is well.
    fn wait_healthy(&self) -> Result<()> {
        let members = self.members();
        self.fleet.await_kubernetes(self.first(), CLUSTER, &members)?;
        self.fleet.await_nodes(self.first(), CLUSTER, &members, Version::first()?)?;
        self.fleet.await_paths(self.first(), CLUSTER, &members)
    }

    /// Waits until Kubernetes has forgotten a node that was revoked. Its pods are waited for as long as it is taken
    /// for alive, and a drain is tried for a minute before the next one.
    fn forgets(&self, version: Version) -> Result<()> {
        eventually(ENTER, "Kubernetes has forgotten the revoked node", || {
            self.fleet.await_nodes(self.first(), CLUSTER, &self.members(), version)
        })
    }

    /// Who is what, as the site has it.
    fn learn(&mut self) -> Result<()> {
        let shown = self.fleet.local(&self.nodes[0], &format!("/clusters/{CLUSTER}"))?;
        let members = shown["members"].as_array().context("no members")?;
        let of = |role: &str| -> Vec<u8> {
            let all = members.iter().filter(|m| m["role"] == role);
            let mut numbers: Vec<_> =
                all.filter_map(|m| m["host"].as_str()?.strip_prefix('h')?.parse().ok()).collect();
            numbers.sort_unstable();
            numbers
        };
        (self.control, self.workers) = (of("control-plane"), of("worker"));
        Ok(())
    }
}

fn order(life: &mut Life) -> Result<()> {
    life.fleet.create_kubernetes(CLUSTER, &[])
}

/// The plan chooses three nodes; the first has the cluster alone for a moment, the others join one by one.
fn attach_three(life: &mut Life) -> Result<()> {
    life.fleet.order(&["cluster", "attach", CLUSTER, "-n", "3"])?;
    let at = &life.nodes[0];
    eventually(LATE, "three members are named", || {
        let shown = life.fleet.local(at, &format!("/clusters/{CLUSTER}"))?;
        let count = shown["members"].as_array().map_or(0, Vec::len);
        ensure!(count == 3, "{count} members: {}", shown["waiting_on"]["text"]);
        Ok(())
    })?;
    life.learn()?;
    life.fleet.await_kubernetes(life.first(), CLUSTER, &life.members())?;
    ensure!(life.control.len() == 3 && life.workers.is_empty(), "{:?} and {:?}", life.control, life.workers);
    Ok(())
}

/// Kubernetes says the same, and has what the bundle's manifests say.
fn nodes(life: &mut Life) -> Result<()> {
    life.fleet.await_nodes(life.first(), CLUSTER, &life.members(), Version::first()?)?;
    for i in &life.control {
        let about = ["-n", "kube-system", "get", "configmap", "qb-about", "-o", "jsonpath={.data.version}"];
        let said = life.host(*i).kubectl(CLUSTER, &about)?.ended(0)?.stdout;
        ensure!(said == Version::first()?.to_string(), "the bundle's manifest says {said}");
    }
    Ok(())
}

fn attach_two(life: &mut Life) -> Result<()> {
    let rest: Vec<_> =
        life.nodes.iter().filter(|host| !life.control.contains(&host.index())).map(Host::name).collect();
    let names: Vec<_> = rest.iter().map(String::as_str).collect();
    life.fleet.order(&[&["cluster", "attach", CLUSTER], &names[..]].concat())?;
    life.fleet.await_kubernetes(life.first(), CLUSTER, &[2, 3, 4, 5, 6])?;
    life.learn()?;
    ensure!(life.control.len() == 3 && life.workers.len() == 2, "{:?} and {:?}", life.control, life.workers);
    life.fleet.await_nodes(life.first(), CLUSTER, &life.members(), Version::first()?)
}

fn pods(life: &mut Life) -> Result<()> {
    // Those that came later never saw a store without a leader.
    life.fleet.watch_anew(&life.control[..1])?;
    life.fleet.deploy_web(life.first(), CLUSTER)?;
    life.wait_healthy()
}

/// The admin's own kubectl, through the relay.
fn kubectl(life: &mut Life) -> Result<()> {
    let ran = life.fleet.far(&["kubectl", CLUSTER, "--", "get", "nodes", "-o", "name"])?.ended(0)?;
    ensure!(ran.stdout.lines().count() == life.members().len(), "it prints {}", ran.stdout);
    Ok(())
}

/// Directories that new agents add to a member of a cluster, and that must go when it leaves.
const OF_NODE_SERVICES: [&str; 4] =
    ["/var/lib/qb/exec/services", "/var/lib/qb/balancer", "/run/qb/balancer", "/run/qb/network"];
/// What this tree's package has and released ones lack, outside `/usr`: its configuration for needrestart.
const OF_THE_PACKAGE: [&str; 4] = [
    "file d 755 /etc/needrestart",
    "file d 755 /etc/needrestart/conf.d",
    "file f 644 /etc/needrestart/conf.d/qb.conf",
    "file f 644 /var/lib/dpkg/info/qb-agent.conffiles",
];

/// Agents of an older release become this tree's, while the pods that they do not carry answer every request. What
/// comes after this stage is ordered of a cluster that the old one made.
fn agents(life: &mut Life) -> Result<()> {
    let Some(new) = life.next.take() else { return Ok(()) };
    let ask = ["get", "service", "web", "-o", "jsonpath={.spec.clusterIP}"];
    let service = life.first().kubectl(CLUSTER, &ask)?.ended(0)?.stdout;
    let asks =
        format!("while :; do curl -sS -o /dev/null -m 5 http://{service}/ && echo served; sleep 0.1; done");
    let asking = life.host(life.workers[0]);
    asking.ok(&["systemd-run", "--quiet", "--unit=asks", "sh", "-c", &asks])?;
    let kubelets = |life: &Life| -> Result<Vec<String>> {
        life.nodes.iter().map(|host| host.property("kubelet.service", "MainPID")).collect()
    };
    let (before, pictures) = (kubelets(life)?, pictures(&life.nodes)?);

    life.fleet.upgrade_relay(&new)?;
    life.fleet.upgrade_to(&new, &life.nodes)?;

    life.wait_healthy()?;
    ensure!(kubelets(life)? == before, "other kubelets run");
    let asking = life.host(life.workers[0]);
    asking.ok(&["systemctl", "stop", "asks"])?;
    let said = asking.ok(&["journalctl", "-u", "asks", "-o", "cat"])?.stdout;
    let failed: Vec<_> = said.lines().filter(|line| line.starts_with("curl:")).collect();
    ensure!(failed.is_empty() && said.contains("served"), "requests failed: {failed:?}");
    // A host is left as it was, and as the upgrade made it.
    for (host, old) in &pictures {
        let now = life.host(*host).picture()?;
        let own = |line: &&String| {
            let is_ours = ["qb ", "file f 644 /usr/", "file f 755 /usr/"].iter().any(|w| line.starts_with(w))
                || OF_THE_PACKAGE.contains(&line.trim_end());
            is_ours && !OF_NODE_SERVICES.iter().any(|path| line.contains(path))
        };
        let kept = life.before.get_mut(host).context("a picture")?;
        kept.extend(now.difference(old).filter(own).cloned());
        let gone: BTreeSet<_> = old.difference(&now).filter(own).collect();
        kept.retain(|line| !gone.contains(line));
    }
    Ok(())
}

/// A worker without power for a moment comes back by itself, with its pod network.
fn power_cut(life: &mut Life) -> Result<()> {
    let index = life.workers[0];
    life.host(index).kill()?;
    life.fleet.lab.boot_again([index])?;
    life.wait_healthy()
}

/// Agents and executors may go at any time: nothing of the cluster is theirs.
fn restart(life: &mut Life) -> Result<()> {
    for host in &life.nodes {
        let kubelet = host.property("kubelet.service", "MainPID")?;
        host.ok(&["systemctl", "restart", "qb-exec.service", "qb-agent.service"])?;
        ensure!(host.property("kubelet.service", "MainPID")? == kubelet, "{}: another kubelet", host.name());
    }
    life.wait_healthy()
}

/// A control plane node falls silent for good: the site and the cluster go on, and it is revoked.
fn loss(life: &mut Life) -> Result<()> {
    let lost = life.control.pop().context("a control plane node")?;
    life.fleet.lab.unplug(lost)?;
    life.host(lost).kill()?;
    let (name, worker) = (format!("h{lost}"), life.host(life.workers[0]));
    worker.eventually(LATE, "the API is there", |host| {
        let ran = host.exec(&["curl", "-sk", "-m", "2", "https://127.0.0.1:6444/readyz"])?;
        ensure!(ran.stdout == "ok", "it says {} {}", ran.stdout, ran.code);
        Ok(())
    })?;
    life.fleet.order(&["node", "revoke", &name, "--confirm", &name])?;
    life.forgets(Version::first()?)?;
    let members = etcd_members(life.first())?;
    ensure!(members.len() == 2, "etcd has {members:?}");
    life.nodes.retain(|host| host.index() != lost);
    life.fleet.lab.host(lost).wipe()?;
    life.fleet.watch_anew(&life.control)?;
    life.wait_healthy()
}

/// A worker is drained and leaves; its host is as it was.
fn detach_worker(life: &mut Life) -> Result<()> {
    let gone = life.workers.pop().context("a worker")?;
    let name = format!("h{gone}");
    life.fleet.order(&["cluster", "detach", CLUSTER, &name])?;
    let host = life.host(gone);
    host.eventually(ENTER, "its node is in the pool", |host| {
        let node = life.fleet.node_at(host, &name)?;
        ensure!(node.state == "pool", "it is {}: {:?}", node.state, node.waiting_on);
        Ok(())
    })?;
    host.await_picture(&life.before[&gone], LATE)?;
    life.wait_healthy()
}

/// It takes the place of the control plane node that was lost.
fn replace(life: &mut Life) -> Result<()> {
    let members = life.members();
    let fresh =
        life.nodes.iter().find(|host| !members.contains(&host.index())).context("a node in the pool")?;
    let name = fresh.name();
    life.fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", &name])?;
    let mut members = members;
    members.push(fresh.index());
    members.sort_unstable();
    life.fleet.await_kubernetes(life.first(), CLUSTER, &members)?;
    life.learn()?;
    ensure!(life.control.len() == 3, "control plane nodes are {:?}", life.control);
    let members = etcd_members(life.first())?;
    ensure!(members.len() == 3, "etcd has {members:?}");
    life.wait_healthy()
}

/// Where API servers reach kubelets by a role binding, makes the store look like that of a release before it existed.
const AS_BEFORE_AN_UPGRADE: &str = r"export KUBECONFIG=/etc/kubernetes/admin.conf
    found=$($k get clusterrolebinding kubeadm:apiserver-kubelet-client --ignore-not-found -o name); test ${#found} != 0 || exit 0
    $k delete clusterrolebinding kubeadm:apiserver-kubelet-client
    $k -n kube-system get configmap kubeadm-config -o yaml | sed 's/\(kubernetesVersion: v1.[0-9]*\).*/\1.0/' | $k replace -f -";

/// The store goes back to a backup: what was written since is gone, all nodes are in again.
fn restore(life: &mut Life) -> Result<()> {
    let (members, at) = (life.members(), life.control[0]);
    let note = |life: &Life, name: &str| -> Result<()> {
        life.first().kubectl(CLUSTER, &["create", "configmap", name])?.ended(0).map(drop)
    };
    note(life, "before")?;
    life.first().shell(&format!(
        "k=/var/lib/qb/exec/clusters/{CLUSTER}/current/bin/kubectl\n{AS_BEFORE_AN_UPGRADE}"
    ))?;
    let ran = life.fleet.near(at, &["cluster", "backup", CLUSTER, "-y"])?;
    ran.ended(0)?;
    note(life, "after")?;
    let host = format!("h{at}");
    let shown = life.fleet.near(at, &["cluster", "show", CLUSTER, "-o", "json"])?.ended(0)?.json()?;
    let own = shown["members"].as_array().into_iter().flatten().find(|m| m["host"] == *host);
    let kept = own.context("a member")?["upkeep"]["backups"].as_array().cloned().unwrap_or_default();
    let newest = kept.first().context("no backup")?;
    let digest = newest["digest"].as_str().context("a digest")?;
    life.fleet.order(&["cluster", "restore", CLUSTER, digest, "--on", &host, "--confirm", CLUSTER])?;
    life.fleet.await_kubernetes(life.host(at), CLUSTER, &members)?;
    life.learn()?;
    life.fleet.watch_anew(&[at])?;
    life.wait_healthy()?;
    let names = life.first().kubectl(CLUSTER, &["get", "configmap", "-o", "name"])?.ended(0)?.stdout;
    ensure!(names.contains("configmap/before") && !names.contains("configmap/after"), "it has {names}");
    Ok(())
}

/// A certificate that has ended is renewed without anybody's order, and the cluster serves again. The kubelet lets a
/// part wait for up to five minutes that was ended so often as in this run.
fn renew(life: &mut Life) -> Result<()> {
    let host = life.first();
    host.shell(
        r#"set -e
        cd /etc/kubernetes/pki
        openssl x509 -x509toreq -in apiserver.crt -signkey apiserver.key -out /root/again.csr
        names="$(openssl x509 -in apiserver.crt -noout -ext subjectAltName | tail -n 1 | sed 's/IP Address/IP/g; s/^ *//')"
        printf 'subjectAltName=%s
extendedKeyUsage=serverAuth
' "$names" >/root/again.conf
        openssl x509 -req -in /root/again.csr -CA ca.crt -CAkey ca.key -days -1 -extfile /root/again.conf             -set_serial 7 -out apiserver.crt
        rm /root/again.csr /root/again.conf"#,
    )?;
    host.eventually(ENTER * 2, "the certificate is renewed", |host| {
        let ask =
            ["openssl", "x509", "-in", "/etc/kubernetes/pki/apiserver.crt", "-noout", "-checkend", "86400"];
        let ran = host.exec(&ask)?;
        ensure!(ran.code == 0, "{}", ran.stdout.trim());
        let said = host.shell("journalctl -u qb-exec -o cat | tail -n 30")?.stdout;
        ensure!(said.contains("certificates of the control plane were renewed"), "it goes on: {said}");
        Ok(())
    })?;
    life.wait_healthy()
}

/// The next version, node by node.
fn upgrade(life: &mut Life) -> Result<()> {
    let file = life.fleet.kubernetes_bundle(Version::second()?)?;
    life.fleet.near(life.control[0], &["bundle", "push", &file])?.ended(0)?;
    let version = Version::second()?.to_string();
    eventually(LATE, "the relay hears of the bundle", || {
        let listed = life.fleet.far(&["bundle", "list"])?.ended(0)?.stdout;
        ensure!(listed.contains(version.trim_start_matches('v')), "it lists {listed}");
        Ok(())
    })?;
    life.fleet.order(&["cluster", "upgrade", CLUSTER, "--version", &version])?;
    let members = life.members();
    eventually(ENTER * 2, "every node has the next version", || {
        life.fleet.await_nodes(life.first(), CLUSTER, &members, Version::second()?)
    })?;
    life.fleet.await_paths(life.first(), CLUSTER, &members)?;
    let pulls = pulls(life)?;
    ensure!(pulls.is_empty(), "pods lacked their images:\n{}", pulls.join("\n"));
    Ok(())
}

/// Each time in the last hour that a kubelet lacked the image of a system's pod, by Kubernetes' events.
fn pulls(life: &Life) -> Result<Vec<String>> {
    let line = "jsonpath={range .items[*]}{.firstTimestamp} {.lastTimestamp} {.source.host} \
                {.involvedObject.name} {.message}{\"\\n\"}{end}";
    let list = ["get", "events", "-n", "kube-system", "--field-selector=reason=Pulling", "-o", line];
    Ok(life.first().kubectl(CLUSTER, &list)?.ended(0)?.stdout.lines().map(str::to_owned).collect())
}

/// A worker that carries the cluster loses its package, as its administrator allows: all of the cluster goes with it.
fn given_up(life: &mut Life) -> Result<()> {
    let gone = life.workers.pop().context("a worker")?;
    let host = life.host(gone);
    let words = host.id()?.words;
    let last: Vec<&str> = words.split(' ').skip(4).collect();
    host.ok(&[&["/usr/libexec/qb/qb-exec", "allow-removal"][..], &last].concat())?;
    host.apt(&["purge", "qb-agent"])?.ended(0)?;
    // The package itself is missing in the picture, and what dpkg keeps is new.
    let kinds = [
        "qb ",
        "mount ",
        "link ",
        "address ",
        "route ",
        "netns ",
        "nft ",
        "unit-file ",
        "cgroup ",
        "sysctl ",
        "process kube",
        "process containerd",
    ];
    host.eventually(LATE, "nothing of the cluster is left", |host| {
        let now = host.picture()?;
        let more = now.difference(&life.before[&gone]);
        let left: Vec<_> = more.filter(|line| kinds.iter().any(|kind| line.starts_with(kind))).collect();
        ensure!(left.is_empty(), "left: {left:?}");
        Ok(())
    })?;
    let name = host.name();
    life.fleet.order(&["node", "revoke", &name, "--confirm", &name])?;
    life.nodes.retain(|host| host.index() != gone);
    life.forgets(Version::second()?)
}

fn delete(life: &mut Life) -> Result<()> {
    life.fleet.order(&["cluster", "delete", CLUSTER, "--confirm", CLUSTER])?;
    for host in &life.nodes {
        host.eventually(ENTER, "its node is in the pool", |host| {
            let node = life.fleet.node_at(host, &host.name())?;
            ensure!(node.state == "pool", "it is {}: {:?}", node.state, node.waiting_on);
            Ok(())
        })?;
    }
    Ok(())
}

/// Every host is as it was before its first attach, but for what this test put there itself.
fn clean(life: &mut Life) -> Result<()> {
    life.nodes.iter().try_for_each(|host| {
        host.ok(&["rm", "-rf", "/root/.kube", "/root/web.yaml"])?;
        host.await_picture(&life.before[&host.index()], LATE)
    })
}

/// etcd's members, as one of them has them.
fn etcd_members(at: &Host) -> Result<Vec<String>> {
    Ok(at.etcdctl(CLUSTER, &["member", "list"])?.stdout.lines().map(str::to_owned).collect())
}
