//! Turns flags and files into the settings and logins that hosts should have. It reads the files with the secrets.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::registries::import::{self, Entry};
use qb_drivers::registries::{LOGIN_BYTES, Login, lacks_api_root, read_host, read_mirror};
use qb_model::action::{Action, EVERY_REGISTRY, MAX_MIRRORS, MAX_REGISTRY_TRUST, Registry, RegistryLogin};
use qb_model::{Name, SiteId};
use qb_orders::Site;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use super::{RegistryCommand, RegistryImportArgs, RegistrySetArgs};
use crate::cmd::cluster_secret::Encrypted;
use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::local::files;
use crate::text::clean;

/// Most bytes of a file that is imported, or has certificates.
const FILE_BYTES: u64 = 4 << 20;
const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// What one order is to set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cmd) enum Part {
    /// An action that needs no sealing: settings, or the removal of a login.
    Plain(Box<Action>),
    /// Cluster, host and login.
    Login(Name, String, Login),
}

impl Part {
    pub(in crate::cmd) fn settings(registry: Registry) -> Self {
        Self::Plain(Box::new(Action::ClusterRegistry(registry)))
    }

    pub(in crate::cmd) fn no_login(cluster: &Name, host: &str) -> Self {
        let none = RegistryLogin { cluster: cluster.clone(), host: host.to_owned(), secret: None };
        Self::Plain(Box::new(Action::ClusterRegistryLogin(none)))
    }

    fn login(cluster: &Name, host: &str, login: Login) -> Result<Self, CliError> {
        if host == EVERY_REGISTRY {
            return Err(CliError::usage("A login for '*' would go to every registry.")
                .remedy("name the host that it is for"));
        }
        login
            .check()
            .map_err(|why| CliError::usage(format!("The login for {host} cannot be used: {why}.")))?;
        Ok(Self::Login(cluster.clone(), host.to_owned(), login))
    }

    /// Its action at a site. None for a login, if the site is not known to have a control plane to seal it to.
    pub(in crate::cmd) fn action(
        &self,
        ctx: &Ctx,
        id: SiteId,
        site: &Site,
    ) -> Result<Option<Action>, CliError> {
        let (cluster, host, login) = match self {
            Self::Plain(action) => return Ok(Some((**action).clone())),
            Self::Login(cluster, host, login) => (cluster.clone(), host.clone(), login),
        };
        let nodes = site.control_plane(&cluster);
        if nodes.is_empty() {
            return Ok(None);
        }
        let encrypted = Encrypted::new(ctx, RegistryLogin::scope(&cluster, &host), &data(login)?)?;
        let secret = Some(encrypted.sealed_to(id, &nodes, true)?);
        Ok(Some(Action::ClusterRegistryLogin(RegistryLogin { cluster, host, secret })))
    }

    fn mirrors(&self) -> &[String] {
        let Self::Plain(action) = self else { return &[] };
        if let Action::ClusterRegistry(set) = &**action { &set.mirrors } else { &[] }
    }

    /// Whether it names mirrors. Such parts are signed last, so that no mirror is asked without its login.
    pub(in crate::cmd) fn has_mirrors(&self) -> bool {
        !self.mirrors().is_empty()
    }
}

/// A login as it is sealed.
pub(in crate::cmd) fn data(login: &Login) -> Result<Zeroizing<Vec<u8>>, CliError> {
    serde_json::to_vec(login).map(Zeroizing::new).map_err(CliError::json)
}

fn usage(why: String) -> CliError {
    CliError::usage(sentence(&clean(&why)))
}

/// A host as people type it.
pub(in crate::cmd) fn host(typed: &str) -> Result<String, CliError> {
    read_host(typed).map_err(usage)
}

/// The certificates of a PEM text, in lines of 64 characters. Anything else in it, such as a key, is left out.
fn certificates(pem: &str, source: &str) -> Result<Vec<String>, CliError> {
    let wrong = |why: &str| {
        CliError::usage(format!("{} {why}.", clean(source)))
            .remedy("give the company's certificate authority alone, in PEM; from DER: openssl x509 -inform der -in FILE")
    };
    let mut lines = Vec::new();
    for block in pem.split(BEGIN).skip(1) {
        let text = String::from_iter(block.split_once(END).unwrap_or_default().0.split_whitespace());
        if !STANDARD.decode(&text).is_ok_and(|der| X509Certificate::from_der(&der).is_ok()) {
            return Err(wrong("has a damaged certificate"));
        }
        lines.push(BEGIN.to_owned());
        lines.extend(text.as_bytes().chunks(64).map(|line| String::from_utf8_lossy(line).into_owned()));
        lines.push(END.to_owned());
    }
    match lines.len() {
        0 => Err(wrong("has no certificate")),
        1..=MAX_REGISTRY_TRUST => Ok(lines),
        _ => Err(wrong("has more than about twenty certificates")),
    }
}

