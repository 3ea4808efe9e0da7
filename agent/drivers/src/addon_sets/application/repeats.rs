//! What charts repeat: entries of lists, and CRDs. Helm 3 installs both, but a server-side apply refuses a list in which
//! two entries have one key. So repetitions are resolved before signing, to the same effect, or refused.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::error::ContentsError;
use super::hooks;
use crate::addon_sets::rollout::items;
use crate::addons::Object;

/// Removes each CRD that an earlier one of its name precedes, as Helm skips it. Returns the first of those whose
/// definitions differ.
pub fn keep_first_definitions(all: &mut Vec<Value>) -> Vec<Value> {
    let (mut first, mut differing) = (BTreeMap::new(), BTreeSet::new());
    let mut kept = Vec::new();
    for value in all.drain(..) {
        let crd = Object::of(&value).ok().filter(|it| it.is_definition() && hooks::events(&value).is_none());
        let at = crd.map_or(kept.len(), |crd| *first.entry(crd.name().to_owned()).or_insert(kept.len()));
        match kept.get(at) {
            Some(earlier) => differing.extend((*earlier != value).then_some(at)),
            None => kept.push(value),
        }
    }
    *all = kept;
    differing.into_iter().map(|at| all[at].clone()).collect()
}

/// The names by which objects refer to ports.
pub(super) fn used_port_names(all: &[Value]) -> BTreeSet<String> {
    fn add(value: &Value, names: &mut BTreeSet<String>) {
        items(value).for_each(|one| add(one, names));
        for (field, value) in value.as_object().into_iter().flatten() {
            if ["port", "portName", "targetPort"].contains(&field.as_str()) {
                names.extend(value.as_str().map(str::to_owned));
            }
            add(value, names);
        }
    }
    let mut names = BTreeSet::new();
    all.iter().for_each(|object| add(object, &mut names));
    names
}

/// A kind of list whose entries have a key.
#[derive(Clone, Copy)]
enum List {
    Variables,
    ContainerPorts,
    ServicePorts,
    HostAliases,
    Mounts,
    /// Entries with a `name`, and what one is called.
    Named(&'static str),
    Finalizers,
}

impl List {
    /// The key of an entry, as messages name it.
    fn key(self, entry: &Value) -> String {
        let text = |field: &str| entry[field].as_str().unwrap_or_default();
        let protocol = entry["protocol"].as_str().unwrap_or("TCP");
        match self {
            Self::Variables => format!("variable {}", text("name")),
            Self::ContainerPorts => format!("port {}/{protocol}", entry["containerPort"]),
            Self::ServicePorts => format!("port {}/{protocol}", entry["port"]),
            Self::HostAliases => format!("host alias {}", text("ip")),
            Self::Mounts => format!("mount {}", text("mountPath")),
            Self::Named(noun) => format!("{noun} {}", text("name")),
            Self::Finalizers => format!("finalizer {}", entry.as_str().unwrap_or_default()),
        }
    }
}

/// Resolves the repetitions in one object.
pub(super) struct Repeats<'a> {
    pub(super) object: &'a Object,
    /// See [`used_port_names`].
    pub(super) port_names: &'a BTreeSet<String>,
    /// Gets a line for each entry that is lost. None has a value, since that may be a secret.
    pub(super) notes: &'a mut Vec<String>,
}

