//! Draws a case from the seed: its shape, and the choices that the themes need for their steps.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::case::Case;
use super::locks::RowMode;
use super::query::{Query, WaitPolicy};
use super::session::{Dialect, Scope};
use super::step::{Step, When};
use super::themes::Theme;
use crate::access_path::AccessPath;

/// One case in so many has three sessions. It has as many interleavings as 24 cases of two. The
/// number is a prime, so that these cases go through all themes.
const THREE_SESSIONS_EVERY: u64 = 59;

/// The table that `Shape::Marked` adds to every theme.
pub const MARK_TABLE: &str = "create table mark (id int primary key)";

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
    let shape = match random.random_range(0..20) {
        0..7 => Shape::Marked,
        7..11 => Shape::Mirrored(random.random()),
        11..14 => Shape::WithSingles,
        _ => Shape::Independent,
    };
    let draw_session = |session| {
        let seed = match shape {
            Shape::Mirrored(seed) => seed,
            Shape::Marked | Shape::WithSingles | Shape::Independent => random.random(),
        };
        let mut draw = Draw {
            random: StdRng::seed_from_u64(seed),
            dialect,
            session,
            position: 0,
            is_single: shape == Shape::WithSingles && session == 1,
        };
        match shape {
            Shape::WithSingles if draw.is_single => draw.singles(theme, steps),
            Shape::Marked if session < 2 => draw.marked_block(theme, steps),
            Shape::Marked | Shape::Mirrored(_) | Shape::WithSingles | Shape::Independent => {
                draw.block(theme, steps)
            }
        }
    };
    let sessions = (0..sessions).map(draw_session).collect();
    let access = AccessPath::ALL[random.random_range(0..AccessPath::ALL.len())];
    // In PostgreSQL the materialized views are plain ones, which can have no index.
    let is_chosen = |_: &&str| dialect == Dialect::Clusterd && random.random_range(0..5) < 2;
    let indexes = theme.indexes().iter().copied().filter(is_chosen).collect();
    Case::new(number.to_string(), theme, sessions).with_indexes(indexes, access)
}

/// An anomaly needs a cycle of dependencies, which independent steps rarely form.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Independent,
    /// All sessions draw with this seed, so they do the same to different rows, as in write skew.
    Mirrored(u64),
    /// A reads and leaves a mark; B writes and looks for the mark. That is one half of a cycle, so
    /// any read of A that the server does not check against B's writes shows.
    Marked,
    /// B sends single statements.
    WithSingles,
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
            let step = self.step(theme, position, read_percent(position));
            block.push(step.in_scope(self.scope(theme, 35)));
        }
        block.push(match self.below(15) {
            0 => Step::rollback(),
            _ => Step::commit(),
        });
        block
    }

    fn marked_block(&mut self, theme: &Theme, steps: u32) -> Vec<Step> {
        let (mark, read_percent) = match self.session {
            0 => (leave_mark(), 85),
            _ => (Step::read("select count(*) from mark"), 0),
        };
        let mut block = Vec::new();
        for position in 0..steps - 2 {
            let step = self.step(theme, position, read_percent);
            block.push(step.in_scope(self.scope(theme, 85)));
        }
        block.insert(self.below(steps - 1) as usize, mark);
        block.push(Step::commit());
        block
    }

    fn singles(&mut self, theme: &Theme, steps: u32) -> Vec<Step> {
        let single = |position| {
            let step = self.step(theme, position, read_percent(position));
            step.in_scope(Scope::Single)
        };
        (0..steps).map(single).collect()
    }

    fn step(&mut self, theme: &Theme, position: u32, read_percent: u32) -> Step {
        self.position = position;
        if self.below(100) < read_percent {
            theme.draw_read(self)
        } else {
            theme.draw_write(self)
        }
    }

    /// In a theme that provokes errors, `guarded_percent` more of the steps get a savepoint.
    fn scope(&mut self, theme: &Theme, guarded_percent: u32) -> Scope {
        match self.below(100) {
            // In PostgreSQL, a failed or undone write is not a read.
            _ if self.dialect == Dialect::Postgres => Scope::Block,
            0..5 => Scope::Undone,
            5..15 => Scope::Savepoint,
            share if theme.provokes_errors() && share < 15 + guarded_percent => Scope::Savepoint,
            _ => Scope::Block,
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
            return query.plain();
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

/// Most transactions read first and write afterwards.
fn read_percent(position: u32) -> u32 {
    if position == 0 { 65 } else { 25 }
}

fn leave_mark() -> Step {
    let step = Step::new("insert into mark values (1)").undone_by("delete from mark");
    step.conflict_free(When::Always)
}
