//! Values that a cluster generates by a recipe.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::addon_sets::application::path::Part;
use qb_drivers::addon_sets::application::recipe::{Certificate, Field, Generator, Piece, Recipe};
use qb_drivers::addon_sets::application::{Contents, parse};
use qb_drivers::addons::secrets;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};

use super::cluster::{Cluster, eventually};
use crate::host::jobs::order::ApplicationVersion;

const STORE: &str = "secret qb-generated-shop -n kube-system";

/// Objects with empty fields: a ConfigMap, then the Secret `db` with these keys.
fn objects(keys: &[&str]) -> String {
    let data = serde_json::Value::from_iter(keys.iter().map(|key| (*key, "")));
    format!(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: web}}, data: {{public: ''}}}}
---\n{{apiVersion: v1, kind: Secret, metadata: {{name: db}}, data: {data}}}\n"
    )
}

/// A version whose ConfigMap has the pieces `public`, whose Secret has `secret`, and that has the further objects `more`.
fn version(
    cluster: &Cluster,
    (number, more): (u8, &str),
    mut recipe: Recipe,
    public: Vec<Piece>,
    secret: &[(&str, Vec<Piece>)],
) -> ApplicationVersion {
    let manifest = objects(&Vec::from_iter(secret.iter().map(|(key, _)| *key))) + more;
    let mut contents = Contents::new(parse(&manifest, true).unwrap(), "default").unwrap();
    let path = |key: &str| ["data", key].map(|name| Part::Field(name.to_owned())).to_vec();
    for (key, pieces) in secret {
        let pieces = vec![Piece::Base64(pieces.clone())];
        recipe.fields.extend(Field::new(contents.objects.len(), &contents.secrets[0], path(key), pieces));
    }
    recipe.fields.extend(Field::new(0, &contents.objects[0], path("public"), public));
    contents.secrets.push(recipe.entry(&"shop".parse().unwrap()));
    // This is all that an agent of 0.3 does with the data.
    assert!(
        secrets::from_data(&secrets::to_data(&contents.secrets).unwrap(), &"shop".parse().unwrap()).is_none()
    );
    cluster.version_of(number, &contents, 600)
}

/// A version with a password under `key`, and in a URL with this host.
fn with_password(
    cluster: &Cluster,
    at: (u8, &str),
    key: &str,
    host: &str,
    regenerate: bool,
) -> ApplicationVersion {
    let values = vec![Generator::Text { alphabet: "abcdef".to_owned(), length: 24 }];
    let url = vec![Piece::Text("pg://shop:".to_owned()), Piece::Value(0), Piece::Text(format!("@{host}"))];
    version(
        cluster,
        at,
        Recipe { values, regenerate, fields: Vec::new() },
        url,
        &[(key, vec![Piece::Value(0)])],
    )
}

fn secret(cluster: &Cluster, key: &str) -> String {
    String::from_utf8(STANDARD.decode(cluster.get("secret db")["data"][key].as_str().unwrap()).unwrap())
        .unwrap()
}