impl Repeats<'_> {
    /// # Errors
    /// Two entries cannot be made one without changing what the pods do.
    pub(super) fn resolve(&mut self, value: &mut Value) -> Result<(), ContentsError> {
        self.list(value.pointer_mut("/metadata/finalizers"), List::Finalizers)?;
        let pod = match self.object.group_kind() {
            ("", "Service") => return self.list(value.pointer_mut("/spec/ports"), List::ServicePorts),
            ("", "ServiceAccount") => return self.list(value.get_mut("secrets"), List::Named("Secret")),
            // Such a Job is not applied on the server's side.
            ("batch", "Job") if hooks::events(value).is_none() => return Ok(()),
            ("", "Pod") => "/spec",
            ("", "PodTemplate") => "/template/spec",
            ("batch", "CronJob") => "/spec/jobTemplate/spec/template/spec",
            ("apps", _) | ("batch", "Job") | ("", "ReplicationController") => "/spec/template/spec",
            _ => return Ok(()),
        };
        let Some(pod) = value.pointer_mut(pod) else { return Ok(()) };
        self.list(pod.get_mut("imagePullSecrets"), List::Named("pull secret"))?;
        self.list(pod.get_mut("hostAliases"), List::HostAliases)?;
        self.list(pod.get_mut("volumes"), List::Named("volume"))?;
        for field in ["initContainers", "containers"] {
            for container in pod.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten() {
                self.list(container.get_mut("env"), List::Variables)?;
                self.list(container.get_mut("ports"), List::ContainerPorts)?;
                self.list(container.get_mut("volumeMounts"), List::Mounts)?;
            }
        }
        Ok(())
    }

    fn list(&mut self, entries: Option<&mut Value>, list: List) -> Result<(), ContentsError> {
        let Some(entries) = entries.and_then(Value::as_array_mut) else { return Ok(()) };
        let (mut places, mut dropped) = (BTreeMap::new(), BTreeSet::new());
        for at in 0..entries.len() {
            let key = list.key(&entries[at]);
            let Some(earlier) = places.insert(key.clone(), at) else { continue };
            let both = &mut entries[earlier..=at];
            let [first, .., last] = both else { continue };
            let refers = |entry: &Value| entry["value"].as_str().is_some_and(|text| text.contains("$("));
            if first == last && !refers(last) {
                places.insert(key, earlier);
                dropped.insert(at);
                continue;
            }
            let effect = match list {
                List::Variables => inline_first(both).then(|| "the last value counts".to_owned()),
                List::ContainerPorts => merge_ports(first, last, self.port_names),
                List::HostAliases if last.is_object() => {
                    let names = items(&first["hostnames"]).chain(items(&last["hostnames"]));
                    last["hostnames"] = names.cloned().collect();
                    Some("the entries are merged".to_owned())
                }
                _ => None,
            };
            let Some(effect) = effect else { return Err(ContentsError::Repeated(self.object.clone(), key)) };
            let note = format!("{} repeats the {key}: {effect}", self.object);
            if self.notes.last() != Some(&note) {
                self.notes.push(note);
            }
            dropped.insert(earlier);
        }
        let all = std::mem::take(entries).into_iter().enumerate();
        entries.extend(all.filter(|(at, _)| !dropped.contains(at)).map(|(_, entry)| entry));
        Ok(())
    }
}

/// Writes the value of the first variable into the others where they refer to it as `$(NAME)`. False if one does, and
/// only the kubelet knows that value.
fn inline_first(variables: &mut [Value]) -> bool {
    let [first, others @ ..] = variables else { return true };
    let reference = format!("$({})", first["name"].as_str().unwrap_or_default());
    let known = Some(first["value"].as_str().unwrap_or_default());
    // The limit keeps a chain of variables that each double the one before from taking all memory.
    let known =
        known.filter(|text| first["valueFrom"].is_null() && !text.contains('$') && text.len() <= 4_096);
    for value in others.iter_mut().filter_map(|other| other.get_mut("value")) {
        // `$$` is an escaped dollar sign.
        let parts = Vec::from_iter(value.as_str().unwrap_or_default().split("$$"));
        if parts.iter().any(|part| part.contains(&reference)) {
            let Some(known) = known else { return false };
            *value =
                Vec::from_iter(parts.iter().map(|part| part.replace(&reference, known))).join("$$").into();
        }
    }
    true
}

/// Makes `last` stand for both ports, and says how. None if they differ in more than a name that nothing uses.
fn merge_ports(first: &Value, last: &mut Value, used: &BTreeSet<String>) -> Option<String> {
    let rest = |port: &Value| json!([port["hostPort"], port["hostIP"]]);
    let [one, other] = [first, &*last].map(|port| port["name"].as_str().unwrap_or_default().to_owned());
    if rest(first) != rest(last) || (one != other && used.contains(&one) && used.contains(&other)) {
        return None;
    }
    let keeps_last = one.is_empty() || used.contains(&other);
    if !keeps_last {
        last.clone_from(first);
    }
    Some(match if keeps_last { &one } else { &other } {
        lost if lost.is_empty() || one == other => "the entries are merged".to_owned(),
        lost => format!("its name {lost} is left out"),
    })
}
