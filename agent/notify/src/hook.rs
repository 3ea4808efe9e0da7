//! Receivers that take JSON over HTTP.

use std::io::{self, Error};

use hmac::{Hmac, KeyInit as _, Mac as _};
use qb_fetch::reqwest::Client;
use qb_model::standing::Channel;

use crate::authorization::authorize;
use crate::error::SendError;
use crate::forms::{Kind, Request};
use crate::message::Message;
use crate::{answer, refusals};

pub(crate) struct Hook {
    kind: Kind,
    client: Client,
    url: String,
    secret: String,
}

impl Hook {
    pub(crate) fn new(kind: Kind, channel: &Channel, secret: &str) -> io::Result<Self> {
        let is_complete = match kind {
            Kind::PagerDuty | Kind::Opsgenie => !secret.is_empty(),
            _ => !kind.is_chat() || kind.usual_url(secret).as_ref() == Some(&channel.url),
        };
        let refusals = [
            (!is_complete || !channel.url.to_lowercase().starts_with("http"), kind.needs()),
            (secret.contains(char::is_control), "the secret must be one line"),
            (!channel.to.is_empty() || !channel.from.is_empty(), "--to and --sender are for mail only"),
            (
                kind.keeps_alerts() && channel.alive_minutes > 0,
                "every heartbeat message would page somebody: leave out --alive",
            ),
        ];
        if let Some((_, why)) = refusals.iter().find(|(applies, _)| *applies) {
            return Err(Error::other(*why));
        }
        let url = match kind.path() {
            "" if kind.is_chat() => secret.to_owned(),
            "" => channel.url.clone(),
            path => format!("{}{path}", channel.url.trim_end_matches('/').trim_end_matches(path)),
        };
        Ok(Self {
            kind,
            url,
            secret: secret.to_owned(),
            client: qb_fetch::client(&channel.trust.join("\n")).map_err(Error::other)?,
        })
    }

    pub(crate) async fn send(&self, message: &Message) -> Result<(), SendError> {
        for request in self.kind.requests(message, &self.secret) {
            let accepted = request.alert;
            self.post(request).await.map_err(|error| SendError { accepted, ..error })?;
        }
        Ok(())
    }

    async fn post(&self, Request { path, body, .. }: Request) -> Result<(), SendError> {
        let (body, secret) = (body.to_string(), &self.secret);
        let request =
            self.client.post(format!("{}{path}", self.url)).header("content-type", "application/json");
        let request = match (self.kind, secret.split_once(':')) {
            _ if secret.is_empty() => request,
            (Kind::Webhook, _) => request.header("x-qb-signature", signature(secret, &body)?),
            (Kind::Opsgenie, _) => authorize(request, &format!("GenieKey {secret}"))?,
            (Kind::Alertmanager, Some((user, password))) => request.basic_auth(user, Some(password)),
            (Kind::Alertmanager, None) => authorize(request, &format!("Bearer {secret}"))?,
            _ => request,
        };
        let answer = answer::send(request.body(body)).await?;
        if !answer.status.is_success() {
            return Err(answer.refusal(refusals::cause(
                self.kind,
                answer.status.as_u16(),
                answer.text.trim(),
            )));
        }
        refusals::hidden_failure(self.kind, &answer.text).map_or(Ok(()), |why| Err(answer.refusal(Some(why))))
    }
}

fn signature(secret: &str, body: &str) -> io::Result<String> {
    let mac =
        Hmac::<sha2::Sha256>::new_from_slice(secret.as_bytes()).map_err(Error::other)?.chain_update(body);
    Ok(mac.finalize().into_bytes().iter().fold("sha256=".to_owned(), |all, byte| format!("{all}{byte:02x}")))
}
