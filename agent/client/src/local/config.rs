//! `config.toml`: the sites that this computer knows. People edit the file; `qb` changes single lines and leaves
//! comments alone. An unknown field is an error that names file, line and the most similar field.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use qb_model::{Name, NodeId, SiteId};
use serde::{Deserialize, Serialize};

use crate::door::Door;
use crate::error::Error;
use crate::text::nearest;

use super::files;

/// Longest configuration in bytes, enough for hundreds of sites.
const MAX: u64 = 1 << 20;

/// The content of `config.toml`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The current site.
    #[serde(default)]
    pub current: Option<Name>,
    /// The sites by name.
    #[serde(default)]
    pub site: BTreeMap<Name, SiteConfig>,
}

/// One site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SiteConfig {
    /// The site's id.
    pub id: SiteId,
    /// The file with its charter, or its enrolment file.
    pub charter: PathBuf,
    /// The doors that this computer connects to, in order.
    #[serde(default)]
    pub doors: Vec<Door>,
    /// The name of the key for signing orders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Name>,
    /// The name of the key for signing bundles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publisher_key: Option<Name>,
    /// Nodes that are trusted without asking on the first connection.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known_nodes: Vec<NodeId>,
    /// Addresses that machines contact first, for enrolment files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<String>,
}
const FIELDS: [&str; 9] =
    ["current", "site", "id", "charter", "doors", "key", "publisher_key", "known_nodes", "seeds"];

/// Where the files of `qb` are on this computer.
#[derive(Debug, Clone)]
pub struct Paths {
    /// `config.toml`.
    pub config: PathBuf,
    /// `XDG_RUNTIME_DIR`, if it is set.
    run: Option<PathBuf>,
    /// Where the files of sites are, if not beside the configuration.
    sites: Option<PathBuf>,
}

