#![allow(clippy::unwrap_used)]

use std::path::Path;

use futures::FutureExt as _;
use qb_model::action::{Action, AddonSecrets, ClusterSecret, Holder, NodeRole, PlacedNode};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::fleet::step::{Choice, SITE_WINDOW_IF_SET};
use qb_model::limits::DAY_MS;
use qb_model::settings::Settings;
use qb_model::{Millis, NodeId};
use qb_orders::site::{self, Addon, Cluster, Node};
use qb_orders::{Bundle, Request, Software, built_in_catalogue};
use serde_json::{Value, json};

use super::*;
use crate::cmd::cluster::addon::application::command::small_manifest;
use crate::cmd::cluster::addon::application::manifests;
use crate::cmd::help;
use crate::cmd::scope::handles_selector;
use crate::cmd::work::one_site_only;
use crate::local::keyfile::KeyFile;
use crate::openssh::SshKey;

const ID: SiteId = SiteId(Digest([1; 32]));
/// The intent of the upgrades that are running.
const UPGRADE: Digest = Digest([9; 32]);

/// Every command that works with `--sites`, and the order that it signs. `FILES` is the folder of [`files`].
const ROWS: &str = "
admin remove ana => admin.remove
agent stop => agent.upgrade.stop
agent upgrade 3f9a51c2 --batch 2 => agent.upgrade
alert channel remove team => alert.channel.remove
alert silence Node-Silent --on Till-1 --for 2h --reason works => alert.silence
alert threshold disk-nearly-full --warning 80 => alert.threshold
alert threshold disk-nearly-full --reset => alert.threshold
alert unsilence site-dark => alert.unsilence
backup schedule --every 15m => backup.schedule
backup target add nas /mnt/nas => backup.target.set
backup target add nas /mnt/nas --from=till-2,\ttill-3 => backup.target.set
backup target remove nas => backup.target.remove
bundle distrust KEY => publisher.remove
bundle floor kubeadm 1.34.0 => bundle.floor
bundle trust acme KEY => publisher.add
cluster addon remove shop traefik --delete ns/web => cluster.addon.remove
cluster addon set shop traefik replicas=2 => cluster.addon.set
cluster addon set shop web -f FILES/web.yaml => cluster.addon.set
cluster addon upgrade shop => cluster.addon.set
cluster attach shop -n 3 => cluster.attach
cluster attach shop till-4 --control-plane till-4 => cluster.attach
cluster backup shop => cluster.backup
cluster create new --version 1.36 --pods 10.8.0.0/16 => cluster.create
cluster delete shop => cluster.delete
cluster grant shop fleet-eve --role edit => cluster.grant
cluster group remove shop gpu => cluster.group.remove
cluster group set shop gpu --selector kind=gpu runtime=nvidia => cluster.group.set
cluster halt shop => cluster.upgrade.stop
cluster manage shop => cluster.manage
cluster registry import shop FILES/registries.yaml => cluster.registry
cluster registry remove shop quay.example => cluster.registry cluster.registry.login
cluster registry set shop quay.example --user robot --password-file FILES/password => cluster.registry.login
cluster release shop => cluster.release
cluster rotate-ca shop --pause 2h => cluster.ca.rotate
cluster set shop audit-log=on => cluster.configure
cluster set shop --rotate-key => cluster.configure
cluster ungrant shop fleet-eve => cluster.ungrant
cluster upgrade shop --version 1.36 --force => cluster.upgrade
heal pause => heal.pause
heal resume => heal.pause
heal set --budget 2 => heal.set
node cordon --all => node.maintain
node drain --cluster shop --force => node.maintain
node drain-policy --force => drain.set
node halt m1 => node.maintain.stop
node label till-1 disk=ssd gpu- => node.label
node policy --consent on => maintenance.set
node reboot --all --every 7d --for 10d => node.maintain
node set-ntp till-1 NTP.example.org => node.ntp
node uncordon --all => node.maintain
node update --cluster shop --security --window site --every 7d => node.maintain
policy set --browser-actions none --voters all => policy.set
recovery remove => recovery.set
recovery set KEY,KEY => recovery.set
relay add https://relay.example --relay-key KEY => relay.add
relay remove KEY => relay.remove
sso keys --issuer https://login.example --keys FILES/keys.json => sso.keys
sso remove --issuer https://login.example => sso.remove
sso revoke sso-ana-q3v7k2m5xa => sso.revoke
sso set --issuer https://login.example --cli-client qb --group ops:viewer --no-check => sso.set";

