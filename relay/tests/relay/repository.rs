//! A published folder as a relay serves it. Real package managers read it in `tests/tests/lab/install.rs`.

use std::fs;

use axum::http::Method;
use bytes::Bytes;

use crate::client::Client;
use crate::world::World;

#[tokio::test]
async fn the_published_files_are_served_and_no_others() {
    let mut world = World::new().await;
    let none = Client::stranger(&world.authority).get("/packages/repository/index.asc").await;
    assert!(none.status == 404 && none.text().contains("relay.toml"), "{}", none.text());

    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("published");
    let package: Vec<u8> = (0..3_000_001_u32).map(|n| (n % 251) as u8).collect();
    fs::create_dir_all(root.join("releases/1.0.0")).unwrap();
    fs::write(root.join("releases/1.0.0/qb_1.0.0-1_amd64.deb"), &package).unwrap();
    for file in ["install.sh", "private", "releases/.hidden", "../outside"] {
        fs::write(root.join(file), "text").unwrap();
    }
    std::os::unix::fs::symlink(dir.path().join("outside"), root.join("releases/link")).unwrap();
    world.service.repository = Some(root.clone());
    world.restart().await;
    let client = Client::stranger(&world.authority);
    let get = async |path: &str| client.get(format!("/packages/repository/{path}")).await;

    let got = get("releases/1.0.0/qb_1.0.0-1_amd64.deb").await;
    assert!(got.status == 200 && got.body == package);
    let head = client.ask(Method::HEAD, "/packages/repository/install.sh", Bytes::new()).await;
    assert_eq!(head.header("content-length"), "4");
    assert_eq!(head.header("content-type"), "text/plain; charset=utf-8");
    fs::write(root.join("install.sh"), "published again").unwrap();
    assert_eq!(get("install.sh").await.text(), "published again");
    for path in [
        "",
        "index.asc",
        "private",
        "releases",
        "releases/",
        "releases/.hidden",
        "releases/link",
        "releases/../private",
        "releases/%2e%2e/%2e%2e/outside",
        "releases/a%00",
        "/install.sh",
        "install.sh/more",
    ] {
        assert_eq!(get(path).await.status, 404, "{path}");
    }
}
