//! `qb up`, as README's first lines have it: from two packages to a cluster, on a site that reaches nothing but a
//! company's mirror.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use qb_tests::command::Ran;
use qb_tests::fleet::{ENTER, LATE, Packages};
use qb_tests::kubernetes::{Mirror, Version};
use qb_tests::lab::{Host, Kind, Lab, Release};

/// Name of the cluster that nobody named.
pub(super) const MAIN: &str = "main";
const JOIN_LINE: &str = "/root/join-line";
/// A pod that asks for a name and connects to the Service of that name; its image is in every bundle.
const PROBE: &str = "http://kube-dns.kube-system.svc.cluster.local:9153/metrics";
const MERGE: &str = r#"export KUBECONFIG=/tmp/merged; : >$KUBECONFIG; merge() { qb cluster kubeconfig main --merge; }
    merge; $bin/kubectl config current-context | grep ^main@
    $bin/kubectl config set-context theirs; $bin/kubectl config use-context theirs
    merge; $bin/kubectl config current-context | grep -x theirs; rm $KUBECONFIG"#;

pub(super) fn install(host: &Host, packages: &Packages, names: &[&str]) -> Result<()> {
    for name in names {
        host.push(&packages.deb(name)?, &format!("/root/{name}.deb"))?;
        host.apt_install(&format!("/root/{name}.deb"))?;
        host.ok(&["rm", &format!("/root/{name}.deb")])?;
    }
    Ok(())
}

pub(super) fn qb(host: &Host, args: &[&str]) -> Result<Ran> {
    // `qb up` also builds and pushes a bundle.
    host.exec_within(ENTER * 2, &[&["qb"], args].concat())
}

/// A pod on `node` resolves a name by the cluster's own DNS, and reaches the Service behind it.
pub(super) fn resolves(host: &Host, node: &Host) -> Result<()> {
    let node = node.name();
    host.shell(&format!(
        r#"image=$(qb kubectl main -- -n kube-system get deployment coredns -o jsonpath='{{.spec.template.spec.containers[0].image}}')
        qb kubectl main -- run {node} --restart=OnFailure --image=$image --overrides='{{"spec":{{"nodeName":"{node}"}}}}' \
            --command -- busybox wget -q -O - {PROBE}"#
    ))?;
    host.eventually(ENTER, "a pod resolves a name and reaches its Service", |host| {
        let said = qb(host, &["kubectl", MAIN, "--", "logs", &node])?.ended(0)?.stdout;
        ensure!(said.contains("coredns_build_info"), "it prints {said:?}");
        Ok(())
    })
}

/// Starts a company's mirror, and gives the host its catalogue.
pub(super) fn mirror(lab: &Lab, host: &Host) -> Result<Mirror> {
    let mirror = Mirror::of(lab, Version::first()?)?;
    for file in ["releases.toml", "files.toml", "digests.toml"] {
        host.push(&mirror.catalogue.join(file), &format!("/root/catalogue/{file}"))?;
    }
    Ok(mirror)
}

/// The command that makes the cluster.
pub(super) fn command(mirror: &Mirror) -> [&str; 6] {
    ["up", "--mirror", &mirror.url, "--catalogue", "/root/catalogue", "--yes"]
}

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, second] = hosts else { unreachable!("two hosts") };
    let packages = Packages::find()?;
    install(first, &packages, &["qb-agent", "qb"])?;
    install(second, &packages, &["qb-agent"])?;
    super::unfit::is_refused_before_any_change(first)?;
    let (before, rules) = (first.picture()?, filter_rules(first)?);
    let mirror = mirror(lab, first)?;
    let up = [&command(&mirror)[..], &["--pods", "10.200.0.0/16"]].concat();

    let fresh = first.picture()?;
    let planned = qb(first, &[&up[..], &["--plan"]].concat())?.ended(0)?.stdout;
    ensure!(planned.lines().count() == 4, "it plans {planned}");
    first.await_picture(&fresh, LATE)?;
    let said = qb(first, &up)?.ended(0)?;
    eprintln!("{}", said.stderr);
    // The mirror has no add-ons.
    ensure!(said.stderr.contains("its claims get no volumes"), "it does not say that storage is missing");
    let line = said.stdout.lines().find(|line| line.contains("qb-agent join")).context("no invitation")?;
    let invitation = line.split_whitespace().nth(1).context("it has no invitation")?;
    resolves(first, first)?;
    super::identity::a_locked_out_cluster_heals(first)?;

    first.shell("qb kubectl main -- -n kube-system get pods -o wide | grep -F ' 10.200.'")?;

    super::shell::run(first, "a merge sets the current context only if there is none", MERGE)?;

    grow(first, second, line)?;
    super::addon_sets::of_ones_own(lab, first, second)?;

    // Once more: nothing is left to do, and the same line is printed.
    let again = qb(first, &up)?.ended(0)?;
    ensure!(again.stdout.contains(invitation), "it prints another invitation");
    ensure!(!again.stderr.contains("On this machine"), "it has something left to do: {}", again.stderr);

    let refused = qb(first, &["down", "--confirm", "h1"])?.ended(3)?;
    ensure!(refused.stderr.contains("h2"), "it does not name the other machine: {}", refused.stderr);
    qb(first, &["cluster", "detach", MAIN, "h2", "--yes"])?.ended(0)?;
    qb(first, &["node", "revoke", "h2", "--confirm", "h2"])?.ended(0)?;
    qb(first, &["down", "--confirm", "h1"])?.ended(0)?;
    first.ok(&["rm", "-r", "/root/catalogue"])?;
    first.await_picture(&before, Duration::from_secs(60))?;
    let left = filter_rules(first)?;
    ensure!(left == rules, "rules of iptables are left: {left}");
    Ok(())
}

