//! Prints one plan for many sites, in which equal differences appear once.

use std::collections::BTreeMap;

use crate::text::{clean, names, plural};

/// The text with `$(site)` wherever the site's name stands as a whole word, so that `lyon-1` and `nice-1` are equal.
fn without_name(text: &str, site: &str) -> String {
    let (mut out, mut done) = (String::new(), 0);
    for (at, _) in text.match_indices(site) {
        let end = at + site.len();
        if !text[..at].ends_with(char::is_alphanumeric) && !text[end..].starts_with(char::is_alphanumeric) {
            out.extend([&text[done..at], "$(site)"]);
            done = end;
        }
    }
    out + &text[done..]
}

/// The differences of all sites under headings that name the sites, largest group first. A difference may have several
/// lines. Unless `is_full`, a heading names three sites at most.
pub(super) fn render(sites: &[(String, Vec<String>)], is_full: bool) -> String {
    let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
    sites.iter().flat_map(|(_, texts)| texts).for_each(|text| *counts.entry(text).or_default() += 1);
    // For each difference: its position and text where it occurs first, and the sites that have it.
    let mut found: BTreeMap<String, (usize, &str, Vec<&str>)> = BTreeMap::new();
    for (site, differences) in sites {
        for (at, text) in differences.iter().enumerate() {
            // A text that several sites share may contain the name of one of them.
            let general = if counts[text] > 1 { text.clone() } else { without_name(text, site) };
            let sites = &mut found.entry(general).or_insert((at, text, Vec::new())).2;
            if sites.last() != Some(&site.as_str()) {
                sites.push(site);
            }
        }
    }
    let mut groups: BTreeMap<_, BTreeMap<usize, &str>> = BTreeMap::new();
    for (general, (at, first, sites)) in &found {
        let text = if sites.len() == 1 { *first } else { general.as_str() };
        groups.entry((std::cmp::Reverse(sites.len()), sites)).or_default().insert(*at, text);
    }
    let mut out = String::new();
    for ((_, sites), texts) in groups {
        let listed = if is_full { sites.join(", ") } else { names(sites) };
        out += &if sites.len() == 1 {
            format!("{listed}\n")
        } else {
            format!("{}: {listed}\n", plural(sites.len(), "site"))
        };
        out.extend(texts.values().flat_map(|text| text.lines()).map(|line| format!("  {}\n", clean(line))));
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn equal_differences_appear_once() {
        let site = |name: &str, own: &str| {
            (
                name.to_owned(),
                vec![format!("attach {name}-1 venice"), "accept pau-publisher".to_owned(), own.to_owned()],
            )
        };
        let sites = [
            site("lyon", "x\n  y"),
            site("nice", "nice only"),
            site("oslo", "x\n  y"),
            site("pau", "x\n  y"),
        ];
        let rest = "  attach $(site)-1 venice\n  accept pau-publisher\n3 sites: lyon, oslo, pau\n  x\n    y\nnice\n  nice only\n";
        assert_eq!(super::render(&sites, false), format!("4 sites: lyon, nice, oslo and 1 more\n{rest}"));
        assert_eq!(super::render(&sites, true), format!("4 sites: lyon, nice, oslo, pau\n{rest}"));
    }
}