fn key(seed: u8) -> NodeId {
    NodeId(SecretKey::from_bytes(&[seed; 32]).public_key().0)
}

fn files() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let (x, y) =
        ("axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY", "T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU");
    let holders = vec![Holder { node: key(8), sealed: vec!["AAAA".to_owned()] }];
    let sealed = ClusterSecret { key: UPGRADE, check: UPGRADE, data: vec!["AAAA".to_owned()], holders };
    for (name, text) in [
        ("sealed.yaml", &*AddonSecrets { names: vec!["default/db".to_owned()], sealed }.lines().join("\n")),
        ("web.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: web}}\n"),
        ("registries.yaml", "mirrors: {quay.example: {endpoint: [m.example/v2/quay]}}"),
        ("password", "invented"),
        (
            "keys.json",
            &json!({"keys": [{"kty": "EC", "crv": "P-256", "kid": "a", "x": x, "y": y}]}).to_string(),
        ),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

fn parse(line: &str, folder: &Path) -> Option<(Ctx, Command)> {
    let line = format!("qb --config FILES/config.toml {line}").replace("KEY", &key(9).to_string());
    let words = line.split(' ').map(|word| word.replace("FILES", &folder.display().to_string()));
    let cli = help::parse(words).ok()?;
    Some((Ctx::new(cli.globals, &|_| None).ok()?, cli.command?))
}

/// Nothing here waits, so no command reaches a network.
fn work(ctx: &Ctx, command: &Command) -> Result<Work, CliError> {
    match command {
        Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(args))) if !args.is_of_catalogue() => {
            Ok(small_manifest(args, &manifests::read(&args.files)?, false)?.unwrap())
        }
        _ => command.request(ctx).now_or_never().unwrap(),
    }
}

/// A bundle of Kubernetes, one of the agent, and all of Traefik.
fn bundles() -> Vec<Bundle> {
    let releases = built_in_catalogue().remove(&"traefik".parse().unwrap()).unwrap().releases;
    let addons = releases.into_iter().map(|release| ("addon-traefik", release.version));
    let others =
        [("kubeadm", "1.36.2"), ("agent", "9.0.0")].map(|(name, version)| (name, version.parse().unwrap()));
    let bundle = |((name, version), at): ((&str, _), u8)| Bundle {
        digest: Digest([at; 32]),
        name: name.parse().unwrap(),
        version,
    };
    others.into_iter().chain(addons).zip(1..).map(bundle).collect()
}

/// The voter `till-1` and `till-2` run Kubernetes in `shop`, `till-3` is in a rehearsal, and `till-4` in the pool.
fn site(source: site::Source) -> Site {
    let mut site = Site { source, voters: [key(1)].into(), agent_upgrade: Some(UPGRADE), ..Site::default() };
    for (name, driver) in [("shop", "kubeadm"), ("play", "rehearsal")] {
        let plain = Cluster::new(&driver.parse().unwrap(), &"1.35.0".parse().unwrap(), Settings::default());
        let traefik = Addon { version: "3.6.12".parse().ok(), ..Addon::default() };
        let cluster = Cluster {
            upgrading_to: "1.35.1".parse().ok(),
            upgrade: Some(UPGRADE),
            options: [("encrypt-secrets".to_owned(), "on".to_owned())].into(),
            addons: [("traefik".parse().unwrap(), traefik)].into(),
            ..plain
        };
        site.clusters.insert(name.parse().unwrap(), cluster);
    }
    for (seed, cluster) in (1..).zip([Some("shop"), Some("shop"), Some("play"), None]) {
        let role = cluster.map(|_| if seed == 2 { NodeRole::Worker } else { NodeRole::ControlPlane });
        let (name, cluster) = (format!("till-{seed}"), cluster.map(|name| name.parse().unwrap()));
        site.nodes.push(Node { id: key(seed), name, labels: Default::default(), cluster, role });
    }
    site
}

