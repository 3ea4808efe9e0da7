//! Charts, kustomize folders and manifests become bundles: real Helm, a chart repository and an OCI registry on loopback.
//! The clusters have no nodes, so nothing is applied here.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use qb_tests::kubernetes::sham_folder;
use qb_tests::process::Process;
use qb_tests::small_release::{Files, image, serve};
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use super::{Fleet, SOON};

/// Where `.ci/setup helm` puts `helm` and `kustomize`.
pub(super) const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/helm/bin");
/// The registry's user `me` with the password `pw`.
const USER: &str = "me:$2b$04$IGq6Za4NiflmPie0DkVf9eb8D.jSWfzfVKyfQYc0SDW0mhZDTbCr6";

const TEMPLATE: &str = r#"apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ .Release.Name }}}
spec:
  replicas: {{ .Values.replicas }}
  template:
    spec:
      containers:
        - name: web
          image: {{ required "give an image" .Values.image }}
          args: ["--kubernetes={{ .Capabilities.KubeVersion.Minor }}"]
{{- with .Values.password }}
---
{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: {{ quote . }}}}
{{- end }}
{{- if .Values.token }}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: token}, data: {token: {{ randAlphaNum 16 | quote }}}}
{{- end }}
---
{apiVersion: v1, kind: Pod, metadata: {name: test, annotations: {helm.sh/hook: test}}, spec: {containers: [{name: c, image: unused}]}}
"#;

/// Writes the chart `shop` and a bundle of Kubernetes. Returns the beginning of scripts, in which `$IMAGES` is a registry
/// with `web:1` and `web:2`, and `values.yaml` names the first.
pub(super) fn prepare(fleet: &Fleet) -> Result<String> {
    ensure!(fs::exists(format!("{PROGRAMS}/helm"))?, "helm is missing: `.ci/setup helm` installs it");
    let mut files = Files::new();
    let digest = ["2", "1"].map(|tag| image(&mut files, "/web", tag))[1].clone();
    let images = serve(files)?.replace("http://", "");
    fs::create_dir_all(fleet.dir.join("shop/templates"))?;
    for (path, text) in [
        ("shop/Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n"),
        ("shop/values.yaml", "replicas: 1\n"),
        ("shop/templates/all.yaml", TEMPLATE),
        ("values.yaml", &format!("\u{feff}# ours\r\nimage: {images}/web:1@sha256:{digest}\r\n")),
    ] {
        fs::write(fleet.dir.join(path), text)?;
    }
    sham_folder(&fleet.dir.join("files"), 1_000)?;
    fleet.shell("qb --site lyon bundle build --driver kubeadm --version 1.36.2 --from files -o k8s.qbb")?;
    Ok(format!(
        r#"export HOME=$PWD PATH={PROGRAMS}:$PATH; IMAGES={images}
        bundles() {{ qb --site lyon bundle list | grep -c addon- || true; }}
        "#
    ))
}

/// As [`prepare`], with the cluster `prod` at the one site `lyon`.
pub(super) fn one_site(fleet: &mut Fleet) -> Result<String> {
    fleet.found("lyon", 1)?;
    let tools = prepare(fleet)? + r#"export QB_SITE=lyon; put() { qb cluster addon set prod "$@"; }; "#;
    let create = r#"qb bundle trust own "$(qb key export-public lyon-publisher)" -y; qb bundle push k8s.qbb
        qb cluster create prod --driver kubeadm -y"#;
    fleet.shell(&format!("{tools}{create}")).map(|()| tools)
}

/// Starts a registry with a login. Returns its process and address.
pub(super) fn registry(fleet: &Fleet) -> Result<(Process, String)> {
    let [config, users, log] = ["registry.json", "users", "registry.log"].map(|name| fleet.dir.join(name));
    let text = serde_json::json!({
        "version": "0.1",
        "storage": {"inmemory": {}},
        "http": {"addr": "127.0.0.1:0"},
        "auth": {"htpasswd": {"realm": "registry", "path": users}},
    });
    fs::write(&config, text.to_string())?;
    fs::write(&users, USER)?;
    let process =
        Process::spawn("/usr/bin/docker-registry".as_ref(), ["serve".as_ref(), config.as_os_str()], &log)?;
    let address = eventually(SOON, "the registry listens", || {
        let text = fs::read_to_string(&log)?;
        let rest = text.split_once("listening on ").context("`.ci/setup registry` installs it")?.1;
        Ok(rest.split_once('"').context("the line is not complete")?.0.to_owned())
    })?;
    Ok((process, address))
}

