//! Notices statements that change the values of a column, send no rows, and leave its name and type
//! as they were: `ALTER COLUMN ... SET EXPRESSION` and `... TYPE ... USING`.
//!
//! A new expression is a new row of `pg_attrdef`, with another OID. A new type leaves less: one
//! transaction has written the column's row of `pg_attribute`, and has then rebuilt the index of
//! the key, as every rewrite of a table does. VACUUM FULL, TRUNCATE and REINDEX do only the second,
//! SET NOT NULL and its like only the first. A transaction that does one of each counts, too,
//! although the values stay. The trace is gone when either row is written again.
//!
//! Three statements write both rows for other reasons. Any rewrite clears the missing value of a
//! column that was added with a default, but after the index. OWNER TO writes them in one command.
//! ATTACH PARTITION also writes a row of `pg_inherits`.

/// Identifies, from the upstream catalog, the last DDL that changed a column's values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revision {
    /// The OID of the expression of a generated column.
    pub expression: Option<u32>,
    /// The transactions that have altered the column while they rewrote the table, or one of its
    /// partitions.
    pub rewrites: Vec<u32>,
}

/// The two fields for column `a` of table `c`, the second with spaces between its numbers.
pub(super) const SELECT_LIST: &str = "(select d.oid from pg_attrdef d where (d.adrelid, d.adnum) = (c.oid, a.attnum) and a.attgenerated <> ''),
  (select coalesce(string_agg(distinct pa.xmin::text, ' '), '')
    from (select c.oid union select relid::oid from pg_partition_tree(c.oid)) part (oid)
      join pg_attribute pa on pa.attrelid = part.oid and pa.attname = a.attname
      join pg_index pi on pi.indrelid = part.oid and (pi.indisprimary or pi.indisreplident)
      join pg_class pc on pc.oid = pi.indexrelid and pc.relfilenode not in (0, pc.oid) and pc.xmin = pa.xmin
    where pa.cmin::text::int8 < pc.cmin::text::int8 and not exists (select from pg_inherits h where h.inhrelid = part.oid and h.xmin = pa.xmin))";

impl Revision {
    /// Describes how the column has changed. The text follows the column's name in a message.
    pub(super) fn change(&self, now: &Revision) -> Option<&'static str> {
        if now.expression != self.expression {
            return Some("has another generation expression");
        }
        let mut rewrites = now.rewrites.iter();
        let is_rewritten = rewrites.any(|transaction| !self.rewrites.contains(transaction));
        is_rewritten.then_some("was rewritten by ALTER TABLE")
    }
}
