//! Who signs: the admin that the key of this computer belongs to.

use qb_model::Generation;
use qb_model::action::{NewKey, Role};
use qb_portal::view::{AdminKeyView, AdminView};

use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::sentence::short_key;

/// The administrator who signs.
#[derive(Debug, Clone)]
pub struct Author {
    /// The administrator.
    pub admin: AdminView,
    /// The short fingerprint of their key.
    pub key: String,
    /// Whether the site has an owner beside them, who may have to sign too.
    pub has_other_owners: bool,
}

impl Session<'_> {
    /// The administrator to whom the signing key belongs.
    ///
    /// # Errors
    /// The key belongs to no administrator of the site.
    pub async fn author(&mut self) -> Result<Author, CliError> {
        let public = self.key()?.public;
        let mine = |a: &AdminView| a.keys.iter().any(|k| k.key == public);
        let key = short_key(&public);
        // Before the site is founded, only the charter names administrators.
        let admins = match self.api.admins().await {
            Ok(admins) if !admins.is_empty() => admins,
            Ok(_) => self.charter_owners()?,
            Err(error) if error.exit == Exit::Refused => return Err(error),
            Err(error) => self.charter_owners().map_err(|_| error)?,
        };
        let has_other_owners = admins.iter().any(|admin| admin.role == Role::Owner && !mine(admin));
        let admin = admins.into_iter().find(mine).ok_or_else(|| {
            CliError::refused(format!(
                "Your key {key} does not belong to any administrator of {}.",
                self.site.name
            ))
            .remedy(format!("an owner types: qb admin add-key ADMIN {public}; for a new person: qb admin add ADMIN --role operator --public-key {public}"))
        })?;
        Ok(Author { admin, key, has_other_owners })
    }

    /// The founder to whom the signing key belongs, for a site that is not founded yet.
    ///
    /// # Errors
    /// The key belongs to no founder in the charter.
    pub fn founder(&mut self) -> Result<Author, CliError> {
        let public = self.key()?.public;
        let key = short_key(&public);
        let mine = |a: &AdminView| a.keys.iter().any(|k| k.key == public);
        let admin = self.charter_owners()?.into_iter().find(mine).ok_or_else(|| {
            CliError::refused(format!("Your key {key} does not belong to any founder of {}.", self.site.name))
                .remedy("choose a founder's key: --key NAME; qb key list shows your keys")
        })?;
        Ok(Author { admin, key, has_other_owners: false })
    }

    fn charter_owners(&self) -> Result<Vec<AdminView>, CliError> {
        let charter = self.ctx.charter(&self.site)?;
        let key = |k: &NewKey| AdminKeyView {
            key: k.key,
            fingerprint: qb_model::words::fingerprint(&k.key.0),
            class: k.class,
            expires: k.expires_ms,
        };
        let admin = |f: &qb_model::charter::Founder| AdminView {
            admin: f.admin.clone(),
            name: f.name.clone(),
            role: Role::Owner,
            generation: Generation(0),
            keys: f.keys.iter().map(key).collect(),
        };
        Ok(charter.body().founders.iter().map(admin).collect())
    }
}

impl Session<'_> {
    /// The holder of this session's key as an owner, where no door can say who that is.
    ///
    /// # Errors
    /// The key cannot be opened.
    pub fn unlisted_owner(&mut self) -> Result<Author, CliError> {
        let admin = AdminView {
            admin: "owner".parse()?,
            name: "an owner".to_owned(),
            role: qb_model::action::Role::Owner,
            generation: qb_model::Generation(0),
            keys: Vec::new(),
        };
        Ok(Author { admin, key: short_key(&self.key()?.public), has_other_owners: false })
    }
}
