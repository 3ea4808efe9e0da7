//! Brings a cluster to its signed options, from one control plane node. Can be repeated and interrupted anywhere.

use std::time::Duration;

use qb_drivers::kube::{Node, PartialObjectMetadata, ROLE_LABELS, Taint};
use qb_drivers::options::{self, Options, Published, WORKLOADS};
use qb_model::assignment::history::Object;
use qb_model::ids::Name;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::stored::stored;
use super::turns::Turns;
use super::{CONTROL_PLANE, MAP, MIXED, has_applied, kubelets, nodes, read_published, signed_options};
use crate::config::kubelet_restart;
use crate::kubernetes::api::minor;
use crate::kubernetes::client::Resource::{ConfigMaps, Nodes, Secrets};
use crate::kubernetes::client::{Api, ApiError, KUBELETS, List, Pages, role_and_binding};
use crate::kubernetes::control_plane::{ControlPlane, running_version};
use crate::kubernetes::watch::connect;
use crate::service::exec::Inner;
use crate::service::progress::StepError;

/// How long one call waits for the nodes. Labels and add-ons wait meanwhile.
const PATIENCE: Duration = Duration::from_secs(180);
/// The taints that keep pods off control plane nodes: since 1.24, and before.
const TAINTS: [&str; 2] = ROLE_LABELS;
const NO_LOAD_BALANCERS: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// Returns once all nodes have applied the options.
///
/// # Errors
/// An option is wrong, or what is still waited for after [`PATIENCE`].
pub(crate) async fn publish(inner: &Inner, cluster: &Name) -> Result<(), StepError> {
    let node = ControlPlane::find(inner, cluster);
    let node =
        node.ok_or_else(|| StepError::new("this machine is not a control plane node", "it is tried again"))?;
    let minor = minor(&running_version(&node.root)?);
    let (until, mut turns) = (Instant::now() + crate::scaled(PATIENCE), Turns::default());
    loop {
        // Read in each round, since nodes no longer confirm options that newer ones have replaced.
        let (wanted, record) = signed_options(inner, cluster)?.ok_or_else(|| {
            StepError::new("this node has not received the signed options yet", "it is tried again")
        })?;
        options::check(&wanted, minor)
            .map_err(|text| StepError::new(text, format!("qb cluster set {cluster}")))?;
        // This node's own API server restarts on the way.
        let waits = match advance(&node, cluster, &wanted, &record, minor).await {
            Ok(None) => return Ok(()),
            Ok(Some(waits)) => waits,
            Err(error) => error.to_string(),
        };
        if Instant::now() > until {
            return Err(StepError::new(
                waits,
                "the rollout continues; `qb alert list` shows nodes on which it fails",
            ));
        }
        sleep(turns.await_news(inner, cluster).await).await;
    }
}

/// Takes the next step. Returns what is waited for; none if all is done.
async fn advance(
    node: &ControlPlane,
    cluster: &Name,
    wanted: &Options,
    record: &Object,
    minor: u32,
) -> Result<Option<String>, ApiError> {
    let api = &mut connect(node).await?;
    kubelet_restart::grant(api).await;
    let path = ConfigMaps.within(MAP.0).named(MAP.1);
    let applied = stored(&node.dir)?;
    let step = |from: &Published, is_applied: bool| {
        from.step(wanted, |name| record.was_named(name), applied.as_ref(), is_applied)
    };
    let Some((map, published)) = read_published(api).await? else {
        let_nodes_read(api).await?;
        let first = json!(step(&Published::default(), false)).to_string();
        let map = json!({"metadata": {"name": MAP.1}, "data": {"published": first, "secrets": "0"}});
        api.create(&ConfigMaps.within(MAP.0), &map).await?;
        return Ok(Some("the nodes have not read the new options yet".to_owned()));
    };
    // The version makes the change fail if another node has made one meanwhile.
    let change =
        |data: Value| json!({"metadata": {"resourceVersion": map.metadata.resource_version}, "data": data});
    let control = nodes(api, CONTROL_PLANE).await?;
    let late = |all: &[Node]| {
        let mut late =
            all.iter().filter(|node| !has_applied(node, &published)).map(|node| node.metadata.name.as_str());
        let names = Vec::from_iter(late.by_ref().take(5)).join(", ");
        // The count shows the progress of a long rollout.
        (!names.is_empty()).then(|| match late.count() {
            0 => format!("not applied yet on {names}"),
            more => format!("not applied yet on {names} and {more} more"),
        })
    };
    let next = step(&published, late(&control).is_none());
    if next != published {
        let mut data = json!({"published": json!(next).to_string()});
        if next.write_key != published.write_key {
            data["secrets"] = json!(MIXED);
        }
        api.patch(&path, &change(data)).await?;
        return Ok(Some("the nodes have not read the new options yet".to_owned()));
    }
    if let Some(value) = wanted.get(WORKLOADS) {
        for (node, patch) in
            control.iter().filter_map(|node| Some((node, workloads_patch(node, value == "on", minor)?)))
        {
            api.patch(&Nodes.named(&node.metadata.name), &patch).await?;
        }
    }
    if let Some(late) = late(&control) {
        return Ok(Some(format!("{late}{}", cause(cluster, &control, &published).unwrap_or_default())));
    }
    let key = published.write_key.to_string();
    if map.text("secrets") != key {
        rewrite_secrets(api).await?;
        api.patch(&path, &change(json!({"secrets": key}))).await?;
    }
    let all = nodes(api, "").await?;
    if let Some(late) = late(&all) {
        return Ok(Some(late));
    }
    kubelets::mismatch(|| connect(node), &all, &published).await
}

