//! The functions that depend on a [`Library`](crate::libraries::Library).

use super::{Func, FuncDef, cast, json, number, text, time};
use repr::time::TimeZone;
use repr::{Level, SqlType};

impl Func {
    /// Powers and logarithms of numerics estimate their scale with floats.
    pub(crate) fn uses_math_library(self) -> bool {
        let is_estimated = |word: &str| {
            ["ln", "log", "pow", "exp"]
                .iter()
                .any(|start| word.starts_with(start))
        };
        self.is_in(&[number::float::MATH, number::degrees::TABLE])
            || self.name().split('_').any(is_estimated)
            || self.name().starts_with("ts_rank")
    }

    pub(crate) fn uses_unicode_tables(self) -> bool {
        let original = self.at_level(Level(0)).unwrap_or(self);
        matches!(original.name(), "lower" | "upper" | "initcap")
            || original.name().contains("textic")
            || self.reads_words()
            || self.is_in(&[
                text::regex::TABLE,
                text::similar::TABLE,
                text::normal_form::TABLE,
                text::unaccent::TABLE,
                json::path::TABLE,
            ])
    }

    /// A zone is that of the settings, an argument, or a part of a text that becomes the `result`.
    pub(crate) fn uses_time_zones(self, result: &SqlType) -> bool {
        let has_zone =
            result.contains(&|ty| matches!(ty, SqlType::TimestampTz(_) | SqlType::TimeTz(_)));
        let reads_no_text = [
            time::timestamp::TABLE,
            time::interval::TABLE,
            cast::time::TABLE,
            cast::typmod::TABLE,
        ];
        self.settings()
            .is_some_and(|settings| settings.timezone != TimeZone::UTC)
            || self.is_in(&[time::zone::TABLE, time::timetz::TABLE, json::path::TABLE])
            || self.name().ends_with("zone")
            || has_zone && self.can_error && !self.is_in(&reads_no_text)
    }

    fn is_in(self, tables: &[&[FuncDef]]) -> bool {
        tables
            .iter()
            .copied()
            .flatten()
            .any(|def| self.name() == def.name)
    }
}