/// What a site adds to a step whose turn has come at `now`, as the state machine would for [`site`].
fn complete(step: &Step, now: Millis) -> Action {
    let named = |host: &&qb_model::HostName| key(host.as_str()["till-".len()..].parse().unwrap());
    let nodes = Vec::from_iter(step.hosts().iter().map(named));
    let placed = nodes.iter().map(|node| PlacedNode { node: *node, role: NodeRole::ControlPlane });
    let mut choice =
        Choice { placed: placed.collect(), nodes, upgrade: Some(UPGRADE), key: 2, ..Choice::default() };
    match step {
        Step::UpgradeAgents { .. } => choice.nodes = vec![key(4)],
        Step::Maintain(it) => {
            let last = if it.cluster.is_none() && it.task.may_restart() { 4 } else { 2 };
            choice.nodes = Vec::from_iter((1..=last).map(key));
            choice.nodes.sort();
            choice.until = now.plus(u64::from(it.days) * DAY_MS);
        }
        _ => {}
    }
    step.complete(choice)
}

/// Sealing is random, so only who gets a secret is compared.
fn comparable(value: Value) -> Value {
    match value {
        Value::Array(all) => all.into_iter().map(comparable).collect(),
        Value::Object(mut fields) => {
            if fields.contains_key("holders") || fields.contains_key("sealed") {
                fields.retain(|name, _| !["sealed", "data", "key"].contains(&name.as_str()));
            }
            fields.into_iter().map(|(name, value)| (name, comparable(value))).collect()
        }
        other => other,
    }
}

fn one_site(ctx: &Ctx, (command, work): (&Command, &Work), software: Software<'_>) -> Vec<Action> {
    let site = site(site::Source::Log);
    let request = match (command, work.request()) {
        (Command::Agent(AgentCommand::Upgrade(args)), _) => args.request(&[key(4)]),
        (_, Some(request)) => request.clone(),
        (_, None) => return work.actions(ctx, ID, &site).unwrap().unwrap(),
    };
    qb_orders::plan(&request, &site, software).unwrap().orders.into_iter().map(|order| order.action).collect()
}

fn fleet(ctx: &Ctx, work: &Work, sites: &[(SiteId, Name, Site)]) -> Result<Vec<Step>, CliError> {
    let Some(request) = work.request() else { return Ok(parts(ctx, work, sites)?.remove(&ID).unwrap()) };
    planned::check(request, false)?;
    let software = Software { catalogue: &built_in_catalogue(), bundles: &bundles() };
    Ok(qb_orders::plan_many(request, sites, software)?.steps().cloned().collect())
}

fn lyon() -> (SiteId, Name, Site) {
    (ID, "lyon".parse().unwrap(), site(site::Source::Report))
}

#[test]
fn an_order_means_the_same_for_one_site_and_for_a_fleet_of_it() {
    let (folder, catalogue, bundles) = (files(), built_in_catalogue(), bundles());
    for (line, expected) in ROWS.trim().lines().map(|row| row.split_once(" => ").unwrap()) {
        println!("{line}");
        let (ctx, command) = parse(line, folder.path()).unwrap();
        let work = work(&ctx, &command).unwrap();
        let now = if let Some(Request::Maintain(it)) = work.request() { it.start } else { Millis(0) };
        let actions =
            one_site(&ctx, (&command, &work), Software { catalogue: &catalogue, bundles: &bundles });
        let steps = fleet(&ctx, &work, &[lyon()]).unwrap();
        let completed = Vec::from_iter(steps.iter().map(|step| complete(step, now)));
        assert_eq!(comparable(json!(completed)), comparable(json!(actions)), "{line}");
        let name = |step: &Step| step.check().map(|()| step.sample().inner().name()).unwrap();
        assert_eq!(Vec::from_iter(steps.iter().map(name)).join(" "), expected, "{line}");
    }
}

