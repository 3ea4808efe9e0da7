//! Images from a registry with the shapes of the real ones.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use axum::body::Body;
use axum::response::Response;
use qb_fetch::{Artifact, Checksum, ErrorKind, Fetched, Mirrors, Signature, verify_archive};
use serde_json::{Value, json};

use crate::common::{Counts, Seen, Server, broken, fetch, fetcher, fetcher_with, file, status};

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// What a registry holds: documents and blobs by the ends of their paths.
#[derive(Clone, Default)]
pub(crate) struct Content(BTreeMap<String, (String, Vec<u8>)>);

impl Content {
    fn add(&mut self, kind: &str, media: &str, bytes: Vec<u8>) -> Value {
        let digest = Checksum::of(&bytes).to_string();
        let descriptor = json!({ "mediaType": media, "digest": digest, "size": bytes.len() });
        self.0.insert(format!("{kind}/{digest}"), (media.to_owned(), bytes));
        descriptor
    }

    /// An image for two architectures with layers of every packing; the digest of its index.
    pub(crate) fn image(&mut self, tag: &str) -> String {
        let mut entries = Vec::new();
        for arch in ["amd64", "arm64"] {
            let (first, second, empty) = (layer("gzip"), layer(arch), vec![0; 1024]);
            let plain = [&first, &second, &empty, &empty].map(|layer| Checksum::of(layer).to_string());
            let rootfs = json!({ "type": "layers", "diff_ids": plain });
            let config = json!({ "architecture": arch, "os": "linux", "rootfs": rootfs });
            let kind = "application/vnd.oci.image.config.v1+json";
            let config = self.add("blobs", kind, config.to_string().into_bytes());
            let layers = [
                ("tar+gzip", gzip(&first)),
                ("tar+zstd", zstd(&second)),
                ("tar", empty.clone()),
                ("tar", empty),
            ];
            let layers: Vec<Value> = layers
                .into_iter()
                .map(|(kind, bytes)| {
                    self.add("blobs", &format!("application/vnd.oci.image.layer.v1.{kind}"), bytes)
                })
                .collect();
            let manifest =
                json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers });
            let mut entry = self.add("manifests", MANIFEST, manifest.to_string().into_bytes());
            entry["platform"] = json!({ "os": "linux", "architecture": arch });
            entries.push(entry);
        }
        let index =
            json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": entries }).to_string().into_bytes();
        let descriptor = self.add("manifests", INDEX, index.clone());
        self.0.insert(format!("manifests/{tag}"), (INDEX.to_owned(), index));
        descriptor["digest"].as_str().unwrap().to_owned()
    }

    /// Everything by its path below an image's, each after what it names: blobs, manifests, indexes.
    pub(crate) fn in_order(&self) -> Vec<(String, String, Vec<u8>)> {
        let mut all: Vec<_> =
            self.0.iter().map(|(path, (kind, bytes))| (path.clone(), kind.clone(), bytes.clone())).collect();
        all.sort_by_key(|(path, kind, _)| (path.starts_with("manifests/"), kind == INDEX));
        all
    }

    /// The answer of a registry that asks nobody who he is.
    pub(crate) fn answer(&self, seen: &Seen) -> Response {
        let found = self.0.iter().find(|(end, _)| seen.path.starts_with("/v2/") && seen.path.ends_with(*end));
        let Some((_, (kind, bytes))) = found else { return status(404, &[]) };
        let mut response = file(seen, bytes, "\"1\"");
        response.headers_mut().insert("content-type", kind.parse().unwrap());
        response
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    flate2::read::GzEncoder::new(bytes, flate2::Compression::fast()).read_to_end(&mut packed).unwrap();
    packed
}

/// A layer with one empty file.
fn layer(name: &str) -> Vec<u8> {
    let mut layer = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(0);
    layer.append_data(&mut header, name, std::io::empty()).unwrap();
    layer.into_inner().unwrap()
}

/// A frame of zstd with one block that is not compressed: magic, sizes in two bytes, the last block, its length.
fn zstd(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).unwrap();
    let size = u16::try_from(length - 256).unwrap().to_le_bytes();
    let block = (length << 3 | 1).to_le_bytes();
    [&[0x28, 0xb5, 0x2f, 0xfd, 0x60], &size[..], &block[..3], bytes].concat()
}

