//! `qb serve`: opens a port, and serves the REST routes until Ctrl-C.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use qb_fetch::HostPattern;
use tokio::net::TcpListener;
use zeroize::Zeroizing;

use super::help;
use crate::args::KeyArg;
use crate::context::Ctx;
use crate::error::CliError;
use crate::interrupt::interrupted;
use crate::local::files;
use crate::local::keyfile::Kind;
use crate::random;
use crate::rest::{self, Program};

/// The fewest and the most characters of a token.
const TOKEN_CHARS: std::ops::RangeInclusive<usize> = 22..=512;

/// `qb serve`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb serve
  qb serve --listen 0.0.0.0:8490 --tls-certificate chain.pem --tls-key key.pem --key ci --allow-host charts.example.com
  qb serve --openapi

Whoever has the token can make these changes at all sites of this computer, and nobody is asked.
To limit that, sign with a key that has fewer rights.")]
pub struct ServeArgs {
    /// The address and port; any other than a loopback address needs TLS
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8490")]
    listen: SocketAddr,
    /// The file with the bearer token; it is created if it is missing [default: serve/token beside the configuration]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// The certificate chain in PEM form; it is read again when it changes
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// The certificate's private key in PEM form
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// A host from which requests may have charts and images downloaded: NAME[:PORT], *.DOMAIN or *; can be repeated [default: none]
    #[arg(long = "allow-host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<HostPattern>,
    /// Print the OpenAPI document instead of serving
    #[arg(long, conflicts_with_all = ["listen", "token_file", "tls_certificate", "hosts"])]
    openapi: bool,
}

fn token(path: &Path) -> Result<Zeroizing<String>, CliError> {
    if path.symlink_metadata().is_err() {
        files::write(path, random::token()?.as_bytes(), 0o600, true)?;
    }
    let bytes = Zeroizing::new(files::read_private(path, 4_096)?);
    let text = Zeroizing::new(files::decode(&bytes).unwrap_or_default());
    if TOKEN_CHARS.contains(&text.trim().len()) && text.trim().bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(Zeroizing::new(text.trim().to_owned()));
    }
    Err(CliError::usage(format!("{} must hold one word of 22 to 512 ASCII characters.", path.display()))
        .remedy("delete the file to get a new token"))
}

/// Checks that the keys of the current site and fleet open without a question, as they must for each request.
fn check_keys(ctx: &Ctx) -> Result<(), CliError> {
    let mut ctx = ctx.clone();
    (ctx.globals.no_input, ctx.passphrases.no_input) = (true, true);
    if let Ok(site) = ctx.current_site() {
        ctx.open_key(&ctx.key_name(&site)?, Kind::Admin, &site.name)?;
    }
    if let Ok(fleet) = ctx.current_fleet() {
        ctx.open_fleet_key(ctx.globals.key.as_ref().unwrap_or(&fleet.key))?;
    }
    Ok(())
}

fn program(ctx: &Ctx, hosts: Vec<HostPattern>) -> Result<Program, CliError> {
    let path = std::env::current_exe()
        .map_err(|e| CliError::failed(format!("Cannot find the path of this program: {e}.")))?;
    let absolute = |path: &Path| std::path::absolute(path).map_err(|e| CliError::file("find", path, &e));
    let mut flags = vec![OsString::from("--config"), absolute(&ctx.paths.config)?.into()];
    match &ctx.globals.key_arg {
        Some(KeyArg::Name(name)) => flags.extend(["--key".into(), name.as_str().into()]),
        Some(KeyArg::File(file)) => flags.extend(["--key".into(), absolute(file)?.into()]),
        Some(KeyArg::Content) | None => {}
    }
    Ok(Program { path, flags, hosts, scratch: absolute(&ctx.paths.served().join("requests"))? })
}

/// Runs the command until Ctrl-C.
///
/// # Errors
/// A flag, a key, the token or the certificate cannot be used, or the port is in use.
pub async fn run(ctx: &Ctx, args: &ServeArgs) -> Result<(), CliError> {
    if args.openapi {
        return ctx.out.document(&rest::document(help::command())?);
    }
    // Whoever gives one of these would expect it to limit what the token can do.
    if ctx.globals.site.is_some() || ctx.globals.door.is_some() || ctx.globals.fleet.is_some() {
        return Err(CliError::usage("This command serves all sites and fleets of this computer.")
            .remedy("leave out --site, --door, --fleet and their variables"));
    }
    let tls = args.tls_certificate.as_ref().zip(args.tls_key.as_ref());
    let tls = tls.map(|(chain, key)| rest::tls::acceptor(chain, key, &ctx.out)).transpose()?;
    if tls.is_none() && !args.listen.ip().is_loopback() {
        return Err(CliError::usage(format!(
            "On {}, the token would cross the network unencrypted.",
            args.listen
        ))
        .remedy("add --tls-certificate FILE and --tls-key FILE"));
    }
    check_keys(ctx)?;
    let folder = ctx.paths.served();
    let token_file = args.token_file.clone().unwrap_or_else(|| folder.join("token"));
    let router = rest::router(
        help::command(),
        program(ctx, args.hosts.clone())?,
        token(&token_file)?,
        folder.join("operations"),
    )?;
    let cannot_listen = |error: std::io::Error| {
        CliError::failed(format!("Cannot listen on {}: {error}.", args.listen))
            .remedy("choose another address with --listen")
    };
    let listener = TcpListener::bind(args.listen).await.map_err(cannot_listen)?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{}", listener.local_addr().map_err(cannot_listen)?);
    if ctx.out.documents() {
        ctx.out
            .line(&serde_json::json!({"v": 1, "url": url, "token_file": token_file.display().to_string()}))?;
    } else {
        ctx.out.print(&url)?;
    }
    ctx.out.hint(&format!("The bearer token is in {}. Press Ctrl-C to stop.", token_file.display()));
    match tls {
        Some(tls) => qb_portal::serve_tls(listener, tls, router, interrupted()).await,
        None => qb_portal::serve(listener, router, interrupted()).await,
    }
    Ok(())
}