impl Paths {
    /// From `--config`, else below `XDG_CONFIG_HOME` or `HOME`; on Windows below `LOCALAPPDATA`, which, unlike `APPDATA`,
    /// is not copied to a company's servers.
    ///
    /// # Errors
    /// Neither variable is set.
    pub fn find(config: Option<&Path>, env: &dyn Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let set = |name: &str| env(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let run = set("XDG_RUNTIME_DIR");
        if let Some(config) = config {
            return Ok(Self { config: config.to_owned(), run, sites: None });
        }
        let usual =
            if cfg!(windows) { set("LOCALAPPDATA") } else { set("HOME").map(|home| home.join(".config")) };
        let base = set("XDG_CONFIG_HOME").or(usual);
        let base = base.ok_or_else(|| {
            Error::usage("Cannot find the configuration: neither HOME nor QB_CONFIG is set.")
        })?;
        Ok(Self { config: base.join("qb").join("config.toml"), run, sites: None })
    }

    fn folder(&self) -> &Path {
        self.config.parent().unwrap_or(Path::new("."))
    }

    fn sites(&self) -> &Path {
        self.sites.as_deref().unwrap_or_else(|| self.folder())
    }

    /// The same paths, with what is verified about sites in another folder.
    #[must_use]
    pub fn with_sites_in(&self, folder: PathBuf) -> Self {
        Self { sites: Some(folder), ..self.clone() }
    }

    /// The folder of fleets.
    pub fn fleets(&self) -> PathBuf {
        self.folder().join("fleets")
    }

    /// A key's file.
    pub fn key(&self, name: &str) -> PathBuf {
        self.keys().join(format!("{name}.key"))
    }

    /// The folder of keys.
    pub fn keys(&self) -> PathBuf {
        self.folder().join("keys")
    }

    /// The folder of logins by single sign-on.
    pub fn sso(&self) -> PathBuf {
        self.folder().join("sso")
    }

    /// The folder with the newest signed catalogue, and the releases that were added to it.
    pub fn catalogue(&self) -> PathBuf {
        self.folder().join("catalogue")
    }

    /// The folder of downloads, which can be deleted at any time.
    pub fn cache(&self) -> PathBuf {
        self.folder().join("cache")
    }

    /// What is remembered of the chart whose inputs have this fingerprint.
    pub fn chart(&self, fingerprint: &str) -> PathBuf {
        self.charts().join(format!("{fingerprint}.json"))
    }

    fn charts(&self) -> PathBuf {
        self.cache().join("charts")
    }

    /// Forgets all charts but the thousand that were rendered last.
    pub fn trim_charts(&self) {
        super::cleanup::keep_newest(&self.charts(), 1_000);
    }

    /// A site's charter.
    pub fn charter(&self, site: &Name) -> PathBuf {
        self.sites().join(format!("charters/{site}.charter.json"))
    }

    /// The file with what `qb` remembers about a site.
    pub fn memory(&self, site: &Name) -> PathBuf {
        self.sites().join(format!("known/{site}.json"))
    }

    /// The cache of what `qb` has verified of a site.
    pub fn verified(&self, site: &Name) -> PathBuf {
        self.sites().join(format!("known/{site}.verified"))
    }

    /// The join token of the invitation that `qb up` prints.
    pub fn invitation_token(&self, site: &Name) -> PathBuf {
        self.folder().join(format!("known/{site}.token"))
    }

    /// The names that completion offers while a site cannot be reached.
    pub fn names(&self, site: &Name) -> PathBuf {
        self.sites().join(format!("known/{site}.names.json"))
    }

    /// The record that `qb down` has begun to delete a site.
    pub fn deletion(&self, site: &Name) -> PathBuf {
        self.folder().join(format!("known/{site}.deletion.json"))
    }

    /// The files that `qb` keeps under a site's name, keys apart.
    pub fn of_site(&self, site: &Name) -> [PathBuf; 5] {
        [
            self.charter(site),
            self.memory(site),
            self.names(site),
            self.invitation_token(site),
            self.verified(site),
        ]
    }

    /// Deletes them, so that another site can have the name.
    ///
    /// # Errors
    /// One cannot be deleted.
    pub fn forget(&self, site: &Name) -> Result<(), Error> {
        self.of_site(site).iter().try_for_each(|path| files::remove(path))
    }

    /// The folder for files that last as long as the login; in memory if the system offers that.
    pub fn runtime(&self) -> PathBuf {
        self.run.as_ref().map_or_else(|| self.folder().join("run"), |run| run.join("qb"))
    }

    /// The HTML page that leads the browser to a running `qb portal`.
    pub fn portal(&self) -> PathBuf {
        self.folder().join(format!("portal-{}.html", std::process::id()))
    }

    /// Deletes the cached certificates for the clusters of a site.
    ///
    /// # Errors
    /// One cannot be deleted.
    pub fn remove_credentials(&self, site: SiteId) -> Result<(), Error> {
        let prefix = format!("credential-{site}-");
        let cached = std::fs::read_dir(self.runtime()).into_iter().flatten().flatten();
        cached
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
            .try_for_each(|entry| files::remove(&entry.path()))
    }

    /// Deletes the configuration and the caches of `qb`. Keys and intents that are left stay, with their folders. With
    /// `--config`, other programs may use the same `cache` and `run`, so only what `qb` puts there is deleted.
    ///
    /// # Errors
    /// A file cannot be deleted.
    pub fn remove_empty(&self) -> Result<(), Error> {
        let folder = self.folder();
        // Unlocked keys in XDG_RUNTIME_DIR may be those of another configuration. They expire by themselves.
        for path in [
            self.cache().join("bundles"),
            self.charts(),
            self.runtime().join("kubectl"),
            folder.join("run/unlocked"),
        ] {
            match std::fs::remove_dir_all(&path) {
                Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                    return Err(Error::file("delete", &path, &e));
                }
                _ => {}
            }
        }
        std::fs::remove_file(&self.config).map_err(|e| Error::file("delete", &self.config, &e))?;
        let mut empty = vec![self.cache(), self.runtime()];
        empty.extend(["charters", "intents", "keys", "known", "sso"].map(|name| folder.join(name)));
        if folder.ends_with("qb") {
            empty.push(folder.to_owned());
            empty.extend(folder.parent().filter(|parent| parent.ends_with(".config")).map(Path::to_owned));
        }
        for path in empty {
            // Fails if something is in it, which then stays.
            let _ = std::fs::remove_dir(path);
        }
        Ok(())
    }

    /// The folder of signed intents that have no outcome yet.
    pub fn intents(&self) -> PathBuf {
        self.folder().join("intents")
    }

    /// The folder with the token and the operations of `qb serve`.
    pub fn served(&self) -> PathBuf {
        self.folder().join("serve")
    }

    /// The folder of the recordings of shell sessions.
    pub fn recordings(&self) -> PathBuf {
        self.folder().join("recordings")
    }
}

/// Reads the file. If it does not exist, the configuration is empty.
///
/// # Errors
/// A field or value is wrong. The error names file, line and the most similar field.
pub fn load(path: &Path) -> Result<Config, Error> {
    if !path.exists() {
        return Ok(Config::default());
    }
    let text = files::read_text(path, MAX)?;
    parse(path, &text)
}

/// Reads a configuration's text.
///
/// # Errors
/// A field or value is wrong. The error names file, line and the most similar field.
pub fn parse(path: &Path, text: &str) -> Result<Config, Error> {
    // `current` may name a site that is gone: commands that need none must work, above all the one that chooses another.
    toml::from_str(text).map_err(|e| explain(path, text, &e))
}

