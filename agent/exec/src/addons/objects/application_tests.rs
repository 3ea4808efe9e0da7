//! The CustomResourceDefinitions of applications, against the same simulated kubectl.

use qb_drivers::addon_sets::application::{OBJECTS, Ordered};
use qb_drivers::bundle::directory_name;
use qb_model::ids::Digest;

use super::*;
use crate::addons::application::steps;
use crate::host::cluster_dir::ADDONS;
use crate::host::jobs::order::{ApplicationJob, ApplicationVersion};

const CRD: &str = "counters.example.com";

fn crd(schema: &str) -> Value {
    let mut crd = object(&format!("apiextensions.k8s.io/v1 CustomResourceDefinition {CRD}"));
    crd["spec"] = json!({ "schema": schema });
    crd
}

/// Brings an application to a version with these objects and a ConfigMap.
async fn install(f: &Fixture, addon: &str, number: u8, objects: &[Value]) {
    let bundle = Digest([number; 32]);
    let file = f.host.dir.path().join(ADDONS).join(addon).join(directory_name(&bundle)).join(OBJECTS);
    let own = object(&format!("v1 ConfigMap default/of-{addon}"));
    let lines: Vec<String> = objects.iter().chain([&own]).map(Value::to_string).collect();
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(file, lines.join("\n")).unwrap();
    let ordered = Ordered { intent: bundle, bundle, version: "1.0.0".parse().unwrap(), timeout_s: 600 };
    let current = ApplicationVersion { ordered, secrets: None };
    let job = ApplicationJob { name: addon.parse().unwrap(), current, previous: None, obstacle: None };
    steps::update(&f.host, &job).await.unwrap();
}

fn stored(f: &Fixture) -> Option<Value> {
    f.cluster().objects.get(CRD).cloned()
}

#[tokio::test]
async fn an_application_neither_changes_nor_deletes_the_crd_of_another() {
    for is_by_hand in [true, false] {
        let f = Fixture::new();
        if is_by_hand {
            f.create(&crd("theirs"));
        } else {
            install(&f, "first", 9, &[crd("theirs")]).await;
        }
        let theirs = stored(&f);
        assert!(theirs.is_some());
        // Installed, upgraded, left out of a version, and in the next one again.
        for (number, objects) in (1..).zip([vec![crd("old")], vec![crd("new")], vec![], vec![crd("new")]]) {
            install(&f, "web", number, &objects).await;
            assert_eq!(stored(&f), theirs, "version {number}");
        }
        let named = Addon::removed("web".parse().unwrap(), vec![format!("crd/{CRD}")]);
        update(&f.host, &named, true).await.unwrap();
        assert_eq!(stored(&f), theirs);
        assert!(!f.names().contains("web"), "{}", f.names());
    }
}

#[tokio::test]
async fn an_application_upgrades_and_deletes_its_own_crd() {
    let f = Fixture::new();
    for (number, schema) in [(1, "old"), (2, "new")] {
        install(&f, "web", number, &[crd(schema)]).await;
        assert_eq!(stored(&f).unwrap()["spec"]["schema"], schema);
    }
    f.set(&[]).await.unwrap();
    assert_eq!(f.names(), "");
}
