//! Proofs of the state for readers who trust the charter only.
//!
//! | file | what |
//! |---|---|
//! | `attest` | what voters sign of the state, its verification, and what a reader remembers |
//! | `backup` | a whole state with its proof |
//! | `verified` | what a signer knows of a site from signatures alone |

pub mod attest;
pub mod backup;
pub mod verified;
