//! `qb cluster show`.

use qb_model::Name;
use qb_model::settings::Cni;
use qb_portal::view::ClusterView;

use crate::cmd::backup::id;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::paint::{Paint, Tone};
use crate::out::plan::role;
use crate::out::table::{Column, Table};
use crate::out::{findings, marks, waiting};
use crate::text::{Clock, clean, plural, span};

use super::addon::table;
use super::list::{driver, line};

pub(super) async fn show_one(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    let ctx = session.ctx;
    print_or_watch(session, false, async |session| {
        let mut cluster = session.api.cluster(name).await?;
        cluster.waiting_on = ctx.out.stale().or(cluster.waiting_on);
        let text = page(&cluster, &ctx.out.clock(), &ctx.out.paint);
        let lines = vec![line(&cluster)];
        Ok(Listing { items: vec![(cluster.name.to_string(), cluster)], text, footer: None, lines })
    })
    .await
}

/// The output of `qb cluster show`.
pub fn page(cluster: &ClusterView, clock: &Clock, paint: &Paint) -> String {
    let (tone, word) = marks::cluster(cluster);
    let state = paint.tone(tone, &format!("{} {word}", paint.mark(tone)));
    let mut out = format!("{}  {state}  {}", cluster.name, driver(cluster));
    if let Some(endpoint) = &cluster.endpoint {
        out.push_str(&format!("  {}", clean(endpoint)));
    }
    out.push('\n');
    if cluster.rehearsal {
        let text = "rehearsal: simulates a cluster's life cycle without Kubernetes";
        out.push_str(&format!("{}\n", paint.tone(Tone::Rehearsal, text)));
    }
    out.push_str(match cluster.adopted {
        Some(qb_portal::view::AdoptionState::Watched) => {
            "adopted: watched and backed up; `qb cluster manage` allows more\n"
        }
        Some(qb_portal::view::AdoptionState::Managed) => "adopted: backed up, upgraded and maintained\n",
        None => "",
    });
    if let Some(settings) = &cluster.settings {
        let by =
            if settings.cni == Cni::None { "; an add-on or the bundle sets up the pod network" } else { "" };
        out.push_str(&format!("pods {}, services {}{by}\n", settings.pods, settings.services));
        let more = settings.endpoints.iter().skip(1).map(ToString::to_string);
        let all = settings.first_endpoint().into_iter().chain(more).chain(super::endpoint::added(cluster));
        let all = Vec::from_iter(all);
        if !all.is_empty() {
            out.push_str(&format!("API at {}\n", clean(&all.join(", "))));
        }
    }
    if let Some(wait) = &cluster.waiting_on {
        out.push_str(&format!("{}\n", waiting::lines(wait, clock).join("\n")));
    }
    out.push_str(&kubernetes(cluster, clock, paint));
    if !cluster.members.is_empty() {
        let columns = [Column::new("NODE"), Column::new("ROLE"), Column::new("DONE"), Column::cut("NOW", 2)];
        let mut table = Table::new(columns);
        for member in &cluster.members {
            let now = match (&member.work, &member.waiting_on) {
                (Some(w), _) if w.error.is_some() => w.error.clone().unwrap_or_default(),
                (Some(w), _) if w.state != "done" => {
                    format!("{} {} of {}: {}", w.stage, w.step, w.steps, w.title)
                }
                (_, Some(wait)) => waiting::short(wait),
                _ => member.unwell.join(", "),
            };
            table.row([
                member.host.as_str().into(),
                role(member.role).into(),
                member.done.as_str().into(),
                now.into(),
            ]);
        }
        out.push('\n');
        out.push_str(&table.render(paint, true, None));
    }
    out.push_str(&maintenance(cluster, clock, paint));
    out.push_str(&labels_and_addons(cluster, clock, paint));
    let ran: Vec<_> = cluster.stages.iter().filter_map(|s| s.began.map(|b| (s, b))).collect();
    if !ran.is_empty() {
        out.push('\n');
    }
    for (stage, began) in ran {
        let (tone, took) = match stage.ended {
            Some(ended) => (crate::out::progress::outcome(cluster, stage).0, span(ended.since(began))),
            None => (Tone::Busy, span(clock.now.since(began))),
        };
        out.push_str(&format!(
            "{} {:<11} {:>3} of {:<3} {took:>9}\n",
            paint.marked(tone),
            clean(&stage.word),
            stage.done,
            stage.of
        ));
    }
    out.push_str(&findings::findings(&cluster.findings, paint));
    out
}

