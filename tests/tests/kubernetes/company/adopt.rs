//! A cluster of plain kubeadm is adopted under load, backed up, upgraded by qb, released, and upgraded by kubeadm.
//!
//! `QB_HOSTS` sets the number of nodes, for a figure, and `QB_CONTROL_PLANES` how many of them have a control plane.
//! `QB_STAGES` chooses among [`STAGES`], which go on from each other with `QB_LAB_REUSE=t-adopt`.

mod kubespray;

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::fleet::{ENTER, Packages};
use qb_tests::kubernetes::load::{SHOP, await_service, during};
use qb_tests::kubernetes::{Version, ensure_folder};
use qb_tests::lab::{Host, Kind, Lab};

use crate::shell::{self, TOOLS};
use crate::up;

/// A stage, which returns the requests that failed during it.
type Stage = fn(&Story<'_>) -> Result<Vec<String>>;

const STAGES: [(&str, Stage); 9] = [
    ("make", |story| story.make().map(|()| Vec::new())),
    ("site", |story| story.site().map(|()| Vec::new())),
    ("plan", |story| story.unchanged("plans", || story.plan())),
    ("adopt", |story| story.adopt()),
    ("watch", |story| story.unchanged("watching", || story.watch())),
    ("manage", |story| story.unchanged("management", || story.manage())),
    ("upgrade", |story| story.upgrade()),
    ("release", |story| story.unchanged("release", || story.release())),
    ("kubeadm", |story| story.upgrade_by_kubeadm()),
];
/// Time limit of what needs no restart.
const SOON: Duration = Duration::from_secs(180);

struct Story<'a> {
    lab: &'a Lab,
    hosts: Vec<Host>,
    control_planes: u8,
}

/// Runs a script with the functions of `adopt.sh`.
fn run(host: &Host, what: &str, script: &str) -> Result<()> {
    shell::run(host, what, &format!("set +x; . /root/adopt.sh; set -x\n{script}"))
}

fn output(host: &Host, script: &str) -> Result<String> {
    Ok(host.shell(&format!("{TOOLS}. /root/adopt.sh\n{script}"))?.stdout)
}

fn until(host: &Host, what: &str, script: &str) -> Result<()> {
    let check = |host: &Host| output(host, script);
    host.eventually(SOON, what, check).map(drop)
}

/// The lines that only one of two texts has.
fn differences(before: &str, after: &str) -> Vec<String> {
    let only = |sign: char, one: &str, other: &str| {
        let lines = one.lines().filter(|line| other.lines().all(|known| known != *line));
        Vec::from_iter(lines.map(|line| format!("{sign} {line}")))
    };
    [only('-', before, after), only('+', after, before)].concat()
}

/// What qb upgrades to: the first release of the minor version that kubeadm ends at.
fn middle() -> Result<Version> {
    format!("{}.0", Version::second()?.to_string().rsplit_once('.').context("no patch")?.0).parse()
}

