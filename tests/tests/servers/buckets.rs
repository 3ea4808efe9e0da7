//! Versions, locks and uploads in parts, against MinIO, Garage, OpenSSH and a folder.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use qb_model::Millis;
use qb_model::standing::Target;
use qb_targets::{Listing, Store, StoredCopy};
use qb_tests::binaries::Binaries;
use qb_tests::servers::Server;
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use super::SOON;

pub(super) const MIB: usize = 1 << 20;
pub(super) const SITE: &str = "lyon-0a0b0c0d";

/// What somebody with MinIO's keys does beside qb.
pub(super) struct Bucket<'a>(pub(super) &'a Server, pub(super) PathBuf);

impl Bucket<'_> {
    /// Runs a script in which `s3 PATH ARGUMENTS` sends a request below the target's folder.
    pub(super) fn shell(&self, script: &str) -> Result<String> {
        let url = self.0.url.replace(' ', "%20");
        let script = format!(
            "sign() {{ as=$1; shift; curl -fsS --noproxy '*' -K user --cacert authority --aws-sigv4 aws:amz:us-east-1:$as \"$@\"; }}
            s3() {{ at=$1; shift; sign s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \"$@\" \"{url}/$at\"; }}
            {script}"
        );
        let ran = Command::new("sh").args(["-euc", &script]).current_dir(&self.1).output()?;
        ensure!(ran.status.success(), "{script}: {}", String::from_utf8_lossy(&ran.stderr));
        Ok(String::from_utf8(ran.stdout)?)
    }

    /// Stores a file with a lock that ends after so many seconds.
    pub(super) fn put_locked(&self, name: &str, content: &str, seconds: u32) -> Result<()> {
        self.shell(&format!(
            "s3 {name} -X PUT -d {content} -H \"content-md5: $(printf {content} | openssl md5 -binary | base64)\" \
             -H 'x-amz-object-lock-mode: COMPLIANCE' \
             -H \"x-amz-object-lock-retain-until-date: $(date -u -d '{seconds} seconds' +%FT%TZ)\""
        ))
        .map(drop)
    }

    /// Temporary keys that allow only these actions: access key, secret key and session token.
    fn keys(&self, actions: &[&str]) -> Result<[String; 3]> {
        let allow = json!({"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"]});
        self.keys_with(&json!([allow]))
    }

    fn keys_with(&self, statements: &Value) -> Result<[String; 3]> {
        let (policy, server) = (json!({"Version": "2012-10-17", "Statement": statements}), &self.0.url);
        let server = server.split("/backups").next().unwrap_or_default();
        let answer = self.shell(&format!(
            "sign sts {server}/ -d Action=AssumeRole -d Version=2011-06-15 --data-urlencode 'Policy={policy}'"
        ))?;
        let text =
            |name: &str| answer.split(&format!("<{name}>")).nth(1).and_then(|rest| rest.split('<').next());
        Ok(["AccessKeyId", "SecretAccessKey", "SessionToken"]
            .map(|name| text(name).unwrap_or_default().to_owned()))
    }
}

/// A line to a server that counts what is sent to it, and can break.
struct Meter {
    at: SocketAddr,
    /// Bytes that may still pass towards the server.
    left: Arc<AtomicI64>,
}

impl Meter {
    /// Every connection ends after 4 MiB from the server, so that a larger download has to be continued.
    fn to(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((server.ip(), 0))?;
        let meter = Self { at: listener.local_addr()?, left: Arc::new(i64::MAX.into()) };
        let left = Arc::clone(&meter.left);
        thread::spawn(move || -> io::Result<()> {
            loop {
                let (client, server, left) =
                    (listener.accept()?.0, TcpStream::connect(server)?, left.clone());
                let back = (server.try_clone()?, client.try_clone()?);
                thread::spawn(move || carry(&client, &server, &left));
                thread::spawn(move || carry(&back.0, &back.1, &AtomicI64::new(4 << 20)));
            }
        });
        Ok(meter)
    }
}

