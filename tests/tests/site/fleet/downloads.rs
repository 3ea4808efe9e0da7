//! `qb serve` downloads charts and images only from the hosts of `--allow-host`, however a request leads it to another.

use std::net::TcpListener;
use std::sync::Arc;

use anyhow::{Result, ensure};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use qb_tests::small_release::{Files, serve};

use super::{Fleet, charts, rest};

/// Serves `/to/HOST/PATH` as a redirect there. Registries get one, too, or else a challenge with `other` as the server of tokens.
fn pointing_to(other: &str) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (address, other) = (listener.local_addr()?.to_string(), Arc::<str>::from(other));
    listener.set_nonblocking(true)?;
    let answer = move |request: Request| {
        let path = request.uri().path();
        let (status, header, value) = match path.strip_prefix("/to/") {
            Some(to) => (StatusCode::FOUND, "location", format!("http://{to}")),
            None if path.starts_with("/v2/moved/") => {
                (StatusCode::FOUND, "location", format!("http://{other}{path}"))
            }
            None => (
                StatusCode::UNAUTHORIZED,
                "www-authenticate",
                format!(r#"Bearer realm="http://{other}/token""#),
            ),
        };
        std::future::ready((status, [(header, value)]).into_response())
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            axum::serve(tokio::net::TcpListener::from_std(listener)?, axum::Router::new().fallback(answer))
                .await
        })
    });
    Ok(address)
}

#[test]
fn a_request_reaches_only_the_allowed_hosts() {
    Fleet::test(190, |fleet| {
        let (tools, (_registry, oci)) = (charts::one_site(fleet)?, charts::registry(fleet)?);
        // Nothing may connect to this one.
        let forbidden = TcpListener::bind("127.0.0.1:0")?;
        forbidden.set_nonblocking(true)?;
        let other = forbidden.local_addr()?.to_string();
        let pointer = pointing_to(&other)?;
        fleet.shell(&format!(
            r#"{tools}for v in 1.0.0 1.1.0 2.0.0 2.1.0-rc.1; do helm package shop --version $v -d repo; done; helm repo index repo
            echo pw | helm registry login {oci} --plain-http -u me --password-stdin
            for v in 1.0.0 1.1.0 2.0.0; do helm push repo/shop-$v.tgz oci://{oci}/charts --plain-http; done
            mkdir far; cp repo/shop-1.0.0.tgz far; helm repo index far --url http://{other}; mv far/index.yaml repo/far.yaml
            echo '{{"allOf": [{{"$ref": "http://{other}/a.json"}}, {{"$ref": "file://'$PWD'/config.toml"}}]}}' >shop/values.schema.json
            helm package shop --version 3.0.0 -d repo; rm shop/values.schema.json
            echo 'dependencies: [{{name: db, version: 1.0.0, repository: "http://{other}"}}]' >>shop/Chart.yaml
            tar czf repo/needy.tgz shop"#
        ))?;
        let mut files = Files::new();
        for entry in std::fs::read_dir(fleet.dir.join("repo"))? {
            let (entry, kind) = (entry?, "application/octet-stream");
            let path = format!("/{}", entry.file_name().display()).replace("far.yaml", "far/index.yaml");
            files.insert(path, (kind, std::fs::read(entry.path())?));
        }
        let repo = serve(files)?.replace("http://", "");
        let variables = [format!("HOME={}", fleet.dir.display()), format!("HELM={}/helm", charts::PROGRAMS)];
        let variables = variables.each_ref().map(String::as_str);
        // `put QUERY FIELDS [IMAGE]` sets the add-on.
        let script = |url: &str| {
            let put = r#"put() { api PUT "sites/lyon/clusters/prod/addons/shop?wait=60s$1" "{$2, \"values\": {\"image\": \"${3:-$IMAGES/web:1}\"}, \"allow_unverified_images\": true}"; }"#;
            format!("{tools}\n{}\n{put}\nplan() {{ put '&dry_run=true' \"$@\"; }}\n", rest::curl(url))
        };

        let (mut server, url) = rest::serve_with(fleet, &variables, &[])?;
        fleet.shell(&format!(
            r#"{}fails 0 'qb serve --allow-host {repo}.*HTTP 422' plan '"chart": "http://{repo}/shop-1.0.0.tgz"'
            fails 0 'allow-host {repo}.*HTTP 422' api POST 'sites/lyon/apply?wait=60s' 'clusters: {{prod: {{addons: {{shop: {{chart: shop, repo: "http://{repo}"}}}}}}}}'
            fails 2 'give a host such as' qb serve --allow-host http://{repo}"#,
            script(&url)
        ))?;
        server.kill();

        let images = tools.split("IMAGES=").nth(1).and_then(|rest| rest.lines().next()).unwrap_or_default();
        let hosts = format!("--allow-host={repo},{oci},{pointer},{images}");
        let (_server, url) = rest::serve_with(fleet, &variables, &[&hosts])?;
        fleet.shell(&format!(
            r#"{}gets() {{ fails 0 "chart shop $1.*HTTP 200" plan "$2"; }}
            gets 2.0.0 '"chart": "shop", "repo": "http://{repo}"'
            gets 1.1.0 '"chart": "shop", "repo": "http://{repo}/", "version": "^1"'
            gets 1.0.0 '"chart": "http://{pointer}/to/{repo}/shop-1.0.0.tgz"'
            gets 1.1.0 '"chart": "oci://{oci}/charts/shop", "version": "<2"'
            gets 1.0.0 '"chart": "oci://{oci}/charts/shop:1.0.0"'
            fails 0 'has no version 9.*HTTP 422' plan '"chart": "shop", "repo": "http://{repo}", "version": "9"'

            refused() {{ fails 0 'qb serve --allow-host {other}.*HTTP 422' put '' "$@"; }}
            refused '"chart": "http://{other}/shop.tgz"'
            refused '"chart": "http://{pointer}/to/{other}/shop.tgz"'
            refused '"chart": "shop", "repo": "http://{repo}/far"'
            refused '"chart": "oci://{pointer}/moved/shop"'
            refused '"chart": "oci://{pointer}/charts/shop:1.0.0"'
            for image in {other}/web:1 {pointer}/moved/web:1 {pointer}/web:1; do
                refused '"chart": "http://{repo}/shop-1.0.0.tgz"' $image
            done
            fails 0 'allow-host {other}.*HTTP 422' api PUT 'sites/lyon/clusters/prod/addons/own?wait=60s' \
                '{{"manifest": "{{apiVersion: v1, kind: Namespace, metadata: {{name: a}}}}", "image": ["{other}/web:1"], "allow_unverified_images": true}}'
            fails 0 'missing in charts/.*HTTP 422' plan '"chart": "http://{repo}/needy.tgz"'
            test $(bundles) = 0
            fails 0 'not checked against the chart.*HTTP 200' put '' '"chart": "http://{repo}/shop-3.0.0.tgz"'
            test $(bundles) = 1"#,
            script(&url)
        ))?;
        ensure!(forbidden.accept().is_err(), "something has connected to {other}");
        Ok(())
    });
}
