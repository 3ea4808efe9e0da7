//! What the page may ask `qb portal` to do besides signing an intent.

use std::time::{Duration, Instant, SystemTime};

use axum::body::Body;
use axum::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::Web;
use crate::door::Lab;

const TASK: &str = "/v1/portal/task";

fn get(web: &Web, path: &str) -> Value {
    serde_json::from_str(&web.ask(Method::GET, path, "").1).unwrap()
}

/// Runs a task to its end, and returns `done` or its error.
fn outcome(web: &Web, task: &Value) -> String {
    let (status, text) = web.ask(Method::POST, TASK, task.to_string());
    assert_eq!(status, StatusCode::OK, "{text}");
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let record = get(web, TASK)[0].take();
        if record["state"] != "running" {
            return record["problem"]["detail"].as_str().or(record["state"].as_str()).unwrap().to_owned();
        }
        assert!(Instant::now() < deadline, "{record}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn nice() -> Value {
    json!({"create-site": {"name": "nice", "admin": "ada", "person": "Ada\nx", "key": "lyon", "seeds": ["127.179.9.1"]}})
}

fn config(web: &Web) -> String {
    std::fs::read_to_string(web.lab.folder.path().join("config/config.toml")).unwrap()
}

#[test]
fn a_site_is_created_once_and_joins_the_running_portal() {
    let (web, mut task) = (Web::new(true), nice());
    task["create-site"]["person"] = "Ada".into();
    assert_eq!(outcome(&web, &task), "done");
    assert!(config(&web).contains("https://127.179.9.1:8443"));
    assert_eq!(get(&web, "/v1/portal?sites")["sites"].as_array().unwrap().len(), 2);
    assert!(outcome(&web, &task).contains("of this name already"));
    assert_eq!(web.asked.lock().unwrap().len(), 1);
}

#[test]
fn nothing_happens_without_consent() {
    let web = Web::of(Lab::new(2), false, &["--no-input"]);
    let before = config(&web);
    assert!(outcome(&web, &nice()).contains("You declined"));
    let asked = web.asked.lock().unwrap().concat();
    assert!(["ada (Ada", "lyon", "127.179.9.1", "site nice"].iter().all(|it| asked.contains(it)), "{asked}");
    assert!(!asked.contains("\nx"), "{asked}");
    let authorize = json!({"authorize": {"site": web.site(), "nodes": [crate::made::waiting_node(1).id]}});
    assert!(outcome(&web, &authorize).contains("no terminal"));
    assert_eq!(config(&web), before);
    let pinned = Web::of(Lab::new(2), true, &["--site", "lyon"]);
    assert!(outcome(&pinned, &nice()).contains("started for one site"));
}

#[test]
fn a_request_needs_the_token_and_names_no_flag_or_file() {
    let (web, digest) = (Web::new(true), "A".repeat(43));
    for path in [TASK, "/v1/portal/query"] {
        let request = web.request(Method::POST, path).header("content-type", "application/json");
        assert_eq!(
            web.call(request.body(Body::from(nice().to_string())).unwrap()).0,
            StatusCode::UNAUTHORIZED
        );
    }
    let rollout = |change: Value| {
        json!({"start-rollout": {"fleet": digest, "expect": digest, "rollout": {
            "change": change, "sites": null, "waves": "1", "canaries": [], "soak": "1m",
            "health_timeout": "1m", "max_failures": 0, "ignore_windows": false,
        }}})
    };
    let valid = rollout(json!({"option": {"cluster": "shop", "name": "kubelet.maxPods", "value": "50"}}));
    let (mut without_sites, mut with_file) = (valid.clone(), nice());
    without_sites["start-rollout"]["rollout"].as_object_mut().unwrap().remove("sites");
    with_file["create-site"]["enroll"] = "nice.json".into();
    for task in [
        without_sites,
        with_file,
        rollout(json!({"agents": {"bundle": "./agent.qbb"}})),
        rollout(json!({"option": {"cluster": "shop", "name": "--confirm", "value": "shop"}})),
        json!({"create-cluster": {"site": web.site(), "cluster": {"name": "-y", "driver": "rehearsal"}}}),
        json!({"authorize": {"site": web.site(), "nodes": ["--waiting"]}}),
        json!(["site", "forget", "lyon"]),
    ] {
        assert_eq!(web.ask(Method::POST, TASK, task.to_string()).0, StatusCode::BAD_REQUEST, "{task}");
    }
    assert_eq!(get(&web, TASK), json!([]));
    assert_eq!(web.ask(Method::POST, TASK, valid.to_string()).0, StatusCode::OK);
}

fn upload(web: &Web, kind: &str, bytes: &'static str) -> (StatusCode, String) {
    let request = web.request(Method::POST, "/v1/portal/file").header("authorization", web.bearer());
    web.call(request.header("content-type", kind).body(Body::from(bytes)).unwrap())
}

#[test]
fn uploads_are_bounded_cannot_be_read_back_and_are_deleted() {
    let web = Web::new(true);
    let stored = || std::fs::read_dir(web.lab.folder.path().join("config/cache/portal")).unwrap().count();
    assert_eq!(upload(&web, "text/plain", "x").0, StatusCode::UNSUPPORTED_MEDIA_TYPE);
    for id in 1..=5 {
        assert_eq!(upload(&web, "application/octet-stream", "no backup").1, json!({"id": id}).to_string());
    }
    assert_eq!(stored(), 4);
    assert!(web.ask(Method::GET, "/v1/portal/file/5", "").1.contains("no longer has that file"));
    let restore =
        |file: Value| json!({"plan": {"restore": {"site": web.site(), "file": file, "force": false}}});
    assert!(outcome(&web, &restore(1.into())).contains("no longer has that file"));
    assert!(outcome(&web, &restore(5.into())).contains("backup"));
    assert_eq!(
        web.ask(Method::POST, TASK, restore("lyon.backup".into()).to_string()).0,
        StatusCode::BAD_REQUEST
    );
    web.portal.delete_files();
    assert_eq!(stored(), 0);
}

#[test]
fn a_new_portal_deletes_uploads_that_were_left_a_day_ago() {
    let lab = Lab::new(2);
    let folder = lab.folder.path().join("config/cache/portal");
    std::fs::create_dir_all(&folder).unwrap();
    let files = [("portal/file-old", 25), ("portal/file-young", 23), ("other", 25)].map(|(name, hours)| {
        let path = folder.with_file_name(name);
        let written = SystemTime::now() - Duration::from_secs(hours * 3_600);
        std::fs::File::create(&path).unwrap().set_modified(written).unwrap();
        path
    });
    let _web = Web::of(lab, true, &[]);
    assert_eq!(files.map(|path| path.exists()), [false, true, true]);
}

#[test]
fn a_fleet_is_not_set_up_without_consent() {
    let web = Web::of(Lab::new(2), false, &["--yes"]);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let (url, id) = (format!("http://localhost:{}", listener.local_addr().unwrap().port()), "A".repeat(43));
    for fleet in
        [json!({"add": {"id": id}}), json!({"create": {"name": "all", "org": "acme", "admin": "ada"}})]
    {
        let task = json!({"new-fleet": {"relay": {"url": url, "key": crate::made::waiting_node(1).id}, "fleet": fleet}});
        assert!(outcome(&web, &task).contains("You declined"));
        assert!(web.asked.lock().unwrap().pop().unwrap().contains(&url));
    }
    assert!(listener.accept().is_err());
}

#[test]
fn a_plan_contacts_no_unknown_address_without_consent() {
    let web = Web::of(Lab::new(2), false, &["--no-input"]);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let (address, site) = (listener.local_addr().unwrap(), web.site());
    let recover = |door: String| json!({"plan": {"recover": {"site": site, "door": door, "force": false}}});
    assert!(outcome(&web, &recover(format!("https://{address}"))).contains("You declined"));
    assert!(web.asked.lock().unwrap().concat().contains(&address.to_string()));
    let socket = web.lab.folder.path().join("other.sock");
    for door in [format!("unix:{}", socket.display()), format!("relay:http://{address}")] {
        assert!(outcome(&web, &recover(door)).contains("does not know that door"));
    }
    let register =
        json!({"register-relay": {"site": site, "url": format!("http://{address}"), "org": "acme"}});
    assert!(outcome(&web, &json!({"plan": register})).contains("trusts no relay"));
    assert!(outcome(&web, &json!({"run": register})).contains("no terminal"));
    assert!(listener.accept().is_err());
}

#[test]
fn an_add_on_is_planned_and_is_not_downloaded_without_consent() {
    let lab = Lab::new(2);
    lab.ok("node authorize --waiting --yes");
    let (web, all) =
        (Web::of(lab, false, &["--no-input"]), qb_cli::cmd::bundle::addon::catalogue(None).unwrap());
    let sent = web.lab.sent();
    let get_addon = |name: &str, version: &str| json!({"get-addon": {"site": web.site(), "name": name, "version": version, "allow_unverified_images": false}});
    let version = all[&"traefik".parse::<qb_model::Name>().unwrap()].set.releases[0].version.to_string();
    let mut wanted = get_addon("traefik", &version);
    assert_eq!(outcome(&web, &json!({"plan": wanted})), "done");
    assert_eq!(
        get(&web, TASK)[0]["result"]["document"]["sentence"],
        format!(
            "accept bundles of publisher lyon-publisher, download add-on traefik {version} for amd64 on this computer, \
             sign its bundle with key lyon-publisher, and store it at the site"
        )
    );
    assert!(outcome(&web, &json!({"run": wanted})).contains("no terminal"));
    assert!(outcome(&web, &json!({"plan": get_addon("trafik", &version)})).contains("Did you mean traefik?"));
    assert!(outcome(&web, &json!({"plan": get_addon("traefik", "0.0.1")})).contains("no version 0.0.1"));
    wanted["get-addon"]["allow_unverified_images"] = true.into();
    assert_eq!(outcome(&web, &json!({"plan": wanted})), "done");
    assert!(get(&web, TASK)[0]["result"].to_string().contains("accept images that cannot be verified"));
    wanted["get-addon"]["catalogue"] = "catalogue".into();
    assert_eq!(web.ask(Method::POST, TASK, json!({"plan": wanted}).to_string()).0, StatusCode::BAD_REQUEST);
    assert_eq!(web.lab.sent(), sent);
    assert!(!web.lab.folder.path().join("config/cache/bundles").exists());
}

#[test]
fn a_chart_is_no_path_and_is_not_rendered_without_consent() {
    let web = Web::of(Lab::new(2), false, &["--no-input"]);
    let plan = |chart: &str| {
        let chart =
            json!({"cluster": "prod", "addon": "shop", "chart": chart, "allow_unverified_images": false});
        outcome(&web, &json!({"plan": {"set-chart": {"site": web.site(), "chart": chart}}}))
    };
    assert!(plan("./shop").contains("only charts that have a URL"));
    assert!(plan("oci://127.0.0.1:1/shop").contains("You declined"));
    assert!(web.asked.lock().unwrap().concat().contains("oci://127.0.0.1:1/shop"));
}

#[test]
fn a_remembered_chart_is_found_only_by_its_fingerprint() {
    let web = Web::new(true);
    let folder = web.lab.folder.path().join("config/cache/charts");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("ab12.json"), r#"{"values":{"replicas":3}}"#).unwrap();
    let ask = |inputs: &str| {
        let query = json!({"chart": {"inputs": inputs}}).to_string();
        serde_json::from_str::<Value>(&web.ask(Method::POST, "/v1/portal/query", query).1).unwrap()
    };
    assert_eq!(ask("ab12")["values"]["replicas"], 3);
    assert_eq!(ask("cd34"), Value::Null);
    assert_eq!(ask("../charts/ab12"), Value::Null);
}
