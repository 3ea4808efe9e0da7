use qb_model::fleet::report::SiteReport;
use qb_model::fleet::step::Step;
use qb_model::{Digest, SiteId};
use qb_orders::site::Source;
use qb_orders::{Site, Software, built_in_catalogue, plan_many};
use serde_json::{Value, json};

use super::addons::upgrade;
use super::{bundles, request, short, site};

/// The parts of the sites `s0`, `s1` and so on, and then the common steps; or the error.
fn outcome(json: Value, sites: &[Site]) -> String {
    let named =
        |(site, at): (&Site, u8)| (SiteId(Digest([at; 32])), format!("s{at}").parse().unwrap(), site.clone());
    let sites = Vec::from_iter(sites.iter().zip(0..).map(named));
    let text = |steps: &[Step]| Vec::from_iter(steps.iter().map(short)).join(", ");
    match plan_many(
        &request(json),
        &sites,
        Software { catalogue: &built_in_catalogue(), bundles: &bundles() },
    ) {
        Ok(plan) => {
            let parts = plan.parts.iter().map(|(id, steps)| format!("s{}: [{}] ", id.0.0[0], text(steps)));
            let failing = plan.failing.iter().map(|(why, names)| format!("; {}: {why}", names[0]));
            String::from_iter(parts) + &text(&plan.common) + &String::from_iter(failing)
        }
        Err(error) => error.text,
    }
}

fn shop(addons: &[&str]) -> Site {
    site(Source::Report, "1.35.0", addons)
}

#[test]
fn each_site_gets_the_add_ons_that_its_upgrade_needs() {
    let (old, new) = (shop(&["calico 3.31.7"]), shop(&["calico 3.32.1"]));
    for (sites, expected) in [
        (vec![new.clone(), shop(&[]), Site::default()], "kubeadm 1.36.2"),
        (vec![old.clone(), old.clone()], "calico 3.32.1, kubeadm 1.36.2"),
        (vec![old, new, Site::default()], "s0: [calico 3.32.1] s1: [] kubeadm 1.36.2"),
        (vec![Site::default()], "None of the selected sites has reported a cluster shop."),
    ] {
        assert_eq!(outcome(upgrade("1.36.2"), &sites), expected);
    }
}

#[test]
fn an_error_names_its_site_unless_all_have_it() {
    let set = |options| json!({"set-addon": {"cluster": "shop", "addon": "flannel", "options": options}});
    let sites = [shop(&[]), shop(&["calico 3.32.1"])];
    assert_eq!(outcome(set(json!({})), &sites), "Site s1: shop has the pod network calico already.");
    assert!(outcome(set(json!({"colour": "red"})), &sites).starts_with("Cannot set flannel"));
}

#[test]
fn options_that_some_sites_refuse_are_named_and_those_that_all_refuse_are_not_signed() {
    let set = json!({"set-options": {"cluster": "shop", "options": {"pod-security": "baseline"}}});
    let (old, why) = (
        site(Source::Report, "1.24.9", &[]),
        "Cannot set that: pod-security needs Kubernetes 1.25, and this is 1.24.",
    );
    assert_eq!(outcome(set.clone(), &[old.clone(), old.clone()]), why);
    let said = outcome(set, &[shop(&[]), old]);
    assert!(said.ends_with(&format!("; s1: {why}")) && !said.contains('['), "{said}");
}

#[test]
fn add_ons_are_upgraded_only_where_they_are_behind() {
    let sites = [shop(&["calico 3.31.7"]), shop(&["calico 3.32.1"]), shop(&[])];
    let request = |addons: &[&str]| json!({"upgrade-addons": {"cluster": "shop", "addons": addons}});
    assert_eq!(outcome(request(&[]), &sites), "s0: [calico 3.32.1] ");
    assert_eq!(outcome(request(&["calico"]), &sites[1..]), "");
    assert_eq!(
        outcome(request(&["flux"]), &sites),
        "None of the selected sites has an add-on flux of the catalogue."
    );
}

#[test]
fn a_report_shows_whether_an_add_on_holds_its_cluster_back() {
    for addons in [["calico 3.31.7"], ["calico 3.31.7 any"], ["traefik 3.6.12 any replicas=2"]] {
        let (name, cluster) = shop(&addons).clusters.pop_first().unwrap();
        let (addon, signed) = cluster.addons.first_key_value().unwrap();
        let reported = json!({"version": signed.version, "digest": signed.digest, "bundle": signed.bundle, "values": signed.values});
        let report: SiteReport = serde_json::from_value(json!({
            "v": 1, "site": SiteId(Digest([1; 32])), "at": 1, "epoch": 0, "index": 9, "level": 3, "node_count": 1,
            "nodes_down": 0, "agents": {"0.3.0": 1},
            "clusters": [{
                "name": name, "driver": "kubeadm", "version": "1.35.0", "state": "ready", "settings": cluster.settings,
                "addons": {addon.as_str(): reported},
            }],
        }))
        .unwrap();
        let site = Site::reported(&report, &built_in_catalogue());
        assert_eq!(site.clusters[&name].addons[addon].kubernetes, signed.kubernetes, "{addons:?}");
        assert!(site.has_old_agents);
    }
}
