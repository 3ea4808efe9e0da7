//! Channels against stand-ins of the hosted services, and against the real Alertmanager. No site takes part: the test
//! keeps the ledger and the clock.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_model::standing::Channel;
use qb_model::{Digest, Millis};
use qb_notify::{Firing, Kind, Ledger, LedgerInput, Notice, Sender, read_secret};
use qb_tests::servers::Server;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The key that the stand-ins accept.
pub(super) const KEY: &str = "0123456789abcdef0123456789abcdef";
const MINUTE: u64 = 60_000;

/// The stand-ins at 127.0.220.`host`.
struct Services {
    server: Server,
    dir: TempDir,
    at: SocketAddr,
    /// The lines of the log that were returned.
    seen: usize,
}

impl Services {
    fn start(host: u8) -> Result<Self> {
        let (dir, at) = (tempfile::tempdir()?, ([127, 0, 220, host], 2525).into());
        Ok(Self { server: Server::services(dir.path(), at)?, dir, at, seen: 0 })
    }

    /// What people have seen at the services since the last call.
    fn news(&mut self) -> Result<Vec<String>> {
        let log = fs::read_to_string(self.dir.path().join("log"))?;
        let is_news = |line: &&str| {
            line.split(' ')
                .next()
                .is_some_and(|word| Kind::of(word).is_ok() || ["microsoft", "google"].contains(&word))
        };
        let news: Vec<String> = log.lines().filter(is_news).skip(self.seen).map(str::to_owned).collect();
        self.seen += news.len();
        Ok(news)
    }

    fn hook(&self, kind: &str, secret: &str) -> Result<Driver> {
        let origin = &self.server.url;
        let url = if secret.contains("://") { origin.clone() } else { format!("{origin}/{kind}") };
        Driver::new(json!({"kind": kind, "url": url}), secret, &self.server.trust)
    }

    /// Microsoft's server has the offset 0, and Google's 1.
    fn mail(&self, offset: u16, sender: &str, secret: &str) -> Result<Driver> {
        let url = format!("smtp://{}:{}", self.at.ip(), self.at.port() + offset);
        let settings = json!({"kind": "mail", "url": url, "from": sender, "to": ["ops@example.com"]});
        Driver::new(settings, secret, &self.server.trust)
    }
}

/// One channel, as a machine looks after it.
struct Driver {
    channel: Channel,
    secret: String,
    ledger: Ledger,
    now: Millis,
}

impl Driver {
    fn new(mut settings: Value, file: &str, trust: &str) -> Result<Self> {
        let mut channel = json!({
            "name": "x", "trust": Vec::from_iter(trust.lines()), "from": "", "to": [], "severity": "warning", "clusters": [],
            "hours": "", "after_minutes": 0, "repeat_minutes": 0, "alive_minutes": 0, "senders": [],
        });
        channel.as_object_mut().context("an object")?.append(settings.as_object_mut().context("an object")?);
        let channel: Channel = serde_json::from_value(channel)?;
        let secret = match file {
            "" => String::new(),
            _ => read_secret(Kind::of(channel.kind.as_str())?, file).map_err(|e| anyhow!("{e:?}"))?,
        };
        // Alertmanager compares with its own clock, so the test's minutes lie just before the present.
        let now = Millis(u64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_millis())? - 2 * MINUTE);
        Ok(Self { channel, secret, ledger: Ledger::default(), now })
    }

    /// Lets time pass, and sends what is due: a test message at first. Returns whether something was.
    async fn after(&mut self, ms: u64, firing: &[Firing]) -> Result<bool> {
        self.now = self.now.plus(ms);
        let (test, now, channel) = (Digest([1; 32]), self.now, &self.channel);
        let input = LedgerInput { site: "lyon", channel, test, firing, complete: true, in_hours: true, now };
        let Some(message) = self.ledger.due(&input) else { return Ok(false) };
        let error = Sender::open(channel, &self.secret)?.send(&message).await.err();
        self.ledger.record(message, test, error);
        Ok(true)
    }

    /// Something is due ten seconds later, and the service accepts it.
    async fn sends(&mut self, firing: &[Firing]) -> Result<()> {
        let is_due = self.after(10_000, firing).await?;
        ensure!(is_due && self.ledger.error.is_none(), "{}: {:?}", self.channel.kind, self.ledger.error);
        Ok(())
    }

    /// The test message is refused with these words, and without the secret.
    async fn fails(mut self, words: &str) -> Result<()> {
        self.after(0, &[]).await?;
        let error =
            self.ledger.error.with_context(|| format!("it is accepted, not refused with {words:?}"))?;
        ensure!(
            error.contains(words) && !error.contains("hunter2") && !error.contains(KEY),
            "{words}: {error}"
        );
        Ok(())
    }
}

