use std::path::Path;

use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::fleet::bootstrap::Keys;
use qb_model::fleet::report::SiteReport;
use qb_model::fleet::step::Step;
use qb_model::settings::Settings;
use qb_model::{Digest, NodeId, PublicKey, SiteId};
use qb_orders::Bundle;
use serde_json::json;

use super::expand::{expand, file_of};
use super::open_orders::OpenOrder;
use super::plan::plan;
use super::site::{Members, Site, Software};
use super::table;
use crate::cmd::apply::file::SiteFile;

fn key(n: u8) -> PublicKey {
    SecretKey::from_bytes(&[n; 32]).public_key()
}

fn yaml(text: &str) -> SiteFile {
    serde_saphyr::from_str(text).unwrap()
}

/// Key 1 is this computer's. The newest Kubernetes is signed by somebody else.
fn software() -> Software {
    let metallb = qb_drivers::addon_sets::bundle_name(&"metallb".parse().unwrap());
    let bundles = [
        ("kubeadm", "1.36.9", 2),
        ("kubeadm", "1.36.2", 1),
        ("kubeadm", "1.35.2", 1),
        (&metallb, "0.16.1", 1),
    ];
    let bundles = bundles.map(|(name, version, by)| {
        let digest = Digest([[0; 31].as_slice(), &[by + version.as_bytes()[3]]].concat().try_into().unwrap());
        (Bundle { name: name.parse().unwrap(), version: version.parse().unwrap(), digest }, key(by))
    });
    let own_publishers = [(key(1), "acme".parse().unwrap())].into();
    Software {
        bundles: bundles.into(),
        own_publishers,
        channels: Default::default(),
        catalogue: qb_orders::built_in_catalogue(),
    }
}

fn site<'a>(wanted: &'a SiteFile, report: Option<&'a SiteReport>) -> Site<'a> {
    let keys = Some(Keys { founder: key(3), token: key(4) });
    Site {
        id: SiteId(Digest([1; 32])),
        wanted,
        report,
        labels: Default::default(),
        keys,
        members: Members::Unread,
    }
}

/// An old report of a site with the cluster `shop` on `a`, and `b` in the pool.
fn report() -> SiteReport {
    let report = json!({
        "v": 1, "site": SiteId(Digest([1; 32])), "at": 1, "epoch": 0, "index": 9, "level": 3, "node_count": 2, "nodes_down": 0,
        "publishers": [key(1)],
        "nodes": [
            {"id": NodeId(key(5).0), "name": "a", "voter": true, "probation": false, "cluster": "shop", "role": "control-plane"},
            {"id": NodeId(key(6).0), "name": "b", "voter": false, "probation": false},
        ],
        "clusters": [{"name": "shop", "driver": "kubeadm", "version": "1.35.2", "state": "ready", "settings": Settings::default()}],
    });
    serde_json::from_value(report).unwrap()
}

