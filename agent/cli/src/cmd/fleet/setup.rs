//! `qb fleet create`, `use`, `list`, `show` and `forget`.

use qb_client::fleet::Start;
use qb_model::action::NewKey;
use qb_model::charter::{Founder, Recovery};
use qb_model::fleet::entry::{Entry, Founding, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::words::fingerprint;
use qb_model::{Digest, Name, Nonce16, PublicKey};
use qb_portal::paths;
use qb_portal::view::{FleetRegistration, FleetView};
use serde_json::json;

use super::other_relay;
use crate::args::values;
use crate::change::confirm::{self, Confirm};
use crate::client::Client;
use crate::cmd::relay::connect::{compare, fetch_key};
use crate::cmd::site::create::{login_name, publisher_of, shares_keys};
use crate::context::keyring::Keyring;
use crate::context::{Ctx, Key};
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::fleet::{FleetSession, refused, relay_client, reports};
use crate::follow::watch::print_list;
use crate::local::files;
use crate::local::fleets::{self, FleetConfig};
use crate::local::keyfile::{self, KeyFile, Kind};
use crate::out::table::{Column, Table};
use crate::random::random;
use crate::sentence::short_key;
use crate::signer::backups;
use crate::text::{clean, now};

/// What `show` says about a fleet that trusts its portal.
const TRUSTED: &str = "trusted: whoever controls the relay's pages could become root at all sites";

/// `qb fleet create`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet create acme --relay https://relay.example --org acme
  qb fleet create acme --relay https://relay.example --relay-key KEY --org acme --admin mira
  qb fleet create acme --relay https://relay.example --org acme --key lyon

You sign with --key, else with the current site's key, else with a new key that has the fleet's name.
The key must belong to the org, unless the relay lets anybody sign up.")]
pub struct CreateArgs {
    /// The fleet's name
    name: Name,
    /// The relay that stores the fleet's log: https://HOST or https://HOST:PORT
    #[arg(long, value_name = "URL")]
    relay: RelayUrl,
    /// The relay's public key; without this, the key that answers is shown for you to compare
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
    relay_key: Option<PublicKey>,
    /// Your organisation at the relay [default: the fleet's name]
    #[arg(long, value_name = "ORG")]
    org: Option<Name>,
    /// Your id in the fleet [default: your login name]
    #[arg(long, value_name = "ID")]
    admin: Option<Name>,
    /// Your full name [default: the id]
    #[arg(long = "name", value_name = "NAME")]
    person: Option<String>,
    /// Store new keys without a passphrase
    #[arg(long)]
    no_passphrase: bool,
}

/// `qb fleet use`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet use acme
  qb fleet use acme --key ana-2
  qb fleet use ID --relay https://relay.example --relay-key KEY --key ana.key

A key file after --key is copied to this computer's keys. One in QB_KEY or QB_KEY_DATA is not.")]
pub struct UseArgs {
    /// A name in `qb fleet list`; or with --relay the fleet's whole id, as `qb fleet show` prints it for a colleague
    #[arg(value_name = "NAME|ID")]
    name_or_id: String,
    /// The fleet's relay
    #[arg(long, value_name = "URL")]
    relay: Option<RelayUrl>,
    /// The relay's public key; without this, the key that answers is shown for you to compare
    #[arg(long, requires = "relay", value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
    relay_key: Option<PublicKey>,
    /// The key that signs the fleet's bundles, by its name in `qb key list`
    #[arg(long, value_name = "NAME")]
    publisher: Option<Name>,
}

/// A client of a relay, and the relay's key, which is printed for comparison.
pub(in crate::cmd) async fn contact(
    ctx: &Ctx,
    url: &RelayUrl,
    expected: Option<PublicKey>,
) -> Result<(Client, PublicKey), CliError> {
    let client = relay_client(ctx, url);
    let key = fetch_key(&client, url).await.map_err(|error| error.remedy("check the relay's address"))?;
    ctx.out.print_err(&compare(url, &key, expected.as_ref())?);
    Ok((client, key))
}

/// The key that `--key` names, else that of the current site.
fn chosen_key(ctx: &Ctx) -> Option<Name> {
    ctx.globals.key.clone().or_else(|| ctx.current_site().ok()?.config.key)
}

/// The founder's key, and the name of the fleet's publisher key, which gets the same passphrase. Missing keys are
/// created, and are found again if the command is repeated.
fn founding_keys(ctx: &Ctx, args: &CreateArgs) -> Result<(Key, Name), CliError> {
    let name = chosen_key(ctx).unwrap_or_else(|| args.name.clone());
    let path = ctx.paths.key(name.as_str());
    let (key, mut passphrase) = if ctx.has_key(&name) || name != args.name {
        let keyring = Keyring::default();
        let key = Ctx { keyring: Some(keyring.clone()), ..ctx.clone() }.open_key_file(&name, Kind::Admin)?;
        (key, keyring.passphrase())
    } else {
        let passphrase = ctx.passphrases.for_new(args.no_passphrase)?;
        let (file, secret) =
            KeyFile::create(&path, Kind::Admin, passphrase.as_ref().map(|text| text.as_str()))?;
        ctx.out.hint(&format!("Created key {name}. Its public key is {}.", file.public));
        (Key::from_secret(name, secret), passphrase)
    };
    if let Some(publisher) =
        ctx.given_publisher().or(publisher_of(ctx, &key.name).filter(|_| shares_keys(ctx)))
    {
        return Ok((key, publisher));
    }
    let publisher: Name = format!("{:.53}-publisher", args.name.as_str()).parse()?;
    let publisher_path = ctx.paths.key(publisher.as_str());
    if !publisher_path.exists() {
        if passphrase.is_none() && (key.in_agent().is_some() || ctx.key_file(&key.name)?.sealed()) {
            // The founder's key is in ssh-agent or was unlocked for this shell, so nobody has typed a passphrase.
            passphrase = ctx.passphrases.for_new(args.no_passphrase)?;
        }
        KeyFile::create(&publisher_path, Kind::Publisher, passphrase.as_ref().map(|text| text.as_str()))?;
    }
    Ok((key, publisher))
}

pub(super) async fn create(ctx: &Ctx, args: CreateArgs) -> Result<(), CliError> {
    let (name, org) = (args.name.clone(), args.org.clone().unwrap_or_else(|| args.name.clone()));
    if fleets::names(&ctx.paths).contains(&name) {
        return Err(
            CliError::usage(format!("This computer knows a fleet {name} already.")).remedy("qb fleet list")
        );
    }
    let no_id = || CliError::usage("Your login name cannot be used as an id. Choose one: --admin ID.");
    let admin = args.admin.clone().or_else(login_name).ok_or_else(no_id)?;
    let (client, relay_key) = contact(ctx, &args.relay, args.relay_key).await?;
    let ctx = &ctx.with_imported_keys()?;
    let (key, publisher) = founding_keys(ctx, &args)?;
    if key.in_agent().is_some() {
        ctx.out.print_err(backups::FLEET_WARNING);
    }
    let who = format!("{admin} (key {}, {})", key.name, short_key(&key.public));
    confirm::ask(
        ctx,
        &format!("Sign as {who}: create fleet {name} for org {org} at {}", args.relay),
        &Confirm::YesNo,
    )?;

    let keys = vec![NewKey { key: key.public, class: key.class(), expires_ms: None }];
    let founders =
        vec![Founder { admin: admin.clone(), name: args.person.unwrap_or_else(|| admin.to_string()), keys }];
    let founding = Founding { name: name.clone(), nonce: Nonce16(random::<16>()?), founders, recovery: None };
    let first = key.sign(Entry::first(admin, now(), founding).sign(&[]).map_err(refused)?)?.to_bytes();
    let log = FleetLog::new(&first).map_err(refused)?;
    let (id, url) = (log.id(), args.relay);
    let request = FleetRegistration {
        org: org.clone(),
        entry: String::from_utf8_lossy(&first).into_owned(),
        restore: None,
    };
    let _: FleetView = client.post(paths::FLEETS, &request).await.map_err(|error| match error.problem {
        Some(_) => error,
        None => error.remedy(format!("if the relay has created it anyway: qb fleet use {id} --relay {url}")),
    })?;
    let config = FleetConfig {
        name,
        id,
        relay: url,
        relay_key,
        org,
        key: key.name.clone(),
        publisher_key: Some(publisher),
    };
    config.save_log(&ctx.paths, &log)?;
    config.save_as_current(&ctx.paths)?;
    show(&FleetSession::new(ctx, config, client, log, key))?;
    ctx.out.hint("Only your key controls this fleet: add a second owner (qb fleet admin add) or a recovery key (qb fleet recovery set).");
    ctx.out.hint("Next: qb fleet join SITE, or for new sites: qb apply -f FOLDER");
    Ok(())
}

pub(super) async fn choose(ctx: &Ctx, args: UseArgs) -> Result<(), CliError> {
    let ctx = &ctx.with_imported_keys()?;
    let mut config = match &args.relay {
        Some(url) => add(ctx, &args, url).await?,
        None => FleetConfig::load(&ctx.paths, &args.name_or_id.parse()?)?,
    };
    let key = ctx.typed_key().cloned();
    for name in key.iter().chain(&args.publisher) {
        ctx.key_file(name)?;
    }
    config.key = key.unwrap_or(config.key);
    config.publisher_key = args.publisher.or(ctx.typed_publisher()).or(config.publisher_key);
    config.save_as_current(&ctx.paths)?;
    ctx.out.hint(&format!("The current fleet is {} now.  Next: qb fleet status", config.name));
    Ok(())
}

/// This computer's key for signing orders, if it has exactly one.
fn only_key(ctx: &Ctx) -> Result<Name, CliError> {
    let (mut keys, mut unreadable) = (Vec::new(), None);
    for (name, file) in keyfile::list(&ctx.paths.keys())? {
        match file {
            Ok(file) => keys.extend((file.kind == Kind::Admin).then_some(name)),
            Err(error) => unreadable = Some(error),
        }
    }
    match (keys.as_slice(), unreadable) {
        ([name], _) => Ok(name.clone()),
        ([], Some(error)) => Err(error),
        ([], None) => Err(CliError::usage("This computer has no key that signs orders.")
            .remedy("give your key file with --key FILE, or its content in the variable QB_KEY_DATA")),
        _ => Err(CliError::usage("Name your key in the fleet with --key NAME.").remedy("qb key list")),
    }
}

/// The key with which a computer that may know neither site nor fleet logs in at a relay.
pub(in crate::cmd) fn open_key(ctx: &Ctx) -> Result<Key, CliError> {
    ctx.open_fleet_key(&chosen_key(ctx).map_or_else(|| only_key(ctx), Ok)?)
}

/// The id of a fleet as it was typed.
pub(super) fn parse_id(text: &str) -> Result<Digest, CliError> {
    text.parse().map_err(|_| {
        CliError::usage(format!("{} is not the whole id of a fleet.", clean(text)))
            .remedy("a colleague finds it with: qb fleet show")
    })
}

/// Downloads and verifies the entries in force of the fleet whose id was typed.
async fn add(ctx: &Ctx, args: &UseArgs, url: &RelayUrl) -> Result<FleetConfig, CliError> {
    let id = parse_id(&args.name_or_id)?;
    let key = open_key(ctx)?;
    let (mut client, relay_key) = contact(ctx, url, args.relay_key).await?;
    client.login(&key, relay_key, now()).await?;
    download(ctx, id, (url, relay_key), client, key).await
}

/// The same from a relay at which `key` is logged in. The caller stores the result.
pub(super) async fn download(
    ctx: &Ctx,
    id: Digest,
    (url, relay_key): (&RelayUrl, PublicKey),
    client: Client,
    key: Key,
) -> Result<FleetConfig, CliError> {
    let views: Vec<FleetView> = client.get(paths::FLEETS).await?;
    let view = views.into_iter().find(|view| view.id == id).ok_or_else(|| {
        CliError::refused(format!("The relay has no fleet {} that key {} belongs to.", id.short(), key.name))
            .remedy("check the id, or choose another key with --key NAME")
    })?;
    let start = Start::read(&client, id, view.length).await?;
    let mut log = FleetLog::replay(id, start.log().get(0).map(SignedEntry::to_bytes)).map_err(refused)?;
    let (name, mut key_name, mut publisher_key) = (log.name().clone(), key.name.clone(), None);
    let mut old_relay = None;
    if fleets::names(&ctx.paths).contains(&name) {
        let known = FleetConfig::load(&ctx.paths, &name)?;
        old_relay = Some(known.relay.clone()).filter(|old| old != url);
        if known.id != id {
            return Err(name_in_use(&name));
        }
        (log, publisher_key) = (known.load_log(&ctx.paths)?, known.publisher_key);
        if ctx.external.get(&key_name).is_some() {
            key_name = known.key;
        }
    }
    let config =
        FleetConfig { name, id, relay: url.clone(), relay_key, org: view.org, key: key_name, publisher_key };
    let is_new = log.head().seq == 0;
    let mut fleet = FleetSession::new(ctx, config, client, log, key);
    match is_new {
        true => Box::pin(fleet.start(start)).await?,
        false => fleet.refresh().await?,
    }
    old_relay.map_or(Ok(()), |old| other_relay::replace_doors(&fleet, &old))?;
    Ok(fleet.config.clone())
}

/// The error for a new fleet that has the name of a known one.
pub(super) fn name_in_use(name: &Name) -> CliError {
    CliError::refused(format!("This computer knows another fleet with the name {name}."))
        .remedy(format!("qb fleet forget {name}, or use another --config"))
}

pub(super) fn list(ctx: &Ctx) -> Result<(), CliError> {
    let (mut table, mut items) =
        (Table::new(["", "NAME", "ID", "KEY", "RELAY"].map(Column::new)), Vec::new());
    for name in fleets::names(&ctx.paths) {
        let FleetConfig { id, relay, org, key, .. } = FleetConfig::load(&ctx.paths, &name)?;
        let current = fleets::current(&ctx.paths).as_ref() == Some(&name);
        let mark = if current { "*" } else { " " };
        table.row(
            [mark.to_owned(), name.to_string(), id.short(), key.to_string(), relay.to_string()]
                .map(Into::into),
        );
        let document =
            json!({"name": name, "id": id, "current": current, "relay": relay, "org": org, "key": key});
        items.push((name.to_string(), document));
    }
    print_list(ctx, &table, items, "This computer knows no fleet.  Next: qb fleet create --help")
}

pub(super) fn show(fleet: &FleetSession<'_>) -> Result<(), CliError> {
    let (FleetConfig { name, id, relay, relay_key, org, .. }, out) = (&fleet.config, &fleet.ctx.out);
    let (people, sites) = (fleet.log.people(), fleet.log.sites().len());
    let (recovery, next) = (people.recovery(now()), people.next_recovery(now()));
    if out.documents() {
        return out.document(&json!({
            "v": 1, "name": name, "id": id, "relay": relay, "relay_key": relay_key, "org": org, "sites": sites,
            "head": fleet.log.head(), "owners_needed": people.owners_needed(), "recovery": recovery, "next_recovery": next,
            "trusts_portal": people.trusts_portal(),
        }));
    }
    let describe = |recovery: &Recovery| {
        let keys = Vec::from_iter(recovery.keys.iter().map(|key| fingerprint(&key.0)));
        format!("{} of {}", recovery.threshold, keys.join(", "))
    };
    let change =
        next.map(|next| format!("; replaced {}, see: qb fleet audit", out.clock().moment(next.from)));
    let rows = [
        ("fleet", name.to_string()),
        ("id", id.to_string()),
        ("relay", format!("{relay}, org {org}")),
        ("sites", sites.to_string()),
        ("portal", (if people.trusts_portal() { TRUSTED } else { "locked" }).to_owned()),
        ("owners needed", people.owners_needed().to_string()),
        ("recovery keys", recovery.map_or("none".to_owned(), describe) + &change.unwrap_or_default()),
    ];
    out.print(&rows.map(|(title, value)| format!("{title:<15}{value}")).join("\n"))
}

pub(super) fn forget(ctx: &Ctx, name: &Name) -> Result<(), CliError> {
    let config = FleetConfig::load(&ctx.paths, name)?;
    let question =
        format!("Remove fleet {name} from this computer (adding it again needs its id, {})", config.id);
    confirm::ask(ctx, &question, &Confirm::YesNo)?;
    files::remove(&reports::cache_file(&ctx.paths, &config.id))?;
    if let Some(copy) = config.forget(&ctx.paths)? {
        ctx.out.hint(&format!(
            "A copy of its log is in {}. To list it: qb fleet audit --file FILE",
            copy.display()
        ));
    }
    ctx.out.hint(&format!("This computer has forgotten fleet {name}. Your keys stay: qb key list"));
    Ok(())
}
