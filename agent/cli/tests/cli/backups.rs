//! Files with backups of clusters.

use qb_backup::Description;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::words::fingerprint;
use qb_model::{Digest, Millis, SiteId};

use crate::door::qb;

#[test]
fn a_file_says_what_it_holds_and_another_what_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let key = SecretKey::from_bytes(&[1; 32]).public_key();
    let backup = Description {
        site: SiteId(Digest([1; 32])),
        cluster: "prod".parse().unwrap(),
        taken: Millis(1_780_000_000_000),
        version: "1.35.2".parse().unwrap(),
        digest: Digest([2; 32]),
        bytes: 52_428_800,
        revision: 9,
        keys: 1_234,
        pods: "10.244.0.0/16".parse().unwrap(),
        services: None,
    };
    let mut file = Vec::new();
    qb_backup::seal(backup, &[key], b"{}", &mut &b"snapshot"[..], &mut file).unwrap();
    let write = |name: &str, bytes: &[u8]| std::fs::write(folder.path().join(name), bytes).unwrap();
    write("prod.backup", &file);
    write("lyon.backup", b"qb-site\0and more");
    write("sealed.backup", b"qb-sealed/1\n{}\n");
    write("notes.txt", b"something");

    let shown = qb(folder.path(), &["backup", "show", "prod.backup", "--utc"]);
    assert_eq!(shown.code, 0, "{}", shown.err);
    let key = fingerprint(&key.0);
    let id = qb_cli::cmd::backup::id::of(&"prod".parse().unwrap(), Millis(1_780_000_000_000));
    for part in ["Cluster prod, Kubernetes 1.35.2, taken 28 May 2026", "50 MiB with 1,234 keys", &key, &id] {
        assert!(shown.out.contains(part), "{part}: {}", shown.out);
    }
    for (name, remedy) in [
        ("lyon.backup", "qb site restore lyon.backup"),
        ("sealed.backup", "qb site restore sealed.backup"),
        ("notes.txt", "qb backup save BACKUP"),
        ("absent", "No such file"),
    ] {
        let refused = qb(folder.path(), &["backup", "show", name]);
        assert!(refused.code != 0 && refused.err.contains(remedy), "{name}: {}", refused.err);
    }
}
