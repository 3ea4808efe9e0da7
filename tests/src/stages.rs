//! Chooses some stages of a long test by a variable.

use anyhow::{Result, ensure};

use crate::skipped;

/// Variable that names stages, with commas between them.
const STAGES: &str = "QB_STAGES";

/// The stages that `QB_STAGES` names, in their own order; all of them if it is not set.
///
/// # Errors
/// It names a stage that there is not: a test that ran none would pass.
pub fn chosen<'a, T>(stages: &'a [(&'a str, T)]) -> Result<Vec<&'a (&'a str, T)>> {
    let Ok(names) = std::env::var(STAGES) else { return Ok(stages.iter().collect()) };
    let chosen = named(stages, &names)?;
    if chosen.len() < stages.len() {
        skipped(&format!("{STAGES} leaves out all stages but {names}"));
    }
    Ok(chosen)
}

fn named<'a, T>(stages: &'a [(&'a str, T)], names: &str) -> Result<Vec<&'a (&'a str, T)>> {
    let known: Vec<&str> = stages.iter().map(|(name, _)| *name).collect();
    for name in names.split(',') {
        ensure!(known.contains(&name), "{STAGES} names {name:?}: choose from {}", known.join(", "));
    }
    Ok(stages.iter().filter(|(name, _)| names.split(',').any(|one| one == *name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stages_that_exist_can_be_chosen() {
        let stages = [("power", 1), ("drain", 2), ("healing", 3)];
        assert_eq!(named(&stages, "healing,power").ok(), Some(vec![&stages[0], &stages[2]]));
        for names in ["", "powr", "power,", "power,heal"] {
            assert!(named(&stages, names).is_err(), "{names}");
        }
    }
}