#[test]
fn values_fill_the_template_and_never_change_its_structure() {
    let own = yaml(
        "{site: lyon, values: {n: 007, Two Words: 'a: b', list: 'x, Y', none: '', bad: '#N/A'}, labels: {own: 1}}",
    );
    let manifest = |text: &str| format!("clusters: {{c: {{addons: {{a: {{manifest: '{text}'}}}}}}}}");
    let rows = [
        (
            "labels: {a: $(n), b: $(two_words), c: $$(n), own: $(absent)}",
            "/labels",
            r#"{"a":"007","b":"a: b","c":"$(n)","own":"1"}"#,
        ),
        ("{values: {none: 1.10, n: 1}, labels: {a: $(none)-$(n)}}", "/labels/a", r#""1.10-007""#),
        ("{values: {none: ''}, labels: {a: $(none)}}", "/labels", r#"{"own":"1"}"#),
        ("{machines: [$(site)-1, $(list)], clusters: {c: {}}}", "/clusters/c/nodes", r#"["lyon-1","x","y"]"#),
        ("clusters: {c: {nodes: [a], control_plane: [b]}}", "/machines", r#"["b","a"]"#),
        (
            &manifest("$(HOME) $(NAME) $(echo $(site))"),
            "/clusters/c/addons/a/manifest",
            r#""$(HOME) $(NAME) $(echo lyon)""#,
        ),
        (
            "labels: {a: $(none)}",
            "",
            "$(none) has no value; give one, or a default under `values` in the template",
        ),
        (
            "clusters: {c: {addons: {a: {files: ['my shops/$(site)'], values: {l: [{n: $(n)}, 1, '$(HOME) $(site)'], e: ''}}}}}",
            "/clusters/c/addons/a",
            r#"{"files":["my shops/lyon"],"values":{"e":"","l":[{"n":"007"},1,"$(HOME) lyon"]}}"#,
        ),
        ("labels: {a: $(bad)}", "", "`bad` is #N/A; correct the formula"),
        ("machines: [a, A]", "", "the machine a is listed twice"),
        ("{machines: [a], clusters: {c: {nodes: [b]}}}", "", "b is not among the site's machines"),
    ];
    let made = rows.map(|(template, field, _)| {
        let site = expand(&yaml(template), &own, &mut Default::default());
        site.map_or_else(|why| why, |site| json!(json!(site).pointer(field)).to_string())
    });
    assert_eq!(made, rows.map(|(.., expected)| expected));
}

#[test]
fn the_plan_shows_what_a_cell_becomes_in_a_manifest() {
    let manifest = "{apiVersion: v1, kind: ConfigMap, metadata: {name: till}, data: {text: $(text)}}";
    let template = yaml(&format!("clusters: {{shop: {{addons: {{info: {{manifest: '{manifest}'}}}}}}}}"));
    let row = table::parse("Site,Text\nnice,Store #12").unwrap().remove(0);
    let wanted = expand(&template, &file_of(row).unwrap(), &mut Default::default()).unwrap();
    let changes = plan(&site(&wanted, Some(&report())), &software()).unwrap().changes;
    assert!(changes[0].ends_with("\n    ConfigMap till data.text: \"Store #12\""), "{changes:?}");
}

#[test]
fn the_remedies_for_a_missing_column_work() {
    let made = |defaults: &str, written: &str| {
        let manifest = format!("{{kind: ConfigMap, data: {{a: {written}}}}}");
        let template = format!(
            "{{values: {{{defaults}}}, clusters: {{c: {{addons: {{a: {{manifest: '{manifest}'}}}}}}}}}}"
        );
        let site = expand(&yaml(&template), &yaml("site: lyon"), &mut Default::default());
        site.map_or_else(|why| why, |site| site.clusters["c"].addons["a"].manifest.clone())
    };
    assert!(made("", "$(title)").ends_with("add the default and write $$(title)"));
    assert!(made("Title: Shop", "$(Title)").ends_with("write it as $(title)"));
    assert_eq!(made("Title: Shop", "$(title)"), "{kind: ConfigMap, data: {a: Shop}}");
    assert_eq!(made("title: Shop", "$$(title)"), "{kind: ConfigMap, data: {a: $(title)}}");
}

#[test]
fn a_number_may_have_quotes() {
    let file = yaml("{policy: {owners_needed: '2'}, clusters: {c: {groups: {g: {priority: \"300\"}}}}}");
    assert_eq!(
        (file.policy.unwrap().owners_needed, file.clusters["c"].groups["g"].priority),
        (Some(2), Some(300))
    );
}

#[test]
fn the_example_gives_a_new_site_everything_in_order() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples/shops");
    let read = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    for row in table::parse(&read("sites.csv")).unwrap() {
        let wanted =
            expand(&yaml(&read("template.yaml")), &file_of(row).unwrap(), &mut Default::default()).unwrap();
        let site = site(&wanted, None);
        let steps = plan(&site, &software()).unwrap().steps;
        let expected = "fleet.label maintenance.set backup.schedule alert.threshold publisher.add cluster.create \
            cluster.configure cluster.addon.set node.authorize cluster.attach backup.target.set alert.channel.set";
        assert_eq!(Vec::from_iter(steps.iter().map(|step| step.class().name)).join(" "), expected);
        assert!(steps.iter().filter_map(Step::sealed).map(|(_, to)| to.node.public_key()).eq([key(3); 2]));
        // The secrets are sealed again, yet the order is the same. One with a step too many must be replaced.
        let (open, again) = (OpenOrder { seq: 2, steps }, plan(&site, &software()).unwrap().steps);
        assert!(open.covers(&site, &again) && !open.covers(&site, &again[1..]) && !open.covers(&site, &[]));
    }
}

#[test]
fn an_empty_cluster_gets_its_machines_before_an_upgrade() {
    let (wanted, mut report) =
        (yaml("{machines: [a], clusters: {shop: {version: 1.36.2, nodes: [a]}}}"), report());
    report.nodes[0].cluster = None;
    let steps = plan(&site(&wanted, Some(&report)), &software()).unwrap().steps;
    assert!(matches!(steps[..], [Step::Attach { .. }, Step::UpgradeCluster(_)]), "{steps:?}");
}

#[test]
fn an_upgrade_takes_along_the_add_ons_that_hold_it_back() {
    let (mut report, mut software) = (report(), software());
    let calico = json!({"version": "3.31.7", "digest": "0", "bundle": Digest([7; 32])});
    report.clusters[0].addons.insert("calico".parse().unwrap(), serde_json::from_value(calico).unwrap());
    report.clusters[0].settings = Settings::adopted();
    let wanted = yaml("clusters: {shop: {version: 1.36.2}}");
    let error = plan(&site(&wanted, Some(&report)), &software).err().unwrap();
    assert_eq!(error.text, "The fleet has no bundle of addon-calico 3.32.1 by a known publisher.");
    let (name, version) = ("addon-calico".parse().unwrap(), "3.32.1".parse().unwrap());
    software.bundles.push((Bundle { name, version, digest: Digest([8; 32]) }, key(1)));
    let planned = plan(&site(&wanted, Some(&report)), &software).unwrap();
    assert!(
        matches!(planned.steps[..], [Step::UpdateAddon { .. }, Step::UpgradeCluster(_)]),
        "{:?}",
        planned.steps
    );
    let line = "~ cluster shop add-on calico version: 3.31.7 (bundle 07070707) -> 3.32.1 (bundle 08080808)";
    assert_eq!(planned.changes[0], line);

    // While it is upgraded, the add-on is checked against the new version.
    report.clusters[0].version = "1.33.0".parse().unwrap();
    report.clusters[0].upgrading_to = Some("1.34.0".parse().unwrap());
    let wanted = yaml("clusters: {shop: {version: 1.34.0, addons: {calico: {version: 3.32.1}}}}");
    let planned = plan(&site(&wanted, Some(&report)), &software).unwrap();
    assert!(matches!(planned.steps[..], [Step::UpdateAddon { .. }]), "{:?}", planned.steps);
}

#[test]
fn a_secret_that_a_started_site_has_not_opened_is_sealed_again() {
    let (wanted, report) = (yaml("backups: {targets: {nas: {address: /mnt/nas}}}"), report());
    let open = OpenOrder { seq: 2, steps: plan(&site(&wanted, None), &software()).unwrap().steps };
    assert!(open.covers(&site(&wanted, None), &open.steps));
    assert!(!open.covers(&site(&wanted, Some(&report)), &open.steps));
}

#[test]
fn an_order_still_covers_a_site_whose_only_machine_has_founded_it() {
    let (wanted, mut report) = (yaml("{machines: [a], clusters: {shop: {nodes: [a]}}}"), report());
    let open = OpenOrder { seq: 2, steps: plan(&site(&wanted, None), &software()).unwrap().steps };
    report.nodes[0].cluster = None;
    report.clusters.clear();
    report.publishers.clear();
    let started = site(&wanted, Some(&report));
    assert!(open.covers(&started, &plan(&started, &software()).unwrap().steps));
}

#[test]
fn labels_that_differ_only_in_case_are_noticed() {
    let sites = ["labels: {region: south, size: XL}", "labels: {region: South, size: XL}"].map(yaml);
    assert_eq!(Vec::from_iter(super::read::case_variants(sites.iter())), ["region=south"]);
}

#[test]
fn a_running_site_gets_only_what_differs() {
    let rows = [
        ("clusters: {shop: {version: v1.35.2, pods: 10.244.0.0/16, options: {cis: null}}}", ""),
        ("clusters: {shop: {version: 1.36.2}}", "~ cluster shop version: 1.35.2 -> 1.36.2 (bundle 00000000)"),
        (
            "clusters: {shop: {version: 1.36.9}}",
            "The fleet has no bundle of kubeadm 1.36.9 by a known publisher.",
        ),
        ("clusters: {new: {}}", "+ create cluster new (kubeadm 1.36.2, bundle 00000000) | cluster shop"),
        (
            "clusters: {shop: {pods: 10.8.0.0/16}}",
            "cluster shop pods: 10.244.0.0/16 cannot change to 10.8.0.0/16",
        ),
        (
            "clusters: {shop: {version: 1.35.1}}",
            "cluster shop version: 1.35.2 cannot change to 1.35.1; upgrades go forward, one minor version at a time",
        ),
        (
            "clusters: {shop: {nodes: [a, b], ignore: [HOST-CORES]}}",
            "+ attach b as workers to shop, ignoring preflight's HOST-CORES",
        ),
        ("{machines: [a], clusters: {shop: {}}}", "machine b"),
        (
            "{machines: [a, b, c], clusters: {shop: {}}}",
            "+ authorize a, b, c | + attach b, c as workers to shop",
        ),
        (
            "{machines: [a, b], nodes: {b: {labels: {x: 1}}}, clusters: {shop: {selector: {x: 1}}}}",
            "+ machine b label x: 1 | + attach b as workers to shop",
        ),
        (
            "backups: {targets: {nas: {address: /mnt/nas}}}",
            "backup target nas has a secret; apply again when the site is online | cluster shop",
        ),
        ("clusters: {shop: {version: 1.35}}", ""),
        ("clusters: {shop: {driver: rehearsal}}", "cluster shop driver: kubeadm cannot change to rehearsal"),
        ("clusters: {shop: {version: 1.36}}", "~ cluster shop version: 1.35.2 -> 1.36.2 (bundle 00000000)"),
        ("clusters: {shop: {version: 1.37}}", "There is no bundle of kubeadm 1.37."),
        (
            "clusters: {shop: {endpoints: [api.$(site).example]}}",
            "+ cluster shop option extra-endpoints: api.lyon.example",
        ),
        (
            "{healing: {budget: 2}, clusters: {shop: {grants: {group-$(site)/web: edit}}}}",
            "+ policy for healing budget: 2 | + policy for healing cordon_after_s: 300 | \
             + grant for group-lyon in namespace web of shop role: edit",
        ),
        ("backups: {schedule: {weekly: 1}}", "backup schedule: unknown field 'weekly'."),
    ];
    let (report, software) = (report(), software());
    let made = rows.map(|(template, _)| {
        let wanted = expand(&yaml(template), &yaml("site: lyon"), &mut Default::default()).unwrap();
        let plan = plan(&site(&wanted, Some(&report)), &software);
        plan.map_or_else(
            |error| error.text,
            |plan| [plan.changes, plan.conflicts, plan.extra].concat().join(" | "),
        )
    });
    assert_eq!(made, rows.map(|(_, expected)| expected));
}
