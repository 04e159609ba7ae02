use futures::FutureExt;
use proptest::prelude::*;

use super::*;
use crate::model::{Database, Table};

const ID: TableId = repr::GlobalId(1);

/// The name of a table (id int primary key, a text, b text).
fn name() -> String {
    "s.t".to_owned()
}

fn key(id: i32) -> Row {
    Row::pack_slice(&[Datum::Int32(id)])
}

fn row(id: i32, a: &str, b: &str) -> Row {
    Row::pack_slice(&[Datum::Int32(id), Datum::String(a), Datum::String(b)])
}

/// A new row; a missing value was not changed.
fn new(id: i32, a: Option<&str>, b: Option<&str>) -> NewRow {
    let values = [a, b].map(|text| text.map_or(Datum::Null, Datum::String));
    let unchanged = [(1, a), (2, b)]
        .into_iter()
        .filter(|(_, text)| text.is_none());
    NewRow {
        key: key(id),
        row: Row::pack_slice(&[Datum::Int32(id), values[0], values[1]]),
        unchanged: unchanged.map(|(at, _)| at).collect(),
    }
}

fn update(id: i32, new: NewRow) -> Change {
    Change::Update { key: key(id), new }
}

/// The effect of a batch of these changes on a table with these rows.
fn difference(
    stored: &[(i32, &str, &str)],
    changes: Vec<Change>,
) -> Result<Vec<TableChanges>, Error> {
    let mut batch = Batch::default();
    for change in changes {
        batch.add(ID, name, change)?;
    }
    resolve(batch, stored)
}

pub(crate) fn resolve(
    batch: Batch,
    stored: &[(i32, &str, &str)],
) -> Result<Vec<TableChanges>, Error> {
    let table = Table {
        types: vec![SqlType::Int32, SqlType::Text, SqlType::Text],
        key: vec![0],
    };
    let target = Database::new([(ID, table)].into()).access();
    let rows = stored
        .iter()
        .map(|(id, a, b)| (row(*id, a, b), 1))
        .collect();
    let resolved = async {
        target
            .stage_piece(vec![TableChanges {
                table: ID,
                truncate: false,
                rows,
            }])
            .await?;
        Ok(batch.resolve(&*target).await?.changes)
    };
    resolved.now_or_never().expect("the model does not wait")
}

/// The rows of the only change.
fn rows(stored: &[(i32, &str, &str)], changes: Vec<Change>) -> Vec<(Row, i64)> {
    let mut changes = difference(stored, changes).expect("changes that fit");
    assert!(changes.len() <= 1);
    changes
        .pop()
        .map(|changes| changes.rows)
        .unwrap_or_default()
}

#[test]
fn unchanged_values_come_from_the_first_row_that_had_them() {
    let changes = vec![
        update(1, new(1, Some("x"), None)),
        update(1, new(2, None, None)),
        update(2, new(2, Some("y"), None)),
    ];
    let expected = vec![(row(1, "a", "b"), -1), (row(2, "y", "b"), 1)];
    assert_eq!(rows(&[(1, "a", "b")], changes), expected);
}

#[test]
fn keys_can_change_places() {
    let changes = vec![
        update(1, new(3, None, None)),
        update(2, new(1, None, None)),
        update(3, new(2, None, None)),
    ];
    let expected = vec![
        (row(1, "a", ""), -1),
        (row(1, "b", ""), 1),
        (row(2, "b", ""), -1),
        (row(2, "a", ""), 1),
    ];
    assert_eq!(rows(&[(1, "a", ""), (2, "b", "")], changes), expected);
}

#[test]
fn what_is_undone_leaves_nothing() {
    let again = || Change::Insert(new(1, Some("a"), Some("b")));
    let delete = || Change::Delete { key: key(1) };
    assert_eq!(rows(&[(1, "a", "b")], vec![delete(), again()]), vec![]);
    assert_eq!(rows(&[], vec![again(), delete()]), vec![]);
}

