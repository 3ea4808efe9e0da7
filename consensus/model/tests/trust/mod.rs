//! Formats, signatures, judgement, trust and audit.

mod chain;
mod documents;
mod downloads;
mod fleet;
mod forge;
mod fuzz;
mod golden;
mod grants;
mod judging;
mod owners;
mod passkeys;
mod portal;
mod roles;
mod shell;
mod signatures;
mod strict;
