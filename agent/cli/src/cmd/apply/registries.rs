//! The section `registries` of a cluster. It names the files and variables that hold secrets, and never a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use qb_model::Name;
use qb_model::action::{Action, Registry, Standing};
use qb_model::fields::{ObjectId, Values};
use qb_model::fleet::report::{SiteReport, manifest_digest};
use qb_model::proofs::verified::VerifiedSite;

use super::file::{RegistrySpec, SiteFile};
use super::settings::parse_flags;
use super::step::{Step, difference_line, line};
use crate::cmd::cluster::registry::wanted::{self, Part};
use crate::cmd::cluster::registry::{RegistrySetArgs, sign};
use crate::cmd::work::Work;
use crate::context::session::Session;
use crate::error::CliError;

/// By host; null removes a host's settings and its login.
pub(super) type Registries = BTreeMap<String, Option<RegistrySpec>>;

impl RegistrySpec {
    fn of(set: &Registry) -> Self {
        let ca = (!set.trust.is_empty()).then(|| set.trust.join("\n") + "\n");
        let Registry { mirrors, mirrors_only, insecure, .. } = set.clone();
        Self { mirrors, mirrors_only, ca, insecure, ..Self::default() }
    }

    /// The settings as fields of flags. A switch has an empty value.
    fn settings(&self) -> Values {
        let mirrors = (!self.mirrors.is_empty()).then(|| self.mirrors.join(","));
        let [only, insecure] = [self.mirrors_only, self.insecure].map(|is_on| is_on.then(String::new));
        fields([("mirror", &mirrors), ("mirrors-only", &only), ("ca", &self.ca), ("insecure", &insecure)])
    }

    fn login(&self) -> Values {
        fields([
            ("user", &self.user),
            ("password-file", &self.password_file),
            ("password-env", &self.password_env),
            ("token-file", &self.token_file),
            ("client-cert", &self.client_cert),
            ("client-key", &self.client_key),
        ])
    }
}

fn fields<const N: usize>(all: [(&str, &Option<String>); N]) -> Values {
    all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value.clone()?))).collect()
}

/// Makes the paths of a file relative to the working directory.
///
/// # Errors
/// A key stands in the file itself.
pub(super) fn resolve_files(
    all: &mut Registries,
    beside: impl Fn(&str) -> PathBuf,
) -> Result<(), &'static str> {
    for spec in all.values_mut().flatten() {
        let RegistrySpec { ca, password_file, token_file, client_cert, client_key, .. } = spec;
        for path in [ca, password_file, token_file, client_cert, client_key].into_iter().flatten() {
            if path.contains("PRIVATE KEY") {
                return Err("a registry has a private key; name the file that holds it instead");
            }
            if !wanted::is_pem(path) {
                *path = beside(path).display().to_string();
            }
        }
    }
    Ok(())
}

/// Adds the signed settings to a site's description. Logins cannot be read, and a file that names none leaves them alone.
pub(super) fn describe(file: &mut SiteFile, site: &VerifiedSite) {
    for (stored, _) in site.standing().filter(|(_, origin)| !site.is_held(origin)) {
        if let Standing::Registry(set) = stored
            && !set.is_empty()
            && let Some(cluster) = file.clusters.get_mut(set.cluster.as_str())
        {
            cluster.registries.insert(set.host.clone(), Some(RegistrySpec::of(&set)));
        }
    }
}

/// The settings of an entry; none if it names none.
fn settings(cluster: &Name, host: &str, spec: Option<&RegistrySpec>) -> Result<Option<Registry>, CliError> {
    let empty = Registry::empty(cluster, host);
    let Some(spec) = spec else { return Ok(Some(empty)) };
    let trust = wanted::read_certificates(spec.ca.as_deref().map(std::path::Path::new))?;
    let set = Registry { mirrors_only: spec.mirrors_only, insecure: spec.insecure, trust, ..empty };
    wanted::settings(set, &spec.mirrors).map(|set| (!set.is_empty()).then_some(set))
}

/// One entry of a file, checked.
struct Entry<'a> {
    cluster: Name,
    host: String,
    spec: Option<&'a RegistrySpec>,
    settings: Option<Registry>,
    /// Where it stands in the file.
    keys: [&'a str; 4],
}

