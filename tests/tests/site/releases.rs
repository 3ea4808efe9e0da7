//! A node downloads a release of Kubernetes for an administrator whose only way to the site is a relay.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use qb_tests::publish::Publisher;
use qb_tests::small_release::{VERSION, mark_tested, publish, publish_later, serve, unpin};
use qb_tests::tls;

use super::through_relay::Linked;

#[test]
fn a_site_downloads_a_release_and_stores_what_its_publisher_signs() {
    let dir = tempfile::tempdir().expect("a directory");
    let mirror = publish(dir.path()).and_then(serve).expect("a mirror");
    let (mut linked, _) = Linked::founded(98, |site| {
        for agent in &mut site.agents {
            agent.options.push(format!("--release-mirror={mirror}"));
            agent.options.push(format!("--release-catalogue={}", dir.path().display()));
        }
    })
    .expect("a site with a relay");
    let result = downloaded(&mut linked, dir.path());
    linked.or_logs(result);
}

fn downloaded(linked: &mut Linked, catalogue: &Path) -> Result<()> {
    let far = format!("relay:{}", linked.relay.url());
    let site = &mut linked.site;
    let build = |version| {
        ["--door", &far, "bundle", "build", "--version", version, "--arch", "amd64", "--on-site"]
            .map(str::to_owned)
    };
    let run = |args: [String; 9]| site.qb.run(&args.each_ref().map(String::as_str));

    let refused = run(build(VERSION))?.ended(3)?;
    ensure!(refused.stderr.contains("accepts no bundles of publisher"), "{}", refused.stderr);
    let key = site.qb.ok(&["key", "export-public", "lyon-publisher"])?.stdout;
    site.qb.ok(&["bundle", "trust", "acme", key.trim(), "-y"])?;

    unpin(catalogue, "pause:3.10.1")?;
    let refused = run(build(VERSION))?.ended(3)?;
    ensure!(refused.stderr.contains("neither a pinned digest nor a valid signature"), "{}", refused.stderr);
    let allowed = build(VERSION);
    let allowed: Vec<&str> =
        allowed.iter().map(String::as_str).chain(["--allow-unverified-images"]).collect();
    let built = site.qb.ok(&allowed)?;
    ensure!(built.stderr.contains(&format!("downloaded Kubernetes {VERSION}")), "{}", built.stderr);
    let digest = built.stdout.trim();
    let listed = site.qb.ok(&["--door", &far, "bundle", "list"])?.stdout;
    ensure!(listed.contains(digest) && listed.contains("acme"), "{digest}: {listed}");
    let create = ["--door", &far, "cluster", "create", "prod", "--driver", "kubeadm", "-y"];
    site.qb.ok(&create)?;
    // The parts are not needed any more.
    for agent in &site.agents {
        let left = std::fs::read_dir(agent.state.join("downloads")).map_or(0, Iterator::count);
        ensure!(left == 0, "{left} entries are left at {}", agent.spec.name);
    }

    // The publisher is asked for what the node's catalogue names, and for nothing else.
    let unknown = run(build("1.35.9"))?.ended(1)?;
    ensure!(unknown.stderr.contains("has no release 1.35.9"), "{}", unknown.stderr);
    Ok(())
}

#[test]
fn a_site_downloads_and_plans_a_release_that_is_newer_than_its_agents() {
    let publisher = Publisher::new().expect("a key");
    let mirror = publish_later(&publisher.path("source"), "1.99.1", "4.2").and_then(serve).expect("a mirror");
    let (linked, _) = Linked::founded(97, |site| {
        for agent in &mut site.agents {
            agent.options.push(format!("--release-mirror={mirror}"));
        }
    })
    .expect("a site with a relay");
    let result = newer_than_the_agents(&linked, &publisher, &mirror);
    linked.or_logs(result);
}

