//! Files as people save them, values as they type them, and exit codes whoever reads the output.

use std::fs;
use std::io::pipe;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use qb_model::text_file::saved_forms;
use qb_tests::binaries::Binaries;
use qb_tests::kubernetes::sham_folder;
use qb_tests::site::Site;

use super::people::shell;
use super::{fresh, or_logs, waiting};

/// A site with the cluster `prod` of Kubernetes 1.35.2, and bundles of newer versions.
const CLUSTER: &str = r#"
    qb node authorize node-1 -y; qb bundle trust acme "$(qb key export-public lyon-publisher)" -y
    for version in 1.35.2 1.36.2 1.36.10; do
        qb bundle build --driver kubeadm --version $version --from files --allow-missing-images -o $version.qbb
        qb bundle push $version.qbb
    done
    fails 0 'kubeadm 1.36.10' qb cluster create prod --driver kubeadm --version v1.36 --plan
    fails 1 'no such bundle' qb cluster create prod --driver kubeadm --version 1.3 --plan
    qb cluster create prod --driver kubeadm --version 1.35 -y"#;

const VALUES: &str = r#"
    fails 2 'no bundle of kubeadm 1.37' qb cluster upgrade prod --version 1.37 --plan
    fails 2 'has version 1.36.2, not 1.35' qb cluster upgrade prod --version 1.35 --bundle 1.36.2.qbb --plan
    qb cluster upgrade prod --version 1.36 --plan -o json >plan || true; grep -q 1.36.10 plan
    qb cluster upgrade prod --version 1.36 --bundle 1.36.2.qbb --plan -o json >plan || true; grep -q 1.36.2 plan
    printf 'clusters: {shop: {version: 1.30}}' >minor.yaml
    fails 1 'minor.yaml line 1: There is no bundle of kubeadm 1.30' qb apply -f minor.yaml --plan
    fails 0 'event-ttl.*90m' qb cluster set prod api-server.event-ttl=1h30m --plan
    fails 0 'LogMaxSize.*10Mi' qb cluster set prod kubelet.containerLogMaxSize=10M --plan
    fails 0 'expires 7d' qb token mint --expires '7 days' --plan
    fails 2 'such as 1m or 2m' qb backup schedule --every 90s --plan
    fails 2 'such as 5s or 6s' qb heal set --cordon-after 5500ms --plan
    printf 'backups: {schedule: {every: 1h30m}, targets: {nas: {address: /mnt/nas, limit: 10M, from: node-1}}}' >units.yaml
    fails 2 every=90m qb apply -f units.yaml --plan; grep -q limit=10240 said
    printf 'drain_seconds = "1500ms"' >relay.toml; fails 1 'such as 1s or 2s' $RELAY check --config relay.toml
    printf '\nbundle_hours = "90m"' >agent.toml; fails 1 'agent.toml line 2.*such as 1h or 2h' $AGENT id --config agent.toml
    printf 'site: lyon\nnodes:\n  # lyon-3: {labels: {a: b}}\nclusters:\npolicy:\nmachines:\nlabels:\n' >empty.yaml
    fails 0 'Nothing to do' qb apply -f empty.yaml --plan
    printf 'apiVersion: v1\nkind: &k Secret\nmetadata:\n  name: a\nstringData: {k: invented}\n' >anchor.yaml
    fails 3 'cannot be sealed' qb cluster addon set prod web -f anchor.yaml -y; test -z "$(grep invented said)"
    printf 'site: lyon\n# S\350te\n' >latin.yaml; fails 1 'latin.yaml line 2 is not UTF-8' qb apply -f latin.yaml --plan
    printf '# Shop\nsite: ly on\n' >name.yaml; fails 1 'name.yaml line 2: ' qb apply -f name.yaml --plan
    printf 'clusters:\n  prod:\n    addons:\n      web: {file: absent.yaml}\n' >absent.yml
    fails 1 'absent.yml line 4: Cannot read' qb apply -f absent.yml --plan"#;

