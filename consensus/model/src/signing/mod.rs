//! Signatures over exact bytes (DSSE), the keys that make them, and the strict JSON that is signed.
//!
//! | file | what |
//! |---|---|
//! | `dsse` | what is hashed and signed, and the only place that verifies an ed25519 signature |
//! | `key` | the kinds of keys, their ids and their signatures |
//! | `curve` | which bytes are an acceptable ed25519 key |
//! | `passkey` | WebAuthn assertions as signatures |
//! | `envelope` | a payload with its signatures, as JSON |
//! | `strict` | JSON without duplicate members, floats or unbounded depth |

mod curve;
pub mod dsse;
pub mod envelope;
pub mod key;
pub mod passkey;
pub mod strict;
