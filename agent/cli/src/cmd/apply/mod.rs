//! `qb apply`: makes sites as files describe them.
//!
//! | module | content |
//! |---|---|
//! | `file` `export` | the format; describes a site as it is |
//! | `input` `merge` | reads files and folders; joins their documents |
//! | `compare` | from a description and a site to the requests between them |
//! | `direct` `difference` `step` `carry_out` | without a template: the work of ordinary commands at each site |
//! | `settings` `signed_settings` `setting_steps` | grants, backups, alerts, healing and maintenance: read, exported, as commands |
//! | `origins` | file and line for errors |
//! | `groups` | groups of nodes |
//! | `registries` | the section of that name |
//! | `template` | with a template: one order for the sites of a fleet, and new sites |
//! | `grouping` | one plan for many sites |
//! | `review` | `--plan` and `--expect` |

mod addon_secrets;
mod applications;
mod carry_out;
mod compare;
mod difference;
mod direct;
pub(super) mod export;
mod file;
mod grouping;
mod groups;
mod input;
mod merge;
mod origins;
mod registries;
mod review;
mod rights;
mod setting_steps;
mod settings;
mod signed_settings;
mod step;
pub(super) mod template;

use std::path::PathBuf;

use crate::context::Ctx;
use crate::error::{CliError, Exit};

/// Runs the command. A wrong file ends with 1, since pipelines read 2 as a difference.
pub(super) async fn run(ctx: &Ctx, paths: &[PathBuf]) -> Result<Exit, CliError> {
    apply(ctx, paths)
        .await
        .map_err(|e| if e.exit == Exit::Usage { CliError { exit: Exit::Failed, ..e } } else { e })
}

async fn apply(ctx: &Ctx, paths: &[PathBuf]) -> Result<Exit, CliError> {
    let input = input::read(paths)?;
    if input.documents.iter().any(|(_, document)| document.template.is_some()) {
        return template::apply(ctx, input).await;
    }
    let has_table = input.tables.iter().any(|table| paths.contains(table) || input.documents.is_empty());
    if has_table || ctx.globals.selector().is_some() || ctx.globals.rollout != Default::default() {
        return Err(CliError::failed("Tables, --sites, --all-sites and rollouts need a template.")
            .remedy("add a YAML file with `template: NAME`"));
    }
    for table in &input.tables {
        ctx.out.hint(&format!("{} is ignored, because no file has `template: NAME`.", table.display()));
    }
    direct::apply(ctx, merge::by_site(input.documents)?).await
}
