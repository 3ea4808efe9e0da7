//! `qb-relay`: the thin relay on the internet, and the commands of its operator.

mod cli;

use std::process::ExitCode;

use clap::Parser as _;

/// The C library's allocator takes an eighth of the relay's time for an intent, since its threads free each other's memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match cli::run(cli::Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            qb_service::print_error(&format!("qb-relay: {error:#}"));
            ExitCode::FAILURE
        }
    }
}
