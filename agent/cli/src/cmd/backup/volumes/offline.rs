//! `qb backup volumes drill` and `password`, which need only a target and a key.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use qb_backup::OpenError;
use qb_model::words::fingerprint;
use qb_model::{Millis, Name};
use qb_targets::restic::{PASSWORD, Repositories, Repository, RepositoryName, Server};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use zeroize::Zeroizing;

use crate::cmd::backup::place::PlaceArgs;
use crate::cmd::backup::{fetch, show};
use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::text::{clean, names};

/// Repositories at a target, and the key that opens them.
#[derive(Debug, clap::Args)]
pub struct OfflineArgs {
    /// The target.
    #[command(flatten)]
    pub place: PlaceArgs,
    /// Only the repository with this name
    pub repository: Option<String>,
    /// The key that opens the site's backups, by its name in `qb key list`
    #[arg(long, value_name = "NAME")]
    pub with: Name,
}

/// Opens a repository's sealed password with the seed of a key.
pub(super) fn open_password(
    name: &RepositoryName,
    file: &[u8],
    seed: &[u8; 32],
) -> Result<Zeroizing<String>, CliError> {
    let refused =
        |why: &str| CliError::refused(format!("Cannot open the password of {}: {why}.", name.as_str()));
    match qb_backup::open_password(file, seed) {
        Ok((password, digest)) if name.has_password(digest) => Ok(password),
        Err(OpenError::Key) => {
            let keys = qb_backup::describe_password(file).map(|(_, keys)| keys).unwrap_or_default();
            let keys = Vec::from_iter(keys.iter().map(|key| fingerprint(&key.0)));
            Err(refused("it is not encrypted to this key").remedy(format!("use one of: {}", names(&keys))))
        }
        _ => Err(refused("its file is damaged or was replaced").remedy("use a copy at another target")),
    }
}

/// A repository with its name, and its password or why that cannot be opened.
type Opened = (RepositoryName, Repository, Result<Zeroizing<String>, CliError>);

async fn open_all(ctx: &Ctx, args: &OfflineArgs, scratch: &Path) -> Result<Vec<Opened>, CliError> {
    let ((store, failed), seed) = (fetch::connect(&args.place)?, show::seed(ctx, &args.with)?);
    let (holder, mut all) = (Repositories::new(store, scratch.to_owned()), Vec::new());
    let mut found = Repository::at(&holder, "").siblings().await.map_err(&failed)?;
    found.retain(|name| args.repository.as_ref().is_none_or(|wanted| wanted == name));
    found.sort();
    for name in found.iter().filter_map(|name| RepositoryName::parse(name)) {
        let repository = Repository::at(&holder, name.as_str());
        let file = repository.read(PASSWORD).await.map_err(&failed)?.unwrap_or_default();
        let password = open_password(&name, &file, &seed);
        all.push((name, repository, password));
    }
    if all.is_empty() {
        return Err(CliError::failed("The target has no such backups of volumes.").remedy(super::list::LIST));
    }
    Ok(all)
}

fn scratch() -> Result<tempfile::TempDir, CliError> {
    tempfile::tempdir().map_err(|e| CliError::file("write", &std::env::temp_dir(), &e))
}

/// Prints what succeeded, and then fails with the first error. One repository that fails hides no other.
fn conclude(ctx: &Ctx, results: Vec<Result<(String, Value), CliError>>) -> Result<(), CliError> {
    let (lines, items): (Vec<String>, Vec<Value>) = results.iter().flatten().cloned().unzip();
    if ctx.out.documents() {
        ctx.out.document(&json!({"v": 1, "repositories": items}))?;
    } else if !lines.is_empty() {
        ctx.out.print(&lines.join("\n"))?;
    }
    let mut errors = results.into_iter().filter_map(Result::err);
    let first = errors.next();
    errors.for_each(|error| ctx.out.print_err(&error.to_string()));
    first.map_or(Ok(()), Err)
}

pub(super) async fn passwords(ctx: &Ctx, args: &OfflineArgs) -> Result<(), CliError> {
    let scratch = scratch()?;
    let show = |(name, _, password): Opened| {
        let (name, password) = (name.as_str(), password?);
        Ok((format!("{name}  {}", clean(&password)), json!({"name": name, "password": password.as_str()})))
    };
    conclude(ctx, open_all(ctx, args, scratch.path()).await?.into_iter().map(show).collect())
}

