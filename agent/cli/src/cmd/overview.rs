//! `qb` without a command: the state of the current site in six lines, and three likely next commands.

use qb_portal::view::{ClusterView, SiteView};

use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::out::paint::{Paint, Tone};
use crate::out::{marks, waiting};
use crate::text::{Clock, clean};

use super::site::status::{self, voters};

/// The state of the site in six lines.
pub fn lines(site: &SiteView, clusters: &[ClusterView], clock: &Clock, paint: &Paint) -> Vec<String> {
    let c = &site.counts;
    let tone = match status::tone(site) {
        Tone::Busy => Tone::Good,
        other => other,
    };
    let mut lines = vec![
        format!("{} {}  {}", paint.marked(tone), site.name, voters(site)),
        format!(
            "  nodes     {} waiting, {} pool, {} attached, {} detaching",
            c.waiting, c.pool, c.attached, c.detaching
        ),
    ];
    let is_stale = waiting::stale(site).is_some();
    let state = |cluster: &ClusterView| if is_stale { "unknown" } else { marks::cluster(cluster).1 };
    let shown: Vec<String> = clusters.iter().take(3).map(|k| format!("{} {}", k.name, state(k))).collect();
    let more = if clusters.len() > 3 { format!(" and {} more", clusters.len() - 3) } else { String::new() };
    let clusters = if shown.is_empty() { "none".to_owned() } else { format!("{}{more}", shown.join(", ")) };
    lines.push(format!("  clusters  {clusters}"));
    let portal = if site.trusts_portal { "trusted" } else { "locked" };
    lines.push(format!("  trust     {}, portal {portal}", clean(&site.trust)));
    lines.push(format!("  door      {}, agent {}", site.door.host, clean(&site.door.agent)));
    lines.push(match site.waiting_on.first() {
        Some(wait) => format!("  pending   {}", waiting::sentence(wait, clock)),
        None => "  pending   nothing".to_owned(),
    });
    lines
}

/// Three likely next commands.
pub fn next(site: &SiteView, clusters: &[ClusterView]) -> Vec<String> {
    if waiting::stale(site).is_some() {
        return ["qb site status", "qb alert list", "qb doctor"].map(String::from).into();
    }
    let mut next = Vec::new();
    if site.counts.waiting > 0 {
        next.push("qb node authorize --waiting".to_owned());
    }
    let empty = clusters.iter().find(|c| c.members.is_empty());
    match (empty, clusters.first()) {
        (Some(cluster), _) if site.counts.pool > 0 => {
            next.push(format!("qb cluster attach {} -n {}", cluster.name, site.counts.pool.min(3)));
        }
        (None, None) if site.founded => next.push("qb cluster create clus100".to_owned()),
        (_, Some(cluster)) => next.push(format!("qb cluster show {}", cluster.name)),
        _ => {}
    }
    next.truncate(3);
    for other in ["qb node list", "qb events", "qb audit verify"] {
        if next.len() < 3 {
            next.push(other.to_owned());
        }
    }
    next
}

/// Runs `qb` without a command.
///
/// # Errors
/// The site cannot be reached.
pub async fn overview(ctx: &Ctx) -> Result<Exit, CliError> {
    if ctx.has_fleet() && ctx.globals.site.is_none() && ctx.config.current.is_none() {
        return super::fleet::status::run(ctx, Default::default()).await;
    }
    if ctx.config.site.is_empty() {
        ctx.out.print("This computer knows no site yet.\n\nNext\n  qb site create NAME        create a site\n  qb site use FILE           add a site from its enrolment file\n  qb login ADDRESS           log in with your company account\n  qb --help                  everything else\n")?;
        return Ok(Exit::Done);
    }
    let session = ctx.session().await.map_err(|error| ctx.out.error_with_site(error))?;
    let (site, clusters) = (session.api.site().await?, session.api.clusters().await?);
    if ctx.out.documents() {
        ctx.out.document(&site)?;
        return Ok(Exit::Done);
    }
    ctx.out.print(&lines(&site, &clusters, &ctx.out.clock(), &ctx.out.paint).join("\n"))?;
    let next = next(&site, &clusters);
    ctx.out.hint(&format!("\nNext\n  {}", next.join("\n  ")));
    Ok(Exit::Done)
}
