//! `qb key new`.

use qb_model::Name;

use crate::context::Ctx;
use crate::error::CliError;
use crate::local::keyfile::{KeyFile, Kind};

use super::show::{show, view};

pub(super) fn new(ctx: &Ctx, name: &Name, kind: Kind, plain: bool) -> Result<(), CliError> {
    let path = ctx.paths.key(name.as_str());
    if path.symlink_metadata().is_ok() {
        return Err(CliError::usage(format!("There is a key {name} already.")).remedy("qb key list"));
    }
    let passphrase = ctx.passphrases.for_new(plain)?;
    if passphrase.is_none() {
        ctx.out.hint("The key has no passphrase: whoever can read its file can sign as you.");
    }
    let (file, _) = KeyFile::create(&path, kind, passphrase.as_ref().map(|p| p.as_str()))?;
    show(ctx, &view(ctx, name.clone(), &file))?;
    match kind {
        Kind::Admin => {
            let public = file.public;
            ctx.out.hint(&format!(
                "Next, an owner of the site types: qb admin add {name} --role operator --public-key {public}\n\
                 If you are an administrator already: qb admin add-key ADMIN {public}\n\
                 Then you, with the site's enrolment file: qb site use FILE --key {name} --add-door https://ADDRESS:8443"
            ));
        }
        Kind::Recovery => ctx.out.hint(&format!(
            "Next: qb key paper {name}, then an owner of the site types: qb recovery set {}",
            file.public
        )),
        Kind::Publisher => {}
    }
    Ok(())
}
