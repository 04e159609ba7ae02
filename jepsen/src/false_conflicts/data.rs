//! A copy of the rows, from which queries take their constants and writes their targets.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Result;
use harness::Sql;

use super::schema::Table;

/// It is displayed as a literal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    Integer(i64),
    /// Also an array or a document. No value of the schema contains an apostrophe.
    Text(String),
    Null,
}

#[derive(Clone)]
pub struct Row(BTreeMap<&'static str, Value>);

pub struct Dataset {
    rows: BTreeMap<Table, Vec<Row>>,
    /// For each column, the positions of the rows in the order of its values and then of their ids.
    orders: BTreeMap<(Table, &'static str), Vec<usize>>,
}

/// The rows of a table in the order of one column.
pub struct SortedRows<'a> {
    rows: &'a [Row],
    order: &'a [usize],
    column: &'static str,
}

impl Dataset {
    pub async fn read(sql: &Sql) -> Result<Dataset> {
        let (mut tables, mut orders) = (BTreeMap::new(), BTreeMap::new());
        for table in Table::ALL {
            let (name, columns) = (table.name(), table.columns());
            let query = format!("select {} from {name} order by id", columns.join(", "));
            let answer = sql.rows(&query).await?;
            let rows = Vec::from_iter(answer.rows().iter().map(|texts| {
                let values = texts.iter().map(|text| Value::parse(text.as_deref()));
                Row(columns.iter().copied().zip(values).collect())
            }));
            for &column in columns {
                let mut order = Vec::from_iter(0..rows.len());
                order.sort_by_cached_key(|&position| rows[position].get(column));
                orders.insert((table, column), order);
            }
            tables.insert(table, rows);
        }
        Ok(Dataset {
            rows: tables,
            orders,
        })
    }

    pub fn rows(&self, table: Table) -> &[Row] {
        &self.rows[&table]
    }

    pub fn sorted(&self, table: Table, column: &'static str) -> SortedRows<'_> {
        SortedRows {
            rows: self.rows(table),
            order: &self.orders[&(table, column)],
            column,
        }
    }
}

impl<'a> SortedRows<'a> {
    /// The row `offset` places from the first one that is not before this value and id. The first
    /// and the last row stand in for places beyond the ends.
    pub fn beside(&self, value: &Value, id: i64, offset: isize) -> &'a Row {
        let place = self.order.partition_point(|&position| {
            let row = &self.rows[position];
            (row.get(self.column), row.id()) < (value, id)
        });
        let place = place.saturating_add_signed(offset);
        &self.rows[self.order[place.min(self.order.len() - 1)]]
    }
}

impl Row {
    pub fn get(&self, column: &str) -> &Value {
        &self.0[column]
    }

    pub fn integer(&self, column: &str) -> i64 {
        match self.get(column) {
            Value::Integer(number) => *number,
            Value::Text(_) | Value::Null => panic!("{column} is no integer"),
        }
    }

    pub fn id(&self) -> i64 {
        self.integer("id")
    }

    pub fn with(&self, column: &'static str, value: Value) -> Row {
        let mut row = self.clone();
        row.0.insert(column, value);
        row
    }
}

impl Value {
    fn parse(text: Option<&str>) -> Value {
        let Some(text) = text else { return Value::Null };
        let number = text.parse().map(Value::Integer);
        number.unwrap_or_else(|_| Value::Text(text.to_owned()))
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Integer(number) => write!(f, "{number}"),
            Value::Text(text) => write!(f, "'{text}'"),
            Value::Null => f.write_str("null"),
        }
    }
}