/// Runs restic, which gets the password on its standard input.
async fn restic(program: &Path, server: &Server, password: &str, args: &[&str]) -> Result<Vec<u8>, String> {
    let mut command = Command::new(program);
    // restic prefers these to the repository and the password that are given here.
    for name in
        ["RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND"]
    {
        command.env_remove(name);
    }
    command.env("RESTIC_REPOSITORY", format!("rest:http://qb:{}@127.0.0.1:{}/0/", server.token, server.port));
    command.args(args).args(["--quiet", "--no-cache"]).kill_on_drop(true);
    let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = started.map_err(|e| {
        format!("cannot run {}: {e}; install restic, or name it with --restic FILE", program.display())
    })?;
    if let Some(mut input) = child.stdin.take() {
        // If it has ended already, its own words say why.
        let _ = input.write_all(format!("{password}\n").as_bytes()).await;
    }
    let output = child.wait_with_output().await.map_err(|e| e.to_string())?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let printed = String::from_utf8_lossy(&output.stderr).replace(&server.token, "***");
    Err(server.error(0).unwrap_or_else(|| {
        printed.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default().to_owned()
    }))
}

/// The time in milliseconds of each claim's newest backup that has all files, from restic's list of snapshots.
///
/// # Errors
/// A claim has only backups that lack files.
fn newest_whole(snapshots: &[Value]) -> Result<BTreeMap<&str, u64>, String> {
    let mut newest = BTreeMap::<&str, Option<u64>>::new();
    for snapshot in snapshots {
        let tags =
            Vec::from_iter(snapshot["tags"].as_array().into_iter().flatten().filter_map(Value::as_str));
        let taken = tags.iter().find_map(|tag| tag.strip_prefix("taken=")?.parse::<u64>().ok());
        if let Some((claim, taken)) = snapshot["hostname"].as_str().zip(taken) {
            let known = newest.entry(claim).or_default();
            *known = tags.contains(&"qb-whole").then_some(taken).max(*known);
        }
    }
    let mut whole = BTreeMap::new();
    for (claim, taken) in newest {
        whole.insert(claim, taken.ok_or_else(|| format!("every backup of {claim} lacks files"))?);
    }
    Ok(whole)
}

async fn read_all(
    ctx: &Ctx,
    program: &Path,
    (name, repository, password): Opened,
) -> Result<(String, Value), CliError> {
    let (name, password) = (name.as_str(), password?);
    let failed =
        |why: String| CliError::failed(sentence(&clean(&format!("cannot read all of {name}: {why}"))));
    let server = Server::start(vec![repository]).await.map_err(|e| failed(e.to_string()))?;
    restic(program, &server, &password, &["check", "--read-data"]).await.map_err(failed)?;
    let listed = restic(program, &server, &password, &["snapshots", "--json"]).await.map_err(failed)?;
    let snapshots: Vec<Value> = serde_json::from_slice(&listed).unwrap_or_default();
    let newest = newest_whole(&snapshots).map_err(failed)?;
    if newest.is_empty() {
        return Err(failed("it has no backup of a volume".to_owned()));
    }
    let line = |(claim, taken): (&&str, &u64)| {
        format!("\n  {} can be restored as of {}.", clean(claim), ctx.out.clock().moment(Millis(*taken)))
    };
    let text =
        format!("All data of {name} was read, and is intact.{}", newest.iter().map(line).collect::<String>());
    Ok((text, json!({"name": name, "snapshots": snapshots.len(), "newest": newest})))
}

pub(super) async fn drill(ctx: &Ctx, args: &OfflineArgs, program: Option<PathBuf>) -> Result<(), CliError> {
    let (scratch, program, mut results) =
        (scratch()?, program.unwrap_or_else(|| "restic".into()), Vec::new());
    for opened in open_all(ctx, args, scratch.path()).await? {
        results.push(read_all(ctx, &program, opened).await);
    }
    conclude(ctx, results)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drill_counts_no_snapshot_that_lacks_files() {
        let all = [
            json!({"hostname": "a/db", "tags": ["taken=1", "qb-whole"]}),
            json!({"hostname": "a/db", "tags": ["taken=2", "qb-incomplete"]}),
            json!({"hostname": "by-hand"}),
        ];
        assert_eq!(newest_whole(&all), Ok(BTreeMap::from([("a/db", 1)])));
        assert_eq!(newest_whole(&all[1..]), Err("every backup of a/db lacks files".to_owned()));
    }
}
