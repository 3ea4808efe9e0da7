//! Values of flags that several nouns have: versions, times, addresses.

use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use qb_client::local::keyfile::Kind;
use qb_model::Version;
use qb_model::preflight::Severity;
use qb_model::units::{self, Unit};
pub use qb_orders::ReleaseVersion;

/// An oldest version on the command line; `None` removes the limit.
#[derive(Debug, Clone)]
pub struct Oldest(pub Option<Version>);

/// Reads what a key is for.
pub(crate) fn key_kind() -> impl TypedValueParser<Value = Kind> {
    const KINDS: [(Kind, &str); 3] = [
        (Kind::Admin, "Signs orders to a site"),
        (Kind::Publisher, "Signs bundles"),
        (Kind::Recovery, "Replaces all owners in an emergency"),
    ];
    PossibleValuesParser::new(KINDS.map(|(kind, help)| PossibleValue::new(kind.word()).help(help))).try_map(
        |word| KINDS.into_iter().map(|(kind, _)| kind).find(|kind| kind.word() == word).ok_or("unknown kind"),
    )
}

/// Reads the code of a finding that may be ignored.
pub(crate) fn finding_code(text: &str) -> Result<String, String> {
    let code = text.to_ascii_uppercase();
    match qb_model::preflight::explain(&code) {
        Some(known) if known.may_ignore || known.severity == Severity::Warning => Ok(code),
        Some(known) => {
            Err(format!("this finding cannot be ignored, since the cluster would not work; {}", known.remedy))
        }
        None => Err("there is no such code; `qb preflight explain` lists all".into()),
    }
}

/// Reads a version, with or without the `v` that Kubernetes writes before its own.
///
/// # Errors
/// The text is not a version.
pub fn version(text: &str) -> Result<qb_model::Version, qb_model::IdError> {
    without_v(text).parse()
}

fn without_v(text: &str) -> &str {
    text.trim().strip_prefix(['v', 'V']).unwrap_or(text.trim())
}

/// Reads a version of Kubernetes: `1.35.8`, or `1.35` for its newest patch.
///
/// # Errors
/// The text is not a version.
pub fn release_version(text: &str) -> Result<ReleaseVersion, qb_model::IdError> {
    text.parse()
}

/// Reads an oldest version, or `none`.
///
/// # Errors
/// The text is not a version.
pub fn version_or_none(text: &str) -> Result<Oldest, qb_model::IdError> {
    if text == "none" { Ok(Oldest(None)) } else { version(text).map(|v| Oldest(Some(v))) }
}

/// Reads how long a key is valid, such as `90d` or `12h`: at most ten years.
///
/// # Errors
/// The text is no time, or the time is too long.
pub fn life(text: &str) -> Result<Duration, String> {
    at_most(text, 3_650)
}

/// Reads a time such as `300ms`, `90s`, `1h30m` or `2 days`: at most a week.
///
/// # Errors
/// The text is no time, or the time is too long.
pub fn duration(text: &str) -> Result<Duration, String> {
    at_most(text, 7)
}

fn at_most(text: &str, days: u64) -> Result<Duration, String> {
    let time = Some(units::duration(text)?).filter(|time| *time <= Duration::from_secs(days * 86_400));
    time.ok_or_else(|| format!("give a time of at most {days}d"))
}

/// Like [`duration`], for a time that is signed in seconds.
///
/// # Errors
/// The text is no time, not whole seconds, or longer than a week.
pub fn seconds(text: &str) -> Result<u32, String> {
    duration(text)?;
    Ok(Unit::SECOND.read(text)?)
}

/// Reads a time that is signed in minutes.
///
/// # Errors
/// The text is no time, not whole minutes, or longer than 45 days.
pub fn minutes(text: &str) -> Result<u16, String> {
    u16::try_from(Unit::MINUTE.read::<u64>(text)?).map_err(|_| "give a time of at most 45d".to_owned())
}

