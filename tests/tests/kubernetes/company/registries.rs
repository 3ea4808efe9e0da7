//! Pods pull from Debian's `docker-registry`, which has a login, a path and an authority of its own.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_tests::kubernetes::{Version, ensure_folder};
use qb_tests::lab::{Host, Lab, MACHINE, address};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::ready::on_machines;
use crate::shell::{run, until};

/// A part of every password, and of no program or image.
const MARKER: &str = "q7xk2mv9rt";
/// Two passwords of the user `robot`, with their bcrypt hashes.
const PASSWORDS: [(&str, &str); 2] = [
    ("first q7xk2mv9rt:word", "$2b$04$S5q1Mn5DXRdNRs4GBl3ame0p4wxI0EG26C0T1GsvbTutmIY6uPbk2"),
    ("second \"q7xk2mv9rt\" word", "$2b$04$nK7Nh88yZfVqmOZQLbNRselJn/8cdICDtIPmEg/qyWYBAv9B570sC"),
];
const PROXY_PASSWORD: &str = "q7xk2mv9rt@proxy/$word";
/// The name by which only the proxy reaches the registry.
const BEHIND: &str = "behind.example";
/// `pod NAME NODE IMAGE` starts a pod that always pulls, and `runs NAME` waits for it.
const PODS: &str = r#"cd /root/registries
    pod() { k -n registries run $1 --image=$3 --image-pull-policy=Always --overrides="{\"spec\":{\"nodeName\":\"$2\"}}"; }
    runs() { k -n registries wait --for=condition=Ready --timeout=90s pod/$1 || { k -n registries describe pod $1 >&2; false; }; }
    containers() { k get pods -A --field-selector=status.phase=Running -o jsonpath='{range .items[*].status.containerStatuses[*]}{.containerID}{"\n"}{end}' | sort; }
"#;

struct Registry {
    process: Child,
    at: SocketAddr,
    dir: tempfile::TempDir,
    authority: String,
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Registry {
    fn start(lab: &Lab) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let file = |name: &str| dir.path().join(name);
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.distinguished_name.push(DnType::CommonName, "The company");
        let (authority, key) = (
            CertifiedIssuer::self_signed(authority, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)?,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        );
        let own =
            CertificateParams::new([address(MACHINE), BEHIND.to_owned()])?.signed_by(&key, &authority)?;
        fs::write(file("tls.crt"), own.pem())?;
        fs::write(file("tls.key"), key.serialize_pem())?;
        fs::write(file("users"), format!("robot:{}\n", PASSWORDS[0].1))?;
        store_image(&ensure_folder(lab, Version::first()?)?.join("images/pause.tar"), dir.path())?;
        let config = json!({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": dir.path()}},
            "http": {
                "addr": format!("{}:0", address(MACHINE)),
                "tls": {"certificate": file("tls.crt"), "key": file("tls.key")},
            },
            "auth": {"htpasswd": {"realm": "registry", "path": file("users")}},
        });
        fs::write(file("config.json"), config.to_string())?;
        let mut command = lab.net_command(Path::new("/usr/bin/docker-registry"))?;
        command.arg("serve").arg(file("config.json")).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = command.spawn()?;
        let mut log = BufReader::new(process.stderr.take().context("no log")?).lines().map_while(Result::ok);
        let at =
            log.find_map(|line| line.split_once("listening on ")?.1.split([',', '"']).next()?.parse().ok());
        // It must not stop at a full pipe.
        std::thread::spawn(move || log.count());
        let at = at.context("docker-registry does not listen: `.ci/setup registry` installs it")?;
        Ok(Self { process, at, dir, authority: authority.pem() })
    }
}