#[test]
fn an_emptied_table_needs_no_lookup() {
    let mut batch = Batch::default();
    let changes = [
        Change::Delete { key: key(1) },
        Change::Truncate,
        Change::Insert(new(1, Some("a"), Some("b"))),
        update(1, new(1, None, Some("c"))),
    ];
    for change in changes {
        batch.add(ID, name, change).expect("a change that fits");
    }
    // A lookup would find the key of the new row taken.
    let changes = resolve(batch, &[(1, "x", "y")]);
    let expected = TableChanges {
        table: ID,
        truncate: true,
        rows: vec![(row(1, "a", "c"), 1)],
    };
    assert_eq!(changes.expect("changes that fit"), vec![expected]);
}

#[test]
fn changes_that_do_not_fit_are_errors() {
    let insert = || Change::Insert(new(1, Some("a"), Some("b")));
    let delete = || Change::Delete { key: key(1) };
    let wrong = [
        vec![insert(), insert()],
        vec![delete(), delete()],
        vec![Change::Truncate, delete()],
        // The row is not stored.
        vec![Change::Copies(row(1, "a", "b"), -1)],
        vec![delete()],
        vec![update(1, new(1, Some("a"), None))],
    ];
    for changes in wrong {
        let error = difference(&[], changes).expect_err("an error");
        assert!(matches!(error, Error::Diverged { .. }), "{error}");
    }
}

#[test]
fn a_key_that_two_rows_have_had_is_an_error() {
    let insert = || Change::Insert(new(2, Some("x"), Some("y")));
    let wrong = [
        vec![update(1, new(2, None, None)), update(2, new(3, None, None))],
        vec![insert(), Change::Delete { key: key(2) }],
        vec![insert()],
    ];
    for changes in wrong {
        let error = difference(&[(1, "a", ""), (2, "b", "")], changes).expect_err("an error");
        assert!(error.to_string().ends_with(DUPLICATE), "{error}");
    }
}

proptest! {
    /// Steps that make no sense in the state before them are left out.
    #[test]
    fn a_batch_does_what_its_changes_do_one_by_one(
        steps in proptest::collection::vec((0..8u8, 0..4i32, 0..4i32, 0..5u8), 0..40),
    ) {
        let stored = [(0, "p", "q"), (1, "r", "s")];
        let text = |value: u8| ["t", "u", "v", "w", "x"][usize::from(value)];
        let mut rows: BTreeMap<i32, (&str, &str)> = stored.iter().map(|(id, a, b)| (*id, (*a, *b))).collect();
        let mut changes = vec![];
        for (kind, id, other, value) in steps {
            let value = text(value);
            match (kind, rows.get(&id).copied()) {
                (0..=2, None) => {
                    rows.insert(id, (value, "i"));
                    changes.push(Change::Insert(new(id, Some(value), Some("i"))));
                }
                (0 | 1, Some((_, b))) => {
                    rows.insert(id, (value, b));
                    changes.push(update(id, new(id, Some(value), None)));
                }
                (2 | 3, Some((a, _))) if id == other || !rows.contains_key(&other) => {
                    rows.remove(&id);
                    rows.insert(other, (a, value));
                    changes.push(update(id, new(other, None, Some(value))));
                }
                (4 | 5, Some(_)) => {
                    rows.remove(&id);
                    changes.push(Change::Delete { key: key(id) });
                }
                (6, _) if value == "t" => {
                    rows.clear();
                    changes.push(Change::Truncate);
                }
                _ => {}
            }
        }
        let mut result: BTreeMap<Row, i64> = stored.iter().map(|(id, a, b)| (row(*id, a, b), 1)).collect();
        for changes in difference(&stored, changes).expect("changes that fit") {
            if changes.truncate {
                result.clear();
            }
            for (row, diff) in changes.rows {
                *result.entry(row).or_default() += diff;
            }
        }
        result.retain(|_, count| *count != 0);
        let expected: BTreeMap<Row, i64> = rows.iter().map(|(id, (a, b))| (row(*id, a, b), 1)).collect();
        prop_assert_eq!(result, expected);
    }
}