#[test]
fn a_chart_is_an_add_on_wherever_it_comes_from() {
    Fleet::test(171, |fleet| {
        let (tools, (_registry, oci)) = (one_site(fleet)?, registry(fleet)?);
        fleet.shell(&format!(
            "{tools}helm package shop -d repo; helm package shop --version 1.1.0 -d repo; helm repo index repo"
        ))?;
        let mut files = Files::new();
        for name in ["index.yaml", "shop-1.0.0.tgz", "shop-1.1.0.tgz"] {
            files.insert(
                format!("/{name}"),
                ("application/octet-stream", fs::read(fleet.dir.join("repo").join(name))?),
            );
        }
        let repo = serve(files)?;
        fleet.shell(&format!(
            r#"{tools}
            fails 0 '+ Deployment shop/shop' put shop --chart shop --values values.yaml -n shop --plan=full
            grep -q '+ Namespace shop' said; grep -q -- --kubernetes=36 said; test $(bundles) = 0
            put shop --chart shop --repo {repo} --version 1.0.0 --values values.yaml -n shop -y
            qb cluster addon list prod -o wide | grep 'chart=shop chart-version=1.0.0 .*namespace=shop'
            qb bundle export -o shop.qbb -- $(qb cluster addon list prod -o json | grep -oP '"bundle": *"\K[^"]+')
            qb bundle verify shop.qbb; grep -aq "RepoTags.*$IMAGES/web:1-" shop.qbb

            # The same chart from other places. The version and the namespace stay.
            same() {{ fails 0 'Nothing to do' put shop --values values.yaml "$@" -y; }}
            same --chart shop --repo {repo}; same --chart repo/shop-1.0.0.tgz; same --chart ./shop
            echo pw | helm registry login {oci} --plain-http -u me --password-stdin
            helm push repo/shop-1.0.0.tgz oci://{oci}/charts --plain-http
            same --chart oci://{oci}/charts/shop
            helm registry logout {oci}
            fails 1 'helm registry login' put shop --chart oci://{oci}/charts/shop -y
            mkdir .docker; echo '{{"auths": {{"{oci}": {{"auth": "bWU6cHc="}}}}}}' >.docker/config.json
            same --chart oci://{oci}/charts/shop; test $(bundles) = 1

            new() {{ put shop --chart shop --repo {repo} --version '^1' --values values.yaml --set replicas=3 "$@"; }}
            fails 0 'spec.replicas: 1 -> 3' new --plan; grep -q 'chart shop 1.1.0' said
            fails 3 'allow-unverified-images' new --set image=$IMAGES/web:2 -y
            fails 3 'web/manifests/3' new --set image=$IMAGES/web:3 --allow-unverified-images -y; grep -q skip-image said
            test $(bundles) = 1
            new --set image=$IMAGES/web:2 --allow-unverified-images -y; test $(bundles) = 2
            fails 2 'is an application' put shop replicas=2 -y"#
        ))
    });
}

#[test]
fn faults_are_named_and_secrets_are_not_shown() {
    Fleet::test(172, |fleet| {
        let tools = one_site(fleet)?;
        fleet.shell(&format!(
            r#"{tools}
            (export HELM=/missing; fails 1 'install Helm' put shop --chart shop -y)
            fails 1 'all.yaml.*give an image' put shop --chart shop -y
            fails 2 'give it with --chart' put shop -f shop -y
            fails 2 'cannot be used with' put shop -f values.yaml --set a=b -y
            printf 'a: 1\nb: [\n' >bad.yaml; fails 2 'bad.yaml, line' put shop --chart shop --values bad.yaml -y

            printf '#!/bin/sh\necho "$@" >>arguments; exec helm "$@"\n' >logged; chmod +x logged; export HELM=$PWD/logged
            for plan in --plan=full '--plan -o json'; do
                echo 'password: invented' | fails 0 default/db put shop --chart shop --values values.yaml --values - $plan
                test -z "$(cat said arguments | grep -e invented -e aW52ZW50ZWQ)"
            done
            grep -q template arguments; test $(bundles) = 0"#
        ))
    });
}

#[test]
fn a_chart_is_rendered_as_helm_installs_it() {
    Fleet::test(170, |fleet| {
        let tools = one_site(fleet)?;
        let crd = |field: &str| {
            format!(
                "{{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {{name: tills.shop.example}},
  spec: {{group: shop.example, names: {{kind: Till}}, versions: [{{name: v1,
    schema: {{openAPIV3Schema: {{properties: {{spec: {{properties: {{{field}: {{type: object}}}}}}}}}}}}}}]}}}}"
            )
        };
        let apis = r#"apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Chart.Name }}}
data:
  literal: "{{ .Capabilities.APIVersions.Has "policy/v1beta1" }}"
  seen: "{{ range list "apps/v1" "batch/v1beta1" "batch/v1/Job" "own.example/v1" }}{{ $.Capabilities.APIVersions.Has . }} {{ end }}"
"#;
        let objects = "{apiVersion: shop.example/v1, kind: Till, metadata: {name: one}, spec: {tuning: null}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: c, env: [{name: A, value: a}, {name: A, value: b}]}]}}";
        for (chart, crd) in [("tills", crd("tuning")), ("part", crd("colour"))] {
            let about = format!("{{apiVersion: v2, name: {chart}, version: 1.0.0}}");
            fs::create_dir_all(fleet.dir.join(chart).join("templates"))?;
            fs::create_dir_all(fleet.dir.join(chart).join("crds"))?;
            for (path, text) in
                [("Chart.yaml", &*about), ("crds/tills.yaml", &crd), ("templates/apis.yaml", apis)]
            {
                fs::write(fleet.dir.join(chart).join(path), text)?;
            }
        }
        fs::write(fleet.dir.join("tills/templates/objects.yaml"), objects)?;
        fleet.shell(&format!(
            "{tools}helm package part -d tills/charts
            put tills --chart tills --api-version own.example/v1 --plan -o json >plan.json"
        ))?;
        let plan: Value = serde_json::from_slice(&fs::read(fleet.dir.join("plan.json"))?)?;
        let field = |kind: &str, pointer: &str| {
            let all = plan["objects"].as_array().into_iter().flatten().filter(|one| one["kind"] == kind);
            Value::from_iter(all.map(|one| one.pointer(pointer).cloned()))
        };
        let seen = json!({"literal": "false", "seen": "true false true true "});
        assert_eq!(field("ConfigMap", "/data"), json!([seen, seen]));
        assert_eq!(field("Till", "/spec"), json!([{}]));
        assert_eq!(field("Pod", "/spec/containers/0/env"), json!([[{"name": "A", "value": "b"}]]));
        let properties = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";
        assert_eq!(field("CustomResourceDefinition", properties), json!([{"tuning": {"type": "object"}}]));
        for note in ["tills.shop.example is defined more than once", "Pod default/web repeats the variable A"]
        {
            ensure!(plan["changes"].to_string().contains(note), "{plan}");
        }
        Ok(())
    });
}

