//! What everything else is made of: identifiers, limits, encodings.
//!
//! | file | what |
//! |---|---|
//! | `ids` | identifiers, host names, versions, times, as checked types |
//! | `limits` | every bound of what is stored and received, with its reason |
//! | `shared` | containers whose copies share what did not change |
//! | `wire` | the binary encoding of messages, which lets each release add fields |
//! | `words` | six words or a short fingerprint of a key, for people to compare |

pub mod ids;
pub mod limits;
pub mod shared;
pub mod wire;
pub mod words;
