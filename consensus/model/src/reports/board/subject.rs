//! What a trouble is about. Reports carry this as a text, which is converted here.

use super::{API_SERVER, Trouble};

/// What a trouble is about. It is displayed as [`Trouble::about`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Subject<'a> {
    /// The API server.
    #[display("{}", API_SERVER)]
    ApiServer,
    /// The node of this name.
    #[display("node {_0}")]
    Node(&'a str),
    /// A pod, by namespace and name.
    #[display("pod {_0}/{_1}")]
    Pod(&'a str, &'a str),
    /// A lease, by namespace and name.
    #[display("lease {_0}/{_1}")]
    Lease(&'a str, &'a str),
    /// Anything else, as it was reported.
    #[display("{_0}")]
    Other(&'a str),
}

impl Trouble {
    /// What it is about.
    pub fn subject(&self) -> Subject<'_> {
        let (kind, name) = self.about.split_once(' ').unwrap_or_default();
        match (kind, name.split_once('/')) {
            ("node", _) => Subject::Node(name),
            ("pod", Some((namespace, name))) => Subject::Pod(namespace, name),
            ("lease", Some((namespace, name))) => Subject::Lease(namespace, name),
            _ if self.about == API_SERVER => Subject::ApiServer,
            _ => Subject::Other(&self.about),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Subject, Trouble};

    #[test]
    fn the_texts_are_those_of_released_agents() {
        for (subject, text) in [
            (Subject::ApiServer, "API server"),
            (Subject::Node("h1"), "node h1"),
            (Subject::Pod("a", "b"), "pod a/b"),
            (Subject::Lease("a", "b"), "lease a/b"),
            (Subject::Other("pvc a/b"), "pvc a/b"),
        ] {
            assert_eq!(subject.to_string(), text);
            assert_eq!(Trouble::of_core(text, "").subject(), subject);
        }
    }
}
