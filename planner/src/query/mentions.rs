//! The tables and columns that a definition names, with their positions in its text. Used to find a
//! column's dependents, and to rewrite the text after a rename.

pub(super) mod keep;

use super::from::alias_scope;
use super::{NameUse, QueryContext};
use crate::query::needs::note_column;
use crate::scope::{RelationName, Scope, ScopeColumn};
use repr::{GlobalId, Row, SqlError, SqlType};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use syntax::ast::position;
use syntax::ast::sql::{Expr, Ident, Spanned, TableAlias};
use syntax::name::Name;
use syntax::parse::fold;

/// The objects that a definition names, in the order of planning. Places are characters of the
/// text, from 1.
#[derive(Clone, Debug, Default)]
pub struct Mentions {
    pub relations: Vec<RelationMention>,
    pub columns: Vec<ColumnMention>,
    pub outputs: Vec<OutputMention>,
    pub types: Vec<TypeMention>,
    pub constants: Vec<EnumMention>,
    pub fields: Vec<FieldMention>,
    /// The constant arguments of `nextval` and its like.
    pub sequences: Vec<GlobalId>,
    pub calls: Vec<CallMention>,
    /// The columns that the bodies of these functions have the names of.
    pub inlined_columns: BTreeSet<(GlobalId, i16)>,
    /// The columns that they use without their names: by a star, or in a row.
    pub inlined_fields: BTreeSet<(GlobalId, i16)>,
    /// The types and sequences that they name.
    pub inlined_objects: BTreeSet<GlobalId>,
    /// The objects that string bodies name, each with its [definer](CallMention::definer). Nobody has
    /// checked USAGE on their schemas yet.
    pub looked_up: Vec<(GlobalId, Option<GlobalId>)>,
    /// An alias gives names to columns of these relations by their places.
    pub counted: BTreeSet<usize>,
    joined: Vec<JoinedColumn>,
    /// The names of the columns that `(t).*` stands for.
    pub(super) expanded_names: Vec<String>,
}

/// A column of a relation in a join that has an alias.
#[derive(Clone, Debug)]
struct JoinedColumn {
    alias: Rc<RelationName>,
    name: String,
    /// An index into `Mentions::relations`.
    of: usize,
}

/// The name of a user's function.
#[derive(Clone, Debug)]
pub struct CallMention {
    pub id: GlobalId,
    /// Empty for a call in the body of another function.
    pub place: Range<usize>,
    /// Whether the function's name also serves as the name of a FROM item.
    pub names_item: bool,
    /// The innermost SECURITY DEFINER function in whose body the name stands.
    pub definer: Option<GlobalId>,
}

/// The name of a field of a composite type.
#[derive(Clone, Debug)]
pub struct FieldMention {
    pub ty: GlobalId,
    pub field: usize,
    pub place: Range<usize>,
}

/// The name of a type, a collation or a text search configuration that a user has made.
#[derive(Clone, Debug)]
pub struct TypeMention {
    pub id: GlobalId,
    /// The name of a configuration is a quoted constant, of which only the start is known.
    pub place: Range<usize>,
}

/// A quoted constant that is a value of an enum type, or an array of such.
#[derive(Clone, Debug)]
pub struct EnumMention {
    /// Where it begins; 0 if that is not known.
    pub position: usize,
    pub ty: SqlType,
    pub value: Row,
}

/// A relation of the catalog in FROM.
#[derive(Clone, Debug)]
pub struct RelationMention {
    pub id: GlobalId,
    pub place: Range<usize>,
    /// If set, only the alias can qualify the relation's columns.
    pub has_alias: bool,
    /// As [`CallMention::definer`].
    pub definer: Option<GlobalId>,
    name: Option<Rc<RelationName>>,
}

/// A column of such a relation, or all of its columns as a row.
#[derive(Clone, Debug)]
pub struct ColumnMention {
    /// An index into `Mentions::relations`.
    pub of: usize,
    /// From 1, as in `ColumnOrigin`.
    pub number: i16,
    /// Where the column's name is; none if it is part of a row, a star or USING.
    pub name: Option<Range<usize>>,
    /// Where the names before it are, and how many there are.
    pub qualifier: Option<(Range<usize>, usize)>,
}

/// An item of a select list without a name of its own.
#[derive(Clone, Debug)]
pub struct OutputMention {
    pub place: Range<usize>,
    /// The name that it has because of what it is.
    pub name: String,
}

impl Mentions {
    /// Whether both name the same relations and columns in the same order, whatever these are
    /// called.
    pub fn mean_the_same(&self, other: &Mentions) -> bool {
        let relations = |m: &Mentions| m.relations.iter().map(|r| r.id).collect::<Vec<_>>();
        let columns = |m: &Mentions| {
            let columns = m.columns.iter();
            columns.map(|c| (c.of, c.number)).collect::<Vec<_>>()
        };
        relations(self) == relations(other)
            && columns(self) == columns(other)
            && self.expanded_names == other.expanded_names
    }

