//! The stanzas of a configuration file. Each is opened when its first setting is read.

use lictor_registry::fields::{DefinitionError, Fields, fold};

use super::{
    keys,
    layer::{Field, Partial},
    settings::kinds::ValueKind,
};

/// The settings of a file that have not been read yet.
pub struct Stanzas<'a> {
    top: Fields<'a>,
    /// The opened stanzas by path, such as `dns_config.soa`; `None`: not in the file.
    opened: Vec<(&'static str, Option<Fields<'a>>)>,
}

impl<'a> Stanzas<'a> {
    /// Creates the stanzas of a file from its top level.
    pub fn new(top: Fields<'a>) -> Self {
        Self { top, opened: Vec::new() }
    }

    /// The settings at the top level.
    pub fn top(&mut self) -> &mut Fields<'a> {
        &mut self.top
    }

    /// Reads a setting. If several of its `keys` are set, the first one has precedence.
    ///
    /// # Errors
    /// The value has another type.
    pub fn read<T: Field>(&mut self, keys: &'static str, kind: &ValueKind<T>) -> Result<T, DefinitionError> {
        let mut value = T::default();
        for path in keys.split_whitespace().rev() {
            let (stanza, key) = path.rsplit_once('.').unwrap_or(("", path));
            if let Some(fields) = self.get(stanza)? {
                value = value.then((kind.read)(fields, &fold(key))?);
            }
        }
        Ok(value)
    }

    /// The settings in a stanza; `None` if the file does not have it. The path of the top level is empty.
    ///
    /// # Errors
    /// The value is not a stanza.
    pub fn get(&mut self, path: &'static str) -> Result<Option<&mut Fields<'a>>, DefinitionError> {
        if path.is_empty() {
            return Ok(Some(&mut self.top));
        }
        let opened = self.opened.iter().position(|(other, _)| *other == path);
        let place = match opened {
            Some(place) => place,
            None => {
                let (parent, name) = path.rsplit_once('.').unwrap_or(("", path));
                let fields = match self.get(parent)? {
                    Some(parent) => parent.fields(&fold(name))?,
                    None => None,
                };
                self.opened.push((path, fields));
                self.opened.len() - 1
            }
        };
        Ok(self.opened[place].1.as_mut())
    }

    /// Records the ignored keys that are set, and checks that no other key is left.
    ///
    /// # Errors
    /// Names an unknown key.
    pub fn finish(mut self, partial: &mut Partial) -> Result<(), DefinitionError> {
        for (path, fields) in self.opened {
            let Some(mut fields) = fields else { continue };
            keys::ignore_within(path, &mut fields, partial);
            fields.finish().map_err(|error| error.within(path.replace('.', ": ")))?;
        }
        keys::ignore(&mut self.top, partial);
        self.top.finish()
    }
}
