//! Sends the alerts that only a relay can raise, such as `site-dark`, on the channels whose secret a site has sealed to the
//! relay. The site sends all others, so nothing comes twice. Of several instances the oldest sends.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use ipnet::IpNet;
use qb_fetch::reqwest::Url;
use qb_link::RosterEntry;
use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::standing::Channel;
use qb_model::{Digest, Millis, Name, SiteId};
use qb_notify::{Firing, Hours, Ledger, LedgerInput, Message, Notice, Occasion, SendError, Sender};
use qb_portal::paths;
use qb_portal::view::{AlertView, ChannelView, SignedChannelView};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::task::JoinHandle;

use crate::clock::now;
use crate::limits::{ASK, CHANNELS_SITE, NOTIFY_EVERY, NOTIFYING};
use crate::link::request::{self, LinkRequest};
use crate::relay::Relay;
use crate::site::{LiveSite, alerts};
use crate::store::{ChannelRow, StoreError};

/// Networks that are not the internet (IANA's registries of special addresses).
const NOT_PUBLIC: [&str; 14] = [
    "0.0.0.0/8",
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.0.0.0/24",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "224.0.0.0/3",
    "::/3",
    "2002::/16",
    "4000::/2",
    "8000::/1",
];

/// A verified channel, as it is stored.
#[derive(Serialize, Deserialize)]
struct Stored {
    channel: Channel,
    /// The intent that set it, and the latest that asked for a test message.
    set: Digest,
    test: Digest,
    silenced_until: Option<Millis>,
}

/// Reads a ledger, which is stored with the digest of what set its channel. A channel that was set again begins a new one.
pub(crate) fn ledger_of(stored: Option<&[u8]>, set: Digest) -> Ledger {
    let stored = stored.and_then(|json| serde_json::from_slice::<(Digest, Ledger)>(json).ok());
    stored.filter(|(of, _)| *of == set).map(|(_, ledger)| ledger).unwrap_or_default()
}

/// The channel that a gateway lists, if owners signed it and its secret is sealed to this relay.
fn verified(site: &LiveSite, signed: &SignedChannelView) -> Option<(Name, Vec<u8>)> {
    let entry = RosterEntry {
        index: signed.index,
        log_time: signed.at,
        envelope: signed.envelope.clone().into_bytes(),
    };
    let action = site.verified().unpack().action_of(&entry);
    let action = action.inspect_err(
        |error| tracing::warn!(site = %site.name, %error, "the signature of an alert channel is not valid"),
    );
    let Action::AlertChannelSet(channel) = action.ok()?.base().clone() else { return None };
    channel.senders.iter().find(|holder| holder.node.public_key() == site.relay())?;
    let (name, set) = (channel.name.clone(), Envelope::parse(&entry.envelope).ok()?.digest());
    let stored = Stored { channel, set, test: signed.test, silenced_until: signed.silenced_until };
    Some((name, serde_json::to_vec(&stored).ok()?))
}

/// Reads a site's channels, and stores them if they differ from those whose digest is `last`.
pub(crate) async fn read_channels(relay: &Relay, site: &Arc<LiveSite>, last: &mut Option<[u8; 32]>) {
    let question = LinkRequest::get(paths::alert_channels(&site.id().to_string()));
    // Agents of release 0.1.0 have none.
    let Ok(all) = request::fetch::<Vec<ChannelView>>(site, question, ASK).await else { return };
    let signed: Vec<SignedChannelView> =
        all.into_iter().filter_map(|channel| channel.for_relays).take(CHANNELS_SITE).collect();
    let digest = Sha256::digest(serde_json::to_vec(&signed).unwrap_or_default()).into();
    if *last == Some(digest) {
        return;
    }
    let shared = Arc::clone(site);
    let verify = move || signed.iter().filter_map(|channel| verified(&shared, channel)).collect();
    let Ok(channels) = tokio::task::spawn_blocking(verify).await else { return };
    match relay.store.put_channels(site.id(), channels).await {
        Ok(()) => *last = Some(digest),
        Err(error) => tracing::warn!(site = %site.name, %error, "cannot store the site's channels"),
    }
}