fn public(cluster: &Cluster) -> String {
    cluster.get("configmap web")["data"]["public"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_password_outlives_upgrades_going_back_and_the_loss_of_its_objects() {
    let cluster = Cluster::start().await;
    let has = |key: &str, password: &str, host: &str| {
        assert_eq!(
            (secret(&cluster, key), public(&cluster)),
            (password.to_owned(), format!("pg://shop:{password}@{host}"))
        );
    };
    let delete = |what: &str| cluster.try_run(&format!("kubectl delete {what}"), "").unwrap();

    // A version of 0.3 has the password that its signer generated. Here it is only in the URL.
    let old =
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {public: 'pg://shop:Signed1@old'}}";
    cluster.pass(&cluster.version(1, &old.replace("shop:", "other:"), 600), None).await.unwrap();
    let second = with_password(&cluster, (3, ""), "password", "two", false);
    let error = cluster.pass(&second, None).await.unwrap_err();
    assert!(
        error.text.contains("ConfigMap default/web data.public") && error.remedy.contains("--regenerate")
    );
    assert_eq!(public(&cluster), "pg://other:Signed1@old");
    cluster.pass(&cluster.version(2, old, 600), None).await.unwrap();
    cluster.pass(&second, None).await.unwrap();
    has("password", "Signed1", "two");

    // This version replaces the password and drops its key, and then fails.
    let invalid = "---\n{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 0}]}}";
    let mut failing = with_password(&cluster, (4, invalid), "renamed", "bad", true);
    failing.ordered.timeout_s = 0;
    eventually(async || match cluster.pass(&failing, Some(&second)).await {
        Err(error) if error.text.ends_with("version 3.0.0 runs again") => Ok(()),
        other => Err(other),
    })
    .await;
    has("password", "Signed1", "two");

    // As after a removal of the add-on, which leaves its volumes.
    delete("secret/db configmap/web");
    cluster.pass(&with_password(&cluster, (5, ""), "password", "five", false), None).await.unwrap();
    has("password", "Signed1", "five");

    let mut renewed = with_password(&cluster, (6, ""), "password", "six", true);
    cluster.pass(&renewed, None).await.unwrap();
    let own = secret(&cluster, "password");
    assert!(own.len() == 24 && own.chars().all(|c| ('a'..='f').contains(&c)));
    renewed.ordered.intent.0[0] = 0;
    cluster.pass(&renewed, None).await.unwrap();
    has("password", &own, "six");

    // The same order gives another cluster another password.
    delete("secret/db configmap/web");
    delete(STORE);
    cluster.pass(&with_password(&cluster, (7, ""), "password", "six", false), None).await.unwrap();
    assert_ne!(secret(&cluster, "password"), own);
}

#[tokio::test]
async fn certificates_fit_their_authority_and_stay_until_they_lack_a_name() {
    let cluster = Cluster::start().await;
    let apply = async |number: u8, names: &[&str]| {
        let certificate = |key, common_name: &str, names: &[&str]| {
            let (common_name, names) =
                (common_name.to_owned(), names.iter().map(|it| (*it).to_owned()).collect());
            Generator::Certificate(Certificate {
                key,
                issuer: 3,
                common_name,
                names,
                is_authority: key == 2,
                days: 30,
            })
        };
        let values = vec![
            Generator::Key(2_048),
            certificate(0, "web", names),
            Generator::Key(2_048),
            certificate(2, "ca", &[]),
        ];
        let line = |number| vec![Piece::Value(number), Piece::Text("\n".to_owned())];
        let recipe = Recipe { values, ..Recipe::default() };
        let version = version(&cluster, (number, ""), recipe, line(3), &[("key", line(0)), ("crt", line(1))]);
        cluster.pass(&version, None).await.unwrap();

        let all = [public(&cluster), secret(&cluster, "crt"), secret(&cluster, "key")];
        let [authority, own] =
            [&all[0], &all[1]].map(|pem| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap());
        let (mut roots, provider) = (rustls::RootCertStore::empty(), crate::security::tls::pki::provider());
        roots.add(authority).unwrap();
        let key = PrivateKeyDer::from_pem_slice(all[2].as_bytes()).unwrap();
        assert!(matches!(key, PrivateKeyDer::Pkcs1(_)));
        rustls::sign::CertifiedKey::from_der(vec![own.clone()], key, &provider)
            .unwrap()
            .keys_match()
            .unwrap();
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build().unwrap();
        for name in names {
            verifier
                .verify_server_cert(&own, &[], &(*name).try_into().unwrap(), &[], UnixTime::now())
                .unwrap();
        }
        all
    };
    let first = apply(1, &["web.default.svc", "10.0.0.1"]).await;
    cluster.try_run(&format!("kubectl delete {STORE}"), "").unwrap();
    assert_eq!(apply(2, &["10.0.0.1"]).await, first);
    assert!(apply(3, &["shop.example"]).await.iter().all(|pem| !first.contains(pem)));
}