/// Names the control plane node that the rollout waits for, as the end of a sentence. One that is down is not skipped: these
/// options may have broken it, and it has to know a key for Secrets before the others write with it.
fn cause(cluster: &Name, control: &[Node], published: &Published) -> Option<String> {
    let pending = control.iter().filter(|node| !node.is_ready() || !has_applied(node, published));
    let (is_ready, name) = pending.map(|node| (node.is_ready(), &node.metadata.name)).min()?;
    Some(if is_ready {
        format!("; {name} is next: see `qb site queue` and `qb node show {name}`")
    } else {
        format!("; {name} is not ready: start it, or remove it with `qb cluster detach {cluster} {name}`")
    })
}

async fn let_nodes_read(api: &mut Api) -> Result<(), ApiError> {
    let rule =
        json!({"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [MAP.1], "verbs": ["get"]});
    for (list, object) in role_and_binding(Some(MAP.0), "qb-nodes-read-options", &json!([rule]), KUBELETS) {
        api.create(&list, &object).await?;
    }
    Ok(())
}

/// An API server stores an object anew, even unchanged, if it was written with another key than the current one.
pub(crate) async fn rewrite_secrets(api: &mut Api) -> Result<(), ApiError> {
    let mut pages = Pages::metadata(Secrets.all(), 50);
    while let Some(page) = pages.next::<List<PartialObjectMetadata>>(api).await? {
        for PartialObjectMetadata { metadata } in &page.items {
            if metadata.namespace.is_empty() {
                return Err(ApiError::InvalidResponse);
            }
            match api.patch(&Secrets.within(&metadata.namespace).named(&metadata.name), &json!({})).await {
                Err(error) if error.is_not_found() => {}
                done => done?,
            }
        }
    }
    Ok(())
}

/// The change that opens a control plane node to workloads or closes it; none if it is so.
fn workloads_patch(node: &Node, is_open: bool, minor: u32) -> Option<Value> {
    let (own, mut taints): (Vec<_>, Vec<_>) =
        node.spec.taints.iter().cloned().partition(|taint| TAINTS.contains(&taint.key.as_str()));
    if own.is_empty() == is_open {
        return None;
    }
    taints.extend((!is_open).then(|| Taint::new(TAINTS[usize::from(minor < 24)], "", "NoSchedule")));
    let labels = json!({NO_LOAD_BALANCERS: (!is_open).then_some("")});
    Some(
        json!({"metadata": {"resourceVersion": node.metadata.resource_version, "labels": labels}, "spec": {"taints": taints}}),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_names_a_node_that_is_down_or_else_the_next() {
        let (cluster, published) = ("main".parse::<Name>().unwrap(), Published::default());
        let node = |name: &str, ready: &str, is_applied: bool| -> Node {
            let mark = if is_applied { published.mark() } else { "older".to_owned() };
            let metadata = json!({"name": name, "annotations": {"qb.io/options": mark}});
            let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
            serde_json::from_value(json!({"metadata": metadata, "status": status})).unwrap()
        };
        for (other, expected) in [
            (node("h1", "Unknown", false), "qb cluster detach main h1"),
            (node("h3", "Unknown", false), "qb cluster detach main h3"),
            (node("h1", "True", false), "h1 is next"),
            (node("h1", "True", true), "h2 is next"),
        ] {
            let text = cause(&cluster, &[node("h2", "True", false), other], &published).unwrap();
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn only_the_taint_of_the_role_comes_and_goes() {
        let (theirs, own) = (
            json!({"key": "gpu", "effect": "NoSchedule"}),
            json!({"key": CONTROL_PLANE, "effect": "NoSchedule"}),
        );
        let (open, closed) = (json!({"taints": [theirs]}), json!({"taints": [theirs, own]}));
        for (spec, is_open, expected) in [
            (&open, true, None),
            (&closed, false, None),
            (&open, false, Some(&closed)),
            (&closed, true, Some(&open)),
        ] {
            let patch = workloads_patch(&serde_json::from_value(json!({"spec": spec})).unwrap(), is_open, 33);
            assert_eq!(patch.as_ref().map(|patch| &patch["spec"]), expected);
        }
    }
}