fn entries(file: &SiteFile) -> Result<Vec<Entry<'_>>, CliError> {
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for (name, cluster) in &file.clusters {
        for (key, spec) in &cluster.registries {
            let (keys, spec) = (["clusters", name, "registries", key], spec.as_ref());
            let mut read = || {
                let (cluster, host): (Name, _) = (name.parse()?, wanted::host(key)?);
                if !seen.insert((name, host.clone())) {
                    return Err(CliError::failed(format!("Registry {host} is described twice.")));
                }
                Ok(Entry { settings: settings(&cluster, &host, spec)?, cluster, host, spec, keys })
            };
            all.push(read().map_err(|error| file.origins.locate(&keys, error))?);
        }
    }
    Ok(all)
}

impl Entry<'_> {
    fn command(&self, verb: &str, fields: Values) -> Vec<String> {
        let flag = |(name, value): (String, String)| match value.as_str() {
            "" => format!("--{name}"),
            _ => format!("--{name}={value}"),
        };
        line(&["cluster", "registry", verb, self.cluster.as_str(), &self.host], fields.into_iter().map(flag))
    }

    /// Its parts, each with the command that would sign it. This reads its secrets.
    fn parts(&self) -> Result<Vec<(Part, Vec<String>)>, CliError> {
        let remove = |what: &str| self.command("remove", Values::from([(what.to_owned(), String::new())]));
        let mut all = Vec::from_iter(self.settings.iter().map(|set| {
            let command = if set.is_empty() {
                remove("settings")
            } else {
                self.command("set", RegistrySpec::of(set).settings())
            };
            (Part::settings(set.clone()), command)
        }));
        let Some(login) = self.spec.map(RegistrySpec::login) else {
            all.push((Part::no_login(&self.cluster, &self.host), remove("login")));
            return Ok(all);
        };
        let flags = login.iter().map(|(name, value)| (name.as_str(), value));
        let args: RegistrySetArgs =
            parse_flags(&format!("registry {}", self.host), flags, &[self.cluster.as_str(), &self.host])?;
        all.extend(wanted::login(&args)?.map(|part| (part, self.command("set", login))));
        Ok(all)
    }
}

/// Adds the steps for registries: as early as their cluster exists, so that the first pods can pull. A login waits for the
/// first control plane node, to which it is sealed.
///
/// # Errors
/// An entry is invalid, or its secret cannot be read. The error names file and line.
pub(super) async fn add(
    session: &Session<'_>,
    (is, file): (&SiteFile, &SiteFile),
    steps: &mut Vec<Step>,
) -> Result<(), CliError> {
    let mut due = Vec::new();
    for entry in entries(file)? {
        for (part, command) in entry.parts().map_err(|error| file.origins.locate(&entry.keys, error))? {
            if sign::differs(session, &part).await? {
                due.push((entry.cluster.to_string(), part, command));
            }
        }
    }
    due.sort_by_key(|(_, part, _)| part.has_mirrors());
    for (cluster, part, command) in due.into_iter().rev() {
        let after = |verb: &str| {
            steps
                .iter()
                .rposition(|it| it.arguments.iter().take(3).eq(["cluster", verb, &cluster]))
                .map(|at| at + 1)
        };
        let is_empty = is.clusters.get(&cluster).is_none_or(|now| now.control_plane.is_empty());
        let at = match &part {
            Part::Login(_, host, _) if is_empty => after("attach").ok_or_else(|| {
                CliError::failed(format!(
                    "The login for {host} cannot be sealed, because {cluster} has no nodes."
                ))
                .remedy("name its nodes in the file, or add the login later")
            })?,
            _ => after("create").unwrap_or(0),
        };
        steps.insert(at, Step::new(command, Work::Registries(vec![part])));
    }
    Ok(())
}

