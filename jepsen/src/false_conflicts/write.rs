//! The concurrent writes. Each changes one row, at a chosen distance from a place where the query
//! reads.

use super::data::{Dataset, Row, Value};
use super::query::{Query, Search};
use super::schema::Table;
use crate::random::dice::Dice;

/// A near row is at most so many rows away, in the order of the searched column.
const NEAR_ROWS_MAX: i64 = 8;

#[derive(Clone, Copy)]
enum Distance {
    Same,
    Near,
    /// Anywhere in the table.
    Far,
}

pub struct Write {
    /// The operation and its distance, for the report.
    pub kind: String,
    pub text: String,
    /// Statements that restore the rows.
    pub undo: String,
}

impl Write {
    pub fn draw(query: &Query, data: &Dataset, dice: &mut Dice) -> Write {
        let search = dice.pick(&query.searches);
        let (table, name) = (search.table, search.table.name());
        let distance = Distance::draw(dice);
        let row = distance.row(search, data, dice);
        let (id, free_id) = (row.id(), row.id() + 1);
        let (operation, text) = match dice.range(0, 5) {
            0 => {
                // The searched value may have no row yet, as in NOT EXISTS.
                let like = match distance {
                    Distance::Same => &row.with(search.column, search.value.clone()),
                    Distance::Near | Distance::Far => row,
                };
                let new = like.with("id", Value::Integer(free_id));
                ("insert", insert(table, &new))
            }
            1 => ("delete", format!("delete from {name} where id = {id}")),
            choice => {
                let columns = table.columns().iter().copied();
                let (used, unused): (Vec<_>, Vec<_>) = columns.partition(|c| query.uses(table, c));
                let is_used = choice < 4 || unused.is_empty();
                let column = *dice.pick(if is_used { &used } else { &unused });
                let value = match column {
                    "id" => Value::Integer(free_id),
                    _ => other_value(row, column, search, data, dice),
                };
                let operation = if is_used {
                    "update of a used column"
                } else {
                    "update of an unused column"
                };
                let text = format!("update {name} set {column} = {value} where id = {id}");
                (operation, text)
            }
        };
        let restore = insert(table, row);
        Write {
            kind: format!("{operation}, {}", distance.name()),
            text,
            undo: format!("delete from {name} where id in ({id}, {free_id}); {restore}"),
        }
    }
}

impl Distance {
    fn draw(dice: &mut Dice) -> Distance {
        *dice.pick(&[Distance::Same, Distance::Near, Distance::Far])
    }

    fn name(self) -> &'static str {
        match self {
            Distance::Same => "at the key",
            Distance::Near => "near",
            Distance::Far => "far",
        }
    }

    fn row<'a>(self, search: &Search, data: &'a Dataset, dice: &mut Dice) -> &'a Row {
        let offset = match self {
            Distance::Same => 0,
            Distance::Near => dice.range(1, NEAR_ROWS_MAX + 1) * dice.pick(&[-1, 1]),
            Distance::Far => return dice.pick(data.rows(search.table)),
        };
        let rows = data.sorted(search.table, search.column);
        rows.beside(&search.value, search.id, offset as isize)
    }
}

/// The new value comes from a row at a distance of its own, so updates move rows into, out of and
/// within the range that was read.
fn other_value(row: &Row, column: &str, search: &Search, data: &Dataset, dice: &mut Dice) -> Value {
    // This ends because every column has several values.
    loop {
        let value = Distance::draw(dice).row(search, data, dice).get(column);
        if value != row.get(column) {
            return value.clone();
        }
    }
}

fn insert(table: Table, row: &Row) -> String {
    let values = Vec::from_iter(table.columns().iter().map(|c| row.get(c).to_string()));
    format!(
        "insert into {} values ({})",
        table.name(),
        values.join(", ")
    )
}
