//! `qb backup drill`: what a restore does with a backup, in a scratch folder that only this user can read.

use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use qb_backup::{EXECUTOR, SNAPSHOT};
use qb_drivers::options::inherited::Inherited;
use serde_json::{Value, json};

use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::text::{clean, count, plural, span};

use super::adopt::AdoptArgs;
use super::show;

pub(super) fn run(ctx: &Ctx, args: &AdoptArgs, etcdutl: Option<PathBuf>) -> Result<(), CliError> {
    let began = Instant::now();
    let (text, mut found) =
        if show::is_of_site(&args.file) { site(ctx, args)? } else { cluster(ctx, args, etcdutl)? };
    let took = began.elapsed().as_millis() as u64;
    (found["v"], found["took_ms"]) = (1.into(), took.into());
    if ctx.out.documents() {
        ctx.out.document(&found)
    } else {
        ctx.out.print(&format!("{text} That took {}; nothing was changed.", span(took)))
    }
}

fn site(ctx: &Ctx, args: &AdoptArgs) -> Result<(String, Value), CliError> {
    let (about, content) = show::open_site(ctx, &args.file, &args.with)?;
    let state = qb_model::backup::read(about.site, &content)
        .map_err(|e| CliError::refused(sentence(&e.to_string())))?
        .state;
    let (nodes, clusters, taken) =
        (state.nodes().len(), state.clusters().len(), ctx.out.clock().moment(about.taken));
    let text = format!(
        "Site {} can be restored as of {taken}, with {} and {}; its signatures are valid.",
        about.name,
        plural(nodes, "node"),
        plural(clusters, "cluster")
    );
    Ok((text, json!({"site": about.name, "nodes": nodes, "clusters": clusters})))
}

fn cluster(ctx: &Ctx, args: &AdoptArgs, etcdutl: Option<PathBuf>) -> Result<(String, Value), CliError> {
    let opener = show::read(&args.file)?;
    let backup = opener.header().backup.clone();
    let unwritable = |e| CliError::file("write", &std::env::temp_dir(), &e);
    let scratch = tempfile::tempdir().map_err(unwritable)?;
    // Both are private: the snapshot by this file's mode, the store by etcd's.
    let snapshot = tempfile::NamedTempFile::with_prefix_in(SNAPSHOT, scratch.path()).map_err(unwritable)?;
    let mut file: &File = snapshot.as_file();
    let identity =
        opener.open(&*show::seed(ctx, &args.with)?, &mut file).map_err(|e| show::wrong(&args.file, &e))?;

    let (program, store) =
        (etcdutl.or_else(of_own_cluster).unwrap_or_else(|| "etcdutl".into()), scratch.path().join("store"));
    snapshot_command(
        &program,
        &["restore".as_ref(), snapshot.path().as_ref(), "--data-dir".as_ref(), store.as_ref()],
    )?;
    let status = snapshot_command(
        &program,
        &["status".as_ref(), store.join("member/snap/db").as_ref(), "--write-out=json".as_ref()],
    )?;
    let status: Value = serde_json::from_slice(&status).unwrap_or_default();
    let Some(keys) = status["totalKey"].as_u64().filter(|_| status["revision"] == backup.revision) else {
        return Err(CliError::failed(format!(
            "The backup has revision {}, but the restored etcd data has revision {}.",
            backup.revision, status["revision"]
        ))
        .remedy("try another backup"));
    };
    if let Some(Inherited::Missing(why)) = super::adopt::inherited(&identity) {
        let why = clean(&why);
        return Err(CliError::failed(format!(
            "The backup is intact, but lacks the keys of encrypted Secrets, because {why}."
        ))
        .remedy(
            "keep the cluster's encryption configuration with it; with KMS, only etcdutl can restore it",
        ));
    }
    let taken = ctx.out.clock().moment(backup.taken);
    let text = format!(
        "Cluster {} can be restored as of {taken}, with {} keys. `qb backup volumes drill` tests its volumes.",
        backup.cluster,
        count(keys)
    );
    Ok((text, json!({"cluster": backup.cluster, "keys": keys, "revision": backup.revision})))
}

/// The `etcdutl` of a cluster that this machine is a node of.
fn of_own_cluster() -> Option<PathBuf> {
    let clusters = std::fs::read_dir(Path::new(EXECUTOR).join("clusters")).ok()?;
    clusters
        .flatten()
        .map(|cluster| cluster.path().join("current/bin/etcdutl"))
        .find(|program| program.is_file())
}

fn snapshot_command(program: &Path, args: &[&OsStr]) -> Result<Vec<u8>, CliError> {
    let ran = Command::new(program).arg("snapshot").args(args).output().map_err(|e| {
        CliError::usage(format!("The backup is intact, but {} cannot be run to restore it: {e}.", program.display()))
            .remedy("install etcd's tools, name the program with --etcdutl FILE, or run this as root on a node of a cluster")
    })?;
    if ran.status.success() {
        return Ok(ran.stdout);
    }
    let why = clean(String::from_utf8_lossy(&ran.stderr).lines().last().unwrap_or_default());
    Err(CliError::failed(format!("Cannot restore etcd data from the backup: {why}"))
        .remedy("try another backup"))
}