fn carry(mut from: &TcpStream, mut to: &TcpStream, left: &AtomicI64) -> io::Result<()> {
    let mut piece = vec![0; 64 * 1024];
    while let Ok(read @ 1..) = from.read(&mut piece) {
        if left.fetch_sub(read as i64, Relaxed) <= 0 || to.write_all(&piece[..read]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both).and(from.shutdown(Shutdown::Both))
}

pub(super) fn open(url: &str, secret: &str, trust: &str, lock_days: u16) -> Result<Store> {
    let trust = trust.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect();
    let (name, url, region) = ("far".parse()?, url.to_owned(), String::new());
    let target = Target { name, url, region, trust, kib_per_s: 0, lock_days, writers: Vec::new() };
    Ok(Store::open(&target, secret)?.with_part_bytes(5 * MIB as u64).with_outage(Duration::from_secs(2)))
}

/// The copy of a day in January, and a file with its content.
pub(super) fn backup(dir: &Path, day: u8, bytes: usize) -> Result<(StoredCopy, PathBuf)> {
    let name = format!("{SITE}.cluster-prod.202601{day:02}T000000Z.backup");
    let content =
        b"qb-backup/1\n".iter().copied().chain((0..).map(|n: u32| (n ^ (n >> 9) ^ (n >> 20)) as u8 ^ day));
    fs::write(dir.join(&name), Vec::from_iter(content.take(bytes)))?;
    Ok((StoredCopy::parse(&name, bytes as u64).context("a name")?, dir.join(name)))
}

fn now() -> Result<Millis> {
    Ok(Millis(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?))
}

pub(super) fn run<T>(work: impl Future<Output = io::Result<T>>) -> Result<T> {
    static RUNTIME: std::sync::LazyLock<io::Result<tokio::runtime::Runtime>> =
        std::sync::LazyLock::new(tokio::runtime::Runtime::new);
    Ok(RUNTIME.as_ref().ok().context("no runtime")?.block_on(work)?)
}

fn put(store: &Store, (copy, file): &(StoredCopy, PathBuf)) -> Result<()> {
    run(async { store.put(&store.list().await?, copy, file).await }).map(drop)
}

/// Deletes a copy. Returns whether some of it stays, with the note about that.
fn delete(store: &Store, copy: &StoredCopy) -> Result<Option<&'static str>> {
    let now = now()?;
    let kept = run(async { store.delete(&store.list().await?, copy, now).await })?;
    Ok(kept.map(|kept| kept.note.unwrap_or_default()))
}

fn sizes(store: &Store, copy: &StoredCopy) -> Result<Vec<u64>> {
    Ok(run(store.list())?.versions(copy).iter().map(|version| version.bytes).collect())
}

/// Runs `qb backup fetch` with only these variables. Returns what it printed.
fn fetch(Bucket(server, dir): &Bucket<'_>, variables: &[(&str, &str)], words: &[&str]) -> Result<String> {
    let mut command = Command::new(Binaries::find()?.qb);
    command.env_clear().env("HOME", dir).envs(variables.iter().copied()).current_dir(dir);
    let ran = command.args(["backup", "fetch", &server.url, "--trust", "authority"]).args(words).output()?;
    let said = String::from_utf8(ran.stdout)? + &String::from_utf8(ran.stderr)?;
    ensure!(ran.status.success(), "{said}");
    Ok(said)
}

/// A thief deletes one copy and overwrites another. Both are listed and fetched, with the keys of a profile.
fn theft(bucket: &Bucket<'_>) -> Result<()> {
    let Bucket(server, dir) = bucket;
    let store = open(&server.url, &server.secret, &server.trust, 1)?;
    let (deleted, overwritten) = (backup(dir, 1, 100)?, backup(dir, 2, 100)?);
    for copy in [&deleted, &overwritten, &overwritten] {
        put(&store, copy)?;
    }
    ensure!(sizes(&store, &overwritten.0)? == [100], "the same bytes were stored twice");
    let (first, second) = (deleted.0.name(), overwritten.0.name());
    bucket.shell(&format!("s3 {first} -X DELETE; s3 {second} -X PUT -d pay-the-ransom"))?;

    let (key, secret) = server.secret.trim().split_once('\n').context("two lines")?;
    fs::create_dir(dir.join(".aws"))?;
    let profiles = format!(
        "[default]\naccess_key=a\nsecret_key=b\n[qb]\naws_access_key_id={key}\naws_secret_access_key={secret}\n"
    );
    fs::write(dir.join(".aws/credentials"), profiles)?;
    let profile = [("AWS_PROFILE", "qb")];
    let listed = fetch(bucket, &profile, &[])?;
    ensure!(listed.matches(&first).count() == 2 && listed.matches(&second).count() == 3, "{listed}");
    for (name, file, warning) in
        [(&*first, &deleted.1, "was deleted"), ("prod", &overwritten.1, "overwritten")]
    {
        let said = fetch(bucket, &profile, &[name, "-o", "got.backup"])?;
        ensure!(
            said.contains(warning) && fs::read(dir.join("got.backup"))? == fs::read(file)?,
            "{name}: {said}"
        );
    }
    let thiefs = run(store.list())?.versions(&overwritten.0)[1].id.clone();
    fetch(bucket, &profile, &[&second, "--version-id", &thiefs, "-o", "got.backup"])?;
    ensure!(fs::read(dir.join("got.backup"))? == b"pay-the-ransom");
    ensure!(delete(&store, &deleted.0)? == Some("") && sizes(&store, &deleted.0)? == [100], "it is locked");
    Ok(())
}

