//! Takes the steps of an application's [`Machine`] with kubectl. Objects are read from the bundle when they are needed, so
//! that memory does not grow with their size.

use qb_drivers::addon_sets::application::{self, Found, Machine, Report, Seen, Step};
use qb_drivers::addon_sets::rollout;
use qb_drivers::addons::application::{PROGRESS, stored_progress};
use qb_drivers::addons::{self, Addon, JobProblem, JobStep, Object, Update, secrets};
use qb_drivers::records::{self, NAMESPACE};
use serde_json::Value;

use super::source::Source;
use super::{adjust, pods};
use crate::addons::objects::{apply, prune, read_groups, run};
use crate::host::Host;
use crate::host::jobs::order::ApplicationJob;
use crate::kubernetes::api::server_side_apply;
use crate::kubernetes::records::{REMEDY, cannot_read};
use crate::service::progress::StepError;

/// Bytes of manifests after which no more are added to one call of kubectl.
const BATCH_BYTES: usize = 1 << 20;
/// Objects in one call of kubectl.
const BATCH_OBJECTS: usize = 100;

/// The application's ConfigMap as it was last read or written.
struct Record {
    /// Null if the cluster has none.
    stored: Value,
}

impl Record {
    async fn read(host: &Host, name: &str) -> Result<Self, StepError> {
        let args = ["get", "configmap", name, "-n", NAMESPACE, "--ignore-not-found", "-o", "json"];
        let answer = run(host, &args, String::new()).await?.success("kubectl get configmap", REMEDY)?;
        Ok(Self { stored: records::objects(&answer).map_err(cannot_read)?.pop().unwrap_or_default() })
    }

    /// Stores it if it has changed. This fails if another node wrote it meanwhile, so two never take the same step.
    async fn write(&mut self, host: &Host, mut record: Value) -> Result<(), StepError> {
        if record["data"] == self.stored["data"] {
            return Ok(());
        }
        let verb = if self.stored.is_null() { "create" } else { "replace" };
        if !self.stored.is_null() {
            record["metadata"]["resourceVersion"] = self.stored["metadata"]["resourceVersion"].clone();
        }
        let args = [verb, "-f", "-", "--validate=false", "-o", "jsonpath={.metadata.resourceVersion}"];
        let version = run(host, &args, record.to_string()).await?.success("storing qb's record", REMEDY)?;
        record["metadata"]["resourceVersion"] = String::from_utf8_lossy(&version).trim().into();
        self.stored = record;
        Ok(())
    }
}

/// Takes steps until the application is ready, waits or has failed. An error without a remedy says what it waits for.
pub(crate) async fn update(host: &Host, job: &ApplicationJob) -> Result<(), StepError> {
    let mut addon = Addon::removed(job.name.clone(), Vec::new());
    let mut record = Record::read(host, &addon.record()).await.map_err(passing)?;
    let progress = stored_progress(&record.stored).map_err(|_| {
        let text = format!("ConfigMap {NAMESPACE}/{} is damaged", addon.record());
        StepError::new(text, format!("delete its key {PROGRESS}; the install hooks then run again"))
    })?;
    let previous = job.previous.as_ref().map(|previous| previous.ordered.clone());
    let mut machine =
        Machine::new(progress, job.current.ordered.clone(), previous, crate::host::clock::now());
    addon.version = Some(machine.run().to_string());
    let report = loop {
        let intent = match machine.active() {
            Ok(active) => active.intent,
            Err(report) => break report,
        };
        let version = job.previous.iter().find(|one| one.ordered.intent == intent).unwrap_or(&job.current);
        let source = Source::open(host, job, version).await?;
        let mut desired = source.outline.desired();
        desired.extend(machine.failed_hook().map(|hook| (hook.clone(), Value::Null)));
        let update = Update::of_application(addon.clone(), desired, &record.stored);
        let manager = addon.record();
        let mut pass =
            Pass { host, job, manager, source, update, record: &mut record, machine: &mut machine };
        if let Some(report) = pass.take_steps().await.map_err(passing)? {
            break report;
        }
    };
    match report {
        Report::Ready => Ok(()),
        Report::Waits(text) => Err(StepError::waiting(text)),
        Report::Failed(text, remedy) => Err(StepError::new(text, remedy)),
    }
}

/// An API server that does not answer for a moment has not made the application fail.
fn passing(error: StepError) -> StepError {
    StepError::waiting(error.text)
}

/// The work on one version.
struct Pass<'a> {
    host: &'a Host,
    job: &'a ApplicationJob,
    /// The add-on's name as the owner of the fields that it applies.
    manager: String,
    source: Source,
    update: Update,
    record: &'a mut Record,
    machine: &'a mut Machine,
}

