//! Follows the rows of tables through a plan, to tell whether many rows may agree in some columns.
//!
//! ```text
//! orders                      rows of orders; `store` repeats, `id` does not
//! orders join stores          still rows of orders, because each has one store
//! orders group by store       unknown: a Reduce may have been made to keep the rows few
//! ```

use super::constant_columns;
use plan::{KnownFunc, Mfp, ScalarExpr};
use std::collections::BTreeSet;

/// The relations whose rows multiply those of a collection. Without any, nothing is known.
#[derive(Clone, Default)]
pub struct Lineage {
    relations: Vec<RelationRows>,
    /// Whether these are many DISTINCT rows, such as the values for which a correlated subquery is computed.
    is_distinct: bool,
}

/// The rows of a table or a view in a collection.
#[derive(Clone)]
struct RelationRows {
    /// The relation's unique keys, without the columns that are constant.
    keys: Vec<BTreeSet<usize>>,
    /// For the columns of the collection; further ones are computed. `None`: they are still those of the
    /// relation.
    columns: Option<Vec<ColumnOrigin>>,
}

#[derive(Clone, Copy)]
enum ColumnOrigin {
    /// This column of the relation.
    Own(usize),
    /// A column of another relation.
    Other,
    Computed,
}

impl RelationRows {
    fn origin(&self, column: usize) -> ColumnOrigin {
        match &self.columns {
            None => ColumnOrigin::Own(column),
            Some(columns) => *columns.get(column).unwrap_or(&ColumnOrigin::Computed),
        }
    }

    /// The relation's columns among these. `None` if a computed one may stand for others.
    fn own(&self, columns: impl Iterator<Item = usize>) -> Option<BTreeSet<usize>> {
        let own = columns.filter_map(|column| match self.origin(column) {
            ColumnOrigin::Own(own) => Some(Some(own)),
            ColumnOrigin::Other => None,
            ColumnOrigin::Computed => Some(None),
        });
        own.collect()
    }

    fn arranged(&self, width: usize, origin: impl Fn(usize) -> ColumnOrigin) -> RelationRows {
        RelationRows {
            keys: self.keys.clone(),
            columns: Some((0..width).map(origin).collect()),
        }
    }
}

/// One input of a join.
pub struct JoinSide<'a> {
    pub lineage: &'a Lineage,
    pub arity: usize,
    pub key: &'a [ScalarExpr],
}

impl Lineage {
    pub fn of_relation(keys: Vec<BTreeSet<usize>>) -> Lineage {
        let columns = None;
        Lineage {
            relations: vec![RelationRows { keys, columns }],
            is_distinct: false,
        }
    }

    pub fn of_distinct() -> Lineage {
        Lineage {
            relations: vec![],
            is_distinct: true,
        }
    }

    pub fn is_distinct(&self) -> bool {
        self.is_distinct
    }

    pub fn of_union(inputs: impl Iterator<Item = Lineage>) -> Lineage {
        /// Shared subplans could otherwise double the list at each level.
        const RELATIONS_MAX: usize = 16;
        let relations = inputs.flat_map(|input| input.relations);
        Lineage {
            relations: relations.take(RELATIONS_MAX).collect(),
            is_distinct: false,
        }
    }

    /// Of all columns of both sides. A side whose key is unique adds no rows to the other.
    pub fn of_join(sides: [JoinSide<'_>; 2]) -> Lineage {
        let repeats = sides.each_ref().map(|side| side.lineage.repeats(side.key));
        let multiplies = match repeats {
            [Some(_), Some(false)] => [true, false],
            [Some(false), Some(true)] => [false, true],
            [_, _] => [true, true],
        };
        let (starts, width) = ([0, sides[0].arity], sides[0].arity + sides[1].arity);
        let of_side = |n: usize| {
            let (side, other) = (&sides[n], &sides[1 - n]);
            // A key column of the other side has the value of this side's.
            let own_column = |column: usize| {
                let own = column.checked_sub(starts[n]).filter(|c| *c < side.arity);
                own.or_else(|| {
                    let column = Some(column - starts[1 - n]);
                    let place = other.key.iter().position(|e| key_column(e) == column)?;
                    key_column(&side.key[place])
                })
            };
            let relations = side.lineage.relations.iter().map(|rows| {
                rows.arranged(width, |c| {
                    own_column(c).map_or(ColumnOrigin::Other, |own| rows.origin(own))
                })
            });
            Lineage {
                relations: relations.collect(),
                is_distinct: false,
            }
        };
        Lineage::of_union((0..2).filter(|n| multiplies[*n]).map(of_side))
    }

    pub fn through(mut self, mfp: &Mfp) -> Lineage {
        for rows in &mut self.relations {
            for column in constant_columns(mfp) {
                let own = rows.own([column].into_iter().filter(|c| *c < mfp.input_arity));
                let own = own.unwrap_or_default();
                (rows.keys.iter_mut()).for_each(|key| key.retain(|c| !own.contains(c)));
            }
            *rows = rows.arranged(mfp.projection.len(), |c| match mfp.projection[c] {
                column if column < mfp.input_arity => rows.origin(column),
                _ => ColumnOrigin::Computed,
            });
        }
        self
    }

    /// With few rows for each value of these columns.
    pub fn limited_by(mut self, group_key: &[usize]) -> Lineage {
        self.relations.retain_mut(|rows| {
            let own = rows.own(group_key.iter().copied());
            let own = own.filter(|own| own.len() == group_key.len());
            own.map(|key| rows.keys.push(key)).is_some()
        });
        self.is_distinct = false;
        self
    }

    /// Whether many rows may agree in the key. `None` if that is not known.
    pub fn repeats(&self, key: &[ScalarExpr]) -> Option<bool> {
        let columns: Vec<usize> = key.iter().map(key_column).collect::<Option<_>>()?;
        let repeats = self.relations.iter().map(|rows| {
            let known = rows.own(columns.iter().copied())?;
            Some(!rows.keys.iter().any(|key| key.is_subset(&known)))
        });
        let repeats: Vec<bool> = repeats.collect::<Option<_>>()?;
        repeats.into_iter().max()
    }
}

/// The column whose value decides a key.
pub fn key_column(key: &ScalarExpr) -> Option<usize> {
    match key {
        ScalarExpr::Call { func, args, .. }
            if args.len() == 1
                && (func.is(KnownFunc::MakeRecord) || func.is(KnownFunc::KeyCanonical)) =>
        {
            key_column(&args[0])
        }
        _ => key.as_column(),
    }
}
