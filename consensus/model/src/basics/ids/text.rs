//! Identifiers that are text by a rule: names, hosts, addresses, labels of intents, versions.

use std::cmp::Ordering;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, de};

use super::IdError;

macro_rules! checked_text {
    ($(#[$doc:meta])* $name:ident, $kind:literal, $rule:literal, $check:expr) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        #[serde(transparent)]
        pub struct $name(String);

        impl $name {
            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", self.0)
            }
        }
        impl FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                let check: fn(&str) -> bool = $check;
                if check(text) { Ok(Self(text.to_owned())) } else { Err(IdError::new($kind, text, $rule)) }
            }
        }
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
            }
        }
    };
}

fn is_name(text: &str) -> bool {
    let inner = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    (1..=63).contains(&text.len())
        && text.bytes().all(inner)
        && !text.starts_with('-')
        && !text.ends_with('-')
}

checked_text!(
    /// The name of a site, cluster, admin, driver or publisher.
    Name,
    "name",
    "1 to 63 of a-z, 0-9 and -, not - at either end",
    is_name
);
checked_text!(
    /// A machine's host name as the machine says it, lower case, dots allowed.
    HostName,
    "host name",
    "1 to 63 of a-z, 0-9, - and ., each part a name",
    |t| t.len() <= 63 && !t.is_empty() && t.split('.').all(is_name)
);
checked_text!(
    /// Host names that a join token is for: `*` stands for any characters, `?` for one.
    HostGlob,
    "host pattern",
    "1 to 63 of a-z, 0-9, -, ., * and ?",
    |t| (1..=63).contains(&t.len())
        && t.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || b"-.*?".contains(&c))
);
checked_text!(
    /// A block of addresses: `10.1.0.0/16`, `fd00::/8`. No bit is set behind the prefix.
    Cidr,
    "address block",
    "an address and a prefix length, as in 10.1.0.0/16, with no bit set behind the prefix",
    |t| block(t).is_some_and(|(ip, bits)| format!("{ip}/{bits}") == t)
);
fn is_endpoint(text: &str) -> bool {
    let number = |part: &str| part.bytes().all(|c| c.is_ascii_digit());
    // What ends in a number is an address or nothing: no program takes it for a name.
    if text.rsplit('.').next().is_some_and(number) {
        return text.parse::<std::net::Ipv4Addr>().is_ok();
    }
    text.len() <= 253 && text.split('.').all(is_name)
}

checked_text!(
    /// Where an API server is reached: a host name or an IPv4 address, without port.
    Endpoint,
    "endpoint",
    "a host name in lower case or an IPv4 address, without port",
    is_endpoint
);
checked_text!(
    /// A label for people on an intent: a ULID, 26 characters of Crockford base32, upper case.
    /// Never the replay key, which is the [`super::Digest`].
    IntentId,
    "intent id",
    "a ULID: 26 characters of Crockford base32 in upper case, at most 7ZZZ...",
    |t| t.len() == 26
        && t.bytes().all(
            |c| matches!(c, b'0'..=b'9' | b'A'..=b'H' | b'J' | b'K' | b'M' | b'N' | b'P'..=b'T' | b'V'..=b'Z')
        )
        && t.as_bytes()[0] <= b'7'
);

impl IntentId {
    /// As tables show it: the millisecond in which it was made.
    pub fn short(&self) -> String {
        self.as_str().chars().take(10).collect()
    }
}

checked_text!(
    /// A version of a driver's software, `1.2.3` with an optional `-suffix`.
    Version,
    "version",
    "three numbers joined by dots, optionally - and letters, digits or dots; at most 32 characters",
    |t| {
        let (core, suffix) = t.split_once('-').map_or((t, None), |(a, b)| (a, Some(b)));
        t.len() <= 32
            && core.split('.').count() == 3
            && core.split('.').all(|p| !p.is_empty() && p.len() <= 6 && p.bytes().all(|c| c.is_ascii_digit()))
            && suffix.is_none_or(|s| {
                !s.is_empty() && s.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'.' || c == b'-')
            })
    }
);

