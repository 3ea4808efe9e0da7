//! Asks relays whether they can send on the channels that were added with `--relay`. A site does not know that.

use qb_model::PublicKey;
use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_portal::view::{ChannelView, RelayView};

use crate::client::api::Api;
use crate::context::session::Session;
use crate::door::{Door, RelayUrl};
use crate::error::CliError;
use crate::text::clean;

/// Reads a site's channels with the results of its relays. It logs in at each relay once.
#[derive(Default)]
pub(super) struct ChannelReader {
    relays: Option<Vec<(RelayView, Result<Api, CliError>)>>,
}

/// A channel, and why a relay that sends on it could not be asked.
pub(super) struct ChannelState {
    pub(super) view: ChannelView,
    pub(super) unconfirmed: Option<String>,
}

/// Whether a channel's secret is sealed to a relay.
fn is_sender(view: &ChannelView, relay: PublicKey) -> bool {
    let envelope =
        view.for_relays.as_ref().and_then(|signed| Envelope::parse(signed.envelope.as_bytes()).ok());
    let Some(intent) = envelope.and_then(|envelope| Intent::parse(envelope.payload()).ok()) else {
        return false;
    };
    let Action::AlertChannelSet(channel) = intent.action.base() else { return false };
    channel.senders.iter().any(|holder| holder.node.public_key() == relay)
}

/// Logs in at the site's relays, except the one that the session uses: its answers include its own results.
async fn connect(session: &mut Session<'_>) -> Result<Vec<(RelayView, Result<Api, CliError>)>, CliError> {
    let mut relays = Vec::new();
    // The addresses come from the signed trust log, so that a door cannot have qb log in elsewhere.
    let trust = crate::proof::audit::trust_state(session).await?;
    for (key, relay) in trust.relays() {
        let client = match relay.url.parse::<RelayUrl>() {
            Ok(url) if session.api.client.door().relay() == Some(&url) => continue,
            Ok(url) => {
                session.ctx.client(&session.site.clone(), vec![Door::Relay(url)], &mut session.key).await
            }
            Err(_) => Err(CliError::failed("Its address is not valid.")),
        };
        let view = RelayView { url: relay.url.clone(), key: *key, links: Vec::new() };
        relays.push((view, client.map(|client| Api::new(client, session.site.config.id))));
    }
    Ok(relays)
}

impl ChannelReader {
    /// The channels. `error` and `testing` cover the site and every relay that answers.
    pub(super) async fn read(&mut self, session: &mut Session<'_>) -> Result<Vec<ChannelState>, CliError> {
        let views = session.api.alert_channels().await?;
        if self.relays.is_none() && views.iter().any(|view| view.for_relays.is_some()) {
            self.relays = Some(connect(session).await?);
        }
        let mut channels: Vec<_> =
            views.into_iter().map(|view| ChannelState { view, unconfirmed: None }).collect();
        for (relay, api) in self.relays.as_deref().unwrap_or_default() {
            let answer = match api {
                Ok(api) => api.alert_channels().await,
                Err(error) => Err(error.clone()),
            };
            for ChannelState { view, unconfirmed } in
                channels.iter_mut().filter(|one| is_sender(&one.view, relay.key))
            {
                match &answer {
                    Ok(theirs) => {
                        // The relay's gateway may not have the latest intent yet.
                        let same = theirs.iter().find(|other| other.for_relays == view.for_relays);
                        view.testing |= same.is_none_or(|same| same.testing);
                        view.error = view.error.take().or_else(|| same?.error.clone());
                    }
                    Err(error) => {
                        *unconfirmed = Some(clean(&format!(
                            "the relay {} has not confirmed that it can send: {error}",
                            relay.url
                        )));
                    }
                }
            }
        }
        Ok(channels)
    }
}
