//! Jobs: the work that the executor hands to a helper, a root process outside its own sandbox.
//!
//! ```text
//!   qb-exec serve (no capability, strict sandbox)        qb-exec host FILE (a transient unit, root)
//!     compiles a verified order
//!     host/order.json, 0600  ------ systemd ------------>  check > apply > check of one action
//!     shows the status line  <-------------------------    host/order.told
//!     reads the result       <-------------------------    host/order.result
//! ```
//!
//! | file | what |
//! |---|---|
//! | `order.rs` | the files that executor and helper exchange: the job, its result, time limits |
//! | `runner.rs` | the executor's side: starts a helper, waits for it, reads the result |
//!
//! The helper's side is `helper/`.

pub(crate) mod order;
pub(crate) mod runner;