impl Pass<'_> {
    /// Returns none when the machine turns to another version, or has nothing left to do.
    async fn take_steps(&mut self) -> Result<Option<Report>, StepError> {
        let active = self.machine.active().cloned();
        loop {
            let step = self.machine.next(&self.source.outline);
            let seen = self.take(&step).await.inspect_err(|error| eprintln!("{}", error.text));
            let seen = seen.unwrap_or_else(|error| Seen::of_error(&error.text));
            let report = self.machine.after(&self.source.outline, &step, seen);
            // A step without objects has changed nothing that must be remembered.
            if report.is_some() || !step.is_empty() || self.machine.active().cloned() != active {
                self.save().await?;
            }
            if report.is_some() || self.machine.active().cloned() != active {
                return Ok(report);
            }
        }
    }

    async fn save(&mut self) -> Result<(), StepError> {
        self.record.write(self.host, self.update.application_record(&self.machine.progress())).await
    }

    async fn take(&mut self, step: &Step) -> Result<Seen, StepError> {
        match step {
            _ if step.is_empty() => {}
            Step::AwaitImages => return Ok(self.job.obstacle.clone().map_or(Seen::Done, Seen::Waits)),
            Step::Apply(all) => self.apply(all, None, false).await?,
            Step::ApplyAgain(all) => self.apply(all, None, true).await?,
            Step::CreateHook(number, mark) => self.apply(&[*number], Some(mark), false).await?,
            Step::StartJobs(all) => return self.start_jobs(all).await,
            Step::Await(all) => return self.await_ready(all).await,
            Step::Check(all) => {
                let live = self.look(all).await?;
                return Ok(self.check(all, &live, rollout::without_ready_pod));
            }
            Step::FindHook(number, mark) => {
                let live = self.look(&[*number]).await?;
                return Ok(Seen::Hook(self.found(self.source.object(*number)?, &live, mark)));
            }
            Step::DeleteHooks(all) => self.delete_hooks(all).await?,
            Step::Prune if !self.update.has_left() => {}
            Step::Prune => {
                let live = self.observe(self.update.references()).await?;
                prune(self.host, &self.update, &live).await?;
                self.update.forget_left();
            }
        }
        Ok(Seen::Done)
    }

    /// Reads objects from the cluster, and records who created them.
    async fn observe(&mut self, references: Vec<Vec<Value>>) -> Result<Vec<Value>, StepError> {
        let live = read_groups(self.host, references).await?;
        self.update.observe(&live);
        self.save().await?;
        Ok(live)
    }

    /// At least these objects as the cluster has them.
    async fn look(&mut self, numbers: &[usize]) -> Result<Vec<Value>, StepError> {
        let references = match self.update.has_unrecorded() {
            true => self.update.references(),
            false => {
                addons::references(numbers.iter().filter_map(|number| self.source.outline.object(*number)))
            }
        };
        self.observe(references).await
    }

    fn found(&self, object: &Object, live: &[Value], mark: &str) -> Found {
        Found::of(object, object.find(live), self.update.has_created(object), mark)
    }

    /// Whether a CRD is the add-on's own, or that of the release of Helm which it takes over.
    fn may_change(&self, crd: &Object, live: &Value) -> bool {
        self.update.has_created(crd) || application::is_of_release(live, self.job.name.as_str())
    }

    /// Applies objects on the server's side: kubectl's copy in an annotation has no room for a large one.
    async fn apply(
        &mut self,
        numbers: &[usize],
        mark: Option<&str>,
        keeps_crds: bool,
    ) -> Result<(), StepError> {
        let mut live = self.look(numbers).await?;
        // Only a new version does this: it can remove fields, and so restart pods.
        if mark.is_none() && !keeps_crds && self.machine.runs_hooks() {
            let objects = numbers.iter().filter_map(|number| self.source.outline.object(*number));
            let found = Vec::from_iter(objects.filter_map(|one| one.find(&live)));
            if adjust::take_over(self.host, found, &self.job.name, &self.manager).await? {
                live = self.look(numbers).await?;
            }
        }
        let (mut batch, mut bytes, mut missing, mut applied) = (Vec::new(), 0, Vec::new(), Ok(()));
        let mut schema = adjust::Schema::default();
        for &number in numbers {
            let object = self.source.object(number)?;
            match object.find(&live) {
                // Somebody else's CRD may be newer, and an older schema drops fields of stored objects.
                Some(found) if object.is_definition() && (keeps_crds || !self.may_change(object, found)) => {
                    continue;
                }
                Some(_) => {}
                None => missing.push(number),
            }
            let (mut manifest, size) = self.source.manifest(number)?;
            applied = schema.drop_nulls(self.host, &mut manifest).await;
            if let (Ok(()), Some(found)) = (&applied, object.find(&live)) {
                applied = adjust::clear_leftovers(self.host, found, &mut manifest, &self.manager).await;
            }
            if applied.is_err() {
                break;
            }
            mark.iter().for_each(|mark| application::mark_run(&mut manifest, mark));
            let is_other_sort =
                batch.last().is_some_and(|last| secrets::is_sealed(last) != secrets::is_sealed(&manifest));
            if is_other_sort || bytes >= BATCH_BYTES || batch.len() >= BATCH_OBJECTS {
                (applied, bytes) = (self.send(std::mem::take(&mut batch)).await, 0);
                if applied.is_err() {
                    break;
                }
            }
            batch.push(manifest);
            bytes += size;
        }
        let applied = applied.and(self.send(batch).await);
        if !missing.is_empty() {
            self.look(&missing).await?;
        }
        applied
    }

    /// Applies objects that are all Secrets, or none.
    async fn send(&self, batch: Vec<Value>) -> Result<(), StepError> {
        if batch.iter().any(secrets::is_sealed) {
            return crate::security::secrets::on_host::apply(self.host, batch).await;
        }
        let Some(list) = addons::list(batch) else { return Ok(()) };
        let args = server_side_apply(&self.manager);
        run(self.host, &args, list).await?.success("kubectl apply", REMEDY).map(drop)
    }

    async fn start_jobs(&mut self, numbers: &[usize]) -> Result<Seen, StepError> {
        let live = self.look(numbers).await?;
        let steps = self.update.job_steps(&live);
        self.save().await?;
        for step in steps {
            match step {
                JobStep::Apply(job, manifest) => {
                    apply(self.host, manifest).await?;
                    self.update.job_started(&job);
                    self.save().await?;
                }
                JobStep::Delete(job, _) => {
                    self.delete(&job).await?;
                    return Ok(Seen::Waits(format!("{job} of the earlier version is being deleted")));
                }
            }
        }
        self.look(numbers).await.map(|_| Seen::Done)
    }

    /// Sees whether objects are ready, and deletes the pods that keep StatefulSets from that.
    async fn await_ready(&mut self, numbers: &[usize]) -> Result<Seen, StepError> {
        let live = self.look(numbers).await?;
        let why = match self.check(numbers, &live, application::unready) {
            Seen::Waits(why) => why,
            other => return Ok(other),
        };
        let outline = &self.source.outline;
        let (was_ready, mut is_held) = (self.machine.progress().was_ready(), false);
        for object in numbers.iter().filter_map(|number| outline.object(*number)) {
            let Some(found) = object.find(&live).filter(|one| application::unready(one).is_some()) else {
                continue;
            };
            pods::replace_stuck(self.host, found, !was_ready && self.update.has_created(object)).await?;
            is_held = is_held
                || (self.machine.may_run_hooks_early(outline)
                    && pods::waits_in_init(self.host, found).await?);
        }
        Ok(if is_held { Seen::WaitsInInit(why) } else { Seen::Waits(why) })
    }

    /// The first thing that these objects lack. Jobs are judged by the record, since they may be gone.
    fn check(&mut self, numbers: &[usize], live: &[Value], lacks: fn(&Value) -> Option<String>) -> Seen {
        let objects = numbers.iter().filter_map(|number| self.source.outline.object(*number));
        let (jobs, others): (Vec<_>, Vec<_>) = objects.partition(|object| object.is_job());
        let job = if jobs.is_empty() { None } else { self.update.job_problem(live) };
        let other = others.into_iter().find_map(|object| match object.find(live) {
            Some(found) => lacks(found).map(Seen::Waits),
            None => Some(Seen::Missing(object.clone())),
        });
        match job {
            Some(failed @ JobProblem::Failed(_)) => Seen::Refused(failed.to_string()),
            Some(unfinished) => Seen::Waits(unfinished.to_string()),
            None => other.unwrap_or(Seen::Done),
        }
    }

    async fn delete_hooks(&mut self, numbers: &[usize]) -> Result<(), StepError> {
        let live = self.look(numbers).await?;
        for &number in numbers {
            let object = self.source.object(number)?;
            // Without a mark to compare, every object of the add-on counts as one of an earlier run.
            if self.found(object, &live, "") == Found::Earlier {
                self.delete(object).await?;
            }
        }
        Ok(())
    }

    async fn delete(&self, object: &Object) -> Result<(), StepError> {
        // In the foreground a Job exists until its pods are gone, so that two runs never overlap.
        let cascade = if object.is_job() { "--cascade=foreground" } else { "--cascade=background" };
        let args = ["delete", "--ignore-not-found", "--wait=false", cascade, "-f", "-"];
        run(self.host, &args, object.reference().to_string())
            .await?
            .success("kubectl delete", REMEDY)
            .map(drop)
    }
}