fn newer_than_the_agents(linked: &Linked, publisher: &Publisher, mirror: &str) -> Result<()> {
    let qb = &linked.site.qb;
    mark_tested(&publisher.path("source"), "1.33.4", publisher.shell("date +%F")?.trim())?;
    let stick = publisher.publish_catalogue(&publisher.path("source"), "stick")?;
    qb.ok(&["release", "update", &stick.to_string_lossy(), "--fingerprint", &publisher.fingerprint])?;
    qb.ok(&["release", "add", "1.99", "--mirror", mirror, "--allow-unsigned"])?;
    let key = qb.ok(&["key", "export-public", "lyon-publisher"])?.stdout;
    qb.ok(&["bundle", "trust", "acme", key.trim(), "-y"])?;
    let far = format!("relay:{}", linked.relay.url());
    let build = ["--door", &far, "bundle", "build", "--version=1.99", "--arch=amd64", "--on-site"];
    let refused = qb.run(&build)?.ended(3)?;
    ensure!(refused.stderr.contains("--allow-untested"), "{}", refused.stderr);
    let built = qb.ok(&[&build[..], &["--allow-untested", "--allow-unverified-images"]].concat())?;
    ensure!(built.stderr.contains("1.99.1. 4 programs match"), "{}", built.stderr);
    qb.ok(&["cluster", "create", "prod", "--driver=kubeadm", "--version=1.99", "-y"]).map(drop)
}

/// The name of a mirror that only the relay resolves.
const MIRROR: &str = "mirror.example";

/// A program that starts the relay where [`MIRROR`] is this machine, with that host on its list.
fn relay_that_resolves(program: &Path, dir: &Path, port: u16) -> Result<std::path::PathBuf> {
    let (hosts, wrapper) = (dir.join("hosts"), dir.join("relay.sh"));
    std::fs::write(&hosts, format!("127.0.0.1 localhost {MIRROR}\n"))?;
    let (hosts, program) = (hosts.display(), program.display());
    let script = format!(
        "#!/bin/sh\nexec unshare --map-root-user --mount sh -euc 'mount --bind {hosts} /etc/hosts; \
         exec {program} --download-host={MIRROR}:{port} \"$@\"' sh \"$@\"\n"
    );
    std::fs::write(&wrapper, script)?;
    std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755))?;
    Ok(wrapper)
}

#[test]
fn nodes_that_reach_nothing_else_download_through_their_relay() {
    let dir = tempfile::tempdir().expect("a directory");
    let certificate = dir.path().join("issuer.pem");
    let plain = publish(dir.path()).and_then(serve).expect("a mirror");
    let plain = plain.trim_start_matches("http://").parse().expect("an address");
    let port = tls::in_front(plain, MIRROR, &certificate).expect("TLS");
    let (mut linked, _) = Linked::founded(99, |site| {
        for agent in &mut site.agents {
            agent.options.push(format!("--release-mirror=https://{MIRROR}:{port}"));
            agent.options.push(format!("--release-catalogue={}", dir.path().display()));
            agent.options.push(format!("--relay-ca={}", certificate.display()));
        }
    })
    .expect("a site with a relay");
    let result = through_the_relay(&mut linked, dir.path(), port);
    linked.or_logs(result);
}

fn through_the_relay(linked: &mut Linked, dir: &Path, port: u16) -> Result<()> {
    let site = &mut linked.site;
    let key = site.qb.ok(&["key", "export-public", "lyon-publisher"])?.stdout;
    site.qb.ok(&["bundle", "trust", "acme", key.trim(), "-y"])?;
    let build = ["bundle", "build", "--version", VERSION, "--arch", "amd64", "--on-site"];
    // Nobody listed the mirror at the relay yet.
    let refused = site.qb.run(&build)?.ended(1)?;
    ensure!(
        refused.stderr.contains(MIRROR) && refused.stderr.contains("download_hosts"),
        "{}",
        refused.stderr
    );

    linked.relay.kill();
    linked.relay.program = relay_that_resolves(&linked.relay.program, dir, port)?;
    linked.relay.start()?;
    let built = site.qb.ok(&build)?;
    let log = std::fs::read_to_string(&linked.relay.log)?;
    let lent = log.lines().find(|line| line.contains("a download through this relay ended"));
    ensure!(lent.context("the relay lent no line")?.contains(MIRROR), "{}", built.stderr);
    Ok(())
}
