//! Knocking: how a machine that is not a member asks to be admitted.
//!
//! 1. The listener, any member, sends a [`crate::messages::Challenge`].
//! 2. The machine answers with a signed `knock.v1` statement.
//! 3. The listener sends a [`crate::messages::KnockAnswer`]. While nobody has decided, it waits some seconds
//!    before it answers, so that an authorization reaches the machine at once.
//! 4. A member that does not know the listener or a voter asks for a proof of the voters ([`crate::messages::KnockQuestion`]).
//!
//! | file | content |
//! |---|---|
//! | `client` | the machine that knocks |
//! | `member` | a member that knocks, to find its site again or to learn that it was revoked |
//! | `server` | the member that answers |
//! | `table` | the machines that knock here, limited in number |
//! | `token` | join tokens, on both sides |

pub mod client;
pub mod member;
pub mod server;
pub mod table;
pub mod token;
