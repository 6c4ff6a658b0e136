//! A file of definitions as its sections, their items, and the places of these.
//!
//! Only one item at a time is decoded, so memory is bounded by the size of the file and not by what it nests.

use crate::fields::Fields;
use mq_broker::api::{Error, invalid};
use mq_state_files::Place;
use serde::de::{self, Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt;

/// The longest item, in bytes.
const ITEM_BYTES_MAX: usize = 1 << 20;

/// The top level of a file.
pub(super) struct File<'text> {
    text: &'text str,
    /// Where each line ends.
    line_ends: Vec<u32>,
    members: BTreeMap<String, &'text RawValue>,
}

/// One element of a section, not decoded yet.
pub(super) struct Item<'text> {
    pub(super) place: Place,
    json: &'text RawValue,
}

impl<'text> File<'text> {
    /// # Errors
    /// The text is no JSON object. The error has the line and the column.
    pub(super) fn parse(text: &'text str) -> Result<File<'text>, String> {
        let Members(members) =
            serde_json::from_str(text).map_err(|error| format!("expected a JSON object: {error}"))?;
        let line_ends = text.match_indices('\n').map(|(at, _)| at as u32).collect();
        Ok(File { text, line_ends, members })
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.members.contains_key(name)
    }

    /// The members that are lists with something in them, each with its line.
    pub(super) fn filled_sections(&self) -> impl Iterator<Item = (&str, usize)> {
        let is_filled = |json: &RawValue| json.get().strip_prefix('[').is_some_and(|rest| rest.trim() != "]");
        let filled = self.members.iter().filter(move |(_, json)| is_filled(json));
        filled.map(|(name, json)| (name.as_str(), self.line_of(json)))
    }

    /// A member that is no section.
    pub(super) fn member(&self, name: &'static str) -> Option<Item<'text>> {
        let json = *self.members.get(name)?;
        Some(Item { place: Place::new(self.line_of(json), name, None), json })
    }

    /// The items of a section. A missing one has none.
    ///
    /// # Errors
    /// The place of a section that is no list.
    pub(super) fn items(&self, section: &'static str) -> Result<impl Iterator<Item = Item<'text>>, Place> {
        let all: Option<Vec<&RawValue>> = match self.member(section) {
            None => None,
            Some(Item { place, json }) => serde_json::from_str(json.get()).map_err(|_| place)?,
        };
        Ok(all.into_iter().flatten().enumerate().map(move |(index, json)| Item {
            place: Place::new(self.line_of(json), section, Some(index)),
            json,
        }))
    }

    fn line_of(&self, json: &RawValue) -> usize {
        let offset = json.get().as_ptr().addr() - self.text.as_ptr().addr();
        1 + self.line_ends.partition_point(|end| (*end as usize) < offset)
    }
}

/// The members of the top level. A plain map would keep only the last of two sections with one name, as in files that were
/// merged by hand.
#[derive(Default)]
struct Members<'text>(BTreeMap<String, &'text RawValue>);

impl<'text> Deserialize<'text> for Members<'text> {
    fn deserialize<D: Deserializer<'text>>(deserializer: D) -> Result<Members<'text>, D::Error> {
        deserializer.deserialize_map(Members::default())
    }
}

impl<'text> Visitor<'text> for Members<'text> {
    type Value = Members<'text>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'text>>(mut self, mut map: A) -> Result<Members<'text>, A::Error> {
        while let Some(name) = map.next_key::<String>()? {
            if self.0.contains_key(&name) {
                return Err(de::Error::custom(format_args!("\"{name:.80}\" appears twice")));
            }
            self.0.insert(name, map.next_value()?);
        }
        Ok(self)
    }
}

impl Item<'_> {
    /// Decodes an object. From then on the place has its name.
    pub(super) fn fields(&mut self) -> Result<Fields, Error> {
        let fields = Fields::of("item", self.json()?)?;
        let name = ["name", "user", "destination"].into_iter().find_map(|field| fields.get(field)?.as_str());
        if let Some(name) = name {
            self.place.set_name(name);
        }
        Ok(fields)
    }

    pub(super) fn json(&self) -> Result<serde_json::Value, Error> {
        if self.json.get().len() > ITEM_BYTES_MAX {
            return Err(invalid("item", format_args!("it has more than {ITEM_BYTES_MAX} bytes")));
        }
        serde_json::from_str(self.json.get()).map_err(|error| invalid("item", error))
    }
}
