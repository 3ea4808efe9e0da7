//! A site and real servers outside of it. As root, through `just test-servers`.

mod alerts;
mod backups;
mod buckets;
mod buckets_scripted;
mod large;
mod line;
mod proxy;
mod services;
mod successors;
mod volumes;

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::command::Ran;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;

const SOON: Duration = Duration::from_secs(60);

/// Runs `qb` with the words of a command, and more that may hold spaces.
fn qb(site: &Site, words: &str, more: &[String]) -> Result<Ran> {
    site.qb.run(&words.split(' ').chain(more.iter().map(String::as_str)).collect::<Vec<_>>())
}

fn ok(site: &Site, words: &str) -> Result<String> {
    Ok(qb(site, words, &[])?.ended(0)?.stdout.trim().to_owned())
}

/// The arguments that name a place. Its files are saved as on Windows.
fn place(site: &Site, url: &str, secret: &str, trust: &str) -> Result<Vec<String>> {
    let mut words = vec![url.to_owned()];
    for (flag, text) in
        [("secret-file", secret), ("trust", trust)].into_iter().filter(|(_, text)| !text.is_empty())
    {
        fs::write(site.dir.join(flag), format!("\u{feff}{}", text.replace('\n', "\r\n")))?;
        words.push(format!("--{flag}={}", site.dir.join(flag).display()));
    }
    Ok(words)
}

fn found(site: &mut Site) -> Result<()> {
    site.create()?;
    site.start()?;
    eventually(SOON, "three machines knock", || {
        ensure!(site.nodes()?.len() == 3);
        Ok(())
    })?;
    ok(site, "node authorize --waiting -y")?;
    eventually(SOON, "three machines vote", || {
        ensure!(site.view()?.voters.len() == 3);
        Ok(())
    })
}

/// Runs a story at a site of its own, with the addresses 127.0.`net`.11 to .13.
fn with_three_voters(net: u8, story: fn(&mut Site) -> Result<()>) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, net] };
    let mut site = Site::open_of(&layout, &Binaries::find()?, 3)?;
    found(&mut site).and_then(|()| story(&mut site)).map_err(|e| anyhow::anyhow!("{}\n{e:#}", site.tails(12)))
}
