//! The box of a new site: the enrolment file and the join token that its machines are shipped with.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use qb_model::action::{Action, FleetLimits};
use qb_model::charter::{Charter, CharterRelay};
use qb_model::dsse::SecretKey;
use qb_model::fleet::bootstrap::Bootstrap;
use qb_model::fleet::step::Step;
use qb_model::limits::ENROLMENT_BYTES;
use qb_model::{Name, SiteId, enrolment, token};
use zeroize::Zeroizing;

use super::plan::hosts;
use super::plan::split_labels;
use crate::cmd::apply::file::SiteFile;
use crate::error::{CliError, sentence};
use crate::fleet::FleetSession;
use crate::local::enrolment::read_charter;
use crate::local::files;
use crate::random;
use crate::text::now;

const ENROLMENT: &str = "site.enroll.json";
const TOKEN: &str = "join.token";
/// The port of an address that names none.
const KNOCK_PORT: u16 = 7444;

/// A box, with the files that are yet to be written.
pub(super) struct SiteBox {
    pub charter: Charter,
    pub folder: PathBuf,
    /// The enrolment file, if it is new or has changed.
    pub enrolment: Option<Vec<u8>>,
    /// The token's file, if the site is new.
    pub token: Option<Zeroizing<String>>,
}

fn invalid(why: impl std::fmt::Display) -> CliError {
    CliError::failed(sentence(&why.to_string()))
}

fn instructions(wanted: &SiteFile, join: Action) -> Result<Bootstrap, CliError> {
    if wanted.machines.is_empty() {
        return Err(CliError::failed("A new site needs `machines`, the host names of its machines.")
            .remedy("if the site exists already: qb fleet join NAME"));
    }
    Ok(Bootstrap { hosts: hosts(&wanted.machines)?, join })
}

fn enrolment_file(charter: &Charter, wanted: &SiteFile, plan: Bootstrap) -> Result<Vec<u8>, CliError> {
    let seed = |text: &String| {
        let without_port = || text.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, KNOCK_PORT));
        text.parse().ok().or_else(without_port).ok_or_else(|| {
            invalid(format!("{text:?} is not an IP address"))
                .remedy("in a spreadsheet, format the column as text")
        })
    };
    let seeds = wanted.addresses.iter().map(seed).collect::<Result<Vec<_>, _>>()?;
    enrolment::write_with(charter, &charter.body().relays, &seeds, Some(plan)).map_err(invalid)
}

impl SiteBox {
    /// Makes the box of a new site, in memory.
    pub(super) fn new(fleet: &FleetSession<'_>, name: &Name, wanted: &SiteFile) -> Result<Self, CliError> {
        let (set, remove) = split_labels(&wanted.labels);
        let plan = instructions(wanted, fleet.log.join(set.clone(), FleetLimits::default()))?;
        Step::Do(Action::FleetLabel { set, remove }).check().map_err(invalid)?;
        let mut seed = Zeroizing::new([0; 32]);
        random::fill(seed.as_mut_slice())?;
        let relay = CharterRelay { url: fleet.config.relay.to_string(), key: fleet.config.relay_key };
        let charter =
            plan.charter(name.clone(), relay, &SecretKey::from_bytes(&seed), now()).map_err(invalid)?;
        Ok(Self {
            folder: fleet.config.box_folder(&fleet.ctx.paths, name, charter.site_id()),
            enrolment: Some(enrolment_file(&charter, wanted, plan)?),
            token: Some(Zeroizing::new(token::secret_text(charter.site_id(), &seed))),
            charter,
        })
    }

    /// The box of a site that has not started, with the machines and addresses that are wanted now. `None` if it is not
    /// on this computer.
    pub(super) fn load(
        fleet: &FleetSession<'_>,
        name: &Name,
        id: SiteId,
        wanted: &SiteFile,
    ) -> Result<Option<Self>, CliError> {
        let folder = fleet.config.box_folder(&fleet.ctx.paths, name, id);
        let path = folder.join(ENROLMENT);
        if !path.exists() {
            return Ok(None);
        }
        let (old, charter) = (files::read(&path, ENROLMENT_BYTES as u64)?, read_charter(&path)?.0);
        let plan = enrolment::bootstrap(&old).filter(|_| charter.site_id() == id).ok_or_else(|| {
            invalid(format!("{} is not the original enrolment file of {name}", path.display()))
                .remedy("restore or delete it")
        })?;
        let new = enrolment_file(&charter, wanted, instructions(wanted, plan.join)?)?;
        Ok(Some(Self { charter, folder, enrolment: (new != old).then_some(new), token: None }))
    }

    /// Writes the files that are new or have changed.
    pub(super) fn write(&self) -> Result<(), CliError> {
        self.token
            .iter()
            .try_for_each(|text| files::write(&self.folder.join(TOKEN), text.as_bytes(), 0o600, true))?;
        self.enrolment
            .iter()
            .try_for_each(|bytes| files::write(&self.folder.join(ENROLMENT), bytes, 0o644, false))
    }
}
