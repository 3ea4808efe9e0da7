//! Decides why one site needs attention.

use super::{Health, LogFacts, Now, OrderFacts, Problem, SiteInput, SiteSummary, components};
use crate::basics::words::{listed, span};
use crate::fleet::report::{OrderProgress, REPORT_STALE_MS, SiteReport};

/// How far the time of a report may be ahead of the reader's clock, in milliseconds. Beyond that, its age is unknown.
const AHEAD_MS: u64 = 300_000;

fn problem(health: Health, code: &str, text: impl Into<String>, command: impl Into<String>) -> Problem {
    Problem { health, code: code.to_owned(), text: text.into(), command: command.into() }
}

impl SiteSummary {
    /// Finds the problems of a site.
    pub fn new(log: &LogFacts, input: SiteInput, now: Now<'_>) -> Self {
        let site = input.name.as_str();
        let mut problems = Vec::from_iter(contact(&input, now));
        let stale = !problems.is_empty();
        let report = input.report.ok().flatten();
        if let Some(report) = &report {
            let position = position(log, report, site);
            // An offline site is late with everything, and one on a fork has other orders.
            let is_comparable = !stale && position.as_ref().is_none_or(|it| it.code == "fleet-removal");
            problems.extend(position.into_iter().chain(late(log, report, now).filter(|_| is_comparable)));
            let mut reported = reported(log, report, site, now);
            if stale {
                reported.iter_mut().for_each(|old| old.text.insert_str(0, "last known: "));
            }
            problems.extend(reported);
        }
        // A critical alert, such as a lost leader, is often why a removal is not confirmed.
        problems.sort_by_key(|problem| (problem.health, problem.code == "fleet-removal"));
        let health = problems.first().map_or(Health::Ok, |worst| worst.health);
        let trusts_portal = report.as_ref().map(|report| report.trusts_portal);
        Self { id: input.id, name: input.name, health, stale, trusts_portal, problems, report }
    }
}

/// Why there is no current report.
fn contact(input: &SiteInput, now: Now<'_>) -> Option<Problem> {
    let age = |report: &SiteReport| span(now.time.since(report.at));
    let (health, code, text) = match &input.report {
        Err(why) => (Health::Unverified, "fleet-unverified", why.clone()),
        Ok(None) => (
            Health::Pending,
            "fleet-no-report",
            "has not reported yet; a new site waits for its machines".to_owned(),
        ),
        Ok(Some(report)) if !input.connected => {
            let text = format!(
                "has no link to the relay, or no voter that answers; its last report is {} old",
                age(report)
            );
            (Health::Offline, "fleet-offline", text)
        }
        Ok(Some(report)) if now.time.since(report.at) > REPORT_STALE_MS => {
            (Health::Offline, "fleet-stale", format!("has not reported for {}", age(report)))
        }
        Ok(Some(report)) if report.at.since(now.time) > AHEAD_MS => {
            let text = format!("its clock is {} ahead of this computer's", span(report.at.since(now.time)));
            (Health::Warning, "fleet-clock", text)
        }
        Ok(Some(_)) => return None,
    };
    Some(problem(health, code, text, format!("qb site status --site {}", input.name)))
}

/// What is wrong with the site's position in the fleet log.
fn position(log: &LogFacts, report: &SiteReport, site: &str) -> Option<Problem> {
    let join = format!("qb fleet join {site}");
    let Some(position) = report.fleet.as_ref().filter(|at| log.digests.get(&0) == Some(&at.id)) else {
        return Some(problem(Health::Warning, "fleet-left", "has left the fleet", join));
    };
    match log.digests.get(&position.seq) {
        None if !log.is_archived(position.seq) => {
            let text = format!("has entry {} of the fleet log, which the relay does not show", position.seq);
            Some(problem(Health::Unverified, "fleet-ahead", text, "qb fleet repair"))
        }
        Some(digest) if *digest != position.head => {
            let text = format!("has a different entry {} of the fleet log: the log has forked", position.seq);
            Some(problem(Health::Unverified, "fleet-fork", text, join))
        }
        _ => {
            let open = log.unconfirmed(Some(report));
            let text = format!("has not confirmed: {}", listed(open.iter().map(|(_, text)| text), 2));
            let command = format!("qb admin list --site {site}");
            (!open.is_empty()).then(|| problem(Health::Critical, "fleet-removal", text, command))
        }
    }
}

