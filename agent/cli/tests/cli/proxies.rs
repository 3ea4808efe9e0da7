//! A relay behind a company's proxy.

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use hyper_util::client::proxy::matcher::Matcher;
use qb_cli::client::proxy::{choose, connect};
use qb_cli::door::RelayUrl;

#[test]
fn only_relays_elsewhere_are_reached_through_a_proxy() {
    let proxies =
        Matcher::builder().https("http://me:pw@proxy:3128").no("inside.example,10.0.0.0/8").build_lossy();
    for (url, is_used) in [
        ("https://relay.example", true),
        ("https://relay.example:8480", true),
        ("https://[2001:db8::1]", true),
        ("https://a.inside.example", false),
        ("https://10.1.2.3", false),
        ("https://localhost:8480", false),
        ("https://127.0.0.1:8480", false),
        ("http://127.0.0.1:8480", false),
    ] {
        let url: RelayUrl = url.parse().unwrap();
        assert_eq!(choose(&url, &proxies).is_some(), is_used, "{url}");
    }
    assert!(choose(&"https://relay.example".parse().unwrap(), &Matcher::builder().build_lossy()).is_none());
}

/// A proxy that wants a login and serves one request; behind it is an echo of one byte.
async fn proxy() -> (u16, tokio::task::JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let asked = tokio::spawn(async move {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
        if head.to_ascii_lowercase().contains("proxy-authorization: basic") {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let byte = stream.read_u8().await.unwrap();
            stream.write_u8(byte).await.unwrap();
        } else {
            stream.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await.unwrap();
        }
        head.lines().next().unwrap_or_default().to_owned()
    });
    (port, asked)
}

#[tokio::test]
async fn a_proxy_is_asked_to_connect_with_its_login() {
    let url: RelayUrl = "https://relay.example".parse().unwrap();
    for (login, is_let_in) in [("me:secret@", true), ("", false)] {
        let (port, asked) = proxy().await;
        let proxies = Matcher::builder().https(format!("http://{login}127.0.0.1:{port}")).build_lossy();
        let (proxy, to) = choose(&url, &proxies).unwrap();
        let stream = connect(&proxy, to).await;
        match stream {
            Ok(mut stream) if is_let_in => {
                stream.write_u8(b'x').await.unwrap();
                assert_eq!(stream.read_u8().await.unwrap(), b'x');
            }
            Err(error) if !is_let_in => assert!(error.contains("asks for a login"), "{error}"),
            other => panic!("{login}: {other:?}"),
        }
        assert_eq!(asked.await.unwrap(), "CONNECT relay.example:443 HTTP/1.1");
    }
}

#[tokio::test]
async fn other_kinds_of_proxies_are_refused_without_their_login() {
    let proxies = Matcher::builder().https("socks5://me:secret@proxy:1080").build_lossy();
    let (proxy, to) = choose(&"https://relay.example".parse().unwrap(), &proxies).unwrap();
    let error = connect(&proxy, to).await.unwrap_err();
    assert!(error.contains("http://proxy:1080") && !error.contains("secret"), "{error}");
}
