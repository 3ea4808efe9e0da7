//! Getting qb: `install.sh` with real apt, dnf and zypper, from a plain web server and from a relay; cloud-init.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use qb_package::{Arch, FileEntry, Format, PackageSpec};
use qb_tests::fleet::{FAR, Fleet, LATE, RELAY};
use qb_tests::kubernetes::adapt;
use qb_tests::lab::{Host, Kind, Lab, Release};
use qb_tests::publish::{Publisher, SOURCES};

/// What a host does with the published folders.
const STORY: &str = "tests/tests/lab/install.sh";

/// Copies of the folder `qb`, each changed in one way.
const DAMAGE: &str = r#"
    flip() { for file; do printf '\377\376' | dd of="$file" bs=1 seek=$(($(wc -c <"$file") - 40)) conv=notrunc status=none; done; }
    for name in package list entry index; do cp -r qb "changed-$name"; done
    flip changed-package/releases/*/qb-agent* changed-package/rpm/*/qb-agent* changed-package/releases/*/*.tar.gz
    flip changed-list/rpm/*/repodata/*primary*
    flip $(find changed-list/dists/*/main -type f -size +100c)
    sed -i 's/^Label: qb/Label: qc/' changed-entry/dists/*/InRelease
    sed -i 's/<revision>/&1/' changed-entry/rpm/*/repodata/repomd.xml
    sed -i 's/NOTES/NOTED/' changed-index/index.asc
"#;

/// Builds small packages named as ours, whose programs print their version.
fn small_packages(publisher: &Publisher, version: &str) -> Result<PathBuf> {
    let dir = publisher.path(version);
    fs::create_dir(&dir)?;
    for (name, format) in ["qb", "qb-agent"].into_iter().flat_map(|n| [(n, Format::Deb), (n, Format::Rpm)]) {
        let program = format!("#!/bin/sh\necho {version}\n").into_bytes();
        let spec = PackageSpec {
            name: name.into(),
            version: version.into(),
            release: "1".into(),
            arch: Arch::X86_64,
            summary: "for tests".into(),
            description: "For tests.".into(),
            license: "Apache-2.0".into(),
            maintainer: "Nobody <nobody@example.invalid>".into(),
            url: None,
            deb: Default::default(),
            rpm: Default::default(),
            files: vec![FileEntry::file(format!("/usr/bin/{name}"), 0o755, program)],
            source_date: 1_700_000_000,
        };
        fs::write(dir.join(spec.file_name(format)), spec.build(format)?)?;
    }
    publisher.shell(&format!("echo {{}} >text; cd {version}; sha256sum *.deb *.rpm >SHA256SUMS"))?;
    Ok(dir)
}

fn publish_small(publisher: &Publisher, version: &str) -> Result<()> {
    publisher.publish(&small_packages(publisher, version)?, "qb", "--notes text --sbom text")
}

/// Runs a part of the story on all hosts at once.
fn play(hosts: &[(Host, &str)], part: &str, publisher: &Publisher) -> Result<()> {
    let on = |(host, manager): &(Host, &str)| -> Result<()> {
        let url = publisher.url("");
        let story = ["sh", "/root/story", part, manager, url.trim_end_matches('/'), &publisher.fingerprint];
        let ran = host.exec_within(LATE * 4, &story)?;
        ensure!(ran.code == 0, "{manager} on {}:\n{}{}", host.name(), ran.stdout, ran.stderr);
        Ok(())
    };
    let failures: Vec<String> = std::thread::scope(|scope| {
        let all: Vec<_> = hosts.iter().map(|host| scope.spawn(|| on(host))).collect();
        let ends = all.into_iter().map(|one| one.join().unwrap_or_else(|why| std::panic::resume_unwind(why)));
        ends.filter_map(Result::err).map(|error| format!("{error:#}")).collect()
    });
    ensure!(failures.is_empty(), "{part}: {}", failures.join("\n"));
    Ok(())
}

#[test]
fn apt_dnf_and_zypper_install_what_was_signed_and_nothing_else() -> Result<()> {
    let lab = Lab::create("t-install")?;
    let rpm = Kind::default().with(["dnf", "rpm", "zypper"]);
    let mut hosts = Vec::new();
    // Debian 11 verifies with gpgv, Debian 13 with sqv.
    let systems = [
        (Kind::of(Release::Bullseye), "apt"),
        (Kind::of(Release::Trixie), "apt"),
        (rpm.clone(), "dnf"),
        (rpm, "zypper"),
    ];
    for (index, (kind, manager)) in (1..).zip(systems) {
        let host = lab.boot([index], &kind)?.remove(0);
        if manager != "apt" {
            adapt(&lab, &host)?;
        }
        if manager == "zypper" {
            host.ok(&["rm", "/usr/bin/dnf"])?;
        }
        host.push(&Path::new(SOURCES).join(STORY), "/root/story")?;
        hosts.push((host, manager));
    }
    let (publisher, stranger) = (Publisher::new()?, Publisher::new()?);
    let _server = publisher.serve(&lab)?;
    publish_small(&publisher, "7.9.0")?;
    publish_small(&stranger, "7.9.0")?;
    publisher.shell(&format!("{DAMAGE} cp -r '{}' other-key", stranger.path("qb").display()))?;
    play(&hosts, "refusals", &publisher)?;
    play(&hosts, "first", &publisher)?;
    publish_small(&publisher, "7.10.0")?;
    publish_small(&publisher, "7.9.1")?;
    play(&hosts, "later", &publisher)
}

