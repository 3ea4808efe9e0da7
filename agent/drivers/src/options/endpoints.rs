//! The option `extra-endpoints`: names and addresses that the API servers' certificates get after the cluster was created.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_model::ids::Endpoint;
use qb_model::settings::{ENDPOINT_PORT, Settings};

use super::Options;

/// The option's name. Its value is `HOST[:PORT]`, several with commas between them.
pub const EXTRA_ENDPOINTS: &str = "extra-endpoints";
/// Most bytes of an option's value.
pub const MAX_BYTES: usize = 512;
/// Names that every API server has, and that must never be removed with an endpoint.
const BUILT_IN: [&str; 5] = [
    "localhost",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
];

/// One endpoint in its normal form: lower case, and without the port 6443.
///
/// # Errors
/// It is not `HOST[:PORT]`, or no load balancer can have this name or address.
pub fn parse(text: &str) -> Result<String, String> {
    let lower = text.trim().to_ascii_lowercase();
    let (host, port) =
        lower.split_once(':').map_or((lower.as_str(), None), |(host, port)| (host, Some(port)));
    let port = port.map_or(Some(ENDPOINT_PORT), |port| {
        port.parse().ok().filter(|number: &u16| *number > 0 && number.to_string() == port)
    });
    let (Ok(_), Some(port)) = (host.parse::<Endpoint>(), port) else {
        return Err(format!("{text:?} is not a host name or an IPv4 address with an optional port"));
    };
    let is_special =
        |address: Ipv4Addr| address.is_link_local() || matches!(address.octets()[0], 0 | 127 | 224..);
    if BUILT_IN.contains(&host) || host.parse().is_ok_and(is_special) {
        return Err(format!("{host} is reserved and cannot be an endpoint"));
    }
    Ok(if port == ENDPOINT_PORT { host.to_owned() } else { format!("{host}:{port}") })
}

/// An endpoint without its port.
pub fn host(endpoint: &str) -> &str {
    endpoint.split_once(':').map_or(endpoint, |(host, _)| host)
}

/// An endpoint with its port, also if that is 6443.
pub fn with_port(endpoint: &str) -> String {
    if endpoint.contains(':') { endpoint.to_owned() } else { format!("{endpoint}:{ENDPOINT_PORT}") }
}

/// The option's value in its normal form; none if an endpoint is invalid, a host appears twice, or it is too long.
pub(super) fn normal(value: &str) -> Option<String> {
    let words = value.split([',', ';', ' ']).filter(|word| !word.is_empty());
    let all: Vec<String> = words.map(parse).collect::<Result<_, _>>().ok()?;
    let hosts = BTreeSet::from_iter(all.iter().map(|endpoint| host(endpoint)));
    Some(all.join(",")).filter(|text| (1..=MAX_BYTES).contains(&text.len()) && hosts.len() == all.len())
}

/// The endpoints that these options add, in their order.
pub fn added(options: &Options) -> Vec<String> {
    options.get(EXTRA_ENDPOINTS).iter().flat_map(|value| value.split(',')).map(str::to_owned).collect()
}

/// A cluster's settings with the endpoints that these options add, for add-ons that serve one of them.
pub fn with_added(mut settings: Settings, options: &Options) -> Settings {
    settings
        .endpoints
        .extend(added(options).iter().filter_map(|endpoint| host(endpoint).parse::<Endpoint>().ok()));
    settings
}

/// What changes in a list of names and addresses. Names that qb did not add stay.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameChange {
    /// What the list must have.
    pub wanted: BTreeSet<String>,
    /// What qb added earlier, and the list must not have any more.
    pub removed: BTreeSet<String>,
}

impl NameChange {
    /// The change for these options on a node to which qb has added the names `earlier`. Those for which `is_needed`
    /// holds, such as the node's own address, are never removed.
    pub fn new(options: &Options, earlier: &BTreeSet<String>, is_needed: impl Fn(&str) -> bool) -> Self {
        let wanted = BTreeSet::from_iter(added(options).iter().map(|endpoint| host(endpoint).to_owned()));
        let removed = earlier.difference(&wanted).filter(|name| !is_needed(name)).cloned().collect();
        Self { wanted, removed }
    }

    /// The list after the change; none if it stays as it is.
    pub fn apply(&self, names: &[String]) -> Option<Vec<String>> {
        let kept = names.iter().filter(|name| !self.removed.contains(*name));
        let after =
            Vec::from_iter(kept.chain(self.wanted.iter().filter(|name| !names.contains(name))).cloned());
        (after != names).then_some(after)
    }

    /// kubeadm's `ClusterConfiguration` after the change of `apiServer.certSANs`; none if it stays as it is. All other
    /// lines are kept as they are: kubeadm reads YAML 1.1, in which a rewritten `"on"` would become a boolean.
    ///
    /// # Errors
    /// It is not YAML, or not in the block style that kubeadm writes.
    pub fn configuration(&self, text: &str) -> Result<Option<String>, String> {
        let read = |text: &str| {
            let mut all = crate::yaml::single(text)?;
            let server = all.as_object_mut().ok_or("it is not a YAML mapping")?.remove("apiServer");
            let mut server = server.and_then(|server| server.as_object().cloned()).unwrap_or_default();
            let names = server.remove("certSANs").filter(|names| !names.is_null());
            let names = names.map(serde_json::from_value::<Vec<String>>).transpose();
            Ok::<_, String>((names.map_err(|e| format!("certSANs: {e}"))?.unwrap_or_default(), server, all))
        };
        let (names, server, rest) = read(text)?;
        let Some(names) = self.apply(&names) else { return Ok(None) };
        let after = with_names(text, &names);
        // The reader accepts a repeated key, but kubeadm warns about it.
        let sections =
            after.lines().filter(|line| line.trim_start_matches(['"', '\'']).starts_with("apiServer"));
        if sections.count() > 1 || read(&after).ok() != Some((names, server, rest)) {
            return Err("apiServer is not in the block style that kubeadm writes".to_owned());
        }
        Ok(Some(after))
    }
}

