//! Settings of new sessions that depend on their database. The settings of a role in all databases
//! are in [`super::access::RoleDetails`].

use repr::{DatabaseId, RoleId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The sessions that get the settings. `None`: of all databases, or of all roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SettingsOf {
    pub database: Option<DatabaseId>,
    pub role: Option<RoleId>,
}

/// Values by the names of settings.
pub type Values = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SessionSettings(BTreeMap<SettingsOf, Values>);

impl SessionSettings {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, of: &SettingsOf) -> Option<&Values> {
        self.0.get(of)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&SettingsOf, &Values)> {
        self.0.iter()
    }

    /// Without values, nothing is set.
    pub fn set(&mut self, of: SettingsOf, values: Values) {
        if values.is_empty() {
            self.0.remove(&of)
        } else {
            self.0.insert(of, values)
        };
    }

    pub fn forget_database(&mut self, database: DatabaseId) {
        self.0.retain(|of, _| of.database != Some(database));
    }

    pub fn forget_role(&mut self, role: RoleId) {
        self.0.retain(|of, _| of.role != Some(role));
    }
}
