//! Recognizes the name of an image, and gives the name under which nodes get it. Pure.

use qb_fetch::ImageName;

/// Digits of a digest that go into a tag.
const DIGEST_DIGITS: usize = 12;
/// Most characters of a tag that leave room for them.
const TAG_CHARS: usize = 127 - DIGEST_DIGITS;

/// A name without its tag and digest, the tag, and the digest.
pub(super) fn split(image: &str) -> (&str, Option<&str>, Option<&str>) {
    let (name, digest) = image.split_once('@').map_or((image, None), |(name, digest)| (name, Some(digest)));
    match name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
        Some((name, tag)) => (name, Some(tag), digest),
        None => (name, None, digest),
    }
}

/// The name under which nodes get an image, and the one that is downloaded; none if the text is not an image's name.
///
/// A node cannot find an imported image by the digest of its publisher's index. So a digest becomes part of the tag,
/// which also restarts the pods when only the digest changes.
pub(super) fn names(image: &str) -> Option<(String, String)> {
    let full = |text: String| text.parse::<ImageName>().ok().map(|name| name.to_string());
    let (name, tag, Some(digest)) = split(image) else {
        return full(image.to_owned()).map(|name| (name.clone(), name));
    };
    let (tag, short) = (tag.unwrap_or("sha256"), digest.strip_prefix("sha256:")?.get(..DIGEST_DIGITS)?);
    let on_node = full(format!("{name}:{}-{short}@{digest}", tag.get(..TAG_CHARS).unwrap_or(tag)))?;
    Some((on_node, format!("{}@{digest}", full(format!("{name}:{tag}"))?)))
}

/// Whether the value of a flag, variable or field called `label` is an image. Taints and addresses can look alike.
pub(super) fn is_image(label: &str, value: &str) -> bool {
    let (name, tag, digest) = split(value);
    let has_registry = name.split_once('/').is_some_and(|(host, _)| host.contains(['.', ':']));
    let is_version = |tag: &str| tag == "latest" || tag.contains(|c: char| c.is_ascii_digit());
    let is_port = !name.contains('/') && name.contains('.');
    let is_plausible = match label.to_ascii_lowercase().contains("image") {
        true => digest.is_some() || tag.is_some() && !is_port,
        false => has_registry && (digest.is_some() || tag.is_some_and(is_version)),
    };
    is_plausible && names(value).is_some()
}
