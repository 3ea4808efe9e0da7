//! The macros that turn the declarations of orders into [`Action`](crate::action::Action) and its tables.

/// Declares the orders of one file. docs/development.md explains each key. Expressions see the order's fields by
/// reference.
macro_rules! orders {
    ($(
        $(#[doc = $doc:literal])+
        $name:literal => $variant:ident $body:tt
        rights: $rights:expr,
        $(disrupts: $disrupts:expr,)?
        example: $example:tt,
        sentence: $($template:literal)? $(|$names:pat_param| $sentence:expr)?,
        $(if_empty($empty:ident): $otherwise:literal,)?
        $(validate: $validate:expr,)?
        $(level: $level:expr,)?
        $(requires: |$facts:ident| $requires:expr,)?
        $(stores: $stores:expr,)?
        $(apply: |$site:pat_param, $intent:pat_param| $apply:expr,)?
        $(undo: $undo:expr,)?
        $(to_fields: $to_fields:expr, from_fields: |$values:ident| $from_fields:expr,)?
        $(while_held: $while_held:expr,)?
        $(weakens: $weakens:expr,)?
        $(trust: |$members:pat_param, $entry:pat_param| $trust:expr,)?
    )+) => {
        $(
            #[allow(non_upper_case_globals, unused_variables)]
            pub(super) const $variant: Order = Order {
                $(disrupts: |action| with_fields!(action, $variant $body, Vec::from_iter($disrupts)),)?
                $(template: Some($template),)?
                $(sentence: |action, $names| with_fields!(action, $variant $body, $sentence),)?
                $(if_empty: Some((stringify!($empty), $otherwise)),)?
                $(validate: |action| with_fields!(action, $variant $body, $validate),)?
                $(level: |action| with_fields!(action, $variant $body, $level),)?
                $(requires: |action, $facts| with_fields!(action, $variant $body, $requires),)?
                $(stores: |action| with_fields!(action, $variant $body, Some($stores)),)?
                $(undo: |action| with_fields!(action, $variant $body, Some($undo)),)?
                $(to_fields: |action| with_fields!(action, $variant $body, Some($to_fields)),)?
                $(from_fields: |action, $values| with_fields!(action, $variant $body, $from_fields),)?
                $(while_held: $while_held,)?
                $(weakens: $weakens,)?
                fields: |action| with_fields!(action, $variant $body, fields!(values $body)),
                ..Order::new($name, $rights)
            };
        )+

        pub(super) fn describe() -> Vec<Description> {
            vec![$($variant.describe(concat!($($doc),+), fields!(shape "" $body), serde_json::json!($example))),+]
        }

        /// Hands the variants of this file to `register!`, since a macro cannot expand to a part of an enum.
        macro_rules! variants {
            ($file:ident $files:tt $found:tt) => {
                register!($files $found $(
                    { $(#[doc = $doc])+ $file $name $variant $body; $body $(|$site, $intent| $apply)?;
                      $(|$members, $entry| $trust)? }
                )+);
            };
        }
        pub(super) use variants;
    };
}

/// Collects the variants of each listed file in turn, then defines the enum and what is derived from it.
macro_rules! register {
    ($($file:ident),+ $(,)?) => {
        $(#[allow(unused_imports, unreachable_pub)] pub use $file::*;)+
        register!([$($file)+] []);

        /// Every order with its fields and an example, for generated files and tests.
        pub fn descriptions() -> Vec<Description> {
            [$($file::describe()),+].into_iter().flatten().collect()
        }
    };
    ([$file:ident $($files:ident)*] [$($found:tt)*] $($new:tt)*) => {
        $file::variants!($file [$($files)*] [$($found)* $($new)*]);
    };
    ([] [$($found:tt)*] $($new:tt)*) => {
        register!($($found)* $($new)*);
    };
    ($({
        $(#[$doc:meta])+ $file:ident $name:literal $variant:ident
        $({ $($(#[$attribute:meta])* $field:ident: $type:ty $(= $bounds:expr)?,)+ })? $(($whole:ident: $payload:ty))?;
        $body:tt $(|$site:pat_param, $intent:pat_param| $apply:expr)?;
        $(|$members:pat_param, $entry:pat_param| $trust:expr)?
    })+) => {
        /// What an intent orders. It is only ever encoded as JSON, so the order of the variants does not matter.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub enum Action {$(
            $(#[$doc])+
            #[serde(rename = $name)]
            $variant $({ $($(#[$attribute])* $field: $type,)+ })? $(($payload))?,
        )+}

        pub(super) const CLASSES: &[ActionClass] = &[$($file::$variant.class),+];

        impl Action {
            /// Its declaration; for a wrapper, the wrapper's own.
            pub(crate) fn order(&self) -> &'static Order {
                match self {
                    $(Self::$variant { .. } => &$file::$variant,)+
                }
            }
        }

        /// Runs an order's `trust` or `apply`, if it has one. The states expand this, so their methods stay private.
        macro_rules! apply_order {
            (trust: $action:expr, $state:expr, $context:expr) => {
                match $action {
                    $($(#[allow(unused_variables)] fields!(pattern $variant $body) => {
                        let ($members, $entry) = ($state, $context);
                        Some($trust)
                    })?)+
                    _ => None,
                }
            };
            ($action:expr, $state:expr, $accepted:expr) => {
                match $action {
                    $($(#[allow(unused_variables)] fields!(pattern $variant $body) => {
                        let ($site, $intent) = ($state, $accepted);
                        Some($apply)
                    })?)+
                    _ => None,
                }
            };
        }
        pub(crate) use apply_order;
    };
}

/// Evaluates an expression with the fields of an action in scope.
macro_rules! with_fields {
    ($action:ident, $variant:ident $body:tt, $value:expr) => {
        match $action {
            fields!(pattern $variant $body) => $value,
            _ => unreachable!("`Action::order` returns the declaration of the action's own variant"),
        }
    };
}

/// Turns declared fields into a pattern that binds them, the list of the bound values, or their shape.
macro_rules! fields {
    (pattern $variant:ident ($whole:ident: $type:ty)) => { Action::$variant($whole) };
    (pattern $variant:ident { $($(#[$attribute:meta])* $field:ident: $type:ty $(= $bounds:expr)?,)+ }) => {
        Action::$variant { $($field),+ }
    };
    (values ($whole:ident: $type:ty)) => { $whole.fields() };
    (values { $($(#[$attribute:meta])* $field:ident: $type:ty $(= $bounds:expr)?,)+ }) => {
        vec![$((stringify!($field), $field as &dyn Field, fields!(bounds $($bounds)?))),+]
    };
    (shape $name:tt ($whole:ident: $type:ty)) => { <$type>::shape(UNBOUNDED) };
    (shape $name:tt {$(
        $(#[doc = $doc:literal])+ $(#[serde($serde:ident = $with:literal)])? $field:ident: $type:ty $(= $bounds:expr)?,
    )+}) => {
        Shape::Object($name, vec![$(Property {
            name: stringify!($field),
            doc: concat!($($doc),+),
            is_optional: stringify!($($serde)?).starts_with("skip"),
            shape: <$type>::shape(fields!(bounds $($bounds)?)),
        }),+])
    };
    (bounds) => { UNBOUNDED };
    (bounds $bounds:expr) => { $bounds };
}

/// Declares a struct or a plain enum that orders contain. Sets of such structs are sorted by their first field.
macro_rules! payload {
    ($(#[$outer:meta])* pub struct $name:ident $body:tt $($more:tt)*) => {
        payload!(@struct [$(#[$outer])*] $name $body $body);
        payload!($($more)*);
    };
    (@struct [$($outer:tt)*] $name:ident $body:tt {
        $($(#[$attribute:meta])* $field:ident: $type:ty $(= $bounds:expr)?,)+
    }) => {
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        $($outer)*
        pub struct $name { $($(#[$attribute])* pub $field: $type,)+ }

        impl Field for $name {
            fn shape(_: Bounds) -> Shape {
                let name = stringify!($name);
                fields!(shape name $body)
            }
            fn fields(&self) -> Fields<'_> {
                let Self { $($field),+ } = self;
                fields!(values $body)
            }
            fn precedes(&self, other: &Self) -> bool {
                [$(self.$field.precedes(&other.$field)),+][0]
            }
        }
    };
    ($(#[$outer:meta])* pub enum $name:ident { $($(#[$attribute:meta])* $variant:ident,)+ } $($more:tt)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        $(#[$outer])*
        pub enum $name { $($(#[$attribute])* $variant,)+ }

        impl Field for $name {
            fn shape(_: Bounds) -> Shape {
                Shape::Enum(stringify!($name), vec![$((json_text(&Self::$variant), None)),+])
            }
            fn text(&self, _: Names<'_>) -> String {
                json_text(self)
            }
        }
        payload!($($more)*);
    };
    () => {};
}