impl Story<'_> {
    fn first(&self) -> &Host {
        &self.hosts[0]
    }

    fn last(&self) -> &Host {
        &self.hosts[self.hosts.len() - 1]
    }

    fn names(&self) -> String {
        Vec::from_iter(self.hosts.iter().map(Host::name)).join(" ")
    }

    /// Gives each host `adopt.sh`. The `layout` is `kubeadm` or `kubespray`.
    fn write_functions(&self, layout: &str) -> Result<()> {
        // Only control plane nodes have other names than their hosts: kubeadm 1.34.0 cannot upgrade such a worker.
        let script = format!("layout={layout} worker=h{}\n{}", self.hosts.len(), include_str!("adopt.sh"));
        self.hosts.iter().try_for_each(|host| host.write_file("/root/adopt.sh", script.as_bytes(), 0o644))
    }

    fn of_all(&self, script: &str) -> Result<String> {
        self.hosts.iter().map(|host| output(host, script)).collect()
    }

    /// Copies the programs and images of a version to `/root/new`.
    fn bring(&self, host: &Host, version: Version) -> Result<()> {
        let folder = ensure_folder(self.lab, version)?;
        host.shell("rm -rf /root/new")?;
        host.push_folder(&folder, "/root/new")
    }

    fn push_bundle(&self, version: Version) -> Result<()> {
        if output(self.first(), "qb bundle list")?.contains(version.to_string().trim_start_matches('v')) {
            return Ok(());
        }
        self.bring(self.first(), version)?;
        let script = format!(
            "qb bundle build --driver kubeadm --version {version} --from /root/new -o /root/k8s.qbb
            qb bundle push /root/k8s.qbb; rm -r /root/new /root/k8s.qbb"
        );
        run(self.first(), "a bundle", &script)
    }

    /// Does `work` under load. Its failures include whatever `state` prints otherwise afterwards on any host.
    fn keeping(&self, state: &str, what: &str, work: impl FnOnce() -> Result<()>) -> Result<Vec<String>> {
        await_service(self.lab, self.first())?;
        let before = self.of_all(state)?;
        let mut failed = during(self.lab, self.first(), what, work)?;
        failed.extend(differences(&before, &self.of_all(state)?));
        Ok(failed)
    }

    /// The same for work that may restart nothing, and change no file of the nodes.
    fn unchanged(&self, what: &str, work: impl FnOnce() -> Result<()>) -> Result<Vec<String>> {
        until(
            self.first(),
            "all pods run",
            "k get pods -A --no-headers >/tmp/pods; ! grep -v ' 1/1 ' /tmp/pods",
        )?;
        self.keeping("running; theirs", what, work)
    }

    fn make(&self) -> Result<()> {
        let (first, addresses) = (self.first(), Vec::from_iter(self.hosts.iter().map(Host::address)));
        for host in &self.hosts {
            self.bring(host, Version::first()?)?;
            run(host, "a machine with kubeadm", &format!("set_up_machine {}", addresses.join(" ")))?;
        }
        let key = output(first, "kubeadm certs certificate-key | tee /root/certificate-key")?;
        let endpoint = if self.control_planes > 1 { first.address() } else { String::new() };
        run(first, "kubeadm init", &format!("init {} '{endpoint}'", first.address()))?;
        let join = output(first, "kubeadm token create --print-join-command")?;
        for host in &self.hosts[1..] {
            let mut script = format!("{} $IGNORED >&2", join.trim());
            if host.index() <= self.control_planes {
                script += &format!(" --control-plane --apiserver-advertise-address {}", host.address());
                script += &format!(" --certificate-key {} --node-name node-$n.example", key.trim());
            }
            run(host, "kubeadm join", &script)?;
        }
        until(first, "the nodes are ready", &format!("all_run {} && has_its_flags", Version::first()?))?;
        run(first, "a Service", SHOP)
    }

    fn site(&self) -> Result<()> {
        let (first, packages) = (self.first(), Packages::find()?);
        up::install(first, &packages, &["qb"])?;
        let create = format!(
            "qb site create lab --admin ada --no-passphrase --enroll /root/site.json --seed {0}:7444 \
                --add-door https://{0}:8443",
            first.address()
        );
        run(first, "a site", &create)?;
        for host in &self.hosts {
            host.write_file("/etc/qb/site.enroll.json", &first.read_file("/root/site.json")?, 0o644)?;
            up::install(host, &packages, &["qb-agent"])?;
        }
        let script = format!(
            "qb node authorize --waiting --yes || true; test $(qb node list --where state:pool -o name | wc -l) = {}",
            self.hosts.len()
        );
        until(first, "all machines are in the pool", &script)?;
        run(first, "a publisher", r#"qb bundle trust lab "$(qb key export-public lab-publisher)" --yes"#)?;
        self.push_bundle(Version::first()?)?;
        until(first, "the site is ready", &format!("qb cluster adopt main {} --plan", self.names()))
    }

    fn plan(&self) -> Result<()> {
        let (all, last) = (self.names(), self.last().name());
        let script = format!(
            "fails 3 'none of these machines is a control plane node' qb cluster adopt main {last} --yes
            mv /etc/kubernetes/pki/ca.key /root/
            fails 3 'external certificate authority' qb cluster adopt main {all} --yes
            mv /root/ca.key /etc/kubernetes/pki/
            qb cluster adopt main {all} --plan | tee /tmp/plan
            grep -q 'pod network  *stays: 10-own.conflist' /tmp/plan
            grep -q 'flags of kube-apiserver  *kept: audit-log-path, event-ttl' /tmp/plan
            grep -q 'h1  *pool > watched, renamed node-1.example' /tmp/plan
            test ! -e /var/lib/qb/exec/clusters/main"
        );
        run(self.first(), "refusals and a plan", &script)
    }

    fn adopt(&self) -> Result<Vec<String>> {
        let (first, count) = (self.first(), self.hosts.len());
        let before = output(first, "objects")?;
        let mut failed = self.unchanged(&format!("adoption of {count} nodes"), || {
            // A worker can follow later.
            if count == 2 {
                run(first, "the control plane is adopted", "qb cluster adopt main h1 --yes")?;
            }
            let names = if count == 2 { "h2".to_owned() } else { self.names() };
            run(first, "the nodes are adopted", &format!("qb cluster adopt main {names} --yes"))
        })?;
        failed.extend(self.unchanged("the first backup", || {
            until(
                first,
                "it is healthy",
                &format!("qb cluster health main | grep '{count} of {count} nodes ready'"),
            )?;
            until(first, "a backup is taken unasked and copied", "qb backup list main -o name | grep .")
        })?);
        let is_planned = |line: &String| line.starts_with("+ clusterrole") && line.contains("/qb");
        failed.extend(
            differences(&before, &output(first, "objects")?).into_iter().filter(|line| !is_planned(line)),
        );
        Ok(failed)
    }

    fn watch(&self) -> Result<()> {
        let script = "qb cluster adopt main node-1.example $worker --yes
            qb cluster show main | tee /tmp/shown; grep -q 'adopted: watched' /tmp/shown
            qb kubectl main -- get nodes | grep $worker; qb cluster backup main --yes
            qb site export -o /root/site.yaml; grep 'adopted: watched' /root/site.yaml; qb apply -f /root/site.yaml --plan
            fails 3 'qb cluster release main' qb cluster delete main --confirm main
            fails 3 'qb cluster release main' qb cluster detach main $worker --yes
            fails 3 'its own tools' qb cluster set main kubelet.maxPods=50 --yes
            fails 3 'qb cluster manage main' qb node drain $worker --yes";
        run(self.first(), "what works, and what is refused", script)?;
        let script =
            "qb alert list >/tmp/alerts && ! grep -v resolved /tmp/alerts | grep -e main -e kubernetes";
        until(self.first(), "no alert is about the cluster", script)?;
        run(self.last(), "the package stays", "fails 1 'qb cluster release main' dpkg --remove qb-agent")
    }

    fn manage(&self) -> Result<()> {
        run(
            self.first(),
            "apt must hold the kubelet",
            "fails 3 'apt-mark hold' qb cluster manage main --yes",
        )?;
        self.of_all("echo kubelet hold | dpkg --set-selections")?;
        let script = "qb cluster manage main node-1.example --yes
            fails 3 'qb cluster manage main' qb node drain $worker --yes
            sed -i 's/adopted: watched/adopted: managed/' /root/site.yaml; qb apply -f /root/site.yaml --yes
            qb cluster show main | grep 'adopted: backed up, upgraded'";
        run(self.first(), "node by node", script)
    }

    fn upgrade(&self) -> Result<Vec<String>> {
        let (first, last, version) = (self.first(), self.last(), middle()?);
        self.push_bundle(version)?;
        let order = format!("qb cluster upgrade main --version {version} --yes");
        self.keeping("theirs", "upgrade by qb", || {
            run(last, "only the old kubelet starts", "refuse_new_kubelets")?;
            run(
                first,
                "the last worker is rolled back",
                &format!("fails 1 'was rolled back' {order}; grep 'replace kubelet' /tmp/said"),
            )?;
            let script = format!(
                "kubeadm version | grep -F {}; rm -r $FAULT; systemctl daemon-reload",
                Version::first()?
            );
            run(last, "it has its old programs", &script)?;
            run(first, "the upgrade continues", &order)?;
            until(first, "its flags are kept", &format!("all_run {version} && has_its_flags"))?;
            let script = "qb node drain $worker --yes; k get node $worker | grep SchedulingDisabled
                qb node uncordon $worker --yes; k rollout status deployment/web --timeout=200s";
            run(first, "maintenance", script)
        })
    }

    fn release(&self) -> Result<()> {
        let script =
            "qb cluster release main --confirm main >/tmp/said 2>&1 || { cat /tmp/said >&2; exit 1; }
            ! grep 'upgrade started' /tmp/said || exit 1
            objects >/tmp/objects; ! grep -w qb /tmp/objects || exit 1";
        run(self.first(), "the cluster is released", script)?;
        let script = "test ! -e /var/lib/qb/exec/clusters/main; dpkg --purge qb qb-agent >&2";
        self.hosts.iter().try_for_each(|host| run(host, "qb is purged", script))
    }

    fn upgrade_by_kubeadm(&self) -> Result<Vec<String>> {
        let version = Version::second()?;
        for host in &self.hosts {
            self.bring(host, version)?;
            run(host, "new images", "import_images")?;
        }
        await_service(self.lab, self.first())?;
        during(self.lab, self.first(), "upgrade by kubeadm", || {
            for host in &self.hosts {
                let verb = match host.index() {
                    1 => format!(
                        "apply {version} --yes --etcd-upgrade=false $IGNORED,CoreDNSMigration,CoreDNSUnsupportedPlugins"
                    ),
                    _ => "node $IGNORED".to_owned(),
                };
                until(self.first(), "the API answers", "k get --raw /readyz")?;
                run(
                    host,
                    "kubeadm upgrade",
                    &format!("mv /root/new/bin/kubeadm /usr/bin/; kubeadm upgrade {verb} >&2"),
                )?;
            }
            for host in self.hosts.iter().rev() {
                // As kubeadm's manual says: a kubelet that restarts reports its pods as unready for a moment.
                let is_control_plane = host.index() <= self.control_planes;
                let node =
                    if is_control_plane { format!("node-{}.example", host.index()) } else { host.name() };
                let drain =
                    format!("k drain {node} --ignore-daemonsets --delete-emptydir-data --timeout=300s");
                run(self.first(), "drain", &drain)?;
                run(host, "a new kubelet", "mv /root/new/bin/kubelet /usr/bin/; systemctl restart kubelet")?;
                let is_new = format!("k get node {node} --no-headers | grep ' Ready,.* {version}$'");
                until(self.first(), "the node has the new kubelet", &is_new)?;
                let uncordon = format!("k uncordon {node}; k rollout status deployment/web --timeout=200s");
                run(self.first(), "uncordon", &uncordon)?;
            }
            until(self.first(), "all nodes are new", &format!("all_run {version}"))
        })
    }

    fn explain(&self) -> String {
        let script =
            "journalctl --no-pager -n 12 -u kubelet | cut -c-350; test ! -e /etc/kubernetes/admin.conf ||
            kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes,pods -A -o wide";
        let of =
            |host: &Host| host.exec_within(ENTER, &["sh", "-c", script]).map(|ran| ran.stdout + &ran.stderr);
        let hosts =
            self.hosts.iter().map(|host| format!("--- {}\n{}", host.name(), of(host).unwrap_or_default()));
        hosts.chain([self.lab.journals(30)]).collect()
    }
}