/// Checks user data with cloud-init's schema, and prints what cloud-init would write and run, as one script. It has no
/// network, and never asks for a data source.
const CLOUD_INIT: &str = r#"
    [ -d "$unpacked" ] || { echo "cloud-init is missing: .ci/setup cloudinit" >&2; exit 1; }
    python() { PYTHONPATH="$unpacked/usr/lib/python3/dist-packages" unshare --net /usr/bin/python3 -B -c "$@"; }
    check() { python 'import sys, yaml; from cloudinit.config import schema as s
s.validate_cloudconfig_schema(yaml.safe_load(open(sys.argv[1]).read()), s.get_schema(), strict=True)' "$1"; }
    [ "$(head -n 1 user-data)" = '#cloud-config' ]
    check user-data
    sed 's/path:/place:/' user-data >wrong
    if check wrong 2>/dev/null; then echo "the schema accepts a mistake" >&2; exit 1; fi
    python 'import shlex, yaml; from cloudinit import util
data = yaml.safe_load(open("user-data").read())
for file in data["write_files"]: print("printf %s", shlex.quote(file["content"]), "| install -D -m 644 /dev/stdin", file["path"])
print(util.shellify(data["runcmd"]))'
"#;

fn from_a_relay(fleet: &Fleet) -> Result<()> {
    let publisher = Publisher::new()?;
    publisher.publish(&fleet.packages.dir, "qb", "")?;
    // Without the largest files, which no host of this test asks for.
    publisher.shell("tar -cf qb.tar --exclude='*.rpm' --exclude='qb-relay*' qb")?;
    let far = fleet.lab.host(FAR);
    far.push(&publisher.path("qb.tar"), "/srv/qb.tar")?;
    far.shell("echo 'repository = \"/srv/qb\"' >>/etc/qb/relay.toml")?;
    let missing = far.ok(&["qb-relay", "check"])?.stdout;
    ensure!(missing.contains("warning: cannot read /srv/qb/index.asc"), "{missing}");
    far.shell(&format!("tar -xf /srv/qb.tar -C /srv; systemctl reload {RELAY}"))?;
    let url = format!("{}/packages/repository", fleet.url());
    let checked = far.ok(&["qb-relay", "check"])?.stdout;
    ensure!(checked.contains(&url), "{checked}");

    // As docs/getting-started/install.md has it for a server that is not trusted.
    let host = fleet.machines([2], &Kind::default())?.remove(0);
    let fingerprint = &publisher.fingerprint;
    let script = format!(
        "cd /root; curl -fsS --remote-name-all {url}/install.sh {url}/install.sh.asc {url}/qb.gpg
        gpgv --status-fd 1 --keyring ./qb.gpg install.sh.asc install.sh | grep '^.GNUPG:. VALIDSIG .* {fingerprint}$'
        sh install.sh --url {url}; sh install.sh --url {url} --prefix /opt/laptop; /opt/laptop/bin/qb --version"
    );
    host.exec_within(LATE * 2, &["sh", "-ec", &script])?.ended(0)?;
    host.shell("qb --version; systemctl is-enabled qb-agent")?;

    let signed = publisher.shell("ls \"$PWD\"/qb/rpm/*/qb-agent-*.x86_64.rpm")?;
    fleet.create_site()?;
    let refused = fleet.run(&["package", "build", "--vendor", signed.trim()])?.ended(2)?;
    ensure!(refused.stderr.contains("releases/"), "no remedy for a signed rpm: {}", refused.stderr);

    // A machine that knows nothing: not even the relay's CA.
    let ca = fleet.qb.roots.as_ref().context("no CA")?.display().to_string();
    let data = fleet.run(&["package", "line", "--cloud-init", "--cacert", &ca])?.ended(0)?.stdout;
    fs::write(publisher.path("user-data"), data)?;
    let first_boot = publisher.shell(&format!("unpacked='{SOURCES}/target/cloud-init'{CLOUD_INIT}"))?;
    let new = fleet.lab.boot([3], &Kind::default())?.remove(0);
    new.exec_within(LATE * 2, &["sh", "-c", &first_boot])?.ended(0)?;
    fleet.await_knocks(&[new.index()])?;
    fleet.same_words(&new)
}

#[test]
fn a_relay_serves_the_repository_and_user_data_makes_a_machine_knock() -> Result<()> {
    Fleet::create("t-repo", "lyon")?.explained(|fleet| from_a_relay(fleet))
}