/// Writes the files of [`FILES`] into the folder `clean`.
const CLEAN: &str = r#"
    umask 077; mkdir clean; cp $QB_CONFIG clean/config.toml; cp $ENROLMENT clean/enrol.json
    cp "$(dirname $QB_CONFIG)/keys/lyon-publisher.key" clean/publisher.key
    qb key new spare --kind recovery --no-passphrase; qb key new eve --no-passphrase
    cd clean; qb key export-public spare >recovery.pub; qb key paper spare >words.txt; qb key export-public eve >eve.pub
    qb audit export -o lyon.audit; echo node-2 >names.txt; echo 'a long passphrase' >passphrase.txt
    QB_PASSPHRASE_FILE=passphrase.txt qb key new locked --kind recovery
    printf '# Sète\nnodes:\n  node-1:\n    labels: {rack: r7}\n' >site.yaml
    printf 'apiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\nmetadata:\n  name: web\nspec:\n' >gateway.yaml
    printf '  listeners:\n  - tls:\n      certificateRefs:\n      - kind: Secret\n        name: web-tls\n' >>gateway.yaml
    printf 'mirrors:\n  docker.io:\n    endpoint:\n      - https://mirror.example\n' >registries.yaml
    printf '# Mirrors\n"dl.k8s.io" = 1\n' >mirrors.toml; printf '# Files\nversion = "1.36.1"\nsource = []\n' >sources.toml
    printf '# Sète\nstate = "%s"\nenroll = "%s"\nbundle_hours = "1w"\n' $STATE $ENROLMENT >agent.toml
    printf '# Sète\nstate = "relay"\ndrain_seconds = "10s"\n[quota]\nbundle_mib = "1.5G"\n' >relay.toml"#;

/// A file, the command that reads it from the folder `$d`, its exit code, and a pattern in its output.
const FILES: [(&str, &str, u8, &str); 20] = [
    ("site.yaml", "qb apply -f $f --plan", 2, "rack=r7"),
    ("gateway.yaml", "qb cluster addon set prod web -f $f --plan", 0, "web"),
    ("registries.yaml", "qb cluster registry import prod $f --plan", 0, "mirror.example"),
    ("mirrors.toml", "qb bundle build --version 1.36 --mirrors $f", 2, "mirrors.toml line 2"),
    ("sources.toml", "qb bundle build --version 1.36.2 --sources $f", 2, "is for version 1.36.1"),
    ("config.toml", "qb --config $f site list", 0, "lyon"),
    ("enrol.json", "qb --config $d/own/config.toml site use $f", 0, "lyon"),
    ("lyon.audit", "qb audit verify $f", 0, "."),
    ("eve.pub", "qb admin add eve --role viewer --public-key $f --plan", 0, "eve"),
    (
        "recovery.pub",
        "qb --config $d/new/config.toml site create $d --admin mira --no-passphrase --recovery-key $f",
        0,
        ".",
    ),
    ("words.txt", "qb key from-paper paper-$d --no-passphrase <$f", 0, "recovery"),
    ("names.txt", "qb node authorize - --plan <$f", 0, "node-2"),
    ("passphrase.txt", "env QB_PASSPHRASE_FILE=$f $0 key paper locked", 0, "24"),
    ("publisher.key", "key_from $f", 0, "publisher"),
    ("agent.toml", "$AGENT id --config $f", 0, "^site"),
    ("enrol.json", "$AGENT enroll $f --into $d.json --state $d/state", 0, "lyon"),
    ("relay.toml", "$RELAY check --config $f", 0, "^ok"),
    ("tls.crt", "$RELAY check --state relay --tls-certificate $f --tls-key clean/tls.key", 0, "^ok"),
    ("tls.key", "$RELAY check --state relay --tls-certificate clean/tls.crt --tls-key $f", 0, "^ok"),
    (
        "tls.crt",
        "qb backup target add s3 https://127.0.0.1:9/b --trust $f --secret-env KEYS --from node-1 --plan",
        0,
        "s3",
    ),
];

/// The forms that are tried here. Those of the decoder's own test are more.
const FORMS: [&str; 2] = ["UTF-16LE", "UTF-8 with a mark"];

