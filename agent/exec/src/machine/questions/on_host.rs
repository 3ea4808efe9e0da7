//! The fixed command of each question. Nothing that an operator typed reaches one, except the checked name of a unit.

use qb_model::question::{Check, Logs, MAX_LINES, Question, Reply};
use serde_json::Value;

use crate::host::Host;
use crate::host::programs::Call;
use crate::host::programs::SystemProgram::{self, Df, DpkgQuery, Ip, Journalctl, Ps, Rpm, Systemctl};
use crate::host::redact::Redactor;
use crate::machine::guard::logs::SERVICES;
use crate::service::progress::StepError;

/// Most characters of a line. Reports refer to the log for errors that are too long for them.
const LINE_CHARS: usize = 4_000;
/// Most bytes of a reply's lines. As JSON they can be twice as many, and must fit the helper's result.
const REPLY_BYTES: usize = 400 << 10;
/// Most bytes that are read of a program.
const OUTPUT_BYTES: usize = 32 << 20;

fn command(check: Check, has_dpkg: bool) -> (SystemProgram, &'static [&'static str]) {
    match check {
        // Only local ones: a dead file server would hang the question.
        Check::Disks => {
            (Df, &["-hl", "-x", "overlay", "--output=source,fstype,size,avail,pcent,ipcent,target"])
        }
        Check::Links => (Ip, &["-s", "address", "show"]),
        Check::Routes => (Ip, &["route", "show", "table", "all"]),
        Check::Processes => (Ps, &["-e", "-o", "pid,ppid,user,stat,pcpu,rss,etime,comm", "--sort=-rss"]),
        Check::Packages if has_dpkg => {
            (DpkgQuery, &["--show", "--showformat=${db:Status-Abbrev} ${binary:Package} ${Version}\\n"])
        }
        Check::Packages => (Rpm, &["--query", "--all"]),
        Check::KernelLog => (
            Journalctl,
            &["--dmesg", "--quiet", "--no-pager", "--no-hostname", "--output=short-iso", "--lines=500"],
        ),
        Check::Services => {
            (Systemctl, &["list-units", "--type=service,mount", "--no-pager", "--plain", "--full"])
        }
    }
}

/// Whether a line of a check is shown. Every pod adds mounts, which would bury the few that an alert can be about.
fn is_shown(check: Check, line: &str) -> bool {
    match (check, Vec::from_iter(line.split_whitespace()).as_slice()) {
        (Check::Disks, [_, "tmpfs", .., target]) => {
            !["/run/", "/var/lib/kubelet/pods/"].iter().any(|folder| target.starts_with(folder))
        }
        (Check::Services, [unit, _, "active", ..]) => !unit.ends_with(".mount"),
        _ => true,
    }
}

/// Runs the command of a question. Of the journal, only lines after the microsecond `after_us` count.
///
/// # Errors
/// The program is missing, or fails.
pub(crate) async fn answer(host: &Host, question: &Question, after_us: u64) -> Result<Reply, StepError> {
    let run = async |call: Call| {
        let name = call.name();
        host.programs
            .run(call.max_output(OUTPUT_BYTES))
            .await?
            .success(name, "`qb node logs NODE qb-exec` may show more")
    };
    match question {
        Question::Check(check) => {
            let (program, args) = command(*check, host.root.path().join("var/lib/dpkg/status").is_file());
            let text = Redactor::new([]).clean(&run(Call::system(program, args.iter().copied())).await?);
            let (lines, is_cut) = fit(text.lines().filter(|line| is_shown(*check, line)));
            Ok(Reply { lines, is_cut, ..Reply::default() })
        }
        Question::Logs(logs) => {
            let most = if after_us == 0 { logs.lines } else { MAX_LINES };
            let after_us = after_us.max(logs.since_ms.0.saturating_mul(1_000));
            let of_pod =
                logs.unit.as_deref().and_then(|pod| super::static_pods::entries(host.root.path(), pod));
            if let Some(mut entries) = of_pod {
                entries.retain(|(at, _)| *at > after_us);
                return Ok(newest_lines(&entries, after_us, most));
            }
            Ok(read_journal(
                &run(Call::system(Journalctl, journal_args(logs, after_us, most))).await?,
                after_us,
                most,
            ))
        }
    }
}

/// With `--reverse`, every version of journalctl takes the newest lines. One more shows whether some are left out.
fn journal_args(logs: &Logs, after_us: u64, most: u16) -> Vec<String> {
    let fixed = [
        "--quiet",
        "--no-pager",
        "--all",
        "--reverse",
        "--output=json",
        "--output-fields=MESSAGE,SYSLOG_IDENTIFIER",
    ];
    let units = logs.unit.as_deref().map_or(SERVICES.to_vec(), |unit| vec![unit]);
    let bounds = [format!("--lines={}", u32::from(most) + 1), format!("--since=@{}", after_us / 1_000_000)];
    fixed
        .map(str::to_owned)
        .into_iter()
        .chain(bounds)
        .chain(units.iter().map(|unit| format!("--unit={unit}")))
        .collect()
}

