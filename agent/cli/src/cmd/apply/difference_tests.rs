#![allow(clippy::unwrap_used)]

use qb_model::NodeId;
use qb_model::action::NodeRole;
use qb_model::fleet::report::setting_values;
use qb_model::settings::Settings;
use qb_orders::site::{Addon, Cluster, Node, Source, changed};

use super::*;
use crate::cmd::apply::{compare, settings};

/// The site that a file describes.
fn site_of(is: &SiteFile) -> Site {
    let mut site = Site { source: Source::Log, ..Site::default() };
    for (at, (name, node)) in is.nodes.iter().enumerate() {
        let of =
            is.clusters.iter().find(|(_, it)| it.control_plane.contains(name) || it.nodes.contains(name));
        let role =
            of.map(|(_, it)| if it.nodes.contains(name) { NodeRole::Worker } else { NodeRole::ControlPlane });
        let (labels, cluster) =
            (changed(BTreeMap::new(), &node.labels), of.map(|(name, _)| name.parse().unwrap()));
        site.nodes.push(Node { id: NodeId([at as u8; 32]), name: name.clone(), labels, cluster, role });
    }
    let mut actions = settings::actions(is).unwrap();
    for (name, spec) in &is.clusters {
        let version = spec.version.as_deref().unwrap_or("1.34.3").parse().unwrap();
        let mut cluster = Cluster::new(&"kubeadm".parse().unwrap(), &version, Settings::default());
        cluster.settings.pods =
            spec.pods.as_ref().map_or(cluster.settings.pods, |pods| pods.parse().unwrap());
        (cluster.options, cluster.is_adopted) =
            (changed(BTreeMap::new(), &spec.options), spec.adopted.is_some());
        for (addon, own) in &spec.addons {
            let version = own.version.as_ref().map(|version| version.parse().unwrap());
            let plain = Addon::of_lines(&Vec::from_iter(own.manifest.lines().map(str::to_owned)));
            let values = changed(BTreeMap::new(), &own.options);
            cluster.addons.insert(addon.parse().unwrap(), Addon { version, values, ..plain });
        }
        site.clusters.insert(name.parse().unwrap(), cluster);
        actions.extend(
            spec.groups.iter().map(|(group, own)| Action::ClusterGroupSet(own.group(name, group).unwrap())),
        );
    }
    site.settings = actions.iter().map(|action| (compare::key(action), setting_values(action))).collect();
    site
}

/// The steps from one description to another.
pub(in crate::cmd::apply) fn between(is: &SiteFile, wanted: &SiteFile) -> Result<Vec<Step>, CliError> {
    steps(is, &site_of(is), Software { catalogue: &qb_orders::built_in_catalogue(), bundles: &[] }, wanted)
}

