//! Applies or removes one add-on with kubectl. Decisions are in [`Update`].

use std::time::Duration;

use qb_drivers::access::BINDING_LABEL;
use qb_drivers::addon_sets::rollout;
use qb_drivers::addons::{
    self, Addon, CONTENT_FORMAT, Container, JobProblem, JobStep, Removal, Update, secrets,
};
use qb_drivers::records::{self, ANSWER_BYTES, NAMESPACE, RecordError};
use qb_model::action::AddonSecrets;
use serde_json::Value;

use crate::host::Host;
use crate::host::programs::Output;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::records::{REMEDY, cannot_read, write_record};
use crate::security::secrets::on_host::open_objects;
use crate::service::progress::StepError;

/// Time limit of a call about many objects: kubectl sends a request for each.
const LIMIT: Duration = Duration::from_secs(120);
/// Largest answer in bytes: a batch of the largest objects, indented and with their managed fields.
const OUTPUT_BYTES: usize = 16 * ANSWER_BYTES;
const MANIFEST: &str = "correct the manifest and set the add-on again; it is tried again until then";
/// How the API server ends its complaint about a field that cannot be changed.
const IMMUTABLE: &str = "field is immutable";

/// Applies a manifest. If it `is_whole`, left over objects are deleted, and its pods and Jobs are checked. An error
/// without a remedy says what the add-on waits for.
pub(crate) async fn update(host: &Host, addon: &Addon, is_whole: bool) -> Result<(), StepError> {
    let mut update = begin(host, addon).await?;
    let mut live = read(host, &update).await?;
    update.observe(&live);
    let steps = update.job_steps(&live);
    write_record(host, update.changed_record()).await?;

    let creates = update.creates(&live) || steps.iter().any(|step| matches!(step, JobStep::Apply(..)));
    let applied = match update.to_apply() {
        Some(list) => apply_with_secrets(host, list).await,
        None => Ok(Vec::new()),
    };
    // Also after a failure: the object that was refused may need a Job, such as one that sets up a webhook.
    let started = run_jobs(host, &mut update, steps).await;
    if creates {
        live = read(host, &update).await?;
        update.observe(&live);
    }
    let jobs = update.job_problem(&live);
    write_record(host, update.changed_record()).await?;
    let applied = applied?;
    started?;
    if !is_whole {
        return Ok(());
    }

    if update.has_left() {
        prune(host, &update, &live).await?;
        update.forget_left();
        write_record(host, update.changed_record()).await?;
    }
    if update.is_record_obsolete() {
        let args = ["delete", "configmap", &addon.record(), "-n", NAMESPACE, "--ignore-not-found"];
        run(host, &args, String::new()).await?.success("kubectl delete configmap", REMEDY)?;
    }
    match jobs {
        Some(failed @ JobProblem::Failed(_)) => Err(StepError::new(
            failed.to_string(),
            "the logs of its pods say why; it runs again when the add-on is set with a changed manifest",
        )),
        Some(unfinished) => Err(StepError::waiting(unfinished.to_string())),
        None => applied
            .iter()
            .find_map(rollout::without_ready_pod)
            .map_or(Ok(()), |text| Err(StepError::waiting(text))),
    }
}

/// The lines of the plan of removing an add-on, from the cluster as it is. Changes nothing.
pub(super) async fn plan_removal(host: &Host, addon: &Addon) -> Result<Vec<String>, StepError> {
    let mut update = begin(host, addon).await?;
    let live = read(host, &update).await?;
    update.observe(&live);
    Ok(judge(host, &update, &live).await?.plan())
}

/// Runs kubectl. Of what it prints, only its errors can reach a message.
pub(super) async fn run(host: &Host, args: &[&str], input: String) -> Result<Output, StepError> {
    let call = kubectl(host, args.iter().copied())?.input(input).limit(LIMIT).max_output(OUTPUT_BYTES);
    let output = host.programs.run(call.hide_output()).await?;
    Ok(Output { tail: errors(&output.tail), ..output })
}

