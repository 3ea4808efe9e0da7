//! What hosts with a shared kernel hide, on virtual machines. As root, through `just test-vm`.
//!
//! The control plane runs on an ordinary host, since it is too slow under emulation.

mod life;
mod machine;
mod worker;