/// The rules of iptables and its chains that are not built in. A picture has them only where `nft` is installed.
fn filter_rules(host: &Host) -> Result<String> {
    let saved = host.shell("iptables-save && ip6tables-save")?.stdout;
    let is_own = |line: &&str| line.starts_with("-A") || line.starts_with(':') && line.contains(" - [");
    Ok(saved.lines().filter(is_own).collect::<Vec<_>>().join("\n"))
}

/// Lets the second machine in with the line that `qb up` printed, and attaches it.
fn grow(first: &Host, second: &Host, line: &str) -> Result<()> {
    second.shell(&line.replace("sudo ", ""))?;
    first.eventually(LATE, "the second machine is in the pool", |host| {
        let listed = qb(host, &["node", "list", "--where", "state:pool", "-o", "name"])?.ended(0)?.stdout;
        ensure!(listed.trim() == "h2", "the pool has {listed}");
        // It can be chosen once it has reported.
        qb(host, &["cluster", "attach", MAIN, "-n", "1", "--plan"])?.ended(0).map(drop)
    })?;
    qb(first, &["cluster", "attach", MAIN, "-n", "1", "--yes"])?.ended(0)?;
    await_nodes(first, 2)
}

fn await_nodes(first: &Host, count: usize) -> Result<()> {
    first.eventually(LATE, "all nodes are ready", |host| {
        // Its exit code also tells of this machine's own disk.
        let health = qb(host, &["cluster", "health", MAIN])?.stdout;
        ensure!(health.contains(&format!("{count} of {count} nodes ready")), "{health}");
        Ok(())
    })
}

/// Makes a cluster of one host. The line that joins others stays there, in [`JOIN_LINE`].
pub(super) fn found(lab: &Lab, host: &Host, packages: &Packages) -> Result<()> {
    install(host, packages, &["qb-agent", "qb"])?;
    let said = qb(host, &command(&mirror(lab, host)?))?.ended(0)?.stdout;
    let line = said.lines().find(|line| line.contains("qb-agent join")).context("no invitation")?;
    host.write_file(JOIN_LINE, line.replace("sudo ", "").as_bytes(), 0o600)
}

/// Lets all other hosts ask to join the site that the first one has founded.
pub(super) fn join(hosts: &[Host], packages: &Packages) -> Result<()> {
    let (first, others) = hosts.split_first().context("no host")?;
    let line = String::from_utf8(first.read_file(JOIN_LINE)?)?;
    for host in others {
        install(host, packages, &["qb-agent"])?;
        host.shell(&line)?;
    }
    Ok(())
}

/// Makes a cluster of the first host, and lets all others ask to join its site.
pub(super) fn with_pool(lab: &Lab, hosts: &[Host], packages: &Packages) -> Result<()> {
    found(lab, &hosts[0], packages)?;
    join(hosts, packages)
}

/// Attaches all hosts but the first one as workers, once they are in the pool.
pub(super) fn attach_workers(hosts: &[Host]) -> Result<()> {
    let (first, workers) = hosts.split_first().context("no host")?;
    let count = workers.len().to_string();
    let attach = ["cluster", "attach", MAIN, "-n", &count, "--control-planes", "1"];
    first.eventually(LATE, "all machines are in the pool", |host| {
        qb(host, &[&attach[..], &["--plan"]].concat())?.ended(0)
    })?;
    qb(first, &[&attach[..], &["--yes"]].concat())?.ended(0)?;
    await_nodes(first, hosts.len())
}

/// Upgrades the cluster to the second release, from a mirror.
pub(super) fn upgrade(lab: &Lab, first: &Host) -> Result<()> {
    let version = Version::second()?;
    let next = Mirror::of(lab, version)?;
    for name in ["releases.toml", "files.toml", "digests.toml"] {
        first.push(&next.catalogue.join(name), &format!("/root/catalogue/{name}"))?;
    }
    let script = format!(
        "qb bundle build --version {version} --mirror {} --catalogue /root/catalogue -o /root/next.qbb
        qb bundle push /root/next.qbb; rm /root/next.qbb",
        next.url
    );
    super::shell::run(first, "a bundle", &script)?;
    super::shell::run(first, "an upgrade", &format!("qb cluster upgrade main --version {version} --yes"))
}

#[test]
fn one_command_makes_a_cluster_and_another_undoes_it() -> Result<()> {
    let lab = Lab::create("t-up")?;
    // Nothing but the dependencies of the packages: with more, a missing one would not show.
    let hosts = lab.boot(1..=2, &Kind::stock(Release::Trixie))?;
    story(&lab, &hosts).map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}