    /// Adds what the body of a called function names. That has no places in this text.
    pub(crate) fn add_inlined(&mut self, body: Mentions) {
        let first = self.relations.len();
        for column in body.columns {
            let known = match column.name {
                Some(_) => &mut self.inlined_columns,
                None => &mut self.inlined_fields,
            };
            known.insert((body.relations[column.of].id, column.number));
            self.columns.push(ColumnMention {
                of: first + column.of,
                number: column.number,
                name: None,
                qualifier: None,
            });
        }
        self.relations.extend(
            body.relations
                .into_iter()
                .map(|of| RelationMention { place: 0..0, ..of }),
        );
        self.calls.extend(
            body.calls
                .into_iter()
                .map(|of| CallMention { place: 0..0, ..of }),
        );
        self.looked_up.extend(body.looked_up);
        self.inlined_columns.extend(body.inlined_columns);
        self.inlined_fields.extend(body.inlined_fields);
        self.inlined_objects.extend(
            body.types
                .iter()
                .map(|ty| ty.id)
                .chain(body.sequences)
                .chain(body.inlined_objects),
        );
    }

    /// Records that the text is a string body, whose own names are looked up for each call.
    pub(crate) fn look_up_own_names(&mut self) {
        let relations = self.relations.iter().filter(|of| !of.place.is_empty());
        let calls = self.calls.iter().filter(|call| !call.place.is_empty());
        let named = relations.map(|of| of.id).chain(calls.map(|call| call.id));
        let named = named
            .chain(self.types.iter().map(|ty| ty.id))
            .chain(self.sequences.iter().copied());
        self.looked_up.extend(named.map(|id| (id, None)));
    }

    /// Records that the text is the body of this SECURITY DEFINER function.
    pub(crate) fn set_definer(&mut self, function: GlobalId) {
        let definers = (self.relations.iter_mut().map(|of| &mut of.definer))
            .chain(self.calls.iter_mut().map(|call| &mut call.definer))
            .chain(self.looked_up.iter_mut().map(|(_, definer)| definer));
        definers.for_each(|definer| *definer = definer.or(Some(function)));
    }

    /// The relations that the bodies of a query's functions read.
    pub(crate) fn inlined_relations(&self) -> impl Iterator<Item = &RelationMention> {
        self.relations.iter().filter(|of| of.place.is_empty())
    }

    /// Whether a column of a relation is named.
    pub fn use_column(&self, relation: GlobalId, number: i16) -> bool {
        let mut columns = self.columns.iter();
        columns.any(|c| c.number == number && self.relations[c.of].id == relation)
    }

    /// The index of a column's relation, and whether that relation's name qualifies the column.
    fn relation_of(&self, column: &ScopeColumn) -> Option<(usize, bool)> {
        let relation = column.relation.as_ref()?;
        let is_of = |r: &RelationMention| r.name.as_ref().is_some_and(|n| Rc::ptr_eq(n, relation));
        if let Some(of) = self.relations.iter().position(is_of) {
            return Some((of, true));
        }
        let mut joined = self.joined.iter();
        let found = joined.find(|c| Rc::ptr_eq(&c.alias, relation) && c.name == column.name);
        found.map(|column| (column.of, false))
    }
}

fn place_of(ident: &Ident) -> Range<usize> {
    position(ident.span)..ident.span.end.column as usize
}

impl QueryContext<'_> {
    /// From now on, remembers what is named.
    pub(crate) fn with_mentions(mut self) -> Self {
        self.mentions = Some(RefCell::default());
        self
    }

    pub(crate) fn take_mentions(&self) -> Mentions {
        let mentions = self.mentions.as_ref();
        mentions.map_or_else(Mentions::default, RefCell::take)
    }
}

/// Notes the name of a user's type or collation.
pub(crate) fn note_type(qcx: &QueryContext<'_>, name: &Name, id: GlobalId, full_name: String) {
    let (start, end) = (name.position, name.end);
    if start == 0 {
        return;
    }
    qcx.uses.borrow_mut().push(NameUse {
        start,
        end,
        full_name,
    });
    if let Some(mentions) = &qcx.mentions {
        let place = start..end;
        mentions.borrow_mut().types.push(TypeMention { id, place });
    }
}

/// Notes a type or a relation that a routine's body names in a declaration.
pub(crate) fn mention_object(qcx: &QueryContext<'_>, id: GlobalId) {
    if let Some(mentions) = &qcx.mentions {
        mentions.borrow_mut().inlined_objects.insert(id);
    }
}

