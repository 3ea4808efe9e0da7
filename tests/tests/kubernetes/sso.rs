//! People who log in by single sign-on use a real cluster with the rights of their groups.
//!
//! The provider and these people's `qb` run beside the host. The provider's keys are pinned, so the host never reaches it.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;
use qb_tests::fleet::LATE;
use qb_tests::kubernetes::{Version, ensure_folder};
use qb_tests::lab::{Host, Lab};
use qb_tests::oidc::{CLI_CLIENT, Provider};
use qb_tests::sso_login::log_in;
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use super::shell::{poll, run, until};
use super::up::{self, MAIN};

/// Keeps kubectl out of the home directory.
fn cache_flag(qb: &Qb) -> String {
    format!("--cache-dir={}", qb.config.with_file_name("kubectl").display())
}

/// Runs `qb kubectl` without naming a cluster, and returns its exit code with all that it printed.
fn kubectl(qb: &Qb, line: &str) -> Result<(i32, String)> {
    let cache = cache_flag(qb);
    let ran = qb.run(&Vec::from_iter(["kubectl", "--", &cache].into_iter().chain(line.split(' '))))?;
    Ok((ran.code, ran.stdout + &ran.stderr))
}

/// Waits until the command succeeds: bindings follow an order within moments.
fn may(host: &Host, qb: &Qb, line: &str) -> Result<String> {
    poll(host, line, || match kubectl(qb, line)? {
        (0, said) => Ok(said),
        (code, said) => Err(anyhow!("it ended with {code}: {said}")),
    })
}

fn is_forbidden(qb: &Qb, line: &str) -> Result<()> {
    let (code, said) = kubectl(qb, line)?;
    ensure!(code == 1 && said.contains("forbidden"), "kubectl {line} ended with {code}: {said}");
    Ok(())
}

fn is_named(qb: &Qb, user: &str, groups: &[&str]) -> Result<()> {
    let review: Value =
        qb.ok(&["kubectl", MAIN, "--", &cache_flag(qb), "auth", "whoami", "-o", "json"])?.json()?;
    let known = &review["status"]["userInfo"];
    ensure!(known["username"] == user && known["groups"] == json!(groups), "Kubernetes knows {known}");
    Ok(())
}

fn a_developer_works_in_one_namespace(host: &Host, dev: &Qb, dir: &Path) -> Result<()> {
    dev.run(&["kubectl", MAIN, "--", "get", "pods"])?.ended(3)?;
    run(host, "a group gets a namespace", "qb cluster grant main --group shop --role edit -n shop -y")?;
    may(host, dev, "create configmap cart")?;
    run(host, "the namespace was the default", "k -n shop get configmap cart")?;
    is_named(dev, "qb:sso:dev@example.com", &["qb:group:shop", "system:authenticated"])?;
    for line in
        ["get pods -n kube-system", "get pods -A", "get nodes", "get namespaces", "create namespace own"]
    {
        is_forbidden(dev, line)?;
    }
    dev.run(&["node", "list"])?.ended(3)?;

    let file = dir.join("dev.yaml").to_string_lossy().into_owned();
    dev.ok(&["cluster", "kubeconfig", "-o", &file])?;
    let stock = Qb { program: dev.kubectl.clone().context("no kubectl")?, ..dev.clone() };
    let direct = || stock.run(&["--kubeconfig", &file, &cache_flag(dev), "get", "configmap", "cart"]);
    direct()?.ended(0)?;

    let log = dir.join("watch.log");
    let mut watch = dev.start(&["kubectl", "--", &cache_flag(dev), "get", "configmap", "--watch"], &log)?;
    eventually(LATE, "the watch runs", || {
        let said = std::fs::read_to_string(&log)?;
        ensure!(said.contains("cart"), "{said}");
        Ok(())
    })?;
    run(host, "the grant ends", "qb cluster ungrant main --group shop -n shop -y")?;
    watch.wait(LATE).context("the tunnel outlasts the grant")?;
    dev.run(&["kubectl", MAIN, "--", "get", "pods"])?.ended(3)?;
    poll(host, "the cached certificate has no rights", || {
        let said = direct()?.stderr;
        ensure!(said.contains("forbidden"), "{said}");
        Ok(())
    })
}

/// `site` is the site's name.
fn roles_follow_the_groups(host: &Host, site: &str, ana: &Qb, vic: &Qb) -> Result<()> {
    may(host, ana, "auth can-i * *")?;
    is_named(ana, "qb:sso:ana@example.com", &["qb:group:ops", "qb:operator", "system:authenticated"])?;
    may(host, vic, "get pods -A")?;
    is_forbidden(vic, "get secrets -A")?;
    run(
        host,
        "somebody else binds a group",
        "k create clusterrolebinding theirs --clusterrole=view --group=qb:group:x",
    )?;
    run(host, "the operators' group is removed", "qb sso group remove ops -y")?;
    let bindings = "test \"$(k get clusterrolebindings -o name | grep -o 'qb:group:.*' | xargs)\"";
    until(host, "only the viewers are bound", &format!("{bindings} = qb:group:support"))?;
    ana.run(&["kubectl", MAIN, "--", "get", "nodes"])?.ended(3)?;
    may(host, vic, "get pods -A")?;
    run(host, "the provider is removed", &format!("qb sso remove --confirm {site}"))?;
    until(host, "no group is bound", &format!("{bindings} = ''"))?;
    run(host, "other bindings stay", "k get clusterrolebinding theirs; qb kubectl main -- get nodes")
}

/// Runs on the hosts' network.
fn story(host: &Host, binaries: &Binaries, kubectl: &Path) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (dir, provider) = (dir.path(), Provider::open(&dir.path().join("provider"))?);
    std::fs::write(dir.join("keys.json"), provider.jwks()?)?;
    host.push(&dir.join("keys.json"), "/root/keys.json")?;
    let set = format!(
        "qb sso set --issuer {} --cli-client {CLI_CLIENT} --keys /root/keys.json --username-claim email \
         --group ops:operator --group shop=shop-devs:none --group support:viewer -y",
        provider.issuer()
    );
    run(host, "the site trusts the provider", &set)?;
    let status = up::qb(host, &["site", "status", "-o", "json"])?.ended(0)?.json()?;
    let (url, site) = (format!("https://{}:8443", host.address()), status["id"].as_str().context("no id")?);
    let person = |account: &str| {
        let qb = log_in(&binaries.qb, dir, &provider, (&url, site), account)?;
        anyhow::Ok(Qb { kubectl: Some(kubectl.to_owned()), ..qb })
    };
    a_developer_works_in_one_namespace(host, &person("dev")?, dir)?;
    roles_follow_the_groups(
        host,
        status["name"].as_str().context("no name")?,
        &person("ana")?,
        &person("vic")?,
    )?;
    run(host, "the audit names the people", "qb audit list | grep sso-dev-; qb audit verify")
}

#[test]
fn people_have_the_rights_of_their_groups() -> Result<()> {
    let (lab, binaries) = (Lab::create("t-sso")?, Binaries::find()?);
    let kubectl = ensure_folder(&lab, Version::first()?)?.join("bin/kubectl");
    let hosts = crate::ready::pool(&lab, 1)?;
    let done = lab.in_net(|| story(&hosts[0], &binaries, &kubectl));
    done.map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