/// What Kubernetes itself says: its nodes and pods in numbers, then what fails.
fn kubernetes(cluster: &ClusterView, clock: &Clock, paint: &Paint) -> String {
    let Some(health) = &cluster.kubernetes else { return String::new() };
    let mut out = String::new();
    // An API server that does not answer has reported no counts.
    if health.nodes > 0 {
        out.push_str(&format!(
            "{} of {} nodes ready, {} of {} pods healthy, read {} ago\n",
            health.nodes_ready,
            health.nodes,
            health.pods_ready,
            health.pods,
            clock.ago(health.read)
        ));
    }
    for trouble in &health.troubles {
        let restarts = match trouble.restarts {
            0 => String::new(),
            n => format!(", {}", plural(n as usize, "restart")),
        };
        let (about, reason) = (clean(&trouble.about), clean(&trouble.reason));
        out.push_str(&format!("{} {about}  {reason}{restarts}\n", paint.marked(Tone::Broken)));
        if !trouble.remedy.is_empty() {
            out.push_str(&format!("  {}\n", clean(&trouble.remedy)));
        }
    }
    if health.more > 0 {
        let name = &cluster.name;
        out.push_str(&format!("  and {} more: qb kubectl {name} -- get pods -A\n", health.more));
    }
    out
}

/// The maintenance of control plane nodes: when certificates expire, and which backups they have.
fn maintenance(cluster: &ClusterView, clock: &Clock, paint: &Paint) -> String {
    let nodes: Vec<_> = cluster.members.iter().filter_map(|m| Some((m, m.upkeep.as_ref()?))).collect();
    if nodes.is_empty() {
        return String::new();
    }
    let columns = [
        Column::new("NODE"),
        Column::new("CERTIFICATES"),
        Column::new("LAST BACKUP"),
        Column::number("KEPT", 2),
    ];
    let (mut table, mut troubles) = (Table::new(columns), String::new());
    let authorities = nodes.iter().flat_map(|(_, upkeep)| &upkeep.authorities);
    if let Some(first) = authorities.min_by_key(|authority| authority.ends) {
        let file = clean(&first.file);
        troubles = match first.ends.since(clock.now) {
            0 => format!("{} The certificate authority {file} has expired.\n", paint.marked(Tone::Broken)),
            left => format!("The first certificate authority expires in {} ({file}).\n", span(left)),
        };
    }
    for (member, upkeep) in nodes {
        // No certificate is accepted for longer than its authority.
        let ends = upkeep.authorities.iter().map(|authority| authority.ends).fold(upkeep.ends, Ord::min);
        let left = ends.since(clock.now);
        let certificates = match (upkeep.certificate.is_empty(), left) {
            (true, _) => "cannot be read".to_owned(),
            (false, 0) => "expired".to_owned(),
            (false, left) => format!("expire in {}", span(left)),
        };
        let last = upkeep.backups.first();
        let last = last.map(|b| format!("{} {}", clock.ago(b.taken), id::of(&cluster.name, b.taken)));
        table.row([
            member.host.as_str().into(),
            certificates.into(),
            last.unwrap_or_else(|| "none".to_owned()).into(),
            upkeep.backups.len().to_string().into(),
        ]);
        if !upkeep.trouble.is_empty() {
            let mark = paint.marked(Tone::Broken);
            let (trouble, remedy) = (clean(&upkeep.trouble), clean(&upkeep.remedy));
            troubles.push_str(&format!("{mark} {} {trouble}\n  {remedy}\n", member.host));
        }
    }
    format!("\n{}{troubles}", table.render(paint, true, None))
}

/// The labels, taints and add-ons that qb manages in a cluster; empty if there are none.
pub fn labels_and_addons(cluster: &ClusterView, clock: &Clock, paint: &Paint) -> String {
    let mut out = String::new();
    for member in cluster.members.iter().filter(|m| !m.labels.is_empty() || !m.taints.is_empty()) {
        let words: Vec<String> = member.labels.iter().chain(&member.taints).map(|w| clean(w)).collect();
        out.push_str(&format!("  {}  {}\n", member.host, words.join(", ")));
    }
    if !out.is_empty() {
        out.insert_str(0, "\nLabels and taints managed by qb:\n");
    }
    let held = super::options::held_note(cluster);
    if !cluster.options.is_empty() {
        out.push_str(&format!("\nOptions: {}\n", clean(&cluster.options.join(", "))));
    } else if held.is_some() {
        out.push_str("\nOptions: none\n");
    }
    out.extend(held.map(|note| format!("  {note}\n")));
    out.extend(
        cluster.options_wait.iter().map(|wait| format!("  not yet applied on all nodes: {}\n", clean(wait))),
    );
    if !cluster.grants.is_empty() {
        out.push_str("\nGranted:\n");
    }
    for grant in &cluster.grants {
        let place = qb_model::care::scope(&cluster.name, grant.namespace.as_deref());
        let until = grant.until.map(|until| format!(" until {}", clock.moment(until))).unwrap_or_default();
        let who = grant.group.as_ref().map_or_else(|| grant.admin.clone(), |group| format!("group {group}"));
        out.push_str(&format!("  {}\n", clean(&format!("{who}  {} in {place}{until}", grant.role))));
    }
    if !cluster.addons.is_empty() {
        out.push('\n');
        out.push_str(&table(&cluster.addons, clock, paint).render(paint, true, None));
    }
    out
}
