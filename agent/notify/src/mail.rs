//! Mail, by SMTP.

mod address;
pub(crate) mod oauth;
mod smtp;

use std::io::{self, Error};
use std::net::IpAddr;
use std::time::Duration;

use lettre::Address;
use lettre::address::Envelope;
use lettre::message::header::{self, ContentType};
use lettre::message::{Mailbox, Mailboxes, MessageBuilder};
use qb_fetch::outbound;
use qb_fetch::reqwest::Url;
use qb_model::standing::Channel;
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use self::address::mailbox;
use self::smtp::{Connection, Reply, Session};
use crate::error::SendError;
use crate::forms::Kind;
use crate::message::Message;
use crate::tls::Tls;

/// How long the login and the mail may take together.
const DELIVERY: Duration = Duration::from_secs(60);
/// How long the reply to QUIT is waited for. The mail is accepted by then.
const FAREWELL: Duration = Duration::from_secs(2);
/// Endings of host names that say nothing outside their machine or network.
const LOCAL_DOMAINS: [&str; 3] = [".local", ".localdomain", ".localhost"];

enum Security {
    None,
    StartTls(Tls),
    Tls(Tls),
}

enum Login {
    None,
    Password { user: String, password: String },
    OAuth(Box<oauth::Credentials>),
}

/// How a conversation ended, if the connection held.
enum Outcome {
    Sent,
    LoginRefused(Reply),
}

pub(crate) struct Mail {
    host: String,
    port: u16,
    security: Security,
    login: Login,
    /// The channel's certificate authorities as PEM. They count for the token server, too.
    trust: String,
    /// With OAuth, also the mailbox that logs in.
    sender: Mailbox,
    recipients: Vec<Mailbox>,
}

impl Login {
    fn parse(secret: &str) -> io::Result<Self> {
        match Vec::from_iter(secret.lines().filter(|line| !line.trim().is_empty()))[..] {
            [] => Ok(Self::None),
            [user, password] => {
                Ok(Self::Password { user: user.trim().to_owned(), password: password.to_owned() })
            }
            [json] if json.starts_with('{') => match oauth::Credentials::parse(json) {
                Ok(credentials) => Ok(Self::OAuth(Box::new(credentials))),
                Err(error) => Err(Error::other(format!("the secret {}: {}", error.why, error.remedy))),
            },
            _ => Err(Error::other("the secret for mail must be user and password, or credentials for OAuth")),
        }
    }
}

/// The name for EHLO. RFC 5321 wants a fully qualified name or an address in brackets, and Google's relay refuses
/// `localhost` and `[127.0.0.1]`. Most machines have a short name, for which the sender's domain stands in.
fn hello_name(machine: &str, sender_domain: &str, own: IpAddr) -> String {
    let is_qualified = |name: &String| {
        let is_label =
            |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        name.contains('.')
            && name.split('.').all(is_label)
            && name.parse::<IpAddr>().is_err()
            && !LOCAL_DOMAINS.iter().any(|ending| name.ends_with(ending))
    };
    let names = [machine, sender_domain].map(|name| name.trim().to_ascii_lowercase());
    names.into_iter().find(is_qualified).unwrap_or_else(|| match own {
        IpAddr::V4(address) => format!("[{address}]"),
        IpAddr::V6(address) => format!("[IPv6:{address}]"),
    })
}

impl Mail {
    /// `secret` is empty, user and password in two lines, or credentials for OAuth in one line of JSON.
    pub(crate) fn new(channel: &Channel, url: &Url, secret: &str) -> io::Result<Self> {
        let incomplete = || Error::other(Kind::Mail.needs());
        let host = url.host_str().ok_or_else(incomplete)?.trim_matches(['[', ']']);
        let (login, trust) = (Login::parse(secret)?, channel.trust.join("\n"));
        let (security, port) = match url.scheme() {
            "smtp" => (Security::StartTls(Tls::new(host, &trust)?), 587),
            "smtps" => (Security::Tls(Tls::new(host, &trust)?), 465),
            "smtp+plain" if matches!(login, Login::None) => (Security::None, 25),
            "smtp+plain" => {
                return Err(Error::other(
                    "a password or token cannot be sent without TLS: use smtp:// or smtps://",
                ));
            }
            _ => return Err(incomplete()),
        };
        let first = channel.to.first().ok_or_else(incomplete)?;
        let sender = mailbox(if channel.from.is_empty() { first } else { &channel.from })?;
        let recipients = channel.to.iter().map(|to| mailbox(to)).collect::<io::Result<Vec<_>>>()?;
        let (host, port) = (host.to_owned(), url.port().unwrap_or(port));
        Ok(Self { host, port, security, login, trust, sender, recipients })
    }