/// The errors in kubectl's output, without the objects, patches and values that it prints around them.
fn errors(output: &str) -> String {
    const NOISE: [&str; 7] = [" ", "{", "}", "to:", "Resource: ", "Name: ", "Warning: "];
    let is_error = |line: &&str| {
        !NOISE.iter().any(|start| line.starts_with(start)) && !line.ends_with("error when applying patch:")
    };
    let shorten = |line: &str| {
        let line = line.trim_start_matches("for: \"STDIN\": ");
        let line = line.trim_start_matches("error when patching \"STDIN\": ");
        match line.split_once("Invalid value: ") {
            Some((field, value)) if value.contains(IMMUTABLE) => format!("{field}{IMMUTABLE}"),
            _ => line.to_owned(),
        }
    };
    output.lines().filter(is_error).map(shorten).collect::<Vec<_>>().join("\n")
}

/// Whether kubectl complains only about kinds that the API does not have. Then no objects of these kinds exist.
fn only_unknown_kinds(output: &str) -> bool {
    let mut lines = output.lines().map(str::trim).filter(|line| !line.is_empty()).peekable();
    lines.peek().is_some()
        && lines.all(|line| {
            line.contains("no matches for kind")
                || line.starts_with("ensure CRDs are installed first")
                || line.ends_with(" deleted")
                || line.contains("\" deleted from ")
                || line.starts_with("warning: deleting cluster-scoped resources")
        })
}

/// Reads the manifest and the record.
async fn begin(host: &Host, addon: &Addon) -> Result<Update, StepError> {
    let (lines, sealed) = AddonSecrets::split(addon.manifest.as_deref().unwrap_or_default());
    let mut labelled = Vec::new();
    if !lines.is_empty() {
        let args = ["label", "--local", "-f", "-", "-o", "json", "--overwrite", &addon.label()];
        labelled = run(host, &args, lines.join("\n") + "\n").await?.success("kubectl label", MANIFEST)?;
    }
    if let Some(sealed) = sealed {
        let opened = open_objects(&host.dir, (&host.cluster, &addon.name), &sealed, None)?;
        labelled.extend(opened.iter().flat_map(|secret| secret.to_string().into_bytes()));
    }
    let args = ["get", "configmap", &addon.record(), "-n", NAMESPACE, "--ignore-not-found", "-o", "json"];
    let answer = run(host, &args, String::new()).await?.success("kubectl get configmap", REMEDY)?;
    Update::new(addon, &labelled, &answer).map_err(|e| match e {
        RecordError::Form(_) => cannot_read(e),
        wrong => StepError::new(wrong.to_string(), MANIFEST),
    })
}

/// The add-on's objects that exist in the cluster, with their managed fields.
async fn read(host: &Host, update: &Update) -> Result<Vec<Value>, StepError> {
    read_groups(host, update.references()).await
}

/// Those of these objects that exist, without their large parts.
pub(super) async fn read_groups(host: &Host, groups: Vec<Vec<Value>>) -> Result<Vec<Value>, StepError> {
    let mut live = Vec::new();
    for batch in addons::in_batches(groups) {
        live.extend(read_batch(host, batch).await?.into_iter().map(addons::without_contents));
    }
    Ok(live)
}

/// As [`read_groups`] with the objects' data, for one of [`addons::in_batches`].
pub(super) async fn read_batch(host: &Host, groups: Vec<Vec<Value>>) -> Result<Vec<Value>, StepError> {
    let Some(all) = addons::list(groups.concat()) else { return Ok(Vec::new()) };
    let output = get(host, all).await?;
    if output.is_ok() {
        return records::objects(&output.stdout).map_err(cannot_read);
    }
    // One unknown kind fails the whole request.
    let mut live = Vec::new();
    for list in groups.into_iter().filter_map(addons::list) {
        let output = get(host, list).await?;
        if output.is_ok() || !only_unknown_kinds(&output.tail) {
            live.extend(records::objects(&output.success("kubectl get", REMEDY)?).map_err(cannot_read)?);
        }
    }
    Ok(live)
}

async fn get(host: &Host, list: String) -> Result<Output, StepError> {
    let args = ["get", "--ignore-not-found", "-f", "-", "-o", "json", "--show-managed-fields"];
    let output = run(host, &args, list.clone()).await?;
    // kubectl 1.20 does not have the flag, and always shows them.
    if !output.is_ok() && output.tail.contains("unknown flag") {
        return run(host, &args[..args.len() - 1], list).await;
    }
    Ok(output)
}

