//! Downloads a release of Kubernetes for a publisher whose own line is thin, and builds its bundle. The publisher signs
//! the bundle's manifest; nothing unsigned is stored. The publisher's request may name the versions and
//! digests of a release that is newer than this agent; the addresses always come from the node's own catalogue.
//!
//! ```text
//!   request ──> Downloading ──> Built ── the publisher signs ──> Storing ──> Stored
//!                    └───────────────> Failed <─────────────────────┘
//! ```

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_drivers::bundle::{Unsigned, parse_manifest};
use qb_drivers::kubeadm::images::Required;
use qb_fetch::{FetchError, Fetched, Fetcher, Mirrors, Options, Totals};
use qb_model::document::Download;
use qb_model::envelope::Envelope;
use qb_model::judgement::download::{DownloadError, judge_download};
use qb_model::state::SiteState;
use qb_model::statement::Observation;
use qb_model::{Digest, Name, Version};
use qb_portal::Answer;
use qb_portal::view::{DownloadRequest, DownloadState, DownloadView, Problem};
use qb_release::{BuildError, Parts, Tree};
use tokio_util::sync::CancellationToken;

use super::push::Receiver;
use crate::context::config::Config;
use crate::context::files;
use crate::software::bundles::Bundles;

/// The folder in the agent's state for downloads.
const FOLDER: &str = "downloads";
/// Free space that a download needs, in MiB: the files, what is unpacked of them, and the bundle.
const ROOM_MIB: u64 = 2_560;
/// After this time without a request, another release may take the place of an unfinished one.
const ABANDONED: Duration = Duration::from_secs(60);
/// What to do if neither this node nor a relay reaches the publishers.
const NO_LINE: &str = "give this node a proxy or a mirror (proxy or release_mirror in agent.toml), or list the host at \
    the relay (download_hosts in relay.toml)";
/// What to do about a release that this node's catalogue lacks.
const OLD_CATALOGUE: &str = "run qb release update or qb release add VERSION; if agents are older than 0.4.0, upgrade them; if this node has \
    release_catalogue in agent.toml, renew that folder";

/// The release that this node downloads. One at a time.
#[derive(Debug)]
pub(crate) struct Downloads {
    current: Mutex<Option<Arc<Job>>>,
    /// When a publisher asked last, or this process started.
    last_request: Mutex<Instant>,
}

impl Default for Downloads {
    fn default() -> Self {
        Self { current: Mutex::default(), last_request: Mutex::new(Instant::now()) }
    }
}

/// A release, and how far it is.
#[derive(Debug)]
struct Job {
    version: Version,
    arch: Name,
    /// What the publisher's catalogue says about it, in JSON.
    entry: Option<String>,
    stage: Mutex<Stage>,
    cancel: CancellationToken,
}

#[derive(Debug, Clone)]
enum Stage {
    Downloading { done: u64, total: u64 },
    Built(Arc<Unsigned>),
    Storing,
    Stored(Digest),
    Failed(BuildError),
}

/// Starts a download, tells how far it is, or takes the signed manifest of its bundle.
///
/// # Errors
/// The request is not signed by a publisher of the site, or this node downloads another release.
pub(crate) fn request(bundles: &Arc<Bundles>, asked: &DownloadRequest) -> Answer<DownloadView> {
    let node = &bundles.node;
    if !node.config.release_downloads {
        let remedy = "choose another node with --door, or remove release_downloads = false from /etc/qb/agent.toml on this one";
        return Err(Problem::refused("no_downloads", "This node may not download releases.", remedy));
    }
    let site = node.site();
    let judged = judge_download(site.site(), site.trust(), node.site_now(), asked.request.as_bytes());
    let wanted = judged.map_err(|error| {
        let remedy = match error {
            DownloadError::NotAccepted(_) => "qb bundle trust NAME KEY, which an owner signs",
            _ => "repeat the command; if it fails again, compare the clocks of your computer and the site",
        };
        Problem::refused("download", format!("The request is refused: {error}."), remedy)
    })?;
    let job = job(bundles, &wanted)?;
    if let Some(envelope) = &asked.manifest {
        store(bundles, &job, envelope)?;
    }
    let mut view = job.view(node.facts().host);
    let built = view.manifest.as_deref().map(Observation::manifest);
    view.manifest_signature = built.map(|built| built.sign(node.enrolment.site, &node.identity.key));
    if view.state == DownloadState::Failed {
        // The next request tries again.
        forget(&bundles.downloads, &job);
    }
    Ok(view)
}

