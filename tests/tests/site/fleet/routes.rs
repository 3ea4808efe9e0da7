//! Sends the requests of `routes.txt` to `qb serve`, in front of a site of three agents and a relay.

use std::collections::BTreeSet;
use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};
use qb_tests::small_release::{Files, VERSION, image, publish, serve};
use qb_tests::surface::root;
use serde_json::Value;

use super::{Fleet, charts, rest};

/// `send METHOD PATH BODY PATTERN` waits for an operation, and leaves the last answer in the file `answer`.
/// `field NAME` prints a part of that answer, such as `result.id`. `keep NAME VALUE` sets a variable for later rows.
const TOOLS: &str = r#". ./variables
    api() { p=$1; shift; curl -sS --oauth2-bearer "$(cat serve/token)" -o answer -w '%{http_code}' "$URL/v1/$p" "$@"; }
    field() { python3 -c 'import json, sys
it = json.load(open("answer"))
for name in sys.argv[1].split("."): it = it[int(name) if name.isdigit() else name]
print(it)' "$1"; }
    send() {
        status=$(api "$2" -X $1 --data-binary "$3")
        if grep -q '"state":"running","dry_run"' answer; then status=$(api "operations/$(field id)?wait=30s"); fi
        { cat answer; echo; } | tee -a answers >&2
        printf '%s %s' $status "$(cat answer)" | grep -q -- "^$4"
    }
    keep() { echo "$1='$2'" >>variables; }
"#;
/// A port of Kubernetes, which preflight wants free.
const KUBELET_PORT: u16 = 10_250;

/// Whether a path, perhaps with a query, fills the holes of a route's path.
fn is_of(path: &str, route: &str) -> bool {
    let path = path.split('?').next().unwrap_or_default();
    let (own, wanted) = (path.split('/'), route.trim_start_matches("/v1/").split('/'));
    own.clone().count() == wanted.clone().count()
        && own.zip(wanted).all(|(a, b)| a == b || b.starts_with('{'))
}

/// A request of the table, as method, path, body and pattern.
fn request(line: &str) -> Option<[&str; 4]> {
    let (sent, pattern) = line.trim_start_matches("until ").split_once(" => ")?;
    let mut words = sent.splitn(3, ' ');
    Some([words.next()?, words.next()?, words.next().unwrap_or_default(), pattern])
}

/// The routes of the document that no valid request reaches.
fn untested(document: &Value, table: &[&str]) -> BTreeSet<String> {
    let valid = Vec::from_iter(
        table.iter().filter_map(|line| request(line)).filter(|row| !row[3].starts_with("400")),
    );
    let mut missing = BTreeSet::new();
    for (route, item) in document["paths"].as_object().into_iter().flatten() {
        for method in item.as_object().into_iter().flat_map(|all| all.keys()).map(|it| it.to_uppercase()) {
            if !valid.iter().any(|[own, path, ..]| *own == method && is_of(path, route)) {
                missing.insert(format!("{method} {route}"));
            }
        }
    }
    missing
}

fn run(fleet: &mut Fleet, table: &[&str]) -> Result<()> {
    qb_tests::packages::stock(&fleet.relay.packages(), 2_000)?;
    fleet.relay.restart_with_settings("alert_networks = ['127.0.0.1/32']\n")?;
    let catalogue = fleet.dir.join("releases");
    std::fs::create_dir(&catalogue)?;
    let mut files = publish(&catalogue)?;
    let digest = image(&mut files, "/images.example/web", "1");
    let mirror = serve(files)?;
    let site = fleet.machines("lyon", 3)?;
    for agent in &mut site.agents {
        agent.options.push(format!("--release-mirror={mirror}"));
        agent.options.push(format!("--release-catalogue={}", catalogue.display()));
    }
    site.create()?;
    site.start()?;
    crate::waiting(site, 3)?;
    let third = site.agent("node-3")?.spec.address;

    let tools = charts::prepare(fleet)?;
    fleet.shell(&format!("{tools}helm package shop"))?;
    let chart = std::fs::read(fleet.dir.join("shop-1.0.0.tgz"))?;
    let web = serve(Files::from([
        ("/shop.tgz".to_owned(), ("application/octet-stream", chart)),
        ("/hook".to_owned(), ("text/plain", b"ok".to_vec())),
    ]))?;
    let variables = [
        format!("HOME={}", fleet.dir.display()),
        format!("HELM={}/helm", charts::PROGRAMS),
        format!("QB_MIRROR={mirror}"),
        "AWS_ACCESS_KEY_ID=AKIAINVENTED".to_owned(),
        "AWS_SECRET_ACCESS_KEY=invented-of-the-server".to_owned(),
    ];
    let hosts = format!("--allow-host={web},{mirror}").replace("http://", "");
    let (_server, url) = rest::serve_with(fleet, &variables.each_ref().map(String::as_str), &[&hosts])?;
    std::fs::write(
        fleet.dir.join("variables"),
        format!("URL={url} WEB={web} VERSION={VERSION} IMAGE=images.example/web:1@sha256:{digest}\n"),
    )?;

    let missing = untested(&fleet.qb.json(&["serve", "--openapi"])?, table);
    ensure!(missing.is_empty(), "routes.txt has no row for {missing:#?}");
    let (mut occupied, mut failures) = (Vec::new(), String::new());
    for line in table {
        let script = match (line.split_once(' '), request(line)) {
            (Some(("occupy", _)), _) => {
                occupied.push(TcpListener::bind((third, KUBELET_PORT))?);
                continue;
            }
            (Some(("free", _)), _) => {
                occupied.clear();
                continue;
            }
            (Some(("do", script)), _) => script.to_owned(),
            (_, Some([method, path, body, pattern])) => {
                let [body, pattern] = [body, pattern].map(|text| text.replace('"', "\\\""));
                format!(r#"send {method} "{path}" "{body}" "{pattern}""#)
            }
            _ => {
                line.strip_prefix("until ").with_context(|| format!("this is not a row: {line}"))?.to_owned()
            }
        };
        let script = format!("set +x; {tools}{TOOLS}{script}");
        let result = if line.starts_with("until ") { fleet.soon(&script) } else { fleet.shell(&script) };
        failures.extend(result.err().map(|error| format!("\n{line}\n{error:#}")));
    }
    ensure!(failures.is_empty(), "{failures}");
    Ok(())
}

#[test]
fn every_route_answers_a_valid_request() {
    let text = std::fs::read_to_string(root().join("tests/tests/site/fleet/routes.txt")).expect("the table");
    let table = Vec::from_iter(text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')));
    Fleet::test(230, |fleet| run(fleet, &table));
}
