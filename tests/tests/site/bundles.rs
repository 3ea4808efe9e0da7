//! A large bundle goes through a site: to those that install from it, and beside everything else.

use anyhow::{Context as _, Result, ensure};
use qb_drivers::bundle::{CHUNK_BYTES, packed, piece};
use qb_tests::http;
use qb_tests::kubernetes::sham_folder;
use qb_tests::site::Site;
use qb_tests::views::Node;
use qb_tests::wait::eventually;

use super::{SOON, authorized, or_logs};

/// Bytes of its largest file.
const IMAGES: usize = 96 << 20;
/// What an agent logs when it turns control away, or gives a peer up.
const TURNED_AWAY: [&str; 3] = ["stream refused", "ping failed: connection closed", "busy: "];

#[test]
fn a_large_bundle_goes_to_those_that_need_it_and_holds_nobody_up() {
    let mut fixture = authorized(34).expect("a site starts");
    let result = travels(&mut fixture.site);
    or_logs(&fixture, result);
}

#[test]
fn the_remedy_for_a_distrusted_publisher_finishes_an_attach() {
    let fixture = authorized(227).expect("a site starts");
    let result = distrusted(&fixture.site);
    or_logs(&fixture, result);
}

fn distrusted(site: &Site) -> Result<()> {
    site.qb.ok(&["cluster", "create", "clus100", "-y"])?;
    let key = site.qb.ok(&["key", "export-public", "lyon-publisher"])?.stdout;
    site.qb.ok(&["bundle", "distrust", key.trim(), "-y"])?;
    site.qb.ok(&["cluster", "attach", "clus100", "-n", "3", "-y", "--no-wait"])?;
    let remedy = eventually(3 * SOON, "a person is asked to trust the publisher", || {
        let shown = site.qb.json(&["cluster", "show", "clus100"])?;
        let waits = &shown["waiting_on"];
        ensure!(waits["clears"] == "person" && waits["host"].is_null(), "{waits}");
        let command = waits["command"].as_str().context("no command")?;
        ensure!(command.starts_with("qb bundle trust lyon-publisher "), "{waits}");
        Ok(command.to_owned())
    })?;
    site.qb.ok(&Vec::from_iter(remedy.split(' ').skip(1).chain(["-y"])))?;
    eventually(3 * SOON, "the cluster is ready", || {
        let shown = site.qb.json(&["cluster", "show", "clus100"])?;
        ensure!(shown["state"] == "ready", "{shown}");
        Ok(())
    })
}

fn holds(site: &mut Site, node: &str, digest: &str) -> Result<bool> {
    let state = site.agent(node)?.state.join("blobs");
    Ok(state.join(format!("{digest}.qbb")).exists())
}

fn travels(site: &mut Site) -> Result<()> {
    let (from, file) = (site.dir.join("files"), site.dir.join("k8s.qbb"));
    sham_folder(&from, IMAGES)?;
    let (from, file) = (from.to_string_lossy().into_owned(), file.to_string_lossy().into_owned());
    let build =
        ["bundle", "build", "--driver", "kubeadm", "--version", "1.36.2", "--from", &from, "-o", &file];
    let digest = site.qb.ok(&build)?.stdout.trim().to_owned();
    let key = site.qb.ok(&["key", "export-public", "lyon-publisher"])?.stdout;
    let door = format!("unix:{}", site.agent("node-1")?.socket().display());
    let refused = site.qb.run(&["--door", &door, "bundle", "push", &file])?;
    ensure!(refused.code != 0 && refused.stderr.contains("qb bundle trust NAME KEY"), "{}", refused.stderr);
    site.qb.ok(&["bundle", "trust", "acme", key.trim(), "-y"])?;
    site.qb.ok(&["--door", &door, "bundle", "push", &file])?;
    let other = format!("unix:{}", site.agent("node-5")?.socket().display());
    eventually(SOON, "a door lists what lies at another node", || {
        let listed = site.qb.ok(&["--door", &other, "bundle", "list"])?.stdout;
        ensure!(listed.contains(&digest), "{listed}");
        Ok(())
    })?;
    site.qb.ok(&["cluster", "create", "clus100", "--driver", "kubeadm", "--version", "1.36.2", "-y"])?;
    site.qb.ok(&["cluster", "attach", "clus100", "node-2", "node-3", "node-4", "-y", "--no-wait"])?;

    // While it travels, every door answers with the board that voters hold, and the log goes on.
    let mut asked = 0;
    eventually(3 * SOON, "the members hold the bundle", || {
        for at in 0..site.agents.len() {
            let (socket, path) = (site.agents[at].socket(), site.path("/nodes"));
            let nodes: Vec<Node> = http::get(&socket, &path)?;
            asked += 1;
            ensure!(nodes.len() == 5, "{} nodes", nodes.len());
        }
        for node in ["node-2", "node-3", "node-4"] {
            ensure!(holds(site, node, &digest)?, "{node} does not");
        }
        Ok(())
    })?;
    ensure!(asked >= site.agents.len(), "{asked} questions");
    ensure!(holds(site, "node-1", &digest)?, "it was pushed there");
    ensure!(!holds(site, "node-5", &digest)?, "node-5 is in the pool, and needs none");
    for agent in &site.agents {
        let log = std::fs::read_to_string(&agent.log)?;
        let line = log.lines().find(|line| TURNED_AWAY.iter().any(|words| line.contains(words)));
        ensure!(line.is_none(), "{}: {}", agent.spec.name, line.unwrap_or_default());
    }

    // A node whose file is compressed exports the bundle from that, and has it back as it was after a push.
    let (plain, back) = (std::fs::read(&file)?, format!("{file}.back"));
    let blobs = site.agent("node-5")?.state.join("blobs");
    std::fs::write(blobs.join(format!("{digest}.qbz")), compressed(&plain)?)?;
    site.qb.ok(&["--door", &other, "bundle", "export", &digest, "-o", &back])?;
    ensure!(std::fs::read(&back)? == plain && !holds(site, "node-5", &digest)?, "it was not read from there");
    site.qb.ok(&["--door", &other, "bundle", "push", &file])?;
    ensure!(std::fs::read(blobs.join(format!("{digest}.qbb")))? == plain, "the file differs");
    ensure!(!blobs.join(format!("{digest}.qbz")).exists(), "it is stored twice");
    Ok(())
}

/// A bundle in the form in which its holders keep it.
fn compressed(bundle: &[u8]) -> Result<Vec<u8>> {
    let (head, rest) = bundle.split_at(usize::try_from(piece::head_size(bundle)?)?);
    let (mut lengths, mut chunks) = (Vec::new(), Vec::new());
    for chunk in rest.chunks(CHUNK_BYTES) {
        let stored = packed::pack(chunk).unwrap_or_else(|| chunk.to_vec());
        lengths.extend_from_slice(&u32::try_from(stored.len())?.to_be_bytes());
        chunks.extend_from_slice(&stored);
    }
    Ok([head, lengths.as_slice(), chunks.as_slice()].concat())
}