fn forget(downloads: &Downloads, job: &Arc<Job>) {
    let mut current = downloads.current.lock();
    if current.as_ref().is_some_and(|other| Arc::ptr_eq(other, job)) {
        *current = None;
    }
}

/// What a request means for the download that this node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    /// It is the wanted one.
    Continue,
    /// Another one is under way.
    Refuse,
    /// The wanted one takes its place.
    Start,
}

/// Decides that. `idle` is the time since a publisher asked last.
fn next(stage: &Stage, is_wanted: bool, idle: Duration) -> Next {
    match stage {
        // Whoever asks again after a while wants another attempt, not the old failure.
        Stage::Failed(_) if idle >= ABANDONED => Next::Start,
        // Since then the catalogue may have got the digests, or the registry its signatures.
        Stage::Built(bundle) if idle >= ABANDONED && has_unverified_images(bundle) => Next::Start,
        _ if is_wanted => Next::Continue,
        Stage::Storing => Next::Refuse,
        Stage::Downloading { .. } if idle < ABANDONED => Next::Refuse,
        _ => Next::Start,
    }
}

fn has_unverified_images(bundle: &Unsigned) -> bool {
    parse_manifest(&bundle.manifest)
        .is_ok_and(|manifest| qb_release::has_file(&manifest, qb_release::UNVERIFIED))
}

/// The download of the wanted release. Starts it if there is none.
fn job(bundles: &Arc<Bundles>, wanted: &Download) -> Answer<Arc<Job>> {
    let mut current = bundles.downloads.current.lock();
    if let Some(job) = &*current {
        let stage = job.stage.lock().clone();
        let same = (&job.version, &job.arch, &job.entry) == (&wanted.version, &wanted.arch, &wanted.entry);
        let deleted = matches!(stage, Stage::Stored(digest) if !bundles.store.has(&digest));
        // Read before this request counts: else no download would ever be abandoned.
        let idle = bundles.downloads.last_request.lock().elapsed();
        match next(&stage, same && !deleted, idle) {
            Next::Continue => {
                *bundles.downloads.last_request.lock() = Instant::now();
                return Ok(Arc::clone(job));
            }
            Next::Refuse => {
                let text =
                    format!("This node is already downloading Kubernetes {} for {}.", job.version, job.arch);
                return Err(Problem::refused(
                    "busy",
                    text,
                    "wait until that is done, or choose another node with --door",
                ));
            }
            Next::Start => {}
        }
        job.cancel.cancel();
    }
    let job = Arc::new(Job {
        version: wanted.version.clone(),
        arch: wanted.arch.clone(),
        entry: wanted.entry.clone(),
        stage: Mutex::new(Stage::Downloading { done: 0, total: 0 }),
        cancel: bundles.node.cancel.child_token(),
    });
    *current = Some(Arc::clone(&job));
    *bundles.downloads.last_request.lock() = Instant::now();
    let (bundles, started) = (Arc::clone(bundles), Arc::clone(&job));
    bundles.node.tasks.clone().spawn(async move {
        let relays = relays(&bundles.node.site());
        let built = tokio::select! {
            built = build(&started, &bundles.node.config, &relays) => built,
            () = started.cancel.cancelled() => return,
        };
        let stage = match built {
            Ok(unsigned) => {
                tracing::info!("Kubernetes {} waits for the signature of its publisher", started.version);
                Stage::Built(Arc::new(unsigned))
            }
            Err(error) => {
                tracing::warn!("cannot download Kubernetes {}: {error}", started.version);
                Stage::Failed(error)
            }
        };
        *started.stage.lock() = stage;
    });
    Ok(job)
}

impl Job {
    /// The files of its bundle, in the folder of downloads.
    fn tree(&self, folder: &Path) -> PathBuf {
        folder.join(format!("tree-{}-{}", self.version, self.arch))
    }

