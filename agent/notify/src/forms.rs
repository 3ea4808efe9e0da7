//! The requests that each kind of receiver wants.

use std::io;

use qb_fetch::reqwest::Url;
use serde_json::{Value, json};

use crate::message::{Message, Notice, timestamp};

/// What receives alerts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An SMTP server.
    Mail,
    /// A program of one's own, which gets a [`Message`] as JSON.
    Webhook,
    /// An incoming webhook of Slack.
    Slack,
    /// A workflow of Microsoft Teams.
    Teams,
    /// An incoming webhook of Mattermost.
    Mattermost,
    /// PagerDuty's Events API v2.
    PagerDuty,
    /// Opsgenie's Alert API.
    Opsgenie,
    /// The API v2 of Prometheus' Alertmanager.
    Alertmanager,
}

impl Kind {
    /// All, by their words.
    pub const ALL: [(&str, Self); 8] = [
        ("mail", Self::Mail),
        ("webhook", Self::Webhook),
        ("slack", Self::Slack),
        ("teams", Self::Teams),
        ("mattermost", Self::Mattermost),
        ("pagerduty", Self::PagerDuty),
        ("opsgenie", Self::Opsgenie),
        ("alertmanager", Self::Alertmanager),
    ];

    /// The kind of this word.
    ///
    /// # Errors
    /// This version has none.
    pub fn of(word: &str) -> io::Result<Self> {
        let found = Self::ALL.iter().find(|(known, _)| known.eq_ignore_ascii_case(word));
        found.map(|(_, kind)| *kind).ok_or_else(|| {
            io::Error::other(format!("this version does not support channels of kind {word}: upgrade it"))
        })
    }

    /// What a channel of this kind must be given.
    pub(crate) fn needs(self) -> &'static str {
        match self {
            Self::Mail => {
                "mail needs --url smtp://HOST (STARTTLS), smtps://HOST (TLS) or smtp+plain://HOST, and --to ADDRESS"
            }
            Self::Webhook | Self::Alertmanager => "this kind of channel needs --url https://HOST/PATH",
            Self::Slack | Self::Teams | Self::Mattermost => {
                "a chat webhook's URL is a secret: put it into --secret-file FILE, and leave out --url"
            }
            Self::PagerDuty | Self::Opsgenie => {
                "this kind of channel needs its integration key in --secret-file FILE; --url must begin with https://"
            }
        }
    }

    /// Whether its address is the secret.
    pub(crate) fn is_chat(self) -> bool {
        matches!(self, Self::Slack | Self::Teams | Self::Mattermost)
    }

    /// Whether it keeps a list of open alerts.
    pub(crate) fn keeps_alerts(self) -> bool {
        matches!(self, Self::PagerDuty | Self::Opsgenie | Self::Alertmanager)
    }

    /// The public address of a channel for which nobody names one.
    pub fn usual_url(self, secret: &str) -> Option<String> {
        match self {
            Self::PagerDuty => Some("https://events.pagerduty.com".to_owned()),
            Self::Opsgenie => Some("https://api.opsgenie.com".to_owned()),
            _ => Url::parse(secret.trim())
                .ok()
                .filter(|_| self.is_chat())
                .map(|url| url.origin().ascii_serialization()),
        }
    }

    /// The path of its API.
    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::PagerDuty => "/v2/enqueue",
            Self::Opsgenie => "/v2/alerts",
            Self::Alertmanager => "/api/v2/alerts",
            _ => "",
        }
    }

    /// What follows the address of its API, and the body, of each request for a message.
    pub(crate) fn requests(self, message: &Message, secret: &str) -> Vec<(String, Value)> {
        let lines = || [message.title()].into_iter().chain(message.paragraphs());
        let (site, alerts) = (&message.site, or_test_alert(message));
        let body = match self {
            Self::Mail | Self::Webhook => json!(message),
            Self::Slack => {
                let section = |text| json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}});
                let title = message.title().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                json!({"text": title, "mrkdwn": false, "blocks": Vec::from_iter(lines().map(section))})
            }
            // It turns Slack's `<!channel>` and links into its own before it looks for blocks of code.
            Self::Mattermost => {
                json!({"text": format!("```\n{}\n```", Vec::from_iter(lines()).join("\n\n").replace('`', "'").replace('<', "‹"))})
            }
            // A TextBlock would read Markdown, a TextRun does not.
            Self::Teams => {
                let block =
                    |text| json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": text}]});
                let card = json!({"type": "AdaptiveCard", "version": "1.2", "body": Vec::from_iter(lines().map(block))});
                json!({"type": "message", "attachments": [{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}]})
            }
            Self::Alertmanager => alerts.iter().map(|alert| alertmanager(message, alert)).collect(),
            Self::PagerDuty => {
                return alerts.iter().map(|alert| (String::new(), pagerduty(site, alert, secret))).collect();
            }
            Self::Opsgenie => return alerts.iter().map(|alert| opsgenie(site, alert)).collect(),
        };
        vec![(String::new(), body)]
    }
}

