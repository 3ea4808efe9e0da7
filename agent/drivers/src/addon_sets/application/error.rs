//! Why objects cannot be an application, and what to do about it.

use crate::addons::Object;

/// Why objects cannot be an application. No variant quotes a value, since that may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ContentsError {
    /// A value is not an object with a name.
    #[error("an object has no {0}")]
    Nameless(&'static str),
    /// Two objects have the same kind, namespace and name, and differ.
    #[error("{0} is defined twice, with different contents")]
    Twice(Object),
    /// A list of an object has two entries with this key, which cannot be made one.
    #[error("{0} has the {1} twice, in entries that cannot be merged")]
    Repeated(Object, String),
    /// An object has a Secret with data inside, where it cannot be sealed.
    #[error("{0} contains a Secret, which would be stored unencrypted")]
    EmbeddedSecret(Object),
    /// One object is larger than [`super::OBJECT_BYTES`].
    #[error("{0} is larger than the 3 MiB that Kubernetes accepts")]
    ObjectTooLarge(Object),
    /// All objects together exceed the limit that the text names.
    #[error("the application has more than {0}")]
    TooLarge(&'static str),
    /// Nothing is left to apply.
    #[error("there is no object to apply")]
    Empty,
}

impl ContentsError {
    /// What to do about it.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Nameless(_) => "give every object apiVersion, kind and metadata.name",
            Self::Twice(_) => "remove or rename one of the two",
            Self::Repeated(..) => "leave one of the two out, in the manifest or by the chart's values",
            Self::EmbeddedSecret(_) => "make the Secret an object of its own, and refer to it",
            Self::ObjectTooLarge(_) => "move its data into an image or a volume",
            Self::TooLarge(_) => "split it into several add-ons",
            Self::Empty => "check the files and the chart's values",
        }
    }
}