/// Whether a value is the text of certificates, which a file of `qb apply` may have in place of a path.
pub(in crate::cmd) fn is_pem(value: &str) -> bool {
    value.contains(BEGIN)
}

pub(in crate::cmd) fn read_certificates(path: Option<&Path>) -> Result<Vec<String>, CliError> {
    let Some(path) = path else { return Ok(Vec::new()) };
    if let Some(text) = path.to_str().filter(|text| is_pem(text)) {
        return certificates(text, "The text");
    }
    let text = files::decode(&files::read(path, FILE_BYTES)?).unwrap_or_default();
    certificates(&text, &path.display().to_string())
}

/// The text of a file with a secret, without its last line ends. Blanks stay: a password may end with one.
fn read_secret(path: Option<&Path>) -> Result<String, CliError> {
    let Some(path) = path else { return Ok(String::new()) };
    // UTF-16 takes twice as many bytes.
    let most = 2 * LOGIN_BYTES as u64 + 2;
    let text = Zeroizing::new(files::read_text_or_stdin(path, most)?);
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(CliError::usage(format!("{} is empty.", path.display()))),
        secret => Ok(secret.to_owned()),
    }
}

fn read_variable(name: &str) -> Result<String, CliError> {
    let value = std::env::var(name).ok().map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
    // The name is not repeated: somebody may have given the password in its place.
    value.filter(|text| !text.is_empty()).ok_or_else(|| {
        CliError::usage("The environment variable for the password is empty or not set.")
            .remedy("export it, and give its name")
    })
}

/// A client certificate and its key as one PEM text; empty without either.
fn read_client(certificate: Option<&Path>, key: Option<&Path>) -> Result<String, CliError> {
    let (lines, key) = (read_certificates(certificate)?, read_secret(key)?);
    Ok(lines.iter().map(String::as_str).chain(key.lines()).flat_map(|line| [line, "\n"]).collect())
}

/// The settings of a host. `mirrors` are as they were typed.
pub(in crate::cmd) fn settings(mut set: Registry, mirrors: &[String]) -> Result<Registry, CliError> {
    for typed in mirrors {
        let url = read_mirror(typed).map_err(usage)?;
        if !set.mirrors.contains(&url) {
            set.mirrors.push(url);
        }
    }
    if set.mirrors.len() > MAX_MIRRORS {
        return Err(CliError::usage(format!("{} has more than {MAX_MIRRORS} mirrors.", set.host)));
    }
    if set.mirrors_only && set.mirrors.is_empty() {
        return Err(CliError::usage(format!("{} is to use only its mirrors, and has none.", set.host)));
    }
    Ok(set)
}

/// The login that the flags name; none if they name none.
pub(in crate::cmd) fn login(args: &RegistrySetArgs) -> Result<Option<Part>, CliError> {
    let login = Login {
        user: args.user.clone().unwrap_or_default(),
        password: match &args.password_env {
            Some(name) => read_variable(name)?,
            None => read_secret(args.password_file.as_deref())?,
        },
        token: read_secret(args.token_file.as_deref())?.trim().to_owned(),
        client: read_client(args.client_cert.as_deref(), args.client_key.as_deref())?,
    };
    let host = host(&args.host)?;
    (login != Login::default()).then(|| Part::login(&args.cluster, &host, login)).transpose()
}

fn of_flags(args: &RegistrySetArgs) -> Result<Vec<Part>, CliError> {
    let set = Registry {
        mirrors_only: args.mirrors_only,
        trust: read_certificates(args.ca.as_deref())?,
        insecure: args.insecure,
        ..Registry::empty(&args.cluster, &host(&args.host)?)
    };
    let set = settings(set, &args.mirrors)?;
    let all = Vec::from_iter((!set.is_empty()).then(|| Part::settings(set)).into_iter().chain(login(args)?));
    if all.is_empty() {
        return Err(CliError::usage("Nothing was given to set: name --mirror, --ca, --insecure or a login.")
            .remedy("qb cluster registry set --help"));
    }
    Ok(all)
}