const IS: &str = "{site: lyon, policy: {owners_needed: 1, cosigned: [a, b]},
    nodes: {a: {labels: {rack: '1'}}, b: {}, c: {labels: {rack: '1', own: x}}, d: {}},
    clusters: {prod: {driver: kubeadm, version: 1.34.3, pods: 10.8.0.0/16, control_plane: [a], nodes: [b], options: {audit-log: on},
        addons: {web: {manifest: \"kind: A\\n\"}, traefik: {version: 3.6.12, options: {replicas: 3}}}}}}";

#[test]
fn steps_show_old_and_new_values() {
    let is: SiteFile = serde_saphyr::from_str(IS).unwrap();
    let wanted = "{policy: {owners_needed: 2}, nodes: {b: {labels: {rack: 2}}},
        clusters: {prod: {version: 1.35.0, options: {audit-log: null}, addons: {traefik: {options: {replicas: 2}}}}}}";
    let all = between(&is, &serde_saphyr::from_str(wanted).unwrap()).unwrap();
    let expected = [
        "  + rack: (unset) -> 2",
        "  - audit-log: on -> (unset)",
        "  ~ replicas: 3 -> 2",
        "  ~ version: 1.34.3 -> 1.35.0",
        "  ~ owners-needed: 1 -> 2",
    ];
    assert_eq!(Vec::from_iter(all.iter().flat_map(|step| step.differences(&is))), expected);
}

#[test]
fn only_what_differs_is_ordered_and_nothing_is_taken_away() {
    let rows = [
        (IS, ""),
        (
            "clusters: {prod: {version: v1.34.3, nodes: [a], addons: {web: {manifest: \"kind: A\\r\\n\"}}}}",
            "",
        ),
        ("{policy: {cosigned: [b, a]}, nodes: {c: {labels: {rack: 1, absent: null}}}}", ""),
        ("nodes: {c: {labels: {rack: 007, own: null, ssd: no}}}", "qb node label c own- rack=007 ssd=no"),
        ("clusters: {prod: {version: 1.35.0}}", "qb cluster upgrade prod --version=1.35.0"),
        ("clusters: {prod: {control_plane: [a], nodes: [c]}}", "qb cluster attach prod c --control-planes=1"),
        ("clusters: {prod: {control_plane: [a, c, d]}}", "qb cluster attach prod --control-plane=c,d"),
        (
            "clusters: {prod: {addons: {web: {manifest: 'kind: B'}}}}",
            "qb cluster addon set prod web -f MANIFEST",
        ),
        (
            "{policy: {cosigned: []}, nodes: {d: {labels: {rack: 1}}}, clusters: {new: {selector: {rack: 1}}}}",
            "qb node label d rack=1; qb cluster create new --driver=kubeadm; qb cluster attach new c d; qb policy set --cosigned=none",
        ),
        ("clusters: {prod: {options: {Audit-Log: true, profiling: null}}}", ""),
        (
            "clusters: {prod: {options: {audit-log: null, kubelet.maxPods: 200}}}",
            "qb cluster set prod audit-log- kubelet.maxPods=200",
        ),
        ("clusters: {prod: {options: {cis: 2}}}", r#"Cannot set that: cis is "2", but must be on, off."#),
        ("clusters: {prod: {addons: {traefik: {options: {Replicas: 03, service: null}}}}}", ""),
        (
            "clusters: {prod: {addons: {traefik: {version: v3.7.1, options: {replicas: null}}, local-path: {}}}}",
            "qb cluster addon set prod local-path; qb cluster addon set prod traefik replicas- --version=3.7.1",
        ),
        (
            "clusters: {prod: {addons: {traefic: {}}}}",
            "The catalogue has no add-on traefic. Did you mean traefik?",
        ),
        (
            "clusters: {prod: {nodes: [c], ignore: [HOST-CORES]}}",
            "qb cluster attach prod c --ignore=HOST-CORES",
        ),
        (
            "clusters: {prod: {nodes: [c], ignore: [host-cores]}}",
            "qb cluster attach prod c --ignore=HOST-CORES",
        ),
        (
            "clusters: {prod: {nodes: [c], ignore: [CORES]}}",
            "Cannot ignore CORES: there is no such code; `qb preflight explain` lists all.",
        ),
        (
            "clusters: {prod: {version: 1.36.0}}",
            "Cannot apply this: cluster prod version: 1.34.3 cannot change to 1.36.0; upgrades go forward, one minor version at a time.",
        ),
        (
            "clusters: {prod: {version: 1.35.0, addons: {traefik: {version: 3.7.1}, local-path: {}}}}",
            "qb cluster addon set prod traefik --version=3.7.1; qb cluster upgrade prod --version=1.35.0; \
             qb cluster addon set prod local-path",
        ),
        (
            "clusters: {prod: {version: 1.35.0, addons: {cilium: {version: 1.17.18}}}}",
            "cluster prod add-on cilium: 1.17.18 does not support Kubernetes 1.35.0.",
        ),
        (
            "clusters: {prod: {version: 1.35.0, addons: {web: {manifest: 'kind: B'}}}}",
            "qb cluster upgrade prod --version=1.35.0; qb cluster addon set prod web -f MANIFEST",
        ),
        ("site: nice", "The file describes site nice, but you chose site lyon."),
        (
            "clusters: {new: {nodes: [b]}}",
            "Cannot apply this: b is in cluster prod; detach it to move it to new.",
        ),
        ("clusters: {x: {selector: {own: x}}, z: {selector: {rack: 1}}}", "c would belong to x and to z."),
        (
            "clusters: {prod: {control_plane: [b]}}",
            "Cannot apply this: b is a worker; detach it to make it a control plane node.",
        ),
        (
            "clusters: {prod: {pods: 10.9.0.0/16}}",
            "Cannot apply this: cluster prod pods: 10.8.0.0/16 cannot change to 10.9.0.0/16.",
        ),
    ];
    for (wanted, expected) in rows {
        let made = between(&serde_saphyr::from_str(IS).unwrap(), &serde_saphyr::from_str(wanted).unwrap());
        let said =
            made.map_or_else(|e| e.text, |all| all.iter().map(Step::text).collect::<Vec<_>>().join("; "));
        assert_eq!(said.replace('\'', ""), expected, "{wanted}");
    }
}

#[test]
fn values_are_checked_before_anything_is_signed() {
    for wanted in
        ["nodes: {b: {labels: {-a: b}}}", "nodes: {b: {labels: {'a=b': c}}}", "policy: {owners_needed: 9}"]
    {
        let [is, wanted] = [IS, wanted].map(|text| serde_saphyr::from_str(text).unwrap());
        assert!(between(&is, &wanted).is_err(), "{wanted:?}");
    }
}

#[test]
fn an_adopted_cluster_is_neither_created_nor_attached_to() {
    let file = |cluster: &str| -> SiteFile {
        serde_saphyr::from_str(&format!("{{nodes: {{a: {{}}, b: {{}}}}, clusters: {{{cluster}}}}}")).unwrap()
    };
    let watched = "prod: {adopted: watched, version: 1.33.4, control_plane: [a]}";
    let cases: [(&str, &str, &[&str]); 5] = [
        (watched, watched, &[]),
        ("", watched, &["adopt prod a"]),
        (watched, "prod: {nodes: [b]}", &["adopt prod b"]),
        (
            watched,
            "prod: {adopted: managed, version: 1.34.3}",
            &["manage prod", "upgrade prod --version=1.34.3"],
        ),
        ("prod: {adopted: managed, version: 1.33.4, control_plane: [a]}", watched, &[]),
    ];
    for (is, wanted, expected) in cases {
        let steps = between(&file(is), &file(wanted)).unwrap();
        assert_eq!(
            Vec::from_iter(steps.iter().map(|step| step.arguments[1..].join(" "))),
            expected,
            "{wanted}"
        );
    }
    assert!(between(&file("prod: {control_plane: [a]}"), &file(watched)).is_err());
}
