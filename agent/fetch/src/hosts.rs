//! The hosts that downloads may connect to, where somebody else chooses what is downloaded. Pure.

use std::str::FromStr;

use reqwest::Url;

use crate::error::FetchError;
use crate::mirror::host;

/// `NAME`, `*.DOMAIN` or an address, each perhaps with a port; or `*` for all hosts and ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPattern {
    /// As a URL has it. For a wildcard it begins with a dot, and for `*` it is empty.
    name: String,
    /// None for the usual port of the URL's scheme.
    port: Option<u16>,
}

impl FromStr for HostPattern {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = "give a host such as charts.example.com, *.example.com or 10.0.0.5:5000, or * for all";
        if text == "*" {
            return Ok(Self { name: String::new(), port: None });
        }
        let (dot, rest) = text.strip_prefix("*.").map_or(("", text), |domain| (".", domain));
        let (name, port) = match rest.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((name, port)) => (name, Some(port.parse().map_err(|_| wrong)?)),
            None => (rest, None),
        };
        let is_plain = name.chars().all(|c| c.is_alphanumeric() || "-_.:[]".contains(c));
        let url = Url::parse(&format!("https://{name}/")).ok().filter(|url| is_plain && url.port().is_none());
        let name = url.as_ref().and_then(|url| if dot.is_empty() { url.host_str() } else { url.domain() });
        let name = name.filter(|name| !name.starts_with('.')).ok_or(wrong)?;
        Ok(Self { name: format!("{dot}{name}"), port })
    }
}

impl std::fmt::Display for HostPattern {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let star = if self.name.is_empty() || self.name.starts_with('.') { "*" } else { "" };
        write!(f, "{star}{}", self.name)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl HostPattern {
    fn covers(&self, url: &Url) -> bool {
        let has_port =
            self.port.map_or(url.port().is_none(), |port| url.port_or_known_default() == Some(port));
        let has_name = match self.name.starts_with('.') {
            true => url.domain().is_some_and(|domain| domain.ends_with(&self.name)),
            false => url.host_str() == Some(&self.name),
        };
        self.name.is_empty() || (has_name && has_port)
    }
}

/// Checks an address before anything is sent to it. Without a list, all are allowed.
pub(crate) fn check(allowed: Option<&[HostPattern]>, url: &Url) -> Result<(), FetchError> {
    if allowed.is_none_or(|all| all.iter().any(|pattern| pattern.covers(url))) {
        return Ok(());
    }
    let host = host(url);
    let remedy = format!("if you trust that host, restart the server: qb serve --allow-host {host}");
    Err(FetchError::refused(url, format!("this server may not download from {host}"), remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_its_hosts_at_its_port() {
        for (pattern, url, expected) in [
            ("Charts.example", "https://charts.example/a", true),
            ("charts.example", "http://CHARTS.example:80/a", true),
            ("charts.example", "https://charts.example:8443/a", false),
            ("charts.example", "https://a.charts.example/", false),
            ("charts.example", "https://charts.example@other.example/", false),
            ("charts.example:443", "https://charts.example/", true),
            ("charts.example:443", "http://charts.example/", false),
            ("*.corp.example", "https://a.b.corp.example/", true),
            ("*.corp.example", "https://corp.example/", false),
            ("*.corp.example", "https://notcorp.example/", false),
            ("127.0.0.1:5000", "http://127.0.0.1:5000/", true),
            ("127.0.0.1:5000", "http://localhost:5000/", false),
            ("[::1]:5000", "http://[0::1]:5000/", true),
            ("*", "http://127.0.0.1:1/", true),
        ] {
            let parsed: HostPattern = pattern.parse().unwrap();
            assert_eq!(parsed.to_string().parse().as_ref(), Ok(&parsed));
            assert_eq!(parsed.covers(&url.parse().unwrap()), expected, "{pattern} {url}");
        }
        for wrong in
            ["", ".", "https://a.example", "a.example/b", "me@a.example", "a*.example", "*.", "a:b", "a,b"]
        {
            assert!(wrong.parse::<HostPattern>().is_err(), "{wrong}");
        }
    }
}
