//! The shell command that installs a site's agent package: it selects deb or rpm, downloads the package from a relay,
//! checks its digest and installs it. It needs only POSIX sh and the tools of a fresh Debian, Ubuntu, RHEL, Rocky or SUSE.
//!
//! The digests are as trustworthy as the program that made the command. A command that a relay made does not protect
//! against that relay.

/// The values in the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Line<'a> {
    /// The relay's address: `https://relay.example`.
    pub relay: &'a str,
    /// The site's id.
    pub site: &'a str,
    /// The site's words, which the machine prints in the end, to compare.
    pub words: &'a str,
    /// SHA-256 of the deb in hex.
    pub deb: &'a str,
    /// SHA-256 of the rpm in hex.
    pub rpm: &'a str,
    /// The same two digests for arm64; none if the relay has no such packages.
    pub arm: Option<(&'a str, &'a str)>,
    /// A file on the machine with the certificate authorities that it trusts for the download; none for those of the
    /// system.
    pub cacert: Option<&'a str>,
}

/// A value that a shell would interpret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{what} {text:?} cannot be part of a shell command: it may hold letters, digits and `-_.:/[]~%+@,`, and must not begin with `-`"
)]
pub struct Unquotable {
    what: &'static str,
    text: String,
}

/// Checks that a text has no special meaning between double quotes inside single quotes.
fn plain(what: &'static str, text: &str, more: &str) -> Result<(), Unquotable> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:/[]~%+@,".contains(c) || more.contains(c);
    if !text.is_empty() && !text.starts_with('-') && text.chars().all(allowed) {
        return Ok(());
    }
    Err(Unquotable { what, text: text.chars().take(80).collect() })
}

/// Makes the command: one line without a line break.
///
/// # Errors
/// A shell would interpret one of the values.
pub fn line(of: &Line<'_>) -> Result<String, Unquotable> {
    let Line { relay, site, words, deb, rpm, arm, cacert } = *of;
    plain("the relay's address", relay, "")?;
    plain("the site's id", site, "")?;
    plain("the site's words", words, " ")?;
    plain("the digest", deb, "")?;
    plain("the digest", rpm, "")?;
    let arm = match arm {
        None => String::new(),
        Some((deb, rpm)) => {
            plain("the digest", deb, "")?;
            plain("the digest", rpm, "")?;
            format!("aarch64) set -- arm64.deb {deb} aarch64.rpm {rpm};; ")
        }
    };
    let (curl, wget) = match cacert {
        None => (String::new(), String::new()),
        Some(file) => {
            plain("the certificate file", file, "")?;
            (format!("--cacert \"{file}\" "), format!("--ca-certificate=\"{file}\" "))
        }
    };
    let parts = [
        "set -eu".to_owned(),
        format!("u=\"{relay}/packages/{site}\""),
        "r=; [ \"$(id -u)\" = 0 ] || r=sudo".to_owned(),
        format!(
            "case $(uname -m) in x86_64) set -- deb {deb} rpm {rpm};; {arm}\
             *) echo \"qb: this line has no package for $(uname -m)\" >&2; exit 1;; esac"
        ),
        // `--reinstall`: apt cannot tell this package from another site's package of the same version.
        "if command -v apt-get >/dev/null; then f=$1 s=$2 i=\"apt-get -y install --reinstall\"; \
         else f=$3 s=$4 i=\"dnf -y install\"; \
         command -v dnf >/dev/null || i=\"zypper -n install --allow-unsigned-rpm\"; fi"
            .to_owned(),
        "d=$(mktemp -d /tmp/qb-agent.XXXXXX)".to_owned(),
        "trap \"rm -rf $d\" EXIT".to_owned(),
        // apt reads the package as the user _apt.
        "chmod 755 $d".to_owned(),
        "p=$d/qb-agent.$f".to_owned(),
        format!(
            "if command -v curl >/dev/null; then curl -fsS {curl}-o $p \"$u/qb-agent.$f\"; \
             else wget -q {wget}-O $p \"$u/qb-agent.$f\"; fi"
        ),
        "echo \"$s  $p\" | sha256sum -c - || { echo \"qb: the package has another digest; \
         nothing is installed: make a new command with qb package line\" >&2; exit 1; }"
            .to_owned(),
        // A new machine has no package lists yet, and the agent has dependencies. If one is missing, the next step says so.
        "case $i in apt*) $r apt-get -qq update || true;; esac".to_owned(),
        "$r $i $p".to_owned(),
        format!("echo \"qb: now compare. The site words that qb-agent id prints here must be: {words}\""),
    ];
    Ok(format!("sh -c '{}'", parts.join("; ")))
}

/// The file name of a site's package: the vendor's name with the site's name in it.
pub fn file_name(format: &str, version: &str, site: &qb_model::Name, arch: &str) -> String {
    match format {
        "rpm" => format!("qb-agent-{version}.{site}.{arch}.rpm"),
        _ => format!("qb-agent_{version}_{site}_{arch}.{format}"),
    }
}
