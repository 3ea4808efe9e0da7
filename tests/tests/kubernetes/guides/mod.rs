//! The manual's commands, read from its pages. The tutorial runs from its first line to its last. Before it cleans up, each
//! `qb` command of the other guides is typed at its cluster, and must succeed or ask for confirmation. Nobody answers, so
//! the guides do not disturb one another; other suites test what the orders do.
//!
//! `exceptions.txt` lists the commands that need more than this laboratory has. Those must still be well-formed.

mod pages;
mod tutorial;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::command::Ran;
use qb_tests::fleet::LATE;
use qb_tests::lab::{Host, Kind, Lab};
use qb_tests::relay::Relay;
use qb_tests::surface::root;

use super::shell;
use pages::replaced;

const TUTORIAL: &str = "getting-started/tutorial.md";
/// The tutorial's first command that takes something away.
const CLEAN_UP: &str = "sudo qb cluster detach";
/// For how many seconds an exception may run. A malformed command ends at once.
const BRIEFLY_S: u64 = 3;

/// A fleet, and the files and keys that the guides name without making them.
const PREPARE: &str = r#"mkdir -p /root/files/rules /mnt/nas/qb /mnt/safe; cd /root/files
    echo 'a long passphrase for tests' >/root/passphrase; chmod 600 /root/passphrase
    qb key new other --no-passphrase; qb key new third --no-passphrase
    qb fleet create acme --relay $RELAY --relay-key=$RELAY_KEY --org acme --admin mira --key h1 -y
    qb fleet join h1 --label region=south -y
    qb node shell-policy --allow owners -y
    qb site enroll -o site.enroll.json; cp site.enroll.json lyon.enroll.json
    qb bundle export "$(qb bundle list -o name | head -1)" -o /root/k.qbb; ln -s /root/k.qbb kubernetes.qbb; ln -s /root/k.qbb k8s.qbb
    echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: default}}' | tee policies.yaml >rules/a.yaml
    sed 's/name: a,/name: b,/' policies.yaml >extra.yaml
    echo secret | tee token.txt >proxy.txt; printf 'ops\nsecret\n' >login.txt
    echo https://hooks.example/a >webhook.txt; echo 0123456789abcdef0123456789abcdef >key.txt
    cp /etc/kubernetes/pki/ca.crt company.pem; echo 'nameserver 192.0.2.1' >resolv.conf"#;

