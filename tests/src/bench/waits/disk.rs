//! What the bundle of a cluster takes on the disk of each node, without containerd's own files.

use anyhow::{Context as _, Result};
use serde_json::json;

use super::site::{BUNDLES, Site, run, until};
use crate::bench::print;
use crate::lab::Host;

/// Sets `tree` to the unpacked bundle of `main`, and `file` to the agent's files of it without their endings.
const PATHS: &str = r#"tree=$(readlink -f /var/lib/qb/exec/clusters/main/current)
    digest=$(echo "${tree##*-}" | tr a-f A-F | basenc --base16 -d | basenc --base64url | tr -d =)
    file=/var/lib/qb/agent/blobs/$digest
    mib() { du -xsm "$@" 2>/dev/null | awk '{sum += $1} END {print sum + 0}'; }
"#;

/// Bytes do not differ between rounds, so there is one.
pub(super) fn measure(site: &Site, _rounds: u32) -> Result<()> {
    // Three voters and one worker hold the file: only with four workers is one sure to be left.
    site.with_cluster(1, 4)?;
    let workers = &site.hosts[1..];
    // That archive is the last. Nodes begin a minute after the last machine has joined.
    let is_compressed = format!(
        r#"{PATHS}tar -xOf "$tree/images/web.tar" --wildcards '*/layer.tar' | gzip -t &&
        test ! -e "$file.fetched" -o ! -e "$file.qbb""#
    );
    for host in &site.hosts {
        until(
            host,
            "its image archives, and a file that it fetched and keeps, are compressed",
            &is_compressed,
        )?;
    }
    let has_file =
        |host: &Host| run(host, &format!(r#"{PATHS}test -e "$file.qbb" -o -e "$file.qbz""#)).is_ok();
    site.first().eventually(crate::fleet::ENTER, "a worker lets go of the bundle's file", |_| {
        let done = !workers.iter().all(has_file);
        if !done {
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
        done.then_some(()).context("all workers have it")
    })?;
    let bundle: u64 = run(site.first(), &format!("stat -c %s {}", BUNDLES[0]))?.trim().parse()?;
    for host in &site.hosts {
        let sizes =
            r#"mib "$tree"; mib "$tree/images"; mib "$file".qb?; mib /var/lib/qb/agent /var/lib/qb/exec"#;
        let shown = run(host, &format!("{PATHS}{sizes}"))?;
        let sizes = shown.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let [tree, archives, file, all] =
            <[u64; 4]>::try_from(sizes).ok().context("du prints something else")?;
        let role = if host.index() == site.first().index() { "control plane" } else { "worker" };
        print(
            "disk",
            &json!({ "host": host.name(), "role": role, "holder": file > 0,
                "as_pushed": file >= bundle >> 20, "bundle_mib": bundle >> 20,
                "mib": tree + file, "tree_mib": tree, "archives_in_tree_mib": archives, "file_mib": file,
                "all_of_agent_and_executor_mib": all }),
        )?;
    }
    Ok(())
}
