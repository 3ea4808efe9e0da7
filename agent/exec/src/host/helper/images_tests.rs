//! Images into a runtime that is played.

use super::*;

const PAUSE: &str = "k8s.gcr.io/pause:3.2";

/// A machine whose bundle has three images, the first of which is in the runtime.
fn with_images(answer: impl Fn(&Call) -> Output + Send + Sync + 'static) -> Machine {
    let machine = Machine::new(answer);
    for (name, tag) in [("pause.tar", PAUSE), ("web.tar", "web:1"), ("etcd.tar", "x/etcd:3")] {
        let table = format!(r#"[{{"Config":"c","RepoTags":["{tag}"],"Layers":[]}}]"#);
        let mut archive = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(table.len() as u64);
        archive.append_data(&mut header, "manifest.json", table.as_bytes()).unwrap();
        let path = machine.base.join("cluster/bundle/t/images");
        fs::create_dir_all(&path).unwrap();
        fs::write(path.join(name), archive.into_inner().unwrap()).unwrap();
    }
    machine
}

async fn selected(machine: &Machine) -> HostAction {
    machine.apply(&HostAction::Select { tree: "bundle/t".parse().unwrap() }).await.unwrap();
    HostAction::Images { tree: None, without: vec!["etcd".into()], pause: PAUSE.into() }
}

#[tokio::test]
async fn only_images_that_are_missing_are_imported() {
    let have = Arc::new(Mutex::new(vec![PAUSE.to_owned()]));
    let runtime = Arc::clone(&have);
    let machine = with_images(move |call| {
        if call.args.iter().any(|arg| arg == "list") {
            return ok(&runtime.lock().unwrap().join("\n"));
        }
        runtime.lock().unwrap().push("docker.io/library/web:1".to_owned());
        ok("")
    });
    let images = selected(&machine).await;
    assert!(!machine.is(&images).await);
    machine.asked();
    machine.apply(&images).await.unwrap();
    let imports: Vec<String> = machine.asked().into_iter().filter(|line| line.contains("import")).collect();
    assert!(imports.len() == 1 && imports[0].ends_with("images/web.tar"), "{imports:?}");
    assert!(machine.is(&images).await);
}

#[tokio::test]
async fn images_that_a_power_cut_may_have_emptied_are_imported_anew() {
    // Name and digest of each image; the import is cut off once its image has a name.
    let have = Mutex::new(vec![(PAUSE.to_owned(), "sha256:1")]);
    let cut = Mutex::new(true);
    let machine = with_images(move |call| {
        let (mut have, args) = (have.lock().unwrap(), call.args[4..].join(" "));
        match args.as_str() {
            "images list -q" => ok(&have.iter().map(|(name, _)| format!("{name}\n")).collect::<String>()),
            "images list" => {
                let rows =
                    have.iter().map(|(name, digest)| format!("{name}  manifest  {digest}  1 MiB  -\n"));
                ok(&format!("REF  TYPE  DIGEST  SIZE  LABELS\n{}", rows.collect::<String>()))
            }
            "leases list" => ok("ID  CREATED AT  LABELS\n\
                cut  2026-01-01T00:00:00Z  containerd.io/gc.expire=2026-01-02T00:00:00Z\n\
                pod  2026-01-01T00:00:00Z  -\n"),
            args if args.starts_with("images import") => {
                have.extend(
                    ["docker.io/library/web:1", "sha256:c"].map(|name| (name.to_owned(), "sha256:2")),
                );
                if std::mem::take(&mut *cut.lock().unwrap()) { Output::default() } else { ok("") }
            }
            args if args.starts_with("images label") => ok(""),
            args => {
                have.retain(|(name, _)| !args.split(' ').any(|arg| arg == name));
                ok("")
            }
        }
    });
    let images = selected(&machine).await;
    assert!(machine.apply(&images).await.is_err());
    assert!(!machine.is(&images).await, "they have their names, and nobody knows what is in them");
    machine.asked();
    machine.apply(&images).await.unwrap();
    let asked = machine.asked();
    let changes = |line: &&String| !line.contains(" list") && !line.contains("images label");
    let asked: Vec<&str> =
        asked.iter().filter(changes).map(|l| &l[l.find("k8s.io ").unwrap() + 7..]).collect();
    assert_eq!(asked[..2], ["images rm --sync docker.io/library/web:1 sha256:c", "leases delete --sync cut"]);
    assert!(asked.len() == 3 && asked[2].ends_with("images/web.tar"), "{asked:?}");
    assert!(machine.is(&images).await);
    // On the disk it is left alone.
    machine.apply(&images).await.unwrap();
    assert!(!machine.asked().iter().any(|line| changes(&line)));
}

#[tokio::test]
async fn a_bundle_must_have_the_images_that_its_kubeadm_names() {
    let named = Arc::new(Mutex::new(format!("{PAUSE}\nx/etcd:4\nk8s.gcr.io/coredns:1.7.0\n")));
    let listed = Arc::clone(&named);
    let machine = with_images(move |call| match String::from_utf8_lossy(&call.input).lines().last() {
        Some("kubernetesVersion: v1.20.14") => ok(&listed.lock().unwrap()),
        _ => ok(&format!("{PAUSE}\ndocker.io/library/web:1\ndocker.io/x/etcd:3\n")),
    });
    let of_worker = selected(&machine).await;
    let images = HostAction::Images { tree: None, without: Vec::new(), pause: PAUSE.into() };
    // Bundles of earlier releases state no version, and are taken as they are.
    assert!(machine.is(&images).await);
    fs::write(machine.base.join("cluster/bundle/t/kubernetes-version"), "1.20.14\n").unwrap();
    let error = format!("{:?}", check(&machine.host, &images).await.unwrap_err());
    assert!(error.contains("lacks: x/etcd:4 (it has docker.io/x/etcd:3)"), "{error}");
    assert!(machine.is(&of_worker).await);
    *named.lock().unwrap() = format!("{PAUSE}\ndocker.io/x/etcd:3\nk8s.gcr.io/coredns:1.7.0\n");
    assert!(machine.is(&images).await);
}