fn explain(path: &Path, text: &str, error: &toml::de::Error) -> Error {
    let line = qb_model::text_file::line_at(text, error.span().map_or(0, |span| span.start));
    let message = error.message().trim().replace('\n', ": ");
    let unknown = message.strip_prefix("unknown field `").and_then(|rest| rest.split('`').next());
    match unknown {
        Some(field) => {
            let error = Error::usage(format!("{} line {line}: unknown field `{field}`.", path.display()));
            match nearest(field, &FIELDS) {
                Some(name) => error.remedy(format!("did you mean `{name}`?")),
                None => error.remedy(format!("fields are {}", FIELDS[2..].join(", "))),
            }
        }
        None => Error::usage(format!("{} line {line}: {message}.", path.display())),
    }
}

/// The file's text with another current site.
pub fn with_current(text: &str, site: &Name) -> String {
    let line = format!("current = \"{site}\"");
    let mut lines: Vec<&str> = text.lines().collect();
    let end = lines.iter().position(|l| l.trim_start().starts_with('[')).unwrap_or(lines.len());
    let at = lines[..end].iter().position(|l| l.split('=').next().is_some_and(|k| k.trim() == "current"));
    match at {
        Some(at) => lines[at] = &line,
        None => {
            let gap = if lines.is_empty() { None } else { Some("") };
            lines.splice(0..0, std::iter::once(line.as_str()).chain(gap));
        }
    }
    lines.join("\n") + "\n"
}

/// The file's text with one more site at its end.
///
/// # Errors
/// The site cannot be written as TOML.
pub fn with_site(text: &str, name: &Name, site: &SiteConfig) -> Result<String, Error> {
    let body = toml::to_string(site)
        .map_err(|e| Error::failed(format!("Cannot write the site to the configuration: {e}.")))?;
    let gap = if text.trim().is_empty() { "" } else { "\n" };
    Ok(format!("{text}{gap}[site.\"{name}\"]\n{body}"))
}

/// The file's text with other doors for a site; `None` if the list spans several lines, which people wrote.
pub fn with_doors(text: &str, name: &Name, doors: &[Door]) -> Option<String> {
    let list: Vec<String> = doors.iter().map(|d| format!("\"{d}\"")).collect();
    with_field(text, name, "doors", &format!("[{}]", list.join(", ")))
}

/// The file's text with another value, in TOML, for a field of a site; `None` if the old one spans several lines.
pub fn with_field(text: &str, name: &Name, field: &str, value: &str) -> Option<String> {
    let line = format!("{field} = {value}");
    let mut lines: Vec<&str> = text.lines().collect();
    let heads = [format!("[site.\"{name}\"]"), format!("[site.{name}]")];
    let start = lines.iter().position(|l| heads.iter().any(|h| l.trim() == h))? + 1;
    let end = lines[start..]
        .iter()
        .position(|l| l.trim_start().starts_with('['))
        .map_or(lines.len(), |n| start + n);
    let is_field = |l: &&str| l.split('=').next().is_some_and(|k| k.trim() == field);
    match lines[start..end].iter().position(is_field) {
        Some(at) if lines[start + at].parse::<toml::Table>().is_ok() => lines[start + at] = &line,
        Some(_) => return None,
        None => lines.insert(start, &line),
    }
    Some(lines.join("\n") + "\n")
}

/// The file's text without a site. Comments of other sites stay.
pub fn without_site(text: &str, name: &Name) -> String {
    let heads = [format!("[site.\"{name}\"]"), format!("[site.{name}]")];
    let is_current = |line: &str| {
        line.split_once('=').is_some_and(|(key, value)| {
            key.trim() == "current" && value.trim().trim_matches('"') == name.as_str()
        })
    };
    let (mut kept, mut within) = (Vec::new(), false);
    for line in text.lines() {
        if line.trim_start().starts_with('[') {
            within = heads.iter().any(|head| line.trim() == head);
        }
        if !within && !is_current(line) {
            kept.push(line);
        }
    }
    let text = kept.join("\n");
    let text = text.trim();
    if text.is_empty() { String::new() } else { format!("{text}\n") }
}

/// [`without_site`], for a file that people may have written in another form.
///
/// # Errors
/// The site is still there.
pub fn checked_without(path: &Path, text: &str, name: &Name) -> Result<String, Error> {
    let text = without_site(text, name);
    if parse(path, &text)?.site.contains_key(name) {
        return Err(Error::usage(format!("{} has no line [site.{name}]: edit it yourself.", path.display())));
    }
    Ok(text)
}

/// Reads the file, changes its text, checks that the result is a valid configuration, and writes it.
///
/// # Errors
/// The file cannot be read or written, or the result is not valid.
pub fn edit(path: &Path, change: impl FnOnce(&str) -> Result<String, Error>) -> Result<Config, Error> {
    let text = if path.exists() { files::read_text(path, MAX)? } else { String::new() };
    let text = change(&text)?;
    let config = parse(path, &text)?;
    files::write(&files::resolve_symlinks(path), text.as_bytes(), 0o600, false)?;
    Ok(config)
}
