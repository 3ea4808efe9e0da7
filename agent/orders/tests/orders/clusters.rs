use qb_model::action::{Action, NodeRole, Placement};
use qb_model::settings::Settings;
use qb_orders::Site;
use qb_orders::site::Source;
use serde_json::json;

use super::addons::upgrade;
use super::{bundles, node_id, outcome, plan, site};

#[test]
fn the_bundle_of_an_upgrade_is_of_the_driver_and_the_version() {
    let (site, all) = (site(Source::Log, "1.33.0", &[]), bundles());
    for (version, more, expected) in [
        ("1.32", json!({}), "kubeadm 1.32.0"),
        ("v1.34", json!({}), "kubeadm 1.34.0-rc.1"),
        ("1.37.1", json!({}), "The site has no bundle of kubeadm 1.37.1."),
        ("1.33", json!({}), "There are 2 bundles of kubeadm 1.33.9."),
        ("1.33", json!({"same_version": true}), "kubeadm 1.33.9"),
        ("1.33", json!({"bundle": all[2].digest}), "kubeadm 1.33.9"),
        ("1.37.1", json!({"bundle": all[6].digest}), "The bundle has version 1.37.0, not 1.37.1."),
        ("1.0.0", json!({"bundle": all[7].digest}), "That is a bundle of rehearsal, not of kubeadm."),
    ] {
        let mut request = upgrade(version);
        request["upgrade-cluster"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        assert_eq!(outcome(request, &site), expected, "{version} {more}");
    }
}

#[test]
fn an_intent_names_the_settings_that_a_step_leaves_to_the_site() {
    let order = plan(upgrade("1.36.2"), &site(Source::Log, "1.35.0", &[])).unwrap().orders.remove(0);
    assert!(matches!(order.step.sample(), Action::ClusterUpgrade { settings: None, .. }));
    let Action::ClusterUpgrade { settings, .. } = order.action else { panic!("{order:?}") };
    assert_eq!((settings, order.expect.len()), (Settings::adopted().chosen(), 1));
}

#[test]
fn a_new_cluster_gets_its_pod_network() {
    let new =
        json!({"cluster": "new", "version": "1.36", "settings": {"cni": "none"}, "pod_network": "calico"});
    assert_eq!(outcome(json!({"create-cluster": new}), &Site::default()), "kubeadm 1.36.2, calico 3.32.1");
}

#[test]
fn options_are_checked_together_where_the_cluster_is_known() {
    let (known, reported, unknown) =
        (site(Source::Log, "1.35.0", &[]), site(Source::Report, "1.35.0", &[]), Site::default());
    let count = |options, site: &Site| {
        let request = json!({"set-options": {"cluster": "shop", "options": options, "rotate_key": true}});
        plan(request, site).map(|plan| plan.orders.len()).map_err(|error| error.text)
    };
    let no_key = Err("Secrets are not encrypted, so there is no key.".to_owned());
    assert_eq!(
        [&known, &reported, &unknown].map(|site| count(json!({}), site)),
        [no_key.clone(), no_key, Ok(1)]
    );
    assert_eq!(
        [&known, &reported, &unknown].map(|site| count(json!({"cis": "on"}), site)),
        [Ok(1), Ok(2), Ok(2)]
    );
    assert!(count(json!({"audit-lg": "on"}), &unknown).unwrap_err().ends_with("Did you mean audit-log?"));
}

#[test]
fn roles_that_are_not_named_are_proposed_by_one_site_and_fixed_for_a_fleet() {
    let attach = json!({"attach": {"cluster": "shop", "nodes": ["e", "b", "c", "d", "b"]}});
    let order = plan(attach.clone(), &site(Source::Log, "1.35.0", &[])).unwrap().orders.remove(0);
    assert!(
        matches!(order.action, Action::ClusterAttach { placement: Placement::Named { nodes, .. }, .. } if nodes.len() == 4)
    );
    let mut reported = site(Source::Report, "1.35.0", &[]);
    assert_eq!(outcome(attach.clone(), &reported), "attach e, b, c, d as workers to shop");
    reported.nodes.remove(0);
    assert_eq!(outcome(attach, &reported), "attach e, b, c as control plane and d as workers to shop");
}

#[test]
fn a_node_is_named_by_its_key_in_an_intent_and_by_its_name_in_a_step() {
    let mut site = site(Source::Log, "1.35.0", &[]);
    let attach = json!({"attach": {"cluster": "shop", "control_plane": [node_id(2)], "nodes": ["b"]}});
    let order = plan(attach, &site).unwrap().orders.remove(0);
    let Action::ClusterAttach { placement: Placement::Explicit { nodes }, .. } = &order.action else {
        panic!("{order:?}")
    };
    assert_eq!(
        Vec::from_iter(nodes.iter().map(|it| (it.node, it.role))),
        [(node_id(2), NodeRole::ControlPlane)]
    );
    assert_eq!(order.step.sentence(), "attach b as control plane to shop");
    let ntp =
        |node: &str| json!({"set-ntp": {"node": node, "servers": ["NTP.example.org.", "ntp.example.org"]}});
    assert_eq!(outcome(ntp("z"), &Site::default()), "set the time servers of z to ntp.example.org");
    assert_eq!(outcome(ntp("z"), &site), "z is not a member of the site.");
    site.nodes[2].name = "b".to_owned();
    assert_eq!(outcome(ntp("b"), &site), "2 machines are called b.");
}
