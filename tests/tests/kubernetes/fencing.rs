//! Fencing on three control plane nodes: what must stop no pod, what must stop it, and `qb node declare-off`. The till runs on
//! h3 when a stage begins. `power` has the loss of each single machine.

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::Packages;
use qb_tests::kubernetes::shop::Shop;
use qb_tests::lab::watchdog::{DEVICE, Watchdogs, wait_protected};
use qb_tests::lab::{Host, Lab};
use qb_tests::stages;

use super::ready;
use super::shell::{TOOLS, comes_back, run, until};

type Stage = (&'static str, fn(&Site<'_>) -> Result<()>);

const STAGES: &[Stage] = &[
    ("volume", volume),
    ("power-off", power_off),
    ("declared", declared),
    ("forced", forced),
    ("outages", outages),
    ("agents", agents),
    ("switch", dead_switch),
    ("off", off),
];

/// Prints the control groups of the running containers of one app on this host.
const RUNNING: &str = r#"running() { for logs in /var/log/pods/checkout_$1-*; do
    grep -sh "pod$(echo "${logs##*_}" | tr - .)" /proc/[0-9]*/cgroup || true; done | sort -u; }"#;
/// A StatefulSet with a volume that the kubelet mounts, and that every node has.
const LEDGER: &str = r#"k apply -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: ledger}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  local: {path: /srv/checkout}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: ledger, namespace: checkout}
spec:
  serviceName: ledger
  selector: {matchLabels: {app: ledger}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
  template:
    metadata: {labels: {app: ledger, qb.io/fence: "on"}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: c, image: "$(image)", command: [busybox, sleep, "86400"], volumeMounts: [{name: data, mountPath: /data}]}]
END
k -n checkout rollout status statefulset/ledger --timeout=120s"#;
/// A webhook without a Service, so that the API refuses every update of a Node.
const WEBHOOK: &str = r#"k apply -f - <<END
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: absent}
webhooks:
  - name: absent.example.com
    clientConfig: {service: {namespace: checkout, name: absent}}
    rules: [{apiGroups: [""], apiVersions: [v1], resources: [nodes], operations: [UPDATE]}]
    failurePolicy: Fail
    sideEffects: None
    admissionReviewVersions: [v1]
END"#;

struct Site<'a> {
    lab: &'a Lab,
    hosts: &'a [Host],
    first: &'a Host,
    third: &'a Host,
    shop: Shop<'a>,
    dogs: Watchdogs,
}

impl Site<'_> {
    fn on_all(&self, script: &str) -> Result<()> {
        self.hosts.iter().try_for_each(|host| host.shell(script).map(drop))
    }

    /// Does `work`, during which the containers of an app on h3 must keep running.
    fn spares(&self, app: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let running = || self.third.shell(&format!("{RUNNING}; running {app}")).map(|ran| ran.stdout);
        let before = running()?;
        work()?;
        let after = running()?;
        ensure!(!before.is_empty() && before == after, "{app} ran as\n{before}and now as\n{after}");
        Ok(())
    }

    /// Waits until the lease of h3 has been extended by so many seconds.
    fn await_renewals(&self, seconds: u64) -> Result<()> {
        let end: u64 = self.third.ok(&["cat", "/run/qb/fence/lease"])?.stdout.trim().parse()?;
        until(
            self.third,
            "the lease is renewed",
            &format!("test $(cat /run/qb/fence/lease) -gt {}", end + seconds),
        )
    }

    fn await_takeover(&self, pod: &str) -> Result<()> {
        let moved = format!("k -n checkout get pod {pod} -o wide | grep ' Running .* h[12] '");
        until(self.first, "the pod runs elsewhere", &moved)?;
        run(
            self.first,
            "h3 is out of service",
            "k get node h3 -o jsonpath={.spec.taints} | grep out-of-service",
        )
    }

    /// Runs the ledger on h3, and waits until it is protected.
    fn add_ledger(&self) -> Result<()> {
        run(self.first, "a pod with a volume", &format!("k cordon h1 h2; {LEDGER}; k uncordon h1 h2"))?;
        let uid = self
            .first
            .shell(&format!("{TOOLS}k -n checkout get pod ledger-0 -o jsonpath={{.metadata.uid}}"))?;
        wait_protected(self.third, &uid.stdout)
    }

    fn remove_ledger(&self) -> Result<()> {
        self.shop.await_return()?;
        run(
            self.first,
            "it is deleted",
            "k -n checkout delete statefulset/ledger pvc/data-ledger-0 pv/ledger",
        )
    }

    fn await_disarmed(&self) -> Result<()> {
        until(self.third, "the watchdog is disarmed", &format!("test $(tail -c 1 {DEVICE}) = V"))
    }

    fn diagnosis(&self) -> String {
        let script = format!(
            "{TOOLS}set +e; hostname; journalctl -u qb-fence -n 40 --no-pager; ls -lA /var/log/pods; cat $own/fence.json
            k --request-timeout=5s get node $(hostname) -o jsonpath='{{.spec.taints}} {{.metadata.annotations}}'
            k --request-timeout=5s -n checkout get pods -o wide; true"
        );
        self.hosts
            .iter()
            .map(|host| host.shell(&script).map_or_else(|e| format!("{e}\n"), |ran| ran.stdout))
            .collect()
    }
}

