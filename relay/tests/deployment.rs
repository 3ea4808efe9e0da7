//! The relay as `docs/guides/relay.md` deploys it: behind real proxies with the page's configurations, in a container, and read by
//! Prometheus' own checker. The ports are those of the page: `just test-relay` runs one test at a time in a network of its own.

#![allow(clippy::unwrap_used)]
// The helpers are those of the other tests, which use the rest of them.
#![allow(dead_code)]

#[path = "relay/agent.rs"]
mod agent;
#[path = "relay/client.rs"]
mod client;
#[path = "relay/postgres.rs"]
mod postgres;
#[path = "relay/program.rs"]
mod program;
#[path = "relay/site.rs"]
mod site;
#[path = "relay/views.rs"]
mod views;
#[path = "relay/world.rs"]
mod world;

use std::fs::File;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use http_body_util::BodyExt as _;
use qb_link::{DialConfig, OuterTls};
use qb_model::Millis;
use qb_portal::view::IntentState;
use tokio::net::TcpStream;
use tokio::process::Command;

use agent::FakeAgent;
use client::{Client, eventually, soon};
use program::{Program, write_certificate};
use site::OLGA;

const MANUAL: &str =
    concat!(include_str!("../../docs/guides/relay.md"), include_str!("../../docs/reference/relay.md"));

/// The first code block below a heading of the manual, with `localhost` and `dir` for the reader's name and files.
fn sample(heading: &str, dir: &Path) -> String {
    let (_, below) = MANUAL.split_once(&format!("# {heading}\n")).unwrap();
    let (_language, block) = below.split("```").nth(1).unwrap().split_once('\n').unwrap();
    block.replace("relay.example", "localhost").replace("/etc/ssl/relay/", &format!("{}/", dir.display()))
}

/// Starts a relay and the proxy whose command line is `command`, in a directory with the file `proxy.conf`. `complete` makes
/// that file of the manual's sample. Then uses the relay in every way that a proxy can spoil.
async fn works_behind(heading: &str, command: &str, complete: fn(&str) -> String) {
    let mut relay = Program::new();
    let dir = relay.path("proxy");
    std::fs::create_dir(&dir).unwrap();
    let certificate = write_certificate(&dir, 2_000);
    let both = ["tls.crt", "tls.key"].map(|name| std::fs::read(dir.join(name)).unwrap()).concat();
    std::fs::write(dir.join("tls.pem"), both).unwrap();
    let options = sample("Behind a proxy", &dir);
    let own =
        format!("state = {:?}\npackages = {:?}\nsignup = \"open\"\n", relay.state, relay.path("packages"));
    std::fs::write(relay.path("relay.toml"), own + &options).unwrap();
    relay.url = "https://localhost".to_owned();
    // A client that lies about its address.
    let client = Client::stranger_as("127.0.0.1:443", "localhost").with("x-forwarded-for", "192.0.2.66");
    relay.stranger = client.trusting(&certificate);
    assert!(!relay.ok("check").await.contains("warning"));
    relay.start().await;

    std::fs::write(dir.join("proxy.conf"), complete(&sample(heading, &dir))).unwrap();
    let mut words = command.split(' ');
    let mut command = Command::new(words.next().unwrap());
    command.args(words).current_dir(&dir).env("HOME", &dir).stdin(Stdio::null()).kill_on_drop(true);
    let mut proxy = command.env_remove("XDG_CONFIG_HOME").env_remove("XDG_DATA_HOME").spawn().unwrap();
    eventually("the proxy listens", || async { TcpStream::connect("127.0.0.1:443").await.ok() }).await;
    let ready = || async { relay.stranger.get("/readyz").await.status.is_success().then_some(()) };
    eventually("the proxy finds the relay", ready).await;

    let plant = relay.site(1, "plant", "acme").await;
    let outer = OuterTls::from_pem(certificate.pem().as_bytes());
    let dial = DialConfig { url: relay.url.clone(), proxy: None, outer };
    let agent = FakeAgent::dialling(&plant, (101, 1), dial, relay.key, true).up().await;
    let olga = relay.log_in(1, OLGA).await;
    assert_eq!(relay.json("session list").await[0]["address"], "127.0.0.1", "the lie is not believed");
    let done = olga.submit("plant", plant.sign("olga", plant.label("r1"), OLGA), "50s").await;
    assert_eq!(done.state, IntentState::Done);

    let mut events = olga.events("plant").await.unwrap();
    assert!(agent.link.event(Millis(1), "node", "host-101", "a small event"));
    let arrived = async {
        let mut text = String::new();
        while !text.contains("a small event") {
            text += str::from_utf8(events.frame().await.unwrap().unwrap().data_ref().unwrap()).unwrap();
        }
    };
    soon("the event is not held back", arrived).await;
    olga.tunnel("plant").await.unwrap();

    // The relay reads the whole body before it finds that it is no registration.
    let large = relay.stranger.post("/v1/register", vec![b' '; 4 << 20]).await;
    assert_eq!(large.code(), "bad_field");
    relay.logged(&large.header("x-request-id")).await;
    proxy.kill().await.unwrap();
}

