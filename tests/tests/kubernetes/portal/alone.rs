//! The browser alone, at a portal that the site trusts: from an invitation to a pod, an upgrade and a restore. The only
//! command is the install line on each machine.

use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::browser::Browser;
use qb_tests::fleet::{ADMIN, ENTER, Fleet, LATE, Packages};
use qb_tests::kubernetes::{Mirror, Version, adapt};
use qb_tests::lab::{Host, Kind};
use qb_tests::relay::Relay;

use super::super::shell::{poll, until};
use super::{CLUSTER, HOST, MANIFEST, ORG, browser_of, confirm_cluster, empty_relay, picture_path};

/// Counts the clicks of this tab, except those that put the cursor into a text field.
const COUNT_CLICKS: &str = "addEventListener('click', ({ target }) => {
    if (!target.matches('input, textarea')) sessionStorage.clicks = Number(sessionStorage.clicks ?? 0) + 1 }, true)";
/// The most clicks from the invitation to the order for a pod.
const CLICKS: u64 = 12;

/// Has the host's agent download from a mirror, as a company's image of its machines would.
fn use_mirror(host: &Host, mirror: &Mirror) -> Result<()> {
    for file in ["releases.toml", "files.toml", "digests.toml"] {
        host.push(&mirror.catalogue.join(file), &format!("/etc/qb-catalogue/{file}"))?;
    }
    host.shell(&format!(
        "chmod -R a+rX /etc/qb-catalogue; mkdir -p /etc/systemd/system/qb-agent.service.d
         printf '[Service]\\nEnvironment=QB_RELEASE_MIRROR={} QB_RELEASE_CATALOGUE=/etc/qb-catalogue\\n' \
             >/etc/systemd/system/qb-agent.service.d/mirror.conf
         systemctl daemon-reload; systemctl try-restart qb-agent 2>/dev/null || true",
        mirror.url
    ))
    .map(drop)
}

fn sign(b: &Browser) -> Result<()> {
    b.click(LATE, ".df button", "Sign and")?;
    b.find(LATE, ".outcome", "Accepted by lyon").map(drop)
}

fn await_ready(fleet: &Fleet, host: &Host, version: Version) -> Result<()> {
    poll(host, "the cluster is ready", || {
        let cluster = fleet.local(host, &format!("/clusters/{CLUSTER}"))?;
        let is_upgrading = cluster["upgrade"]["state"] == "rolling";
        ensure!(cluster["state"] == "ready" && !is_upgrading, "{cluster}");
        Ok(())
    })?;
    fleet.await_nodes(host, CLUSTER, &[HOST], version)
}

fn to_a_pod(fleet: &Fleet, host: &Host, relay: &Relay, mirror: &Mirror, b: &mut Browser) -> Result<()> {
    // The hosts reach no registry, so the pod runs an image of Kubernetes.
    let image = mirror
        .images
        .iter()
        .find(|name| name.contains("/pause:"))
        .context("the mirror has no pause image")?;
    let (manifest, _) = MANIFEST.split_once("\n        command:").context("the manifest has no command")?;
    b.on_every_page(COUNT_CLICKS)?;
    let begun = Instant::now();
    b.go(&relay.invite(ORG)?)?;
    b.describe_trusted_site("lyon", ADMIN)?;
    b.click(LATE, "button", "Create the site")?;
    let line = b.text_of(&b.find(LATE, "code", "sha256sum")?)?;
    b.click(LATE, "[aria-current] .cmd button", "")?;
    let (printed, words) =
        (host.exec_within(ENTER, &["sh", "-c", &line])?.ended(0)?.stdout, host.id()?.words);
    ensure!(printed.contains(&words), "the installation does not print the machine's words: {printed}");
    b.type_last_words(&host.name(), &words)?;
    b.click(LATE, "button", "Authorize 1 machine")?;
    b.click(LATE, "button", "Create the cluster")?;
    b.click(ENTER, "button", "Choose the nodes")?;
    sign(b)?;
    b.click(LATE, "dialog button", "Follow the attach")?;
    await_ready(fleet, host, Version::first()?)?;
    b.click(LATE, "a", "Add-ons")?;
    b.click(LATE, "button", "Add a manifest")?;
    b.fill("Manifest", &manifest.replace("IMAGE", image))?;
    b.fill("Name of the add-on", "shop")?;
    sign(b)?;
    until(host, "the pod runs", "k get daemonset shop -o jsonpath={.status.numberReady} | grep -x 1")?;
    let clicks =
        b.js("return Number(sessionStorage.clicks)", &[])?.as_u64().context("no click was counted")?;
    eprintln!("from the invitation to a pod: {clicks} clicks, {} s", begun.elapsed().as_secs());
    ensure!(clicks <= CLICKS, "it took {clicks} clicks");
    Ok(())
}

fn upgrade_and_restore(fleet: &Fleet, host: &Host, relay: &Relay, b: &mut Browser) -> Result<()> {
    let (tab, next) = (|tab| format!("{}/lyon/clusters/{CLUSTER}/{tab}", relay.url()), Version::second()?);
    b.go(&tab("upgrade"))?;
    b.click(LATE, "a", "Add a Kubernetes version")?;
    b.find(LATE, "select", &super::number(next))?;
    b.click(LATE, "button", "Download it")?;
    b.find(LATE, ".transfer", "Keep this page open")?;
    b.picture(&picture_path("alone-download"))?;
    b.click(ENTER, "button", "Plan the upgrade")?;
    sign(b)?;
    await_ready(fleet, host, next)?;

    // The upgrade has taken a backup.
    host.kubectl(CLUSTER, &["create", "configmap", "after"])?.ended(0)?;
    b.go(&tab("backups"))?;
    b.click(LATE, ".backup-line button:not(.dz)", "")?;
    b.find(LATE, "dialog .field-notes", "verified the signature of")?;
    confirm_cluster(b)?;
    sign(b)?;
    poll(host, "the objects are those of the backup", || {
        let names = host.kubectl(CLUSTER, &["get", "configmap,daemonset", "-o", "name"])?.ended(0)?.stdout;
        ensure!(!names.contains("configmap/after"), "it has {names}");
        Ok(())
    })?;
    await_ready(fleet, host, next)?;
    until(host, "the pod runs", "k get daemonset shop -o jsonpath={.status.numberReady} | grep -x 1")
}

#[test]
fn from_an_invitation_to_a_pod_an_upgrade_and_a_restore() -> Result<()> {
    let binaries = Binaries::find()?.with_relay()?;
    let fleet = Fleet::without_relay("t-portal-alone", "lyon", Packages::find()?, binaries.qb.clone())?;
    let host = fleet.machines([HOST], &Kind::chosen_for_kubernetes()?)?.remove(0);
    adapt(&fleet.lab, &host)?;
    let [first, second] =
        [Mirror::of(&fleet.lab, Version::first()?)?, Mirror::of(&fleet.lab, Version::second()?)?];
    use_mirror(&host, &first)?;
    fleet.lab.in_net(|| {
        let (relay, mut b) = (empty_relay(&fleet, &binaries)?, browser_of(&fleet, ADMIN)?);
        to_a_pod(&fleet, &host, &relay, &first, &mut b)
            .and_then(|()| use_mirror(&host, &second))
            .and_then(|()| upgrade_and_restore(&fleet, &host, &relay, &mut b))
            .map_err(|error| {
                let picture = b.picture(&picture_path("failed-alone"));
                anyhow!(
                    "{}\n{}\n{picture:?}\n{}\n{error:#}",
                    fleet.journals(),
                    relay.tail(10),
                    b.text().unwrap_or_default()
                )
            })
    })
}
