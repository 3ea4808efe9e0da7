//! Shows what a rendered application changes. Of Secrets it shows only names.

use qb_drivers::addons::secrets;
use serde_json::{Value, json};

use super::difference::Difference;
use super::input::Input;
use super::render::Rendered;
use crate::args::PlanMode;
use crate::context::Ctx;
use crate::error::CliError;
use crate::text::{clean, plural};

/// The version that is signed now.
#[derive(Default)]
pub(super) struct Earlier {
    pub objects: Vec<Value>,
    /// The names of its Secrets.
    pub secrets: Vec<String>,
}

fn details(input: &Input, rendered: &Rendered) -> Vec<String> {
    let Rendered { images, generated, .. } = rendered;
    let mut lines =
        Vec::from_iter(generated.kept.iter().map(|name| format!("  = {name} keeps its generated value")));
    lines.extend(generated.new.iter().map(|name| format!("  + {name} gets a newly generated value")));
    let needs_flag = |image: &str| {
        let artifacts = Vec::from_iter(qb_fetch::Artifact::image(image, None, "amd64"));
        !input.mirror.allow_unverified_images && !qb_release::unverifiable(&artifacts).is_empty()
    };
    lines.extend(images.carried.values().map(|image| match needs_flag(image) {
        true => format!("  image {image} needs a digest or --allow-unverified-images"),
        false => format!("  image {image}"),
    }));
    lines.extend(rendered.contents.notes.iter().map(|note| format!("  ! {note}")));
    let hooks = rendered.contents.hooks_not_run.iter();
    lines.extend(hooks.map(|hook| format!("  ! {hook}: hooks for a removal or a rollback are not run")));
    lines.extend(images.skipped.iter().map(|image| format!("  image {image} is left out: nodes pull it")));
    lines.extend(
        images
            .mentioned
            .iter()
            .map(|image| format!("  ! {image} looks like an image; to carry it, add --image {image}")),
    );
    lines
}

fn secret_lines(old: &[String], new: &[String]) -> Vec<String> {
    let set = new.iter().map(|name| match old.contains(name) {
        true => format!("  ~ Secret {name} (sealed; its values are not compared)"),
        false => format!("  + Secret {name} (sealed)"),
    });
    set.chain(old.iter().filter(|name| !new.contains(name)).map(|name| format!("  - Secret {name}")))
        .collect()
}

/// The difference as text.
pub(super) fn lines(
    input: &Input,
    rendered: &Rendered,
    earlier: &Earlier,
    with_secrets: bool,
) -> Vec<String> {
    let (contents, difference) =
        (&rendered.contents, Difference::of(&earlier.objects, &rendered.contents.objects));
    let secrets = Vec::from_iter(contents.secrets.iter().map(secrets::name));
    let unchanged = match difference.unchanged {
        0 => String::new(),
        count => format!(" ({count} unchanged)"),
    };
    let mut lines = vec![format!(
        "{} has {}{unchanged}, {} and {}:",
        input.title(),
        plural(contents.objects.len(), "object"),
        plural(secrets.len(), "Secret"),
        plural(rendered.images.carried.len(), "image")
    )];
    lines.extend(difference.lines());
    let rest = secret_lines(&earlier.secrets, &secrets)
        .into_iter()
        .filter(|_| with_secrets)
        .chain(details(input, rendered));
    lines.extend(rest.map(|line| clean(&line)));
    lines
}

/// Prints the difference: with `is_plan` as the command's result, else on stderr before the user is asked.
///
/// # Errors
/// It cannot be written.
pub(super) fn show(
    ctx: &Ctx,
    input: &Input,
    rendered: &Rendered,
    earlier: &Earlier,
    is_plan: bool,
) -> Result<(), CliError> {
    let (out, contents) = (&ctx.out, &rendered.contents);
    if is_plan && out.documents() {
        let difference = Difference::of(&earlier.objects, &contents.objects);
        let secrets = Vec::from_iter(contents.secrets.iter().map(secrets::name));
        let Rendered { images, generated, version, .. } = rendered;
        return out.document(&json!({
            "v": 1, "addon": input.addon, "version": version, "values": input.describe(&rendered.fingerprint),
            "images": Vec::from_iter(images.carried.values()), "skipped_images": images.skipped,
            "mentioned_images": images.mentioned,
            "objects": contents.objects, "secrets": secrets, "difference": difference,
            "changes": lines(input, rendered, earlier, true),
            "hooks_not_run": contents.hooks_not_run, "generated": {"kept": generated.kept, "new": generated.new},
        }));
    }
    // Otherwise the order's own difference names the Secrets.
    let lines = lines(input, rendered, earlier, is_plan);
    if !is_plan {
        let asks = ctx.can_prompt() && !ctx.globals.yes;
        lines.iter().for_each(|line| if asks { out.print_err(line) } else { out.hint(line) });
        return Ok(());
    }
    if ctx.globals.plan != Some(PlanMode::Full) {
        return out.print(&lines.join("\n"));
    }
    lines.iter().for_each(|line| out.hint(line));
    contents.objects.iter().try_for_each(|object| out.print(&format!("---\n{}", crate::out::yaml(object)?)))
}
