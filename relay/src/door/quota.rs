//! Holds an org to its quota. Use is charged to the org of the site that a request names, and only after the session was
//! found to have access to it, so nobody can use up the quota of another org.

use std::sync::atomic::Ordering;
use std::time::Instant;

use futures::StreamExt as _;
use qb_model::{Digest, Name};
use qb_portal::view::Problem;
use qb_portal::{Answer, Upload};

use crate::counters::Limit;
use crate::limiter::{Full, Rate, Slot, over_quota, too_many};
use crate::limits::{EVENT_STREAMS, LENT, TUNNELS, TUNNELS_KEY};
use crate::relay::Relay;
use crate::site::LiveSite;

/// Counts a request to a site against the rate of its org.
pub(super) fn request(relay: &Relay, site: &LiveSite) -> Answer<()> {
    site.requests.fetch_add(1, Ordering::Relaxed);
    org_request(relay, site.scope().org()).inspect_err(|_| {
        site.refused.fetch_add(1, Ordering::Relaxed);
    })
}

/// Counts a request against the rate of an org.
pub(super) fn org_request(relay: &Relay, org: &Name) -> Answer<()> {
    let limit = relay.settings().quota(org).requests_per_second;
    relay.limiters.org_requests.admit(org, Rate::per_second(limit), Instant::now()).map_err(|wait| {
        relay.counters.refused(Limit::OrgRequests);
        too_many(format!("The org {org} sent more than its quota of {limit} requests a second."), wait)
    })
}

/// Reserves the place of an event stream.
pub(super) fn event_stream(relay: &Relay, site: &LiveSite) -> Answer<Slot<Name>> {
    let org = site.scope().org().clone();
    let quota = relay.settings().quota(&org).event_streams;
    relay.limiters.org_event_streams.reserve(org.clone(), quota, EVENT_STREAMS).map_err(|full| match full {
        Full::Total => Problem::busy("event streams", EVENT_STREAMS),
        Full::Key => {
            relay.counters.refused(Limit::OrgEventStreams);
            over_quota(&org, "event streams", quota)
        }
    })
}

/// Reserves the place of a download. Here the site's whole id stands for access, because nodes have no session.
pub(super) fn download(relay: &Relay, site: &LiveSite) -> Answer<Slot<Name>> {
    let org = site.scope().org().clone();
    let quota = relay.settings().quota(&org).downloads;
    relay.limiters.org_downloads.reserve(org.clone(), quota, LENT).map_err(|full| match full {
        Full::Total => Problem::busy("downloads", LENT),
        Full::Key => {
            relay.counters.refused(Limit::OrgDownloads);
            over_quota(&org, "downloads", quota)
        }
    })
}

/// Counts a file among the downloads of the site's org until it is sent.
pub(super) fn count_download(relay: &Relay, site: &LiveSite, file: Upload) -> Answer<Upload> {
    let slot = download(relay, site)?;
    let body = file.body.inspect(move |_| {
        let _held = &slot;
    });
    Ok(Upload { length: file.length, body: body.boxed() })
}

/// The place of a tunnel among those of its key or person, and of its org.
pub(super) type TunnelSlot = (Slot<Digest>, Slot<Name>);

/// Reserves the place of a tunnel.
pub(super) fn tunnel(relay: &Relay, site: &LiveSite, holder: Digest) -> Answer<TunnelSlot> {
    let of_key =
        relay.limiters.key_tunnels.reserve(holder, TUNNELS_KEY, TUNNELS).map_err(|full| match full {
            Full::Total => Problem::busy("tunnels", TUNNELS),
            Full::Key => Problem::busy("tunnels of one key or person", TUNNELS_KEY),
        })?;
    let org = site.scope().org().clone();
    let quota = relay.settings().quota(&org).tunnels;
    let of_org = relay.limiters.org_tunnels.reserve(org.clone(), quota, TUNNELS).map_err(|_| {
        relay.counters.refused(Limit::OrgTunnels);
        over_quota(&org, "tunnels", quota)
    })?;
    Ok((of_key, of_org))
}