/// Of two versions that both begin like a backup, neither is fetched unless it is named.
fn forgery(bucket: &Bucket<'_>) -> Result<()> {
    let Bucket(server, dir) = bucket;
    let (store, copy) = (open(&server.url, &server.secret, &server.trust, 0)?, backup(dir, 6, 100)?);
    let name = copy.0.name();
    bucket.shell(&format!("s3 {name} -X PUT -d qb-backup/1-forged"))?;
    put(&store, &copy)?;
    fs::write(dir.join("keys"), &server.secret)?;
    let words = [&*name, "--secret-file", "keys", "-o", "got.backup"];
    let said = fetch(bucket, &[], &words).err().context("one was chosen")?.to_string();
    let real = run(store.list())?.versions(&copy.0)[1].id.clone();
    ensure!(said.contains("--version-id") && said.contains(&real), "{said}");
    fetch(bucket, &[], &[&words[..], &["--version-id", real.as_str()]].concat())?;
    ensure!(fs::read(dir.join("got.backup"))? == fs::read(&copy.1)?);
    Ok(())
}

/// A version that is encrypted with somebody's own key hinders neither storing, fetching nor deleting.
fn ransom(bucket: &Bucket<'_>) -> Result<()> {
    let Bucket(server, dir) = bucket;
    let (store, copy) = (open(&server.url, &server.secret, &server.trust, 0)?, backup(dir, 7, 100)?);
    // Some versions of curl sign these headers in the wrong order, so this one name may be written without keys.
    let (name, url) = (copy.0.name(), server.url.replace(' ', "%20"));
    let rule = json!({
        "Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:PutObject"],
        "Resource": [format!("arn:aws:s3:::backups/*{name}")],
    });
    let policy = json!({"Version": "2012-10-17", "Statement": [rule]});
    let root = url.split("/our").next().unwrap_or_default();
    bucket.shell(&format!(
        "sign s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -X PUT '{root}?policy=' -d '{policy}'
        key=$(printf %032d 7); sse=x-amz-server-side-encryption-customer
        curl -fsS --noproxy '*' --cacert authority -T {name} {url}/{name} -H \"$sse-algorithm: AES256\" \
        -H \"$sse-key: $(printf $key | base64)\" -H \"$sse-key-md5: $(printf $key | openssl md5 -binary | base64)\""
    ))?;
    put(&store, &copy)?;
    let (listed, got) = (run(store.list())?, dir.join("got.backup"));
    run(store.get(&listed, &copy.0, None, &got))?;
    ensure!(fs::read(got)? == fs::read(&copy.1)?);
    ensure!(delete(&store, &copy.0)? == Some("") && sizes(&store, &copy.0)?.len() == 1);
    Ok(())
}

/// A copy is stored again if its lock can be lifted, or is shorter than the target asks for.
fn weak_locks(bucket: &Bucket<'_>) -> Result<()> {
    let Bucket(server, dir) = bucket;
    let store = |days| open(&server.url, &server.secret, &server.trust, days);
    let (begun, short) = (backup(dir, 8, 6 * MIB)?, backup(dir, 9, 100)?);
    let name = begun.0.name();
    bucket.shell(&format!(
        "s3 '{name}?uploads=' -X POST -H 'x-amz-object-lock-mode: GOVERNANCE' \
         -H \"x-amz-object-lock-retain-until-date: $(date -u -d '9 days' +%FT%TZ)\""
    ))?;
    put(&store(1)?, &begun)?;
    let head = bucket.shell(&format!("s3 {name} -I"))?;
    ensure!(head.contains("COMPLIANCE"), "{head}");
    for days in [1, 9_000, 9_000] {
        put(&store(days)?, &short)?;
    }
    ensure!(sizes(&store(0)?, &short.0)? == [100, 100]);
    Ok(())
}

