use qb_model::{Digest, SiteId};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;

use super::*;
use crate::local::memory::Memory;
use crate::observer::Silent;

/// Answers one request on each connection. A client learns that it is closed only by sending a second one.
async fn serve(listener: UnixListener) {
    loop {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        lines.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n7").await.unwrap();
        let _ = lines.next_line().await;
    }
}

#[tokio::test]
async fn a_post_after_a_long_pause_uses_a_new_connection() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("door");
    tokio::spawn(serve(UnixListener::bind(&socket).unwrap()));
    let target =
        Target { door: Door::Unix(socket), site: SiteId(Digest([0; 32])), memory: Memory::default() };
    let client = Client::closed(target, Arc::new(Silent) as Arc<dyn Observer>);
    assert_eq!(client.get::<u8>("/").await.unwrap(), 7);

    tokio::time::pause();
    tokio::time::advance(qb_portal::limits::HEAD_DEADLINE).await;
    tokio::time::resume();
    assert_eq!(client.send::<u8>("/", "application/json", Bytes::new()).await.unwrap(), 7);
}