/// Notes the name of a field.
pub(super) fn mention_field(qcx: &QueryContext<'_>, ty: &SqlType, name: &Ident) {
    let (Some(mentions), SqlType::Composite(ty)) = (&qcx.mentions, ty) else {
        return;
    };
    if let Some(field) = ty.position(&fold(name)) {
        mentions.borrow_mut().fields.push(FieldMention {
            ty: GlobalId(u64::from(ty.oid)),
            field,
            place: place_of(name),
        });
    }
}

/// Notes a relation in FROM.
pub(super) fn mention_relation(
    qcx: &QueryContext<'_>,
    name: &Name,
    scope: &Scope,
    alias: Option<&TableAlias>,
) {
    mention_scope(qcx, scope, name.position..name.end, alias.is_some());
    if let (Some(mentions), Some(alias)) = (&qcx.mentions, alias)
        && !alias.columns.is_empty()
    {
        let mut mentions = mentions.borrow_mut();
        let of = scope.columns.iter().find_map(|c| mentions.relation_of(c));
        mentions.counted.extend(of.map(|(of, _)| of));
    }
}

/// The scope of a join under its alias.
pub(super) fn aliased_join(
    qcx: &QueryContext<'_>,
    scope: Scope,
    alias: &TableAlias,
) -> Result<Scope, SqlError> {
    let Some(mentions) = &qcx.mentions else {
        return alias_scope(scope, alias);
    };
    let aliased = alias_scope(scope.clone(), alias)?;
    let mut mentions = mentions.borrow_mut();
    for (before, column) in scope.columns.iter().zip(&aliased.columns) {
        let (Some((of, _)), Some(name)) = (mentions.relation_of(before), &column.relation) else {
            continue;
        };
        mentions.joined.push(JoinedColumn {
            alias: Rc::clone(name),
            name: column.name.clone(),
            of,
        });
        mentions
            .counted
            .extend((!alias.columns.is_empty()).then_some(of));
    }
    Ok(aliased)
}

/// Notes that the scope's columns are those of one relation of the catalog.
pub(crate) fn mention_scope(
    qcx: &QueryContext<'_>,
    scope: &Scope,
    place: Range<usize>,
    has_alias: bool,
) {
    let Some(mentions) = &qcx.mentions else {
        return;
    };
    let Some(column) = scope.columns.iter().find(|c| c.origin.is_some()) else {
        return;
    };
    if let Some(origin) = column.origin {
        mentions.borrow_mut().relations.push(RelationMention {
            id: origin.relation,
            place,
            has_alias,
            definer: None,
            name: column.relation.clone(),
        });
    }
}

/// Notes a column. `parts` is its name as written; nothing if the text does not name it.
pub(super) fn mention_column(qcx: &QueryContext<'_>, scope: &Scope, index: usize, parts: &[Ident]) {
    let name = parts.split_last();
    mention(
        qcx,
        scope,
        index,
        name.map(|(name, _)| name),
        name.map_or(&[], |(_, q)| q),
    );
}

/// Notes the columns of a relation whose name stands for a row.
pub(super) fn mention_row(qcx: &QueryContext<'_>, scope: &Scope, columns: &[usize], name: &Ident) {
    for (i, column) in columns.iter().enumerate() {
        let qualifiers = if i == 0 {
            std::slice::from_ref(name)
        } else {
            &[]
        };
        mention(qcx, scope, *column, None, qualifiers);
    }
}

fn mention(
    qcx: &QueryContext<'_>,
    scope: &Scope,
    index: usize,
    name: Option<&Ident>,
    qualifiers: &[Ident],
) {
    note_column(qcx, scope, index);
    let Some(mentions) = &qcx.mentions else {
        return;
    };
    let column = &scope.columns[index];
    let mut mentions = mentions.borrow_mut();
    let (Some((of, qualifies)), Some(origin)) = (mentions.relation_of(column), column.origin)
    else {
        return;
    };
    let qualifier = match (qualifiers.first(), qualifiers.last()) {
        (Some(first), Some(last)) if qualifies => {
            Some((place_of(first).start..place_of(last).end, qualifiers.len()))
        }
        (_, _) => None,
    };
    mentions.columns.push(ColumnMention {
        of,
        number: origin.number,
        name: name.map(place_of),
        qualifier,
    });
}

/// Notes an item of a select list that is named after what it is.
pub(super) fn mention_output(qcx: &QueryContext<'_>, expr: &Expr, name: &str) {
    let Some(mentions) = &qcx.mentions else {
        return;
    };
    let end = super::expr::end_of(expr);
    if end > 0 {
        mentions.borrow_mut().outputs.push(OutputMention {
            place: position(expr.span())..end,
            name: name.to_owned(),
        });
    }
}
