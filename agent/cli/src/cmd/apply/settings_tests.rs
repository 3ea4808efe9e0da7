#![allow(clippy::unwrap_used)]

use std::path::Path;

use qb_model::{Millis, NodeId};
use qb_portal::view::{NodeState, NodeView};

use super::super::file::{ClusterSpec, SiteFile};
use super::super::{input, merge};
use crate::error::CliError;

const IS: &str = "
clusters: {prod: {grants: {eve: view, eve/shop: edit}}}
maintenance: {window: sun 2-5 UTC, consent: off, drain_upgrades: on}
healing: {budget: 2, cordon_after: 5m, replace_after: 1h}
backups:
  schedule: {every: 1h, hourly: 24, daily: 14, monthly: 12}
  targets: {nas: {address: 'file:///mnt/nas', from: a}}
alerts:
  thresholds: {memory-low: {warning: 80, critical: 0}}
  channels:
    chat: {kind: slack, url: 'https://hooks.example', severity: warning, from: 'a,b', secret_env: CHANNEL_CHAT_SECRET}
";

fn read(folder: &Path, texts: &[&str]) -> Result<SiteFile, CliError> {
    let paths = Vec::from_iter((1..=texts.len()).map(|number| folder.join(format!("{number}.yaml"))));
    paths.iter().zip(texts).for_each(|(path, text)| std::fs::write(path, text).unwrap());
    Ok(merge::by_site(input::read(&paths)?.documents)?.remove(0))
}

/// The commands with their differences, or the error.
fn plan(texts: &[&str]) -> String {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("hook"), "https://hooks.example/services/hush\n").unwrap();
    let node =
        |n: u8, name: &str| NodeView::new(NodeId([n; 32]), name.parse().unwrap(), NodeState::Pool, Millis(0));
    let (is, mut steps) = (serde_saphyr::from_str::<SiteFile>(IS).unwrap(), Vec::new());
    let planned = read(folder.path(), texts).and_then(|wanted| {
        steps = super::super::difference::tests::between(&is, &wanted)?;
        super::add(&mut steps, (&is, &wanted), &[node(1, "a"), node(2, "b")], |who| who.as_str() != "bob")
    });
    let lines = steps.iter().map(|step| step.text() + &step.differences(&is).concat());
    let said = planned.map_or_else(|error| error.text, |()| Vec::from_iter(lines).join("; "));
    assert!(!said.contains("hush"), "{said}");
    said.replace(&format!("{}/", folder.path().display()), "").replace('\'', "")
}

#[test]
fn settings_that_the_site_has_plan_nothing() {
    for wanted in [
        IS,
        "site: lyon\nnodes:\n  # lyon-3: {labels: {a: b}}\n",
        "site: lyon\nbackups:\nalerts:\n  channels:\n  thresholds:\n    memory-low:\nhealing:\nmaintenance:\nclusters:\n  prod:\n    grants:\n",
        "maintenance: {drain-upgrades: true}\nbackups: {schedule: {every: 60m}, targets: {nas: {address: /mnt/nas}}}",
        "healing: {budget: 2, replace_after: 3600s}\nalerts: {thresholds: {Memory-Low: {warning: 80%}}}",
        "clusters: {prod: {grants: {Eve/Shop: Edit}}}",
        "alerts: {channels: {chat: {kind: Slack, secret_file: absent, from: 'B, a'}}}",
    ] {
        assert_eq!(plan(&[wanted]), "", "{wanted}");
    }
}

#[test]
fn settings_that_differ_become_commands() {
    for (wanted, expected) in [
        (
            "maintenance: {window: none, consent: off}",
            "qb node policy --window=none  ~ window: sun 2-5 UTC -> none",
        ),
        (
            "{backups: {schedule: {daily: 30}}, drains: {timeout: 600s}}",
            "qb node drain-policy --timeout=10m  + timeout: (unset) -> 10m; qb backup schedule --daily=30  ~ daily: 14 -> 30",
        ),
        (
            "clusters: {prod: {volume_backups: {limit: 1M}}}",
            "qb backup volumes enable prod --limit=1024 --neighbours=1  + limit: (unset) -> 1024  + neighbours: (unset) -> 1",
        ),
        ("healing: {budget: 2}", "qb heal set --budget=2 --cordon-after=5m  - replace_after: 1h -> (unset)"),
        (
            "clusters: {prod: {grants: {eve/shop: admin, group-ops: view}}}",
            "qb cluster grant prod eve --namespace=shop --role=admin  ~ role: edit -> admin; \
             qb cluster grant prod group-ops --role=view  + role: (unset) -> view",
        ),
        (
            "backups: {targets: {nas: {address: /mnt/nas, limit: 100}}}",
            "qb backup target add nas file:///mnt/nas --from=a --limit=100  + limit: (unset) -> 100",
        ),
        (
            "alerts: {channels: {chat: {kind: slack, secret_file: hook, from: b}}}",
            "qb alert channel add chat slack --from=b --secret-file=hook --severity=warning --url=https://hooks.example  \
             ~ from: a,b -> b",
        ),
    ] {
        assert_eq!(plan(&[wanted]), expected);
    }
}

