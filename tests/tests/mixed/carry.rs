//! What goes from node to node: probes between machines, bundles, tunnels.

use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use qb_tests::kubernetes::sham_folder;
use qb_tests::tunnel::Proxy;
use qb_tests::wait::eventually;
use serde_json::json;

use super::change::CLUSTER;
use super::{Mixed, SOON};

/// A cluster of real Kubernetes that exists in name only.
pub(super) const NAMED: &str = "k8s";

/// Machines of both releases look at one another and find nothing, in the pool and where a cluster serves.
pub(super) fn preflight(mixed: &mut Mixed) -> Result<()> {
    for what in [&[][..], &[CLUSTER]] {
        for _ in 0..2 {
            let found = mixed.order(&[&["preflight", "-o", "json"], what].concat())?.json()?;
            ensure!(found["findings"] == json!([]), "{}", found["findings"]);
            let hosts = found["nodes"].as_array().context("no nodes")?;
            ensure!(hosts.len() > 1 && hosts.iter().all(|n| n["answered"] == true), "{hosts:?}");
        }
    }
    Ok(())
}

/// A bundle that one command line made, the other one brings; nodes of both releases fetch it.
pub(super) fn bundles(mixed: &mut Mixed) -> Result<()> {
    let (from, file) = (mixed.site.dir.join("files"), mixed.site.dir.join("k8s.qbb"));
    sham_folder(&from, 1_000_000)?;
    let (from, file) = (from.to_string_lossy().into_owned(), file.to_string_lossy().into_owned());
    let build =
        ["bundle", "build", "--driver", "kubeadm", "--version", "1.36.2", "--from", &from, "-o", &file];
    let digest = mixed.order(&build)?.stdout.trim().to_owned();
    mixed.order(&["bundle", "verify", &file])?;
    // The site trusts this publisher since its first cluster: taken out and in again.
    let key = mixed.order(&["key", "export-public", "lyon-publisher"])?.stdout;
    for args in
        [&["bundle", "distrust", key.trim(), "-y"][..], &["bundle", "trust", "acme", key.trim(), "-y"]]
    {
        mixed.order(args)?;
        mixed.settled()?;
    }
    mixed.order(&["bundle", "push", &file])?;
    eventually(SOON, "every door lists the bundle", || {
        for door in mixed.doors() {
            let listed = mixed.qb(0).ok(&["--door", &door, "bundle", "list"])?.stdout;
            ensure!(listed.contains(&digest), "{door}: {listed}");
        }
        Ok(())
    })?;
    let mut create = vec!["cluster", "create", NAMED, "--driver", "kubeadm", "--version", "1.36.2", "-y"];
    // A machine of the first release serves only the bundles that it stores, so `qb` cannot verify this one there.
    let named = format!("--bundle={digest}");
    create.extend(mixed.release.is_first().then_some(named.as_str()));
    mixed.order(&create)?;
    mixed.settled()?;
    // Held: the bundle holds nothing that could be installed.
    let members = ["node-4", "node-5"];
    for name in members {
        mixed.site.agent(name)?.set_held(true)?;
    }
    mixed.order(&["cluster", "attach", NAMED, members[0], members[1], "--no-wait", "-y"])?;
    eventually(SOON, "nodes of both releases hold the bundle", || {
        for name in members {
            let held = mixed.site.agent(name)?.state.join("blobs").join(format!("{digest}.qbb"));
            ensure!(held.is_file(), "{name} does not");
        }
        Ok(())
    })?;
    mixed.order(&["cluster", "detach", NAMED, members[0], members[1], "--no-wait", "-y"])?;
    for name in members {
        mixed.site.agent(name)?.set_held(false)?;
    }
    eventually(SOON, "they are back in the pool", || {
        let pool = mixed.site.nodes()?.iter().filter(|n| n.state == "pool").count();
        ensure!(pool == members.len(), "{pool}");
        Ok(())
    })?;
    let copy = format!("{file}.copy");
    mixed.order_at(members[0], &["bundle", "export", &digest, "-o", &copy])?;
    ensure!(std::fs::read(&file)? == std::fs::read(&copy)?, "another bundle comes back");
    Ok(())
}

/// People reach an API server on a node of one release by a door of the other, and through the relay.
pub(super) fn tunnels(mixed: &mut Mixed) -> Result<()> {
    for (cluster, member, door) in [("clus200", "node-4", "node-5"), ("clus201", "node-5", "node-4")] {
        mixed.order(&["cluster", "create", cluster, "-y"])?;
        mixed.settled()?;
        mixed.order(&["cluster", "attach", cluster, "--control-plane", member, "-y"])?;
        // Another door may hear a moment later that it serves.
        mixed.settled()?;
        let server = IpAddr::from(mixed.site.agent(member)?.spec.address);
        let near = format!("unix:{}", mixed.site.agent(door)?.socket().display());
        let far = format!("relay:{}", mixed.relay.url());
        for (kind, door) in [(0, &near), (1, &near), (0, &far), (1, &far)] {
            let name = format!("{cluster}-{kind}-{}", door.len());
            let proxy = Proxy::open(&mixed.qb(kind), &["--door", door], cluster, &name)?;
            proxy.answers(server)?;
            let given = mixed.qb(kind).ok(&["--door", door, "cluster", "credential", cluster])?.stdout;
            ensure!(given.contains("BEGIN CERTIFICATE"), "{given}");
        }
        mixed.settled()?;
        mixed.order(&["cluster", "delete", cluster, "--confirm", cluster])?;
    }
    Ok(())
}
