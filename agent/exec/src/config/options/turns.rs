//! On control plane nodes: the pause between two rounds, which ends as soon as a change of options advances.

use std::time::Duration;

use qb_drivers::kube::Node;
use qb_drivers::options::{Options, Published};
use qb_model::ids::Name;
use tokio::time::{Instant, sleep, timeout_at};

use super::{CONTROL_PLANE, READ_EVERY, has_applied, read_published, signed_options};
use crate::kubernetes::client::Resource::Nodes;
use crate::kubernetes::client::{Api, ApiError, List, Pages};
use crate::kubernetes::watch::connect_balanced;
use crate::service::exec::Inner;

/// Pause between two readings while a change advances.
const CHECK_PAUSE: Duration = Duration::from_millis(200);
/// A change that has not advanced for this long is only read in rounds: it may be stuck for days.
const STALLED: Duration = Duration::from_secs(60);
/// Nodes in one page.
const PAGE: usize = 50;

/// How far the control plane is with the signed options.
#[derive(PartialEq)]
struct Progress {
    signed: Options,
    published: Published,
    /// How many control plane nodes have not applied what is published.
    late: usize,
}

impl Progress {
    async fn read(api: &mut Api, signed: &Options) -> Result<Self, ApiError> {
        let (_, published) = read_published(api).await?.unwrap_or_default();
        let (mut pages, mut late) = (Pages::metadata(Nodes.all().labels(CONTROL_PLANE), PAGE), 0);
        while let Some(page) = pages.next::<List<Node>>(api).await? {
            late += page.items.iter().filter(|node| !has_applied(node, &published)).count();
        }
        Ok(Self { signed: signed.clone(), published, late })
    }

    /// Whether no control plane node has a turn to come.
    fn is_complete(&self) -> bool {
        self.late == 0
            && self.published.options == self.signed
            && self.published.write_key == Published::wanted_key(&self.signed)
    }
}

/// The progress that was read last, and since when it has been the same.
#[derive(Default)]
pub(super) struct Turns(Option<(Progress, Instant)>);

impl Turns {
    /// Waits while a change is under way, until it differs from what the last call saw. Returns what is left of the usual
    /// pause: nothing if there is news.
    pub(super) async fn await_news(&mut self, inner: &Inner, cluster: &Name) -> Duration {
        let until = Instant::now() + READ_EVERY.0;
        if let Ok(Some((signed, _))) = signed_options(inner, cluster)
            && self.expects_news(&signed)
            // The next round reports an API that does not answer.
            && let Ok(Ok(())) = timeout_at(until, self.read_until_news(inner, cluster, &signed)).await
        {
            return Duration::ZERO;
        }
        until.saturating_duration_since(Instant::now())
    }

    fn expects_news(&self, signed: &Options) -> bool {
        self.0.as_ref().is_none_or(|(last, since)| {
            last.signed != *signed || (!last.is_complete() && since.elapsed() < STALLED)
        })
    }

    async fn read_until_news(
        &mut self,
        inner: &Inner,
        cluster: &Name,
        signed: &Options,
    ) -> Result<(), ApiError> {
        let mut api = connect_balanced(inner, cluster).await?;
        loop {
            let present = Progress::read(&mut api, signed).await?;
            if self.0.as_ref().is_none_or(|(last, _)| *last != present) {
                self.0 = Some((present, Instant::now()));
                return Ok(());
            }
            sleep(CHECK_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_api_is_read_often_only_while_a_change_advances() {
        let signed = Options::from([("encrypt-secrets".to_owned(), "on".to_owned())]);
        let reads = Published::default().next(&signed, true);
        let writes = reads.next(&signed, true);
        for (published, late, is_stalled, expected) in [
            (Published::default(), 0, false, true),
            (reads.clone(), 0, false, true),
            (writes.clone(), 1, false, true),
            (writes, 0, false, false),
            (reads, 2, true, false),
        ] {
            let since = Instant::now() - if is_stalled { STALLED } else { Duration::ZERO };
            let turns = Turns(Some((Progress { signed: signed.clone(), published, late }, since)));
            assert_eq!(turns.expects_news(&signed), expected, "{late} late");
            assert!(turns.expects_news(&Options::new()), "other options were signed");
        }
    }
}