#[test]
fn a_cluster_of_kubeadm_is_adopted_and_released() -> Result<()> {
    let number = |name: &str, usual: u8| std::env::var(name).map_or(Ok(usual), |text| text.parse());
    let (count, control_planes) = (number("QB_HOSTS", 2)?, number("QB_CONTROL_PLANES", 1)?);
    ensure!((1..count).contains(&control_planes), "QB_HOSTS must be more than QB_CONTROL_PLANES");
    let kept = std::env::var("QB_LAB_REUSE").ok();
    let lab = kept.as_deref().map_or_else(|| Lab::create("t-adopt"), Lab::open)?;
    let hosts = if kept.is_some() { lab.hosts() } else { lab.boot(1..=count, &Kind::kubernetes())? };
    let story = Story { lab: &lab, hosts, control_planes };
    story.write_functions("kubeadm")?;
    let mut failed = Vec::new();
    for (name, stage) in qb_tests::stages::chosen(&STAGES)? {
        let found = stage(&story).map_err(|e| anyhow!("{}\n{name}: {e:#}\n{failed:#?}", story.explain()))?;
        failed.extend(found.into_iter().map(|line| format!("{name}: {line}")));
    }
    ensure!(failed.is_empty(), "these requests failed, or these lines changed: {failed:#?}");
    Ok(())
}
