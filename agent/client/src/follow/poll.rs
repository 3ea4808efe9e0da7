//! Waits for a change that the site has accepted, by asking again and again.

use std::borrow::BorrowMut;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::deadline::Deadline;
use super::reconnect::reconnect;
use crate::context::session::Session;
use crate::error::Error;
use crate::text::{clean, span};

/// Longest pause between two questions, and the shortest.
const PAUSE: Duration = Duration::from_secs(1);
const SHORT_PAUSE: Duration = Duration::from_millis(250);
/// Between the two, the pause is so many times as long as the answer took: a distant or large site is asked less often.
const TIMES_THE_ANSWER: u32 = 20;

/// Asks until nothing is left to wait for, as long as the context allows, or else until nothing is new for `usual`. `observe`
/// returns lines that say what goes on, each of which is reported once, and whether all is done.
/// `later` is the command that shows it afterwards.
///
/// # Errors
/// That of `observe`, or the time is over.
pub async fn until_done<S: BorrowMut<Session>>(
    session: &mut S,
    usual: Duration,
    later: &str,
    observe: impl AsyncFn(&S) -> Result<(Vec<String>, bool), Error>,
) -> Result<(), Error> {
    let wait = (*session).borrow().ctx.wait;
    let limit = wait.unwrap_or(usual);
    let deadline = Mutex::new(Deadline::new(wait, usual, Instant::now()));
    // Nothing panics while the lock is held.
    let deadline = || deadline.lock().unwrap_or_else(PoisonError::into_inner);
    let follow = async {
        let (mut reported, mut answered) = (Vec::new(), Instant::now());
        loop {
            let asked = Instant::now();
            match observe(session).await {
                Ok((lines, is_done)) => {
                    lines
                        .iter()
                        .filter(|line| !reported.contains(*line))
                        .for_each(|line| (*session).borrow().ctx.observer.hint(&clean(line)));
                    lines.iter().for_each(|line| deadline().observe(line.clone()));
                    (reported, answered) = (lines, Instant::now());
                    if is_done {
                        return Ok(());
                    }
                }
                // The machine with this door may be the one that restarts.
                Err(error) => reconnect((*session).borrow_mut(), error, answered, limit).await?,
            }
            tokio::time::sleep((asked.elapsed() * TIMES_THE_ANSWER).clamp(SHORT_PAUSE, PAUSE)).await;
        }
    };
    let unfinished = |waited: Duration| {
        let after = span(u64::try_from(waited.as_millis()).unwrap_or(u64::MAX));
        Error::still_going(format!("Not finished after {after}, but it continues.")).remedy(later)
    };
    // This runs beside the requests, since one of them may hang.
    let expire = async {
        loop {
            tokio::time::sleep(PAUSE).await;
            deadline().check(unfinished)?;
        }
    };
    tokio::select! {
        done = follow => done,
        expired = expire => expired,
    }
}