/// Space is freed when a lock has ended, also behind a delete marker, and what others stored stays.
fn retention(bucket: &Bucket<'_>) -> Result<()> {
    let Bucket(server, dir) = bucket;
    let store = open(&server.url, &server.secret, &server.trust, 0)?;
    let (hidden, shared) = (backup(dir, 3, 0)?.0, backup(dir, 4, 0)?.0);
    for copy in [&hidden, &shared] {
        bucket.put_locked(&copy.name(), "qb-backup/1", 4)?;
    }
    bucket.shell(&format!(
        "s3 {} -X DELETE; s3 {} -X PUT -d somebody-elses-data",
        hidden.name(),
        shared.name()
    ))?;
    eventually(SOON, "the locks end", || {
        ensure!(delete(&store, &shared)? == Some("") && sizes(&store, &shared)? == [19]);
        ensure!(delete(&store, &hidden)?.is_none());
        Ok(())
    })?;
    ensure!(delete(&store, &shared)? == Some("") && sizes(&store, &shared)? == [19], "it is not qb's");
    let url = server.url.split("/our").next().unwrap_or_default();
    let left =
        bucket.shell(&format!("sign s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' '{url}?versions='"))?;
    ensure!(left.contains(&shared.name()) && !left.contains(&hidden.name()), "{left}");
    Ok(())
}

/// Keys with fewer rights work, and qb says what they cannot do. They are temporary, so each request needs their token.
fn few_rights(bucket: &Bucket<'_>) -> Result<()> {
    let Bucket(server, dir) = bucket;
    let plain = ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"];
    let [key, secret, token] = bucket.keys(&plain)?;
    let variables =
        [("AWS_ACCESS_KEY_ID", &*key), ("AWS_SECRET_ACCESS_KEY", &secret), ("AWS_SESSION_TOKEN", &token)];
    ensure!(fetch(bucket, &variables, &[])?.contains(SITE) && fetch(bucket, &variables[..2], &[]).is_err());

    // MinIO derives the rights for versions from the plain ones, unless they are denied.
    let without = |denied: &str| {
        let rule = |effect, actions: &[&str]| json!({"Effect": effect, "Action": actions, "Resource": ["arn:aws:s3:::*"]});
        let keys = bucket.keys_with(&json!([rule("Allow", &plain), rule("Deny", &[denied])]))?;
        open(&server.url, &keys.join("\n"), &server.trust, 0)
    };
    let (store, copy) = (without("s3:DeleteObjectVersion")?, backup(dir, 5, 6 * MIB)?);
    put(&store, &copy)?;
    let note = run(store.clean_up(SITE, &[]))?;
    ensure!(note.is_some_and(|note| note.contains("s3:ListBucketMultipartUploads")), "{note:?}");
    let note = delete(&store, &copy.0)?;
    ensure!(note.is_some_and(|note| note.contains("s3:DeleteObjectVersion")), "{note:?}");
    ensure!(run(store.list())?.is_deleted(&copy.0), "it is not even hidden");
    Ok(())
}

/// Copies are found behind more other files than a page of a listing has.
fn many_pages(bucket: &Bucket<'_>) -> Result<()> {
    let store = open(&bucket.0.url, &bucket.0.secret, &bucket.0.trust, 0)?;
    let before = run(store.list())?.copies;
    bucket.shell("s3 'a[1-1001]' -X PUT -d x")?;
    ensure!(!before.is_empty() && run(store.list())?.copies == before);
    Ok(())
}

/// A server without TLS behind Amazon's answer to keys that lack s3:ListBucketVersions. MinIO grants it with s3:ListBucket.
fn denying_versions(server: SocketAddr) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((server.ip(), 0))?;
    let at = listener.local_addr()?;
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (mut client, mut head) = (listener.accept()?.0, String::new());
            let mut reader = io::BufReader::new(&client);
            while !head.ends_with("\r\n\r\n") && io::BufRead::read_line(&mut reader, &mut head)? > 0 {}
            if head.contains("versions=") {
                let body = "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>";
                write!(client, "HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n{body}")?;
                continue;
            }
            let mut server = TcpStream::connect(server)?;
            server.write_all(head.replace("\r\n\r\n", "\r\nconnection: close\r\n\r\n").as_bytes())?;
            io::copy(&mut server, &mut client)?;
        }
    });
    Ok(at)
}