#[tokio::test]
async fn nginx() {
    let command = "nginx -p . -c proxy.conf -e stderr";
    works_behind("nginx", command, |sample| {
        let paths =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|of| format!("{of}_temp_path {of};"));
        let head = "daemon off; master_process off; pid nginx.pid; events {}";
        format!("{head}\nhttp {{\naccess_log off; {}\n{sample}}}\n", paths.join(" "))
    })
    .await;
}

#[tokio::test]
async fn haproxy() {
    works_behind("HAProxy", "haproxy -db -f proxy.conf", |sample| {
        format!("global\n    maxconn 100\n{sample}")
    })
    .await;
}

#[tokio::test]
async fn caddy() {
    let command = "caddy run --adapter caddyfile --config proxy.conf";
    works_behind("Caddy", command, |sample| format!("{{\n\tadmin off\n\tskip_install_trust\n}}\n{sample}"))
        .await;
}

#[tokio::test]
async fn promtool_accepts_the_metrics_and_the_rules_of_the_manual() {
    let mut relay = Program::new();
    let certificate = write_certificate(&relay.path(""), 2_000);
    let (chain, key) = (relay.path("tls.crt"), relay.path("tls.key"));
    relay.configure(&format!("tls_certificate = {chain:?}\ntls_key = {key:?}"));
    relay.start().await;
    relay.stranger.clone().trusting(&certificate).get("/v1/sites/plant").await;
    let (metrics, rules) = (relay.scrape().await, sample("Alert rules", Path::new("")));
    let words = MANUAL.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    for name in words.filter(|word| word.starts_with("qb_relay_")) {
        assert!(metrics.contains(&format!("# TYPE {name} ")), "the manual names {name}");
    }
    for name in metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()) {
        assert!(MANUAL.contains(name), "the manual lacks {name}");
    }
    std::fs::write(relay.path("metrics"), metrics).unwrap();
    std::fs::write(relay.path("rules"), rules).unwrap();
    for args in [&["check", "metrics"][..], &["check", "rules", "rules"]] {
        let mut promtool = Command::new("promtool");
        promtool.args(args).current_dir(relay.path("")).stdin(File::open(relay.path("metrics")).unwrap());
        assert!(promtool.status().await.unwrap().success(), "{args:?}");
    }
}

