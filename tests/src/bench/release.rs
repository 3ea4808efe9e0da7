//! What a release of Kubernetes costs from its publishers to the first pod: `qb bundle build` beside `curl` and `skopeo`
//! for the same files, and `qb up` beside plain `kubeadm init` and the whole script around it. The mirror is on the
//! laboratory's segment.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::kubernetes::{print_steps, steps};
use super::script::{self, ratio};
use super::{print, spread};
use crate::binaries::Binaries;
use crate::fleet::{ENTER, Packages};
use crate::kubernetes::{Mirror, TOOLS, Version};
use crate::lab::{Host, Kind, Lab};

/// The host.
const HOST: u8 = 1;
/// The bundle that is built there.
const BUNDLE: &str = "/root/release.qbb";
/// Fails unless a pod of the DNS is ready.
const RUNS_A_POD: &str = "k -n kube-system get pods -l k8s-app=kube-dns --no-headers | grep ' 1/1 '";

/// Measures so many runs of each.
///
/// # Errors
/// There are no packages, or this machine cannot have a laboratory.
pub fn run(rounds: u32) -> Result<()> {
    let lab = Lab::create("bench-release")?;
    let hosts = lab.boot(HOST..=HOST, &Kind::kubernetes())?;
    let measured = measure(&lab, &hosts[0], rounds);
    let journals = if measured.is_err() { lab.journals(30) } else { String::new() };
    lab.destroy()?;
    measured.map_err(|e| anyhow::anyhow!("{journals}\n{e:#}"))
}

fn measure(lab: &Lab, host: &Host, rounds: u32) -> Result<()> {
    let packages = Packages::find()?;
    let mirror = Mirror::of(lab, Version::first()?)?;
    let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
    let (by_qb, by_others) = downloads(lab, &mirror, dir.path(), rounds)?;
    spread("bundle_build", &by_qb)?;
    spread("curl_and_skopeo", &by_others)?;
    print("bundle_build_ratio", &json!({ "ratio": ratio(&by_qb, &by_others) }))?;

    let hosts = std::slice::from_ref(host);
    let (mut ups, mut own_inits, mut inits, mut scripts) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for round in 1..=rounds {
        renew(lab, host)?;
        for name in ["qb-agent", "qb"] {
            host.push(&packages.deb(name)?, &format!("/root/{name}.deb"))?;
            host.apt_install(&format!("/root/{name}.deb"))?;
        }
        host.push(&dir.path().join("release.qbb"), BUNDLE)?;
        shell(host, "sync")?;
        let since = SystemTime::now();
        ups.push(shell(host, &format!("qb up --bundle {BUNDLE} --yes\n{TOOLS}{RUNS_A_POD}"))?);
        if round == rounds {
            print_steps("up_step", hosts, since)?;
        }
        let all = steps(host)?;
        let init = all.iter().find(|step| step.title.contains("create the cluster "));
        own_inits.push(Duration::from_millis(init.context("no step of kubeadm init")?.ms));

        renew(lab, host)?;
        script::supply(lab, hosts)?;
        let times = script::cluster(hosts)?;
        inits.push(times.init);
        scripts.push(times.total);
    }
    spread("up_with_a_bundle", &ups)?;
    spread("kubeadm_init_in_up", &own_inits)?;
    spread("kubeadm_init", &inits)?;
    spread("script_until_pods_run", &scripts)?;
    let (to_own_init, to_script) = (ratio(&ups, &own_inits), ratio(&ups, &scripts));
    print(
        "up_ratio",
        &json!({ "ratio": ratio(&ups, &inits), "to_own_init": to_own_init, "to_script": to_script }),
    )
}

/// Gives the host a new disk.
fn renew(lab: &Lab, host: &Host) -> Result<()> {
    host.wipe()?;
    lab.boot([host.index()], &Kind::kubernetes()).map(drop)
}

/// Builds the bundle in an empty folder, and downloads the same files by other programs, in turns. Both run on this machine,
/// on the laboratory's segment.
fn downloads(lab: &Lab, mirror: &Mirror, dir: &Path, rounds: u32) -> Result<(Vec<Duration>, Vec<Duration>)> {
    let qb = Binaries::find()?.qb;
    let run = |script: &str| -> Result<Duration> {
        let begun = Instant::now();
        let mut command = lab.net_command(Path::new("/bin/sh"))?;
        let ran =
            command.args(["-euc", script]).current_dir(dir).env("QB_CONFIG", dir.join("qb")).output()?;
        let said = String::from_utf8_lossy(&ran.stderr);
        ensure!(ran.status.success(), "{script}: {said}");
        Ok(begun.elapsed())
    };
    let qb = qb.display();
    // A site has the key that signs bundles. No machine is asked.
    run(&format!("{qb} site create bench --admin ada --add-door unix:/nowhere --no-passphrase"))?;
    let build = format!(
        "rm -rf parts release.qbb; {qb} bundle build --version {} --cache parts --mirror {} --catalogue {} -o release.qbb",
        mirror.version,
        mirror.url,
        mirror.catalogue.display()
    );
    let (mut by_qb, mut by_others) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        by_qb.push(run(&build)?);
        by_others.push(run(&plain(mirror))?);
    }
    Ok((by_qb, by_others))
}

/// Downloads the same one after the other, as a script of an administrator would.
fn plain(mirror: &Mirror) -> String {
    let files = mirror.files.iter().map(|url| format!("curl -sSfO {url}\n")).collect::<String>();
    let host = mirror.url.trim_start_matches("http://");
    let images = mirror.images.iter().enumerate().map(|(number, name)| {
        format!("skopeo copy -q --src-tls-verify=false docker://{host}/{name} docker-archive:{number}.tar:{name}\n")
    });
    format!("rm -rf plain; mkdir plain; cd plain\n{files}{}", images.collect::<String>())
}

fn shell(host: &Host, script: &str) -> Result<Duration> {
    let begun = Instant::now();
    host.exec_within(ENTER, &["sh", "-euc", script])?.ended(0)?;
    Ok(begun.elapsed())
}
