//! Kubernetes' own conformance tests against a cluster of two machines that `qb up` made.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_tests::kubernetes::{Version, conformance, provided};
use qb_tests::lab::{Host, Lab};
use serde_json::Value;

use super::ready;
use super::shell::run;

/// Names a regular expression that chooses some of the specs.
const FOCUS: &str = "QB_FOCUS";
/// How many specs run at once: most of them wait.
const PROCESSES: u8 = 8;
/// The specs that need an image that cannot be made here, as regular expressions, each with that image.
const WITHOUT_IMAGE: [(&str, &str); 4] = [
    ("Sample API Server", "sample-apiserver"),
    ("Update Demo", "nautilus"),
    ("ImageVolume", "kitten"),
    ("should not allow privilege escalation when false", "nonewprivs"),
];

/// Puts the images of the tests on all hosts.
fn import_images(lab: &Lab, hosts: &[Host], programs: &Path, scratch: &Path) -> Result<()> {
    let listed = lab.net_command(&programs.join("e2e.test"))?.arg("--list-images").output()?;
    ensure!(listed.status.success(), "e2e.test lists no images: {}", String::from_utf8_lossy(&listed.stderr));
    let names = Vec::from_iter(String::from_utf8(listed.stdout)?.lines().map(str::to_owned));
    let import = "$bin/ctr -a /run/qb/containerd/containerd.sock -n k8s.io images import /root/image.tar >&2; rm /root/image.tar";
    for archive in conformance::write_images(lab, &programs.join("agnhost"), &names, scratch)? {
        for host in hosts {
            host.push(&archive, "/root/image.tar")?;
            run(host, "an image is imported", import)?;
        }
    }
    Ok(())
}

/// The command that runs the specs, and writes `report.json` to `scratch`.
fn ginkgo(lab: &Lab, first: &Host, programs: &Path, scratch: &Path) -> Result<Command> {
    let config = String::from_utf8(first.read_file("/etc/kubernetes/admin.conf")?)?;
    let kubeconfig = scratch.join("kubeconfig");
    fs::write(&kubeconfig, config.replace("127.0.0.1:6444", &format!("{}:6443", first.address())))?;
    let mut command = lab.net_command(&programs.join("ginkgo"))?;
    command.args([
        &format!("--procs={PROCESSES}"),
        "--timeout=4h",
        "--no-color",
        "--label-filter=Conformance",
    ]);
    if let Ok(focus) = std::env::var(FOCUS) {
        qb_tests::skipped(&format!("{FOCUS} leaves out all specs but {focus}"));
        command.arg(format!("--focus={focus}"));
    }
    qb_tests::skipped(&format!(
        "{} specs need images that the laboratory does not have",
        WITHOUT_IMAGE.len()
    ));
    command.args(WITHOUT_IMAGE.map(|(spec, _)| format!("--skip={spec}")));
    command.arg("--json-report=report.json").arg("--output-dir").arg(scratch);
    command.arg(programs.join("e2e.test")).args(["--", "--provider=skeleton", "--disable-log-dump"]);
    command.arg("--kubeconfig").arg(kubeconfig).arg("--kubectl-path").arg(programs.join("kubectl"));
    command.env("HOME", scratch);
    Ok(command)
}

/// The names of the conformance specs in a report, each with how it ended.
fn results(report: &Value) -> Vec<(&str, &str)> {
    let specs = report[0]["SpecReports"].as_array().into_iter().flatten();
    let all = specs.filter_map(|spec| Some((spec["LeafNodeText"].as_str()?, spec["State"].as_str()?)));
    all.filter(|(name, _)| name.contains("[Conformance]")).collect()
}

fn story(lab: &Lab, hosts: &[Host], programs: &Path) -> Result<()> {
    let scratch = tempfile::Builder::new().prefix("qb-conformance-").tempdir()?;
    import_images(lab, hosts, programs, scratch.path())?;
    let status = ginkgo(lab, &hosts[0], programs, scratch.path())?.status()?;
    let report = fs::read(scratch.path().join("report.json")).context("ginkgo wrote no report")?;
    let report: Value = serde_json::from_slice(&report)?;
    let all = results(&report);
    let count = |state: &str| all.iter().filter(|(_, ended)| *ended == state).count();
    let failed = Vec::from_iter(all.iter().filter(|(_, state)| !["passed", "skipped"].contains(state)));
    eprintln!(
        "conformance: {} passed, {} failed, {} not run",
        count("passed"),
        failed.len(),
        count("skipped")
    );
    ensure!(
        failed.is_empty() && status.success(),
        "ginkgo ended with {status}; these specs failed: {failed:#?}"
    );
    ensure!(count("passed") > 0, "{FOCUS} chooses no spec");
    Ok(())
}

#[test]
fn kubernetes_own_conformance_specs_pass() -> Result<()> {
    let version = Version::first()?;
    let Some(programs) = provided::kubernetes(version).filter(|folder| folder.join("e2e.test").exists())
    else {
        qb_tests::skipped(&format!(
            "{} has no e2e.test of {version}, so conformance is not tested",
            provided::PROGRAMS
        ));
        return Ok(());
    };
    let lab = Lab::create("t-conformance")?;
    let hosts = ready::cluster(&lab, 2)?;
    story(&lab, &hosts, &programs).map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}
