//! The `Authorization` header for a token.

use std::io::{self, Error};

use qb_fetch::reqwest::RequestBuilder;
use qb_fetch::reqwest::header::{AUTHORIZATION, HeaderValue};

/// Adds `credentials`, which are a scheme and its token, as UTF-8. The HTTP library accepts only ASCII in a header that is given
/// as text. Fails if they have a control character.
pub(crate) fn authorize(request: RequestBuilder, credentials: &str) -> io::Result<RequestBuilder> {
    let mut value = HeaderValue::from_bytes(credentials.as_bytes())
        .map_err(|_| Error::other("the token has a control character: put it on one line"))?;
    value.set_sensitive(true);
    Ok(request.header(AUTHORIZATION, value))
}

#[cfg(test)]
mod tests {
    use qb_fetch::reqwest::Url;
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    use crate::post::Post;
    use crate::{Sender, fixtures};

    /// Starts a server on loopback that accepts one request. Returns its URL, and a task that ends with the request's
    /// `Authorization` header.
    async fn receiver() -> (String, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let task = tokio::spawn(async move {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let (mut authorization, mut length) = (String::new(), 0_usize);
            loop {
                let mut line = String::new();
                stream.read_line(&mut line).await.unwrap();
                match line.trim_end().split_once(": ") {
                    Some(("authorization", value)) => value.clone_into(&mut authorization),
                    Some(("content-length", value)) => length = value.parse().unwrap(),
                    None if line.trim_end().is_empty() => break,
                    _ => {}
                }
            }
            let mut body = vec![0_u8; length];
            stream.read_exact(&mut body).await.unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            authorization
        });
        (url, task)
    }

    #[tokio::test]
    async fn a_channel_sends_a_secret_that_is_not_ascii() {
        for (kind, secret, header) in [
            ("alertmanager", "clé", "Bearer clé"),
            ("alertmanager", "é:é", "Basic w6k6w6k="),
            ("opsgenie", "clé", "GenieKey clé"),
        ] {
            let (url, received) = receiver().await;
            let sender = Sender::open(&fixtures::channel(kind, &url), secret).unwrap();
            sender.send(&fixtures::message()).await.unwrap();
            assert_eq!(received.await.unwrap(), header);
        }
    }

    #[tokio::test]
    async fn a_stream_sends_a_secret_that_is_not_ascii() {
        for (secret, header) in
            [("clé", "Bearer clé"), ("Splunk clé", "Splunk clé"), ("é:é", "Basic w6k6w6k=")]
        {
            let (url, received) = receiver().await;
            let post = Post::new(Url::parse(&url).unwrap(), secret, "").unwrap();
            post.send(&[], b"{}".to_vec()).await.unwrap();
            assert_eq!(received.await.unwrap(), header);
        }
    }
}
