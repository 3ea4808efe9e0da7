//! `waiting_on` as text: what something waits for, since when, and what ends the wait.

use qb_model::plan::why::UNHEALTHY;
use qb_model::waiting::{Clears, WaitingOn};
use qb_portal::view::SiteView;

use crate::text::{Clock, clean, plural};

/// The code with which a relay says that it shows a site as it was last known.
pub const STALE: &str = "relay.stale";

/// Why the view of a founded site is old; none if it is current.
pub fn stale(site: &SiteView) -> Option<&WaitingOn> {
    site.waiting_on.iter().find(|waiting| site.founded && waiting.code == STALE)
}

/// `lyon-r2-03 waits for an administrator to authorize it. 2 min.`
pub fn sentence(waiting: &WaitingOn, clock: &Clock) -> String {
    let text = waiting.text.trim_end_matches('.');
    format!("{} {}. {}.", clean(&waiting.subject), clean(text), clock.ago(waiting.since))
}

/// What ends the wait, as one line.
pub fn remedy(waiting: &WaitingOn) -> Option<String> {
    let command = waiting.command.as_ref().map(|c| clean(c));
    let command = match (&waiting.host, command) {
        (Some(host), Some(command)) => Some(format!("on {}: {command}", clean(host))),
        (None, command) => command,
        (Some(_), None) => None,
    };
    match waiting.clears {
        _ if waiting.code == STALE => Some("Check that its machines run and can reach the relay.".to_owned()),
        Clears::Itself if waiting.code == UNHEALTHY => {
            Some("Wait: it may recover within minutes. If it does not, a remedy is shown here.".to_owned())
        }
        Clears::Itself => Some("This resolves itself.".to_owned()),
        Clears::Person => command,
        Clears::Never => Some(
            command.map_or("This will not resolve.".to_owned(), |c| format!("This will not resolve: {c}")),
        ),
    }
}

/// Both, and the number of further causes.
pub fn lines(waiting: &WaitingOn, clock: &Clock) -> Vec<String> {
    let mut lines = vec![sentence(waiting, clock)];
    if let Some(remedy) = remedy(waiting) {
        lines.push(format!("  {remedy}"));
    }
    if waiting.more > 0 {
        lines.push(format!("  and {} more", plural(waiting.more as usize, "cause")));
    }
    lines
}

/// The short form for a table.
pub fn short(waiting: &WaitingOn) -> String {
    clean(&waiting.text)
}

/// Whether rendered output repeats a wait's text up to its first number, such as an age. A narrow table may have cut it off.
pub fn is_shown(waiting: &WaitingOn, output: &str) -> bool {
    let text = short(waiting);
    let start = text.split(|c: char| c.is_ascii_digit()).next().unwrap_or_default().trim_end();
    !start.is_empty() && output.contains(start)
}

#[cfg(test)]
mod tests {
    use qb_model::ids::Millis;

    use super::{STALE, WaitingOn, is_shown};

    #[test]
    fn a_wait_is_shown_with_any_age_but_not_if_it_is_cut_off() {
        let stale = WaitingOn::itself(STALE, "lyon", "was last seen 3 h ago", Millis(0));
        assert!(is_shown(&stale, "h1  was last seen 4 h ago"));
        assert!(!is_shown(&stale, "h1  was la…"));
    }
}
