//! Makes the commands in a text name their site. The terminal that they are pasted into may have another current site.

use crate::basics::ids::Name;

/// The nouns of `qb` that work on one site.
const NOUNS: &str = "admin agent alert audit backup bundle cluster doctor events heal intent kubectl node package policy \
    portal preflight recovery relay session site support token";
/// The commands among them that take the site as an argument, or need none.
const EXCEPTIONS: [&str; 5] = ["site create", "site forget", "site list", "site rename", "site use"];

/// Whether the `qb ` between these two texts begins a command that would use the current site.
fn lacks_site(before: &str, after: &str) -> bool {
    let is_in_word = before.ends_with(|c: char| c.is_alphanumeric() || "/.-_".contains(c));
    let has_article =
        matches!(before.split_whitespace().next_back(), Some("a" | "the" | "The" | "this" | "This"));
    let noun = after.split(|c: char| !c.is_ascii_lowercase()).next().unwrap_or_default();
    let command = after.split(['\n', ';', '`']).next().unwrap_or_default();
    let names_site = command.contains(" --site") || command.contains(" --all-sites");
    !(is_in_word || has_article || names_site)
        && NOUNS.split(' ').any(|known| known == noun)
        && !EXCEPTIONS.iter().any(|exception| after.starts_with(exception))
}

/// Writes `qb --site SITE` for `qb` in each command that names no site. The flag comes first, because the end of a
/// command in a sentence is not known, and may belong to `kubectl`.
pub fn with_site(text: &str, site: &Name) -> String {
    let mut pieces = text.split("qb ");
    let mut result = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let flag = if lacks_site(&result, piece) { format!("--site {site} ") } else { String::new() };
        result.extend(["qb ", flag.as_str(), piece]);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_for_the_current_site_change() {
        let site = "lyon".parse().expect("a name");
        // `@` marks where the flag belongs.
        for marked in [
            "Next: qb @cluster delete shop",
            "qb @kubectl shop -- get pods, or `qb @doctor`",
            "qb @node list, then qb node list --site nice; qb alert list --all-sites",
            "qb site use nice; qb fleet status; qb key list; qb @site recover",
            "the qb agent reads /etc/qb node files, and qb nodes differ",
        ] {
            let named = marked.replace('@', "--site lyon ");
            assert_eq!(with_site(&marked.replace('@', ""), &site), named);
            assert_eq!(with_site(&named, &site), named);
        }
    }
}
