//! A layer of the configuration: the settings of one file or of the command line, all of which are optional.
//!
//! `settings!` generates the layer from the table in `settings/table.rs`, together with the code that reads files and
//! flags, and the rows of the documentation.

use std::collections::BTreeMap;

pub use super::settings::table::{Partial, Values};

/// A field of a layer.
pub trait Field: Default {
    /// The type of the setting's value.
    type Value;

    /// Whether [`Field::then`] keeps the earlier value.
    const EXTENDS: bool = true;

    fn is_set(&self) -> bool;

    /// Merges the field of a later layer into this one: single values are replaced, lists and maps are extended.
    #[must_use]
    fn then(self, later: Self) -> Self;

    /// The value, or the default if the setting is not set.
    fn value_or(&self, default: Self::Value) -> Self::Value;
}

impl<T: Clone> Field for Option<T> {
    type Value = T;

    const EXTENDS: bool = false;

    fn is_set(&self) -> bool {
        self.is_some()
    }

    fn then(self, later: Self) -> Self {
        later.or(self)
    }

    fn value_or(&self, default: T) -> T {
        self.clone().unwrap_or(default)
    }
}

impl<T: Clone> Field for Vec<T> {
    type Value = Self;

    fn is_set(&self) -> bool {
        !self.is_empty()
    }

    fn then(mut self, later: Self) -> Self {
        self.extend(later);
        self
    }

    fn value_or(&self, default: Self) -> Self {
        if self.is_empty() { default } else { self.clone() }
    }
}

impl<K: Clone + Ord, V: Clone> Field for BTreeMap<K, V> {
    type Value = Self;

    fn is_set(&self) -> bool {
        !self.is_empty()
    }

    fn then(mut self, later: Self) -> Self {
        self.extend(later);
        self
    }

    fn value_or(&self, default: Self) -> Self {
        if self.is_empty() { default } else { self.clone() }
    }
}

/// Expands to the code after the default. In the macro below, it selects the rows that have a default.
macro_rules! if_default {
    ($default:expr, $($code:tt)*) => { $($code)* };
}

/// Generates [`Partial`] and [`Values`] from sections of rows. The table describes the form of a row.
macro_rules! settings {
    (
        $(section $section:ident { $(
            $(#[doc = $meaning:literal])+
            $name:ident: $type:ty $(= $default:expr)?, $keys:literal $($flag:literal)?, $kind:expr,
            $reload:ident $(, $documented:expr)?;
        )* })*
        others { $($other:ident: $other_type:ty,)* }
    ) => {
        /// The settings of one source. Addresses are strings that `resolve` validates.
        #[derive(Clone, Debug, Default)]
        pub struct Partial {
            $($($(#[doc = $meaning])+ pub $name: $type,)*)*
            $(pub $other: $other_type,)*
        }

        impl Partial {
            /// The keys of each setting of the table, separated by spaces.
            pub const KEYS: &[&str] = &[$($($keys,)*)*];

            /// Merges a later layer into this one.
            pub fn then(self, later: Self) -> Self {
                Self {
                    $($($name: self.$name.then(later.$name),)*)*
                    $($other: self.$other.then(later.$other),)*
                }
            }

            /// The settings of the table that this layer has.
            pub fn given(&self) -> Vec<SettingInfo> {
                let mut given = Vec::new();
                $($(if self.$name.is_set() {
                    given.push(SettingInfo { keys: $keys, flag: concat!($($flag)?), extends: <$type>::EXTENDS });
                })*)*
                given
            }

            /// The values of the settings that are used as written.
            pub fn values(&self) -> Values {
                Values { $($($($name: self.$name.value_or($default),)?)*)* }
            }

            /// Reads the settings of the table from a file.
            pub fn read_file(&mut self, file: &mut Stanzas<'_>) -> Result<(), DefinitionError> {
                $($(self.$name = file.read($keys, &$kind)?;)*)*
                Ok(())
            }

            /// Reads the settings of the table from flags.
            pub fn read_flags(&mut self, flags: &AgentFlags) -> Result<(), ConfigError> {
                $($($(self.$name = FromFlag::from_flag($flag, &flags.$name)?;)?)*)*
                Ok(())
            }
        }

        /// The values of the settings that are used as written: those with `= default` in their row.
        #[derive(Clone, Debug, PartialEq)]
        pub struct Values {
            $($($(
                #[doc = concat!("`", $keys, "`; default: `", stringify!($default), "`")]
                pub $name: <$type as Field>::Value,
            )?)*)*
        }

        impl Values {
            /// The keys of the changed settings that only take effect at startup.
            pub fn needs_restart(&self, new: &Self) -> Vec<&'static str> {
                let mut keys = Vec::new();
                $($($(if_default!($default, if !$reload && self.$name != new.$name { keys.push($keys) });)?)*)*
                keys
            }
        }

        $(
            #[cfg(test)]
            pub const $section: &[Row] = &[$(Row {
                keys: $keys,
                flag: concat!($($flag)?),
                kind: ValueKind::<$type>::into_format($kind),
                documented_default: [
                    $($documented,)?
                    $(of(|_| <<$type as Field>::Value as ToMarkdown>::to_markdown(&$default)),)?
                    NOTHING
                ][0],
                reload: $reload,
                meaning: concat!($($meaning),+),
            }),*];
        )*
    };
}
pub(super) use {if_default, settings};