/// The oldest order that the site should have received or finished by now.
fn late(log: &LogFacts, report: &SiteReport, now: Now<'_>) -> Option<Problem> {
    let position = report.fleet.as_ref()?;
    let late = |order: &OrderFacts, what: &str, detail: &str| {
        let (seq, age) = (order.seq, span(now.time.since(order.signed)));
        let text = format!(
            "has not {what} order {seq}, signed {age} ago{}{detail}",
            if detail.is_empty() { "" } else { ": " }
        );
        problem(Health::Warning, "fleet-late", text, format!("qb fleet order show {seq}"))
    };
    let next = log.orders.get(log.orders.partition_point(|order| order.seq <= position.seq));
    if let Some(order) = next.filter(|order| now.time.since(order.signed) > REPORT_STALE_MS) {
        return Some(late(order, "received", ""));
    }
    let mut open = position
        .orders
        .iter()
        .filter(|it| matches!(it.state, OrderProgress::Waiting | OrderProgress::Running));
    open.find_map(|reported| {
        let order = log.order(reported.seq).filter(|order| !order.paused && now.time > order.due)?;
        Some(late(order, "finished", &reported.detail))
    })
}

/// The problems that the site itself reports. Old backups and expiring certificates are among its alerts.
fn reported(log: &LogFacts, report: &SiteReport, site: &str, now: Now<'_>) -> Vec<Problem> {
    let mut all = Vec::new();
    for alert in &report.alerts {
        let health = if alert.critical { Health::Critical } else { Health::Warning };
        let text = format!("{} {}", alert.subject, alert.text);
        all.push(problem(health, &alert.rule, text, format!("qb alert list --site {site}")));
    }
    let orders = report.fleet.as_ref().map_or(&[][..], |at| &at.orders);
    for order in orders {
        let has_recovered = || orders.iter().any(|it| it.seq > order.seq && it.state == OrderProgress::Done);
        let (health, what) = match (order.state, log.order(order.seq)) {
            (OrderProgress::Failed, Some(facts)) if !log.is_still_missed(facts, orders) => continue,
            (OrderProgress::Failed, Some(facts)) if facts.expired => (Health::Warning, "failed"),
            (OrderProgress::Failed, Some(_)) => (Health::Critical, "failed"),
            // It has expired or was replaced, and what it changes is no longer known.
            (OrderProgress::Failed, None) if log.is_archived(order.seq) && !has_recovered() => {
                (Health::Warning, "failed")
            }
            (OrderProgress::Skipped, Some(facts)) if facts.is_wanted => (Health::Warning, "was skipped"),
            _ => continue,
        };
        let text = format!("order {} {what}: {}", order.seq, order.detail);
        all.push(problem(health, "fleet-order", text, format!("qb fleet order show {}", order.seq)));
    }
    // Alerts wait before they fire, and can be silenced. Neither makes the site healthy.
    let explains = |rule: &str| matches!(rule, "node-silent" | "site-leader" | "cluster-degraded");
    if !report.alerts.iter().any(|alert| explains(&alert.rule)) {
        if report.nodes_down > 0 {
            let text = format!("{} of {} nodes do not answer", report.nodes_down, report.node_count);
            all.push(problem(Health::Warning, "fleet-nodes", text, format!("qb node list --site {site}")));
        }
        for cluster in report.clusters.iter().filter(|cluster| cluster.state == "degraded") {
            let command = format!("qb cluster show {} --site {site}", cluster.name);
            all.push(problem(
                Health::Warning,
                "fleet-cluster",
                format!("{} is degraded", cluster.name),
                command,
            ));
        }
    }
    if report.has_waiting {
        let command = format!("qb node authorize --waiting --site {site}");
        all.push(problem(Health::Warning, "fleet-waiting", "a machine waits to be authorized", command));
    }
    for (component, version, end) in components(report) {
        if let Some(end) = end.filter(|end| end.as_str() < now.date) {
            let text = format!("support for {component} {version} ended on {end}");
            all.push(problem(Health::Warning, "fleet-support", text, "qb fleet status --versions"));
        }
    }
    all.dedup();
    all
}
