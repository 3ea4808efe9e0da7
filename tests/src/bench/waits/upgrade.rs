//! The upgrade of three control plane nodes and two workers, by qb and by a script of kubeadm (`upgrade.sh`).
//!
//! Both clocks start when each host has the new files unpacked. Both sides then take a backup, import images, drain, run
//! kubeadm and replace the container runtime, under the same load. Only qb also takes a patch release of etcd.
//!
//! Each side runs once, whatever the number of rounds: a site does not unpack a bundle ahead that it has used before.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, anyhow};
use serde_json::json;

use super::site::{BUNDLES, Site, run, until};
use crate::bench::kubernetes::print_steps;
use crate::bench::script::ratio;
use crate::bench::{ms, print, spread};
use crate::kubernetes::load::{SHOP, await_service, during};
use crate::kubernetes::{Version, ensure_folder};
use crate::lab::Host;
use crate::wait::eventually;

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

/// Succeeds if the executor has unpacked another bundle than the one that runs.
const IS_UNPACKED: &str = r#"ls /var/lib/qb/exec/ahead | grep -Ex 'sha256-[0-9a-f]{64}' |
    grep -vqxF "$(basename "$(readlink $own/current)")""#;
/// How long that is waited for.
const UNPACK_LIMIT: Duration = Duration::from_secs(180);
const UNPACK_PAUSE: Duration = Duration::from_secs(1);

/// The time of qb's upgrade in this run, and how long its hosts took to get and unpack the bundle.
static BY_QB: OnceLock<(Duration, Duration)> = OnceLock::new();

/// Measures qb's upgrade, from its order.
pub(super) fn measure(site: &Site, _rounds: u32) -> Result<()> {
    let order = format!("timeout 600 qb cluster upgrade main --version {} -y 2>&1", Version::second()?);
    phase("make the cluster", || prepare(site))?;
    phase("push the bundle", || run(site.first(), &format!("qb bundle push {}", BUNDLES[1])).map(drop))?;
    let distribution = phase("qb distributes the bundle", || await_unpacked(site))?;
    let since = SystemTime::now();
    // What it prints has the times of the drains, and of the waits between nodes.
    let time = under_load(site, "upgrade_qb", || run(site.first(), &order).map(|said| eprint!("{said}")))?;
    print_steps("upgrade_step", &site.hosts, since)?;
    BY_QB.get_or_init(|| (time, distribution));
    spread("upgrade_qb", &[time])
}

/// Measures the script, and compares it with qb if that was measured before.
pub(super) fn measure_script(site: &Site, _rounds: u32) -> Result<()> {
    phase("make the cluster", || prepare(site))?;
    let measured = time_script(site).and_then(print_comparison);
    // qb does not know of this upgrade, so the cluster is of no further use.
    let deleted = phase("delete the cluster", || {
        on_all(site, r#"rm -rf "$new"; return_to_qb"#)?;
        until(site.first(), "the site has a leader", "qb cluster delete main --plan")?;
        site.without_cluster()
    });
    measured.and(deleted.map(drop))
}

fn time_script(site: &Site) -> Result<Duration> {
    phase("bring the script's files", || {
        on_all(site, "systemctl stop qb-agent qb-exec")?;
        bring_files(site)?;
        on_all(site, "link_programs")?;
        script(site.first(), "annotate; sync")?;
        await_service(&site.lab, site.first())
    })?;
    under_load(site, "upgrade_script", || by_script(site))
}

fn print_comparison(by_script: Duration) -> Result<()> {
    spread("upgrade_script", &[by_script])?;
    let Some(&(by_qb, distribution)) = BY_QB.get() else { return Ok(()) };
    let of = |time| ratio(&[time], &[by_script]);
    print("upgrade", &json!({ "ratio": of(by_qb), "ratio_if_only_qb_distributes": of(by_qb + distribution) }))
}

/// Says what begins, and prints how long it took.
fn phase(what: &str, work: impl FnOnce() -> Result<()>) -> Result<Duration> {
    eprintln!("upgrade: {what} ...");
    let begun = Instant::now();
    work()?;
    let time = begun.elapsed();
    print("upgrade_phase", &json!({ "what": what, "ms": ms(time) }))?;
    Ok(time)
}

fn prepare(site: &Site) -> Result<()> {
    // The script would drop the flags of options, and they shorten the restarts of API servers.
    let has_options = "grep -qE 'pki/qb/|shutdown-watch' /etc/kubernetes/manifests/kube-apiserver.yaml";
    if run(site.first(), has_options).is_ok() {
        site.without_cluster()?;
    }
    site.with_cluster(CONTROL_PLANES, site.hosts.len() - CONTROL_PLANES)?;
    if run(site.first(), "k get deployment web").is_err() {
        run(site.first(), SHOP)?;
    }
    site.await_spread()?;
    await_service(&site.lab, site.first())
}

/// Waits until all hosts have unpacked the pushed bundle. If they do not, that is printed, and the upgrade has that work, too.
fn await_unpacked(site: &Site) -> Result<()> {
    let check = || {
        let checked = site.hosts.iter().try_for_each(|host| run(host, IS_UNPACKED).map(drop));
        checked.inspect_err(|_| std::thread::sleep(UNPACK_PAUSE))
    };
    let is_unpacked = eventually(UNPACK_LIMIT, "all hosts have unpacked the bundle", check).is_ok();
    print("upgrade_files", &json!({ "unpacked_before_the_order": is_unpacked }))
}

/// Times `work`, and prints how many requests failed meanwhile: to a Service, and to the API on each control plane node.
fn under_load(site: &Site, figure: &str, work: impl FnOnce() -> Result<()>) -> Result<Duration> {
    eprintln!("upgrade: the clock of {figure} starts");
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
    Ok(())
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

/// Upgrades all nodes, one at a time, as qb does.
fn by_script(site: &Site) -> Result<()> {
    let step = |host: &Host, commands: &str| {
        phase(&format!("{}: {commands}", host.name()), || script(host, commands)).map(drop)
    };
    phase("all hosts: import_images", || on_all(site, "import_images"))?;
    step(site.first(), "back_up")?;
    for (at, host) in site.hosts.iter().enumerate() {
        step(host, if at == 0 { "upgrade apply $version --yes" } else { "upgrade node" })?;
        step(site.first(), &format!("drain {}", host.name()))?;
        step(host, "restart_node")?;
        step(site.first(), &format!("finish {}", host.name()))?;
    }
    Ok(())
}
