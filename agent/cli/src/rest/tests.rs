use std::collections::BTreeSet;

use serde_json::json;

use super::endpoint::{Call, Field, Form};
use super::operations::State;
use super::*;
use crate::cmd::help;

fn endpoints() -> Vec<Endpoint> {
    endpoint::all(help::command()).unwrap()
}

fn pairs(text: &str) -> Pairs {
    text.split('&')
        .filter_map(|pair| pair.split_once('='))
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .collect()
}

#[test]
fn a_request_becomes_a_command_line_or_an_error_that_names_its_field() {
    let (all, shop) = (endpoints(), "site=lyon&cluster=shop");
    let (registry, addon) = ("site=lyon&cluster=shop&host=a.example", "site=lyon&cluster=shop&addon=web");
    let cases = [
        (
            "addAdmin",
            "site=lyon",
            "",
            json!({"id": "a", "role": "viewer", "public_key": "Cargo.toml"}),
            Err("must be a public key"),
        ),
        ("getIntent", "site=lyon&intent=./src", "", json!({}), Err("must be an id")),
        ("detachNodes", shop, "", json!({"nodes": ["a"]}), Ok("--site=lyon --confirm= -- shop a")),
        (
            "createCluster",
            "site=lyon",
            "",
            json!({"name": "shop", "pods": null}),
            Ok("--site=lyon --driver=kubeadm -- shop"),
        ),
        ("attachNodes", shop, "", json!({"count": 3, "queue": false}), Ok("--site=lyon --count=3 -- shop")),
        ("attachNodes", shop, "", json!({"nodes": ["--key=x", "b"]}), Ok("--site=lyon -- shop --key=x b")),
        ("setOptions", shop, "", json!({"options": {"a": "1", "b": null}}), Ok("--site=lyon -- shop a=1 b-")),
        ("deleteCluster", shop, "confirm=shop", json!({}), Ok("--site=lyon --confirm=shop -- shop")),
        (
            "drainNodes",
            "site=lyon",
            "",
            json!({"all": true, "force": false}),
            Ok("--site=lyon --all --force=false -- "),
        ),
        ("pauseOrder", "fleet=acme&order=7", "", json!({}), Ok("--fleet=acme -- 7")),
        ("setFleetSchedule", "fleet=acme", "", json!({"every": "1h"}), Err(r#""sites" or "all_sites" must"#)),
        ("setFleetSchedule", "fleet=acme", "", json!({"sites": "a=b", "all_sites": true}), Err("not both")),
        ("deleteCluster", shop, "", json!({}), Err(r#""confirm" is missing"#)),
        ("deleteCluster", shop, "", json!({"confirm": "shop"}), Err(r#""confirm" belongs in the query"#)),
        ("deleteCluster", shop, "confirm=shop&dryrun=true", json!({}), Err(r#""dryrun" is unknown"#)),
        ("attachNodes", shop, "count=3", json!({}), Err(r#""count" belongs in the body"#)),
        ("attachNodes", shop, "", json!({"cuont": 3}), Err("did you mean count")),
        ("attachNodes", shop, "", json!({"count": 3, "site": "nice"}), Err(r#""site" is unknown"#)),
        ("attachNodes", shop, "", json!({"count": "3"}), Err(r#""count" must be a whole number"#)),
        ("attachNodes", shop, "", json!({"count": 0}), Err("for 'count'")),
        ("attachNodes", shop, "", json!({}), Err("not provided: nodes")),
        ("attachNodes", shop, "", json!({"nodes": ["-"]}), Err(r#""nodes" cannot be a hyphen"#)),
        ("upgradeCluster", shop, "", json!({"version": 1.30}), Err(r#""version" must hold text"#)),
        (
            "upgradeCluster",
            shop,
            "",
            json!({"version": "1.30", "bundle": "/etc/x"}),
            Err(r#""bundle" must be an id"#),
        ),
        (
            "upgradeCluster",
            shop,
            "",
            json!({"version": "1.30", "cacert": "x"}),
            Err(r#""cacert" is unknown"#),
        ),
        ("setOptions", shop, "", json!({"options": {"a=b": "1"}}), Err(r#""options" cannot have the name"#)),
        (
            "setRegistry",
            registry,
            "",
            json!({"user": "me", "password": "invented", "ca": "Cargo.toml"}),
            Ok("--site=lyon --ca=ca --user=me --password-file=password -- shop a.example"),
        ),
        ("setRegistry", registry, "", json!({"password_env": "HOME"}), Err(r#""password_env" is unknown"#)),
        ("setRegistry", registry, "", json!({"password": "invented"}), Err("not provided: user")),
        (
            "setRegistry",
            registry,
            "",
            json!({"mirror": ["me:invented@b.example"]}),
            Err("must not contain a login"),
        ),
        (
            "setTarget",
            "site=lyon&target=far",
            "",
            json!({"address": "sftp://qb@a.example/srv", "secret": "invented"}),
            Ok("--site=lyon --secret-file=secret -- far sftp://qb@a.example/srv"),
        ),
        (
            "setAddon",
            addon,
            "",
            json!({"chart": "web", "repo": "https://a.example", "values": {"password": "invented"}}),
            Ok("--site=lyon --chart=web --repo=https://a.example --values=values -- shop web"),
        ),
        ("setAddon", addon, "", json!({"chart": "../web"}), Err(r#""chart" must be a URL"#)),
        ("setAddon", addon, "", json!({"chart": "/web", "repo": "https://a.example"}), Err("must be a name")),
        (
            "setAddon",
            addon,
            "",
            json!({"chart": "web", "repo": "file:///charts"}),
            Err(r#""repo" must be a URL"#),
        ),
        ("setAddon", addon, "", json!({"chart": "https://a.example/a?invented"}), Err("or a query")),
        (
            "applyFile",
            "site=lyon",
            "expect=1",
            json!({"file": "{}"}),
            Ok("--site=lyon --file=body --expect=1 -- "),
        ),
        (
            "applyFile",
            "site=lyon",
            "file=a.yaml",
            json!({"file": "{}"}),
            Err(r#""file" belongs in the body"#),
        ),
    ];
    for (id, path, query, body, expected) in cases {
        let endpoint = all.iter().find(|one| one.route.id == id).unwrap();
        match (endpoint.call(&pairs(path), &pairs(query), body.as_object().unwrap().clone()), expected) {
            (Ok(call), Ok(line)) => {
                assert_eq!(format!("{} -- {}", call.flags.join(" "), call.objects.join(" ")), line);
            }
            (Err(problem), Err(words)) => {
                assert!(problem.detail.contains(words), "{body}: {}", problem.detail);
                assert!(!problem.detail.contains("invented"), "{}", problem.detail);
            }
            (found, _) => panic!("{id} {body}: {:?}", found.map(|call| call.flags)),
        }
    }
}

#[test]
fn no_field_names_a_file_a_variable_or_an_unchecked_server() {
    let is_checked = |field: &&Field| {
        matches!(field.form, Form::Id | Form::Content | Form::Values | Form::Body)
            || sources::ADDRESSES.contains(&field.name.as_str())
            || field.name == "mirrors_only"
    };
    for endpoint in endpoints() {
        for field in endpoint.fields.iter().filter(|field| !is_checked(field)) {
            let spelled = field.arg.to_string();
            let is_local =
                ["FILE", "DIR", "URL", "CHART", "-env", "mirror"].iter().any(|word| spelled.contains(word));
            assert!(!is_local, "{}: {spelled}", endpoint.route.id);
        }
    }
}

#[test]
fn a_file_for_apply_names_nothing_on_the_server() {
    let addon = |fields: &str| format!("clusters: {{a: {{addons: {{b: {{{fields}}}}}}}}}");
    let registry = |fields: &str| format!("clusters: {{a: {{registries: {{b: {{{fields}}}}}}}}}");
    let target = |fields: &str| format!("backups: {{targets: {{a: {{address: /mnt, {fields}}}}}}}");
    let channel = |fields: &str| format!("alerts: {{channels: {{a: {{kind: mail, {fields}}}}}}}");
    for good in [
        addon("manifest: '--- {}'"),
        addon("chart: 'oci://a.example/b', values: {file: x, args: [--debug]}"),
        addon("version: 1.30, options: {limit: '-1'}"),
        registry("mirrors: [a.example], ca: '-----BEGIN CERTIFICATE-----'"),
        target(r#"lock-days: 3, trust: "a\nb""#),
        channel("to: a@b.example"),
        "site: lyon\nnodes:\n---\npolicy: {owners_needed: 1}\nnodes: {a: {labels: {b: null}}}".to_owned(),
    ] {
        assert_eq!(site_file::check(&good).map_err(|problem| problem.detail), Ok(()), "{good}");
    }
    for (bad, words) in [
        (addon("file: invented"), "clusters.a.addons.b.file"),
        (addon("files: [invented]"), "b.files"),
        (addon("kustomize: invented"), "b.kustomize"),
        (addon("chart: 'oci://a/b', values_files: [invented]"), "b.values_files"),
        (addon("chart: invented"), "b.chart"),
        (addon("chart: 7"), "b.chart"),
        (addon("<<: {file: invented}"), "is unknown"),
        (addon("options: {--catalogue: invented}"), "hyphen"),
        (registry("ca: invented"), "b.ca"),
        (registry("password_env: invented"), "b.password_env"),
        (registry("client_key: invented"), "b.client_key"),
        (target("secret-file: invented"), "a.secret-file"),
        (target("trust: invented"), "a.trust"),
        (channel("secret_env: invented"), "a.secret_env"),
        (channel("url: 'smtp://me:invented@a.example'"), "login"),
        ("clusters: {--key: {}}".to_owned(), "hyphen"),
        ("clusters: {a: {nodes: [--key=invented]}}".to_owned(), "hyphen"),
        ("site: a\n---\ntemplate: invented".to_owned(), "template"),
        ("site: a\nnodes: 'invented".to_owned(), "not valid YAML"),
        ("# invented".to_owned(), "describes no site"),
    ] {
        let detail = site_file::check(&bad).expect_err(&bad).detail;
        assert!(detail.contains(words) && !detail.contains("invented"), "{bad}: {detail}");
    }
}

#[test]
fn the_manual_lists_every_route_with_its_fields() {
    let (all, path) = (endpoints(), concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/rest.md"));
    assert_eq!(BTreeSet::from_iter(all.iter().map(|one| one.route.id)).len(), all.len());
    let head = "| route | command | fields |\n|---|---|---|\n";
    let row = |Endpoint { route, fields, .. }: &Endpoint| {
        let fields = fields
            .iter()
            .filter(|field| !field.is_in_path && field.name != "expect" && field.form != Form::Body);
        let fields =
            fields.map(|field| format!("`{}`{}", field.name, if field.is_required { "*" } else { "" }));
        let (method, fields) = (route.method.to_uppercase(), Vec::from_iter(fields).join(", "));
        format!("| `{method} {}` | `qb {}` | {fields} |\n", route.path, route.command)
    };
    let stored = std::fs::read_to_string(path).unwrap();
    let fresh =
        format!("{}{head}{}", stored.split_once(head).unwrap().0, String::from_iter(all.iter().map(row)));
    if std::env::var_os("QB_BLESS").is_some() {
        std::fs::write(path, &fresh).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == fresh,
        "docs/reference/rest.md is not current: just generate"
    );
}

/// A shell script stands in for `qb`, and ignores the further arguments.
#[cfg(unix)]
fn script(folder: &tempfile::TempDir, text: &str) -> (Program, (&'static Route, Call)) {
    let call = Call { command: vec!["-c".to_owned(), text.to_owned()], ..Call::default() };
    let route = routes::ROUTES.iter().find(|route| route.id == "attachNodes").unwrap();
    let scratch = folder.path().join("requests");
    (Program { path: "sh".into(), flags: Vec::new(), scratch, hosts: Vec::new() }, (route, call))
}

#[cfg(unix)]
#[tokio::test]
async fn an_operation_says_how_its_command_ended() {
    let folder = tempfile::tempdir().unwrap();
    let operations = Arc::new(Operations::open(folder.path().to_owned()).unwrap());
    let error = r#"echo note >&2; echo '{"detail":"Why.","remedy":null}' >&2"#;
    let of_site = r#"echo '{"type":"login","status":401,"title":"No","detail":"Why.","remedy":null}' >&2"#;
    for (text, state, status) in [
        ("echo 1; echo 2".to_owned(), State::Succeeded, None),
        (format!("{error}; exit 3"), State::Failed, Some(422)),
        (format!("{error}; exit 4"), State::Unknown, Some(503)),
        (format!("{of_site}; exit 3"), State::Failed, Some(403)),
        (format!("{}; exit 1", of_site.replace("401", "200")), State::Failed, Some(422)),
        (format!("{error}; exit 7"), State::Pending, Some(202)),
        ("exit 6".to_owned(), State::Pending, Some(202)),
        ("exit 101".to_owned(), State::Unknown, Some(500)),
        ("kill -9 $$".to_owned(), State::Unknown, Some(500)),
    ] {
        let (program, call) = script(&folder, &text);
        let id = operations.start(&program, call, None, false).unwrap();
        let operation = operations.get(&id, MAX_WAIT).await.unwrap();
        assert_eq!((operation.state, operation.error.map(|error| error.status)), (state, status), "{text}");
        assert_eq!(operation.result, (state == State::Succeeded).then(|| json!(2)), "{text}");
    }
    // Preflight alone signs nothing, so its errors are a failure.
    let (program, (route, call)) = script(&folder, "exit 6");
    let id = operations.start(&program, (&Route { kind: Kind::Task, ..*route }, call), None, false).unwrap();
    assert_eq!(operations.get(&id, MAX_WAIT).await.unwrap().state, State::Failed);
    assert_eq!(operations.get("../lock", Duration::ZERO).await.unwrap_err().status, 404);
}

#[cfg(unix)]
#[test]
fn a_key_runs_once_even_if_the_server_stopped_meanwhile_until_it_expires() {
    let folder = tempfile::tempdir().unwrap();
    let (program, call) = script(&folder, "echo 1");
    // Each run is one life of a server. A runtime that ends drops its operations.
    let run = |call: (&Route, Call), wait: Option<Duration>| {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let operations = Arc::new(Operations::open(folder.path().to_owned()).unwrap());
            assert!(Operations::open(folder.path().to_owned()).is_err());
            let id = operations.start(&program, call, Some(b"key"), false).map_err(|error| error.code)?;
            match wait {
                Some(wait) => Ok::<_, String>(Some(operations.get(&id, wait).await.unwrap().state)),
                None => Ok(None),
            }
        })
    };
    assert_eq!(run(call.clone(), None), Ok(None));
    assert_eq!(run(call.clone(), Some(MAX_WAIT)), Ok(Some(State::Unknown)));
    assert_eq!(run(script(&folder, "echo 2").1, None), Err("idempotency_key".to_owned()));
    for entry in std::fs::read_dir(folder.path()).unwrap() {
        std::fs::File::open(entry.unwrap().path()).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    assert_eq!(run(call, Some(MAX_WAIT)), Ok(Some(State::Succeeded)));
}
