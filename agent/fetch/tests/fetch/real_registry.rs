//! Debian's `docker-registry` instead of our own idea of a registry; `.ci/setup registry` installs it.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use qb_fetch::{Artifact, ErrorKind};
use reqwest::{Client, StatusCode, Url};
use serde_json::json;

use crate::common::{fetch, fetcher, fetcher_with};
use crate::images::{Content, check};

/// The only one who may come in: `me` with the password `pw`.
const USER: &str = "me:$2b$04$IGq6Za4NiflmPie0DkVf9eb8D.jSWfzfVKyfQYc0SDW0mhZDTbCr6";
const LOGIN: &str = "Basic bWU6cHc=";

/// A registry that ends with the test.
struct Registry {
    process: Child,
    host: String,
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Registry {
    fn start(folder: &Path) -> Self {
        let (config, users) = (folder.join("config.json"), folder.join("users"));
        std::fs::write(&users, USER).unwrap();
        // Its YAML takes JSON, too.
        let text = json!({
            "version": "0.1",
            "storage": { "filesystem": { "rootdirectory": folder.join("registry") } },
            "http": { "addr": "127.0.0.1:0" },
            "auth": { "htpasswd": { "realm": "registry", "path": users } },
        });
        std::fs::write(&config, text.to_string()).unwrap();
        let mut command = Command::new("docker-registry");
        command.arg("serve").arg(&config).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process =
            command.spawn().expect("docker-registry is missing: `.ci/setup registry` installs it");
        let mut log = BufReader::new(process.stderr.take().unwrap());
        let mut line = String::new();
        let host = loop {
            line.clear();
            assert!(log.read_line(&mut line).unwrap() > 0, "the registry ended before it listened");
            if let Some((_, rest)) = line.split_once("listening on ") {
                break rest.chars().take_while(|c| c.is_ascii_digit() || ".:".contains(*c)).collect();
            }
        };
        // It must not stop at a full pipe.
        std::thread::spawn(move || std::io::copy(&mut log, &mut std::io::sink()));
        Self { process, host }
    }

    /// Pushes what our own registry would hold.
    async fn push(&self, content: &Content) {
        // Without https: any provider does, and there has to be one.
        #[expect(deprecated, reason = "ring has no post-quantum key exchange: see docs/limits.md")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = Client::new();
        let at = |path: &str| format!("http://{}/v2/app/{path}", self.host);
        let put = async |url: Url, kind: &str, bytes: Vec<u8>| {
            let request =
                client.put(url).header("authorization", LOGIN).header("content-type", kind).body(bytes);
            let answer = request.send().await.unwrap();
            assert_eq!(answer.status(), StatusCode::CREATED, "{}", answer.text().await.unwrap());
        };
        for (path, kind, bytes) in content.in_order() {
            let Some(digest) = path.strip_prefix("blobs/") else {
                put(at(&path).parse().unwrap(), &kind, bytes).await;
                continue;
            };
            let begun =
                client.post(at("blobs/uploads/")).header("authorization", LOGIN).send().await.unwrap();
            let location = begun.headers()["location"].to_str().unwrap();
            let mut to = begun.url().join(location).unwrap();
            to.query_pairs_mut().append_pair("digest", digest);
            put(to, "application/octet-stream", bytes).await;
        }
    }
}

#[tokio::test]
async fn debians_registry_gives_images_to_who_may_have_them() {
    let folder = tempfile::tempdir().unwrap();
    let registry = Registry::start(folder.path());
    let mut content = Content::default();
    let digest = content.image("1");
    registry.push(&content).await;
    let name = format!("{}/app:1", registry.host);
    let wanted = Artifact::image(&name, Some(&digest), "amd64").unwrap();
    let error = fetch(&fetcher(folder.path()).0, wanted.clone()).await.unwrap_err();
    assert_eq!((error.kind, error.reason.as_str()), (ErrorKind::Refused, "the server asks for a login"));
    let logins = folder.path().join("auth.json");
    std::fs::write(&logins, format!(r#"{{"auths": {{"{}": {{"auth": "bWU6cHc="}}}}}}"#, registry.host))
        .unwrap();
    let env = [("REGISTRY_AUTH_FILE", logins.to_str().unwrap())];
    let (fetcher, _) = fetcher_with(folder.path(), &env, |_| ()).unwrap();
    let got = fetch(&fetcher, wanted).await.unwrap();
    assert_eq!(check(&got, "amd64"), json!([name]));
}