/// Types a command of a guide, in a folder and with a configuration that only this guide changes.
fn type_in(host: &Host, relay: &Relay, command: &str, limit_s: u64) -> Result<Ran> {
    let (url, key) = (relay.url(), format!("--relay-key={}", relay.key));
    let rules = [
        ("prod", "main"),
        ("cluster set shop", "cluster set main"),
        ("cluster delete shop", "cluster delete main"),
        ("key new lyon", "key new own"),
        ("--key lyon", "--key own"),
        ("lyon nice", "lyon"),
        ("lyon-publisher)\"", "h1-publisher)\""),
        ("qb admin add-key mira", "qb admin add-key root"),
        ("ADMIN KEY", "root $(qb key export-public h1)"),
        ("mira=KEY", "mira=$(qb key export-public third)"),
        ("KEY,KEY", "$(qb key export-public other),$(qb key export-public third)"),
        ("ID", "$(qb fleet show | sed -n 's/^id  *//p')"),
        ("SITE-ID", r#"$(sed -n 's/^id = "\(.*\)"/\1/p' $QB_CONFIG)"#),
        ("web-1:/var/log/syslog", "h2:/etc/hostname"),
        ("web-1:/etc/", "h2:/tmp/"),
        ("root ~/.ssh/qb.pub", "root $(qb key export-public other)"),
        ("node-1,node-2", "h1,h2"),
        ("lyon", "h1"),
        ("https://relay.example", url.as_str()),
        ("--relay-key KEY", key.as_str()),
        ("KEY", r#""$(qb key export-public other)""#),
        ("NODE", "h2"),
        ("OLD", "h2"),
        ("node-4", "h2"),
        ("web-1", "h2"),
        ("web-2", "h2"),
        ("lyon-7", "h2"),
        ("lyon-r1-01", "h2"),
        ("https://10.20.1.11:8443", "https://10.77.0.1:8443"),
    ];
    let script = format!(
        r#"cd /tmp/guide; export QB_CONFIG=/tmp/guide/config/config.toml QB_KEY=h1 QB_PASSPHRASE_FILE=/root/passphrase
        sudo() {{ "$@"; }}; {}"#,
        replaced(command, &rules)
    );
    host.exec_within(LATE * 2, &["timeout", "-k5", &limit_s.to_string(), "sh", "-euc", &script])
}

fn other_guides(host: &Host, relay: &Relay) -> Result<()> {
    shell::run(host, "a fleet", &format!("RELAY={} RELAY_KEY={}; {PREPARE}", relay.url(), relay.key))?;
    host.push_folder(&root().join("docs/examples/shops"), "/root/files/shops")?;
    let listed = std::fs::read_to_string(root().join("tests/tests/kubernetes/guides/exceptions.txt"))?;
    let exceptions =
        BTreeSet::from_iter(listed.lines().filter(|line| !line.is_empty() && !line.starts_with('#')));
    let (mut unused, mut faults, mut typed) = (exceptions.clone(), Vec::new(), [0, 0]);
    for page in pages::guides()?.iter().filter(|page| *page != TUTORIAL) {
        host.shell(
            "rm -rf /tmp/guide; cp -r /root/files /tmp/guide; cp -r /root/.config/qb /tmp/guide/config",
        )?;
        for command in pages::commands(page)?.iter().filter(|line| line.split(' ').any(|word| word == "qb")) {
            let is_exception = exceptions.contains(command.as_str());
            typed[usize::from(is_exception)] += 1;
            let ran = type_in(host, relay, command, if is_exception { BRIEFLY_S } else { LATE.as_secs() })?;
            let has_run =
                ran.code == 0 || ran.stderr.contains("Cannot ask for confirmation without a terminal");
            if !has_run {
                unused.remove(command.as_str());
            }
            let is_right = has_run || (is_exception && !ran.stderr.starts_with("error: "));
            if !is_right {
                faults.push(format!(
                    "docs/{page}: {command}\nended with {}: {}",
                    ran.code,
                    ran.stderr.trim()
                ));
            }
        }
    }
    eprintln!("typed {} commands of the guides, and {} exceptions", typed[0], typed[1]);
    ensure!(typed[0] > typed[1], "most commands are exceptions");
    faults.extend(unused.iter().map(|line| format!("exceptions.txt: this runs, or is in no guide: {line}")));
    ensure!(
        faults.is_empty(),
        "mend these, or list what they need in exceptions.txt:\n{}",
        faults.join("\n")
    );
    Ok(())
}

fn story(lab: &Lab, hosts: [&Host; 2]) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let relay = Relay::open(dir.path(), 18_480, &Binaries::find()?.with_relay()?)?;
    let commands = pages::commands(TUTORIAL)?;
    let end = commands.iter().position(|line| line.starts_with(CLEAN_UP)).context("it does not clean up")?;
    let mut reader = tutorial::Reader::new(lab, hosts, &relay);
    commands[..end].iter().try_for_each(|command| reader.type_in(command))?;
    other_guides(hosts[0], &relay)?;
    commands[end..].iter().try_for_each(|command| reader.type_in(command))
}

#[test]
fn the_commands_of_the_tutorial_and_the_guides_run() -> Result<()> {
    let lab = Lab::create("t-guides")?;
    let hosts = lab.boot(1..=2, &Kind::kubernetes())?;
    lab.in_net(|| story(&lab, [&hosts[0], &hosts[1]])).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(20)))
}
