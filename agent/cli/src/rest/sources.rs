//! Checks the addresses and charts that a request names. They become arguments, which other users of the computer can see.

/// The fields that hold a URL.
pub(super) const ADDRESSES: [&str; 5] = ["address", "url", "mirror", "repo", "chart"];

/// Why the value of one of the [`ADDRESSES`] is refused; none if it is accepted.
pub(super) fn check_address(field: &str, text: &str) -> Option<&'static str> {
    let authority = text.split_once("://").map_or(text, |(_, rest)| rest).split('/').next();
    let login = authority.and_then(|authority| authority.rsplit_once('@')).map(|(login, _)| login);
    // Only a target has a user without a password, for SSH. A webhook's query belongs to its signed address.
    let has_login = login.is_some_and(|login| field != "address" || login.contains(':'));
    (has_login || (field != "url" && text.contains('?'))).then_some("must not contain a login or a query")
}

/// The field that would make Helm read a chart on this computer, and why it is refused; none if the chart is downloaded.
pub(super) fn check_chart(chart: Option<&str>, repo: Option<&str>) -> Option<(&'static str, &'static str)> {
    let is_url = |text: &str| ["oci://", "https://", "http://"].iter().any(|scheme| text.starts_with(scheme));
    let is_name = |text: &str| !text.starts_with('.') && !text.contains(['/', '\\', ':']);
    match (chart, repo) {
        (_, Some(repo)) if !is_url(repo) => Some(("repo", "must be a URL")),
        (Some(chart), Some(_)) if !is_name(chart) => Some(("chart", "must be a name in the repository")),
        (Some(chart), None) if !is_url(chart) => Some(("chart", "must be a URL, or a name beside a repo")),
        _ => None,
    }
}
