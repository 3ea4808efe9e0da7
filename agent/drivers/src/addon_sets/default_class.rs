//! A StorageClass of an add-on that is the default only while the cluster has no other. With two defaults, Kubernetes
//! takes the newer one, and before 1.26 it refuses claims that name no class.

use serde_json::Value;

use super::Rendered;

/// The annotation by which a set asks for this. Bundles without it keep their default.
const YIELDS: &str = "addons.qb.io/yields-default";
const DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";
/// Kubernetes still honours this one, too.
const BETA_DEFAULT: &str = "storageclass.beta.kubernetes.io/is-default-class";

fn has(class: &Value, annotation: &str) -> bool {
    class["metadata"]["annotations"][annotation] == "true"
}

fn yields(object: &Value) -> bool {
    object["kind"] == "StorageClass" && has(object, YIELDS)
}

impl Rendered {
    /// Whether [`Self::yield_default`] can change anything.
    pub fn has_yielding_class(&self) -> bool {
        self.first.iter().any(yields)
    }

    /// Makes such a class an ordinary one if another of the cluster's `classes` is the default.
    pub fn yield_default(&mut self, classes: &[Value]) {
        for own in self.first.iter_mut().filter(|object| yields(object)) {
            let mut others = classes.iter().filter(|one| one["metadata"]["name"] != own["metadata"]["name"]);
            if others.any(|one| has(one, DEFAULT) || has(one, BETA_DEFAULT)) {
                own["metadata"]["annotations"][DEFAULT] = "false".into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn class(name: &str, annotations: &[(&str, &str)]) -> Value {
        let annotations = Value::from_iter(annotations.iter().copied());
        json!({"kind": "StorageClass", "metadata": {"name": name, "annotations": annotations}})
    }

    #[test]
    fn a_marked_class_is_the_default_unless_another_is() {
        let marked = class("own", &[(DEFAULT, "true"), (YIELDS, "true")]);
        for (own, other, stays) in [
            (&marked, class("nfs", &[]), true),
            (&marked, class("nfs", &[(DEFAULT, "false")]), true),
            (&marked, class("nfs", &[(DEFAULT, "true")]), false),
            (&marked, class("nfs", &[(BETA_DEFAULT, "true")]), false),
            (&class("own", &[(DEFAULT, "true")]), class("nfs", &[(DEFAULT, "true")]), true),
        ] {
            let mut rendered = Rendered { first: vec![own.clone()], later: Vec::new() };
            rendered.yield_default(&[own.clone(), other.clone()]);
            assert_eq!(has(&rendered.first[0], DEFAULT), stays, "{own} beside {other}");
        }
    }
}