/// Applies objects. Sealed Secrets come before whatever may use them, and are not returned.
async fn apply_with_secrets(host: &Host, list: String) -> Result<Vec<Value>, StepError> {
    let all = records::objects(list.as_bytes()).map_err(cannot_read)?;
    let (sealed, others): (Vec<_>, Vec<_>) = all.into_iter().partition(secrets::is_sealed);
    if sealed.is_empty() {
        return apply(host, list).await;
    }
    let (first, rest): (Vec<_>, Vec<_>) = others.into_iter().partition(secrets::comes_first);
    if let Some(first) = addons::list(first) {
        apply(host, first).await?;
    }
    crate::security::secrets::on_host::apply(host, sealed).await?;
    match addons::list(rest) {
        Some(rest) => apply(host, rest).await,
        None => Ok(Vec::new()),
    }
}

/// Applies objects, and returns them as the cluster has them.
pub(super) async fn apply(host: &Host, list: String) -> Result<Vec<Value>, StepError> {
    let output = run(host, &["apply", "-f", "-", "-o", "json"], list).await?;
    let remedy = match output.tail.contains(IMMUTABLE) {
        true => "give the object another name in the manifest, or delete it with kubectl; it is tried again",
        false => MANIFEST,
    };
    records::objects(&output.success("kubectl apply", remedy)?).map_err(cannot_read)
}

/// Takes the steps in their order, up to the first that fails or has to wait.
async fn run_jobs(host: &Host, update: &mut Update, steps: Vec<JobStep>) -> Result<(), StepError> {
    for step in steps {
        match step {
            JobStep::Apply(job, manifest) => {
                apply(host, manifest).await?;
                update.job_started(&job);
                write_record(host, update.changed_record()).await?;
            }
            JobStep::Delete(job, reference) => {
                // In the foreground the Job exists until its pods are gone, so that two versions never run together.
                let args =
                    ["delete", "--ignore-not-found", "--wait=false", "--cascade=foreground", "-f", "-"];
                run(host, &args, reference).await?.success("kubectl delete", REMEDY)?;
                return Err(StepError::waiting(format!("{job} of the earlier version is being deleted")));
            }
        }
    }
    Ok(())
}

/// Decides which of the left over objects may go.
async fn judge(host: &Host, update: &Update, live: &[Value]) -> Result<Removal, StepError> {
    let selector = format!("{}={}", BINDING_LABEL.0, BINDING_LABEL.1);
    let args = ["get", "configmaps", "-n", NAMESPACE, "-l", &selector, "-o", "json"];
    let records = run(host, &args, String::new()).await?.success("kubectl get configmaps", REMEDY)?;
    let mut removal = update.removal(live, &records).map_err(cannot_read)?;
    for container in removal.containers() {
        // The container stays, and the removal goes on: the API that does not answer may be this very add-on's.
        let content = content(host, &container).await.inspect_err(|error| eprintln!("{}", error.text));
        removal.judge(&container, content.ok().as_deref());
    }
    Ok(removal)
}

/// Deletes the left over objects that may go.
pub(super) async fn prune(host: &Host, update: &Update, live: &[Value]) -> Result<(), StepError> {
    let removal = judge(host, update, live).await?;
    if let Some(list) = removal.to_delete() {
        let output = run(host, &["delete", "--ignore-not-found", "--wait=false", "-f", "-"], list).await?;
        if output.is_ok() || !only_unknown_kinds(&output.tail) {
            output.success("kubectl delete", REMEDY)?;
        }
    }
    for line in removal.kept() {
        eprintln!("{line}");
    }
    Ok(())
}

/// Everything that deleting a container would delete, in [`CONTENT_FORMAT`].
async fn content(host: &Host, container: &Container) -> Result<String, StepError> {
    let (resources, scope) = match container {
        Container::Definition(name) => (name.clone(), "--all-namespaces".to_owned()),
        Container::Namespace(name) => {
            let args = ["api-resources", "--namespaced", "--verbs=list,delete", "-o", "name"];
            let names = run(host, &args, String::new()).await?.success("kubectl api-resources", REMEDY)?;
            let names = String::from_utf8_lossy(&names);
            let names = names.lines().filter(|name| !["events", "events.events.k8s.io"].contains(name));
            (names.collect::<Vec<_>>().join(","), format!("--namespace={name}"))
        }
    };
    let output = run(host, &["get", &resources, &scope, "-o", CONTENT_FORMAT], String::new()).await?;
    Ok(String::from_utf8_lossy(&output.success("kubectl get", REMEDY)?).into_owned())
}

#[cfg(test)]
mod tests;
