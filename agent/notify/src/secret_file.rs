//! Finds a channel's secret in a file as people have it: alone, in quotes, or among variables of a shell. Pure.

use qb_fetch::reqwest::Url;
use serde_json::{Map, Value};

use crate::error::SecretError;
use crate::forms::Kind;
use crate::mail::oauth;

/// What a variable's name contains if it holds a secret. Other text before a `=` may be part of the secret itself.
const SECRET_WORDS: [&str; 7] = ["secret", "key", "token", "url", "hook", "pass", "auth"];
/// What makes a shell set a variable.
const COMMANDS: [&str; 3] = ["export ", "set ", "$env:"];

/// A line that is not blank.
#[derive(Clone, Copy)]
struct Line<'a> {
    number: usize,
    text: &'a str,
}

impl<'a> Line<'a> {
    fn is_comment(&self) -> bool {
        self.text.trim_start().starts_with('#')
    }

    /// The name in lower case and the raw value, if it sets a variable.
    fn assignment(&self) -> Option<(String, &'a str)> {
        let text = self.text.trim();
        let command = COMMANDS.iter().find_map(|command| {
            let (head, rest) = text.split_at_checked(command.len())?;
            head.eq_ignore_ascii_case(command).then_some(rest)
        });
        let (name, value) = command.unwrap_or(text).split_once('=')?;
        let (name, value) = (name.trim(), value.trim());
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let lower = name.to_ascii_lowercase();
        let is_usual = name.contains('_') && !name.contains(|c: char| c.is_ascii_lowercase());
        let is_named = is_usual || SECRET_WORDS.iter().chain(&["user"]).any(|word| lower.contains(word));
        // Base64 ends with one `=` or two, and has both cases.
        let is_set = if matches!(value, "" | "=") { is_usual } else { is_named || value.contains("://") };
        (is_name && (command.is_some() || is_set)).then_some((lower, value))
    }

    /// The value that a shell would give a variable. What a shell would expand is refused.
    fn unquote(&self, raw: &'a str) -> Result<&'a str, SecretError> {
        let wrong = |why| SecretError::new(self.number, why, "write the secret itself, in single quotes");
        let quote = raw.chars().next().filter(|c| matches!(c, '"' | '\''));
        let value = match quote {
            None => raw.split(" #").next().unwrap_or_default().trim_end(),
            Some(quote) => {
                let (value, rest) =
                    raw[1..].split_once(quote).ok_or_else(|| wrong("lacks its closing quote"))?;
                let rest = rest.trim_start_matches([' ', '\t', ';']);
                if !rest.is_empty() && !rest.starts_with('#') {
                    return Err(wrong("goes on after its closing quote"));
                }
                value
            }
        };
        if quote != Some('\'') && value.contains(['$', '`', '\\']) {
            return Err(wrong("has $, ` or \\, which a shell would replace"));
        }
        if value.is_empty() {
            return Err(wrong("has an empty value"));
        }
        Ok(value)
    }
}

/// The secret in a decoded file, in the form that [`crate::Sender::open`] takes.
///
/// # Errors
/// The file is empty, is ambiguous, or holds something else than this kind of channel needs.
pub fn read_secret(kind: Kind, text: &str) -> Result<String, SecretError> {
    let lines = text.lines().zip(1..).map(|(text, number)| Line { number, text });
    let lines: Vec<Line<'_>> = lines.filter(|line| !line.text.trim().is_empty()).collect();
    match kind {
        _ if lines.is_empty() => Err(SecretError::new(None, "is empty", contents(kind))),
        Kind::Mail if text.trim_start().starts_with('{') => oauth::compact(text),
        Kind::Mail => mail_login(&lines),
        _ => check(kind, single(kind, &lines)?),
    }
}

/// What the file of a kind must hold, as a remedy.
fn contents(kind: Kind) -> &'static str {
    match kind {
        Kind::Mail => {
            "put user and password on two lines, or give the credentials for OAuth; without a login, give no secret"
        }
        Kind::Webhook => "put the signing secret on one line; for unsigned requests, give no secret",
        Kind::Alertmanager => "put a token or USER:PASSWORD on one line; without a login, give no secret",
        Kind::PagerDuty | Kind::Opsgenie => "put the integration's key on one line",
        Kind::Slack | Kind::Teams | Kind::Mattermost => {
            "put the webhook's whole URL on one line, beginning with https://"
        }
    }
}

