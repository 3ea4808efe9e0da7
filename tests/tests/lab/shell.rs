//! Shells on a machine of the pool, through the relay. h2 is the only voter, and the sessions go to h3.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::command::Ran;
use qb_tests::fleet::{AGENT, EXEC, Fleet, LATE};
use qb_tests::lab::{Host, Kind};
use qb_tests::wait::eventually;
use rustix::process::{Pid, Signal, kill_process};

const RECORDINGS: &str = "/var/lib/qb/exec/shell";
/// A door that forwards the tunnel over the mesh and, unlike the relay, does not itself close that of a revoked key.
const VOTER_DOOR: &str = "--door https://10.77.0.2:8443";

struct Site {
    fleet: Fleet,
    voter: Host,
    node: Host,
}

type Stage = (&'static str, fn(&Site) -> Result<()>);

const STAGES: &[Stage] = &[
    ("refusals", refusals),
    ("command", command),
    ("terminal", terminal),
    ("copy", copy),
    ("forbidden", forbidden),
    ("renewal", renewal),
    ("revocation", revocation),
    ("full-disk", full_disk),
    ("no-leader", no_leader),
];

#[test]
fn a_machine_is_repaired_without_ssh() -> Result<()> {
    let fleet = Fleet::create("t-shell", "lyon")?;
    fleet.create_site()?;
    let nodes = fleet.machines([2, 3], &Kind::default())?;
    fleet.install_by_line(&nodes)?;
    fleet.await_knocks(&[2, 3])?;
    fleet.authorize(&nodes[..1])?;
    fleet.authorize(&nodes[1..])?;
    let [voter, node] = <[Host; 2]>::try_from(nodes).map_err(|_| anyhow!("two were booted"))?;
    let (site, mut failed) = (Site { fleet, voter, node }, Vec::new());
    for (name, stage) in STAGES {
        let began = Instant::now();
        if let Err(error) = stage(&site).and_then(|()| site.await_no_session()) {
            eprintln!("{}\n{name}: {error:#}", site.fleet.journals());
            failed.push(format!("{name}: {error:#}"));
        }
        eprintln!("{name:>12} {:6.1} s", began.elapsed().as_secs_f32());
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}

/// A command on the admin's computer that is still running.
struct Running {
    child: Child,
    log: PathBuf,
}

impl Running {
    fn types(&mut self, text: &str) -> Result<()> {
        Ok(self.child.stdin.as_mut().context("it has no input")?.write_all(text.as_bytes())?)
    }

    fn output(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(&self.log)?).into_owned())
    }

    fn shows(&self, text: &str) -> Result<String> {
        eventually(LATE, &format!("the session shows {text:?}"), || {
            let output = self.output()?;
            ensure!(output.contains(text), "{output}");
            Ok(output)
        })
    }

    fn ends(mut self, code: i32, text: &str) -> Result<()> {
        let status = eventually(LATE, "the session ends", || self.child.try_wait()?.context(self.output()?))?;
        let output = self.output()?;
        ensure!(
            status.code() == Some(code) && output.contains(text),
            "wanted {code} and {text:?}, got {status}: {output}"
        );
        Ok(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It has usually ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Site {
    /// Runs `qb` at the relay.
    fn qb(&self, words: &str, code: i32) -> Result<Ran> {
        self.fleet.far(&Vec::from_iter(words.split_whitespace()))?.ended(code)
    }

    fn refuses(&self, words: &str, why: &str) -> Result<()> {
        let ran = self.qb(words, 3)?;
        ensure!(ran.stderr.contains(why), "{words}: {}", ran.stderr);
        Ok(())
    }

    fn allow(&self, whom: &str) -> Result<()> {
        self.qb(&format!("node shell-policy -y --allow {whom}"), 0).map(drop)
    }

    /// Starts a script in the admin's folder, in which `$QB` goes to the relay.
    fn start(&self, script: &str) -> Result<Running> {
        let (qb, dir) = (&self.fleet.qb, self.fleet.dir.path());
        let (file, log): (File, _) = tempfile::NamedTempFile::new_in(dir)?.keep()?;
        let mut command = Command::new("sh");
        command
            .args(["-ec", script])
            .current_dir(dir)
            .stdin(Stdio::piped())
            .stdout(file.try_clone()?)
            .stderr(file);
        command.env("QB", qb.program.canonicalize()?).env("QB_CONFIG", &qb.config);
        command
            .env("QB_DOOR", format!("relay:{}", self.fleet.url()))
            .envs([("SHELL", "/bin/sh"), ("TERM", "dumb")]);
        command.envs(qb.roots.iter().map(|roots| ("SSL_CERT_FILE", roots)));
        Ok(Running { child: self.fleet.lab.in_net(|| Ok(command.spawn()?))?, log })
    }

    /// A session that echoes its input, beside a process that has left its process group.
    fn open(&self, flags: &str) -> Result<Running> {
        let mut session =
            self.start(&format!("exec \"$QB\" {flags} node shell h3 -- 'setsid sleep 7777 & cat'"))?;
        session.types("first line\n")?;
        session.shows("first line").map(|_| session)
    }

    fn await_no_session(&self) -> Result<()> {
        self.node.eventually(LATE, "no process of a session is left", |host| {
            let left = host
                .shell("systemctl list-units --no-legend 'qb-shell-*'; pgrep -fx 'sleep 7777' || true")?
                .stdout;
            ensure!(left.trim().is_empty(), "{left}");
            Ok(())
        })
    }

    fn await_audit(&self, text: &str, times: usize) -> Result<String> {
        eventually(LATE, &format!("the audit has {text:?}"), || {
            let audit = self.fleet.local(&self.voter, "/audit")?;
            let records = audit["records"].as_array().context("the audit has no records")?;
            let all = Vec::from_iter(records.iter().filter_map(|it| it["sentence"].as_str())).join("\n");
            ensure!(all.matches(text).count() >= times, "{all}");
            Ok(all)
        })
    }
}

fn refusals(site: &Site) -> Result<()> {
    for (name, role, class) in [
        ("ana", "owner", "cli"),
        ("jon", "operator", "cli"),
        ("kim", "operator", "cli"),
        ("eve", "viewer", "cli"),
        ("web", "operator", "browser"),
        ("bot", "operator", "automation"),
    ] {
        site.fleet.qb.ok(&["key", "new", name, "--no-passphrase"])?;
        let key = site.fleet.qb.ok(&["key", "export-public", name])?.stdout;
        site.qb(
            &format!("admin add {name} -y --confirm {name} --role {role} --class {class} --public-key={key}"),
            0,
        )?;
    }
    let refuses =
        |key: &str, why| site.refuses(&format!("--key {key} node shell h3 -- touch /root/refused"), why);
    refuses("ana", "(shell_off)")?;
    site.qb("--key jon node shell-policy -y --allow operators", 3)?;
    site.allow("owners")?;
    refuses("jon", "(role)")?;
    site.allow("operators")?;
    for (key, why) in [("eve", "(role)"), ("web", "class"), ("bot", "class")] {
        refuses(key, why)?;
    }
    ensure!(
        site.qb("node shell-policy -o json", 0)?.json()?["allow"] == "operators",
        "another policy is shown"
    );
    site.node.shell("test ! -e /root/refused").map(drop)
}

fn command(site: &Site) -> Result<()> {
    let script = r#"printf 'piped-in\n' | "$QB" --key jon node shell h3 -- 'cat; id -u; uname -n; echo oops >&2; exit 42' >out"#;
    site.start(script)?.ends(42, "oops")?;
    let output = fs::read_to_string(site.fleet.dir.path().join("out"))?;
    ensure!(output == "piped-in\n0\nh3\n", "{output:?}");

    let audit = site.await_audit("jon ended a session", 1)?;
    let digest = site
        .node
        .shell(&format!("cd {RECORDINGS}; grep -q piped-in *-jon-* && sha256sum *-jon-* | cut -c-64"))?
        .stdout;
    ensure!(audit.contains("jon requested a command") && audit.contains(digest.trim()), "{digest}: {audit}");
    ensure!(!(audit + &site.fleet.journals()).contains("oops"), "the command is in the audit or a journal");
    let modes = site.node.shell(&format!("stat -c '%U %a' {RECORDINGS} {RECORDINGS}/*"))?.stdout;
    ensure!(modes == "root 700\nroot 600\n", "{modes}");
    let own =
        fs::read_dir(site.fleet.dir.path().join("recordings"))?.next().context("qb has no recording")??;
    ensure!(own.metadata()?.permissions().mode() & 0o777 == 0o600, "the recording of qb is not private");
    ensure!(fs::read_to_string(own.path())?.contains("piped-in"), "the recording of qb lacks the input");
    site.qb("node shell h3 -- no-such-program now", 127).map(drop)
}

fn terminal(site: &Site) -> Result<()> {
    let inner = r#"tty >tty; stty rows 31 cols 97; old=$(stty -g); "$QB" node shell h3; code=$?; [ $old = $(stty -g) ] && exit $code"#;
    let mut session = site.start(&format!("exec script -qec '{inner}' /dev/null"))?;
    session.shows("root@h3")?;
    session.types("sh -c 'while stty size; do sleep 0.2; done'\r")?;
    session.shows("31 97")?;
    site.start("stty -F $(cat tty) rows 40 cols 120")?.ends(0, "")?;
    session.shows("40 120")?;
    session.types("\x03")?;
    session.shows("^C")?;
    session.types("echo status=$?; exit 9\r")?;
    session.ends(9, "status=130")
}

fn copy(site: &Site) -> Result<()> {
    site.node.shell("install -m 640 -o qb /dev/null /root/data")?;
    let script = format!(
        r#"head -c 3000000 /dev/urandom >data; mkdir back
        "$QB" node cp data h3:/root; "$QB" {VOTER_DOOR} node cp h3:/root/data back; cmp data back/data"#
    );
    site.start(&script)?.ends(0, "")?;
    let file = site.node.shell("stat -c '%U %a %s' /root/data")?.stdout;
    ensure!(file.trim() == "qb 640 3000000", "{file}");
    site.start(r#""$QB" node cp h3:/missing back/data"#)?.ends(1, "cannot read /missing")?;
    site.start(r#"cmp data back/data; test "$(ls -A back)" = data"#)?.ends(0, "")
}

fn forbidden(site: &Site) -> Result<()> {
    let session = site.open("")?;
    site.node.shell("mkdir -p /etc/qb; touch /etc/qb/no-shell")?;
    session.ends(3, "(forbidden)")?;
    site.refuses("node shell h3 -- true", "(forbidden)")?;
    site.node.shell("mv /etc/qb/no-shell /etc/qb/hold")?;
    site.refuses("node shell h3 -- true", "(held)")?;
    site.node.shell("rm /etc/qb/hold").map(drop)
}

fn renewal(site: &Site) -> Result<()> {
    site.allow("operators --renew-every 12s")?;
    let mut session = site.open("--key jon")?;
    // The fourth renewal comes after the first period has ended.
    site.await_audit("jon signed the renewal", 4)?;
    session.types("still open\n")?;
    session.shows("still open")?;
    let qb = Pid::from_child(&session.child);
    kill_process(qb, Signal::STOP)?;
    site.await_no_session()?;
    kill_process(qb, Signal::CONT)?;
    session.ends(3, "(expired)")
}

fn revocation(site: &Site) -> Result<()> {
    site.allow("operators")?;
    let (removed, mut other) = (site.open(&format!("--key kim {VOTER_DOOR}"))?, site.open("")?);
    site.qb("admin remove kim -y --confirm kim", 0)?;
    removed.ends(3, "(revoked)")?;
    site.await_audit("kim was cut off", 1)?;
    other.types("still open\n")?;
    other.shows("still open")?;
    site.allow("nobody")?;
    other.ends(3, "(shell_off)")?;
    site.allow("operators")
}

fn full_disk(site: &Site) -> Result<()> {
    let session = site.open("")?;
    site.node.ok(&["systemctl", "stop", EXEC])?;
    session.ends(4, "was lost")?;
    site.node.small_disk(RECORDINGS, 1024)?;
    site.node.fill_disk(RECORDINGS)?;
    site.node.ok(&["systemctl", "start", EXEC])?;
    let ran = eventually(LATE, "the agent has found its executor", || {
        site.qb("node shell h3 -- echo repaired", 0)
    })?;
    ensure!(ran.stderr.contains("on its disk (no storage space)"), "{}", ran.stderr);
    site.node.shell("grep -q repaired /run/qb/exec/shell/*.cast").map(drop)
}

fn no_leader(site: &Site) -> Result<()> {
    let word_after = |text: &str, mark: &str| {
        let rest = text.split(mark).nth(1).and_then(|rest| rest.split_whitespace().next());
        rest.map(str::to_owned).with_context(|| format!("{mark:?} is not in {text}"))
    };
    let pending = site.fleet.near(2, &["policy", "set", "--owners-needed", "2", "-y"])?.ended(7)?;
    let intent = word_after(&pending.stderr, "qb intent approve")?;
    site.fleet.near(2, &["--key", "ana", "intent", "approve", &intent, "-y"])?.ended(0)?;
    // With a leader, one signature is still enough. h3 knows the new quorum after this.
    site.qb("--key jon node shell h3 -- true", 0)?;

    site.voter.ok(&["systemctl", "stop", AGENT])?;
    let session = site.start(r#"exec "$QB" node shell h3 -- touch /root/repaired"#)?;
    let code = word_after(&session.shows("--approve mira:")?, "--approve")?;
    let approve = format!("node shell h3 -y --approve {code}");
    site.refuses(&format!("--key jon {approve}"), "only owners")?;
    site.qb(&approve, 0)?;
    site.refuses(&format!("--key ana {}", approve.replace("mira:", "jon:")), "no request with this code")?;
    site.node.shell("test ! -e /root/repaired")?;
    site.qb(&format!("--key ana {approve}"), 0)?;
    session.ends(0, "enters the audit later")?;
    site.node.shell("test -e /root/repaired")?;

    site.node.ok(&["systemctl", "restart", AGENT])?;
    site.voter.ok(&["systemctl", "start", AGENT])?;
    site.await_audit("mira was admitted without a leader, on the signatures of ana, mira", 1)?;
    site.fleet.near(2, &["audit", "verify"])?.ended(0).map(drop)
}
