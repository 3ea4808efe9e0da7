//! What an owner does at a relay with `qb`: the org, sessions, and a channel that the relay sends on, too.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};

use super::through_relay::Linked;

#[test]
fn an_owner_manages_org_sessions_and_the_relays_alerts() {
    let (linked, _) = Linked::founded(40, |_| ()).expect("a site with a relay");
    linked.or_logs(story(&linked));
}

/// The address of a webhook that accepts everything.
fn webhook() -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}/hook", listener.local_addr()?);
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut request = vec![0; 4_096];
            let answered = client
                .read(&mut request)
                .and_then(|_| client.write_all(b"HTTP/1.1 204 OK\r\nConnection: close\r\n\r\n"));
            // Until the client closes it, so that no part of its request is refused.
            drop(answered.and_then(|()| client.read_to_end(&mut request)));
        }
    });
    Ok(url)
}

fn story(linked: &Linked) -> Result<()> {
    let door = format!("relay:{}", linked.relay.url());
    let words = |line: &str| format!("--door {door} {line}");
    let qb = |line: &str| linked.site.qb.run(&words(line).split(' ').collect::<Vec<_>>());
    let json = |line: &str| qb(&format!("{line} -o json"))?.ended(0)?.json();
    let listed = qb("relay org list")?.ended(0)?.stdout;
    ensure!(listed.starts_with("acme: you are owner") && listed.contains("lyon, connected"), "{listed}");

    let link = linked.site.dir.join("link");
    std::fs::write(&link, format!("\u{feff}{}\r\n", qb("relay org invite acme")?.ended(0)?.stdout.trim()))?;
    for code in [0, 3] {
        linked
            .site
            .qb
            .run_with(&["relay", "org", "join"], std::fs::File::open(&link)?.into())?
            .ended(code)?;
    }
    let key = json("relay org list")?[0]["members"][0]["key"].as_str().context("no key")?.to_owned();
    for (line, code, said) in [
        (format!("relay org set-role acme {key} MEMBER"), 3, "would have no owner"),
        (format!("relay org remove-key acme {key}"), 3, "would have no owner"),
        ("relay org uninvite acme".to_owned(), 0, "No invitation"),
        ("relay org remove-site lyon".to_owned(), 2, "--confirm lyon"),
        ("relay org remove-site lyon --confirm lyon".to_owned(), 3, "is connected"),
    ] {
        let told = qb(&line)?.ended(code)?.stderr;
        ensure!(told.contains(said), "{line}: {told}");
    }

    for at in [door.clone(), linked.site.agents[0].url()] {
        let earlier = linked.site.qb.json(&["--door", &at, "session", "list"])?;
        let own = earlier.as_array().into_iter().flatten().find(|session| session["current"] == true);
        let id = own.and_then(|session| session["id"].as_str()).context("no session is the current one")?;
        for code in [0, 1] {
            linked.site.qb.run(&["--door", &at, "session", "end", id])?.ended(code)?;
        }
    }

    let token = json("relay org metrics-token acme")?["token"].as_str().context("no token")?.to_owned();
    let scrape = || linked.relay.door().with_token(token.clone()).exchange("GET", "/v1/metrics", &[]);
    ensure!(scrape()?.status == 200, "the metrics token is refused");
    qb("relay org metrics-token acme --revoke")?.ended(0)?;
    ensure!(scrape()?.status == 401, "a revoked metrics token is accepted");

    // The site can send to this address, and the relay refuses it. Every command says so, also at a door of the site.
    let (add, at_site) =
        (format!("add ops webhook --url {} --relay --yes", webhook()?), linked.site.agents[0].url());
    for (at, verb, code) in
        [(&at_site, add.as_str(), 1), (&at_site, "list", 0), (&door, "test ops --yes", 1), (&door, "list", 0)]
    {
        let line = format!("--door {at} alert channel {verb}");
        let ran = linked.site.qb.run(&line.split(' ').collect::<Vec<_>>())?.ended(code)?;
        let output = format!("{}{}", ran.stdout, ran.stderr);
        ensure!(output.contains("the relay: it sends only to public"), "{line}: {output}");
    }
    Ok(())
}