impl Version {
    /// Which of two versions is newer, as semantic versions order them: by numbers, and one with a
    /// suffix before the same without. (`Ord` is the order of the texts, for maps.)
    pub fn precedence(&self, other: &Self) -> Ordering {
        let split = |t: &Self| {
            let (core, suffix) = t.0.split_once('-').map_or((t.0.as_str(), None), |(a, b)| (a, Some(b)));
            // Checked when it was made: three numbers of at most six digits.
            let numbers: Vec<u32> = core.split('.').filter_map(|p| p.parse().ok()).collect();
            (numbers, suffix.map(|s| s.split('.').map(str::to_owned).collect::<Vec<_>>()))
        };
        let ((a, a_suffix), (b, b_suffix)) = (split(self), split(other));
        a.cmp(&b).then_with(|| match (a_suffix, b_suffix) {
            (None, None) => Ordering::Equal,
            (None, Some(_)) => Ordering::Greater,
            (Some(_), None) => Ordering::Less,
            (Some(a), Some(b)) => suffixes(&a, &b),
        })
    }
}

/// Identifiers from left to right: numbers by value and before texts, fewer before more.
fn suffixes(a: &[String], b: &[String]) -> Ordering {
    let digits = |t: &str| !t.is_empty() && t.bytes().all(|c| c.is_ascii_digit());
    let one = |(a, b): (&String, &String)| match (digits(a), digits(b)) {
        (true, true) => {
            let (a, b) = (a.trim_start_matches('0'), b.trim_start_matches('0'));
            a.len().cmp(&b.len()).then_with(|| a.cmp(b))
        }
        (true, false) => Ordering::Less,
        (false, true) => Ordering::Greater,
        (false, false) => a.cmp(b),
    };
    a.iter().zip(b).map(one).find(|o| o.is_ne()).unwrap_or_else(|| a.len().cmp(&b.len()))
}

/// Address and prefix of a block whose text is well formed and has no bit set behind the prefix.
pub(crate) fn block(text: &str) -> Option<(IpAddr, u8)> {
    let (ip, bits) = text.split_once('/')?;
    let (ip, bits) = (ip.parse::<IpAddr>().ok()?, bits.parse::<u8>().ok()?);
    let rest = match ip {
        IpAddr::V4(v4) if bits <= 32 => u128::from(v4.to_bits()) & !mask(bits, 32),
        IpAddr::V6(v6) if bits <= 128 => v6.to_bits() & !mask(bits, 128),
        _ => return None,
    };
    (rest == 0).then_some((ip, bits))
}

/// The prefix's bits of an address of `width` bits; those above the width do not matter.
pub(crate) fn mask(bits: u8, width: u8) -> u128 {
    u128::MAX.checked_shl(u32::from(width - bits)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_their_numbers() {
        let sorted =
            ["0.9.9", "0.10.0-1", "0.10.0-2", "0.10.0-10", "0.10.0-rc", "0.10.0-rc.1", "0.10.0", "1.0.0"];
        for (i, a) in sorted.iter().enumerate() {
            for (j, b) in sorted.iter().enumerate() {
                let (a, b): (Version, Version) = (a.parse().unwrap(), b.parse().unwrap());
                assert_eq!(a.precedence(&b), i.cmp(&j), "{a} {b}");
            }
        }
    }

    #[test]
    fn names_follow_the_rule() {
        for good in ["a", "clus100", "a-b", &"a".repeat(63)] {
            assert!(good.parse::<Name>().is_ok(), "{good}");
        }
        for bad in ["", "-a", "a-", "A", "a_b", "a.b", &"a".repeat(64), "a\n", "$(x)"] {
            assert!(bad.parse::<Name>().is_err(), "{bad}");
        }
    }
}
