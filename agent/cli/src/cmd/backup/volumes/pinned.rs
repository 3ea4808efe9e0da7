//! Asks Kubernetes which claims have their volume on one node only. Reports and backups will not do: they still name a claim
//! that has moved, and restoring that again would lose what was written since.

use std::collections::BTreeMap;

use qb_drivers::kube::{List, Node, NodeAffinity, ObjectMeta, ObjectReference};
use qb_fetch::reqwest::{Client, Url};
use qb_model::{HostName, Name};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::access::proxy::Proxy;
use crate::access::{credential, https};
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

const MISSING: &str =
    "its PersistentVolume is missing; if it was on this node, run `qb backup volumes restore --replace`";

#[derive(Deserialize)]
struct Volume {
    metadata: ObjectMeta,
    spec: VolumeSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct VolumeSpec {
    claim_ref: ObjectReference,
    node_affinity: NodeAffinity,
    host_path: Option<IgnoredAny>,
    local: Option<IgnoredAny>,
    volume_mode: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Claim {
    metadata: ObjectMeta,
    spec: ClaimSpec,
    status: ClaimStatus,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClaimStatus {
    phase: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClaimSpec {
    volume_name: String,
}

/// The claims of one node, each as `NAMESPACE/NAME`.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Pinned {
    /// Those that qb backs up.
    pub movable: Vec<String>,
    /// The others, each with the reason.
    pub staying: Vec<(String, &'static str)>,
}

fn select(host: &str, nodes: &[Node], volumes: &[Volume], claims: &[Claim]) -> Pinned {
    // The Node of a machine that is leaving may be gone.
    let labels = [("kubernetes.io/hostname".to_owned(), host.to_owned())].into();
    let metadata = ObjectMeta { name: host.to_owned(), labels, ..ObjectMeta::default() };
    let gone = Node { metadata, ..Node::default() };
    let own = nodes.iter().find(|node| node.metadata.name == host).unwrap_or(&gone);
    let by_name = BTreeMap::from_iter(volumes.iter().map(|it| (it.metadata.name.as_str(), &it.spec)));
    let mut pinned = Pinned::default();
    for Claim { metadata, spec, status } in claims {
        let name = format!("{}/{}", metadata.namespace, metadata.name);
        let Some(volume) = by_name.get(spec.volume_name.as_str()) else {
            // A restore may have failed between deleting the volume and creating it. Nothing says where it was.
            if status.phase == "Lost" {
                pinned.staying.push((name, MISSING));
            }
            continue;
        };
        let (affinity, owner) = (&volume.node_affinity, &volume.claim_ref);
        let is_elsewhere = nodes.iter().any(|node| node.metadata.name != host && affinity.allows(node));
        let is_its = (&owner.namespace, &owner.name) == (&metadata.namespace, &metadata.name);
        if !is_its || is_elsewhere || !affinity.allows(own) {
            continue;
        }
        if metadata.annotations.get("backup.qb.io/exclude").is_some_and(|value| value == "true") {
            pinned.staying.push((name, "it is excluded from backups"));
        } else if volume.host_path.or(volume.local).is_none() || volume.volume_mode == "Block" {
            pinned.staying.push((name, "qb cannot back up its kind of volume"));
        } else {
            pinned.movable.push(name);
        }
    }
    pinned
}

/// All objects of a kind of the core group.
async fn list<T: DeserializeOwned>(client: &Client, server: &str, plural: &str) -> Result<Vec<T>, String> {
    let (mut all, mut next) = (Vec::new(), String::new());
    let broken = |error| qb_fetch::failure(error).to_string();
    loop {
        let query = [("limit", "200"), ("continue", next.as_str())];
        let url =
            Url::parse_with_params(&format!("{server}/api/v1/{plural}"), query).map_err(|e| e.to_string())?;
        let answer = client.get(url).send().await.map_err(broken)?;
        if !answer.status().is_success() {
            return Err(format!("its API answers {}", answer.status()));
        }
        let page: List<T> = serde_json::from_slice(&answer.bytes().await.map_err(broken)?)
            .map_err(|_| format!("its list of {plural} is invalid"))?;
        all.extend(page.items);
        next = page.metadata.r#continue;
        if next.is_empty() {
            return Ok(all);
        }
    }
}

/// Reads the claims of a node through a tunnel, with the user's own rights.
///
/// # Errors
/// The site refuses the tunnel, or the API does not answer.
pub(super) async fn read(
    session: &mut Session<'_>,
    cluster: &Name,
    host: &HostName,
) -> Result<Pinned, CliError> {
    let failed = |why: String| {
        CliError::unreachable(clean(&format!("Cannot read the volumes of {cluster}: {why}.")))
            .remedy(format!("qb cluster health {cluster}"))
    };
    let client =
        https::client(&credential::get(session, cluster).await?).map_err(|e| failed(e.to_string()))?;
    let mut proxy = Proxy::open(session, cluster, 0).await?;
    let server = format!("https://{}", proxy.address()?);
    let read = async {
        let (nodes, claims) =
            (list(&client, &server, "nodes").await?, list(&client, &server, "persistentvolumeclaims").await?);
        let volumes = list(&client, &server, "persistentvolumes").await?;
        Ok::<_, String>(select(host.as_str(), &nodes, &volumes, &claims))
    };
    tokio::select! {
        pinned = read => pinned.map_err(failed),
        () = proxy.serve(session) => Err(failed("the tunnel was closed".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn a_claim_that_has_lost_its_volume_is_named() {
        let claims = ["Lost", "Pending"].map(|phase| {
            let metadata = json!({"namespace": "a", "name": phase.to_lowercase()});
            let claim =
                json!({"metadata": metadata, "spec": {"volumeName": "gone"}, "status": {"phase": phase}});
            from_value::<Claim>(claim).unwrap()
        });
        let expected = Pinned { movable: Vec::new(), staying: vec![("a/lost".to_owned(), MISSING)] };
        assert_eq!(select("old", &[], &[], &claims), expected);
    }

    #[test]
    fn only_claims_that_no_other_node_reaches_are_moved() {
        let node = |name: &str| {
            from_value::<Node>(
                json!({"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}}),
            )
            .unwrap()
        };
        let (mut volumes, mut claims) = (Vec::new(), Vec::new());
        let mut add = |name: &str, hosts: &[&str], source: &str, owner: &str, annotations: Value| {
            let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": hosts}]});
            let spec = json!({
                source: {}, "claimRef": {"namespace": "a", "name": owner},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            });
            volumes.push(from_value::<Volume>(json!({"metadata": {"name": name}, "spec": spec})).unwrap());
            let metadata = json!({"namespace": "a", "name": name, "annotations": annotations});
            claims.push(
                from_value::<Claim>(json!({"metadata": metadata, "spec": {"volumeName": name}})).unwrap(),
            );
        };
        add("db", &["old"], "hostPath", "db", json!({}));
        add("log", &["old"], "local", "log", json!({}));
        add("moved", &["new"], "hostPath", "moved", json!({}));
        add("both", &["old", "new"], "local", "both", json!({}));
        add("foreign", &["old"], "local", "db", json!({}));
        add("cache", &["old"], "local", "cache", json!({"backup.qb.io/exclude": "true"}));
        add("lvm", &["old"], "csi", "lvm", json!({}));
        for nodes in [vec![node("old"), node("new")], vec![node("new")]] {
            let pinned = select("old", &nodes, &volumes, &claims);
            assert_eq!(pinned.movable, ["a/db", "a/log"]);
            assert_eq!(Vec::from_iter(pinned.staying.iter().map(|it| it.0.as_str())), ["a/cache", "a/lvm"]);
        }
    }
}