/// Replaces the lines of `certSANs` below `apiServer:`.
fn with_names(text: &str, names: &[String]) -> String {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let is_content = |line: &str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let mut lines = Vec::from_iter(text.lines());
    let at = lines.iter().position(|line| ["apiServer:", "apiServer: {}"].contains(&line.trim_end()));
    let start = at.map_or(lines.len(), |at| at + 1);
    let length = lines[start..].iter().take_while(|line| !is_content(line) || depth(line) > 0).count();
    let after = lines.split_off(start + length);
    let mut block = lines.split_off(start);
    lines.truncate(at.unwrap_or(start));
    let indent = block.iter().find(|line| is_content(line)).map_or(2, |line| depth(line));
    let mut is_inside = false;
    block.retain(|line| {
        if is_content(line) && depth(line) <= indent && !line.trim_start().starts_with('-') {
            is_inside = line.trim_start().starts_with("certSANs:");
        }
        !is_inside || !is_content(line)
    });
    let (pad, empty) = (" ".repeat(indent), if names.is_empty() { " []" } else { "" });
    let mut own = vec!["apiServer:".to_owned(), format!("{pad}certSANs:{empty}")];
    own.extend(names.iter().map(|name| format!("{pad}- {}", serde_json::Value::from(name.as_str()))));
    lines.extend(own.iter().map(String::as_str).chain(block).chain(after));
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn change(value: &str, earlier: &str) -> NameChange {
        let options = Options::from_iter(normal(value).map(|value| (EXTRA_ENDPOINTS.to_owned(), value)));
        let earlier = earlier.split_whitespace().map(str::to_owned).collect();
        NameChange::new(&options, &earlier, |name| name == "10.0.0.1")
    }

    #[test]
    fn endpoints_have_one_form() {
        let long = Vec::from_iter((0..30).map(|n| format!("api-{n}.example.com"))).join(",");
        for (typed, expected) in [
            ("K8s.Example.com:6443, 203.0.113.9:443", Some("k8s.example.com,203.0.113.9:443")),
            ("a,a:443", None),
            ("", None),
            ("https://a", None),
            ("a:0", None),
            ("a:0443", None),
            ("a:", None),
            ("*.example.com", None),
            ("fd00::5", None),
            ("127.0.0.1", None),
            ("224.0.0.1", None),
            ("kubernetes.default", None),
            (long.as_str(), None),
        ] {
            assert_eq!(normal(typed).as_deref(), expected, "{typed}");
        }
    }

    #[test]
    fn only_names_that_qb_added_are_removed() {
        let names = ["10.0.0.1", "by-hand", "old"].map(str::to_owned);
        for (value, earlier, expected) in [
            ("", "", None),
            ("old:443", "old", None),
            ("new", "", Some("10.0.0.1 by-hand old new")),
            ("new", "old", Some("10.0.0.1 by-hand new")),
            ("", "10.0.0.1 gone", None),
        ] {
            let after = change(value, earlier).apply(&names).map(|all| all.join(" "));
            assert_eq!(after.as_deref(), expected, "{value} after {earlier}");
        }
    }

    #[test]
    fn the_configuration_keeps_all_other_lines() {
        let rest = "  extraArgs:\n  - name: a\n    value: \"on\"\nkind: ClusterConfiguration\n";
        let only = "apiServer:\n  certSANs:\n  - \"no\"\n";
        for (before, after) in [
            (
                format!("apiServer:\n  certSANs:\n  - 127.0.0.1\n  - old\n{rest}"),
                format!("apiServer:\n  certSANs:\n  - \"127.0.0.1\"\n  - \"no\"\n{rest}"),
            ),
            (format!("apiServer:\n{rest}"), format!("{only}{rest}")),
            (format!("apiServer:\n  certSANs: [old]\n{rest}"), format!("{only}{rest}")),
            ("apiServer: {}\nkind: A\n".to_owned(), format!("{only}kind: A\n")),
            ("kind: A".to_owned(), format!("kind: A\n{only}")),
        ] {
            assert_eq!(change("no", "old").configuration(&before), Ok(Some(after.clone())), "{before}");
            assert_eq!(change("no", "old").configuration(&after), Ok(None));
        }
        let emptied = change("", "no").configuration(only).unwrap();
        assert_eq!(emptied.as_deref(), Some("apiServer:\n  certSANs: []\n"));
        for wrong in ["", "{", "apiServer: {certSANs: [a]}", "apiServer:\n  certSANs: a"] {
            assert!(change("no", "").configuration(wrong).is_err(), "{wrong}");
        }
    }
}
