//! Sessions, and what a relay knows of a company.

use std::net::IpAddr;
use std::str::FromStr;

use qb_model::{Name, PublicKey, SiteId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionView {
    /// Version of this document: 1.
    pub v: u8,
    /// Identifies the session. It is not secret, and the token cannot be derived from it.
    pub id: String,
    /// The key that logged in.
    #[schema(value_type = String)]
    pub key: PublicKey,
    /// Where the login came from.
    #[schema(value_type = Option<String>, required)]
    pub address: Option<IpAddr>,
    /// When it began.
    pub opened_ms: u64,
    /// When it was last used, to the minute.
    pub used_ms: u64,
    /// Whether it is the session of this request.
    pub current: bool,
}

/// What a key may do in an org. Neither role gives access to a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum OrgRole {
    /// Registers sites.
    Member,
    /// Also invites and removes keys, and removes sites that are gone.
    Owner,
}

impl OrgRole {
    /// As in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Owner => "owner",
        }
    }
}

impl FromStr for OrgRole {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found =
            [Self::Member, Self::Owner].into_iter().find(|role| role.word().eq_ignore_ascii_case(text));
        found.ok_or("give member or owner")
    }
}

/// A company at a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrgView {
    /// Version of this document: 1.
    pub v: u8,
    /// Its name.
    #[schema(value_type = String)]
    pub name: Name,
    /// The role of this session's key.
    pub role: OrgRole,
    /// Its keys.
    pub members: Vec<OrgMemberView>,
    /// Its sites. A member gets only those that it is an administrator of.
    pub sites: Vec<OrgSiteView>,
    /// How many sites it may have.
    pub sites_quota: u64,
}

/// A key of an org.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrgMemberView {
    /// The public key.
    #[schema(value_type = String)]
    pub key: PublicKey,
    /// Its role.
    pub role: OrgRole,
}

/// A site of an org.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrgSiteView {
    /// Its id.
    #[schema(value_type = String)]
    pub id: SiteId,
    /// Its name.
    #[schema(value_type = String)]
    pub name: Name,
    /// Whether one of its nodes has a link to the relay.
    pub connected: bool,
}

/// The role that a key gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleRequest {
    /// The role.
    pub role: OrgRole,
}

/// Has a relay register the sites that a key owns when they connect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteClaim {
    /// The org that they belong to.
    #[schema(value_type = String)]
    pub org: Name,
    /// The id of their fleet, which the relay must lack; null for sites that are in no fleet.
    #[schema(value_type = Option<String>)]
    pub fleet: Option<qb_model::Digest>,
    /// The envelope of a login of the last 15 minutes, as JSON text, by a key of the org. Its nonce is the SHA-256 of the text
    /// `qb-claim ORG FLEET`, with the fleet's id in full, or `none`.
    pub proof: String,
}

/// A new invitation. It is shown only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InvitationView {
    /// Version of this document: 1.
    pub v: u8,
    /// Lets one key join with `qb relay org join`. The token follows the `#`.
    pub link: String,
    /// When it expires.
    pub expires_ms: u64,
}

/// A new token for the metrics of an org. It is shown only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MetricsTokenView {
    /// Version of this document: 1.
    pub v: u8,
    /// The address that Prometheus scrapes.
    pub url: String,
    /// The bearer token.
    pub token: String,
}

/// Accepts an invitation.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// The invitation's token.
    pub token: String,
    /// The public key of a site's owner.
    pub key: String,
}

/// A key has joined an org.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinedView {
    /// Version of this document: 1.
    pub v: u8,
    /// The org.
    #[schema(value_type = String)]
    pub org: Name,
    /// The key.
    #[schema(value_type = String)]
    pub key: PublicKey,
}

/// Proves who owns a site, and that an owner wants it in an org.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Registration {
    /// Version of this document: 1.
    pub v: u8,
    /// The charter's envelope, as JSON text.
    pub charter: String,
    /// The trust log, oldest entry first.
    #[schema(value_type = Vec<Object>)]
    pub trust: Vec<qb_model::trust::TrustEntry>,
    /// The envelope of the intent `relay.register`, as JSON text.
    pub intent: String,
}

/// A site is registered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegisteredView {
    /// Version of this document: 1.
    pub v: u8,
    /// The site.
    #[schema(value_type = String)]
    pub site: SiteId,
    /// The org.
    #[schema(value_type = String)]
    pub org: Name,
}