/// Words journalctl's JSON, which has the newest entry first.
fn read_journal(output: &[u8], after_us: u64, most: u16) -> Reply {
    let entry = |line: &[u8]| {
        let entry: Value = serde_json::from_slice(line).ok()?;
        let at: u64 = entry["__REALTIME_TIMESTAMP"].as_str()?.parse().ok()?;
        // What is not printable UTF-8 comes as a list of bytes.
        let message = entry["MESSAGE"].as_str().map(str::to_owned).unwrap_or_else(|| {
            String::from_utf8_lossy(
                &serde_json::from_value::<Vec<u8>>(entry["MESSAGE"].clone()).unwrap_or_default(),
            )
            .into_owned()
        });
        let time = jiff::Timestamp::from_microsecond(i64::try_from(at).ok()?).ok()?;
        (at > after_us).then(|| {
            (at, format!("{time:.3} {}: {message}\n", entry["SYSLOG_IDENTIFIER"].as_str().unwrap_or("-")))
        })
    };
    let entries: Vec<(u64, String)> = output.split(|byte| *byte == b'\n').filter_map(entry).collect();
    newest_lines(&entries, after_us, most)
}

/// The reply for entries of a log, each with its microsecond, newest first.
fn newest_lines(entries: &[(u64, String)], after_us: u64, most: u16) -> Reply {
    // A key can span entries, so all are cleaned as one text.
    let text: String = entries.iter().take(most.into()).rev().map(|(_, line)| line.as_str()).collect();
    let (mut lines, is_cut) = fit(Redactor::new([]).clean(text.as_bytes()).lines().rev());
    lines.reverse();
    let newest_us = entries.iter().map(|(at, _)| *at).max().unwrap_or(after_us);
    Reply { lines, is_cut: is_cut || entries.len() > most.into(), newest_us, error: None }
}

/// The first lines that fit a reply, and whether there are more.
fn fit<'a>(all: impl Iterator<Item = &'a str>) -> (Vec<String>, bool) {
    let (mut lines, mut bytes) = (Vec::new(), 0);
    for line in all {
        let line: String = line.chars().take(LINE_CHARS).collect();
        bytes += line.len() + 3;
        if bytes > REPLY_BYTES {
            return (lines, true);
        }
        lines.push(line);
    }
    (lines, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_show_what_alerts_name_without_the_mounts_of_pods() {
        for (check, line, expected) in [
            (Check::Disks, "log2ram tmpfs 128M 0 100% 1% /var/log", true),
            (Check::Disks, "tmpfs tmpfs 1G 1G 1% 1% /var/lib/kubelet/pods/a/volumes/b", false),
            (Check::Disks, "/dev/sdb ext4 1G 1G 1% 1% /var/lib/kubelet/pods/a/volumes/b", true),
            (Check::Disks, "shm tmpfs 64M 64M 0% 1% /run/qb/containerd/a/shm", false),
            (Check::Services, "srv.mount loaded failed failed /srv", true),
            (Check::Services, "srv.mount loaded active mounted /srv", false),
            (Check::Services, "cron.service loaded active running cron", true),
        ] {
            assert_eq!(is_shown(check, line), expected, "{line}");
        }
    }

    #[test]
    fn lines_come_once_in_order_and_without_secrets() {
        let output = br#"{"__REALTIME_TIMESTAMP":"3000000","MESSAGE":[27,91,50,74],"SYSLOG_IDENTIFIER":"a"}
{"__REALTIME_TIMESTAMP":"2000000","MESSAGE":"token abcdef.0123456789abcdef","SYSLOG_IDENTIFIER":"b"}
{"__REALTIME_TIMESTAMP":"1000000","MESSAGE":"sent before"}
"#;
        let reply = read_journal(output, 1_000_000, 5);
        assert_eq!(
            reply.lines,
            ["1970-01-01T00:00:02.000Z b: token [redacted]", "1970-01-01T00:00:03.000Z a: \\u{1b}[2J"]
        );
        assert_eq!((reply.newest_us, reply.is_cut), (3_000_000, false));
        let newest = read_journal(output, 0, 1);
        assert_eq!((newest.lines.as_slice(), newest.is_cut), (&reply.lines[1..], true));
        assert_eq!(read_journal(output, 3_000_000, 5), Reply { newest_us: 3_000_000, ..Reply::default() });
    }
}
