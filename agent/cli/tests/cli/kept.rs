//! What qb keeps inside a cluster, in words: labels, taints, add-ons.

use qb_cli::access::kubeconfig::server;
use qb_cli::args::values::load_balancer;
use qb_cli::cmd::cluster::ClusterCommand;
use qb_cli::cmd::cluster::addon::{AddonCommand, manifest_lines, table};
use qb_cli::cmd::cluster::label::taint_changes;
use qb_cli::cmd::cluster::show::labels_and_addons;
use qb_cli::cmd::{Command, help};
use qb_cli::out::paint::Paint;
use qb_cli::sentence;
use qb_cli::text::Clock;
use qb_model::action::{Action, NodeRole, PlacedNode, Taint};
use qb_model::{Digest, fields};
use qb_portal::view::{AddonState, AddonView};

use crate::made::{NOW, ago, cluster, member, waiting_node};

fn clock() -> Clock {
    Clock { now: NOW, zone: jiff::tz::TimeZone::UTC, is_exact: false }
}

fn strings(words: &[&str]) -> Vec<String> {
    words.iter().map(|w| (*w).to_owned()).collect()
}

pub(crate) fn addon(name: &str, state: AddonState, removed: bool, text: &str) -> AddonView {
    AddonView {
        name: name.parse().unwrap(),
        intent: Digest([1; 32]),
        lines: if removed { 0 } else { 12 },
        removed,
        state,
        since: ago(65_000),
        text: text.into(),
        remedy: if text.is_empty() { String::new() } else { "correct the manifest".into() },
        version: None,
        bundle: None,
        kubernetes: None,
        values: Vec::new(),
    }
}

/// The taints of a node after one command with the first changes, and another one with the second.
fn taints_after(commands: [&[&str]; 2]) -> Vec<Taint> {
    let (cluster, node, host) = ("c1".parse().unwrap(), waiting_node(1).id, "n1".parse().unwrap());
    let object = Action::ClusterLabel { cluster, node, host, labels: Vec::new(), taints: Vec::new() };
    let action = |words: &[&str]| fields::set(&object, &taint_changes(&strings(words)).unwrap()).unwrap();
    let actions = Vec::from_iter(commands.into_iter().filter(|words| !words.is_empty()).map(action));
    let Some(Action::ClusterLabel { taints, .. }) = fields::fold(&actions) else { panic!("{actions:?}") };
    taints
}

#[test]
fn taints_are_set_and_removed_by_key_or_by_key_and_effect() {
    let now = ["gpu=a100:NoSchedule", "gpu:NoExecute", "old:PreferNoSchedule"];
    let after = |changes: &[&str]| -> Vec<String> {
        let all = taints_after([&now, changes]);
        all.iter().map(|t| format!("{}={}:{}", t.key, t.value, t.effect.word())).collect()
    };
    let all = ["gpu=:NoExecute", "gpu=a100:NoSchedule", "old=:PreferNoSchedule"];
    assert_eq!(after(&[]), all);
    assert_eq!(after(&["gpu-"]), all[2..]);
    assert_eq!(after(&["gpu:NoSchedule-"]), [all[0], all[2]]);
    // As kubectl's users type it; another value is no other taint.
    assert_eq!(after(&["gpu=a100:NoSchedule-"]), [all[0], all[2]]);
    assert_eq!(after(&["gpu=other:NoSchedule-"]), [all[0], all[2]]);
    assert_eq!(after(&["gpu=a100-"]), all[2..]);
    assert_eq!(after(&["gpu=h100:NoSchedule", "old-"]), [all[0], "gpu=h100:NoSchedule"]);
    assert_eq!(after(&["a.example/b=c-d:NoExecute", "gpu-", "old-"]), ["a.example/b=c-d:NoExecute"]);
    for wrong in ["gpu", "gpu=a100", "gpu:Never", ":"] {
        let error = taint_changes(&strings(&[wrong])).unwrap_err();
        assert!(error.lines().join(" ").contains("effects are NoSchedule"), "{wrong}: {error:?}");
    }
}