/// Runs a script in a directory, with a `podman` that keeps its images and containers there, and returns what it printed.
async fn with_podman(dir: &Path, script: &str) -> String {
    let podman = "podman() { command podman --root \"$PWD/images\" --runroot \"$PWD/run\" --tmpdir \"$PWD/tmp\" \
        --network-config-dir \"$PWD/networks\" --runtime runc --storage-driver vfs --cgroup-manager cgroupfs --events-backend none \"$@\"; }";
    let mut shell = Command::new("sh");
    shell.arg("-euc").arg(format!("{podman}\n{script}")).current_dir(dir);
    shell.env("PROGRAM", env!("CARGO_BIN_EXE_qb-relay")).env("RELAY", env!("CARGO_MANIFEST_DIR"));
    let output = shell.stderr(Stdio::inherit()).output().await.unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Makes a base image of this machine's own shell and libraries, and the relay's image on it.
const BUILD: &str = r#"
    mkdir -p base package/usr/bin package/usr/share/qb-relay/packages
    for program in /bin/sh /usr/bin/install; do cp -L --parents "$program" base; done
    for library in $(ldd /bin/sh /usr/bin/install "$PROGRAM" | grep -o '/[^ ]*\.so[^ ]*'); do
        cp -L --parents "$library" base
    done
    tar -C base -cf base.tar .
    podman import --quiet --change ENV=PATH=/usr/bin:/bin base.tar localhost/base
    cp "$PROGRAM" package/usr/bin/qb-relay
    podman build --quiet --pull=never --isolation chroot --network host --build-arg BASE=localhost/base \
        -t localhost/qb-relay -f "$RELAY/../packaging/relay.Containerfile" package
"#;

#[tokio::test]
async fn the_image_serves_without_root_and_keeps_its_sites_in_a_volume() {
    let mut relay = Program::new();
    let (dir, etc) = (relay.path(""), relay.path("etc"));
    with_podman(&dir, BUILD).await;
    std::fs::create_dir(&etc).unwrap();
    let certificate = write_certificate(&etc, 2_000);
    std::fs::write(etc.join("relay.toml"), sample("In a container", &dir) + "signup = \"open\"").unwrap();
    for name in ["", "relay.toml", "tls.crt", "tls.key"] {
        std::fs::set_permissions(etc.join(name), std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    relay.url = "https://localhost".to_owned();
    relay.stranger = Client::stranger_as("127.0.0.1:8443", "localhost").trusting(&certificate);
    // The timeout ends the container if the test fails before it does so itself.
    let run = "podman run -d --name relay --timeout 120 --pull never --network host --read-only \
        --cap-drop all --ulimit nofile=1024 --ulimit nproc=1024 --log-driver k8s-file \
        -v ./etc:/etc/qb:ro -v state:/var/lib/qb-relay localhost/qb-relay";
    for sites in [0, 1] {
        with_podman(&dir, run).await;
        eventually("the relay listens", || async { TcpStream::connect("127.0.0.1:8443").await.ok() }).await;
        let status = with_podman(&dir, "podman exec relay qb-relay status --output json").await;
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        assert_eq!(status["sites"], sites);
        relay.key = status["key"].as_str().unwrap().parse().unwrap();
        if sites == 0 {
            relay.site(1, "plant", "acme").await;
        }
        assert_eq!(relay.log_in(1, OLGA).await.get("/v1/sites/plant").await.status, 200);
        let stop = "podman stop relay >&2; podman inspect -f '{{.Config.User}} {{.State.ExitCode}}' relay; podman rm relay >&2";
        assert_eq!(with_podman(&dir, stop).await.trim(), "65532:65532 0");
    }
}

#[tokio::test]
async fn a_certificate_comes_from_pebble_and_is_kept_over_a_restart() {
    use rustls::pki_types::pem::PemObject as _;

    let mut relay = Program::new();
    let own = write_certificate(&relay.path(""), 2_000);
    let config = serde_json::json!({ "pebble": {
        "listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
        "certificate": "tls.crt", "privateKey": "tls.key", "httpPort": 80, "tlsPort": 443,
    } });
    std::fs::write(relay.path("pebble.json"), config.to_string()).unwrap();
    let mut pebble = Command::new("pebble");
    pebble
        .args(["-config", "pebble.json"])
        .current_dir(relay.path(""))
        .stdout(Stdio::null())
        .kill_on_drop(true);
    let mut pebble = pebble.env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_WFE_NONCEREJECT", "0").spawn().unwrap();
    for address in ["127.0.0.1:14000", "127.0.0.1:15000"] {
        eventually("the authority listens", || async { TcpStream::connect(address).await.ok() }).await;
    }
    let root = Client::stranger_as("127.0.0.1:15000", "localhost").trusting(&own).get("/roots/0").await.body;
    let root = rustls::pki_types::CertificateDer::from_pem_slice(&root).unwrap();

    let acme =
        format!("[acme]\ndirectory = \"https://localhost:14000/dir\"\nca = {:?}", relay.path("tls.crt"));
    (relay.url, relay.listen) = ("https://localhost".to_owned(), "127.0.0.1:444".to_owned());
    relay.configure(&acme);
    assert!(relay.ok("check").await.contains("certificate: none yet"));
    relay.start().await;
    relay.logged("must be reachable on port 443").await;
    assert!(relay.ok("status").await.contains("warning: cannot get a certificate for localhost by ACME"));
    relay.kill().await;

    relay.listen = "127.0.0.1:443".to_owned();
    relay.configure(&acme);
    relay.start().await;
    relay.logged("got a certificate").await;
    let client = Client::stranger_as(&relay.listen, "localhost").with_root(root);
    assert_eq!(client.get("/readyz").await.status, 200);
    pebble.kill().await.unwrap();
    relay.kill().await;
    relay.start().await;
    assert_eq!(client.get("/readyz").await.status, 200);
    assert!(!relay.log().contains("ACME"));
}

/// Schemathesis makes requests from the relay's OpenAPI document, and holds the answers against it.
#[tokio::test(flavor = "multi_thread")]
async fn the_api_is_what_its_document_says_for_each_role() {
    use qb_model::action::{Action, KeyClass, NewKey, Role};

    let relay = Program::with("signup = \"open\"").await;
    let plant = relay.site(1, "plant", "acme").await;
    let keys = vec![NewKey { key: site::public(1, 3), class: KeyClass::Cli, expires_ms: None }];
    plant.must(Action::AdminAdd {
        admin: "otto".parse().unwrap(),
        name: "Otto".into(),
        role: Role::Operator,
        keys,
    });
    assert_eq!(relay.register(&plant, "acme").await.status, 201);
    let _agent = relay.connect(&plant).await;
    for number in [None, Some(site::VERA), Some(3), Some(OLGA)] {
        let mut settings =
            "[parameters]\n\"path.site\" = \"plant\"\n\"path.org\" = \"acme\"\n\"query.wait\" = \"0s\"\n"
                .to_owned();
        let mut client = relay.stranger.clone();
        if let Some(number) = number {
            client = relay.log_in(1, number).await;
            settings = format!("headers = {{ Authorization = \"Bearer {}\" }}\n{settings}", client.token());
        }
        std::fs::write(relay.path("schemathesis.toml"), settings).unwrap();
        let mut command =
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../target/venv/bin/schemathesis"));
        command.args([
            "run",
            &format!("{}/v1/openapi.json", relay.url),
            "--seed=1",
            "--max-examples=10",
            "--phases=coverage,fuzzing",
        ]);
        // One stream never ends, and the other operations would end the session.
        command.args([
            "--exclude-operation-id=events",
            "--exclude-operation-id=logout",
            "--exclude-operation-id=end_session",
            "--suppress-health-check=all",
        ]);
        command.arg("--checks=status_code_conformance,content_type_conformance,response_schema_conformance,ignored_auth");
        assert!(command.current_dir(relay.path("")).status().await.unwrap().success(), "key {number:?}");
        assert_eq!(
            client.get("/v1/sites/plant").await.status.is_success(),
            number.is_some(),
            "the session lasted"
        );
    }
    let failed = relay
        .scrape()
        .await
        .lines()
        .filter(|line| line.contains("code=\"500\""))
        .map(str::to_owned)
        .collect::<Vec<_>>();
    assert!(failed.is_empty(), "{failed:?}");
}
