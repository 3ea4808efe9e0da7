//! `qb key paper` and `qb key from-paper`: a recovery key as 24 words.

use qb_model::Name;
use qb_model::words::fingerprint;
use zeroize::Zeroizing;

use crate::context::Ctx;
use crate::error::CliError;
use crate::local::keyfile::{KeyFile, Kind};
use crate::local::paper;

use super::show::{show, view};

/// The longest input for 24 words with their numbers, in bytes.
const WORDS_MAX: u64 = 4_096;

/// Prints a recovery key as 24 words. Other keys are simply replaced when they are lost.
pub(super) fn paper(ctx: &Ctx, name: &Name) -> Result<(), CliError> {
    let file = KeyFile::load(&ctx.paths.key(name.as_str()))?;
    if file.kind != Kind::Recovery {
        let text = format!("Key {name} is of type {}: only recovery keys can be printed.", file.kind.word());
        return Err(CliError::refused(text).remedy("qb key new NAME --kind recovery"));
    }
    let seed = file.seed(|| ctx.passphrases.for_existing(name.as_str()))?;
    ctx.out.print(&paper::write(&seed)?)?;
    ctx.out.hint(&format!(
        "Whoever has these words can replace the site's owners. Write them down together with the fingerprint {}, check \
         them with `qb key from-paper`, then delete {}.",
        fingerprint(&file.public.0),
        ctx.paths.key(name.as_str()).display()
    ));
    Ok(())
}

pub(super) fn from_paper(ctx: &Ctx, name: &Name, plain: bool) -> Result<(), CliError> {
    let path = ctx.paths.key(name.as_str());
    if path.symlink_metadata().is_ok() {
        return Err(CliError::usage(format!("There is a key {name} already.")).remedy("qb key list"));
    }
    let seed = paper::read(&typed_words(ctx)?)?;
    let passphrase = ctx.passphrases.for_new(plain)?;
    let (file, _) = KeyFile::store(&path, Kind::Recovery, passphrase.as_ref().map(|p| p.as_str()), &seed)?;
    show(ctx, &view(ctx, name.clone(), &file))
}

/// Reads the words from the terminal until an empty line, or from stdin.
fn typed_words(ctx: &Ctx) -> Result<Zeroizing<String>, CliError> {
    let fail = |e: std::io::Error| CliError::failed(format!("Cannot read the words: {e}."));
    let mut words = Zeroizing::new(String::new());
    if !ctx.can_prompt() {
        return crate::local::files::read_stdin(WORDS_MAX).map(Zeroizing::new);
    }
    let term = console::Term::stderr();
    term.write_line("Type the 24 words, then press Enter on an empty line:").map_err(fail)?;
    loop {
        let line = Zeroizing::new(term.read_line().map_err(fail)?);
        if line.trim().is_empty() || words.len() as u64 > WORDS_MAX {
            return Ok(words);
        }
        words.push_str(&line);
        words.push(' ');
    }
}