/// Adds the relay's own attempts to the site's list. A channel that is sealed to the relay stays `testing` until the
/// relay has tried it, too.
pub(crate) async fn add_failures(
    relay: &Relay,
    site: &LiveSite,
    channels: &mut [ChannelView],
) -> Result<(), StoreError> {
    let rows = relay.store.channels(site.id()).await?;
    for view in channels {
        let Some(signed) = &view.for_relays else { continue };
        let Ok(envelope) = Envelope::parse(signed.envelope.as_bytes()) else { continue };
        let action = Intent::parse(envelope.payload()).map(|intent| intent.action);
        let Ok(Action::AlertChannelSet(channel)) = action.as_ref().map(Action::base) else { continue };
        if channel.senders.iter().any(|holder| holder.node.public_key() == relay.public) {
            let row = rows.iter().find(|row| row.name == channel.name);
            let ledger = ledger_of(row.and_then(|row| row.ledger.as_deref()), envelope.digest());
            view.testing |= ledger.tried.is_none_or(|(_, test)| test != signed.test);
            view.error = view.error.take().or(ledger.error);
        }
    }
    Ok(())
}

/// Looks after each site that has something to send in a task of its own, so that a slow server holds up no other.
pub(crate) async fn run(relay: Arc<Relay>) {
    let mut tasks: HashMap<SiteId, JoinHandle<_>> = HashMap::new();
    // Since when sites have had a way to this relay. A site is not dark because the relay was.
    let (mut steady, mut turn) = (now(), 0);
    loop {
        let timing = relay.settings().config.timing;
        tokio::time::sleep(NOTIFY_EVERY.min(timing.refresh)).await;
        tasks.retain(|_, task| !task.is_finished());
        let Ok(mut sites) = relay.store.sites_with_channels().await else {
            steady = now();
            continue;
        };
        let Ok(with_intents) = relay.store.sites_with_open_intents().await else { continue };
        // Where more have something to send than may at once, all get their turn.
        turn = (turn + NOTIFYING).checked_rem(sites.len()).unwrap_or(0);
        sites.rotate_left(turn);
        for (id, is_open) in sites.into_iter().filter(|_| relay.leads()) {
            let Some(site) = relay.site(&id).filter(|site| site.is_served() && !tasks.contains_key(&id))
            else {
                continue;
            };
            let mut firing = alerts::of_site(&site, now(), timing.dark);
            if with_intents.contains(&id) {
                let Ok(more) = crate::outbox::undelivered::alerts(&relay.store, &site, now()).await else {
                    continue;
                };
                firing.extend(more);
            }
            let knows = alerts::is_over(steady, now(), timing.dark) || site.links.down_since().is_none();
            firing.retain(|alert| knows || alert.rule != "site-dark");
            if (is_open || !firing.is_empty()) && tasks.len() < NOTIFYING {
                let work = serve(Arc::clone(&relay), site, firing, knows);
                tasks.insert(id, relay.tasks.spawn(until_overdue(relay.cancel.clone(), work)));
            }
        }
    }
}

/// At a shutdown, a message that is on its way has a moment to be noted, so that it is not sent again.
pub(crate) async fn until_overdue(
    cancel: tokio_util::sync::CancellationToken,
    work: impl Future<Output = ()>,
) {
    let overdue = async {
        cancel.cancelled().await;
        tokio::time::sleep(ASK).await;
    };
    tokio::select! {
        () = work => {}
        () = overdue => {}
    }
}

async fn serve(relay: Arc<Relay>, site: Arc<LiveSite>, alerts: Vec<AlertView>, complete: bool) {
    let work = async {
        for row in relay.store.channels(site.id()).await? {
            serve_channel(&relay, &site, row, (&alerts, complete)).await?;
        }
        anyhow::Ok(())
    };
    if let Err(error) = work.await {
        tracing::warn!(site = %site.name, "cannot process the site's alert channels: {error:#}");
    }
}

/// Sends what is due on a channel. `complete` says whether an alert that is missing has ended.
async fn serve_channel(
    relay: &Relay,
    site: &LiveSite,
    mut row: ChannelRow,
    (alerts, complete): (&[AlertView], bool),
) -> Result<()> {
    let Stored { channel, set, test, silenced_until } = serde_json::from_slice(&row.channel)?;
    let (mut ledger, now) = (ledger_of(row.ledger.as_deref(), set), Millis(now()));
    let firing = |alert: &AlertView| {
        let AlertView { rule, subject, severity, text, remedy, since, .. } = alert.clone();
        let silenced = rule == "site-dark" && silenced_until.is_some_and(|until| now < until);
        let notice = Notice {
            rule,
            subject,
            severity,
            text,
            remedy: qb_model::alerts::with_site(&remedy.unwrap_or_default(), &site.name),
            since,
            resolved: false,
        };
        Firing { notice, cluster: None, silenced, acknowledged: false }
    };
    // A dark site takes all its clusters along, and the site itself sends the sign of life.
    let channel = Channel { clusters: Vec::new(), alive_minutes: 0, ..channel };
    let (firing, in_hours) = (
        &Vec::from_iter(alerts.iter().map(firing)),
        Hours::parse(&channel.hours).map_or(true, |h| h.contains(now)),
    );
    let due = ledger.due(&LedgerInput {
        site: site.name.as_str(),
        channel: &channel,
        test,
        firing,
        complete,
        in_hours,
        now,
    });
    let is_open = |ledger: &Ledger| !ledger.is_settled(test);
    if let Some(mut message) = due {
        if message.occasion != Occasion::Alerts {
            message.site = format!("{}, from its relay", site.name);
        }
        send_and_record(relay, (site.id(), &channel), message, test, &mut ledger).await;
    } else if is_open(&ledger) || !alerts.is_empty() {
        return Ok(());
    }
    row.ledger = Some(serde_json::to_vec(&(set, &ledger))?);
    Ok(relay.store.put_ledger(site.id(), row, is_open(&ledger)).await?)
}

