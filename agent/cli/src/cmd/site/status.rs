//! `qb site status`.

use qb_portal::view::SiteView;

use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::paint::{Paint, Tone};
use crate::out::proof::status_line;
use crate::out::waiting;
use crate::text::{Clock, clean, count, names, plural, short_hash};

pub(super) async fn status(session: &mut Session<'_>) -> Result<(), CliError> {
    let ctx = session.ctx;
    print_or_watch(session, false, async |session| {
        let mut site = session.api.site().await?;
        let (tone, proof) = status_line(session, &mut site).await?;
        ctx.out.set_stale(waiting::stale(&site).cloned());
        let tone = if tone == Tone::Good && ctx.out.stale().is_some() { Tone::Unknown } else { tone };
        let text = page(&site, &ctx.out.clock(), &ctx.out.paint)
            + &format!("  {:<9} {} {}\n", "proof", ctx.out.paint.marked(tone), clean(&proof));
        let lines = vec![text.replace('\n', "; ")];
        Ok(Listing { items: vec![(site.name.to_string(), site)], text, footer: None, lines })
    })
    .await?;
    // The page has given the reason.
    ctx.out.stale().map_or(Ok(()), |_| Err(CliError { exit: Exit::Unreachable, ..CliError::failed("") }))
}

/// Whether the site waits for a leader. One that has lost its majority still names itself in `leader`.
fn lacks_leader(site: &SiteView) -> bool {
    site.waiting_on.iter().any(|waits| waits.code == "site.leader")
}

/// The tone of the site as a whole.
pub fn tone(site: &SiteView) -> Tone {
    match (site.founded, site.leader, site.waiting_on.is_empty()) {
        (false, ..) => Tone::You,
        _ if waiting::stale(site).is_some() || lacks_leader(site) => Tone::Broken,
        (true, None, _) => Tone::Broken,
        (true, Some(_), true) => Tone::Good,
        (true, Some(_), false) => Tone::Busy,
    }
}

/// How many voters answer, and how many more may fail.
pub fn voters(site: &SiteView) -> String {
    if !site.founded {
        return "not founded yet".to_owned();
    }
    if waiting::stale(site).is_some() {
        return "offline; what follows is its last known state".to_owned();
    }
    let answer = site.voters.iter().filter(|v| v.connected || v.node == site.door.node).count();
    if lacks_leader(site) {
        return format!("{answer} of {} voters answer, no leader", site.voters.len());
    }
    let leader =
        site.voters.iter().find(|v| v.leader).map(|v| format!(", leader {}", v.host)).unwrap_or_default();
    format!("{answer} of {} voters answer{leader}, {} may fail", site.voters.len(), site.may_fail)
}

/// The output of `qb site status`.
pub fn page(site: &SiteView, clock: &Clock, paint: &Paint) -> String {
    let c = &site.counts;
    let nodes = plural((c.waiting + c.pool + c.attached + c.detaching) as usize, "machine");
    let trust = if site.trust == "provisional" {
        "provisional: if your key is lost, so is the site; add a recovery key: qb recovery set"
    } else {
        site.trust.as_str()
    };
    let state = format!("{}, hash {}", count(site.head.index), short_hash(&site.head.hash.0));
    let mut out = format!("{} {}  {}\n", paint.marked(tone(site)), site.name, voters(site));
    let mut row = |name: &str, text: String| out.push_str(&format!("  {name:<9} {}\n", clean(&text)));
    row("id", site.id.short());
    row("words", site.words.clone());
    row("trust", trust.to_owned());
    let trusted =
        "trusted: whoever controls the relay's pages could become root here; to end that: qb site lock";
    row("portal", (if site.trusts_portal { trusted } else { "locked" }).to_owned());
    row("nodes", format!("{nodes}: {} waiting, {} pool, {} attached", c.waiting, c.pool, c.attached));
    row("clusters", site.clusters.to_string());
    row("state", state);
    row("door", format!("{}, agent {}", site.door.host, site.door.agent));
    for relay in &site.relays {
        let hosts: Vec<&str> = relay.links.iter().map(|l| l.host.as_str()).collect();
        let links = if hosts.is_empty() {
            "not connected".to_owned()
        } else {
            format!("connected through {}", names(&hosts))
        };
        row("relay", format!("{}, {links}", relay.url));
    }
    for wait in &site.waiting_on {
        out.push_str(&format!("{}\n", waiting::lines(wait, clock).join("\n")));
    }
    out
}