/// Writes the image of an archive into a registry's storage as `hub/app:1`. A label makes it one that no node has.
fn store_image(archive: &Path, root: &Path) -> Result<()> {
    let (unpacked, store) = (root.join("unpacked"), root.join("docker/registry/v2"));
    tar::Archive::new(fs::File::open(archive)?).unpack(&unpacked)?;
    let read = |name: &Value| anyhow::Ok(fs::read(unpacked.join(name.as_str().context("no such file")?))?);
    let put = |path: String, bytes: &[u8]| {
        fs::create_dir_all(store.join(&path).parent().context("no folder")?)?;
        anyhow::Ok(fs::write(store.join(path), bytes)?)
    };
    let blob = |kind: &str, bytes: &[u8], links: &[&str]| {
        let hex = String::from_iter(Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")));
        put(format!("blobs/sha256/{}/{hex}/data", &hex[..2]), bytes)?;
        let digest = format!("sha256:{hex}");
        for link in links {
            put(format!("repositories/hub/app/{}/link", link.replace("HEX", &hex)), digest.as_bytes())?;
        }
        anyhow::Ok(
            json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": bytes.len()}),
        )
    };
    let index: Value = serde_json::from_slice(&read(&json!("manifest.json"))?)?;
    let mut config: Value = serde_json::from_slice(&read(&index[0]["Config"])?)?;
    config["config"]["Labels"] = json!({"made-in": root});
    let layers = index[0]["Layers"].as_array().context("no layers")?.iter();
    let layers = layers.map(|layer| blob("layer.v1.tar", &read(layer)?, &["_layers/sha256/HEX"]));
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": blob("config.v1+json", config.to_string().as_bytes(), &["_layers/sha256/HEX"])?,
        "layers": layers.collect::<Result<Vec<_>>>()?,
    });
    let links = ["_manifests/revisions/sha256/HEX", "_manifests/tags/1/current"];
    blob("manifest.v1+json", manifest.to_string().as_bytes(), &links).map(drop)
}

/// Serves on the segment: `answer` gets each connection with the head of its request. Returns the address and those heads.
fn serve(
    lab: &Lab,
    answer: impl Fn(&str, TcpStream) -> Result<()> + Clone + Send + 'static,
) -> Result<(SocketAddr, Receiver<String>)> {
    lab.in_net(move || {
        let (listener, (seen, heads)) = (TcpListener::bind((address(MACHINE), 0))?, sync_channel(1_000));
        let at = listener.local_addr()?;
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let (answer, seen) = (answer.clone(), seen.clone());
                std::thread::spawn(move || {
                    let lines = BufReader::new(&client).lines().map_while(Result::ok);
                    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
                    // It goes on serving when nobody wants the heads any more.
                    let _ = seen.try_send(head.clone());
                    answer(&head, client)
                });
            }
        });
        Ok((at, heads))
    })
}

/// A mirror of somebody else, which asks for a login.
fn ask_for_login(_: &str, mut client: TcpStream) -> Result<()> {
    let head = "WWW-Authenticate: Basic realm=\"x\"\r\nContent-Length: 0\r\nConnection: close";
    Ok(write!(client, "HTTP/1.1 401 Unauthorized\r\n{head}\r\n\r\n")?)
}

fn proxy_to(registry: SocketAddr, head: &str, mut client: TcpStream) -> Result<()> {
    let login = format!("Proxy-Authorization: Basic {}", STANDARD.encode(format!("ana:{PROXY_PASSWORD}")));
    if !head.starts_with(&format!("CONNECT {BEHIND}:443 ")) || !head.contains(&login) {
        return Ok(client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")?);
    }
    let server = TcpStream::connect(registry)?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    std::thread::scope(|scope| {
        for (mut from, mut to) in [(&client, &server), (&server, &client)] {
            scope.spawn(move || std::io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write)));
        }
    });
    Ok(())
}

fn step(host: &Host, what: &str, script: &str) -> Result<()> {
    run(host, what, &format!("{PODS}{script}"))
}

fn put(host: &Host, name: &str, text: &str) -> Result<()> {
    host.write_file(&format!("/root/registries/{name}"), text.as_bytes(), 0o600)
}