/// The old and new values of a step for a registry, as indented lines; none for any other step.
pub(super) fn differences(words: &[&str], is: &SiteFile) -> Option<Vec<String>> {
    let ["cluster", "registry", verb, cluster, host, ref flags @ ..] = *words else { return None };
    let pairs = flags
        .iter()
        .map(|flag| flag.trim_start_matches('-'))
        .map(|flag| flag.split_once('=').unwrap_or((flag, "")));
    let mut new = Values::from_iter(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    new.remove("settings");
    if new.keys().any(|name| !["mirror", "mirrors-only", "ca", "insecure"].contains(&name.as_str())) {
        return Some(vec![if verb == "set" { "  ~ login (sealed)" } else { "  - login" }.to_owned()]);
    }
    let old = is.clusters.get(cluster).and_then(|now| now.registries.get(host)?.as_ref());
    let old = old.map(RegistrySpec::settings).unwrap_or_default();
    let shown = |text: &str| match text {
        "" => "on".to_owned(),
        _ if wanted::is_pem(text) => format!("(text {})", manifest_digest(&[text.to_owned()])),
        _ => text.to_owned(),
    };
    let mut names = BTreeSet::from_iter(old.keys().chain(new.keys()));
    names.retain(|name| old.get(*name) != new.get(*name));
    Some(names.into_iter().map(|name| difference_line(name, old.get(name), new.get(name), shown)).collect())
}

/// The orders for the settings that a template gives to a site with this report.
///
/// # Errors
/// An entry is invalid, or has a login: a report does not show whether that has changed.
pub(super) fn of_template(file: &SiteFile, report: Option<&SiteReport>) -> Result<Vec<Action>, CliError> {
    let mut all = Vec::new();
    for entry in entries(file)? {
        if entry.spec.is_some_and(|spec| !spec.login().is_empty()) {
            let error =
                CliError::failed(format!("A template takes no login for {}.", entry.host)).remedy(format!(
                    "qb cluster registry set {} {} --all-sites --user NAME --password-file FILE",
                    entry.cluster, entry.host
                ));
            return Err(file.origins.locate(&entry.keys, error));
        }
        let Some(set) = entry.settings else { continue };
        let (is_removal, action) = (set.is_empty(), Action::ClusterRegistry(set));
        let key = ObjectId::of(&action).map(|object| object.to_string()).unwrap_or_default();
        if !is_removal || report.is_some_and(|report| report.settings.contains_key(&key)) {
            all.push(action);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn file(registries: &str) -> Result<SiteFile, impl std::fmt::Debug> {
        serde_saphyr::from_str::<SiteFile>(&format!("clusters: {{prod: {{registries: {registries}}}}}"))
    }

    #[test]
    fn entries_become_commands() {
        let wanted =
            file("{index.docker.io: {mirrors: [M.example/v2/hub/], mirrors_only: true}, old.example: null}")
                .unwrap();
        let parts = entries(&wanted).unwrap().into_iter().flat_map(|entry| entry.parts().unwrap());
        let steps =
            Vec::from_iter(parts.map(|(part, command)| Step::new(command, Work::Registries(vec![part]))));
        let commands = [
            "set prod docker.io --mirror=https://m.example/v2/hub --mirrors-only",
            "remove prod old.example --settings",
            "remove prod old.example --login",
        ];
        assert_eq!(Vec::from_iter(steps.iter().map(|step| step.arguments[2..].join(" "))), commands);
        let is = file("{docker.io: {mirrors: ['https://m.example/v2/hub'], insecure: true}}").unwrap();
        assert_eq!(
            steps[0].differences(&is),
            ["  - insecure: on -> (unset)", "  + mirrors-only: (unset) -> on"]
        );
        assert_eq!(of_template(&wanted, None).unwrap().len(), 1);
    }

    #[test]
    fn a_file_holds_no_secret() {
        assert!(file("{a.example: {user: u, password: invented}}").is_err());
        let mut with_key = file("{a.example: {client_key: '-----BEGIN PRIVATE KEY-----'}}").unwrap();
        assert!(
            resolve_files(&mut with_key.clusters.get_mut("prod").unwrap().registries, |path| path.into())
                .is_err()
        );
        assert!(of_template(&file("{a.example: {user: u, password_env: P}}").unwrap(), None).is_err());
        assert!(entries(&file("{docker.io: null, index.docker.io: null}").unwrap()).is_err());
    }
}