#[test]
fn every_command_for_many_sites_has_a_row() {
    let (folder, mut lacking) = (files(), Vec::new());
    let mut open = Vec::from_iter(
        help::command().get_subcommands().map(|noun| (noun.get_name().to_owned(), noun.clone())),
    );
    while let Some((path, verb)) = open.pop() {
        open.extend(verb.get_subcommands().map(|it| (format!("{path} {}", it.get_name()), it.clone())));
        if verb.has_subcommands() || verb.is_hide_set() || ROWS.contains(&format!("\n{path} ")) {
            continue;
        }
        // Its examples show whether it takes a selector.
        let help =
            verb.get_after_help().or(verb.get_after_long_help()).map(ToString::to_string).unwrap_or_default();
        let lines = help.lines().filter(|line| line.starts_with("  ") && line.contains(&path));
        let lines = lines.filter_map(|line| line.split_once("qb ")?.1.split(['>', '|', ')']).next());
        let examples = Vec::from_iter(lines.filter_map(|line| parse(line.trim(), folder.path())));
        // Fleets refuse the orders of newer feature levels.
        let is_refused = |work: Work| matches!(work.request(), Some(Request::Do(it)) if Step::Do(it.clone()).check().is_err());
        let takes_selector = |(ctx, command): &(Ctx, Command)| {
            command.plans()
                && !handles_selector(command)
                && !work(ctx, command).map_or_else(|e| e.text == one_site_only().text, is_refused)
        };
        if examples.is_empty() || examples.iter().any(takes_selector) {
            lacking.push(path);
        }
    }
    assert!(lacking.is_empty(), "these need a row, or an example that can be parsed: {lacking:?}");
}

/// The steps of a command line for lyon and these other sites.
fn steps_of(line: &str, others: &[Site]) -> Result<Vec<Step>, CliError> {
    let folder = files();
    let (ctx, command) = parse(line, folder.path()).unwrap();
    let others = others.iter().map(|site| (SiteId(Digest([2; 32])), "nice".parse().unwrap(), site.clone()));
    fleet(&ctx, &work(&ctx, &command)?, &Vec::from_iter(others.chain([lyon()])))
}

#[test]
fn what_only_one_site_can_complete_is_refused_for_many() {
    for (line, expected) in [
        ("node reboot till-1", "choose the machines with --all"),
        ("node revoke till-1", "neither --sites"),
        ("node update --all --window site --every 7d --waves 1", "--every cannot be combined"),
        ("policy set --voters till-1", "takes only `all`"),
        ("agent upgrade 3f9a51c2 --first till-1", "leave out --first"),
        ("cluster restore shop latest", "neither --sites"),
        ("cluster manage shop till-1", "neither --sites"),
        ("cluster addon set shop db -f FILES/sealed.yaml", "were sealed for another site"),
        ("cluster create new", "give --version"),
        ("alert silence node-silnet --for 1h --reason works", "Did you mean node-silent?"),
        ("alert threshold node-silent --reset", "has no thresholds"),
        ("backup schedule", "give --every"),
        ("backup target add nas /mnt/nas --from till-1,till-7", "has a node till-7"),
        ("sso remove", "name the provider"),
        ("site power-off", "neither --sites"),
    ] {
        let error = steps_of(line, &[]).unwrap_err();
        assert!(error.text.contains(expected), "{line}: {}", error.text);
    }
    assert!(steps_of("backup target add nas /mnt/nas --from till-1,till-7", &[Site::default()]).is_ok());
    assert_eq!(steps_of("cluster set shop audit-log=on --rotate-key", &[]).unwrap().len(), 2);
}

#[test]
fn maintenance_lasts_whole_rounds_and_stays_in_the_sites_windows_in_waves() {
    for (flags, window, days) in [
        ("", "", 1),
        (" --for 25h", "", 2),
        (" --every 7d --for 10d", "", 14),
        (" --waves 1", SITE_WINDOW_IF_SET, 30),
        (" --waves 1 --ignore-windows", "", 1),
        (" --waves 1 --window site", "site", 30),
    ] {
        let all = steps_of(&format!("node update --all{flags}"), &[]).unwrap();
        assert!(
            matches!(&all[..], [Step::Maintain(it)] if it.window == window && it.days == days),
            "{flags}: {all:?}"
        );
    }
}

#[test]
fn a_key_in_ssh_agent_becomes_the_recovery_key_of_no_site() {
    let (folder, key) = (files(), SshKey { public: key(9).public_key(), is_security_key: false });
    let (ctx, command) = parse("recovery set KEY --all-sites", folder.path()).unwrap();
    KeyFile::refer_to(&ctx.paths.key("soft"), key).unwrap();
    assert!(work(&ctx, &command).is_err_and(|error| error.text.contains("cannot decrypt backups")));
}

#[test]
fn a_name_that_two_machines_have_gets_no_secret() {
    let (_, _, mut site) = lyon();
    site.nodes[3].name = "till-2".to_owned();
    assert_eq!(site.holders(&["till-1".to_owned(), "till-2".to_owned()]).unwrap(), [key(1)]);
}