fn alert(subject: &str, severity: &str, text: &str) -> Firing {
    let [rule, subject, severity, text, remedy] =
        ["disk-nearly-full", subject, severity, text, text].map(String::from);
    let notice = Notice { rule, subject, severity, text, remedy, since: Millis(0), resolved: false };
    Firing { notice, cluster: None, silenced: false, acknowledged: false }
}

#[tokio::test]
async fn a_warning_that_becomes_critical_pages() -> Result<()> {
    let mut services = Services::start(1)?;
    let (subject, text) = ("w".repeat(253), "é".repeat(9_000));
    for kind in ["opsgenie", "pagerduty"] {
        let mut pager = services.hook(kind, KEY)?;
        pager.sends(&[]).await?;
        services.hook(kind, KEY)?.sends(&[]).await?;
        ensure!(
            services.news()?.iter().filter(|line| line.contains("opens")).count() == 2,
            "each test notifies"
        );
        pager.sends(&[alert(&subject, "warning", &text)]).await?;
        pager.sends(&[alert(&subject, "critical", &text)]).await?;
        pager.sends(&[]).await?;
        let expected = ["opens warning", "opens critical", "closes warning", "closes critical"];
        assert_eq!(services.news()?, expected.map(|line| format!("{kind} {line}")));
        services.hook(kind, "hunter2")?.fails("check the integration's key").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_rate_limit_is_waited_for_and_leaves_nothing_open() -> Result<()> {
    let mut services = Services::start(2)?;
    let (mut pager, quota) = (services.hook("pagerduty", KEY)?, services.dir.path().join("quota"));
    pager.sends(&[]).await?;
    services.news()?;
    fs::write(&quota, "1")?;
    let both = ["a", "b"].map(|subject| alert(subject, "critical", "is full"));
    pager.after(MINUTE, &both).await?;
    ensure!(
        pager.ledger.error.as_ref().is_some_and(|error| error.contains("rate limit")),
        "{:?}",
        pager.ledger
    );
    fs::remove_file(quota)?;
    ensure!(!pager.after(14 * MINUTE, &both).await?, "Retry-After asks for 15 minutes");
    pager.after(MINUTE, &[]).await?;
    assert_eq!(services.news()?, ["pagerduty opens critical", "pagerduty closes critical"]);
    Ok(())
}

#[tokio::test]
async fn chats_take_a_flood_of_hostile_text_and_explain_refusals() -> Result<()> {
    let mut services = Services::start(3)?;
    let url = services.server.url.clone();
    for (kind, path, refusal) in [
        ("slack", "slack/", "create one"),
        ("mattermost", "mattermost/", "create one"),
        ("teams", "teams/run?sig=", "copy its whole URL"),
    ] {
        let mut chat = services.hook(kind, &format!("HOOK_URL={url}/{path}{KEY}"))?;
        chat.sends(&[]).await?;
        services.news()?;
        for (round, repeats) in [(0, 8), (1, 400)] {
            let text = "<!channel> \"```\n@all 語 ".repeat(repeats);
            let flood =
                Vec::from_iter((0..300).map(|n| alert(&format!("web-{round}-{n}"), "critical", &text)));
            chat.sends(&flood).await?;
            let news = services.news()?;
            ensure!(
                news.len() == 1 && news[0].starts_with(&format!("{kind} shows [lyon] critical")),
                "{news:?}"
            );
        }
        services.hook(kind, &format!("{url}/{path}hunter2"))?.fails(refusal).await?;
        services.hook(kind, &format!("{url}/page/hunter2"))?.fails("a web page").await?;
    }
    services.hook("teams", &format!("{url}/teams/connector"))?.fails("rate limit").await
}

#[tokio::test]
async fn alertmanager_has_an_alert_in_one_severity() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let server = Server::alertmanager(dir.path(), ([127, 0, 220, 4], 9093).into())?;
    let mut manager = Driver::new(json!({"kind": "alertmanager", "url": server.url}), "", "")?;
    manager.sends(&[]).await?;
    for severities in [&["warning"][..], &["critical"], &[]] {
        manager
            .sends(&Vec::from_iter(severities.iter().map(|severity| alert("web-1", severity, "is full"))))
            .await?;
        let active: Vec<Value> = serde_json::from_str(&server.get("/api/v2/alerts?filter=subject%3Dweb-1")?)?;
        assert_eq!(
            Vec::from_iter(active.iter().filter_map(|alert| alert["labels"]["severity"].as_str())),
            severities
        );
    }
    Ok(())
}

/// The credentials of an application of Microsoft Entra, as variables.
pub(super) fn application(server: &Server, id: &str, secret: &str) -> String {
    format!(
        "AZURE_TENANT_ID=contoso\nAZURE_CLIENT_ID={id}\nAZURE_CLIENT_SECRET='{secret}~+&'\nAZURE_AUTHORITY_HOST={}/\n",
        server.url
    )
}

/// The key of a service account, as Google's console saves it.
pub(super) fn service_account(server: &Server, name: &str) -> String {
    let key = json!({
        "type": "service_account", "project_id": "p", "private_key_id": "1", "private_key": server.secret,
        "client_email": format!("{name}@p.example"), "client_id": "1", "token_uri": format!("{}/token", server.url),
    });
    format!("{key:#}\n")
}

#[tokio::test]
async fn mail_logs_in_with_tokens_that_are_cached_and_renewed() -> Result<()> {
    let mut services = Services::start(5)?;
    let (dir, token_uri) = (services.dir.path().to_owned(), format!("{}/token", services.server.url));
    let user = |token| {
        json!({"client_id": "a", "client_secret": "s", "refresh_token": token, "token_uri": token_uri})
            .to_string()
    };
    for (offset, service, file) in [
        (0, "microsoft", application(&services.server, "qb", KEY)),
        (1, "google", service_account(&services.server, "qb")),
        (1, "google", user(KEY)),
    ] {
        // What happens before a mail, and how many tokens that mail needs.
        for (files, tokens) in [(&[][..], 1), (&[], 0), (&["revoke", "brief"], 1), (&[], 1), (&[], 0)] {
            files.iter().try_for_each(|name| fs::write(dir.join(name), ""))?;
            services.mail(offset, "qb@example.com", &file)?.sends(&[]).await?;
            let mut expected = vec![format!("{service} issues a token"); tokens];
            expected.push(format!("{service} delivers [lyon] test: alerts will arrive here"));
            assert_eq!(services.news()?, expected, "{files:?}");
            if !files.is_empty() {
                fs::remove_file(dir.join("brief"))?;
            }
        }
    }
    let server = &services.server;
    for (offset, sender, file, words) in [
        (0, "qb", "qb@example.com\nhunter2".to_owned(), "(550 5.7.30): Microsoft 365 does not allow"),
        (0, "qb", application(server, "qb", "hunter2"), "AADSTS7000215, the client secret is wrong"),
        (0, "qb", application(server, "qb", KEY).replace("contoso", "other"), "check the tenant id"),
        (0, "qb", application(server, "stranger", KEY), "(535 5.7.3): the application needs SMTP.SendAsApp"),
        (1, "qb", service_account(server, "other"), "domain-wide delegation"),
        (1, "eve", service_account(server, "qb"), "name one with --sender"),
        (1, "eve", user(KEY), "(535 5.7.8): the credentials must be those of the sender"),
        (1, "qb", user("hunter2"), "expired or was revoked"),
    ] {
        services.mail(offset, &format!("{sender}@example.com"), &file)?.fails(words).await?;
    }
    Ok(())
}
