//! The order that sets a machine's time servers.

use std::net::IpAddr;

use crate::orders::registry::prelude::*;

orders! {
    /// Sets the time servers of a machine. It needs owners, because certificates and intents expire by these clocks.
    "node.ntp" => NodeNtp(new: TimeServers)
    rights: OWNERS.since(3),
    example: {"node": example_key(101), "servers": ["ntp.example.org", "192.0.2.1"]},
    sentence: "set the time servers of {node} to {servers}",
    if_empty(servers): "reset the time servers of {node}",
    validate: new.servers.iter().try_for_each(|server| check_server(server)),
    stores: Change::set(format!("time servers of {}", new.node), Standing::TimeServers(new.clone())),
    undo: Action::NodeNtp(TimeServers { node: new.node, servers: Vec::new() }),
}

payload! {
    /// The time servers of one machine.
    pub struct TimeServers {
        /// The machine.
        node: NodeId,
        /// Host names or IP addresses; none to return to the machine's own configuration.
        servers: Vec<String> = range(0, 8).each(1, 253),
    }
}

/// Servers are written into root's configuration files, so nothing but a name or an address may pass.
fn check_server(server: &str) -> Result<(), ValueError> {
    let is_name = server.parse::<HostName>().is_ok() && server.contains(|c: char| c.is_ascii_lowercase());
    ensure(
        is_name || server.parse::<IpAddr>().is_ok(),
        "servers",
        format_args!("contains {server:?}, which is not a host name or an IP address"),
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_time_server_is_a_name_or_an_address() {
        for server in ["ntp", "0.ntp.example.org", "192.0.2.1", "2001:db8::1"] {
            assert!(super::check_server(server).is_ok(), "{server}");
        }
        for server in ["", "a b", "a\nNTP=b", "-a", "ntp:123", "ntp://a", "192.0.2.256", "192.0.2"] {
            assert!(super::check_server(server).is_err(), "{server}");
        }
    }
}
