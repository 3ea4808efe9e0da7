//! Caches which options of a cluster are on hold. Finding them can mean reading the whole audit chain, and several tasks
//! ask after each entry of the log.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use qb_model::Name;
use qb_model::assignment::Citation;
use qb_model::care::ClusterOptions;
use qb_model::fields::ObjectId;
use qb_model::state::SiteState;

/// The result is computed again when one of these changes.
#[derive(PartialEq)]
struct Inputs {
    sources: Vec<Citation>,
    held_fields: Vec<String>,
    trust: qb_model::Digest,
}

static CACHE: Mutex<BTreeMap<Name, (Inputs, Vec<String>)>> = Mutex::new(BTreeMap::new());

/// The same as [`SiteState::held_options`].
pub fn names(state: &SiteState, cluster: &Name) -> Vec<String> {
    let object = ObjectId::options(cluster);
    let held_fields = state.held_fields(&object);
    if held_fields.is_empty() {
        return held_fields;
    }
    let inputs = Inputs { sources: state.sources(&object), held_fields, trust: state.trust().head() };
    let mut cache = CACHE.lock();
    if let Some((_, names)) = cache.get(cluster).filter(|(cached, _)| *cached == inputs) {
        return names.clone();
    }
    let names = state.held_options(cluster);
    cache.retain(|name, _| state.cluster(name).is_some());
    cache.insert(cluster.clone(), (inputs, names.clone()));
    names
}

/// The options that a cluster runs with; none if nobody ever set any.
pub fn in_force(state: &SiteState, cluster: &Name) -> Option<ClusterOptions> {
    state.options_in_force(cluster, &names(state, cluster))
}