/// The files of an archive, by their paths.
pub(crate) fn archive(path: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut archive = tar::Archive::new(std::fs::File::open(path).unwrap());
    let entries = archive.entries().unwrap().map(|entry| {
        let mut entry = entry.unwrap();
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        (entry.path().unwrap().to_str().unwrap().to_owned(), bytes)
    });
    entries.collect()
}

/// Asserts that an archive is complete and for an architecture; its names.
pub(crate) fn check(fetched: &Fetched, arch: &str) -> Value {
    let files = archive(&fetched.path);
    for (path, bytes) in files.iter().filter(|(path, _)| path.starts_with("blobs/")) {
        assert_eq!(*path, format!("blobs/sha256/{}", Checksum::of(bytes).hex()));
    }
    let read = |path: &str| -> Value { serde_json::from_slice(&files[path]).unwrap() };
    assert!(files.contains_key(&format!("blobs/sha256/{}", fetched.digest.hex())));
    assert_eq!(read("oci-layout")["imageLayoutVersion"], "1.0.0");
    let table = read("manifest.json");
    assert_eq!(read(table[0]["Config"].as_str().unwrap())["architecture"], arch);
    let top = &read("index.json")["manifests"][0];
    assert_eq!(top["annotations"]["io.containerd.image.name"], table[0]["RepoTags"][0]);
    let manifest = read(&format!("blobs/{}", top["digest"].as_str().unwrap().replace(':', "/")));
    let path = |layer: &Value| format!("blobs/{}", layer["digest"].as_str().unwrap().replace(':', "/"));
    let layers: Vec<String> = manifest["layers"].as_array().unwrap().iter().map(path).collect();
    assert_eq!(table[0]["Layers"], json!(layers));
    assert!(layers.iter().all(|layer| files.contains_key(layer)));
    table[0]["RepoTags"].clone()
}

#[tokio::test]
async fn the_image_of_an_architecture_becomes_an_archive() {
    let folder = tempfile::tempdir().unwrap();
    let mut content = Content::default();
    let digest = content.image("3.10");
    let server = Server::start(move |seen, _| content.answer(seen)).await;
    let name = format!("{}/k8s/pause:3.10", server.host);
    let counts = Counts::default();
    let (fetcher, _) = fetcher(folder.path());
    let wanted = ["x86_64", "arm64"].map(|arch| Artifact::image(&name, Some(&digest), arch).unwrap());
    let got = fetcher.fetch(&wanted, &|event| counts.listen(event)).await.unwrap();
    for (one, arch) in got.iter().zip(["amd64", "arm64"]) {
        assert_eq!(check(one, arch), json!([name]));
        assert_eq!((one.origin.clone(), one.pinned), (format!("{name}@{digest}"), true));
    }
    assert!(counts.last().iter().all(|(done, total)| Some(*done) == *total), "{:?}", counts.last());
    let (bytes, requests) = (std::fs::read(&got[0].path).unwrap(), server.seen().len());
    let again = fetcher.fetch(&wanted, &|_| ()).await.unwrap();
    assert_eq!((again, std::fs::read(&got[0].path).unwrap()), (got, bytes));
    assert_eq!(server.seen().len(), requests, "what is pinned and in the store needs no registry");
}

#[tokio::test]
async fn tags_are_looked_up_each_time() {
    let folder = tempfile::tempdir().unwrap();
    let mut content = Content::default();
    let digest = content.image("latest");
    let server = Server::start(move |seen, _| content.answer(seen)).await;
    let wanted = Artifact::image(&format!("{}/app", server.host), None, "amd64").unwrap();
    let (fetcher, _) = fetcher(folder.path());
    let got = fetch(&fetcher, wanted.clone()).await.unwrap();
    assert_eq!((got.digest.to_string(), got.pinned), (digest, false));
    let requests = server.seen().len();
    fetch(&fetcher, wanted).await.unwrap();
    assert_eq!(server.paths()[requests..], ["/v2/app/manifests/latest"]);
}

