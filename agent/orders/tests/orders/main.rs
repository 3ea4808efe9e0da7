//! Plans of requests, for one site and for many.
#![allow(clippy::unwrap_used)]

mod addons;
mod clusters;
mod fleets;

use qb_drivers::addon_sets::Choice;
use qb_model::action::NodeRole;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::settings::Settings;
use qb_model::{Digest, NodeId};
use qb_orders::site::{Addon, Cluster, Node, Source};
use qb_orders::{Bundle, Error, Plan, Request, Site, Software, built_in_catalogue};
use serde_json::Value;

fn node_id(seed: u8) -> NodeId {
    NodeId(SecretKey::from_bytes(&[seed; 32]).public_key().0)
}

/// One build of each version, and two of Kubernetes 1.33.9.
fn bundles() -> Vec<Bundle> {
    let kubernetes = ["1.32.0", "1.33.0", "1.33.9", "1.33.9", "1.34.0-rc.1", "1.36.2", "1.37.0"];
    let mut all = Vec::from_iter(kubernetes.map(|version| ("kubeadm".to_owned(), version.to_owned())));
    all.push(("rehearsal".to_owned(), "1.0.0".to_owned()));
    for (name, set) in built_in_catalogue().into_iter().filter(|(name, _)| name.as_str() != "longhorn") {
        all.extend(set.releases.iter().map(|release| (format!("addon-{name}"), release.version.to_string())));
    }
    let bundle = |(at, (name, version)): (usize, (String, String))| Bundle {
        digest: Digest([u8::try_from(at).unwrap() + 1; 32]),
        name: name.parse().unwrap(),
        version: version.parse().unwrap(),
    };
    all.into_iter().enumerate().map(bundle).collect()
}

/// The cluster `shop` on `a`, with `b` to `e` in the pool. Add-ons are `NAME VERSION OPTION=VALUE...`, and `any` frees one
/// from its versions of Kubernetes.
fn site(source: Source, kubernetes: &str, addons: &[&str]) -> Site {
    let (catalogue, all) = (built_in_catalogue(), bundles());
    let mut cluster =
        Cluster::new(&"kubeadm".parse().unwrap(), &kubernetes.parse().unwrap(), Settings::adopted());
    for text in addons {
        let words = Vec::from_iter(text.split(' '));
        let (name, version) = (words[0].parse().unwrap(), words[1].parse().unwrap());
        let minors = catalogue[&name].release(&version).unwrap().kubernetes;
        let software = Software { catalogue: &catalogue, bundles: &all };
        let bundle = software.builds(&format!("addon-{name}"), &version)[0].digest;
        let values =
            words.iter().filter_map(|word| word.split_once('=')).map(|(a, b)| (a.into(), b.into())).collect();
        let kubernetes = (!words.contains(&"any")).then_some(minors);
        let lines = Choice { version, bundle, kubernetes, application: None, values }.lines();
        cluster.addons.insert(name, Addon::of_lines(&lines));
    }
    let node = |(name, seed): (&str, u8)| Node {
        id: node_id(seed),
        name: name.to_owned(),
        labels: Default::default(),
        cluster: (name == "a").then(|| "shop".parse().unwrap()),
        role: (name == "a").then_some(NodeRole::ControlPlane),
    };
    let nodes = ["a", "b", "c", "d", "e"].into_iter().zip(1..).map(node).collect();
    Site { source, nodes, clusters: [("shop".parse().unwrap(), cluster)].into(), ..Site::default() }
}

fn request(json: Value) -> Request {
    serde_json::from_value(json).unwrap()
}

fn plan(json: Value, site: &Site) -> Result<Plan, Error> {
    qb_orders::plan(&request(json), site, Software { catalogue: &built_in_catalogue(), bundles: &bundles() })
}

/// What a step installs, or else its sentence.
fn short(step: &qb_model::fleet::step::Step) -> String {
    step.check().unwrap();
    match bundles().into_iter().find(|bundle| Some(bundle.digest) == step.bundle()) {
        Some(bundle) => format!("{} {}", bundle.name.as_str().trim_start_matches("addon-"), bundle.version),
        None => step.sentence(),
    }
}

/// The steps of a plan, or its error.
fn outcome(json: Value, site: &Site) -> String {
    let steps = |plan: Plan| Vec::from_iter(plan.orders.iter().map(|order| short(&order.step))).join(", ");
    plan(json, site).map_or_else(|error| error.text, steps)
}