#[test]
fn charts_kustomize_folders_and_large_manifests_are_applied_from_a_file() {
    Fleet::test(173, |fleet| {
        let tools = one_site(fleet)?;
        let map = |n| {
            format!(
                "---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: m{n}}}, data: {{a: {}}}}}\n",
                "x".repeat(999)
            )
        };
        fs::write(fleet.dir.join("large.yaml"), (0..40).map(map).collect::<String>())?;
        fleet.shell(&format!(
            r#"{tools}
            mkdir -p git/base; cp -r shop values.yaml large.yaml git; cp large.yaml git/base
            echo '{{resources: [large.yaml], namePrefix: own-}}' >git/base/kustomization.yaml
            cat >git/site.yaml <<END
clusters:
  prod:
    addons:
      traefik: {{chart: shop, namespace: shop, values_files: [values.yaml], values: {{replicas: 2}}}}
      base: {{kustomize: base}}
      large: {{file: large.yaml}}
END
            fails 2 '+ ConfigMap default/own-m39' qb apply -f git/site.yaml --plan; test $(bundles) = 0
            qb apply -f git/site.yaml -y; test $(bundles) = 3
            fails 0 'Nothing to do' qb apply -f git/site.yaml --plan
            fails 0 'Nothing to do' put large -f large.yaml -y; fails 0 'Nothing to do' put base -k git/base -y
            sed -i 's/replicas: 2/replicas: 4/' git/site.yaml
            fails 2 'spec.replicas: 2 -> 4' qb apply -f git/site.yaml --plan

            # Neither an export nor the catalogue's add-on of the same name replaces an application.
            qb site export >same.yaml; qb apply -f same.yaml --plan
            fails 0 'nothing newer' qb cluster addon upgrade prod -y
            head -n 2 large.yaml >small.yaml; fails 0 '- ConfigMap default/m39' put large -f small.yaml --plan"#
        ))
    });
}

#[test]
fn a_chart_reaches_many_sites() {
    Fleet::test(174, |fleet| {
        fleet.join("lyon", 1, &["first=yes"])?;
        fleet.join("nice", 1, &[])?;
        let tools = prepare(fleet)?
            + r#"put() { qb cluster addon set prod shop --chart shop --values values.yaml --arch amd64 "$@" -y --no-wait; }
            has() { qb --site $1 cluster addon list prod -o json | grep '"bundle"'; }
            "#;
        fleet.shell("qb cluster create prod --bundle k8s.qbb --all-sites -y --wait=60s")?;
        fleet.soon(&format!("{tools}put --sites first=yes"))?;
        fleet.soon(&format!("{tools}has lyon; fails 0 'need no change' put --sites first=yes"))?;
        fleet.shell(&format!(
            r#"{tools}fails 3 'cannot be sealed for 2 sites' put --all-sites --set password=a
            fails 3 'default/token data.token is generated by each site' put --all-sites --set token=true
            put --all-sites"#
        ))?;
        fleet.soon(&format!(r#"{tools}bundle=$(has nice); test "$bundle" = "$(has lyon)""#))?;
        fleet.shell("test $(qb fleet bundle list | grep -c addon-shop) = 1")?;

        // As at one site, an application stays one when it shrinks to a small manifest.
        fleet.shell(
            "echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: m}}' >small.yaml
            fails 0 '+ ConfigMap default/m' qb cluster addon set prod shop -f small.yaml --sites first=yes --plan",
        )?;

        // An order that no site has reported yet is repeated with the same bundle.
        fleet.site("lyon")?.kill();
        fleet.shell(&format!(
            "{tools}for time in 1 2 3; do put --sites first=yes --set replicas=2; done
            test $(qb fleet bundle list | grep -c addon-shop) = 2"
        ))
    });
}