/// A machine with a mounted volume is reset, and its pods move without any agent or executor.
fn volume(site: &Site<'_>) -> Result<()> {
    site.add_ledger()?;
    site.on_all("systemctl stop qb-agent qb-exec")?;
    site.lab.unplug(3)?;
    site.await_takeover("ledger-0")?;
    ensure!(site.dogs.resets(site.third) == 1, "h3 was not reset before the takeover");
    site.lab.plug(3)?;
    comes_back(site.lab, site.third)?;
    site.on_all("systemctl start qb-exec qb-agent")?;
    site.remove_ledger()
}

/// A machine that is switched off without the API and with a mounted volume goes off, and is not reset. Its shutdown would
/// outlast the watchdog, and no kubelet unmounts the volume.
fn power_off(site: &Site<'_>) -> Result<()> {
    site.add_ledger()?;
    site.third.shell(
        "systemd-run --unit slow -p Before=qb-fence.service -p RemainAfterExit=yes -p 'ExecStop=/bin/sleep 60' true
        systemctl stop qb-agent qb-exec kubelet",
    )?;
    site.lab.unplug(3)?;
    site.third.power_off()?;
    site.await_takeover("ledger-0")?;
    site.lab.plug(3)?;
    comes_back(site.lab, site.third)?;
    site.remove_ledger()
}

/// Without a watchdog the pod keeps running, and moves only on a person's word.
fn declared(site: &Site<'_>) -> Result<()> {
    let declare = "qb node declare-off h3 --confirm h3";
    site.spares("till", || {
        site.third.shell(&format!("systemctl stop qb-fence; test $(tail -c 1 {DEVICE}) = V"))?;
        site.third.shell(&format!("mv {DEVICE} {DEVICE}.gone; systemctl start qb-fence"))?;
        run(site.first, "a running machine is declared off", declare)?;
        until(site.first, "it keeps its pods", "journalctl -u qb-agent | grep 'h3 has answered since'")?;
        until(
            site.first,
            "the watchdog is missed",
            &format!("qb alert list -o json | grep 'there is no {DEVICE}'"),
        )
    })?;
    site.third.kill()?;
    let unprotected = r#"k get node h3 | grep NotReady; k get node h3 -o jsonpath='{.metadata.annotations.qb\.io/fence}' | grep -F '"pods":[]'"#;
    until(site.first, "the lost node has promised nothing", unprotected)?;
    run(
        site.first,
        "the till stays until then",
        &format!("k -n checkout get pod till-0 -o wide | grep ' h3 '; {declare}"),
    )?;
    site.await_takeover("till-0")?;
    site.lab.boot_again([3])?;
    site.third.shell(&format!("mv {DEVICE}.gone {DEVICE}")).map(drop)
}