#[tokio::test]
async fn what_differs_or_is_missing_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut content = Content::default();
    let digest = content.image("1");
    let other = Checksum::of(b"other").to_string();
    let mut evil = content.clone();
    let (kind, bytes) = content.0[&format!("manifests/{digest}")].clone();
    evil.0.insert(format!("manifests/{other}"), (kind, bytes));
    // Layers are swapped in a second registry.
    let mut swapped = content.clone();
    for (path, (_, bytes)) in &mut swapped.0 {
        if path.starts_with("blobs/") {
            bytes[0] ^= 1;
        }
    }
    let (first, second) = (
        Server::start(move |seen, _| evil.answer(seen)).await,
        Server::start(move |seen, _| swapped.answer(seen)).await,
    );
    let (fetcher, _) = fetcher(folder.path());
    for (server, name, pinned, arch, kind, reason) in [
        (
            &first,
            "a:1",
            Some(&other),
            "amd64",
            ErrorKind::Mismatch,
            format!("its digest is {digest}, not {other}"),
        ),
        (&first, "a:1", None, "s390x", ErrorKind::Mismatch, "only for: amd64, arm64".to_owned()),
        (&first, "a:2", None, "amd64", ErrorKind::Refused, "does not have it".to_owned()),
        (&second, "a:1", None, "amd64", ErrorKind::Mismatch, "its digest is sha256:".to_owned()),
    ] {
        let wanted =
            Artifact::image(&format!("{}/{name}", server.host), pinned.map(String::as_str), arch).unwrap();
        let error = fetch(&fetcher, wanted).await.unwrap_err();
        assert_eq!(error.kind, kind, "{error}");
        assert!(error.reason.contains(&reason), "{error}");
    }
}

/// A registry that wants a token for everything, sends layers from elsewhere and breaks one of them off.
struct Guarded {
    registry: Server,
    tokens: Server,
    objects: Server,
}

