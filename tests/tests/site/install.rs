//! Installing from the sources: `cargo install --git` gives programs with the portal's pages in them, and whatever is
//! missing is named together with the reason.

#[path = "../../../relay/portal/build/source.rs"]
mod source;

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use qb_tests::surface::root;
use source::{Situation, Source, decide};

#[test]
fn pages_come_from_where_they_can() {
    let found = Situation { built: false, declined: false, cargos_copy: false, npm: false };
    assert_eq!(decide(Situation { built: true, ..found }), Source::Dist);
    assert_eq!(decide(Situation { declined: true, ..found }), Source::Declined);
    assert!(matches!(decide(found), Source::Warn(text) if text.contains("just web")));
    let copy = Situation { cargos_copy: true, ..found };
    assert_eq!(decide(Situation { npm: true, ..copy }), Source::Npm);
    assert_eq!(decide(Situation { declined: true, ..copy }), Source::Declined);
    assert!(matches!(decide(copy), Source::Fail(text) if text.contains("https://nodejs.org")));
}

/// The whole programs take minutes to compile, so this one has the portal's build script and pages and nothing else.
#[test]
fn a_program_from_a_repository_has_its_pages() {
    let dir = tempfile::tempdir().expect("a directory");
    let (repository, portal) = (dir.path().join("repository"), dir.path().join("repository/relay/portal"));
    std::fs::create_dir_all(portal.join("src")).expect("a directory");
    let listed = run(Command::new("git").current_dir(root().join("relay/portal")).args([
        "ls-files",
        "--cached",
        "--others",
        "--exclude-standard",
        "build",
        "web",
        "dist",
    ]));
    for name in String::from_utf8_lossy(&listed.stdout).lines() {
        let (from, to) = (root().join("relay/portal").join(name), portal.join(name));
        if from.is_file() {
            std::fs::create_dir_all(to.parent().expect("a folder")).expect("a directory");
            std::fs::copy(from, to).expect("a copy");
        }
    }
    let manifest =
        "[package]\nname = \"pages\"\nversion = \"1.0.0\"\nedition = \"2024\"\nbuild = \"build/main.rs\"\n";
    std::fs::write(portal.join("Cargo.toml"), manifest).expect("a manifest");
    let program = "static FILES: &[(&str, &[u8])] = include!(concat!(env!(\"OUT_DIR\"), \"/pages.rs\"));\n\
                   fn main() { FILES.iter().for_each(|(name, bytes)| println!(\"{name} {}\", bytes.len())); }\n";
    std::fs::write(portal.join("src/main.rs"), program).expect("a program");
    let git = |args: &[&str]| run(Command::new("git").arg("-C").arg(&repository).args(args));
    git(&["init", "--quiet"]);
    git(&["add", "--all"]);
    git(&["-c", "user.name=qb", "-c", "user.email=qb@localhost", "commit", "--quiet", "-m", "pages"]);

    let broken = dir.path().join("broken");
    std::fs::create_dir(&broken).expect("a directory");
    std::os::unix::fs::symlink("/bin/false", broken.join("npm")).expect("an npm that does not start");
    let path = format!("{}:{}", broken.display(), std::env::var("PATH").expect("a PATH"));
    let refused = install(dir.path()).env("PATH", &path).output().expect("cargo");
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && said.contains("https://nodejs.org"), "{said}");

    run(install(dir.path()).env("PATH", &path).env("QB_WITHOUT_PAGES", "1"));
    assert_eq!(pages(dir.path()), "", "whoever wants no pages needs no npm");

    run(install(dir.path()).arg("--force"));
    let pages = pages(dir.path());
    assert!(
        pages.contains("index.html ") && pages.contains("assets/app.") && pages.contains(".wasm.br "),
        "{pages}"
    );
}

#[test]
fn a_package_that_cannot_be_installed_is_explained() {
    let dir = tempfile::tempdir().expect("a directory");
    let script = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("a program");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).expect("it can be started");
    };
    // An administrator whose Node.js is too old, and whose Debian has no restic.
    for tool in ["cat", "dirname", "env", "flock", "mkdir", "mktemp", "rm", "sed"] {
        std::os::unix::fs::symlink(Path::new("/usr/bin").join(tool), dir.path().join(tool)).expect("a link");
    }
    script("cargo", "exit 1");
    script("python3", "exit 1");
    script("id", "echo 0");
    script("node", "echo v24.0.0");
    script("npm", "exit 1");
    script("apt-get", "echo 'E: Unable to locate package restic' >&2; exit 100");
    for (part, words) in [
        ("restic", ["E: Unable to locate package restic", "apt-get install -y restic"]),
        ("node", ["Node.js 26", "https://nodejs.org"]),
    ] {
        let setup = Command::new(root().join(".ci/setup"))
            .arg(part)
            .env("PATH", dir.path())
            .output()
            .expect("it starts");
        let said = String::from_utf8_lossy(&setup.stderr);
        assert!(!setup.status.success() && words.iter().all(|word| said.contains(word)), "{said}");
    }
}

/// `cargo install` of the repository, with every folder of its own below `dir`.
fn install(dir: &Path) -> Command {
    let mut cargo = Command::new("cargo");
    cargo
        .args(["install", "--debug", "pages", "--git"])
        .arg(format!("file://{}", dir.join("repository").display()));
    cargo.arg("--root").arg(dir.join("installed")).env("CARGO_TARGET_DIR", dir.join("target"));
    cargo.env("CARGO_HOME", dir.join("cargo")).env_remove("QB_WITHOUT_PAGES");
    // The repository lacks the model, which would take minutes to compile.
    cargo.env("QB_MODULE_DIR", root().join("target/wasm"));
    cargo
}

fn pages(dir: &Path) -> String {
    String::from_utf8_lossy(&run(&mut Command::new(dir.join("installed/bin/pages"))).stdout).into_owned()
}

fn run(command: &mut Command) -> Output {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output
}