    /// The server that issues tokens, with OAuth.
    pub(crate) fn token_server(&self) -> Option<&Url> {
        match &self.login {
            Login::OAuth(credentials) => Some(&credentials.url),
            _ => None,
        }
    }

    pub(crate) async fn send(&self, message: &Message) -> Result<(), SendError> {
        let mail = self.compose(message)?;
        let Login::OAuth(credentials) = &self.login else {
            let Outcome::LoginRefused(reply) = self.deliver(&mail, "").await? else { return Ok(()) };
            return Err(login_refusal(&reply, "check user and password"));
        };
        let user = self.sender.email.to_string();
        // A token can be revoked before it expires, so the refusal of a cached one leads to a new one.
        if let Some(token) = credentials.cached(&user)
            && let Outcome::Sent = self.deliver(&mail, &token).await?
        {
            return Ok(());
        }
        credentials.forget(&user);
        let token = credentials.fetch(&user, &self.trust).await?;
        let Outcome::LoginRefused(reply) = self.deliver(&mail, &token).await? else { return Ok(()) };
        credentials.forget(&user);
        Err(login_refusal(&reply, credentials.remedy()))
    }

    fn compose(&self, message: &Message) -> io::Result<lettre::Message> {
        let (title, body) = (message.title(), message.paragraphs().join("\n\n"));
        // Mailboxes drop a mail whose id they know, and spam filters distrust ids that end in `localhost`.
        let hash = Sha256::new()
            .chain_update(&body)
            .chain_update(jiff::Timestamp::now().as_nanosecond().to_le_bytes());
        let unique: String = hash.finalize()[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        let domain =
            Some(self.sender.email.domain()).filter(|domain| domain.is_ascii()).unwrap_or("qb.invalid");
        // The builder parses its own headers again, and drops those with a domain such as `mail_gw.corp`. So it gets the
        // envelope and all recipients at once, and a placeholder for the sender that it requires.
        let to = self.recipients.iter().map(|to| to.email.clone()).collect();
        let envelope = Envelope::new(Some(self.sender.email.clone()), to).map_err(Error::other)?;
        let mut mail = MessageBuilder::new()
            .envelope(envelope)
            .from(Mailbox::new(None, Address::new_dangerous("qb", "qb.invalid")))
            .header(header::To::from(Mailboxes::from(self.recipients.clone())))
            .message_id(Some(format!("<{unique}@{domain}>")))
            .subject(title)
            .header(ContentType::TEXT_PLAIN)
            .body(body)
            .map_err(Error::other)?;
        mail.headers_mut().set(header::From::from(Mailboxes::from(self.sender.clone())));
        Ok(mail)
    }

    /// One conversation with the server. `token` counts only with OAuth.
    async fn deliver(&self, mail: &lettre::Message, token: &str) -> io::Result<Outcome> {
        let silent = |_| Error::other(outbound::silence(&self.host, self.port));
        let mut session = timeout(crate::TIMEOUT, self.connect()).await.map_err(silent)??;
        let deliver = async {
            if let Some(reply) = self.log_in(&mut session, token).await?.filter(|reply| reply.code != 235) {
                return Ok(Outcome::LoginRefused(reply));
            }
            let text = String::from_utf8_lossy(&mail.formatted()).into_owned();
            session.send(mail.envelope(), &text).await.map(|()| Outcome::Sent)
        };
        let outcome = timeout(DELIVERY, deliver).await.map_err(silent)?;
        // The outcome is known, whatever the server does now.
        let _ = timeout(FAREWELL, session.quit()).await;
        outcome
    }

    async fn connect(&self) -> io::Result<Session> {
        let tcp = outbound::connect(&self.host, self.port).await?;
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let name = hello_name(&machine, self.sender.email.domain(), tcp.local_addr()?.ip());
        let stream: Box<dyn Connection> = match &self.security {
            Security::Tls(tls) => Box::new(tls.connect(tcp).await?),
            _ => Box::new(tcp),
        };
        let mut session = Session::new(stream);
        session.greeting().await?;
        session.hello(&name).await?;
        if let Security::StartTls(tls) = &self.security {
            let plain = session.start_tls().await?;
            // Boxed, or the compiler cannot prove that this function's future is `Send`.
            let handshake: std::pin::Pin<Box<dyn Future<Output = _> + Send + '_>> =
                Box::pin(tls.connect(plain));
            session = Session::new(Box::new(handshake.await?));
            session.hello(&name).await?;
        }
        Ok(session)
    }

    /// The server's last reply; none without a login.
    async fn log_in(&self, session: &mut Session, token: &str) -> io::Result<Option<Reply>> {
        let [plain, login, xoauth2] =
            ["PLAIN", "LOGIN", "XOAUTH2"].map(|name| session.offers("AUTH", Some(name)));
        let why = match &self.login {
            Login::None => return Ok(None),
            Login::Password { user, password } if plain => {
                return session.log_in("PLAIN", &[&format!("\0{user}\0{password}")]).await.map(Some);
            }
            Login::Password { user, password } if login => {
                return session.log_in("LOGIN", &[user, password]).await.map(Some);
            }
            Login::OAuth(_) if xoauth2 => {
                let message = format!("user={}\x01auth=Bearer {token}\x01\x01", self.sender.email);
                return session.log_in("XOAUTH2", &[&message]).await.map(Some);
            }
            Login::Password { .. } if xoauth2 => "the server takes no passwords: give credentials for OAuth",
            Login::Password { .. } => {
                "the server offers no login by password: check the port, or give no secret"
            }
            Login::OAuth(_) => {
                "the server does not offer OAuth (XOAUTH2): check its address, or give user and password"
            }
        };
        Err(Error::other(why))
    }
}

/// Explains a refused login. `usual` is the remedy unless the reply names another cause.
fn login_refusal(reply: &Reply, usual: &str) -> SendError {
    let remedy = if reply.code / 100 == 4 {
        "it reports a temporary problem, so the mail is sent again later"
    } else if reply.says("SmtpClientAuthentication is disabled") {
        "enable Authenticated SMTP for the sender's mailbox in Microsoft 365"
    } else if reply.says("5.7.30") || reply.says("5.7.139") {
        "Microsoft 365 does not allow this kind of login: use OAuth, and check the tenant's security settings"
    } else if reply.says("Application-specific password") {
        "Google takes only an app password, or OAuth"
    } else {
        usual
    };
    SendError::new(format!("the server refuses the login ({}): {remedy}", reply.codes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn an_underscore_in_a_domain_loses_neither_sender_nor_recipients() {
        let mut channel = fixtures::channel("mail", "smtp+plain://mail.example");
        channel.to = ["Ops <ops@mail_gw.corp>", "ana@example.com", "bo@a_b.corp"].map(String::from).into();
        let mail = Mail::new(&channel, &Url::parse(&channel.url).unwrap(), "").unwrap();
        let mail = mail.compose(&fixtures::message()).unwrap();

        assert_eq!(mail.envelope().from().unwrap().to_string(), "ops@mail_gw.corp");
        let to: Vec<String> = mail.envelope().to().iter().map(ToString::to_string).collect();
        assert_eq!(to, ["ops@mail_gw.corp", "ana@example.com", "bo@a_b.corp"]);
        let text = String::from_utf8(mail.formatted()).unwrap();
        let headers =
            "From: Ops <ops@mail_gw.corp>\r\nTo: Ops <ops@mail_gw.corp>, ana@example.com, bo@a_b.corp\r\n";
        assert!(text.starts_with(headers) && !text.contains("qb.invalid"), "{text}");
    }

    #[test]
    fn the_greeting_has_a_qualified_name_or_an_address() {
        for (machine, domain, own, name) in [
            ("Web-1.corp.example\n", "example.com", "10.0.0.1", "web-1.corp.example"),
            ("web-1\n", "example.com", "10.0.0.1", "example.com"),
            ("localhost.localdomain", "example.com", "10.0.0.1", "example.com"),
            ("web_1.corp.example", "example.com", "10.0.0.1", "example.com"),
            ("", "localhost", "10.0.0.1", "[10.0.0.1]"),
            ("10.0.0.1", "bücher.example", "fd00::1", "[IPv6:fd00::1]"),
        ] {
            assert_eq!(hello_name(machine, domain, own.parse().unwrap()), name);
        }
    }
}