/// The one value of a file, with its line.
fn single<'a>(kind: Kind, lines: &[Line<'a>]) -> Result<(usize, &'a str), SecretError> {
    // A signing secret may begin with #, but has no blank after it.
    let is_secret =
        |line: &Line<'_>| !line.is_comment() || (lines.len() == 1 && !line.text.trim().contains([' ', '=']));
    let mut lines: Vec<Line<'a>> = lines.iter().copied().filter(is_secret).collect();
    let names_kind = |line: &Line<'_>| line.assignment().is_some_and(|(name, _)| name.contains(kind.word()));
    // Of a file with several variables, the one that is named after the service. Most are webhooks.
    if kind != Kind::Webhook
        && lines.iter().any(names_kind)
        && lines.iter().all(|line| line.text.contains('='))
    {
        lines.retain(names_kind);
    }
    let line = match lines[..] {
        [] => return Err(SecretError::new(None, "has only comments", contents(kind))),
        [line] => line,
        [first, second, ..] => {
            let why = format!("has a second value, after line {}", first.number);
            return Err(SecretError::new(second.number, why, contents(kind)));
        }
    };
    let text = line.text.trim();
    let quoted = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    let value = match line.assignment() {
        Some((_, raw)) => line.unquote(raw)?,
        None => quoted.unwrap_or(text),
    };
    Ok((line.number, value.trim()))
}

/// Checks that a value is what the kind needs, and removes the scheme of a header that it was copied with.
fn check(kind: Kind, (line, value): (usize, &str)) -> Result<String, SecretError> {
    let value = match kind {
        Kind::Opsgenie => value.strip_prefix("GenieKey ").unwrap_or(value),
        Kind::Alertmanager => value.strip_prefix("Bearer ").unwrap_or(value),
        _ => value,
    };
    let is_url = Url::parse(value).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
    let is_key = value.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let why = match kind {
        _ if value.is_empty() => "has an empty value",
        _ if value.contains(char::is_control) => "has a control character",
        _ if kind.is_chat() && (!is_url || value.contains(char::is_whitespace)) => "is not a URL",
        Kind::PagerDuty | Kind::Opsgenie if !is_key => {
            "is not a key, which has only letters, digits, - and _"
        }
        Kind::Webhook | Kind::Alertmanager if is_url => "is a URL, which belongs after --url",
        _ => return Ok(value.to_owned()),
    };
    Err(SecretError::new(line, why, contents(kind)))
}

