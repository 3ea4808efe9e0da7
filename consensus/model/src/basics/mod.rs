//! What everything else is made of: identifiers, limits, encodings.
//!
//! | file | what |
//! |---|---|
//! | `driver` | what each driver can do |
//! | `ids` | identifiers, host names, versions, times, as checked types |
//! | `json` | reads JSON with little machine code, for WebAssembly |
//! | `limits` | limits of the signed formats and the replicated state |
//! | `shared` | containers whose copies share what did not change |
//! | `text_file` | decodes files as editors and Windows save them, up to a limit |
//! | `units` | reads times, sizes, rates and switches |
//! | `wire` | the binary encoding of messages, which lets each release add fields |
//! | `words` | six words or a short fingerprint of a key, for people to compare; helpers for messages |

pub mod driver;
pub mod ids;
pub mod json;
pub mod limits;
pub mod shared;
pub mod text_file;
pub mod units;
pub mod wire;
pub mod words;