impl Guarded {
    async fn start() -> Self {
        let mut content = Content::default();
        content.image("1");
        let held = content.clone();
        let objects = Server::start(move |seen, before| {
            let path = seen.path.replace("/objects", "/v2").replace("?signature=secret", "");
            let whole = held.answer(&Seen { path, ..seen.clone() });
            match before {
                0 => broken(whole, &[], 5000),
                _ => whole,
            }
        })
        .await;
        let tokens = Server::start(|seen, before| match (seen.header("authorization"), seen.body.as_str()) {
            (Some("Basic bWU6cHc="), _) if before == 0 => status(429, &[("retry-after", "3")]),
            (Some("Basic bWU6cHc="), _) => {
                let mut response = status(200, &[]);
                *response.body_mut() =
                    Body::from(r#"{"token": "t1", "access_token": "t1", "expires_in": 300}"#);
                response
            }
            (None, body)
                if body.contains("grant_type=refresh_token") && body.contains("refresh_token=long") =>
            {
                let mut response = status(200, &[]);
                *response.body_mut() = Body::from(r#"{"access_token": "t1"}"#);
                response
            }
            _ => status(401, &[]),
        })
        .await;
        let challenge = format!(r#"Bearer realm="{}",service="registry""#, tokens.url("/token?a=b"));
        let to = objects.url("/objects");
        let registry = Server::start(move |seen, _| match seen.header("authorization") {
            Some("Bearer t1") if seen.path.contains("/blobs/") => {
                let location = format!("{to}{}?signature=secret", seen.path.trim_start_matches("/v2"));
                status(307, &[("location", &location)])
            }
            Some("Bearer t1") => content.answer(seen),
            _ => status(401, &[("www-authenticate", &challenge)]),
        })
        .await;
        Self { registry, tokens, objects }
    }

    fn image(&self) -> Artifact {
        Artifact::image(&format!("{}/team/app:1", self.registry.host), None, "amd64").unwrap()
    }
}

#[tokio::test]
async fn registries_get_tokens_and_object_stores_get_none() {
    let folder = tempfile::tempdir().unwrap();
    let guarded = Guarded::start().await;
    std::fs::create_dir(folder.path().join(".docker")).unwrap();
    let logins =
        format!(r#"{{"auths": {{"http://{}/v2/": {{"auth": "bWU6cHc="}}}}}}"#, guarded.registry.host);
    std::fs::write(folder.path().join(".docker/config.json"), logins).unwrap();
    let env = [("HOME", folder.path().to_str().unwrap())];
    let (fetcher, pauses) = fetcher_with(folder.path(), &env, |_| ()).unwrap();
    check(&fetch(&fetcher, guarded.image()).await.unwrap(), "amd64");
    assert_eq!(
        guarded.tokens.paths(),
        ["/token?a=b&service=registry&scope=repository%3Ateam%2Fapp%3Apull"; 2],
        "one token for all layers, after one pause"
    );
    assert_eq!(pauses.lock().unwrap()[0], 3000);
    assert!(guarded.objects.seen().iter().all(|seen| seen.header("authorization").is_none()));
    assert!(guarded.registry.seen().iter().all(|seen| !format!("{seen:?}").contains("bWU6cHc")));
}

#[tokio::test]
async fn programs_that_keep_logins_are_asked() {
    let folder = tempfile::tempdir().unwrap();
    let guarded = Guarded::start().await;
    let program = folder.path().join("docker-credential-vault");
    let script = format!(
        "#!/bin/sh\nread -r server\n[ \"$1\" = get ] && [ \"$server\" = {} ] || exit 1\n\
         echo '{{\"Username\": \"<token>\", \"Secret\": \"long\"}}'\n",
        guarded.registry.host
    );
    std::fs::write(&program, script).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    std::fs::write(folder.path().join("config.json"), r#"{"credsStore": "vault"}"#).unwrap();
    let path = format!("{}:/usr/bin:/bin", folder.path().display());
    let env = [("DOCKER_CONFIG", folder.path().to_str().unwrap()), ("PATH", &path)];
    let (fetcher, _) = fetcher_with(folder.path(), &env, |_| ()).unwrap();
    check(&fetch(&fetcher, guarded.image()).await.unwrap(), "amd64");
    assert_eq!(guarded.tokens.paths(), ["/token"]);
}

#[tokio::test]
async fn a_login_that_cannot_be_read_matters_only_where_one_is_needed() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("config.json"), r#"{"credsStore": "desktop"}"#).unwrap();
    let env = [("DOCKER_CONFIG", folder.path().to_str().unwrap()), ("PATH", "/nowhere")];
    let (fetcher, _) = fetcher_with(folder.path(), &env, |_| ()).unwrap();
    // This registry gives a token to everybody.
    let mut content = Content::default();
    content.image("1");
    let server = Server::start(move |seen, _| match seen.header("authorization") {
        _ if seen.path.starts_with("/token") => {
            let mut response = status(200, &[]);
            *response.body_mut() = Body::from(r#"{"token": "anybody"}"#);
            response
        }
        Some("Bearer anybody") => content.answer(seen),
        _ => {
            let realm = format!("Bearer realm=\"http://{}/token\"", seen.header("host").unwrap());
            status(401, &[("www-authenticate", &realm)])
        }
    })
    .await;
    let public = Artifact::image(&format!("{}/app:1", server.host), None, "amd64").unwrap();
    check(&fetch(&fetcher, public).await.unwrap(), "amd64");
    let error = fetch(&fetcher, Guarded::start().await.image()).await.unwrap_err();
    assert_eq!(error.subject, "docker-credential-desktop");
    assert!(error.reason.contains("cannot be started"), "{error}");
}

#[tokio::test]
async fn a_registry_gets_back_a_token_that_is_not_ascii() {
    let folder = tempfile::tempdir().unwrap();
    let mut content = Content::default();
    content.image("1");
    let server = Server::start(move |seen, _| match seen.header("authorization") {
        _ if seen.path.starts_with("/token") => Response::new(Body::from(r#"{"token": "clé"}"#)),
        Some("Bearer clé") => content.answer(seen),
        _ => {
            let realm = format!("Bearer realm=\"http://{}/token\"", seen.header("host").unwrap());
            status(401, &[("www-authenticate", &realm)])
        }
    })
    .await;
    let image = Artifact::image(&format!("{}/app:1", server.host), None, "amd64").unwrap();
    check(&fetch(&fetcher(folder.path()).0, image).await.unwrap(), "amd64");
}

#[tokio::test]
async fn a_wrong_login_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let guarded = Guarded::start().await;
    let logins = folder.path().join("auth.json");
    let text =
        format!(r#"{{"auths": {{"{}": {{"username": "me", "password": "wrong"}}}}}}"#, guarded.registry.host);
    std::fs::write(&logins, text).unwrap();
    let env = [("REGISTRY_AUTH_FILE", logins.to_str().unwrap())];
    let (fetcher, _) = fetcher_with(folder.path(), &env, |_| ()).unwrap();
    let error = fetch(&fetcher, guarded.image()).await.unwrap_err();
    assert!(error.reason.contains("refuses the login"), "{error}");
    assert!(!format!("{error:?}").contains("wrong"), "{error:?}");
}

#[tokio::test]
async fn images_come_from_mirrors_under_their_own_names() {
    let folder = tempfile::tempdir().unwrap();
    let mut content = Content::default();
    let digest = content.image("3.10");
    let server = Server::start(move |seen, _| content.answer(seen)).await;
    let mirrors =
        Mirrors::parse_file("mirrors.toml", &format!("\"registry.k8s.io\" = \"{}\"", server.url("/k8s")))
            .unwrap();
    let (fetcher, _) = fetcher_with(folder.path(), &[], |options| options.mirrors = mirrors).unwrap();
    let wanted = Artifact::image("registry.k8s.io/pause:3.10", Some(&digest), "amd64").unwrap();
    let got = fetch(&fetcher, wanted.clone()).await.unwrap();
    assert_eq!(check(&got, "amd64"), json!(["registry.k8s.io/pause:3.10"]));
    assert_eq!(got.origin, format!("registry.k8s.io/pause:3.10@{digest}"));
    assert_eq!(server.paths()[0], format!("/v2/k8s/pause/manifests/{digest}"));
    assert!(matches!(&got.signature, Signature::Unverified { reason } if reason.contains(".sig")), "{got:?}");

    let renamed =
        fetch(&fetcher, wanted.archived_as("k8s.gcr.io/pause:3.10".parse().unwrap())).await.unwrap();
    assert_eq!(check(&renamed, "amd64"), json!(["k8s.gcr.io/pause:3.10"]));
    assert_eq!(renamed.origin, got.origin);
}

#[tokio::test]
async fn an_image_with_the_signature_of_another_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut content = Content::default();
    let digest = content.image("3.10");
    let list = include_bytes!("../data/pause-3.10.sig.json").to_vec();
    content.0.insert(format!("manifests/{}.sig", digest.replace(':', "-")), (MANIFEST.to_owned(), list));
    let payload = include_bytes!("../data/pause-3.10.payload.json").to_vec();
    content.add("blobs", "application/octet-stream", payload);
    let server = Server::start(move |seen, _| content.answer(seen)).await;
    let mirrors = Mirrors::all(&server.url("")).unwrap();
    let (fetcher, _) = fetcher_with(folder.path(), &[], |options| options.mirrors = mirrors).unwrap();
    for pinned in [None, Some(digest.as_str())] {
        let wanted = Artifact::image("registry.k8s.io/pause:3.10", pinned, "amd64").unwrap();
        let error = fetch(&fetcher, wanted).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Mismatch);
        assert!(
            error.reason.contains("its signature is invalid: the signature is for another image"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn archives_are_verified_again_without_a_registry() {
    let folder = tempfile::tempdir().unwrap();
    let mut content = Content::default();
    content.image("1");
    let server = Server::start(move |seen, _| content.answer(seen)).await;
    let name = format!("{}/app:1", server.host);
    let (fetcher, _) = fetcher(folder.path());
    let got = fetch(&fetcher, Artifact::image(&name, None, "amd64").unwrap()).await.unwrap();
    let bytes = std::fs::read(&got.path).unwrap();
    assert_eq!(verify_archive(bytes.as_slice(), &got.digest), Ok(name));
    let other = Checksum::of(b"other");
    assert!(verify_archive(bytes.as_slice(), &other).unwrap_err().contains(&other.hex()));
    assert!(verify_archive(&bytes[..5000], &got.digest).is_err());
    let named: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"/app:1")).collect();
    assert_eq!(named.len(), 2, "one name for docker, one for containerd");
    for at in named {
        let mut renamed = bytes.clone();
        renamed[at + 5] = b'2';
        assert!(verify_archive(renamed.as_slice(), &got.digest).unwrap_err().contains("do not match"));
    }
    // Each file of the archive is damaged once, but for the file that only names the layout's version.
    let files = archive(&got.path);
    for (path, text) in files.iter().filter(|(path, _)| *path != "oci-layout") {
        let at = bytes.windows(text.len()).position(|window| window == text.as_slice()).unwrap();
        let mut damaged = bytes.clone();
        damaged[at + text.len() / 2] ^= 1;
        assert!(verify_archive(damaged.as_slice(), &got.digest).is_err(), "{path}");
    }
    // A second table of contents, which a runtime would read instead, and a file of nobody.
    for path in ["manifest.json", "other.json"] {
        let mut more = tar::Builder::new(bytes[..bytes.len() - 1024].to_vec());
        let mut header = tar::Header::new_gnu();
        header.set_size(3);
        more.append_data(&mut header, path, b" []".as_slice()).unwrap();
        let why = verify_archive(more.into_inner().unwrap().as_slice(), &got.digest).unwrap_err();
        assert!(why.contains("is unexpected or appears twice"), "{path}: {why}");
    }
}
