//! Clauses of PostgreSQL for which sqlparser's tree has no field, as typed values.
//!
//! sqlparser's dialect hooks reach statements, operators and operands, but not the inside of a
//! query. So these clauses are rewritten into tokens that it reads, and their content travels in
//! its tree. How is private to this crate. Each encoding uses a kind of quote, a part of a name or
//! a character that no SQL text can produce, so no identifier of a user is taken for one.
//!
//! | SQL | read it with |
//! |---|---|
//! | `FOR KEY SHARE OF a, b` | [`written_lock`] |
//! | `OVER (w ... EXCLUDE TIES)` | [`window_head`] |
//! | `SEARCH`, `CYCLE` | [`search_and_cycle`] |
//! | `WITH MUTUALLY RECURSIVE` | [`mutually_recursive`] |
//! | `ON CONFLICT (lower(a)) WHERE b` | [`inference`] |
//! | `SET a[1] = x` | [`subscripts`] |
//! | `GROUP BY DISTINCT`, `GROUPING SETS` | [`is_distinct_sets`], [`is_grouping_sets`] |
//! | `ROWS FROM`, `(r).*`, `f() AS (a int)`, `VARIADIC` | [`is_rows_from`], [`is_all_fields`], [`is_no_alias`], [`is_variadic`] |
//! | `FETCH FIRST (x) ROWS WITH TIES` | [`is_limit`] |

pub use crate::parse::rewrite::asof::{has_asof_alias, is_asof};
pub use crate::parse::rewrite::conflict::{Inference, inference};
pub use crate::parse::rewrite::fetch_first::is_limit;
pub use crate::parse::rewrite::grouping::{is_distinct_sets, is_grouping_sets};
pub use crate::parse::rewrite::locking::{WrittenLock, written_lock};
pub use crate::parse::rewrite::mutual::{MutuallyRecursive, mutually_recursive};
pub use crate::parse::rewrite::records::{is_all_fields, is_no_alias, is_rows_from, is_variadic};
pub use crate::parse::rewrite::search_cycle::{Cycle, Search, search_and_cycle};
pub use crate::parse::rewrite::subscript::subscripts;
pub use crate::parse::rewrite::window::{WindowHead, window_head};
