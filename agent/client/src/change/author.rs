//! Who signs: the admin that the key of this computer belongs to, or the person who has logged in.

use qb_model::PublicKey;
use qb_model::action::Role;
use qb_model::fleet::bootstrap;
use qb_model::sso::Credential;
use qb_model::trust::TrustState;
use qb_portal::view::{AdminKeyView, AdminView};

use crate::context::session::Session;
use crate::error::Error;
use crate::sentence::short_key;
use crate::text::now;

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

impl Author {
    /// The administrator to whom a key belongs.
    pub fn of(trust: &TrustState, public: &PublicKey) -> Option<Self> {
        let (id, admin) = trust.admins().iter().find(|(_, admin)| admin.keys.contains_key(public))?;
        let keys = admin.keys.iter().map(|(key, entry)| AdminKeyView {
            key: *key,
            fingerprint: qb_model::words::fingerprint(&key.0),
            class: entry.class,
            expires: entry.expires,
        });
        let admin = AdminView {
            admin: id.clone(),
            name: admin.name.clone(),
            role: admin.role,
            generation: admin.generation,
            keys: keys.collect(),
        };
        let has_other_owners =
            trust.admins().iter().any(|(other, admin)| other != id && admin.role == Role::Owner);
        Some(Self { admin, key: short_key(public), has_other_owners })
    }

    /// The person whom a login stands for.
    ///
    /// # Errors
    /// The site does not accept the login, or gives the person no role.
    pub fn of_login(trust: &TrustState, credential: &Credential) -> Result<Self, Error> {
        let person = trust.sso_person(credential, now()).map_err(|why| Error::login(&why))?;
        let role = person.role.ok_or_else(|| {
            Error::refused("Your groups have no role at this site, so you cannot sign or propose changes.")
                .remedy("ask an owner; your grants in clusters work with qb kubectl")
        })?;
        let key = AdminKeyView {
            key: person.key,
            fingerprint: qb_model::words::fingerprint(&person.key.0),
            class: person.class,
            expires: Some(person.expires),
        };
        let generation = qb_model::Generation(0);
        let admin =
            AdminView { admin: person.admin, name: person.username, role, generation, keys: vec![key] };
        Ok(Self { admin, key: short_key(&person.key), has_other_owners: false })
    }
}

impl Session {
    /// The administrator to whom the signing key belongs.
    ///
    /// # Errors
    /// The key belongs to no administrator of the site.
    pub async fn author(&mut self) -> Result<Author, Error> {
        let public = self.key()?.public;
        let key = short_key(&public);
        let argument = self.key()?.argument();
        let site = self.verified().await?;
        if let Some(credential) = self.key()?.credential() {
            return Author::of_login(&site.trust, credential);
        }
        Author::of(&site.trust, &public).ok_or_else(|| {
            if !site.trust.admins().is_empty()
                && site.trust.admins().values().all(|admin| bootstrap::is_founder(&admin.name))
            {
                return Error::refused(format!(
                    "{} has not started: only the first machine of its row can start it, with join.token from its box.",
                    self.site.name
                ))
                .remedy("give that machine its host name and /etc/qb/join.token, then run there: systemctl restart qb-agent");
            }
            Error::refused(format!(
                "Your key {key} does not belong to any administrator of {}.",
                self.site.name
            ))
            .remedy(format!("an owner types: qb admin add-key ADMIN {argument}; for a new person: qb admin add ADMIN --role operator --public-key {argument}"))
        })
    }

    /// The founder to whom the signing key belongs, for a site that is not founded yet.
    ///
    /// # Errors
    /// The key belongs to no founder in the charter.
    pub fn founder(&mut self) -> Result<Author, Error> {
        let public = self.key()?.public;
        let key = short_key(&public);
        Author::of(&TrustState::from_charter(&self.ctx.charter(&self.site)?), &public).ok_or_else(|| {
            Error::refused(format!("Your key {key} does not belong to any founder of {}.", self.site.name))
                .remedy("choose a founder's key: --key NAME; qb key list shows your keys")
        })
    }

    /// The holder of this session's key as an owner, where no door can say who that is.
    ///
    /// # Errors
    /// The key cannot be opened.
    pub fn unlisted_owner(&mut self) -> Result<Author, Error> {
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
