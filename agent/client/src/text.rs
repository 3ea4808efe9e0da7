//! Formats text, numbers and times for people, and escapes control characters in text from outside.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use qb_model::words::words;
use qb_model::{Digest, Millis, SiteId};
pub use qb_orders::nearest;

/// Longest text from outside that is printed, in characters. No field of the API is longer.
const MAX_CHARS: usize = 4096;

/// Whether a character could move the cursor or change the reading direction.
fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{061c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// The text with control and bidirectional characters escaped, cut at [`MAX_CHARS`].
pub fn clean(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars().take(MAX_CHARS) {
        if is_unsafe(c) {
            out.extend(c.escape_unicode());
        } else {
            out.push(c);
        }
    }
    out
}

/// Like [`clean`], but never shortened: for text that is about to be signed.
pub fn clean_whole(text: &str) -> String {
    text.chars().map(|c| clean(c.encode_utf8(&mut [0; 4]))).collect()
}

/// A number with thousands separated by commas.
pub fn count(value: u64) -> String {
    let digits = value.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, c) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(c);
    }
    out
}

/// `1 node`, `3 nodes`.
pub fn plural(value: usize, noun: &str) -> String {
    let s = if value == 1 { "" } else { "s" };
    format!("{} {noun}{s}", count(value as u64))
}

/// At most three names, then "and 9 more".
pub fn names<T: AsRef<str>>(all: &[T]) -> String {
    let shown: Vec<&str> = all.iter().take(3).map(AsRef::as_ref).collect();
    match all.len() {
        0..=3 => shown.join(", "),
        n => format!("{} and {} more", shown.join(", "), n - 3),
    }
}

/// Bytes in binary units: `128 GiB`.
pub fn bytes(value: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut unit = 0;
    let mut scaled = value as f64;
    while scaled >= 1023.5 && unit + 1 < UNITS.len() {
        scaled /= 1024.0;
        unit += 1;
    }
    if unit > 0 && scaled < 9.95 {
        format!("{scaled:.1} {}", UNITS[unit])
    } else {
        format!("{scaled:.0} {}", UNITS[unit])
    }
}

/// A share as a percentage; empty if the whole is 0.
pub fn percent(part: u64, whole: u64) -> String {
    part.saturating_mul(100).checked_div(whole).map(|n| format!("{n} %")).unwrap_or_default()
}

/// An age in one unit: `0.3 s`, `41 s`, `2 min`, `3 h`, `6 d`.
pub fn age(ms: u64) -> String {
    match ms {
        0..9_950 => format!("{:.1} s", ms as f64 / 1000.0),
        9_950..60_000 => format!("{} s", ms / 1000),
        60_000..3_600_000 => format!("{} min", ms / 60_000),
        3_600_000..172_800_000 => format!("{} h", ms / 3_600_000),
        _ => format!("{} d", ms / 86_400_000),
    }
}

/// A duration in two units where one would be coarse: `2 min 10 s`.
pub fn span(ms: u64) -> String {
    match ms {
        60_000..3_600_000 if !(ms / 1000).is_multiple_of(60) => {
            format!("{} min {} s", ms / 60_000, ms / 1000 % 60)
        }
        3_600_000..86_400_000 if !(ms / 60_000).is_multiple_of(60) => {
            format!("{} h {} min", ms / 3_600_000, ms / 60_000 % 60)
        }
        _ => age(ms),
    }
}

/// The time for which something has run so far, in whole seconds or coarser, so that it does not flicker.
pub fn elapsed(ms: u64) -> String {
    if ms < 60_000 { format!("{} s", ms / 1000) } else { span(ms) }
}

/// The first 8 hexadecimal digits of a hash, in two groups.
pub fn short_hash(bytes: &[u8; 32]) -> String {
    format!("{:02x}{:02x} {:02x}{:02x}", bytes[0], bytes[1], bytes[2], bytes[3])
}

