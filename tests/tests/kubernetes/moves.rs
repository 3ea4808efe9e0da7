//! Machines get other addresses from a DHCP server, and their cluster follows with nobody typing.
//!
//! Each move prints the time until the Nodes are ready, until nothing of the change is left, and until the shop was seen to be served.

use std::net::Ipv4Addr;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::fleet::Packages;
use qb_tests::kubernetes::Version;
use qb_tests::kubernetes::shop::Shop;
use qb_tests::lab::{Host, Kind, Lab, Router};

use super::{lifecycle, ready, shell, up};

/// What a move must not change: an object, the IDs of etcd's cluster and members, and the Nodes' UIDs.
const IDENTITY: &str = r#"k get configmap kept -o jsonpath='{.metadata.uid} {.data}'; k get nodes -o jsonpath={..uid}
    etcd member list -w fields | grep -E '"(ClusterID|ID)"'"#;
/// Succeeds on a host that is at rest with the address `$new`, and whose settings name no other machine's or former address.
const AT_REST: &str = r#"test ! -e $own/address-change.json
    test -z "$(iptables-save | grep QB-ETCD)"
    grep -rh 10.7 /etc/kubernetes /var/lib/kubelet/kubeadm-flags.env /etc/systemd/system/kubelet.service --exclude-dir=tmp |
        grep -v initial-cluster= | grep -oE '10\.7[0-9]\.0\.[0-9]+' | sort -u | xargs >/tmp/named
    test "$(cat /tmp/named)" = $new
    test -e /etc/kubernetes/admin.conf || exit 0
    k --server https://$new:6443 get --raw /readyz; etcd endpoint health --cluster
    etcd member list | grep -F "$(hostname), https://$new:2380, https://$new:2379"
    k get endpointslice kubernetes -o jsonpath={..addresses} | grep -Fw $new"#;
