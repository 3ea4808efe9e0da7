//! A chart with hooks and a Secret is installed, upgraded, fails and goes back, while its Service is under load. Only `qb`
//! is told where the images are, and the hosts have no way out.

use anyhow::{Context as _, Result, ensure};
use qb_tests::kubernetes::AddonMirror;
use qb_tests::kubernetes::load::{await_service, during};
use qb_tests::lab::{Host, Lab};

use crate::ready::on_machines;
use crate::shell::{run, until};

/// Has the laboratory publish the chart's images and install Helm.
const IMAGES: &str = r#"meaning = "images of a test"
helm = []
[[release]]
version = "1.0.0"
kubernetes = "1.20-"
images = ["registry.example/shop/web:1", "registry.example/shop/web:2", "registry.example/shop/web:3"]
"#;

const OBJECTS: &str = r#"apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {password: {{ .Values.password | quote }}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: only-{{ .Chart.AppVersion }}}
---
apiVersion: shop.example/v1
kind: Rule
metadata: {name: down}
spec: {text: {{ "'{{ $labels.job }} {{version}}'" }}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 8080, nodePort: 30080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 2}}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: registry.example/shop/web:{{ .Chart.AppVersion }}
        readinessProbe: {tcpSocket: {port: {{ .Values.probe | default 8080 }}}, periodSeconds: 1}
        command: [sh, -c, "echo served >/tmp/index.html; trap 'busybox sleep 10; exit' TERM; busybox httpd -f -p 8080 -h /tmp & wait"]
"#;

/// Each hook writes a line on the first host, and then waits while the file `hold` is there.
const HOOKS: &str = r#"{{- range $event := list "pre-install" "pre-upgrade" "post-upgrade" "pre-delete" "test" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $event }}
  annotations:
    helm.sh/hook: {{ $event }}
    helm.sh/hook-delete-policy: {{ eq $event "post-upgrade" | ternary "hook-succeeded" "before-hook-creation" }}
spec:
  backoffLimit: 0
  template:
    spec:
      nodeName: h1
      restartPolicy: Never
      serviceAccountName: hooks
      volumes: [{name: log, hostPath: {path: /root/shop/hooks}}]
      containers:
      - name: hook
        image: registry.example/shop/web:{{ $.Chart.AppVersion }}
        volumeMounts: [{name: log, mountPath: /log}]
        command: [sh, -c, "echo {{ $event }} {{ $.Chart.Version }} >>/log/ran; while [ -e /log/hold ]; do busybox sleep 1; done; exit {{ $.Values.exit | default 0 }}"]
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: hooks
  annotations: {helm.sh/hook: "pre-install,pre-upgrade,post-upgrade", helm.sh/hook-weight: "-1", helm.sh/hook-delete-policy: hook-succeeded}
"#;

/// `put VERSION IMAGE FLAGS` sets the chart, `is` checks the add-on's line, `runs N` that the cluster has version N, and
/// `ran` which hooks have run. The password is put together here, so that no trace of a script has it.
const TOOLS: &str = r#"cd /root/shop; set +x; marker=$(printf 'pw%s' 5e0a77c913)
    put() {
        printf 'apiVersion: v2\nname: shop\nversion: %s.0.0\nappVersion: "%s"\n' $1 $2 >chart/Chart.yaml
        echo "password: $marker$1" >values.yaml; shift 2
        qb cluster addon set main shop --chart ./chart -n shop --values values.yaml $(cat mirror) --allow-unverified-images -y "$@"
    }
    is() { qb cluster addon list main -o wide | tee /dev/stderr | grep -q "shop .*$1"; }
    runs() {
        test "$(k -n shop get secret db -o jsonpath='{.data.password}' | base64 -d)" = "$marker$1"
        k -n shop get deployment web -o jsonpath='{..image}' | grep -x "registry.example/shop/web:$1"
        test "$(k -n shop get configmaps -l qb.addon=shop -o name)" = configmap/only-$1
    }
    ran() { tr '\n' , <hooks/ran | tee /dev/stderr | grep -qx "$1"; }
    bundles() { test "$(ls -d /var/lib/qb/exec/clusters/main/addons/shop/*/ | wc -l)" = $1; }
"#;

const INSTALL: &str = r#"put 1 1 2>said || { cat said >&2; false; }; grep pre-delete said; runs 1; ran 'pre-install 1.0.0,'
    test "$(k -n shop get rule down -o jsonpath='{.spec.text}')" = '{{ $labels.job }} {{version}}'
    fails 1 NotFound k -n shop get serviceaccount hooks"#;

const UPGRADED: &str = "pre-install 1.0.0,pre-upgrade 2.0.0,post-upgrade 2.0.0,";

/// Looks for the password as text and in base64, in the audit log with its intents decoded, and in the journal.
const NOWHERE: &str = r#"qb audit export >seen.0; journalctl --no-pager -o cat -u 'qb-*' >>seen.0
    decoded <seen.0 >seen.1; decoded <seen.1 >seen.2
    cat seen.? | grep -aq 'shop/db'
    if grep -aF -e "$marker" -e "$(printf %s "$marker" | base64)" seen.?; then false; fi"#;

const DIAGNOSIS: &str = "set +e; qb cluster addon list main -o wide; cat /root/shop/said /root/shop/hooks/ran
    k -n shop get all,configmaps,serviceaccounts; k -n shop get events | tail -n 15
    k -n kube-system get configmap qb-addon-shop -o jsonpath='{.data.progress}'; echo
    journalctl --no-pager -o cat -n 15 -u qb-host-keep; true";

