//! The conditions that an inverted index serves.

use super::expressions::peeled;
use super::relations::Search;
use plan::scalar::{EvalCtx, Func, ScalarExpr};
use repr::{Datum, Row, RowArena, SqlError};
use smallvec::SmallVec;

/// Makes a search of values that are not NULL.
type MakeSearch = for<'a> fn(&[Datum<'a>]) -> Search<'a>;

/// A condition on the key of an inverted index, with the expressions of its other arguments.
#[derive(Clone)]
pub(super) struct SearchCondition {
    make: MakeSearch,
    values: Vec<ScalarExpr>,
}

impl SearchCondition {
    /// `None` unless an inverted index on `key` serves the condition.
    pub fn of(condition: &ScalarExpr, key: &ScalarExpr) -> Option<SearchCondition> {
        let ScalarExpr::Call { func, args, .. } = condition else {
            return None;
        };
        let place = args
            .iter()
            .take(2)
            .position(|arg| peeled(arg) == peeled(key))?;
        let name = match (place, func.name()) {
            (0, name) | (_, name @ "trigram_similar") => name,
            // The word is the first argument, and the text that has most of its trigrams the second.
            (_, "trigram_word_similar" | "trigram_strict_similar") => "trigram_similar",
            (_, _) => func.commuted().map(Func::name)?,
        };
        let make: MakeSearch = match name {
            "jsonb_contains" | "arraycontains" | "eq" => |values| Search::Contains(values[0]),
            "arrayoverlap" => |values| Search::Overlaps(values[0]),
            "jsonb_exists" => |values| Search::HasKey(values[0].unwrap_str()),
            "ts_match_vq" => |values| Search::Matches(values[0].unwrap_tsquery()),
            "textlike" | "texticlike" => |values| Search::Like(values[0].unwrap_str()),
            "trigram_similar" => {
                |values| Search::Similar(values[0].unwrap_str(), values[1].unwrap_float64())
            }
            _ => return None,
        };
        let mut values = args.clone();
        values.remove(place);
        Some(SearchCondition { make, values })
    }

    pub fn values(&self) -> &[ScalarExpr] {
        &self.values
    }

    /// The search for the values in this row; `None` if one is NULL, so that no row matches.
    pub fn for_row(
        &self,
        row: &[Datum<'_>],
        ctx: &EvalCtx,
    ) -> Result<Option<OwnedSearch>, SqlError> {
        let arena = RowArena::new();
        let values = self.values.iter().map(|value| value.eval(ctx, row, &arena));
        Ok(self.with_values(&values.collect::<Result<SmallVec<_, 2>, _>>()?))
    }

    /// The search, if all values are constants and not NULL.
    pub fn constant(&self) -> Option<OwnedSearch> {
        self.with_values(
            &self
                .values
                .iter()
                .map(ScalarExpr::as_literal)
                .collect::<Option<SmallVec<_, 2>>>()?,
        )
    }

    fn with_values(&self, values: &[Datum<'_>]) -> Option<OwnedSearch> {
        (!values.contains(&Datum::Null)).then(|| OwnedSearch {
            make: self.make,
            values: Row::pack_slice(values),
        })
    }
}

/// A [`Search`] that owns its values.
pub(super) struct OwnedSearch {
    make: MakeSearch,
    values: Row,
}

impl OwnedSearch {
    pub fn get(&self) -> Search<'_> {
        (self.make)(&SmallVec::<_, 2>::from_iter(self.values.iter()))
    }
}
