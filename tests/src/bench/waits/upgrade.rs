//! The upgrade of three control plane nodes and two workers, by qb and by a script of kubeadm (`upgrade.sh`).
//!
//! Both do the same work under the same load: a backup, images, drains, a patch release of etcd, and a new container runtime.
//! The script has its files on each host already, while qb's bundle is only on the first one.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, anyhow};
use serde_json::json;

use super::site::{BUNDLES, Site, run, until};
use crate::bench::kubernetes::print_steps;
use crate::bench::{ms, print, spread};
use crate::kubernetes::load::{SHOP, await_service, during};
use crate::kubernetes::{Version, ensure_folder};
use crate::lab::Host;

const CONTROL_PLANES: usize = 3;
const SCRIPT: &str = include_str!("upgrade.sh");
/// Where the script finds the new version. It is on a disk, unlike the root of a host.
const NEW: &str = "/var/lib/qb/bench-upgrade";
/// Beginnings of the names of the images that workers do not need.
const CONTROL_IMAGES: [&str; 4] = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];
/// Reads this host's Node through its balancer four times a second, and notes each status.
const START_CLIENT: &str = r#"cat >/root/client.sh <<'END'
while sleep 0.25; do
    curl -s -m 5 -o /dev/null -w '%{http_code}\n' --cacert /etc/kubernetes/pki/ca.crt \
        --cert /var/lib/kubelet/pki/kubelet-client-current.pem https://127.0.0.1:6444/api/v1/nodes/$(hostname)
done >/root/client.log
END
systemd-run --quiet --collect --unit=bench-client sh /root/client.sh"#;
const STOP_CLIENT: &str = "systemctl stop bench-client; cat /root/client.log";

/// The median of qb's upgrades in this run.
static BY_QB: OnceLock<Duration> = OnceLock::new();

fn median(mut times: Vec<Duration>) -> Result<Duration> {
    times.sort_unstable();
    times.get(times.len() / 2).copied().context("no round was measured")
}

/// Measures qb's upgrade, from its order.
pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    let order = format!("qb cluster upgrade main --version {} -y 2>&1", Version::second()?);
    let mut times = Vec::new();
    for round in 0..rounds {
        prepare(site)?;
        run(site.first(), &format!("qb bundle push {}", BUNDLES[1]))?;
        let since = SystemTime::now();
        // What it prints has the times of the drains, and of the waits between nodes.
        times.push(under_load(site, "upgrade_qb", || {
            run(site.first(), &order).map(|said| eprint!("{said}"))
        })?);
        if round == 0 {
            print_steps("upgrade_step", &site.hosts, since)?;
        }
    }
    spread("upgrade_qb", &times)?;
    let median = median(times)?;
    BY_QB.get_or_init(|| median);
    Ok(())
}

/// Measures the script, and compares it with qb if that was measured before.
pub(super) fn measure_script(site: &Site, rounds: u32) -> Result<()> {
    let (mut times, mut without_etcd) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        prepare(site)?;
        bring_files(site)?;
        let mut etcd = Duration::ZERO;
        let time = on_all(site, "systemctl stop qb-agent qb-exec")
            .and_then(|()| under_load(site, "upgrade_script", || by_script(site, &mut etcd)));
        // qb does not know of this upgrade, so the cluster is of no further use.
        on_all(site, "return_to_qb")?;
        until(site.first(), "the site has a leader", "qb cluster delete main --plan")?;
        site.without_cluster()?;
        let time = time?;
        times.push(time);
        without_etcd.push(time.saturating_sub(etcd));
    }
    spread("upgrade_script", &times)?;
    spread("upgrade_script_without_etcd", &without_etcd)?;
    let Some(by_qb) = BY_QB.get() else { return Ok(()) };
    let ratio = |times| median(times).map(|script| (by_qb.div_duration_f64(script) * 100.0).round() / 100.0);
    print("upgrade", &json!({ "ratio": ratio(times)?, "ratio_without_etcd": ratio(without_etcd)? }))
}