#[test]
fn a_manifest_is_read_by_its_lines() {
    let text = "apiVersion: v1\r\nkind: ConfigMap\nmetadata:\n  name: a\n";
    assert_eq!(
        manifest_lines(text, "a.yaml").unwrap(),
        ["apiVersion: v1", "kind: ConfigMap", "metadata:", "  name: a"]
    );
    let large = "# a line of some length that says nothing\n".repeat(1_000);
    for (text, says) in [
        ("", "is empty"),
        ("\n \n", "is empty"),
        ("a: b\n\tc: d\n", "in line 2"),
        (
            large.as_str(),
            "has 42000 bytes in 1000 lines, allowed are 28672 in 2000: put a larger one into the bundle's manifests/",
        ),
        (r#"{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}}"#, "contains a Secret"),
        (r#"{"kind": "Secret", "apiVersion": "v1"}"#, "contains a Secret"),
    ] {
        let error = manifest_lines(text, "a.yaml").unwrap_err();
        assert!(error.lines().join(" ").contains(says), "{says}: {:?}", error.lines());
    }
    let choice = format!("apiVersion: addons.qb.io/v1\nversion: 2.0.0\nbundle: {}\n", Digest([9; 32]));
    assert!(manifest_lines(&choice, "a.yaml").is_ok());
}

#[test]
fn a_file_that_is_not_a_manifest_is_refused_before_signing() {
    let (lab, folder) = (crate::door::Lab::new(1), tempfile::tempdir().unwrap());
    assert_eq!(lab.qb(&["node", "authorize", "--waiting", "-y"]).code, 0);
    let write = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    let (site, sent) = (write("site.yaml", "clusters: {c1: {addons: {web: {file: web.yaml}}}}"), lab.sent());
    for (text, code, says) in [
        ("<html><body>404: Not Found</body></html>\n", 2, "line 1: this is not a Kubernetes object"),
        ("\u{feff}# values\r\nreplicaCount: 3\r\n", 2, "line 2: this is not a Kubernetes object"),
        ("---\n# Source: x\n---\n", 2, "line 1: there is no Kubernetes object"),
        ("apiVersion: v1\nkind: {{ .Values.kind }}\n", 2, "line 2: this is a template"),
        (
            "apiVersion: v1\nkind: &k Secret\nmetadata: {name: a}\ndata: {k: invented!}\n",
            2,
            "line 1: in Secret a, the value of k is not base64",
        ),
        (
            "{apiVersion: a.example/v1, kind: T, metadata: {name: a}, spec: {kind: Secret, data: {k: invented}}}",
            3,
            "line 1: a Secret is inside this object",
        ),
    ] {
        let file = write("web.yaml", text);
        for args in
            [&["cluster", "addon", "set", "c1", "web", "-f", &file, "-y"][..], &["apply", "-f", &site, "-y"]]
        {
            let ran = lab.qb(args);
            // Pipelines read the 2 of `qb apply` as a difference.
            let code = if args[0] == "apply" && code == 2 { 1 } else { code };
            assert!(ran.code == code && ran.err.contains(&format!("web.yaml, {says}")), "{ran:?}");
            assert!(!ran.err.contains("invented"), "{ran:?}");
        }
    }
    let inline = write("site.yaml", "clusters: {c1: {addons: {web: {manifest: 'replicaCount: 3'}}}}");
    let ran = lab.qb(&["apply", "-f", &inline, "-y"]);
    assert!(ran.err.contains("site.yaml line 1: manifest of add-on web, line 1"), "{ran:?}");
    assert_eq!(lab.sent(), sent);
}

#[test]
fn a_removal_shows_the_sites_plan_before_it_asks() {
    let lab = crate::door::Lab::new(1);
    assert_eq!(lab.qb(&["node", "authorize", "--waiting", "-y"]).code, 0);
    let ran = lab.qb(&["cluster", "addon", "remove", "c1", "web"]);
    let (plan, question) = (ran.err.find("~ cluster clus101"), ran.err.find("remove add-on web"));
    assert!(plan.is_some() && plan < question, "{ran:?}");
}

#[test]
fn the_list_and_the_page() {
    let addons = [
        addon("dns", AddonState::Applied, false, ""),
        addon("bad", AddonState::Failed, false, "kubectl apply ended with status 1: no kind Foo"),
        addon("new", AddonState::Waits, false, ""),
        addon("old", AddonState::Waits, true, ""),
    ];
    let text = table(&addons, &clock(), &Paint::PLAIN).render(&Paint::PLAIN, true, None);
    let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().take(4).collect()).collect();
    assert_eq!(rows[0], ["ADD-ON", "STATE", "LINES", "SINCE"]);
    for (row, (name, word)) in
        rows[1..].iter().zip([("dns", "applied"), ("bad", "failed"), ("new", "waiting"), ("old", "removing")])
    {
        assert!(row.contains(&name) && row.contains(&word), "{row:?}");
    }
    assert!(text.contains("no kind Foo; correct the manifest"), "{text}");
    let nodes = [waiting_node(1), waiting_node(2)];
    let mut shown = cluster(
        &"clus100".parse().unwrap(),
        &"kubeadm".parse().unwrap(),
        &"1.36.2".parse().unwrap(),
        Digest([9; 32]),
    );
    assert_eq!(labels_and_addons(&shown, &clock(), &Paint::PLAIN), "");
    shown.members =
        nodes.iter().map(|n| member(&nodes, &PlacedNode { node: n.id, role: NodeRole::Worker })).collect();
    shown.members[0].labels = strings(&["disk=ssd"]);
    shown.members[0].taints = strings(&["gpu:NoSchedule"]);
    let host = &shown.members[0].host;
    assert_eq!(
        labels_and_addons(&shown, &clock(), &Paint::PLAIN),
        format!("\nLabels and taints managed by qb:\n  {host}  disk=ssd, gpu:NoSchedule\n")
    );
    shown.addons = addons.to_vec();
    assert!(labels_and_addons(&shown, &clock(), &Paint::PLAIN).contains("dns"));
}

#[test]
fn what_is_signed_in_one_sentence() {
    let set = Action::ClusterAddonSet {
        cluster: "c1".parse().unwrap(),
        addon: "dns".parse().unwrap(),
        manifest: strings(&["kind: Service"]),
    };
    let gone = Action::ClusterAddonRemove { cluster: "c1".parse().unwrap(), addon: "dns".parse().unwrap() };
    let label = Action::ClusterLabel {
        cluster: "c1".parse().unwrap(),
        node: qb_model::NodeId([1; 32]),
        host: "n1".parse().unwrap(),
        labels: Vec::new(),
        taints: taints_after([&["gpu:NoSchedule"], &[]]),
    };
    let said = |action| sentence::of(action, &sentence::Hosts::new());
    assert_eq!(said(&set), "set add-on dns of cluster c1");
    assert_eq!(said(&gone), "remove add-on dns of cluster c1 and everything that it created");
    assert_eq!(
        said(&label),
        "set taint gpu:NoSchedule on n1 in cluster c1, replacing those that qb set before"
    );
}

#[test]
fn the_grammar() {
    let parsed = |words: &[&str]| help::parse(["qb", "cluster"].iter().chain(words).copied());
    let set = parsed(&["addon", "set", "c1", "dns", "-f", "dns.yaml", "--plan"]).unwrap();
    assert!(matches!(set.command, Some(Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(_))))));
    for wrong in [
        &["addon", "set", "c1", "dns", "a=b", "-f", "a"][..],
        &["addon", "set", "c1", "Dns", "-f", "a"],
        &["addon", "remove", "c1"],
        &["label", "c1", "n1"],
        &["taint", "c1"],
    ] {
        assert!(parsed(wrong).is_err(), "{wrong:?}");
    }
    assert!(parsed(&["label", "c1", "n1", "a=b", "c-"]).is_ok());
    assert!(parsed(&["taint", "c1", "n1", "a=b:NoSchedule", "c-"]).is_ok());
    assert!(parsed(&["kubeconfig", "c1", "--endpoint", "api:443"]).is_ok());
    assert!(parsed(&["kubeconfig", "c1", "--endpoint", "api:0"]).is_err());
    assert!(parsed(&["kubeconfig", "c1", "--endpoint", "api", "--direct"]).is_err());
}

#[test]
fn load_balancers_have_a_host_and_a_port() {
    for (text, want) in [
        ("api.example.com", Some("api.example.com:6443")),
        ("api.example.com:443", Some("api.example.com:443")),
        ("10.0.0.5", Some("10.0.0.5:6443")),
        ("[fd00::5]", Some("[fd00::5]:6443")),
        ("[fd00::5]:8443", Some("[fd00::5]:8443")),
        ("", None),
        ("api:", None),
        ("api:0", None),
        ("api:70000", None),
        ("api:1:2", None),
        ("fd00::5", None),
        ("[fd00::5", None),
        ("[api]:1", None),
        ("[fd00::5]8443", None),
        ("https://api.example.com", None),
        ("api.example.com/a", None),
        ("-a", None),
        ("a..b", None),
    ] {
        assert_eq!(load_balancer(text).ok().as_deref(), want, "{text}");
    }
}

#[test]
fn an_address_has_its_scheme_once() {
    assert_eq!(server("https://10.0.0.1:6443"), "https://10.0.0.1:6443");
    assert_eq!(server("10.0.0.1:6443"), "https://10.0.0.1:6443");
}
