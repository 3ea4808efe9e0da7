//! What shortens the restart of a control plane pod whose manifest changes.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::kubeadm::manual_edits::ENDPOINT;
use crate::yaml::edit;

/// With this flag an API server ends its watches when it is told to stop, and exits once its other requests are answered.
/// Without it, the watches keep it running until it is killed.
const WATCHES_FLAG: &str = "--shutdown-watch-termination-grace-period";
/// The time over which their ends are spread.
const WATCHES_PERIOD: &str = "2s";
/// The first minor version of Kubernetes with that flag.
const FIRST_WITH_FLAG: u32 = 27;
/// From this minor version on, a kubelet starts a static pod only after its predecessor has ended.
const FIRST_THAT_WAITS: u32 = 23;
/// The label of an [`interim`] manifest.
const INTERIM: &str = "qb.io/replacing";

/// The minor version of Kubernetes in the tag of a pod's image; 0 if it has none.
fn minor(pod: &Value) -> u32 {
    let tag = pod["spec"]["containers"][0]["image"].as_str().and_then(|image| image.rsplit_once(":v1."));
    tag.and_then(|(_, rest)| rest.split('.').next()?.parse().ok()).unwrap_or_default()
}

/// The argument that ends an API server's watches; none if its version lacks the flag, or the flag is set.
pub(super) fn watches_argument(pod: &Value) -> Option<Value> {
    let command = pod["spec"]["containers"][0]["command"].as_array()?;
    let is_set = command.iter().filter_map(Value::as_str).any(|word| word.starts_with(WATCHES_FLAG));
    (!is_set && minor(pod) >= FIRST_WITH_FLAG).then(|| json!(format!("{WATCHES_FLAG}={WATCHES_PERIOD}")))
}

/// The same manifest with one more label, which makes it another pod to the kubelet. None if that kubelet does not wait
/// for a pod's predecessor, or the manifest is not kubeadm's.
pub fn interim(manifest: &str) -> Option<String> {
    let label = |pod: &mut Value| {
        let waits = minor(pod) >= FIRST_THAT_WAITS;
        if let Some(labels) = labels(pod).filter(|_| waits) {
            labels.insert(INTERIM.to_owned(), json!("true"));
        }
        Ok(())
    };
    edit(manifest, label).ok().flatten()
}

/// Removes the label of [`interim`], which an interruption leaves behind.
pub(super) fn remove_interim_label(pod: &mut Value) {
    if let Some(labels) = labels(pod) {
        labels.remove(INTERIM);
    }
}

fn labels(pod: &mut Value) -> Option<&mut serde_json::Map<String, Value>> {
    pod.pointer_mut("/metadata/labels")?.as_object_mut()
}

/// Where the API server with this manifest listens until it ends. None if it must not be killed early: an administrator has
/// chosen how long it may take to end, or the manifest is not kubeadm's.
pub fn address_to_watch(manifest: &str) -> Option<SocketAddr> {
    let pod = crate::yaml::single(manifest).ok().filter(|_| !has_own_grace_period(manifest))?;
    pod["metadata"]["annotations"][ENDPOINT].as_str()?.parse().ok()
}

/// Whether an administrator has chosen how long the API server of this manifest may take to end.
#[must_use]
pub fn has_own_grace_period(manifest: &str) -> bool {
    let ours = format!("{WATCHES_FLAG}={WATCHES_PERIOD}");
    manifest.contains("terminationGracePeriodSeconds") || manifest.replace(&ours, "").contains(WATCHES_FLAG)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::kubeadm::manual_edits::{self, Manifests};
    use crate::options::Published;

    const SERVER: &str = "kube-apiserver";

    fn pod(tag: &str, flags: &str) -> String {
        format!(
            "{{metadata: {{labels: {{tier: a}}}}, spec: {{volumes: [],
                containers: [{{name: c, image: 'a.test:5000/b{tag}', volumeMounts: [], command: [run, {flags}]}}]}}}}"
        )
    }

    fn options() -> Published {
        Published::default().next(&[("profiling".to_owned(), "off".to_owned())].into(), true)
    }

    #[test]
    fn a_server_that_restarts_anyway_gets_the_flag_if_it_knows_it() {
        let theirs = format!("{WATCHES_FLAG}=25s");
        for (component, tag, flags, ours) in [
            (SERVER, ":v1.27.0", "--v=1", 1),
            (SERVER, ":v1.36.2@sha256:ab", "--v=1", 1),
            (SERVER, ":v1.26.15", "--v=1", 0),
            (SERVER, "", "--v=1", 0),
            (SERVER, ":v1.33.4", theirs.as_str(), 0),
            ("kube-scheduler", ":v1.33.4", "--v=1", 0),
        ] {
            let changed = options().due_manifest(component, &pod(tag, flags)).unwrap().unwrap();
            assert_eq!(changed.matches(&format!("{WATCHES_FLAG}=2s")).count(), ours, "{changed}");
            assert_eq!(has_own_grace_period(&changed), flags == theirs, "{changed}");
            assert_eq!(options().manifest(component, &changed), Ok(None));
        }
    }

    #[test]
    fn the_flag_alone_restarts_nothing_and_is_no_manual_edit() {
        let (plain, of_0_2) = (pod(":v1.33.4", "--v=1"), pod(":v1.33.4", "--v=1, --profiling=false"));
        assert_eq!(options().due_manifest(SERVER, &of_0_2), Ok(None));
        assert_eq!(Published::default().manifest(SERVER, &plain), Ok(None));
        for live in [options().due_manifest(SERVER, &plain).unwrap().unwrap(), of_0_2] {
            let texts = Manifests { base: &plain, live: &live, new: &plain };
            let kept = manual_edits::manifest(SERVER, texts, &options()).unwrap();
            assert!(kept.names.is_empty() && kept.patch.unwrap().contains(WATCHES_FLAG), "{live}");
        }
    }

    #[test]
    fn an_interim_manifest_that_was_left_behind_is_replaced() {
        let wanted = options().due_manifest(SERVER, &pod(":v1.33.4", "--v=1")).unwrap().unwrap();
        let left = interim(&wanted).unwrap();
        assert_eq!(options().due_manifest(SERVER, &left), Ok(Some(wanted)));
        assert_eq!((interim(&pod(":v1.21.14", "--v=1")), interim("- a")), (None, None));
    }
}
