//! Takes the place of the page in front of `qb portal`.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_tests::command::{Qb, Ran};
use qb_tests::http::{self, Answer};
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use crate::SOON;

/// Starts `qb portal`, and asks it to sign an intent for the signer and the site that it names. The answer is the
/// result's `stdout`.
pub(super) fn sign(qb: &Qb, door: &str, mut intent: Value, log: &Path) -> Result<Ran> {
    fs::write(log, "")?;
    let mut portal = qb.start(&["--door", door, "-y", "-o", "json", "portal", "--no-browser"], log)?;
    let url = eventually(SOON, "qb portal listens or ends", || {
        let printed = fs::read_to_string(log)?;
        let mut documents = printed.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        match documents.find_map(|document| document["url"].as_str().map(str::to_owned)) {
            None => portal.ended().map(|_| None).context("it has printed no address"),
            url => Ok(url),
        }
    })?;
    let mut stdout = String::new();
    if let Some(url) = url {
        let about = request(&url, "GET /v1/portal", "")?.json();
        intent["by"] = about["signer"]["admin"].clone();
        intent["site"] = about["site"]["id"].clone();
        let form = json!({"v": 1, "site": intent["site"], "payload": STANDARD.encode(intent.to_string())});
        stdout = String::from_utf8(request(&url, "POST /v1/sign", &form.to_string())?.body)?;
    }
    let code = portal.ended().map_or(0, |status| status.code().unwrap_or(255));
    portal.kill();
    Ok(Ran { line: "qb portal".to_owned(), code, stdout, stderr: fs::read_to_string(log)? })
}

fn request(url: &str, route: &str, body: &str) -> Result<Answer> {
    let (host, token) =
        url.trim_start_matches("http://").split_once("/#token=").context("the address has no token")?;
    let mut stream = TcpStream::connect(host)?;
    stream.set_read_timeout(Some(SOON))?;
    let request = format!(
        "{route} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    http::parse(&answer)
}