fn of_entry(args: &RegistryImportArgs, host: &str, entry: Entry) -> Result<Vec<Part>, CliError> {
    let ((mirrors, mirrors_only), tls) = (entry.mirrors.unwrap_or_default(), entry.tls.unwrap_or_default());
    let beside = |path: Option<String>| {
        path.filter(|path| !path.trim().is_empty()).map(|path| args.file.with_file_name(path.trim()))
    };
    let copy = |error: CliError| match error.remedy {
        Some(_) => error,
        None => error.remedy(format!(
            "copy the files under `tls` of {host} to this computer, and correct their paths"
        )),
    };
    let trust = read_certificates(beside(tls.ca_file).as_deref()).map_err(copy)?;
    let client =
        read_client(beside(tls.cert_file).as_deref(), beside(tls.key_file).as_deref()).map_err(copy)?;
    let insecure = tls.insecure_skip_verify.unwrap_or_default();
    let set = Registry { mirrors_only, trust, insecure, ..Registry::empty(&args.cluster, host) };
    let set = settings(set, &mirrors)?;
    let login =
        Some(Login { client, ..entry.login.unwrap_or_default() }).filter(|it| *it != Login::default());
    let login = login.map(|login| Part::login(&args.cluster, host, login)).transpose()?;
    Ok((!set.is_empty()).then(|| Part::settings(set)).into_iter().chain(login).collect())
}

fn of_file(ctx: &Ctx, args: &RegistryImportArgs) -> Result<Vec<Part>, CliError> {
    let only = args.only.iter().map(|typed| host(typed)).collect::<Result<Vec<_>, _>>()?;
    let text = Zeroizing::new(files::read_text(&args.file, FILE_BYTES)?);
    let found = import::read(&text, &only)
        .map_err(|why| CliError::usage(format!("Cannot import {}: {}.", args.file.display(), clean(&why))))?;
    found.notes.iter().for_each(|note| ctx.out.print_err(&clean(note)));
    let mut all = Vec::new();
    for (host, entry) in found.entries {
        all.extend(of_entry(args, &host, entry)?);
    }
    Ok(all)
}

/// What a command sets, in the order in which it is signed. Nothing for `list`.
///
/// # Errors
/// A value or a file is wrong.
pub(in crate::cmd) fn of_command(ctx: &Ctx, verb: &RegistryCommand) -> Result<Vec<Part>, CliError> {
    let mut all = match verb {
        RegistryCommand::Set(args) => of_flags(args)?,
        RegistryCommand::Import(args) => of_file(ctx, args)?,
        RegistryCommand::List { .. } => Vec::new(),
        RegistryCommand::Remove(args) => {
            let host = host(&args.host)?;
            let settings = (!args.login).then(|| Part::settings(Registry::empty(&args.cluster, &host)));
            let login =
                (!args.settings && host != EVERY_REGISTRY).then(|| Part::no_login(&args.cluster, &host));
            settings.into_iter().chain(login).collect()
        }
    };
    all.sort_by_key(Part::has_mirrors);
    for url in all.iter().flat_map(Part::mirrors).filter(|url| lacks_api_root(url)) {
        ctx.out.print_err(&format!(
            "The path of {url} has no v2. It is used as it is; most mirrors need /v2/PATH."
        ));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn certificates_are_read_as_people_save_them() {
        let made = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
        let (pem, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let lines = certificates(&pem, "f").unwrap();
        assert_eq!(lines, Vec::from_iter(pem.lines()));
        for variant in [pem.replace('\n', "\r\n"), pem.replace('\n', " "), format!("subject=a\n{key}{pem}")] {
            assert_eq!(certificates(&variant, "f").unwrap(), lines);
        }
        for wrong in
            [String::new(), key, pem.replace(END, ""), pem.replacen("MII", "AAA", 1), pem.repeat(200)]
        {
            assert!(certificates(&wrong, "f").is_err());
        }
    }

    #[test]
    fn the_portal_seals_for_the_same_scope() {
        // relay/portal/web/test/registries.test.ts has the same value.
        let scope = RegistryLogin::scope(&"prod".parse().unwrap(), "harbor.example");
        let id = qb_backup::DataKey::from_bytes(&[7; 32]).unwrap().id(&scope);
        assert_eq!(id.to_string(), "jEa9e4cD-VFeZy5Dh4axi9pCUXTWZl2a-QiCl-BY7Ic");
    }

    #[test]
    fn a_password_loses_only_its_line_end() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("password");
        for saved in [&b" p w \n"[..], b"\xef\xbb\xbf p w \r\n", b"\xff\xfe \0p\0 \0w\0 \0\r\0\n\0"] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(read_secret(Some(&file)).unwrap(), " p w ");
        }
        std::fs::write(&file, "\n").unwrap();
        assert!(read_secret(Some(&file)).is_err());
    }
}
