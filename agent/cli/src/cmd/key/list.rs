//! `qb key list`.

use qb_model::Name;
use qb_model::words::fingerprint;

use crate::args::Format;
use crate::cmd::login::report;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::{keyfile, sso};
use crate::out::table::{Cell, Column, Table};

use super::show::view;

pub(super) fn list(ctx: &Ctx) -> Result<(), CliError> {
    let clock = ctx.out.clock();
    let heads = ["NAME", "KIND", "FINGERPRINT", "PASSPHRASE", "SITES", "CREATED"];
    let mut table = Table::new(heads.map(Column::new));
    let (mut names, mut documents, mut notes) = (Vec::new(), Vec::new(), Vec::new());
    for (name, file) in keyfile::list(&ctx.paths.keys())? {
        match file {
            Ok(file) => {
                let key = view(ctx, name, &file);
                let sites: Vec<&str> = key.sites.iter().map(Name::as_str).collect();
                let row: [Cell; 6] = [
                    key.name.as_str().into(),
                    key.kind.word().into(),
                    key.fingerprint.as_str().into(),
                    key.passphrase_word().into(),
                    sites.join(" ").into(),
                    clock.moment(key.made_ms).into(),
                ];
                table.row(row);
                names.push(key.name.to_string());
                documents.push(serde_json::to_value(key).map_err(CliError::json)?);
            }
            Err(error) => ctx.out.print_err(&error.lines().join("\n")),
        }
    }
    for (_, login) in sso::list(&ctx.paths) {
        match login {
            Ok(login) => {
                let (print, sites) = (fingerprint(&login.key.0), report::site_names(ctx, &login).join(" "));
                let cells = [sso::KEY_NAME, "login", &print, "no", &sites, &clock.moment(login.made_ms)];
                table.row(cells.map(Cell::from));
                notes.push(report::summary(&login.identity, &clock));
                names.push(sso::KEY_NAME.to_owned());
                documents.push(report::key_document(ctx, &login));
            }
            Err(error) => ctx.out.print_err(&error.lines().join("\n")),
        }
    }
    names.dedup();
    match ctx.out.format {
        Format::Json | Format::Yaml => ctx.out.document(&documents),
        Format::Name => ctx.out.print(&names.iter().map(|name| format!("{name}\n")).collect::<String>()),
        _ if documents.is_empty() => {
            ctx.out.hint("There is no key on this computer.  Next: qb site create NAME, or qb key new NAME");
            Ok(())
        }
        _ => {
            ctx.out.print(&ctx.out.render(&table))?;
            notes.iter().for_each(|note| ctx.out.hint(note));
            Ok(())
        }
    }
}
