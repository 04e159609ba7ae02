//! The tables that all programs use. A job creates them once, because DDL costs more than the rest.

/// `scratch` has no triggers, and no routine uses it.
///
/// The index on `child` gives PostgreSQL's cascades the order of the keys. It is partial so that no
/// other statement can use it.
pub const TABLES: &str = "\
create table parent (id int primary key, v int check (v <> 1000), s text);
create table child (id int primary key, v int check (v <> 1000), s text,
  parent int references parent on delete cascade on update cascade);
create index on child (parent, id) where parent is not null;
create table item (id int primary key, v int check (v <> 1000), s text);
create view item_view as select id, v, s from item;
create table scratch (id int primary key, v int);
create table log (n serial primary key, entry text);";

/// The value that the CHECK constraints refuse. No drawn expression has it.
pub const REFUSED_VALUE: &str = "1000";

pub const DELETE_ROWS: &str = "delete from child; delete from parent; delete from item; \
                               delete from scratch; delete from log";

pub const INSERT_ROWS: &str = "\
insert into parent values (1, 3, 'a'), (2, 0, 'b'), (3, null, 'c'), (4, 7, null);
insert into child values (1, 1, 'd', 2), (2, 5, 'e', 1), (3, 2, null, 2), (4, null, 'f', 3);
insert into item values (1, 4, 'g'), (2, null, 'h'), (3, 4, 'i'), (4, 1, null);
insert into scratch values (1, 2), (2, 2), (3, null), (4, 6);";

/// The numbers of the log are not compared, because a statement that runs again draws new ones.
pub const READ_ROWS: &str = "select entry from log order by n; select * from parent order by id; \
                             select * from child order by id; select * from item order by id; \
                             select * from scratch order by id";

/// The relations that can have triggers, and the log. A trigger writes only to later ones, so every
/// chain of triggers ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    ItemView,
    Parent,
    Child,
    Item,
    Log,
}

impl Relation {
    pub const WITH_TRIGGERS: [Relation; 4] =
        [Self::ItemView, Self::Parent, Self::Child, Self::Item];

    pub fn name(self) -> &'static str {
        match self {
            Self::ItemView => "item_view",
            Self::Parent => "parent",
            Self::Child => "child",
            Self::Item => "item",
            Self::Log => "log",
        }
    }

    pub fn next(self) -> Relation {
        match self {
            Self::ItemView => Self::Parent,
            Self::Parent => Self::Child,
            Self::Child => Self::Item,
            Self::Item | Self::Log => Self::Log,
        }
    }

    /// The first relation that a function with effects may use if a write to this one calls it.
    /// Unlike in PostgreSQL, such a function does not see the rows that its caller is computing.
    /// The triggers of `child` read `parent`, so the function must not fire them either.
    pub fn first_for_callees(self) -> Relation {
        match self {
            Self::Parent | Self::Child => Self::Item,
            Self::ItemView | Self::Item | Self::Log => Self::Log,
        }
    }
}
