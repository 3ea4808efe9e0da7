//! What `qb cluster create` makes, if nobody says it.

use std::io::Write as _;
use std::process::{Command, Stdio};

use qb_cli::cmd::bundle::choose::driver;
use qb_cli::cmd::cluster::ClusterCommand;
use qb_cli::cmd::cluster::create::CreateArgs;
use qb_cli::cmd::{Command as Noun, help};
use qb_model::{Digest, Name};
use qb_portal::view::{BundleView, NodeState, NodeView};

use crate::door::Lab;
use crate::made::waiting_node;

fn args(words: &[&str]) -> CreateArgs {
    match help::parse(["qb", "cluster", "create", "c1"].iter().chain(words).copied()).unwrap().command {
        Some(Noun::Cluster(ClusterCommand::Create(args))) => args,
        other => panic!("{other:?}"),
    }
}

fn bundle(name: &str) -> BundleView {
    BundleView {
        digest: Digest([7; 32]),
        name: name.parse().unwrap(),
        version: "1.35.8".parse().unwrap(),
        size: 9,
        publisher: Some("acme".parse::<Name>().unwrap()),
    }
}

fn machine(state: NodeState, executor: Option<&str>) -> NodeView {
    let mut node = waiting_node(1);
    (node.state, node.executor) = (state, executor.map(str::to_owned));
    node
}

#[test]
fn the_driver_that_nobody_named() {
    let able = [machine(NodeState::Pool, None), machine(NodeState::Attached, Some("0.2.0"))];
    let unable = [machine(NodeState::Pool, None), machine(NodeState::Waiting, Some("0.2.0"))];
    let of = |words: &[&str], held: &str, nodes: &[NodeView], can_ask: bool| {
        let args = args(words);
        driver((&args.request().unwrap(), args.bundle.as_deref()), &[bundle(held)], nodes, can_ask).to_owned()
    };
    assert_eq!(of(&[], "kubeadm", &able, true), "kubeadm");
    assert_eq!(of(&[], "rehearsal", &able, true), "kubeadm", "its bundle is offered");
    assert_eq!(of(&[], "kubeadm", &unable, true), "rehearsal");
    assert_eq!(of(&[], "kubeadm", &able, false), "rehearsal", "scripts get what they always got");
    assert_eq!(of(&["--driver", "rehearsal"], "kubeadm", &able, true), "rehearsal");
    assert_eq!(of(&["--endpoint", "k8s.example.com"], "rehearsal", &unable, false), "kubeadm");
    let digest = Digest([7; 32]).to_string();
    assert_eq!(of(&["--bundle", &digest], "kubeadm", &unable, false), "kubeadm", "what the bundle is for");
}

/// Runs `qb` on a terminal, where somebody types a line. Returns what the terminal shows.
fn typed(lab: &Lab, words: &str, line: &str) -> String {
    let mut command = Command::new("script");
    command.args(["-qec", &format!("{} {words}", env!("CARGO_BIN_EXE_qb")), "/dev/null"]);
    command.env_clear().env("QB_CONFIG", lab.folder.path().join("config/config.toml")).env("USER", "mira");
    command
        .env("PATH", "/usr/bin:/bin")
        .env("TERM", "dumb")
        .env("SHELL", "/bin/sh")
        .current_dir(lab.folder.path());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(line.as_bytes()).unwrap();
    let shown = child.wait_with_output().unwrap().stdout;
    String::from_utf8_lossy(&shown).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn kubernetes_is_offered_with_one_question() {
    let lab = Lab::new(2);
    assert_eq!(lab.qb(&["node", "authorize", "--waiting", "-y"]).code, 0);
    for node in &mut lab.site.lock().nodes {
        node.executor = Some("0.2.0".into());
    }
    let sent = lab.sent().len();
    let shown = typed(&lab, "cluster create prod", "n\n");
    assert!(shown.contains("accept bundles of publisher lyon-publisher, download Kubernetes 1."), "{shown}");
    assert!(shown.contains("send it to the site, and create cluster prod from it? [y/N]"), "{shown}");
    assert!(shown.contains("You declined. Nothing was signed or sent."), "{shown}");
    assert_eq!(lab.sent().len(), sent);
}
