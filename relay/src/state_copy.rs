//! Keeps a copy of a site's signed state once the site has dropped audit records. A new client starts from it while the
//! site is offline, so the relay can delete those records, too. Its database then does not grow with the site's age.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::chain::AuditRecord;
use qb_model::limits::{DAY_MS, HOUR_MS};
use qb_model::{Digest, Name, backup};
use qb_portal::view::{AuditView, Head, Problem};
use qb_portal::{Answer, Upload, paths};
use tokio::sync::Semaphore;

use crate::clock::now;
use crate::limits::STATE_COPY_BYTES;
use crate::link::request::{self, fetch_audit, is_unavailable};
use crate::site::LiveSite;
use crate::site::views::ViewKind;
use crate::store::{StateLabel, Store};

/// Milliseconds after which a copy is replaced.
const RENEW_MS: u64 = 7 * DAY_MS;
/// A site with fewer records has dropped none.
const YOUNG: u64 = 500;
/// New records after which the relay checks again whether a copy is due. It also does after an hour.
const CHECK_RECORDS: u64 = 20;
/// The least pause in milliseconds after two checks in a row have failed. It doubles with each further failure, up to an hour.
/// After one failure there is none, so that a link that was lost is made up for when it returns.
const RETRY_MS: u64 = 15_000;

/// Bounds the memory for states that are being copied.
static COPYING: Semaphore = Semaphore::const_new(4);

/// What the relay knows of a site when it checks whether a copy is due.
#[derive(Clone, Copy)]
struct Check {
    /// Milliseconds since 1970.
    at: u64,
    /// The number of the site's last record.
    last: u64,
    voters: Option<Digest>,
}

/// Updates the copy of one site.
#[derive(Default)]
pub(crate) struct StateCopier {
    checked: Option<Check>,
    /// How many checks in a row have failed.
    failures: u32,
}

impl StateCopier {
    /// Copies the state if there is no copy, or it is old or signed by other voters.
    pub(crate) async fn refresh(&mut self, store: &Store, site: &LiveSite) -> Answer<()> {
        let last = site.views.get::<Head>(ViewKind::Head).map_or(0, |(head, _)| head.index);
        let check = Check { at: now(), last, voters: site.checkpoints.voters() };
        if !self.is_due(check) {
            return Ok(());
        }
        let Ok(_turn) = COPYING.try_acquire() else { return Ok(()) };
        let result = Self::copy(store, site, check).await;
        self.note(Check { at: now(), ..check }, result.is_ok());
        result
    }

    fn is_due(&self, now: Check) -> bool {
        let pause = match self.failures {
            0 => HOUR_MS,
            1 => 0,
            failures => RETRY_MS.saturating_mul(2_u64.saturating_pow(failures - 2)).min(HOUR_MS),
        };
        now.last >= YOUNG
            && self.checked.is_none_or(|then| {
                now.at.abs_diff(then.at) >= pause
                    || now.last.abs_diff(then.last) >= CHECK_RECORDS
                    || now.voters != then.voters
            })
    }

    fn note(&mut self, check: Check, has_succeeded: bool) {
        self.checked = Some(check);
        self.failures = if has_succeeded { 0 } else { self.failures.saturating_add(1) };
    }

    async fn copy(store: &Store, site: &LiveSite, Check { at, voters, .. }: Check) -> Answer<()> {
        let is_current = |label: StateLabel| {
            at.abs_diff(label.at) < RENEW_MS && voters.is_none_or(|voters| voters == label.voters)
        };
        if store.state_label(site.id()).await?.is_some_and(is_current) {
            return Ok(());
        }
        let oldest = fetch_audit(site, 1, 1).await?.records.pop();
        let Some(oldest) = oldest.filter(|record| !is_whole_beginning(record)) else { return Ok(()) };
        let id = site.id();
        let download = async {
            let file = request::download(site, paths::state(&id.to_string()), STATE_COPY_BYTES).await?;
            request::collect(file, STATE_COPY_BYTES).await
        };
        let bytes = download.await.inspect_err(|problem| {
            tracing::warn!(site = %site.name, "cannot copy the site's signed state, which new computers need while it is offline: {}", problem.detail);
        })?;
        warn_if_nearly_too_large(&site.name, bytes.len());
        let verify = move || {
            let (state, signed) = backup::read_state(id, &bytes).map_err(|error| error.to_string())?;
            Ok::<_, String>((bytes, state.chain_head().0, signed.voters.digest))
        };
        let verified = tokio::task::spawn_blocking(verify).await;
        let (bytes, record, voters) = verified
            .map_err(|_| Problem::internal("Verifying the signed state"))?
            .map_err(|why| Problem::unavailable("Cannot copy the signed state", why, "qb site verify"))?;
        let _copying = site.views.copying.lock().await;
        Ok(store.put_signed_state(id, (bytes, StateLabel { at, voters }), oldest.number.min(record)).await?)
    }
}

/// Logs a warning if a state of so many bytes takes more than 80 % of what can be copied.
fn warn_if_nearly_too_large(site: &Name, bytes: usize) {
    if bytes > STATE_COPY_BYTES / 5 * 4 {
        tracing::warn!(%site, bytes, limit = STATE_COPY_BYTES, "the site's signed state is nearly too large to copy; remove add-ons and clusters that it does not need");
    }
}

/// Whether this is the site's first record, with its body.
fn is_whole_beginning(view: &AuditView) -> bool {
    let bytes = STANDARD.decode(&view.record).unwrap_or_default();
    view.number == 1 && !postcard::from_bytes::<AuditRecord>(&bytes).is_ok_and(|record| record.lacks_body())
}

/// The signed state from the site, or from the copy while the site cannot be reached.
pub(crate) async fn read(store: &Store, site: &LiveSite, known_log: Option<Digest>) -> Answer<Upload> {
    let path = paths::without_log(&paths::state(&site.id().to_string()), known_log);
    match request::download(site, path, backup::MAX_BYTES).await {
        Err(problem) if is_unavailable(&problem) => {
            store.signed_state(site.id()).await?.map(Upload::of).ok_or(problem)
        }
        answer => answer,
    }
}

#[cfg(test)]
mod tests {
    use super::{Check, Name, STATE_COPY_BYTES, StateCopier, warn_if_nearly_too_large};

    #[test]
    fn a_failed_copy_is_repeated_soon_and_then_less_often() {
        let (mut copier, mut check) = (StateCopier::default(), Check { at: 0, last: 600, voters: None });
        let outcomes = [[false; 10].as_slice(), &[true, false]].concat();
        let pauses = outcomes.into_iter().map(|has_succeeded| {
            copier.note(check, has_succeeded);
            let before = check.at;
            while !copier.is_due(check) {
                check.at += 1_000;
            }
            (check.at - before) / 1_000
        });
        assert_eq!(Vec::from_iter(pauses), [0, 15, 30, 60, 120, 240, 480, 960, 1920, 3600, 3600, 0]);
    }

    #[test]
    fn a_state_near_the_limit_is_announced() {
        let log = tempfile::NamedTempFile::new().expect("a file");
        let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().expect("the file")).finish();
        tracing::subscriber::with_default(subscriber, || {
            for (site, percent) in [("lyon", 79), ("nice", 81)] {
                warn_if_nearly_too_large(
                    &site.parse::<Name>().expect("a name"),
                    STATE_COPY_BYTES / 100 * percent,
                );
            }
        });
        let said = std::fs::read_to_string(log.path()).expect("the log");
        assert!(
            said.contains("nearly too large") && said.contains("nice") && !said.contains("lyon"),
            "{said}"
        );
    }
}
