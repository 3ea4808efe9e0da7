use qb_model::action::Action;
use qb_orders::site::{Addon, Source};
use serde_json::{Value, json};

use super::{outcome, plan, site};

pub(super) fn upgrade(version: &str) -> Value {
    json!({"upgrade-cluster": {"cluster": "shop", "version": version, "batch": 1}})
}

#[test]
fn an_upgrade_takes_along_the_add_ons_that_need_it() {
    let both = ["cilium 1.17.18", "traefik 3.6.12"];
    for (now, next, addons, expected) in [
        ("1.31.2", "1.32.0", &both[..], "kubeadm 1.32.0"),
        ("1.32.0", "1.33.0", &both, "cilium 1.18.12, cilium 1.19.6, kubeadm 1.33.0"),
        ("1.35.0", "1.36.2", &["calico 3.31.7"], "calico 3.32.1, kubeadm 1.36.2"),
        ("1.36.2", "1.37.0", &["calico 3.32.1 any"], "kubeadm 1.37.0"),
        (
            "1.36.2",
            "1.37.0",
            &["calico 3.32.1"],
            "Add-on calico is for Kubernetes 1.34 to 1.36, and the catalogue has no version for both 1.36.2 and 1.37.0.",
        ),
    ] {
        for source in [Source::Log, Source::Report] {
            assert_eq!(outcome(upgrade(next), &site(source, now, addons)), expected, "{now} {source:?}");
        }
    }
}

#[test]
fn old_agents_get_no_steps_that_they_would_rush_through() {
    let old = qb_orders::Site { has_old_agents: true, ..site(Source::Report, "1.32.0", &["cilium 1.17.18"]) };
    assert!(outcome(upgrade("1.33.0"), &old).starts_with("cilium has to go through 2 versions"));
    assert_eq!(outcome(json!({"upgrade-addons": {"cluster": "shop"}}), &old), "cilium 1.18.12");
}

#[test]
fn an_add_on_is_checked_against_its_cluster() {
    let site = site(Source::Log, "1.35.0", &["calico 3.31.7", "traefik 3.6.12 replicas=3"]);
    for (addon, more, expected) in [
        ("traefik", json!({}), "traefik 3.6.12"),
        ("traefik", json!({"version": "3.7.1"}), "traefik 3.7.1"),
        ("traefik", json!({"version": "9.9.9"}), "The catalogue has no version 9.9.9 of traefik."),
        ("traefik", json!({"options": {"replicas": "many"}}), "Cannot set traefik: replicas is \"many\""),
        ("traefic", json!({}), "The catalogue has no add-on traefic. Did you mean traefik?"),
        ("flannel", json!({}), "shop has the pod network calico already."),
        ("metallb", json!({}), "Cannot set metallb: addresses is missing"),
        ("longhorn", json!({}), "The site has no bundle of addon-longhorn"),
    ] {
        let mut fields = more;
        (fields["cluster"], fields["addon"]) = (json!("shop"), json!(addon));
        let said = outcome(json!({"set-addon": fields}), &site);
        assert!(said.starts_with(expected), "{addon}: {said}");
    }
}

#[test]
fn a_missing_bundle_is_named_so_that_the_caller_can_get_it() {
    let request = json!({"set-addon": {"cluster": "shop", "addon": "longhorn"}});
    let missing = plan(request, &site(Source::Log, "1.35.0", &[])).unwrap_err().missing.unwrap();
    assert!(missing.name == "addon-longhorn" && missing.version.unwrap().exact().is_some());
}

#[test]
fn the_intent_is_what_a_site_of_a_fleet_makes_of_the_step() {
    let site = site(Source::Log, "1.35.0", &["traefik 3.6.12 replicas=3"]);
    let lines = site.clusters.values().flat_map(|it| it.addons.values()).flat_map(|it| it.lines.clone());
    let lines = Vec::from_iter(lines);
    for (options, kept) in
        [(json!({}), Some("3")), (json!({"Replicas": "02"}), Some("2")), (json!({"replicas": null}), None)]
    {
        let request = json!({"set-addon": {"cluster": "shop", "addon": "traefik", "version": "3.7.1", "options": options}});
        let order = plan(request, &site).unwrap().orders.remove(0);
        let choice = qb_model::fleet::step::Choice { lines: lines.clone(), ..Default::default() };
        assert_eq!(order.step.complete(choice), order.action);
        let Action::ClusterAddonSet { manifest, .. } = &order.action else { panic!("{order:?}") };
        assert_eq!(Addon::of_lines(manifest).values.get("replicas").map(String::as_str), kept);
    }
}

#[test]
fn an_add_on_stays_free_of_its_versions_of_kubernetes_unless_a_compromised_key_freed_it() {
    for needs_review in [false, true] {
        let mut site = site(Source::Log, "1.35.0", &["traefik 3.6.12 any"]);
        site.clusters
            .values_mut()
            .flat_map(|it| it.addons.values_mut())
            .for_each(|it| it.needs_review = needs_review);
        let order = plan(json!({"set-addon": {"cluster": "shop", "addon": "traefik"}}), &site)
            .unwrap()
            .orders
            .remove(0);
        let Action::ClusterAddonSet { manifest, .. } = &order.action else { panic!("{order:?}") };
        assert_eq!(Addon::of_lines(manifest).kubernetes.is_some(), needs_review);
    }
}