/// Reads a number of days, or a time of whole days such as `2w`.
///
/// # Errors
/// The text is neither.
pub fn days(text: &str) -> Result<u16, String> {
    Ok(Unit::DAY.read_or_number(text)?)
}

/// Reads a number of KiB/s, or a rate such as `10M`.
///
/// # Errors
/// The text is neither, or not whole KiB/s.
pub fn kib_per_second(text: &str) -> Result<u32, String> {
    Ok(Unit::KIB_PER_SECOND.read_or_number(text)?)
}

/// A time as a flag takes it, without rounding.
pub fn time_text(time: Duration) -> String {
    units::duration_text(time, Unit::DAY)
}

/// The default port of API servers and load balancers.
const PORT: u16 = 6443;

/// `HOST[:PORT]` of a load balancer, with its port: a name, an IPv4 address or an IPv6 address in brackets.
///
/// # Errors
/// The text is neither HOST nor HOST:PORT.
pub fn load_balancer(text: &str) -> Result<String, String> {
    let wrong = || "give HOST or HOST:PORT, such as api.example.com:6443 or [fd00::5]:6443".to_owned();
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((v6, port)) => {
            v6.parse::<std::net::Ipv6Addr>().map_err(|_| wrong())?;
            (format!("[{v6}]"), port.strip_prefix(':').or(port.is_empty().then_some("")))
        }
        None => {
            let (host, port) = text.split_once(':').map_or((text, Some("")), |(h, p)| (h, Some(p)));
            let good = |part: &str| {
                let inner = |c: u8| c.is_ascii_alphanumeric() || c == b'-';
                (1..=63).contains(&part.len())
                    && part.bytes().all(inner)
                    && !part.starts_with('-')
                    && !part.ends_with('-')
            };
            if host.len() > 253 || !host.split('.').all(good) || text.ends_with(':') {
                return Err(wrong());
            }
            (host.to_owned(), port)
        }
    };
    let port = match port.ok_or_else(wrong)? {
        "" => PORT,
        port => port.parse().ok().filter(|port| *port > 0).ok_or_else(wrong)?,
    };
    Ok(format!("{host}:{port}"))
}

/// A public key as people paste it: with blanks or line breaks, a final `=`, or in the other alphabet of base64.
///
/// # Errors
/// It is none, or it is an OpenSSH key, which only people can have.
pub fn public_key(text: &str) -> Result<qb_model::PublicKey, qb_model::IdError> {
    if crate::openssh::is_line(text) {
        let rule = "OpenSSH keys are only for administrators; create other keys with qb key new";
        return Err(qb_model::IdError {
            kind: "key for this purpose",
            value: text.chars().take(80).collect(),
            rule,
        });
    }
    let bare: String = text.chars().filter(|c| !c.is_whitespace() && *c != '\u{feff}').collect();
    bare.trim_end_matches('=').replace('+', "-").replace('/', "_").parse()
}

/// Public keys, separated by commas. They are one value, so that a key that begins with a hyphen is not read as a
/// flag.
#[derive(Debug, Clone)]
pub struct Keys(pub Vec<qb_model::PublicKey>);

impl std::str::FromStr for Keys {
    type Err = qb_model::IdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.split(',').map(public_key).collect::<Result<_, _>>().map(Self)
    }
}

/// A duration in milliseconds, or the most that fit.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minor_version_prefers_releases_to_candidates() {
        let all = ["1.35.9", "1.35.10", "1.35.11-rc.1", "1.36.0-rc.1"].map(|text| version(text).unwrap());
        for (typed, chosen) in
            [("1.35", Some(1)), ("1.36", Some(3)), ("1.35.11-rc.1", Some(2)), ("1.3", None)]
        {
            assert_eq!(release_version(typed).unwrap().newest(&all), chosen.map(|n| &all[n]), "{typed}");
        }
    }
}
