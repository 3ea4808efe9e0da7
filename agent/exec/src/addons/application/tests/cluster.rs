//! A real API server on loopback, without nodes.

use std::fs;
use std::io::Write as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use qb_backup::DataKey;
use qb_drivers::addon_sets::application::{Contents, OBJECTS, Ordered, parse};
use qb_drivers::addons::secrets;
use qb_drivers::bundle::directory_name;
use qb_model::action::{AddonSecrets, ClusterSecret, SecretScope};
use qb_model::ids::Digest;
use serde_json::{Value, json};

use crate::addons::application::steps;
use crate::host::Host;
use crate::host::cluster_dir::ADDONS;
use crate::host::dir::Dir;
use crate::host::jobs::order::{ApplicationJob, ApplicationVersion};
use crate::host::programs::HostPrograms;
use crate::host::redact::Redactor;
use crate::host::status::StatusFile;
use crate::kubernetes::api::ADMIN;
use crate::lifecycle::cleanup::tests::NotedUnits;
use crate::service::progress::StepError;

/// Where `.ci/setup apiserver` puts Kubernetes, etcd and Helm 3.
pub(super) const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/apiserver/bin");

pub(crate) struct Cluster {
    servers: Vec<Child>,
    host: Host,
    temp: tempfile::TempDir,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (number, server) in self.servers.iter_mut().enumerate() {
            if let Ok(Some(status)) = server.try_wait() {
                let log = fs::read_to_string(self.temp.path().join(format!("{number}.log")));
                eprintln!("a server ended with {status}:\n{}", log.unwrap_or_default());
            }
            let _ = server.kill().and_then(|()| server.wait());
        }
    }
}

