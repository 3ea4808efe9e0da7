//! Reads the email addresses of a channel. Pure.

use std::io::{self, Error};

use lettre::Address;
use lettre::message::Mailbox;

/// What RFC 5322 allows in a domain besides the characters of a host name. Private domains use `_`, and stored channels may have
/// any of them. None ends an address, a header or a command of SMTP.
const DOMAIN_SYMBOLS: &str = "!#$%&'*+/=?^_`{|}~";

/// Reads `ops@example.com` or `Name <ops@example.com>`.
pub(super) fn mailbox(text: &str) -> io::Result<Mailbox> {
    text.parse::<Mailbox>().ok().or_else(|| with_domain_symbols(text)).ok_or_else(|| {
        Error::other(format!("invalid email address {text:?}: expected one such as ops@example.com"))
    })
}

/// The mail library accepts only host names as domains. It checks the text with hyphens in place of [`DOMAIN_SYMBOLS`], and
/// the result differs from what it has checked in those characters alone.
fn with_domain_symbols(text: &str) -> Option<Mailbox> {
    let hyphenate = |part: &str| part.replace(|c: char| DOMAIN_SYMBOLS.contains(c), "-");
    let (head, tail) = text.rsplit_once('@')?;
    let Mailbox { name, email } = format!("{head}@{}", hyphenate(tail)).parse::<Mailbox>().ok()?;
    let domain = tail.trim().trim_end_matches('>');
    (hyphenate(domain) == email.domain())
        .then(|| Mailbox::new(name, Address::new_dangerous(email.user(), domain)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_need_not_be_a_host_name() {
        for (text, name, address) in [
            ("ops@example.com", None, "ops@example.com"),
            ("ops@mail_gw.corp", None, "ops@mail_gw.corp"),
            (" on_call@a_b-c.d+e.corp ", None, "on_call@a_b-c.d+e.corp"),
            ("\"a@b_c\" <ops@mail_gw.corp> ", Some("a@b_c"), "ops@mail_gw.corp"),
        ] {
            let read = mailbox(text).unwrap();
            assert_eq!((read.name.as_deref(), read.email.to_string().as_str()), (name, address));
        }
    }

    #[test]
    fn an_address_cannot_add_a_header_a_command_or_a_recipient() {
        for text in [
            "ops@mail_gw.corp\r\nBcc: x",
            "ops@mail_gw.corp>\r\nRCPT TO:<x@a_b.corp",
            "ops\r\nRSET@mail_gw.corp",
            "\"a\r\nBcc: x\" <ops@mail_gw.corp>",
            "ops@mail_gw.corp> NOTIFY=NEVER",
            "ops@mail_gw.corp>",
            "ops@mail_gw.corp, x@a_b.corp",
            "ops@mail_gw\0.corp",
            "ops@mail_gw..corp",
            "ops@",
            "mail_gw.corp",
        ] {
            assert!(mailbox(text).is_err(), "{text:?}");
        }
    }
}
