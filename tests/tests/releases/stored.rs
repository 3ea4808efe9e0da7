//! The programs of this version go on where those of a release were stopped.

#[path = "../../releases/samples.rs"]
mod samples;

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use qb_model::enrolment::Enrolment;
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;
use qb_tests::signing::now;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use serde_json::Value;

/// How long anything may take that should take some seconds.
const SOON: Duration = Duration::from_secs(60);
/// What the samples of a site are, and where they lay.
const PARTS: [(&str, &str); 4] =
    [("qb", ""), ("voter", "node-1"), ("executor", "node-1/exec"), ("follower", "node-2")];

/// A site whose folders are those of a release, at the addresses that it had.
fn left_by(version: &str, layout: &Layout, binaries: &Binaries) -> Result<Site> {
    for (kind, place) in PARTS {
        let found = samples::of(kind).into_iter().find(|(of, _)| of == version);
        fs::rename(found.context("a sample")?.1.keep(), layout.dir.join(place))?;
    }
    fs::copy(layout.dir.join("node-1/enrolment.json"), layout.dir.join("site.enroll.json"))?;
    let mut site = Site::open_of(layout, binaries, 2)?;
    site.ports_free()?;
    site.agents[0].executor = Some(binaries.exec.clone());
    Ok(site)
}

fn goes_on(version: &str, binaries: &Binaries) -> Result<()> {
    let (_, files) = samples::of("files").into_iter().find(|(of, _)| of == version).context("files")?;
    let enrolment = Enrolment::parse(&fs::read(files.path().join("site.enroll.json"))?)?;
    let first = enrolment.seeds.first().context("a seed")?.ip();
    let IpAddr::V4(first) = first else { anyhow::bail!("{first} is no address of the tests") };
    let [a, b, c, _] = first.octets();
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [a, b, c] };
    let mut site = left_by(version, &layout, binaries)?;
    let done = site.start().and_then(|()| is_whole(version, &mut site));
    done.map_err(|e| e.context(site.tails(10)))
}

fn is_whole(version: &str, site: &mut Site) -> Result<()> {
    eventually(SOON, "the site has a leader", || site.leader().map(drop))?;
    let nodes = site.nodes()?;
    let shown: Vec<_> =
        nodes.iter().map(|n| (n.name.as_str(), n.state.as_str(), n.labels.join(" "))).collect();
    let [one, two, three] = shown.as_slice() else { anyhow::bail!("{shown:?}") };
    ensure!(one.0 == "node-1" && one.1 == "attached", "{one:?}");
    ensure!(*two == ("node-2", "attached", "row=7".to_owned()), "{two:?}");
    ensure!(three.0 == "node-3" && three.1 == "pool", "{three:?}");
    ensure!(site.cluster("clus100")?.members.len() == 2, "clus100 has other members");
    let admins: Vec<Value> = site.get("/admins")?;
    let names = Vec::from_iter(admins.iter().filter_map(|admin| admin["admin"].as_str()));
    ensure!(names == samples::admins(version), "{admins:?}");

    // With the configuration, the key and the memory that were left, too.
    let qb = Qb { program: "/usr/bin/env".into(), config: "config.toml".into(), ..site.qb.clone() };
    let (dir, program) =
        (site.dir.to_string_lossy().into_owned(), site.qb.program.to_string_lossy().into_owned());
    let run = |args: &[&str]| qb.ok(&[&["-C", &dir, &program], args].concat());
    run(&["audit", "verify"])?;
    if version != samples::FIRST {
        let targets = run(&["backup", "target", "list", "-o", "json"])?.json()?;
        let healing = run(&["heal", "status", "-o", "json"])?.json()?;
        ensure!(targets[0]["name"] == "share" && healing["paused"] == true, "{targets} {healing}");
    }
    if samples::level(version) >= 3 {
        for (command, field, value) in [
            ("fleet list", "/0/name", "acme"),
            ("sso show", "/provider/cli_client", "qb-cli"),
            ("cluster addon list k8s", "/0/values/1", "namespace=shop"),
            ("cluster group list k8s", "/0/settings/0", "kubelet.maxPods=200"),
            ("cluster registry list k8s", "/0/mirrors/0", "https://mirror.example"),
        ] {
            let shown = run(&Vec::from_iter(command.split(' ').chain(["-o", "json"])))?.json()?;
            ensure!(shown.pointer(field).and_then(Value::as_str) == Some(value), "{command}: {shown}");
        }
    }
    // A machine whose clock is before that of the sample signs nothing that the site would take.
    let head: Value = site.get("/head")?;
    if now().0 > head["log_time"].as_u64().ok_or_else(|| anyhow::anyhow!("the head has no time: {head}"))? {
        run(&["node", "label", "node-2", "row=8", "-y"])?;
        let nodes = site.nodes()?;
        ensure!(nodes.iter().any(|n| n.labels == ["row=8"]), "the order was not carried out");
    } else {
        qb_tests::skipped(&format!("this clock is before the sample of {version}, so no order is given"));
    }
    Ok(())
}

#[test]
fn a_site_of_every_release_goes_on() {
    let binaries = Binaries::find().and_then(Binaries::with_exec).expect("the programs");
    for (version, _) in samples::of("voter") {
        goes_on(&version, &binaries).unwrap_or_else(|e| panic!("of {version}: {e:#}"));
    }
}
