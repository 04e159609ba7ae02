//! The properties of items that are not part of their definitions. They stay when a definition is
//! replaced, and are removed with the item.
//!
//! A new property is a field of [`ItemProperties`] and a variant of its stored form. Snapshots,
//! backups and DROP need no change.

use crate::security::RelationSecurity;
use crate::triggers::Trigger;
use imbl::OrdMap;
use repr::{GlobalId, Timestamp};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The longest RETAIN HISTORY: 30 days. History is in memory and in every snapshot.
pub const RETAINED_US_MAX: u64 = 30 * 86_400_000_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<StoredProperty>", into = "Vec<StoredProperty>")]
pub struct ItemProperties {
    /// RETAIN HISTORY.
    pub retention: Option<Retention>,
    /// `None` stands for the default.
    pub security: Option<Arc<RelationSecurity>>,
    /// Whether an index lacks the columns that its table got later.
    pub is_narrow: bool,
    /// TIMESTAMP INTERVAL: for how long a fast source gathers rows for one commit.
    pub timestamp_interval_us: Option<u64>,
    pub triggers: Vec<Arc<Trigger>>,
}

/// How much history an item keeps: see `state::State::retained_from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub for_us: u64,
    /// Earlier history may have been compacted before the item got this setting.
    pub from: Timestamp,
}

/// The properties of all items. An item with only defaults has no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Properties {
    by_item: OrdMap<GlobalId, ItemProperties>,
    /// The number of entries with [`ItemProperties::security`]. Each statement asks for it.
    secured: usize,
}

static DEFAULTS: ItemProperties = ItemProperties {
    retention: None,
    security: None,
    is_narrow: false,
    timestamp_interval_us: None,
    triggers: vec![],
};

impl Properties {
    pub fn of(&self, item: GlobalId) -> &ItemProperties {
        self.by_item.get(&item).unwrap_or(&DEFAULTS)
    }

    /// In id order.
    pub fn iter(&self) -> impl Iterator<Item = (GlobalId, &ItemProperties)> {
        self.by_item.iter().map(|(item, of)| (*item, of))
    }

    pub fn retentions(&self) -> impl Iterator<Item = (GlobalId, Retention)> {
        self.iter()
            .filter_map(|(item, of)| Some((item, of.retention?)))
    }

    /// The relations with policies or security options.
    pub fn secured(&self) -> impl Iterator<Item = (GlobalId, &Arc<RelationSecurity>)> {
        let all = self.iter();
        all.filter_map(|(item, of)| Some((item, of.security.as_ref()?)))
            .take(self.secured)
    }

    /// Whether any relation has policies or security options.
    pub fn has_security(&self) -> bool {
        self.secured > 0
    }

    pub fn change(&mut self, item: GlobalId, change: impl FnOnce(&mut ItemProperties)) {
        let mut properties = self.remove(item);
        change(&mut properties);
        if properties != DEFAULTS {
            self.secured += usize::from(properties.security.is_some());
            self.by_item.insert(item, properties);
        }
    }

    /// Notes that the table of these indexes has got more columns.
    pub fn mark_narrow(&mut self, indexes: impl IntoIterator<Item = GlobalId>) {
        for index in indexes {
            self.change(index, |of| of.is_narrow = true);
        }
    }

    pub fn remove(&mut self, item: GlobalId) -> ItemProperties {
        let removed = self.by_item.remove(&item).unwrap_or_default();
        self.secured -= usize::from(removed.security.is_some());
        removed
    }
}

/// Append only. A property that has its default is left out.
#[derive(Serialize, Deserialize)]
enum StoredProperty {
    Retention(Retention),
    Security(Arc<RelationSecurity>),
    Narrow,
    TimestampInterval(u64),
    Triggers(Vec<Arc<Trigger>>),
}

impl From<ItemProperties> for Vec<StoredProperty> {
    fn from(properties: ItemProperties) -> Vec<StoredProperty> {
        let ItemProperties {
            retention,
            security,
            is_narrow,
            timestamp_interval_us,
            triggers,
        } = properties;
        let list = [
            retention.map(StoredProperty::Retention),
            security.map(StoredProperty::Security),
            is_narrow.then_some(StoredProperty::Narrow),
            timestamp_interval_us.map(StoredProperty::TimestampInterval),
            (!triggers.is_empty()).then_some(StoredProperty::Triggers(triggers)),
        ];
        list.into_iter().flatten().collect()
    }
}

impl From<Vec<StoredProperty>> for ItemProperties {
    fn from(list: Vec<StoredProperty>) -> ItemProperties {
        let mut properties = ItemProperties::default();
        for property in list {
            match property {
                StoredProperty::Retention(retention) => properties.retention = Some(retention),
                StoredProperty::Security(security) => properties.security = Some(security),
                StoredProperty::Triggers(triggers) => properties.triggers = triggers,
                StoredProperty::Narrow => properties.is_narrow = true,
                StoredProperty::TimestampInterval(us) => {
                    properties.timestamp_interval_us = Some(us)
                }
            }
        }
        properties
    }
}
