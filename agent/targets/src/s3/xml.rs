//! Reads the few elements that qb needs of S3's answers. Pure.

/// The contents of all elements of this name, in their order. S3 gives those that qb reads no attributes.
pub(super) fn all<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(open.as_str()).skip(1).filter_map(|rest| Some(rest.split_once(close.as_str())?.0)).collect()
}

/// The document without the elements of this name.
pub(super) fn without(xml: &str, name: &str) -> String {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(open.as_str())
        .map(|piece| piece.split_once(close.as_str()).map_or(piece, |(_, rest)| rest))
        .collect()
}

/// The text of the first element of this name; empty if there is none.
pub(super) fn text(xml: &str, name: &str) -> String {
    let content = all(xml, name).first().copied().unwrap_or_default();
    let mut pieces = content.split('&');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once(';').and_then(|(entity, rest)| Some((character(entity)?, rest))) {
            Some((character, rest)) => text.extend(std::iter::once(character).chain(rest.chars())),
            None => text.extend(["&", piece]),
        }
    }
    text
}

fn character(entity: &str) -> Option<char> {
    let named = [("amp", '&'), ("lt", '<'), ("gt", '>'), ("quot", '"'), ("apos", '\'')];
    let Some(number) = entity.strip_prefix('#') else {
        return named.into_iter().find(|(name, _)| *name == entity).map(|(_, character)| character);
    };
    let code = number.strip_prefix('x').map_or_else(|| number.parse(), |hex| u32::from_str_radix(hex, 16));
    char::from_u32(code.ok()?)
}

/// A text as the content of an element.
pub(super) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_found_by_their_whole_name() {
        let xml = "<KeyMarker>m</KeyMarker><Part><Key>R&amp;D/&#34;a&#x22; &amp;lt; &x</Key></Part><Part></Part><Part>";
        assert_eq!(text(xml, "Key"), "R&D/\"a\" &lt; &x");
        assert_eq!((all(xml, "Part").len(), text(xml, "Size")), (2, String::new()));
    }
}