/// The number of hexadecimal digits in a short id.
pub const SHORT_ID_DIGITS: usize = 8;
/// The number of hexadecimal digits in a [`long_id`].
pub const LONG_ID_DIGITS: usize = 32;

/// The first 128 bits of a digest in hexadecimal. Unlike for a short id, nobody can find other bytes that have it.
pub fn long_id(digest: &Digest) -> String {
    let bits =
        digest.0.iter().take(LONG_ID_DIGITS / 2).fold(0_u128, |bits, byte| (bits << 8) | u128::from(*byte));
    format!("{bits:032x}")
}

/// Whether a digest begins with a text: in hexadecimal as in a short id, with or without blanks, or in base64url.
pub fn begins(digest: &Digest, text: &str) -> bool {
    let groups = text.replace(' ', "").to_ascii_lowercase();
    let hex: String = digest.0.iter().map(|byte| format!("{byte:02x}")).collect();
    digest.to_string().starts_with(text) || (groups.len() >= 4 && hex.starts_with(&groups))
}

/// The present time and the time zone, for printing times.
#[derive(Debug, Clone)]
pub struct Clock {
    /// The present time.
    pub now: Millis,
    /// The time zone for output.
    pub zone: TimeZone,
    /// Whether points in time have date, seconds and zone, for a file that is read later.
    pub is_exact: bool,
}

impl Clock {
    /// From this computer's clock, in its time zone or in UTC.
    pub fn system(utc: bool) -> Self {
        let zone = if utc { TimeZone::UTC } else { TimeZone::system() };
        Self { now: now(), zone, is_exact: false }
    }

    /// A point in time: `17:20:41` today, else `yesterday 17:20` or `3 Mar 2026 17:20`; if exact, as in RFC 3339.
    pub fn moment(&self, at: Millis) -> String {
        let (Some(then), Some(now)) = (self.zoned(at), self.zoned(self.now)) else { return String::new() };
        if self.is_exact {
            return then.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string();
        }
        if then.date() == now.date() {
            return then.strftime("%H:%M:%S").to_string();
        }
        if now.date().yesterday().is_ok_and(|day| day == then.date()) {
            return then.strftime("yesterday %H:%M").to_string();
        }
        then.strftime("%-d %b %Y %H:%M").to_string()
    }

    /// The present time for a file name: `20260303-172041`.
    pub fn stamp(&self) -> String {
        self.zoned(self.now).map(|z| z.strftime("%Y%m%d-%H%M%S").to_string()).unwrap_or_default()
    }

    /// Today: `2026-03-03`.
    pub fn day(&self) -> String {
        self.zoned(self.now).map(|z| z.strftime("%Y-%m-%d").to_string()).unwrap_or_default()
    }

    /// The time of day: `10:41:07`.
    pub fn time(&self, at: Millis) -> String {
        self.zoned(at).map(|z| z.strftime("%H:%M:%S").to_string()).unwrap_or_default()
    }

    /// How long ago something was.
    pub fn ago(&self, at: Millis) -> String {
        age(self.now.since(at))
    }

    fn zoned(&self, at: Millis) -> Option<jiff::ZonedDateTime> {
        let ms = i64::try_from(at.0).ok()?;
        Some(Timestamp::from_millisecond(ms).ok()?.to_zoned_datetime(self.zone.clone()))
    }
}

/// The present time of this computer's clock.
pub fn now() -> Millis {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The text as one word for a shell, quoted if necessary.
pub fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@+".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// The six words that stand for a site's id, for people to compare.
pub fn site_words(id: SiteId) -> String {
    words(&id.0.0).join(" ")
}

/// Splits `NAME=VALUE` words, as views list options, into a map.
pub fn assignments(words: &[String]) -> std::collections::BTreeMap<String, String> {
    words.iter().filter_map(|word| word.split_once('=')).map(|(k, v)| (k.into(), v.into())).collect()
}