/// Sends a message on a channel whose secret is sealed for `site`, and records the result in the ledger.
pub(crate) async fn send_and_record(
    relay: &Relay,
    (site, channel): (SiteId, &Channel),
    message: Message,
    test: Digest,
    ledger: &mut Ledger,
) {
    let error = match open(relay, site, channel).await {
        Ok(sender) => sender.send(&message).await.err(),
        Err(error) => Some(SendError::new(format!("{error:#}"))),
    };
    let own = |why: &str| format!("the relay: {:.300}", why.replace(char::is_control, " "));
    let error = error.map(|error| error.reworded(own));
    let mut counts = relay.counters.lock();
    *if error.is_some() { &mut counts.failed_messages } else { &mut counts.messages } += 1;
    ledger.record(message, test, error);
}

/// Opens a channel, if the relay may connect to all its servers.
async fn open(relay: &Relay, site: SiteId, channel: &Channel) -> Result<Sender> {
    require_reachable(relay, &Url::parse(&channel.url).context("its address cannot be read")?).await?;
    let own = channel.senders.iter().find(|holder| holder.node.public_key() == relay.public);
    let secret = own.and_then(|own| qb_backup::open_secret(site, &channel.url, own, &relay.seed));
    let secret =
        secret.context("the channel's secret is not encrypted to this relay: add the channel again")?;
    let sender = Sender::open(channel, &secret)?;
    // The customer chooses this address, too.
    if let Some(url) = sender.token_server().cloned() {
        require_reachable(relay, &url).await.context("cannot ask for an OAuth token")?;
    }
    Ok(sender)
}

async fn require_reachable(relay: &Relay, url: &Url) -> Result<()> {
    let host = url.host_str().context("its address has no host")?.trim_matches(['[', ']']);
    let is_tls = ["https", "smtp", "smtps"].contains(&url.scheme());
    let found = tokio::net::lookup_host((host, 0)).await.with_context(|| format!("cannot resolve {host}"))?;
    let allowed = &relay.settings().service.alert_networks;
    ensure!(
        found.into_iter().all(|address| may_reach(address.ip(), is_tls, allowed)),
        "it sends only to public addresses, with TLS; its operator can allow more in alert_networks"
    );
    Ok(())
}

/// Whether a customer may have the relay connect to an address. TLS is demanded because the name could lead elsewhere a moment
/// later: a server inside has no certificate for it.
fn may_reach(address: IpAddr, is_tls: bool, allowed: &[IpNet]) -> bool {
    let address = address.to_canonical();
    let is_public = NOT_PUBLIC
        .iter()
        .all(|network| network.parse::<IpNet>().is_ok_and(|network| !network.contains(&address)));
    (is_public && is_tls) || allowed.iter().any(|network| network.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customers_reach_the_internet_with_tls_and_what_the_operator_lists() {
        let allowed = ["10.1.0.0/16".parse().unwrap()];
        let may = |address: &str, is_tls| may_reach(address.parse().unwrap(), is_tls, &allowed);
        assert!(may("203.0.113.7", true) && may("2001:db8::7", true) && may("10.1.2.3", false));
        assert!(!may("203.0.113.7", false));
        for inside in [
            "127.0.0.1",
            "10.2.0.1",
            "169.254.1.1",
            "0.0.0.0",
            "::1",
            "::ffff:192.168.0.1",
            "fd00::1",
            "fe80::1",
            "64:ff9b::a00:1",
        ] {
            assert!(!may(inside, true), "{inside}");
        }
    }
}