fn prepare(site: &Site) -> Result<()> {
    site.with_cluster(CONTROL_PLANES, site.hosts.len() - CONTROL_PLANES)?;
    if run(site.first(), "k get deployment web").is_err() {
        run(site.first(), SHOP)?;
    }
    await_service(&site.lab, site.first())
}

/// Times `work`, and prints how many requests failed meanwhile: to a Service, and to the API on each control plane node.
fn under_load(site: &Site, figure: &str, work: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let control = &site.hosts[..CONTROL_PLANES];
    control.iter().try_for_each(|host| run(host, START_CLIENT).map(drop))?;
    let begun = Instant::now();
    let service = during(&site.lab, site.first(), figure, work);
    let time = begun.elapsed();
    let statuses = control.iter().map(|host| run(host, STOP_CLIENT)).collect::<Result<String>>()?;
    let failed = statuses.lines().filter(|status| *status != "200").count();
    let requests =
        json!({ "api": statuses.lines().count(), "api_failed": failed, "service_failed": service?.len() });
    print(&format!("{figure}_requests"), &requests)?;
    Ok(time)
}

fn bring_files(site: &Site) -> Result<()> {
    let from = ensure_folder(&site.lab, Version::second()?)?;
    for folder in ["bin", "images"] {
        for file in std::fs::read_dir(from.join(folder))? {
            let file = file?;
            let name = file.file_name().to_string_lossy().into_owned();
            let is_for_control =
                folder == "images" && CONTROL_IMAGES.iter().any(|part| name.starts_with(part));
            for host in &site.hosts[..if is_for_control { CONTROL_PLANES } else { site.hosts.len() }] {
                host.push(&file.path(), &format!("{NEW}/{folder}/{name}"))?;
            }
        }
    }
    run(site.first(), "sync").map(drop)
}

/// Runs commands that may call the functions of [`SCRIPT`].
fn script(host: &Host, commands: &str) -> Result<()> {
    let (version, address) = (Version::second()?, host.address());
    run(host, &format!("version={version} address={address} new={NEW}\n{SCRIPT}\n{commands}")).map(drop)
}

/// The same on all hosts, side by side.
fn on_all(site: &Site, commands: &str) -> Result<()> {
    std::thread::scope(|scope| {
        let all: Vec<_> = site.hosts.iter().map(|host| scope.spawn(move || script(host, commands))).collect();
        all.into_iter().try_for_each(|one| one.join().map_err(|_| anyhow!("a thread panicked"))?)
    })
}

/// Upgrades all nodes, and adds the time that the patch release of etcd takes to `etcd`.
fn by_script(site: &Site, etcd: &mut Duration) -> Result<()> {
    on_all(site, "import_images")?;
    script(site.first(), r#"etcd snapshot save "$new/backup.db""#)?;
    for (at, host) in site.hosts.iter().enumerate() {
        let (name, begun) = (host.name(), Instant::now());
        script(host, if at == 0 { r#"upgrade apply "$version" --yes"# } else { "upgrade node" })?;
        let kubeadm = begun.elapsed();
        if at < CONTROL_PLANES {
            script(host, "patch_etcd")?;
        }
        let patched = begun.elapsed();
        *etcd += patched - kubeadm;
        script(
            site.first(),
            &format!("await k drain {name} --ignore-daemonsets --delete-emptydir-data --force"),
        )?;
        let drained = begun.elapsed();
        script(host, "restart_node")?;
        script(site.first(), &format!("finish {name}"))?;
        let times = json!({ "host": name, "kubeadm_ms": ms(kubeadm), "etcd_ms": ms(patched - kubeadm),
            "drain_ms": ms(drained - patched), "restart_ms": ms(begun.elapsed() - drained) });
        print("script_node", &times)?;
    }
    Ok(())
}
