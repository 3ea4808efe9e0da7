//! Leaves out requests that only tell a voter of a commit, while entries follow at once that tell it, too.
//!
//! A voter gets one request at a time. Whoever writes again as soon as a write is acknowledged would wait for two round
//! trips: that of the commit, then that of the entry.

use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use tokio::time::timeout;

/// How long a commit waits for entries.
const HOLD: Duration = Duration::from_millis(1);

/// The requests that are to be sent. One without entries is replaced by the next one, if that comes within [`HOLD`]. It waits
/// only after entries had to wait for such a request: a writer at the voter's own door writes no more before it has the commit.
pub(super) fn merge<T, S>(requests: S, has_entries: fn(&T) -> bool) -> impl Stream<Item = T>
where
    S: Stream<Item = T> + Unpin,
{
    stream::unfold(
        (requests.fuse(), false, false),
        move |(mut requests, sent_commit, mut holds)| async move {
            let waiting = requests.next().now_or_never();
            if sent_commit {
                holds = waiting.iter().flatten().any(has_entries);
            }
            let mut request = match waiting {
                Some(request) => request?,
                None => requests.next().await?,
            };
            if holds
                && !has_entries(&request)
                && let Ok(Some(later)) = timeout(HOLD, requests.next()).await
            {
                request = later;
            }
            let sent_commit = !has_entries(&request);
            Some((request, (requests, sent_commit, holds)))
        },
    )
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;
    use tokio::time::{Instant, sleep, sleep_until};

    use super::*;

    /// Entries are capital letters. Takes requests with the millisecond at which each is made, and returns those that are sent
    /// with the millisecond at which each leaves. A round trip takes ten, on a clock that is paused.
    async fn sent(made: &'static [(u64, char)]) -> Vec<(u64, char)> {
        let ((mut sender, requests), begun) = (mpsc::channel(made.len()), Instant::now());
        tokio::spawn(async move {
            for (at, request) in made {
                sleep_until(begun + Duration::from_millis(*at)).await;
                sender.try_send(*request).expect("there is room for all");
            }
        });
        let send = |request| async move {
            let at = begun.elapsed().as_millis() as u64;
            sleep(Duration::from_millis(10)).await;
            (at, request)
        };
        merge(requests, |request: &char| request.is_uppercase()).then(send).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_is_left_out_only_while_entries_follow_it_at_once() {
        const WAITS_FOR_COMMITS: &[(u64, char)] = &[(0, 'A'), (11, 'a'), (22, 'B'), (33, 'b'), (44, 'C')];
        assert_eq!(sent(WAITS_FOR_COMMITS).await, WAITS_FOR_COMMITS);
        let steady = &[
            (0, 'A'),
            (11, 'a'),
            (12, 'B'),
            (32, 'b'),
            (32, 'C'),
            (43, 'c'),
            (70, 'D'),
            (81, 'd'),
            (99, 'E'),
        ];
        let expected =
            [(0, 'A'), (11, 'a'), (21, 'B'), (32, 'C'), (44, 'c'), (70, 'D'), (81, 'd'), (99, 'E')];
        assert_eq!(sent(steady).await, expected);
        assert_eq!(
            sent(&[(0, 'a'), (1, 'B'), (21, 'b')]).await,
            [(0, 'a'), (10, 'B'), (21, 'b')],
            "the last one"
        );
    }
}