/// k3s' file is imported. The first mirror is dead, the second wants a login that is not meant for it.
fn mirrors(lab: &Lab, first: &Host, registry: &Registry) -> Result<()> {
    let dead = lab.in_net(|| Ok(TcpListener::bind((address(MACHINE), 0))?.local_addr()?))?;
    let ((stranger, asked), at, password) = (serve(lab, ask_for_login)?, registry.at, PASSWORDS[0].0);
    let file = format!(
        "mirrors:\n  shop.example:\n    endpoint: ['https://{dead}', 'http://{stranger}', 'https://{at}/v2/hub']\n\
         configs:\n  '{at}':\n    auth: {{username: robot, password: '{password}'}}\n    tls: {{ca_file: company.pem}}\n\
         \x20 shop.example:\n    auth: {{username: robot, password: '{password}'}}\n"
    );
    put(first, "registries.yaml", &file)?;
    step(
        first,
        "registries.yaml is imported",
        "containers >before; qb cluster registry import main registries.yaml --plan; qb cluster registry import main registries.yaml -y
        fails 0 'set already' qb cluster registry import main registries.yaml -y; qb cluster registry list main",
    )?;
    step(
        first,
        "pods pull from the third mirror",
        "for n in h1 h2; do pod $n $n shop.example/app:1; done; runs h1; runs h2",
    )?;
    let asked = Vec::from_iter(asked.try_iter()).join("\n");
    ensure!(
        asked.contains("/v2/app/manifests/1") && !asked.contains("Authorization"),
        "the stranger got {asked}"
    );
    Ok(())
}

fn rotation(first: &Host, registry: &Registry) -> Result<()> {
    let at = registry.at;
    fs::write(registry.dir.path().join("users"), format!("robot:{}\n", PASSWORDS[1].1))?;
    step(first, "the old password is used", &format!("containers >>before; pod old h2 {at}/hub/app:1"))?;
    until(first, "it is refused", "k -n registries describe pod old | grep '401 Unauthorized'")?;
    put(first, "password", &format!("{}\r\n", PASSWORDS[1].0))?;
    step(
        first,
        "the password rotates",
        &format!("qb cluster registry set main {at} --user robot --password-file - -y <password"),
    )?;
    step(
        first,
        "a new pull works",
        &format!("k -n registries delete pod old --now; pod new h2 {at}/hub/app:1; runs new"),
    )
}

/// By `qb apply`, which then has nothing left to do until the password changes.
fn proxy(lab: &Lab, first: &Host, registry: &Registry) -> Result<()> {
    let at = registry.at;
    let (proxy, _) = serve(lab, move |head, client| proxy_to(at, head, client))?;
    put(first, "proxy-password", PROXY_PASSWORD)?;
    let file = format!(
        "clusters:\n  main:\n    options: {{registry.proxy: 'http://{proxy}'}}\n    registries:\n\
         \x20     '{proxy}': {{user: ana, password_file: proxy-password}}\n\
         \x20     {BEHIND}: {{ca: company.pem, user: robot, password_file: password}}\n"
    );
    put(first, "site.yaml", &file)?;
    step(
        first,
        "a proxy with a login",
        &format!(
            "qb apply -f site.yaml -y; qb apply -f site.yaml --plan; pod behind h2 {BEHIND}/hub/app:1; runs behind
            qb site export >export.yaml; qb apply -f export.yaml --plan
            echo other >proxy-password; fails 2 'registry set main {proxy}' qb apply -f site.yaml --plan"
        ),
    )?;
    step(
        first,
        "no container has restarted",
        "containers >after; test -s before; test -z \"$(sort -u before | comm -23 - after)\"",
    )
}