const REMOVE: &str =
    "if qb cluster addon list main | grep -q '^shop '; then qb cluster addon remove main shop -y; fi";
const REMOVED: &str = "fails 1 NotFound k -n kube-system get configmap qb-addon-shop && fails 1 NotFound k get namespace shop \
    && fails 1 NotFound k get crd rules.shop.example";

fn step(host: &Host, what: &str, script: &str) -> Result<()> {
    run(host, what, &format!("{TOOLS}{script}"))
}

fn wait(host: &Host, what: &str, script: &str) -> Result<()> {
    until(host, what, &format!("set -e; {TOOLS}{script}"))
}

/// Writes the chart. Its CRD is too large for the annotation of a client-side apply.
fn prepare(lab: &Lab, first: &Host) -> Result<AddonMirror> {
    let mirror = AddonMirror::start(lab, first, &[], &[("shop-images", IMAGES)])?;
    first.shell("rm -rf /root/shop /root/catalogue/addons/shop-images.toml; mkdir -p /root/shop/hooks")?;
    let schema = serde_json::json!({
        "type": "object", "x-kubernetes-preserve-unknown-fields": true, "description": "A rule. ".repeat(50_000),
    });
    let crd = serde_json::json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "rules.shop.example"},
        "spec": {"group": "shop.example", "scope": "Namespaced", "names": {"plural": "rules", "kind": "Rule"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]},
    });
    let flag = mirror.flags.split(" --catalogue").next().context("the mirror has no flag")?;
    for (name, text) in [
        ("chart/templates/objects.yaml", OBJECTS),
        ("chart/templates/hooks.yaml", HOOKS),
        ("chart/crds/rules.yaml", &crd.to_string()),
        ("mirror", flag),
    ] {
        first.write_file(&format!("/root/shop/{name}"), text.as_bytes(), 0o644)?;
    }
    Ok(mirror)
}

fn upgrade_with_a_restart(first: &Host) -> Result<()> {
    // The command may lose its door in the restart, so its exit code says nothing.
    step(first, "an upgrade begins", "touch hooks/hold; (exec >said 2>&1 </dev/null; put 2 2) &")?;
    wait(first, "its hook runs", "ran '.*pre-upgrade 2.0.0,'; runs 1; bundles 2")?;
    step(first, "qb restarts", "systemctl restart qb-exec qb-agent; rm hooks/hold")?;
    wait(first, "it is ready", "is 'applied.*2.0.0'; bundles 1")?;
    let done = format!("runs 2; ran '{UPGRADED}'; fails 1 NotFound k -n shop get job post-upgrade");
    step(first, "each hook has run once", &done)
}

fn fail_twice(first: &Host, worker: &Host) -> Result<()> {
    let never_ready = format!(
        "fails 1 '3.0.0.* failed .*0 of 2 pods ready.*2.0.0.* runs again' put 3 3 --set probe=9 --timeout 90s
        runs 2; ran '{UPGRADED}pre-upgrade 3.0.0,'"
    );
    step(first, "pods that never get ready", &never_ready)?;
    let hook =
        "fails 1 'pre-upgrade hook Job shop/pre-upgrade has failed.*2.0.0.* runs again' put 4 3 --set exit=1
        k -n shop get job pre-upgrade";
    step(first, "a hook that fails", hook)?;
    let kept = "ls -d /var/lib/qb/exec/clusters/main/addons/shop/*/ | wc -l | grep -x 2
        $bin/ctr -a /run/qb/containerd/containerd.sock -n k8s.io images list | grep 'shop/web:2 .*pinned=pinned'";
    run(worker, "the ready version is kept", kept)?;
    wait(
        first,
        "an alert fires",
        "qb alert list -o wide | grep -v resolved | grep 'failed add-on shop.*2.0.0.* runs again'",
    )?;
    let stays =
        format!("is 'failed.*runs again'; runs 2; ran '{UPGRADED}pre-upgrade 3.0.0,pre-upgrade 4.0.0,'");
    step(first, "it has stayed there", &stays)
}

fn story(lab: &Lab, first: &Host, worker: &Host) -> Result<()> {
    let _mirror = prepare(lab, first)?;
    step(first, "a chart is installed", INSTALL)?;
    await_service(lab, first)?;
    let mut failed = during(lab, first, "an upgrade", || upgrade_with_a_restart(first))?;
    failed.extend(during(lab, first, "two failed upgrades", || fail_twice(first, worker))?);
    ensure!(failed.is_empty(), "requests failed: {failed:?}");
    step(
        first,
        "no image was pulled",
        "test -z \"$(k -n shop get events --field-selector reason=Pulling -o name)\"",
    )?;
    let plan = "fails 0 'not run: Job shop/pre-delete (pre-delete)' qb cluster addon remove main shop --plan";
    step(first, "the plan of a removal names its hook", plan)?;
    step(first, "the password is in no record", NOWHERE)
}

#[test]
fn a_chart_is_installed_upgraded_and_goes_back() -> Result<()> {
    on_machines("t-applications", 2, |lab, hosts| {
        let first = &hosts[0];
        let told = story(lab, first, &hosts[1]);
        if told.is_err() {
            run(first, "what the cluster has", DIAGNOSIS)?;
        }
        let removed =
            run(first, "it is removed", REMOVE).and_then(|()| until(first, "nothing is left", REMOVED));
        first.shell("rm -rf /root/shop")?;
        told.and(removed)
    })
}