/// An upload that a broken line has ended continues in another process, and one that is not wanted any more is deleted.
fn interrupted(dir: &Path, server: &Server, at: SocketAddr, lock_days: u16) -> Result<()> {
    let meter = Meter::to(at)?;
    let url = server.url.replace(&at.to_string(), &meter.at.to_string());
    let store = || open(&url, &server.secret, &server.trust, lock_days);
    let (wanted, abandoned) = (backup(dir, 10, 11 * MIB)?, backup(dir, 11, 11 * MIB)?);
    let sent = |copy| -> Result<i64> {
        meter.left.store(i64::MAX, Relaxed);
        put(&store()?, copy)?;
        Ok((i64::MAX - meter.left.load(Relaxed)) >> 20)
    };
    for copy in [&wanted, &abandoned] {
        meter.left.store(6 << 20, Relaxed);
        ensure!(put(&store()?, copy).is_err(), "the line did not break");
    }
    meter.left.store(i64::MAX, Relaxed);
    ensure!(
        run(store()?.list())?.copies.iter().all(|copy| copy.taken < wanted.0.taken),
        "half a copy is listed"
    );
    ensure!(run(store()?.clean_up("other-00000000", &[]))?.is_none());
    ensure!(run(store()?.clean_up(SITE, &[wanted.0.name()]))?.is_none());
    let mib = (sent(&wanted)?, sent(&abandoned)?, sent(&wanted)?);
    ensure!(mib == (6, 11, 0), "MiB that were sent: {mib:?}");
    Ok(())
}

/// In a folder, a large copy continues behind its beginning, and a wrong beginning is found.
fn continued(dir: &Path, store: &Store, folder: &Path) -> Result<()> {
    let copy = backup(dir, 10, 6 * MIB)?;
    let (name, content) = (copy.0.name(), fs::read(&copy.1)?);
    let part = |name: &str| folder.join(format!("{name}.part"));
    fs::write(part(&name), vec![0; MIB])?;
    let error = put(store, &copy).err().context("it began again")?;
    ensure!(error.to_string().contains("different content") && !folder.join(&name).exists(), "{error}");
    let others = [name.replace("0110", "0109"), name.replace("lyon", "oslo"), "notes".to_owned()];
    for name in others.iter().chain([&name]) {
        fs::write(part(name), &content[..MIB])?;
    }
    run(store.clean_up(SITE, std::slice::from_ref(&name)))?;
    ensure!(others.each_ref().map(|name| part(name).exists()) == [false, true, true] && part(&name).exists());
    run(store.put(&Listing::default(), &copy.0, &copy.1))?;
    ensure!(fs::read(folder.join(&name))? == content && !part(&name).exists());
    fs::write(part(&name), vec![0; MIB])?;
    ensure!(run(store.put(&Listing::default(), &copy.0, &copy.1)).is_err() && !part(&name).exists());
    ensure!(fs::read(folder.join(&name))? == content, "a wrong file got the final name");
    Ok(())
}

#[test]
fn a_bucket_with_object_lock_outlasts_a_thief_and_frees_its_space() -> Result<()> {
    let (dir, at) = (tempfile::tempdir()?, ([127, 0, 223, 1], 9000).into());
    let server = Server::minio(dir.path(), at)?;
    let bucket = Bucket(&server, dir.path().to_owned());
    let failures = [
        ("theft", theft(&bucket)),
        ("retention", retention(&bucket)),
        ("few rights", few_rights(&bucket)),
        ("forgery", forgery(&bucket)),
        ("ransom", ransom(&bucket)),
        ("weak locks", weak_locks(&bucket)),
        ("interrupted", interrupted(dir.path(), &server, at, 1)),
        ("many pages", many_pages(&bucket)),
    ];
    let failures = Vec::from_iter(
        failures.iter().filter_map(|(stage, result)| Some(format!("{stage}: {:#}", result.as_ref().err()?))),
    );
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn a_server_without_versions_says_so_and_takes_parts() -> Result<()> {
    let (dir, at) = (tempfile::tempdir()?, ([127, 0, 223, 2], 3900).into());
    let server = Server::garage(dir.path(), at)?;
    interrupted(dir.path(), &server, at, 0)?;
    let store = open(&server.url, &server.secret, "", 0)?;
    let listed = run(store.list())?;
    ensure!(
        listed.note.is_some_and(|note| note.contains("no versions")) && listed.copies.len() == 2,
        "{listed:?}"
    );
    let store = open(&format!("http://{}/backups", denying_versions(at)?), &server.secret, "", 0)?;
    let note = run(store.list())?.note;
    ensure!(note.is_some_and(|note| note.contains("allow s3:ListBucketVersions")), "{note:?}");
    ensure!(delete(&store, &listed.copies[0])?.is_none() && run(store.list())?.copies == listed.copies[1..]);
    Ok(())
}

#[test]
fn large_copies_continue_over_ssh_and_on_a_share() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let server = Server::ssh(dir.path(), ([127, 0, 223, 3], 2222).into())?;
    continued(
        dir.path(),
        &open(&server.url, &server.secret, &server.trust, 0)?,
        &dir.path().join("our backups"),
    )?;
    let share = dir.path().join("share");
    fs::create_dir(&share)?;
    continued(dir.path(), &open(&format!("file://{}", share.display()), "", "", 0)?, &share)
}