/// For receivers that know nothing but alerts, a test is one, which people close there.
fn or_test_alert(message: &Message) -> Vec<Notice> {
    if !message.alerts.is_empty() {
        return message.alerts.clone();
    }
    let [rule, subject, severity, text, remedy] =
        ["test", &message.site, "info", "will send its alerts here", "close this alert"].map(String::from);
    vec![Notice { rule, subject, severity, text, remedy, since: message.at, resolved: false }]
}

fn alertmanager(message: &Message, alert: &Notice) -> Value {
    let ends = if alert.resolved { message.at } else { message.at.plus(5 * 60_000) };
    json!({
        "labels": {"alertname": alert.rule, "site": message.site, "subject": alert.subject, "severity": alert.severity},
        "annotations": {"summary": format!("{} {}", alert.subject, alert.text), "description": alert.remedy},
        "startsAt": timestamp(alert.since.min(ends)).to_string(),
        "endsAt": timestamp(ends).to_string(),
    })
}

fn pagerduty(site: &str, alert: &Notice, key: &str) -> Value {
    json!({
        "routing_key": key,
        "event_action": if alert.resolved { "resolve" } else { "trigger" },
        "dedup_key": format!("{site}.{:.190}", alert.key()),
        "payload": {
            "summary": format!("[{site}] {}", alert.line()),
            "source": alert.subject,
            "severity": alert.severity,
            "custom_details": {"remedy": alert.remedy},
        },
    })
}

fn opsgenie(site: &str, alert: &Notice) -> (String, Value) {
    let alias =
        format!("{site}.{}", alert.key()).replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    if alert.resolved {
        return (format!("/{alias}/close?identifierType=alias"), json!({"source": site}));
    }
    // Its description would be read as HTML.
    let body = json!({
        "alias": alias,
        "message": format!("{:.130}", format!("[{site}] {}", alert.line())),
        "details": {"text": alert.text, "remedy": alert.remedy},
        "source": site,
        "priority": if alert.is_critical() { "P1" } else { "P3" },
    });
    (String::new(), body)
}

#[cfg(test)]
mod tests {
    use qb_model::Millis;

    use super::*;
    use crate::message::Occasion;

    fn request(kind: Kind, text: &str, resolved: bool) -> (String, Value) {
        let [rule, subject, severity, text, remedy] =
            ["unit-failed", "web-1", "critical", text, "look"].map(String::from);
        let alerts = vec![Notice { rule, subject, severity, text, remedy, since: Millis(0), resolved }];
        let message = Message {
            list_command: "qb alert list".to_owned(),
            v: 1,
            site: "lyon".into(),
            at: Millis(1_000),
            occasion: Occasion::Alerts,
            firing: 1,
            alerts,
        };
        kind.requests(&message, "KEY").remove(0)
    }

    #[test]
    fn text_of_a_machine_stays_text_in_chats() {
        let text = "<!channel>\n``` @all";
        let slack = request(Kind::Slack, text, false).1;
        assert_eq!(slack["text"], "[lyon] critical: web-1 &lt;!channel&gt; ``` @all");
        assert!(
            slack["blocks"].as_array().unwrap().iter().all(|block| block["text"]["type"] == "plain_text")
        );
        let mattermost = request(Kind::Mattermost, text, false).1.to_string();
        assert!(mattermost.matches("```").count() == 2 && !mattermost.contains('<'), "{mattermost}");
        let teams = request(Kind::Teams, text, false).1;
        assert_eq!(teams["attachments"][0]["content"]["body"][1]["inlines"][0]["type"], "TextRun");
    }

    #[test]
    fn pagers_close_what_they_opened() {
        let [opened, closed] = [false, true].map(|resolved| request(Kind::PagerDuty, "x", resolved).1);
        assert_eq!(
            [&opened["event_action"], &closed["event_action"], &closed["routing_key"]],
            ["trigger", "resolve", "KEY"]
        );
        assert_eq!([&opened["dedup_key"], &closed["dedup_key"]], ["lyon.unit-failed.web-1"; 2]);
        let opened = request(Kind::Opsgenie, &"é".repeat(160), false).1;
        assert_eq!(opened["message"].as_str().unwrap().chars().count(), 130);
        assert_eq!(
            request(Kind::Opsgenie, "x", true).0,
            format!("/{}/close?identifierType=alias", opened["alias"].as_str().unwrap())
        );
    }
}