    fn view(&self, node: qb_model::HostName) -> DownloadView {
        let stage = self.stage.lock().clone();
        let mut view = DownloadView {
            v: 1,
            node,
            version: self.version.clone(),
            arch: self.arch.clone(),
            state: DownloadState::Storing,
            done: 0,
            total: 0,
            manifest: None,
            manifest_signature: None,
            error: None,
            remedy: None,
        };
        match stage {
            Stage::Downloading { done, total } => {
                (view.state, view.done, view.total) = (DownloadState::Downloading, done, total);
            }
            Stage::Built(unsigned) => {
                view.state = DownloadState::Built;
                // It was made as JSON text.
                view.manifest = Some(String::from_utf8_lossy(&unsigned.manifest).into_owned());
            }
            Stage::Storing => {}
            Stage::Stored(_) => view.state = DownloadState::Stored,
            Stage::Failed(error) => {
                (view.state, view.error, view.remedy) =
                    (DownloadState::Failed, Some(error.text), error.remedy);
            }
        }
        view
    }
}

/// Downloads the release, and describes its bundle.
async fn build(job: &Job, config: &Config, relays: &[String]) -> Result<Unsigned, BuildError> {
    let folder = config.state.join(FOLDER);
    let catalogue = super::catalogue::for_request(config, job.entry.as_deref())?;
    let release = qb_release::find(&catalogue, &job.version).map_err(|error| error.remedy(OLD_CATALOGUE))?;
    let parts = Parts::new(&catalogue, release, qb_release::architecture(job.arch.as_str())?, &[])?;
    files::make_dir(&folder).map_err(BuildError::local)?;
    let free = files::free_bytes(&folder).map_err(BuildError::local)? >> 20;
    if free < ROOM_MIB {
        let text = format!("{} has {free} MiB free, a download needs {ROOM_MIB} MiB.", folder.display());
        return Err(BuildError::local(text));
    }
    let mut fetched = fetch(job, config, &parts, None).await;
    for relay in relays {
        // Everything else would fail through a relay, too.
        let Err(error) = &fetched else { break };
        if error.kind != qb_fetch::ErrorKind::Unreachable {
            break;
        }
        tracing::info!("cannot download directly: {error}; trying through the relay");
        if let Ok(all) = fetch(job, config, &parts, Some(relay)).await {
            fetched = Ok(all);
        }
    }
    let fetched = fetched.map_err(|error| {
        let away = error.kind == qb_fetch::ErrorKind::Unreachable;
        let error = BuildError::from(error);
        if away { error.remedy(NO_LINE) } else { error }
    })?;
    // The publisher sees from the manifest that there are such images, and decides whether to sign.
    for image in qb_release::unverified(&fetched) {
        tracing::warn!("this image has neither a pinned digest nor a valid signature: {image}");
    }
    let (version, tree) = (job.version.clone(), job.tree(&folder));
    let built = tokio::task::spawn_blocking(move || {
        qb_release::empty(&tree)?;
        parts.lay_out(&fetched, Vec::new(), &tree)?;
        scan(&tree, &version)?.describe(&version, crate::context::events::now(), &mut |_| {})
    });
    built.await.map_err(BuildError::local)?
}

/// Reads the files of a bundle. The agent starts no process, so only the executors ask its kubeadm for the images.
fn scan(tree: &Path, version: &Version) -> Result<Tree, BuildError> {
    Tree::scan(tree)?.check_images(version, &Required::predicted(version))
}

/// Downloads all parts by this node's own line, or by that of a relay: its address as a proxy.
async fn fetch(
    job: &Job,
    config: &Config,
    parts: &Parts,
    relay: Option<&String>,
) -> Result<Vec<Fetched>, FetchError> {
    let mut options = Options::new(config.state.join(FOLDER).join("parts"));
    if let Some(mirror) = &config.release_mirror {
        options.mirrors = Mirrors::all(mirror)?;
    }
    if let Some(relay) = relay.cloned() {
        options.proxy = None;
        options.roots.extend(config.relay_ca.clone());
        options.env = Box::new(move |name| match name {
            "HTTPS_PROXY" => Some(relay.clone()),
            "PATH" => std::env::var(name).ok(),
            _ => None,
        });
    }
    let totals = Mutex::new(Totals::default());
    let progress = |event: qb_fetch::Event<'_>| {
        let mut totals = totals.lock();
        totals.update(&event);
        *job.stage.lock() = Stage::Downloading { done: totals.done(), total: totals.total() };
    };
    Fetcher::new(options)?.fetch(parts.artifacts(), &progress).await
}

