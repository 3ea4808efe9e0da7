//! Why work is not done. Reports and errors of executors carry this as two texts, which are converted here.

use super::{ApplyResult, ImagesAhead, RemovalProgress, Upkeep};

/// Why work is not done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unfinished<'a> {
    /// It waits for this.
    Waiting(&'a str),
    /// Somebody has to act.
    Failed {
        /// What failed.
        cause: &'a str,
        /// What helps. Not empty.
        remedy: &'a str,
    },
}

impl<'a> Unfinished<'a> {
    /// Reads the form that all releases send.
    pub fn decode(text: &'a str, remedy: &'a str) -> Self {
        if remedy.is_empty() { Self::Waiting(text) } else { Self::Failed { cause: text, remedy } }
    }

    /// The text and the remedy to send.
    pub fn encode(self) -> (String, String) {
        match self {
            Self::Waiting(text) => (text.to_owned(), String::new()),
            Self::Failed { cause, remedy } => (cause.to_owned(), remedy.to_owned()),
        }
    }

    /// Whether somebody has to act.
    pub fn has_failed(self) -> bool {
        matches!(self, Self::Failed { .. })
    }
}

impl RemovalProgress {
    /// What the removal waits for, which is its current step unless it says more, or why it failed.
    pub fn unfinished(&self) -> Unfinished<'_> {
        match Unfinished::decode(&self.text, &self.remedy) {
            Unfinished::Waiting("") => Unfinished::Waiting(&self.title),
            other => other,
        }
    }

    /// Whether somebody has to act.
    pub fn has_failed(&self) -> bool {
        self.unfinished().has_failed()
    }
}

impl ApplyResult {
    /// Whether it is as it should be.
    pub fn is_applied(&self) -> bool {
        self.text.is_empty()
    }

    /// Why it is not applied; none if it is.
    pub fn unfinished(&self) -> Option<Unfinished<'_>> {
        (!self.is_applied()).then(|| Unfinished::decode(&self.text, &self.remedy))
    }

    /// Whether somebody has to act.
    pub fn has_failed(&self) -> bool {
        self.unfinished().is_some_and(Unfinished::has_failed)
    }
}

impl ImagesAhead {
    /// Why the last attempt ended without the images; none if it has imported them or gives no reason.
    pub fn unfinished(&self) -> Option<Unfinished<'_>> {
        let (text, remedy) = &self.trouble;
        (!text.is_empty()).then(|| Unfinished::decode(text, remedy))
    }
}

impl Upkeep {
    /// Why its last work did not succeed; none if it did.
    pub fn problem(&self) -> Option<&str> {
        Some(self.trouble.0.as_str()).filter(|text| !text.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::Unfinished;

    #[test]
    fn the_texts_are_those_of_released_agents() {
        let failed = Unfinished::Failed { cause: "a", remedy: "b" };
        for (state, remedy) in [(Unfinished::Waiting("a"), ""), (failed, "b")] {
            assert_eq!(state.encode(), ("a".to_owned(), remedy.to_owned()));
            assert_eq!(Unfinished::decode("a", remedy), state);
        }
    }
}
