//! Sends the alerts of a fleet's sites on the fleet's channels: those in their reports, and those that the relay raises.
//! Of several instances the oldest sends.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Result;
use futures::future::join_all;
use qb_model::alerts::Rule;
use qb_model::fleet::entry::Body;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::ReportedAlert;
use qb_model::standing::Channel;
use qb_model::{Digest, Millis, Name, SiteId};
use qb_notify::{Firing, Hours, Ledger, LedgerInput};
use qb_portal::view::RelayChannelView;
use tokio::task::JoinHandle;

use super::LiveFleet;
use super::groups::{Groups, Observed};
use crate::clock::{millis, now};
use crate::limits::{GROUP_DIVISOR, NOTIFY_EVERY};
use crate::notify::{ledger_of, send_and_record, until_overdue};
use crate::relay::Relay;
use crate::site::alerts;
use crate::store::{Store, StoreError};

/// Serves each fleet that has channels in a task of its own, so that a slow server holds up no other fleet.
pub(crate) async fn run(relay: Arc<Relay>) {
    let mut tasks: HashMap<Digest, JoinHandle<()>> = HashMap::new();
    // Since when sites have had a way to this relay. A site is not dark because the relay was.
    let mut steady = now();
    loop {
        let timing = relay.settings().config.timing;
        tokio::time::sleep(NOTIFY_EVERY.min(timing.refresh)).await;
        tasks.retain(|_, task| !task.is_finished());
        let fleets = relay.fleets.matching(|fleet| !fleet.log().channels().is_empty());
        if !fleets.is_empty() && relay.store.ping().await.is_err() {
            steady = now();
            continue;
        }
        let complete = alerts::is_over(steady, now(), timing.dark);
        for fleet in fleets.into_iter().filter(|_| relay.leads()) {
            let (id, shared) = (fleet.id, Arc::clone(&relay));
            let work = async move {
                if let Err(error) = serve(&shared, &fleet, complete).await {
                    tracing::warn!(fleet = %fleet.name, "cannot process the fleet's alert channels: {error:#}");
                }
            };
            tasks.entry(id).or_insert_with(|| relay.tasks.spawn(until_overdue(relay.cancel.clone(), work)));
        }
    }
}

async fn serve(relay: &Relay, fleet: &LiveFleet, complete: bool) -> Result<()> {
    let alerts = collect(relay, fleet, complete).await?;
    let stored = relay.store.alert_groups(fleet.id).await?;
    let before: Groups = stored.as_deref().map(serde_json::from_slice).transpose()?.unwrap_or_default();
    let (mut groups, quiet_ms) =
        (before.clone(), millis(relay.settings().config.timing.dark / GROUP_DIVISOR));
    let firing =
        groups.update(Observed { fleet: &fleet.name, alerts: &alerts, complete, now_ms: now(), quiet_ms });
    if groups != before {
        relay.store.put_alert_groups(fleet.id, serde_json::to_vec(&groups)?).await?;
    }
    let log = fleet.log();
    let sends: Vec<_> = log
        .channels()
        .values()
        .map(|channel| serve_channel(relay, &log, channel, &firing, complete))
        .collect();
    join_all(sends).await.into_iter().collect()
}

/// The alerts of the listed sites that have joined. One that waits for its machines has not, and so is not dark.
async fn collect(relay: &Relay, fleet: &LiveFleet, knows_dark: bool) -> Result<Vec<(Name, ReportedAlert)>> {
    let reported = relay.store.reported_alerts(fleet.id).await?;
    let without_voter = relay.store.without_voter(fleet.id).await?;
    let (log, dark, mut all) = (fleet.log(), relay.settings().config.timing.dark, Vec::new());
    for (id, listed) in log.sites() {
        let Some(site) = relay.site(id) else { continue };
        // A removed owner may have restored an old copy of the log into an org of their own.
        let is_foreign = *site.scope().org() != fleet.org;
        if site
            .verified()
            .trust
            .fleet()
            .is_none_or(|it| it.fleet != fleet.id || (is_foreign && fleet.lacks_people_of(it)))
        {
            continue;
        }
        let mut of_site: Vec<ReportedAlert> = match reported.get(id) {
            Some(json) => serde_json::from_slice(json)?,
            None => Vec::new(),
        };
        if let Some(since) = without_voter.get(id).filter(|since| alerts::is_over(**since, now(), dark)) {
            of_site.push(ReportedAlert {
                rule: Rule::SiteLeader.word().to_owned(),
                critical: true,
                subject: site.name.to_string(),
                text: "has no voter that answers".to_owned(),
                since: Millis(*since),
                acknowledged: false,
            });
        }
        let own = alerts::of_site(&site, now(), dark).into_iter();
        of_site.extend(own.filter(|alert| knows_dark || alert.rule != "site-dark").map(|alert| {
            ReportedAlert {
                rule: alert.rule,
                critical: alert.severity == "critical",
                subject: alert.subject,
                text: alert.text,
                since: alert.since,
                acknowledged: false,
            }
        }));
        all.extend(of_site.into_iter().map(|alert| (listed.name.clone(), alert)));
    }
    Ok(all)
}

/// The digests of the entry that set a channel and of the latest that asked for a test message, and its ledger.
async fn channel_state(
    store: &Store,
    log: &FleetLog,
    channel: &Name,
) -> Result<(Digest, Digest, Ledger), StoreError> {
    let latest = |with_tests: bool| {
        let found = log.entries().iter().rev().find(|signed| match &signed.entry().body {
            Body::ChannelSet(set) => set.name == *channel,
            Body::ChannelTest { name } => with_tests && name == channel,
            _ => false,
        });
        found.map_or_else(|| log.id(), |signed| signed.digest())
    };
    let (set, test) = (latest(false), latest(true));
    Ok((set, test, ledger_of(store.fleet_ledger(log.id(), channel).await?.as_deref(), set)))
}

async fn serve_channel(
    relay: &Relay,
    log: &FleetLog,
    channel: &Channel,
    firing: &[Firing],
    complete: bool,
) -> Result<()> {
    let (set, test, mut ledger) = channel_state(&relay.store, log, &channel.name).await?;
    // Reports do not say which cluster an alert is about.
    let (channel, now) = (Channel { clusters: Vec::new(), ..channel.clone() }, Millis(now()));
    let in_hours = Hours::parse(&channel.hours).map_or(true, |hours| hours.contains(now));
    let input =
        LedgerInput { site: log.name().as_str(), channel: &channel, test, firing, complete, in_hours, now };
    let Some(mut message) = ledger.due(&input) else { return Ok(()) };
    message.list_command = format!("qb fleet status --fleet {}", log.name());
    // The secret is sealed for the fleet's id in place of a site's.
    send_and_record(relay, (SiteId(log.id()), &channel), message, test, &mut ledger).await;
    Ok(relay.store.put_fleet_ledger(log.id(), channel.name, serde_json::to_vec(&(set, &ledger))?).await?)
}

/// The result of the last attempt on each channel.
pub(crate) async fn channels(store: &Store, log: &FleetLog) -> Result<Vec<RelayChannelView>, StoreError> {
    let mut views = Vec::new();
    for name in log.channels().keys() {
        let (_, _, ledger) = channel_state(store, log, name).await?;
        let (tested, sent_ms) = (ledger.tried.map(|(_, test)| test), ledger.sent.map(|at| at.0));
        views.push(RelayChannelView { name: name.clone(), tested, sent_ms, error: ledger.error });
    }
    Ok(views)
}