const DIAGNOSIS: &str = r"ip -4 -br address; cat $own/address-change.json $own/own-address.json $own/network.json; iptables-save -c | grep QB-ETCD
    journalctl --no-pager -n 40 -u qb-exec -u 'qb-host-*'; journalctl --no-pager -n 15 -u qb-agent
    for part in etcd kube-apiserver; do ls -t /var/log/pods/*_$part-*/*/*.log | head -n 1 | xargs -r tail -n 8 | cut -c-400; done
    etcd member list; k --request-timeout=3s get nodes,pods -A -o wide; timeout 15 qb cluster health main";

struct Site<'a> {
    lab: &'a Lab,
    hosts: &'a [Host],
    shop: Shop<'a>,
    /// The address of each host.
    leases: Vec<Ipv4Addr>,
    router: Option<Router>,
    identity: String,
}

type Stage = fn(&mut Site<'_>) -> Result<()>;

/// The join comes before the upgrade, since a node that joins gets only the images of the present bundle.
const STAGES: [(&str, Stage); 6] = [
    ("one", one),
    ("all", all),
    ("swap", swap),
    ("power-cut", power_cut),
    ("join", join),
    ("upgrade", upgrade),
];

fn identity(host: &Host) -> Result<String> {
    Ok(host.shell(&format!("{}{IDENTITY}", shell::TOOLS))?.stdout)
}

impl Site<'_> {
    /// Replaces the DHCP server by one with the present [`Self::leases`].
    fn replace_router(&mut self) -> Result<()> {
        self.router = None;
        self.router = Some(self.lab.router(&self.leases)?);
        Ok(())
    }

    /// Cuts the power of all hosts, and starts the first `count` in 10.SUBNET.0.0/24. Returns when they were switched on.
    fn ship(&mut self, subnet: u8, count: usize) -> Result<Instant> {
        self.hosts.iter().try_for_each(Host::kill)?;
        self.start_in(subnet, count)
    }

    /// The same for hosts that are off.
    fn start_in(&mut self, subnet: u8, count: usize) -> Result<Instant> {
        self.leases =
            self.hosts.iter().map(|host| Ipv4Addr::new(10, subnet, 0, 100 + host.index())).collect();
        self.replace_router()?;
        let begun = Instant::now();
        self.lab.boot_again(self.hosts[..count].iter().map(Host::index)).map(|_| begun)
    }

    /// Waits until the first `count` Nodes are ready at their addresses, which their kubelets must have written.
    fn await_nodes(&self, count: usize) -> Result<()> {
        self.hosts.iter().zip(&self.leases).take(count).try_for_each(|(host, new)| {
            let script =
                format!("k --request-timeout=3s get node {} -o wide | grep ' Ready .* {new} '", host.name());
            shell::until(&self.hosts[0], "the Node has its address", &script)
        })
    }

    fn await_move(&self, what: &str, begun: Instant) -> Result<()> {
        let first = &self.hosts[0];
        self.await_nodes(self.hosts.len())?;
        let nodes = begun.elapsed().as_secs();
        for (host, new) in self.hosts.iter().zip(&self.leases) {
            shell::until(host, "nothing of the change is left", &format!("set -x; new={new}\n{AT_REST}"))?;
        }
        let rest = begun.elapsed().as_secs();
        self.shop.await_service()?;
        let served = begun.elapsed().as_secs();
        eprintln!(
            "MOVE {what}: Nodes ready after {nodes} s, at rest after {rest} s, shop checked after {served} s"
        );
        for (host, new) in self.hosts.iter().zip(&self.leases) {
            let script = format!(
                "set -- $(k -n kube-system get pods -l k8s-app=kube-proxy --field-selector spec.nodeName={} \
                    -o jsonpath='{{.items[0].metadata.name}} {{..podIP}}')
                test $2 = {new}; qb kubectl main -- -n kube-system logs $1 --tail=1",
                host.name()
            );
            shell::until(first, "kube-proxy has the address, and its kubelet answers", &script)?;
        }
        let now = identity(first)?;
        ensure!(now == self.identity, "the cluster was {}, and is {now}", self.identity);
        shell::until(first, "qb finds the cluster healthy", "qb cluster health main >&2")?;
        self.shop.check_one_writer()
    }
}

/// The lease of the last host ends while it runs.
fn one(site: &mut Site<'_>) -> Result<()> {
    let last = site.hosts.len() - 1;
    site.leases[last] = Ipv4Addr::from_bits(site.leases[last].to_bits() + 50);
    site.replace_router()?;
    let begun = Instant::now();
    site.hosts[last].renew_lease()?;
    site.await_move(&format!("one of {}, running", site.hosts.len()), begun)?;
    let is_planned = r#"tr -d ' \n' </var/lib/qb/agent/starts | grep -E '"asked":true[}],[{]"at":[0-9]+,"asked":false[}][]]'"#;
    shell::run(&site.hosts[last], "the agent's restart does not count as a crash", is_planned)
}

fn all(site: &mut Site<'_>) -> Result<()> {
    let begun = site.ship(78, site.hosts.len())?;
    site.await_move(&format!("all {} to another subnet", site.hosts.len()), begun)
}

/// Two running hosts get each other's address.
fn swap(site: &mut Site<'_>) -> Result<()> {
    site.leases.swap(0, 1);
    site.replace_router()?;
    let begun = Instant::now();
    site.hosts[..2].iter().try_for_each(Host::renew_lease)?;
    site.await_move("a swap", begun)
}

/// The power fails half way, and returns in yet another subnet. h3 stays off until the others serve.
fn power_cut(site: &mut Site<'_>) -> Result<()> {
    site.ship(79, 3)?;
    let half_way = "grep -q 10.79.0 /etc/kubernetes/manifests/etcd.yaml; test -e $own/address-change.json";
    shell::until(&site.hosts[0], "the change is under way", half_way)?;
    let begun = site.ship(76, 2)?;
    site.await_nodes(2)?;
    eprintln!("MOVE two of three, after a power cut: Nodes ready after {} s", begun.elapsed().as_secs());
    let begun = Instant::now();
    site.lab.boot_again([3])?;
    site.await_move("the machine that stayed off", begun)
}

/// The new router's range is that of the pods. The alert's remedy is another range and a reboot.
fn clash(site: &mut Site<'_>) -> Result<()> {
    site.ship(244, site.hosts.len())?;
    let named = r#"qb alert list -o json | grep "in the cluster's network 10.244.0.0/16"
        qb cluster show main | grep 'systemctl reboot'; test ! -e $own/address-change.json"#;
    shell::until(&site.hosts[0], "an alert names the clash", named)?;
    site.hosts.iter().try_for_each(Host::power_off)?;
    let begun = site.start_in(75, site.hosts.len())?;
    site.await_move("after a clash with the pod network", begun)
}

/// A node that may not move asks for its old address, as an adopted one does, and the printed command brings the cluster back.
fn held(site: &mut Site<'_>) -> Result<()> {
    let old = site.leases[0];
    shell::run(&site.hosts[0], "changes are held", "touch /etc/qb/hold")?;
    site.leases[0] = Ipv4Addr::from_bits(old.to_bits() + 50);
    site.replace_router()?;
    let host = &site.hosts[0];
    host.renew_lease()?;
    let named = format!(
        r#"ip -4 address show dev eth0 | grep -Fw {}
        qb alert list -o json | grep 'lost its address {old}'
        qb cluster show main -o json | grep -o 'ip address add {old}/[0-9]* dev eth0' >/tmp/remedy"#,
        site.leases[0]
    );
    shell::until(host, "an alert names the lost address", &named)?;
    shell::run(host, "the printed command", "$(head -n 1 /tmp/remedy); rm /etc/qb/hold")?;
    let serves = format!("k --server https://{old}:6443 get --raw /readyz; qb cluster health main >&2");
    shell::until(host, "the cluster is healthy at its old address", &serves)
}

fn join(site: &mut Site<'_>) -> Result<()> {
    let (first, begun) = (&site.hosts[0], Instant::now());
    let detach = "qb cluster detach main h3 --confirm main -y; test $(etcd member list | wc -l) = 2";
    shell::run(first, "h3 leaves", detach)?;
    shell::run(
        first,
        "it joins again",
        "qb cluster attach main --control-plane h3 --ignore HOST-DISK-SLOW -y",
    )?;
    site.identity = identity(first)?;
    site.await_move("none, but a leave and a join", begun)
}

fn upgrade(site: &mut Site<'_>) -> Result<()> {
    let (first, version, begun) = (&site.hosts[0], Version::second()?, Instant::now());
    lifecycle::push_bundle(site.lab, first, version)?;
    let script = format!(
        "qb cluster upgrade main --version {version} --plan >/tmp/plan 2>&1
        if grep -E '(edits|flags) are kept' /tmp/plan; then exit 1; fi
        qb cluster upgrade main --version {version} --timeout 15m -y
        test $(k get nodes | grep -c ' {version}$') = {}",
        site.hosts.len()
    );
    shell::run(first, "an upgrade that finds no manual edits", &script)?;
    site.await_move("none, but an upgrade", begun)
}

fn story(lab: &Lab, hosts: &[Host], stages: &[&(&str, Stage)]) -> Result<()> {
    for host in hosts {
        shell::until(host, "the executor has recorded its link", "test -e $own/own-address.json")?;
        lab.use_dhcp(host)?;
    }
    shell::run(&hosts[0], "data", "k create configmap kept --from-literal=sold=42")?;
    let leases = hosts.iter().map(|host| host.address().parse()).collect::<Result<_, _>>()?;
    let (shop, identity) = (Shop::open(hosts)?, identity(&hosts[0])?);
    let mut site = Site { lab, hosts, shop, leases, router: None, identity };
    let result =
        stages.iter().try_for_each(|(name, stage)| stage(&mut site).with_context(|| format!("stage {name}")));
    result.map_err(|error| {
        let show = |host: &Host| {
            let ran = host.exec(&["sh", "-c", &format!("exec 2>&1; {}{DIAGNOSIS}", shell::TOOLS)]);
            format!("=== {}\n{}", host.name(), ran.map_or_else(|e| format!("{e:#}\n"), |ran| ran.stdout))
        };
        anyhow!("{}\n{error:#}", String::from_iter(hosts.iter().map(show)))
    })
}

#[test]
fn a_single_machine_moves() -> Result<()> {
    let lab = Lab::create("t-move-one")?;
    let [one, all, ..] = &STAGES;
    let hosts = ready::pool(&lab, 1)?;
    let plain = "qb cluster kubeconfig main -o /root/plain.yaml";
    shell::run(&hosts[0], "a kubeconfig with the node's address", plain)?;
    story(&lab, &hosts, &[all, one, &("clash", clash), &("held", held)])?;
    // Without the cached certificate, as an hour later.
    let mended = r#"export KUBECONFIG=/root/plain.yaml; find /root /run -name 'credential-*.json' -delete || true
        if $bin/kubectl --request-timeout=5s get --raw /readyz 2>/tmp/said; then exit 1; fi
        remedy=$(grep -m 1 -o 'qb --site .* --merge' /tmp/said); $remedy
        $bin/kubectl get nodes"#;
    shell::run(&hosts[0], "kubectl names the command that updates its kubeconfig", mended)?;
    shell::run(
        &hosts[0],
        "root's kubeconfig still works",
        "$bin/kubectl --context $($bin/kubectl config get-contexts -o name) get nodes",
    )
}

#[test]
fn three_control_plane_nodes_move() -> Result<()> {
    let stages = qb_tests::stages::chosen(&STAGES)?;
    let lab = Lab::create("t-move-three")?;
    story(&lab, &ready::control_planes(&lab)?, &stages)
}

#[test]
fn a_cluster_of_the_previous_release_moves_with_its_worker() -> Result<()> {
    let Some(release) = qb_tests::releases::previous()? else { return Ok(()) };
    let (lab, packages) = (Lab::create("t-move-old")?, Packages::find()?);
    let hosts = lab.boot(1..=2, &Kind::kubernetes())?;
    up::with_pool(&lab, &hosts, &release.packages)?;
    up::attach_workers(&hosts)?;
    // This tree may still have the release's version.
    for (name, hosts) in [("qb-agent", &hosts[..]), ("qb", &hosts[..1])] {
        let folder = tempfile::tempdir()?;
        let newer = packages.newer(&packages.deb(name)?, "99.0.0-1", folder.path(), "true")?;
        for host in hosts {
            host.push(&newer, "/root/newer.deb")?;
            host.apt_install("/root/newer.deb")?;
        }
    }
    let [_, all, swap, ..] = &STAGES;
    story(&lab, &hosts, &[all, swap])
}
