//! `qb node logs` and `qb node run-check`.

use std::time::Duration;

use qb_model::Millis;
use qb_model::question::{Check, Logs, MAX_LINES, Question};
use qb_portal::view::NodeView;

use crate::access::question::ask;
use crate::args::values;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::{clean, now};

use super::find::find;

/// Lines that are shown without `--since` and `--lines`.
const USUAL_LINES: u16 = 100;

/// `qb node logs`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node logs web-1
  qb node logs web-1 kubelet --since 1h
  qb node logs web-1 --follow")]
pub struct LogsArgs {
    /// The node
    pub node: String,
    /// A systemd unit, such as kubelet, or a static pod, such as etcd or kube-apiserver [default: the services of qb and Kubernetes]
    pub unit: Option<String>,
    /// Only lines of the last TIME, such as 10m or 2d
    #[arg(long, value_parser = values::life, value_name = "TIME")]
    pub since: Option<Duration>,
    /// How many of the newest lines to show [default: 100; with --since 2000]
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_LINES)), value_name = "N")]
    pub lines: Option<u16>,
    /// Print new lines as they come
    #[arg(short, long)]
    pub follow: bool,
}

pub(super) async fn run(session: &mut Session<'_>, args: &LogsArgs) -> Result<(), CliError> {
    let node = find(&session.api.nodes().await?, &args.node)?.clone();
    let follow = args.follow || session.ctx.globals.watch;
    let since = args.since.map_or(u64::MAX, values::millis);
    let lines = args.lines.unwrap_or(if args.since.is_some() { MAX_LINES } else { USUAL_LINES });
    let mut logs =
        Logs { unit: args.unit.clone(), since_ms: Millis(now().0.saturating_sub(since)), lines, follow };
    loop {
        let newest_us = print(session, &node, &Question::Logs(logs.clone())).await?;
        if !follow {
            return Ok(());
        }
        // A tunnel ends before its grant does. The next one goes on after the last line.
        (logs.since_ms, logs.lines) = (Millis(newest_us.div_ceil(1_000)), MAX_LINES);
    }
}

pub(super) async fn run_check(session: &mut Session<'_>, name: &str, check: Check) -> Result<(), CliError> {
    let node = find(&session.api.nodes().await?, name)?.clone();
    print(session, &node, &Question::Check(check)).await.map(drop)
}

/// Prints all replies to a question. Returns the microsecond of the newest line of a log.
async fn print(session: &mut Session<'_>, node: &NodeView, question: &Question) -> Result<u64, CliError> {
    question.validate().map_err(|why| CliError::usage(crate::error::sentence(&why)))?;
    let (mut replies, mut newest_us) = (ask(session, node, question).await?, None);
    let out = &session.ctx.out;
    while let Some(reply) = replies.next().await? {
        if let Some(why) = &reply.error {
            return Err(CliError::failed(format!("{} cannot answer: {}.", node.name, clean(why)))
                .remedy(format!("qb node show {}", node.name)));
        }
        if reply.is_cut {
            out.hint("There are more lines than are shown.");
        } else if reply.lines.is_empty() && newest_us.is_none() {
            out.hint(&format!("{} has no lines for {question}.", node.name));
        }
        for line in &reply.lines {
            match out.documents() {
                true => out.line(&serde_json::json!({"node": node.name, "line": line}))?,
                false => out.print(&format!("{}\n", clean(&line.replace('\t', " "))))?,
            }
        }
        if matches!(question, Question::Logs(Logs { follow: true, .. })) {
            out.end_if_unread()?;
        }
        newest_us = Some(reply.newest_us);
    }
    newest_us.ok_or_else(|| {
        CliError::unreachable(format!("{} closed the tunnel without an answer.", node.name))
            .remedy("qb doctor")
    })
}
