//! The keys that `--key` and the environment choose.

use qb_model::Name;
use zeroize::Zeroizing;

use super::Ctx;
use crate::args::KeyArg;
use crate::error::CliError;
use crate::local::external::{self, ExternalKeys};
use crate::local::keyfile::{self, KeyFile, Kind};

/// The external keys, and the name of the key that `--key` or they choose for orders. A file wins over the variable.
pub(super) fn chosen(
    flag: Option<&KeyArg>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<(ExternalKeys, Option<Name>), CliError> {
    let keys = match (flag, env(external::VARIABLE).map(Zeroizing::new)) {
        (Some(KeyArg::Content), _) => {
            return Err(CliError::usage(
                "--key and QB_KEY take the name or the path of a key, not its content.",
            )
            .remedy(format!("put the content into the variable {}", external::VARIABLE)));
        }
        (Some(KeyArg::File(path)), _) => ExternalKeys::read(path)?,
        (_, Some(text)) => ExternalKeys::parse(&text, external::VARIABLE)?,
        (_, None) => ExternalKeys::default(),
    };
    let name = match flag {
        Some(KeyArg::Name(name)) => Some(name.clone()),
        // Otherwise the site's key would sign in place of the one that was named.
        Some(KeyArg::File(path)) => Some(keys.signer().ok_or_else(|| {
            CliError::refused(format!("{} holds no key that signs orders.", path.display()))
                .remedy("put such a key file before the publisher key")
        })?),
        _ => keys.signer(),
    };
    Ok((keys, name))
}

impl Ctx {
    /// The key that was typed after `--key`. One from a variable is a default for one shell, and is not stored.
    pub fn typed_key(&self) -> Option<&Name> {
        let default = std::env::var("QB_KEY").ok().and_then(|text| text.parse::<KeyArg>().ok());
        self.globals
            .key
            .as_ref()
            .filter(|_| self.globals.key_arg.is_some() && self.globals.key_arg != default)
    }

    /// The name of the external publisher key; that of its copy, if the folder of keys has one.
    pub fn given_publisher(&self) -> Option<Name> {
        let name = self.external.publisher()?;
        self.stored_name(self.external.get(&name)?).or(Some(name))
    }

    /// The publisher key in the file that was typed after `--key`.
    pub fn typed_publisher(&self) -> Option<Name> {
        let is_file = matches!(self.globals.key_arg, Some(KeyArg::File(_)));
        self.typed_key().filter(|_| is_file).and_then(|_| self.given_publisher())
    }

    /// Copies the keys of a file that was typed after `--key` into the folder of keys, unless they are there. Returns a
    /// context that signs with the copy. It is for commands that write the key's name into the configuration.
    ///
    /// # Errors
    /// A copy cannot be written.
    pub fn with_imported_keys(&self) -> Result<Self, CliError> {
        let mut ctx = self.clone();
        let (Some(KeyArg::File(path)), Some(_)) = (&self.globals.key_arg, self.typed_key()) else {
            return Ok(ctx);
        };
        let stem = path.file_stem().and_then(|stem| stem.to_str()?.parse::<Name>().ok());
        let stem = stem.as_ref().map_or("imported", Name::as_str);
        for (_, file) in self.external.all() {
            match file.kind {
                Kind::Publisher => drop(self.import(file, stem, "-publisher")?),
                Kind::Admin | Kind::Recovery => ctx.globals.key = Some(self.import(file, stem, "")?),
            }
        }
        Ok(ctx)
    }

    fn stored_name(&self, file: &KeyFile) -> Option<Name> {
        let is_same = |other: &KeyFile| (other.public, other.kind) == (file.public, file.kind);
        let mut stored = keyfile::list(&self.paths.keys()).ok()?.into_iter();
        stored.find(|(_, other)| other.as_ref().is_ok_and(is_same)).map(|(name, _)| name)
    }

    fn import(&self, file: &KeyFile, stem: &str, ending: &str) -> Result<Name, CliError> {
        if let Some(name) = self.stored_name(file) {
            return Ok(name);
        }
        let (mut name, mut number) = (format!("{stem:.48}{ending}"), 1);
        while self.paths.key(&name).symlink_metadata().is_ok() {
            number += 1;
            name = format!("{stem:.48}-{number}{ending}");
        }
        let name: Name = name.parse()?;
        file.save(&self.paths.key(name.as_str()))?;
        self.out.hint(&format!("This computer stores the key as {name}."));
        Ok(name)
    }
}
