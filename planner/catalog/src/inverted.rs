//! Which keys of an index are searched by their parts.

use crate::Catalog;
use crate::rules::Attribute;
use repr::{Feature, GlobalId, SqlType};

impl Catalog {
    /// Whether the key of an index at this place, which has this type, gets an inverted index. That holds for
    /// arrays and `jsonb` under GIN, and for `tsvector` and trigram classes under GIN or GiST.
    pub fn is_inverted(
        &self,
        table: GlobalId,
        index: GlobalId,
        (place, ty): (usize, &SqlType),
    ) -> bool {
        let (mut method, mut class) = ("", "");
        for attribute in self.rules.index_attributes(table, index) {
            if let Attribute::Method(name) = attribute {
                method = name;
            } else if let Attribute::Classes(classes) = attribute {
                class = classes.get(place).map_or("", String::as_str);
            }
        }
        match ty {
            SqlType::Jsonb | SqlType::Array(_) => {
                method == "gin" && self.level.has(Feature::SparseTrees)
            }
            SqlType::TsVector => matches!(method, "gin" | "gist"),
            SqlType::Text | SqlType::Varchar(_) => {
                class.ends_with("_trgm_ops") && self.level.has(Feature::TextSearch)
            }
            _ => false,
        }
    }
}
