//! Draws a case from the seed: its shape, and the choices that the themes need for their steps.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::case::Case;
use super::locks::{RowMode, Rows};
use super::session::{Dialect, Scope};
use super::step::{Step, When};
use super::themes::Theme;

/// One case in so many has three sessions. It has as many interleavings as 24 cases of two. The
/// number is a prime, so that these cases go through all themes.
const THREE_SESSIONS_EVERY: u64 = 59;

/// A case depends only on these arguments, so it can be run without those before it.
pub fn case(seed: u64, number: u64, themes: &[&'static Theme], dialect: Dialect) -> Case {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&seed.to_le_bytes());
    key[8..16].copy_from_slice(&number.to_le_bytes());
    let mut random = StdRng::from_seed(key);
    let theme = themes[(number % themes.len() as u64) as usize];
    let (sessions, steps) = match (number + 1) % THREE_SESSIONS_EVERY {
        0 => (3, 3),
        _ => (2, 4),
    };
    // Write skew needs sessions that do the same, each to its own rows.
    let common_seed: Option<u64> = random.random_bool(0.25).then(|| random.random());
    let has_singles = common_seed.is_none() && random.random_bool(0.2);
    let draw_session = |session| {
        let seed = common_seed.unwrap_or_else(|| random.random());
        let mut draw = Draw {
            random: StdRng::seed_from_u64(seed),
            dialect,
            session,
            position: 0,
            is_single: has_singles && session == 1,
        };
        if draw.is_single {
            draw.singles(theme, steps)
        } else {
            draw.block(theme, steps)
        }
    };
    let sessions = (0..sessions).map(draw_session).collect();
    Case::new(number.to_string(), theme, sessions)
}

/// The choices of one session.
pub struct Draw {
    random: StdRng,
    dialect: Dialect,
    session: u32,
    position: u32,
    is_single: bool,
}

impl Draw {
    fn block(&mut self, theme: &Theme, steps: u32) -> Vec<Step> {
        let mut block = Vec::new();
        for position in 0..steps - 1 {
            let step = self.step(theme, position);
            let scope = match self.below(100) {
                // In PostgreSQL, a failed or undone write is not a read.
                _ if self.dialect == Dialect::Postgres => Scope::Block,
                0..5 => Scope::Undone,
                5..15 => Scope::Savepoint,
                15..50 if theme.provokes_errors() => Scope::Savepoint,
                _ => Scope::Block,
            };
            block.push(step.in_scope(scope));
        }
        block.push(match self.below(15) {
            0 => Step::rollback(),
            _ => Step::commit(),
        });
        block
    }

    fn singles(&mut self, theme: &Theme, steps: u32) -> Vec<Step> {
        let single = |position| self.step(theme, position).in_scope(Scope::Single);
        (0..steps).map(single).collect()
    }

    /// Most transactions read first and write afterwards.
    fn step(&mut self, theme: &Theme, position: u32) -> Step {
        self.position = position;
        let read_percent = if position == 0 { 65 } else { 25 };
        if self.below(100) < read_percent {
            theme.draw_read(self)
        } else {
            theme.draw_write(self)
        }
    }

    /// Whether each step of the session is a transaction of its own.
    pub fn is_single(&self) -> bool {
        self.is_single
    }

    pub fn below(&mut self, bound: u32) -> u32 {
        self.random.random_range(0..bound)
    }

    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.random.random_range(0..from.len())]
    }

    /// 1 or 2, which most tables have, or sometimes 3, which they lack. Sessions with equal choices
    /// get the keys 1 and 2 the other way round.
    pub fn key(&mut self) -> u32 {
        match self.below(10) {
            0..4 => 1 + self.session % 2,
            4..7 => 2 - self.session % 2,
            7 => 1,
            _ => 3,
        }
    }

    /// A number that no other step of the case gets.
    pub fn unique(&self) -> u32 {
        10 * (self.session + 1) + self.position
    }

    /// A query with a drawn locking clause, or with none.
    pub fn query(&mut self, query: Query) -> Step {
        if self.below(4) == 0 {
            return Step::read(query.with_limit());
        }
        let mode = self.pick(&RowMode::ALL);
        let policy = match self.below(10) {
            0..2 => WaitPolicy::SkipLocked,
            2 => WaitPolicy::NoWait,
            _ => WaitPolicy::Wait,
        };
        query.locking(mode, policy)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WaitPolicy {
    Wait,
    NoWait,
    SkipLocked,
}

/// A query to which a locking clause for one table can be added. Its first column is the key `id`
/// of that table, and its condition ends with `:pin`.
pub struct Query {
    table: &'static str,
    rows: Rows,
    text: String,
    limit: Option<u64>,
    has_other_inputs: bool,
    uses_only_key: bool,
}

impl Query {
    pub fn new(table: &'static str, text: impl Into<String>) -> Query {
        Query {
            table,
            rows: Rows::Any,
            text: text.into(),
            limit: None,
            has_other_inputs: false,
            uses_only_key: false,
        }
    }

    pub fn by_key(table: &'static str, columns: &str, key: u32) -> Query {
        let text = format!("select {columns} from {table} where id = {key}:pin");
        Query {
            rows: Rows::Key(key),
            uses_only_key: columns == "id",
            ..Query::new(table, text)
        }
    }

    pub fn limit(mut self, rows: u64) -> Query {
        self.limit = Some(rows);
        self
    }

    /// It also reads a view, a subquery or another table, whose rows it does not lock.
    pub fn with_other_inputs(mut self) -> Query {
        self.has_other_inputs = true;
        self
    }

    pub fn locking(self, mode: RowMode, policy: WaitPolicy) -> Step {
        let is_exclusive = matches!(mode, RowMode::NoKeyUpdate | RowMode::Update);
        let queue_read = match (policy, self.limit) {
            (WaitPolicy::SkipLocked, _) => When::Always,
            (WaitPolicy::Wait | WaitPolicy::NoWait, Some(limit)) if is_exclusive => {
                When::AtLeast(limit)
            }
            (WaitPolicy::Wait | WaitPolicy::NoWait, _) => When::Never,
        };
        let conflict_free = match self.rows {
            _ if self.has_other_inputs => When::Never,
            Rows::Key(_) => When::AtLeast(1),
            Rows::Any => queue_read,
        };
        let policy = match policy {
            WaitPolicy::Wait => "",
            WaitPolicy::NoWait => " nowait",
            WaitPolicy::SkipLocked => " skip locked",
        };
        let (query, clause, table) = (self.with_limit(), mode.clause(), self.table);
        let of = match self.has_other_inputs {
            true => format!(" of {table}"),
            false => String::new(),
        };
        // FOR KEY SHARE locks as FOR SHARE if the query uses other columns than the key.
        let mode = match mode {
            RowMode::KeyShare if !self.uses_only_key => RowMode::Share,
            mode => mode,
        };
        Step::new(format!("{query} {clause}{of}{policy}"))
            .locking(table, self.rows, mode)
            .queue_read(queue_read)
            .conflict_free(conflict_free)
    }

    fn with_limit(&self) -> String {
        match self.limit {
            Some(rows) => format!("{} limit {rows}", self.text),
            None => self.text.clone(),
        }
    }
}