fn run(site: &Site, script: &str) -> Result<()> {
    let tools = r#"export KEYS="$(printf 'aws_access_key_id=key\naws_secret_access_key=secret')"
        key_from() { ln -sf "$PWD/$1" "$(dirname $QB_CONFIG)/keys/copy.key"; qb key show copy; }"#;
    shell(site, &format!("RELAY={}\n{tools}\n{script}", Binaries::find()?.with_relay()?.relay.display()))
}

fn files_are_read_however_they_were_saved(site: &Site) -> Result<()> {
    run(site, CLEAN)?;
    let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    fs::write(site.dir.join("clean/tls.crt"), pair.cert.pem())?;
    fs::write(site.dir.join("clean/tls.key"), pair.signing_key.serialize_pem())?;
    let mut script = String::new();
    for (name, command, code, says) in FILES {
        let forms = saved_forms(&fs::read_to_string(site.dir.join("clean").join(name))?);
        for (number, (_, bytes)) in forms.iter().filter(|(form, _)| FORMS.contains(form)).enumerate() {
            let path = site.dir.join(format!("form{number}/{name}"));
            fs::create_dir_all(site.dir.join(format!("form{number}")))?;
            fs::write(&path, bytes)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
            script += &format!("d=form{number}; f=$d/{name}; fails {code} '{says}' {command}\n");
        }
        // A sparse file, which a program that reads all of it cannot hold under the cap.
        script += &format!(
            "d=huge; f=$d/{name}; mkdir -p $d; truncate -s 4G $f; chmod 600 $f
            (ulimit -d 600000; if {command} >said 2>&1; then false; fi; grep 'too long' said)\n"
        );
    }
    run(site, &script)
}

fn exit_codes_do_not_depend_on_the_reader(site: &Site) -> Result<()> {
    let Binaries { qb, agent, exec, relay, .. } = Binaries::find()?.with_relay()?.with_exec()?;
    let closed = || pipe().map(|(_, writer)| Stdio::from(writer));
    let full = || fs::File::options().write(true).open("/dev/full").map(Stdio::from);
    let code = |program, line: &str, out: Stdio, err: Stdio| {
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(&site.dir).env_clear().env("QB_CONFIG", &site.qb.config);
        command.stdin(Stdio::null()).stdout(out).stderr(err).status().map(|status| status.code())
    };
    for (program, line, expected) in [
        (&qb, "apply -f clean/site.yaml --plan", 2),
        (&qb, "apply -f clean/site.yaml --plan -o json", 2),
        (&qb, "site recover --plan", 3),
        (&qb, "site recover --plan -o json", 0),
        (&qb, "node show absent", 2),
        (&qb, "--help", 0),
        (&agent, "id --config absent", 1),
        (&agent, "id --config clean/agent.toml", 0),
        (&exec, "host absent", 1),
        (&relay, "check --config absent", 1),
        (&relay, "check --config clean/relay.toml", 0),
    ] {
        for (out, err) in [(Stdio::null(), Stdio::null()), (closed()?, closed()?), (Stdio::null(), full()?)] {
            let got = code(program, line, out, err)?;
            ensure!(got == Some(expected), "{} {line} ended with {got:?}", program.display());
        }
    }
    // Output that is lost on a full disk is a failure. An endless one ends with its reader, and a change is still made.
    ensure!(code(&qb, "site export", full()?, full()?)? == Some(1));
    ensure!(code(&qb, "node list --watch", closed()?, closed()?)? == Some(0));
    ensure!(code(&qb, "apply -f clean/site.yaml -y", closed()?, closed()?)? == Some(0));
    run(site, "fails 0 'Nothing to do' qb apply -f clean/site.yaml --plan")
}

fn all(site: &mut Site) -> Result<()> {
    waiting(site, 5)?;
    sham_folder(&site.dir.join("files"), 1_000)?;
    run(site, CLUSTER)?;
    run(site, VALUES)?;
    files_are_read_however_they_were_saved(site)?;
    exit_codes_do_not_depend_on_the_reader(site)
}

#[test]
fn files_values_and_exit_codes() {
    let mut fixture = fresh(174).expect("a site starts");
    let result = all(&mut fixture.site);
    or_logs(&fixture, result);
}
