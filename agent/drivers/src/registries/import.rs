//! Reads k3s' and RKE2's `registries.yaml`, and docker's `config.json`. What containerd cannot do is refused by name.
//! No error quotes a value of a login.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;
use qb_model::action::{EVERY_REGISTRY, split_mirror};
use serde::Deserialize;
use serde_json::Value;

use super::{Login, read_host, read_mirror};
use crate::yaml::{self, Dialect};

/// Patterns of `rewrite` whose first group is the whole name.
const WHOLE_NAME: [&str; 9] =
    ["(.*)", "^(.*)", "^(.*)$", "(^.*)", "(^.*$)", "(.+)", "^(.+)", "^(.+)$", "(^.+$)"];

/// What a file says about one host. None means that the file leaves it open.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entry {
    /// Its mirrors, and whether only they are asked.
    pub mirrors: Option<(Vec<String>, bool)>,
    /// How the host is verified, and the nodes' certificate.
    pub tls: Option<Tls>,
    /// Its login, without a client certificate.
    pub login: Option<Login>,
}

/// The section `tls`. Its paths are as they were written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// The file with the host's certificate authority.
    pub ca_file: Option<String>,
    /// The file with the client certificate.
    pub cert_file: Option<String>,
    /// The file with its key.
    pub key_file: Option<String>,
    /// Whether the host's certificate is not verified.
    pub insecure_skip_verify: Option<bool>,
}

/// The contents of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Imported {
    /// By host.
    pub entries: BTreeMap<String, Entry>,
    /// Sentences about what the file has and the cluster does not get, because it does not concern pulls.
    pub notes: Vec<String>,
}