#[test]
fn errors_name_file_and_line() {
    let chat =
        |fields: &str| format!("---\n---\nalerts:\n  channels:\n\n    chat: {{kind: slack, {fields}}}\n");
    for (texts, expected) in [
        (
            &["site: lyon\nnodes:\n  lyon-2: {labels: {a: b, a: c}}\n"][..],
            "1.yaml line 3: key `a` appears twice.",
        ),
        (&["site: lyon\nhealing:\n  budjet: 1"], "1.yaml line 2: healing: unknown field budjet."),
        (&["maintenance:\n  window:\n"], "1.yaml line 1: maintenance: `window` has no value."),
        (&["healing: {cordon_after: 1s}"], "1.yaml line 1: healing: cordon_after_s"),
        (&["site: lyon", "\u{feff}#\r\nmaintenance: {window: never}\r\n"], "2.yaml line 2: --window:"),
        (&["healing: {budget: 1}", "healing: {budget: 2}"], "2.yaml line 1: healing is described twice."),
        (&["clusters:\n  prod:\n    grants:\n      eve:\n"], "1.yaml line 4: The grant for eve has no role"),
        (&["clusters:\n  prod:\n    grants:\n      bob: view\n"], "1.yaml line 4: bob is neither"),
        (
            &["clusters: {prod: {grants: {Eve: view, eve: edit}}}"],
            "1.yaml line 1: clusters.prod.grants.eve is described twice.",
        ),
        (&["backups:\n  targets:\n    nas:\n"], "1.yaml line 3: target nas: `address` is missing."),
        (&[&chat("severity: critical")], "1.yaml line 6: channel chat changes, and would lose its secret."),
        (&[&chat("from: c")], "1.yaml line 6: There is no node c"),
        (&[&chat("secret: hush")], "1.yaml line 6: channel chat: unknown field secret."),
        (&[&chat("from: a, secret_env: 'https://a/hush'")], "1.yaml line 6: The name of a secrets variable"),
        (&[&chat("from: a, secret_env: QB_ABSENT")], "1.yaml line 6: The variable QB_ABSENT is not set"),
        (&[&chat("trust: \"PRIVATE KEY\\nhush\"")], "1.yaml line 6: The text holds a private key"),
    ] {
        let said = plan(texts);
        assert!(said.starts_with(expected), "{expected}\n{said}");
    }
}

#[test]
fn a_minor_version_is_its_newest_patch() {
    let versions = ["1.3.9", "1.35.2", "1.35.10", "1.36.0"].map(|version| version.parse().unwrap());
    for (typed, expected) in [
        ("1.35", "1.35.10"),
        ("v1.3", "1.3.9"),
        ("1.35.2", "1.35.2"),
        ("1.30", "There is no bundle of kubeadm 1.30."),
    ] {
        let mut spec: ClusterSpec = serde_saphyr::from_str(&format!("version: {typed}")).unwrap();
        let chosen = spec.choose_patch("kubeadm", versions.iter(), "qb bundle push");
        assert_eq!(chosen.map_or_else(|error| error.text, |()| spec.version.unwrap()), expected);
    }
}

#[test]
fn endpoints_that_a_cluster_lacks_are_added() {
    let created = ["first:443".to_owned()];
    for (is_new, wanted, expected) in [
        (false, "endpoints: [First:443]", "[] None"),
        (false, "endpoints: [first, b:6443]", r#"[] Some("a,b")"#),
        (false, "endpoints: [a:8443]", r#"[] Some("a:8443")"#),
        (false, "{endpoints: [b], options: {extra-endpoints: null}}", r#"[] Some("b")"#),
        (false, "endpoints: [first:1]", "Cannot use the endpoint: the cluster was created with first:443"),
        (false, "endpoints: [localhost]", "Cannot use the endpoint: localhost is reserved"),
        (true, "endpoints: [a:1, b:2, c, d, e, f]", r#"["a:1", "c", "d", "e"] Some("b:2,f")"#),
    ] {
        let mut spec: ClusterSpec = serde_saphyr::from_str(wanted).unwrap();
        let moved = spec.move_endpoints((!is_new).then_some(&created[..]), (!is_new).then_some("a"));
        let option = spec.options.get("extra-endpoints").cloned().flatten();
        let said = moved.map_or_else(|error| error.text, |()| format!("{:?} {option:?}", spec.endpoints));
        assert!(said.starts_with(expected), "{wanted}: {said}");
    }
}