fn write(path: &Path, bytes: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

/// Waits until `look` succeeds.
pub(super) async fn eventually<T, E: std::fmt::Debug>(look: impl AsyncFn() -> Result<T, E>) -> T {
    let end = Instant::now() + Duration::from_secs(90);
    loop {
        match look().await {
            Ok(found) => return found,
            Err(error) => assert!(Instant::now() < end, "{error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// A control plane node whose files are in this folder.
fn host(folder: &Path) -> Host {
    let (dir, root, status) = (folder.join("cluster"), folder.join("root"), StatusFile::default);
    let redactor = Arc::new(Redactor::new([]));
    let programs = HostPrograms {
        root: root.clone(),
        bin: PROGRAMS.into(),
        cwd: dir.clone(),
        redactor,
        status: status(),
    };
    Host {
        cluster: "c1".parse().unwrap(),
        dir: Dir::create(&dir).unwrap(),
        root: Dir::create(&root).unwrap(),
        programs: Box::new(programs),
        units: Box::<NotedUnits>::default(),
        status: status(),
    }
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        assert!(Path::new(PROGRAMS).exists(), "kube-apiserver is missing: `.ci/setup apiserver` installs it");
        let temp = tempfile::tempdir().unwrap();
        let (host, root) = (host(temp.path()), temp.path().join("root"));
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [api, etcd, peer] = listeners.map(|listener| listener.local_addr().unwrap().port());
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{"name": "c", "cluster": {"server": format!("https://127.0.0.1:{api}"), "insecure-skip-tls-verify": true}}],
            "users": [{"name": "c", "user": {"token": "invented"}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
        });
        write(&root.join(ADMIN), config.to_string());
        write(&temp.path().join("tokens"), "invented,admin,1,system:masters");
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        write(&temp.path().join("key"), key.serialize_pem() + &key.public_key_pem());
        let (mut cluster, etcd) =
            (Self { servers: Vec::new(), host, temp }, format!("http://127.0.0.1:{etcd}"));
        cluster.spawn(&format!(
            "etcd --listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls=http://127.0.0.1:{peer} \
             --unsafe-no-fsync"
        ));
        cluster.spawn(&format!(
            "kube-apiserver --etcd-servers={etcd} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={api} \
             --endpoint-reconciler-type=none --cert-dir=. --token-auth-file=tokens --service-account-key-file=key \
             --service-account-signing-key-file=key --service-account-issuer=test --disable-admission-plugins=ServiceAccount"
        ));
        eventually(async || cluster.try_run("kubectl get namespace default kube-system", "")).await;
        cluster
    }

    /// Starts the controllers of StatefulSets and Deployments. Their pods stay pending.
    pub(super) fn start_controllers(&mut self) {
        self.spawn(&format!(
            "kube-controller-manager --kubeconfig=root/{ADMIN} --secure-port=0 --leader-elect=false \
             --controllers=statefulset,deployment,replicaset"
        ));
    }

    /// Starts the controllers that bind and protect claims.
    pub(crate) fn start_volume_controllers(&mut self) {
        self.spawn(&format!(
            "kube-controller-manager --kubeconfig=root/{ADMIN} --secure-port=0 --leader-elect=false \
             --controllers=persistentvolume-binder,pv-protection,pvc-protection --pvclaimbinder-sync-period=1s"
        ));
    }

    /// Another handle of its control plane node.
    pub(crate) fn another_host(&self) -> Host {
        host(self.temp.path())
    }

    fn command(&self, line: &str) -> Command {
        let (mut words, home) = (line.split(' '), self.temp.path());
        let mut command = Command::new(Path::new(PROGRAMS).join(words.next().unwrap()));
        command.args(words).current_dir(home).env_clear();
        command.env("HOME", home).env("KUBECONFIG", self.host.root.path().join(ADMIN));
        command
    }

    fn spawn(&mut self, line: &str) {
        let log = fs::File::create(self.temp.path().join(format!("{}.log", self.servers.len()))).unwrap();
        self.servers.push(self.command(line).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    pub(crate) fn try_run(&self, line: &str, input: &str) -> Result<String, String> {
        let piped = Stdio::piped;
        let mut child = self.command(line).stdin(piped()).stdout(piped()).stderr(piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        if output.status.success() { Ok(out) } else { Err(format!("{line}: {error}")) }
    }

    pub(crate) fn get(&self, what: &str) -> Value {
        serde_json::from_str(&self.try_run(&format!("kubectl get {what} -o json"), "").unwrap()).unwrap()
    }

    /// Has Helm install or upgrade the release `shop` with this template.
    pub(super) fn helm(&self, namespace: &str, template: &str) {
        self.try_helm(namespace, template).unwrap();
    }

    pub(super) fn try_helm(&self, namespace: &str, template: &str) -> Result<String, String> {
        write(&self.temp.path().join("shop/Chart.yaml"), "{apiVersion: v2, name: shop, version: 1.0.0}");
        write(&self.temp.path().join("shop/templates/all.yaml"), template);
        self.try_run(&format!("helm upgrade --install shop ./shop --create-namespace -n {namespace}"), "")
    }

    /// Unpacks a version of the application `shop` in the namespace `default`.
    pub(super) fn version(&self, number: u8, manifest: &str, timeout_s: u32) -> ApplicationVersion {
        self.version_of(number, &Contents::new(parse(manifest, true).unwrap(), "default").unwrap(), timeout_s)
    }

    /// The same from its contents.
    pub(super) fn version_of(&self, number: u8, contents: &Contents, timeout_s: u32) -> ApplicationVersion {
        let bundle = Digest([number; 32]);
        let dir = self.host.dir.path();
        write(
            &dir.join(ADDONS).join("shop").join(directory_name(&bundle)).join(OBJECTS),
            contents.objects_file(),
        );
        let (key, scope) =
            (DataKey::generate().unwrap(), SecretScope::addon(&self.host.cluster, &"shop".parse().unwrap()));
        write(&dir.join(crate::security::secrets::FOLDER).join(key.id(&scope).to_string()), key.expose());
        let data = qb_backup::data_lines(
            &key.encrypt(&scope, &secrets::to_data(&contents.secrets).unwrap()).unwrap(),
        );
        let sealed = ClusterSecret { key: key.id(&scope), check: bundle, data, holders: Vec::new() };
        let version = format!("{number}.0.0").parse().unwrap();
        ApplicationVersion {
            ordered: Ordered { intent: bundle, bundle, version, timeout_s },
            secrets: Some(AddonSecrets { names: Vec::new(), sealed }),
        }
    }

    /// One pass over the application.
    pub(super) async fn pass(
        &self,
        current: &ApplicationVersion,
        previous: Option<&ApplicationVersion>,
    ) -> Result<(), StepError> {
        let (current, previous) = (current.clone(), previous.cloned());
        let job = ApplicationJob { name: "shop".parse().unwrap(), current, previous, obstacle: None };
        steps::update(&self.host, &job).await
    }
}