/// The relays of a site as proxies. The site's id is the user: a relay serves its own sites.
fn relays(site: &SiteState) -> Vec<String> {
    let urls = site.trust().relays().values().map(|relay| relay.url.as_str());
    urls.filter_map(|url| url.split_once("://"))
        .map(|(scheme, host)| format!("{scheme}://{}:qb@{host}", site.site()))
        .collect()
}

/// Takes the publisher's signature, and begins to store the bundle.
fn store(bundles: &Arc<Bundles>, job: &Arc<Job>, envelope: &str) -> Answer<()> {
    let unsigned = {
        let mut stage = job.stage.lock();
        // Whoever sends the signature again, because the answer was lost, learns how far it is.
        let Stage::Built(unsigned) = &*stage else { return Ok(()) };
        let no = |why: String| {
            Problem::refused(
                "bundle",
                format!("The signed manifest is refused: {why}."),
                "repeat the command",
            )
        };
        let parsed = Envelope::parse(envelope.as_bytes()).map_err(|e| no(e.to_string()))?;
        if parsed.payload() != unsigned.manifest {
            return Err(no("it differs from the manifest that this node built".to_owned()));
        }
        let head = unsigned.head(&parsed);
        *stage = Stage::Storing;
        head
    };
    let (bundles, job) = (Arc::clone(bundles), Arc::clone(job));
    bundles.node.tasks.clone().spawn_blocking(move || {
        let folder = bundles.node.config.state.join(FOLDER);
        let stage = match receive(&bundles, &unsigned, &job.tree(&folder), &job.version) {
            Ok(digest) => {
                super::publish_arrival(&bundles, &digest);
                remove(&folder);
                Stage::Stored(digest)
            }
            Err(error) => Stage::Failed(error),
        };
        *job.stage.lock() = stage;
    });
    Ok(())
}

/// Verifies and stores the bundle as one that somebody pushes.
fn receive(
    bundles: &Arc<Bundles>,
    head: &[u8],
    tree: &Path,
    version: &Version,
) -> Result<Digest, BuildError> {
    struct Into(Receiver);

    impl Write for Into {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.write(bytes).map_err(io::Error::other)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut into = Into(Receiver::new(bundles));
    into.write_all(head).map_err(BuildError::local)?;
    scan(tree, version)?.write(&mut into, &mut |_| {}).map_err(BuildError::local)?;
    into.0.finish().map_err(BuildError::local)
}

fn remove(folder: &Path) {
    if let Err(error) = files::empty_dir(folder, &[]) {
        tracing::warn!("{error}");
    }
}

/// Deletes what is left of a download that no publisher asked for during `keep`.
pub(super) fn delete_abandoned(bundles: &Bundles, keep: Duration) {
    let downloads = &bundles.downloads;
    // Nothing is kept for no time at all, while a publisher waits for it.
    if downloads.last_request.lock().elapsed() < keep.max(ABANDONED) {
        return;
    }
    if let Some(job) = downloads.current.lock().take() {
        job.cancel.cancel();
    }
    remove(&bundles.node.config.state.join(FOLDER));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_release_takes_the_place_of_one_that_nobody_waits_for() {
        let downloading = Stage::Downloading { done: 1, total: 2 };
        let stored = Stage::Stored(Digest([1; 32]));
        let failed = Stage::Failed(BuildError::local("the disk is full"));
        for (stage, is_wanted, idle, want) in [
            (&downloading, true, Duration::ZERO, Next::Continue),
            (&downloading, false, Duration::from_secs(59), Next::Refuse),
            (&downloading, false, ABANDONED, Next::Start),
            // It ends soon, and its files are in use.
            (&Stage::Storing, false, 2 * ABANDONED, Next::Refuse),
            (&stored, true, ABANDONED, Next::Continue),
            (&failed, true, Duration::ZERO, Next::Continue),
            (&failed, true, ABANDONED, Next::Start),
            (&stored, false, Duration::ZERO, Next::Start),
        ] {
            assert_eq!(next(stage, is_wanted, idle), want, "{stage:?} {is_wanted} {idle:?}");
        }
    }
}