/// The address of h3 answers while its till is dead, as when another device has got that address.
fn forced(site: &Site<'_>) -> Result<()> {
    let dies = r#"systemctl stop qb-fence qb-agent qb-exec kubelet
        for logs in /var/log/pods/checkout_till-*; do
            grep -sl "pod$(echo "${logs##*_}" | tr - .)" /proc/[0-9]*/cgroup | cut -d/ -f3 | xargs -r kill -9 || true
        done"#;
    site.third.shell(dies)?;
    until(site.first, "Kubernetes misses the node", "k get node h3 | grep NotReady")?;
    let declare = "qb node declare-off h3 --confirm h3";
    run(site.first, "it is declared off", &format!("date +%s >/tmp/declared; {declare}"))?;
    let advice =
        "journalctl -u qb-agent --since @$(cat /tmp/declared) | grep 'h3 has answered since.* add --force'";
    until(site.first, "qb names the flag", advice)?;
    let stays = "k -n checkout get pod till-0 -o wide | grep ' h3 '";
    run(site.first, "the till stays until then", &format!("{stays}; {declare} --force"))?;
    site.await_takeover("till-0")?;
    site.third.kill()?;
    site.lab.boot_again([3]).map(drop)
}

/// Neither qb, nor the API alone, nor the witnesses alone are needed, and the service may crash.
fn outages(site: &Site<'_>) -> Result<()> {
    let witnesses = |verb| {
        site.hosts[..2].iter().try_for_each(|host| host.ok(&["systemctl", verb, "qb-fence"]).map(drop))
    };
    site.spares("till", || {
        site.on_all("systemctl stop qb-agent qb-exec; pkill -STOP -x kube-apiserver")?;
        site.third.shell("systemctl kill --kill-who=main -s KILL qb-fence")?;
        site.await_renewals(25)?;
        site.on_all("pkill -CONT -x kube-apiserver; systemctl start qb-exec qb-agent")?;
        site.shop.await_return()?;
        run(site.first, "a webhook for Nodes is down", WEBHOOK)?;
        witnesses("stop")?;
        site.await_renewals(20)?;
        run(site.first, "it is deleted", "k delete validatingwebhookconfiguration absent")?;
        until(site.third, "the witnesses are missed", "grep 7445/udp /run/qb/fence/problem")?;
        witnesses("start")
    })
}

/// Agents and executors are frozen for longer than a takeover would take, and then one machine's are upgraded.
fn agents(site: &Site<'_>) -> Result<()> {
    let (packages, folder) = (Packages::find()?, tempfile::tempdir()?);
    let newer = packages.newer(&packages.deb("qb-agent")?, "99.0.0-1", folder.path(), "true")?;
    site.spares("till", || {
        site.on_all("systemctl kill -s STOP qb-agent qb-exec")?;
        site.await_renewals(45)?;
        site.on_all("systemctl kill -s CONT qb-agent qb-exec || true")?;
        site.third.push(&newer, "/root/newer.deb")?;
        site.third.apt_install("/root/newer.deb")?;
        site.await_renewals(20)
    })
}

/// Only the pod that opted in stops, and its kubelet cannot start it again until the switch is back.
fn dead_switch(site: &Site<'_>) -> Result<()> {
    site.spares("customer", || {
        (1..=3).try_for_each(|host| site.lab.unplug(host))?;
        let refused = "journalctl -u kubelet --since -20s | grep 'checkout_till-0.*not a directory'";
        until(site.third, "the kubelet tries in vain", refused)?;
        run(site.third, "the till is stopped", &format!("{RUNNING}; test -z \"$(running till)\""))?;
        (1..=3).try_for_each(|host| site.lab.plug(host))?;
        site.shop.await_return()
    })
}

fn off(site: &Site<'_>) -> Result<()> {
    site.spares("till", || {
        run(site.first, "the option is off", "qb cluster set main fencing=off -y")?;
        site.await_disarmed()?;
        let gone = r#"test -z "$(pgrep -x qb-fence; find /etc/systemd /run/qb /var/lib/qb/exec -maxdepth 3 -name '*fence*')""#;
        site.hosts.iter().try_for_each(|host| until(host, "the service is removed", gone))?;
        run(site.first, "no record is left", "k get nodes -o json >/tmp/nodes; ! grep qb.io/fence /tmp/nodes")
    })
}

#[test]
fn pods_that_opt_in_never_run_twice() -> Result<()> {
    let chosen = stages::chosen(STAGES)?;
    ready::on_control_planes("t-fencing", |lab, hosts| {
        let (dogs, shop) = (Watchdogs::install(hosts)?, Shop::open(hosts)?);
        let site = Site { lab, hosts, first: &hosts[0], third: &hosts[2], shop, dogs };
        let resets = || hosts.iter().map(|host| site.dogs.resets(host)).sum::<usize>();
        for (name, stage) in chosen {
            let whole = || {
                let expected = resets() + usize::from(*name == "volume");
                run(site.first, name, "qb cluster set main fencing=on -y")?;
                site.shop.bring("till", site.third)?;
                site.shop.await_fencing(site.third)?;
                stage(&site)?;
                site.shop.await_return()?;
                ensure!(resets() == expected, "{} resets instead of {expected}", resets());
                site.shop.check_one_writer()
            };
            whole().with_context(|| format!("{}\nstage {name}", site.diagnosis()))?;
        }
        Ok(())
    })
}