/// A section whose keys may have no value.
type Section<T> = Option<BTreeMap<String, Option<T>>>;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct K3s {
    mirrors: Section<Mirror>,
    configs: Section<Config>,
    auths: Section<Auth>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Mirror {
    endpoint: Option<Vec<String>>,
    rewrite: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Config {
    auth: Option<Auth>,
    tls: Option<Tls>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Auth {
    username: Option<String>,
    password: Option<String>,
    auth: Option<String>,
    #[serde(alias = "identitytoken", alias = "token")]
    identity_token: Option<String>,
}

/// Reads either kind of file. If `only` names hosts, all others are left out, and need not be valid.
///
/// # Errors
/// The cause and what to do, as a part of a sentence.
pub fn read(text: &str, only: &[String]) -> Result<Imported, String> {
    let mut reader = Reader { only, found: Imported::default() };
    let is_json = text.trim_start().starts_with('{');
    if is_json && !["\"mirrors\"", "\"configs\""].iter().any(|key| text.contains(key)) {
        let wrong =
            |e: serde_json::Error| format!("line {}, column {} is not valid JSON", e.line(), e.column());
        reader.docker(&serde_json::from_str(text).map_err(wrong)?)?;
    } else {
        let mut documents = yaml::documents::<K3s>(text, Dialect::Kubernetes).map_err(|e| yaml_error(&e))?;
        if documents.len() > 1 {
            return Err(
                "it has several documents, of which k3s reads only the first; remove the others".to_owned()
            );
        }
        reader.k3s(documents.pop().unwrap_or_default())?;
    }
    if let Some(missing) = only.iter().find(|host| !reader.found.entries.contains_key(*host)) {
        return Err(format!("it sets nothing for {missing}; leave that host out"));
    }
    if reader.found.entries.is_empty() {
        return Err(
            "it has no mirror and no login; give a registries.yaml or docker's config.json".to_owned()
        );
    }
    Ok(reader.found)
}

/// The parser's own message may quote a password, so only the place and the name of a field are taken from it.
fn yaml_error(error: &yaml::Error) -> String {
    let line = yaml::line(error);
    match (error.original_error(), yaml::excess(error)) {
        (_, Some(why)) => format!("{why} at line {line}; check what wrote the file"),
        (yaml::Error::SerdeUnknownField { field, .. }, _)
            if field.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_-".contains(&byte)) =>
        {
            format!("line {line} has the key `{field}`, which k3s does not know there; correct it")
        }
        _ => format!("line {line} is not as in a registries.yaml; check its indentation and its quotes"),
    }
}

impl Auth {
    /// None if all of it is empty.
    fn login(self, host: &str) -> Result<Option<Login>, String> {
        let [mut user, mut password, auth, token] =
            [self.username, self.password, self.auth, self.identity_token].map(Option::unwrap_or_default);
        if user.is_empty() && !auth.is_empty() {
            let text = BASE64.decode(String::from_iter(auth.split_whitespace())).ok();
            let text = text.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
            let wrong = || format!("`auth` of {host} is not USER:PASSWORD in base64; correct it");
            let pair = text.split_once(':').ok_or_else(wrong)?;
            (user, password) = (pair.0.to_owned(), pair.1.to_owned());
        }
        // With a token, `docker login` stores a placeholder for the user, and no password.
        let login = match token.as_str() {
            "" => Login { user, password, ..Login::default() },
            _ => Login { token, ..Login::default() },
        };
        if login == Login::default() {
            return Ok(None);
        }
        login
            .check()
            .map_err(|why| format!("the login for {host} cannot be used, since {why}; correct it"))?;
        Ok(Some(login))
    }
}

/// The path that a `rewrite` puts in front of every name; none if it does anything else.
fn prefix_of(rewrite: &BTreeMap<String, String>) -> Option<&str> {
    let (pattern, to) = rewrite.first_key_value().filter(|_| rewrite.len() == 1)?;
    let prefix = to.strip_suffix("/$1").or_else(|| to.strip_suffix("/${1}"))?;
    WHOLE_NAME.contains(&pattern.as_str()).then_some(prefix)
}

struct Reader<'a> {
    only: &'a [String],
    found: Imported,
}

impl Reader<'_> {
    /// The host of a key; none if it is left out.
    fn host(&self, key: &str) -> Result<Option<String>, String> {
        let host = read_host(key);
        if self.only.is_empty() {
            host.map(Some)
        } else {
            Ok(host.ok().filter(|host| self.only.contains(host)))
        }
    }

    fn entry(&mut self, host: &str) -> &mut Entry {
        self.found.entries.entry(host.to_owned()).or_default()
    }

    fn add_login(&mut self, host: &str, login: Login) -> Result<(), String> {
        if host == EVERY_REGISTRY {
            return Err(
                "a login for \"*\" would go to every registry; name the host that it is for".to_owned()
            );
        }
        if *self.entry(host).login.get_or_insert_with(|| login.clone()) != login {
            return Err(format!("it has two different logins for {host}; remove one"));
        }
        Ok(())
    }

    fn k3s(&mut self, file: K3s) -> Result<(), String> {
        for (key, mirror) in file.mirrors.into_iter().flatten() {
            if let Some(host) = self.host(&key)? {
                self.mirrors(&host, mirror.unwrap_or_default())?;
            }
        }
        let old = file.auths.into_iter().flatten().map(|(key, auth)| (key, Some(Config { auth, tls: None })));
        for (key, config) in file.configs.into_iter().flatten().chain(old) {
            let Some(host) = self.host(&key)? else { continue };
            // An empty entry exempts its host from the mirrors of "*", too.
            if self.found.entries.get(EVERY_REGISTRY).is_some_and(|all| all.mirrors.is_some()) {
                self.entry(&host);
            }
            let Some(Config { auth, tls }) = config else { continue };
            if let Some(login) = auth.unwrap_or_default().login(&host)? {
                self.add_login(&host, login)?;
            }
            if let Some(tls) = tls
                && *self.entry(&host).tls.get_or_insert_with(|| tls.clone()) != tls
            {
                return Err(format!("it has two different sections `tls` for {host}; remove one"));
            }
        }
        // In k3s, the mirrors of "*" are not asked for a host that is under `configs`.
        if self.found.entries.get(EVERY_REGISTRY).is_some_and(|all| all.mirrors.is_some()) {
            for (host, entry) in self.found.entries.iter_mut().filter(|(_, entry)| entry.mirrors.is_none()) {
                entry.mirrors = Some((vec![read_mirror(host)?], true));
            }
        }
        Ok(())
    }

    fn mirrors(&mut self, host: &str, mirror: Mirror) -> Result<(), String> {
        let rewrite = mirror.rewrite.unwrap_or_default();
        let prefix = prefix_of(&rewrite);
        if prefix.is_none() && !rewrite.is_empty() {
            return Err(format!(
                "`rewrite` of {host} needs k3s' own containerd; remove it, or write a path that is put before all names \
                 into the endpoint, as in https://HOST/v2/PATH"
            ));
        }
        let mut all = Vec::new();
        for endpoint in mirror.endpoint.into_iter().flatten() {
            let mut url = read_mirror(&endpoint)?;
            if let Some(prefix) = prefix {
                let has_path = split_mirror(&url).is_some_and(|(.., path)| !path.is_empty());
                url = read_mirror(&format!("{url}{}/{prefix}", if has_path { "" } else { "/v2" }))?;
            }
            if !all.contains(&url) {
                all.push(url);
            }
        }
        if all.is_empty() {
            self.found
                .notes
                .push(format!("{host} has no endpoint, and qb has no embedded mirror: it is left out."));
        } else if self.entry(host).mirrors.replace((all, false)).is_some() {
            return Err(format!("it has two lists of mirrors for {host}; remove one"));
        }
        Ok(())
    }

    fn docker(&mut self, file: &Value) -> Result<(), String> {
        let section = |name: &str| file[name].as_object().into_iter().flatten();
        let in_helper = |host: &str, helper: &Value| {
            format!(
                "the login for {host} is kept by the credential helper {helper}, which nodes do not run; set it with \
                 `qb cluster registry set CLUSTER {host} --user NAME --password-file FILE`, and name the others with --only"
            )
        };
        for (key, helper) in section("credHelpers").filter(|(_, helper)| **helper != "") {
            if let Some(host) = self.host(key)? {
                return Err(in_helper(&host, helper));
            }
        }
        for (key, entry) in section("auths") {
            // Docker Desktop keeps the tokens of its own session under these names.
            if key.ends_with("/v1/access-token") || key.ends_with("/v1/refresh-token") {
                self.found.notes.push(format!("{key} is a session of docker itself: it is left out."));
                continue;
            }
            let Some(host) = self.host(key)? else { continue };
            let text = |name: &str| entry[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
            if text("registrytoken").is_some() {
                return Err(format!(
                    "containerd cannot use the `registrytoken` of {host}; log in with a password"
                ));
            }
            let [username, password, auth, identity_token] =
                ["username", "password", "auth", "identitytoken"].map(text);
            match (Auth { username, password, auth, identity_token }).login(&host)? {
                Some(login) => self.add_login(&host, login)?,
                None if file["credsStore"].is_string() => return Err(in_helper(&host, &file["credsStore"])),
                None => self.found.notes.push(format!("{host} has no login: it is left out.")),
            }
        }
        if section("proxies").next().is_some() {
            let note =
                "`proxies` is for docker's containers: it is left out. Pulls use the option registry.proxy.";
            self.found.notes.push(note.to_owned());
        }
        if section("HttpHeaders").next().is_some() {
            self.found.notes.push("`HttpHeaders` is for docker's daemon: it is left out.".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yaml_1_1_is_read_as_k3s_reads_it() {
        let text = "mirrors:\n  docker.io: &m\n    endpoint: [https://m.example]\n  quay.example:\n    <<: *m\n\
                    configs:\n  m.example:\n    tls: {insecure_skip_verify: yes}\n    auth: {username: no, password: 0123}\n";
        let entries = read(text, &[]).unwrap().entries;
        assert!(entries["quay.example"].mirrors.is_some() && entries["quay.example"] == entries["docker.io"]);
        assert_eq!(entries["m.example"].tls.as_ref().unwrap().insecure_skip_verify, Some(true));
        let login = entries["m.example"].login.as_ref().unwrap();
        assert_eq!((login.user.as_str(), login.password.as_str()), ("no", "0123"));
    }

    #[test]
    fn aliases_cannot_take_all_memory() {
        let list = format!("[&a {}{}]", "x".repeat(300_000), ", *a".repeat(20_000));
        let why = read(&format!("mirrors:\n  a.example:\n    endpoint: {list}"), &[]).unwrap_err();
        assert!(why.contains("too large with its aliases expanded"), "{why:.200}");
    }
}