/// User and password on two lines, or the credentials for OAuth as JSON.
fn mail_login(all: &[Line<'_>]) -> Result<String, SecretError> {
    let mut lines: Vec<Line<'_>> = all.iter().copied().skip_while(Line::is_comment).collect();
    // A password may begin with #.
    if lines.len() != 2 {
        lines.retain(|line| !line.is_comment());
    }
    let wrong = |line: Option<usize>, why| Err(SecretError::new(line, why, contents(Kind::Mail)));
    match lines[..] {
        [] => wrong(None, "has only comments"),
        _ if lines[0].assignment().is_some() => mail_variables(&lines),
        [user, password] => Ok(format!("{}\n{}", user.text.trim(), password.text)),
        [only] => wrong(Some(only.number), "is the only one with a value"),
        [_, _, third, ..] => wrong(Some(third.number), "has a third value"),
    }
}

fn mail_variables(lines: &[Line<'_>]) -> Result<String, SecretError> {
    /// The endings of the names of variables, and the field that each fills.
    const FIELDS: [(&str, &str); 13] = [
        ("tenant_id", "tenant_id"),
        ("client_id", "client_id"),
        ("client_secret", "client_secret"),
        ("refresh_token", "refresh_token"),
        ("authority_host", "authority_host"),
        ("token_uri", "token_uri"),
        ("scope", "scope"),
        ("user", "user"),
        ("username", "user"),
        ("login", "user"),
        ("password", "password"),
        ("passwd", "password"),
        ("pass", "password"),
    ];
    let (mut fields, remedy) = (Map::new(), contents(Kind::Mail));
    for line in lines.iter().filter(|line| !line.is_comment()) {
        if !line.text.contains('=') {
            return Err(SecretError::new(
                line.number,
                "is not NAME=VALUE, as the lines before it are",
                remedy,
            ));
        }
        let Some((name, raw)) = line.assignment() else { continue };
        let Some((ending, field)) = FIELDS.iter().find(|(ending, _)| name.ends_with(ending)) else {
            continue;
        };
        // The login of another service, such as DB_PASSWORD, must not reach the mail server.
        let is_for_mail = name == *ending || name.contains("smtp") || name.contains("mail");
        if matches!(*field, "user" | "password") && !is_for_mail {
            continue;
        }
        if fields.insert((*field).to_owned(), line.unquote(raw)?.into()).is_some() {
            return Err(SecretError::new(
                line.number,
                format!("sets a second {field}"),
                "keep only one of them",
            ));
        }
    }
    let (user, password) = (fields.remove("user"), fields.remove("password"));
    match (user, password) {
        _ if !fields.is_empty() => oauth::compact(&Value::Object(fields).to_string()),
        (Some(Value::String(user)), Some(Value::String(password))) => Ok(format!("{user}\n{password}")),
        _ => Err(SecretError::new(None, "does not set both SMTP_USER and SMTP_PASSWORD", remedy)),
    }
}

#[cfg(test)]
mod tests {
    use qb_model::text_file::{decode, saved_forms};

    use super::*;

    const HOOK: &str = "http://127.0.0.1:9000/services/T/B";

    #[test]
    fn every_way_to_write_a_secret_gives_the_secret() {
        let teams = "https://flow.example/run?api-version=1&sig=a_b=";
        for (kind, text, secret) in [
            (Kind::Slack, format!("{HOOK}\n"), HOOK),
            (Kind::Slack, format!("SLACK_WEBHOOK_URL={HOOK}\n"), HOOK),
            (Kind::Slack, format!("# ops\nexport chat = \"{HOOK}\" # new\n"), HOOK),
            (Kind::Slack, format!("DB_PASSWORD=x\nTEAMS_URL={teams}\nSLACK_URL='{HOOK}'\n"), HOOK),
            (Kind::Mattermost, format!("$env:HOOK = '{HOOK}'\n"), HOOK),
            (Kind::Teams, format!("\"{teams}\" \n"), teams),
            (Kind::Teams, format!("SET chat={teams}\n"), teams),
            (Kind::PagerDuty, "routing_key = R0ab\n".into(), "R0ab"),
            (Kind::Opsgenie, "GenieKey eb24-35\n".into(), "eb24-35"),
            (Kind::Alertmanager, "Bearer ey.J\n".into(), "ey.J"),
            (Kind::Alertmanager, "user:pass=word\n".into(), "user:pass=word"),
            (Kind::Webhook, "WEBHOOK_SECRET='a$b=='\n".into(), "a$b=="),
            (Kind::Webhook, "c2Vkey0==\n".into(), "c2Vkey0=="),
            (Kind::Webhook, "x7=$p\n".into(), "x7=$p"),
            (Kind::Webhook, "#x7p\n".into(), "#x7p"),
            (Kind::Mail, "# ours\n ana@example.com \n#p=w \"\n".into(), "ana@example.com\n#p=w \""),
            (Kind::Mail, "SMTP_HOST=mail\nexport SMTP_PASSWORD='p w'\nSMTP_USER=ana\n".into(), "ana\np w"),
            (Kind::Mail, "DB_USER=db\nDB_PASSWORD=$x\nSMTP_USER=ana\nMAIL_PASS=p\n".into(), "ana\np"),
            (Kind::Mail, "user=ana\npassword=p\n".into(), "ana\np"),
        ] {
            for (form, bytes) in saved_forms(&text) {
                let read = read_secret(kind, &decode(&bytes).unwrap());
                assert_eq!(read.as_deref(), Ok(secret), "{text} as {form}");
            }
        }
    }

    #[test]
    fn anything_else_is_refused_with_its_line_and_without_its_text() {
        for (_, kind) in Kind::ALL {
            for (text, why) in
                [("", "is empty"), ("\n", "is empty"), (" \r\n\t", "is empty"), ("# to do\n", "comments")]
            {
                assert!(read_secret(kind, text).unwrap_err().why.contains(why), "{kind:?} {text:?}");
            }
        }
        for (kind, text, line, why) in [
            (Kind::Webhook, "\nHOOK_SECRET=\n", Some(2), "empty value"),
            (Kind::Webhook, "\"\"", Some(1), "empty value"),
            (Kind::Webhook, "SECRET=${hunter2}", Some(1), "shell would replace"),
            (Kind::Webhook, "SECRET=\"hunter2", Some(1), "closing quote"),
            (Kind::Webhook, "https://hunter2.example", Some(1), "--url"),
            (Kind::Webhook, "WEBHOOK_URL=https://hunter2.example\nSECRET=hunter2", Some(2), "second value"),
            (Kind::Slack, "SLACK_A=https://hunter2\nSLACK_B=https://hunter2", Some(2), "after line 1"),
            (Kind::Slack, "SLACK_TOKEN=xoxb-hunter2", Some(1), "not a URL"),
            (Kind::Teams, "https://flow.example/hunter2\n?sig=hunter2", Some(2), "second value"),
            (Kind::PagerDuty, "https://pager.example/integration/hunter2/enqueue", Some(1), "not a key"),
            (Kind::Mail, "ana:hunter2", Some(1), "only one"),
            (Kind::Mail, "ana\nhunter2\nmore", Some(3), "third value"),
            (Kind::Mail, "SMTP_PASSWORD=hunter2", None, "SMTP_USER"),
            (Kind::Mail, "SMTP_USER=ana\nDB_PASSWORD=hunter2", None, "SMTP_PASSWORD"),
            (Kind::Mail, "SMTP_USER=ana\nhunter2", Some(2), "NAME=VALUE"),
            (Kind::Mail, "AZURE_CLIENT_ID=a\nAZURE_CLIENT_SECRET=hunter2", None, "tenant_id"),
            (Kind::Mail, "{\n\"client_secret\": hunter2}", Some(2), "JSON"),
            (Kind::Mail, r#"{"installed": {"client_secret": "hunter2"}}"#, None, "no refresh token"),
        ] {
            let error = read_secret(kind, text).unwrap_err();
            assert!(error.line == line && error.why.contains(why), "{text}: {error:?}");
            assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
        }
    }
}
