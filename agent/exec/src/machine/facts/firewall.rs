//! Whether a firewall manager has a permanent rule that lets pods in, such as the one that preflight's remedy makes.

use std::path::Path;

use qb_model::settings::Subnet;

use super::read_text;

/// Whether `firewalld` or `ufw` accepts everything from this network. Only root may read their files. Rules of another
/// form, such as a zone of the administrator's own, are not recognized.
pub fn firewall_accepts(manager: &str, network: Subnet) -> bool {
    let file = if manager == "ufw" { "/etc/ufw/user.rules" } else { "/etc/firewalld/zones/trusted.xml" };
    read_text(Path::new(file)).is_some_and(|rules| has_rule(&rules, network))
}

fn has_rule(rules: &str, network: Subnet) -> bool {
    let wanted =
        [format!("<source address=\"{network}\"/>"), format!("-A ufw-user-input -s {network} -j ACCEPT")];
    rules.lines().any(|line| wanted.iter().any(|rule| rule == line.trim()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_rule_for_the_whole_network_counts() {
        for (rules, accepts) in [
            ("<zone target=\"ACCEPT\">\n  <source address=\"10.244.0.0/16\"/>\n</zone>", true),
            ("<zone target=\"ACCEPT\">\n  <source address=\"10.200.0.0/16\"/>\n</zone>", false),
            ("*filter\n-A ufw-user-input -s 10.244.0.0/16 -j ACCEPT\n", true),
            ("-A ufw-user-input -p tcp --dport 22 -s 10.244.0.0/16 -j ACCEPT", false),
            ("-A ufw-user-forward -s 10.244.0.0/16 -j ACCEPT", false),
            ("", false),
        ] {
            assert_eq!(has_rule(rules, "10.244.0.0/16".parse().unwrap()), accepts, "{rules}");
        }
    }
}