fn later_node(first: &Host, second: &Host) -> Result<()> {
    step(first, "a node leaves", "k -n registries delete pods --all --now; qb cluster detach main h2 -y")?;
    second.shell(
        "test ! -e /etc/systemd/system/qb-containerd.service.d; test ! -e /var/lib/qb/exec/clusters/main",
    )?;
    step(
        first,
        "it joins again",
        &format!("qb cluster attach main h2 -y; pod later h2 {BEHIND}/hub/app:1; runs later"),
    )?;
    run(
        second,
        "it had its logins before its kubelet",
        "for f in containerd.toml proxy.env; do test /var/lib/qb/exec/clusters/main/config/$f -ot /var/lib/kubelet/kubeadm-flags.env; done",
    )
}

/// The passwords are in containerd's configuration and in the file that it is made from, for root alone.
const ONLY_IN_CONFIG: &str = r#"{ journalctl -o export; systemctl show qb-containerd; } >shown; fails 1 '^0$' grep -acFf secrets shown
    find /var/lib/qb/agent /var/lib/qb/exec /run/qb /etc /var/log /root/.config -xdev -type f >files 2>/dev/null || true
    xargs -d '\n' grep -slFf secrets <files | sort | xargs stat -c '%a %n' | tee /dev/stderr >found
    printf '600 /var/lib/qb/exec/clusters/main/config/%s\n' containerd.toml proxy.env registries.json | cmp - found"#;

/// Intents are base64, inside records that may be base64 again.
const IN_NO_RECORD: &str = r#"{ qb audit export; qb audit list -o json; qb cluster show main -o json; qb cluster registry list main -o json; } >seen.0
    decoded <seen.0 >seen.1; decoded <seen.1 >seen.2; cat seen.? export.yaml >shown
    cat seen.1 seen.2 | grep -aq cluster.registry.login; fails 1 '^0$' grep -acFf secrets shown"#;

fn nothing_leaks(hosts: &[Host]) -> Result<()> {
    let logins = [("robot", PASSWORDS[0].0), ("robot", PASSWORDS[1].0), ("ana", PROXY_PASSWORD)];
    let encoded = logins.map(|(user, password)| STANDARD.encode(format!("{user}:{password}")));
    let secrets = format!("{MARKER}\n{}\n", encoded.join("\n"));
    for host in hosts {
        put(host, "secrets", &secrets)?;
        step(host, "no journal or other file has a password", ONLY_IN_CONFIG)?;
    }
    step(&hosts[0], "no record or view has one", IN_NO_RECORD)
}

const REMOVE: &str = "k delete namespace registries --ignore-not-found; qb cluster set main registry.proxy- -y
    for host in $(qb cluster registry list main -o name); do qb cluster registry remove main $host -y --no-wait; done";

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let ([first, second], registry) = ([&hosts[0], &hosts[1]], Registry::start(lab)?);
    put(first, "company.pem", &registry.authority)?;
    run(first, "a namespace", &format!("{REMOVE}; k create namespace registries"))?;
    until(first, "it takes pods", "k -n registries get serviceaccount default")?;
    mirrors(lab, first, &registry)?;
    rotation(first, &registry)?;
    proxy(lab, first, &registry)?;
    // The join does not depend on the search.
    match (nothing_leaks(hosts), later_node(first, second)) {
        (Err(leak), Err(join)) => Err(join.context(format!("{leak:#}"))),
        (leak, join) => leak.and(join),
    }
}

#[test]
fn pods_pull_with_a_login_a_path_and_an_own_authority() -> Result<()> {
    on_machines("t-registries", 2, |lab, hosts| {
        let told = story(lab, hosts);
        told.and(run(&hosts[0], "all is removed", REMOVE))?;
        let gone = "cd /var/lib/qb/exec/clusters/main/config; test ! -e proxy.env; test \"$(ls registries)\" = _default
            fails 1 '^0$' grep -c registry.configs containerd.toml; rm -rf /root/registries";
        hosts.iter().try_for_each(|host| until(host, "the node has no login left", gone))
    })
}
