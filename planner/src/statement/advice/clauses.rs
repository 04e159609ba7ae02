//! Cuts the tokens of a SELECT into its clauses, conditions and aggregates.
//!
//! Tokens keep the user's spelling, and all of PostgreSQL's syntax. The syntax tree would lose the
//! clauses that it has no fields for.

use crate::func::is_aggregate;
use crate::query::expr::json::is_json_aggregate;
use std::fmt;
use syntax::scan::{Kind, Token};

const CLAUSES: [&str; 11] = [
    "from", "where", "group", "having", "window", "qualify", "order", "limit", "offset", "fetch",
    "for",
];
/// These name no column.
const WORDS_OF_EXPRESSIONS: [&str; 9] = [
    "case", "when", "then", "else", "end", "null", "from", "time", "zone",
];
const ENDS: [&str; 4] = ["union", "intersect", "except", ";"];

/// Consecutive tokens, with balanced parentheses.
#[derive(Clone, Copy, Default)]
pub(super) struct Text<'a>(&'a [Token<'a>]);

impl fmt::Display for Text<'_> {
    /// Comments become single spaces.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, token)| {
            let space = if at > 0 && !token.space.is_empty() {
                " "
            } else {
                ""
            };
            write!(f, "{space}{}", token.text)
        })
    }
}

impl<'a> Text<'a> {
    /// The tokens outside of parentheses, brackets and CASE, with their positions, up to the one that
    /// closes something that was not opened here. Those that open and close are among them.
    fn outer(self) -> impl Iterator<Item = (usize, &'a Token<'a>)> {
        let mut depth = 0usize;
        let all = self.0.iter().enumerate().map_while(move |(at, token)| {
            let is_name = at > 0 && self.0[at - 1].is_any(&[".", "as"]) && token.kind == Kind::Word;
            if !is_name && token.is_any(&[")", "]", "end"]) {
                depth = depth.checked_sub(1)?;
            }
            let is_outer = depth == 0;
            depth += usize::from(!is_name && token.is_any(&["(", "[", "case"]));
            Some(is_outer.then_some((at, token)))
        });
        all.flatten()
    }

    fn split(self, mut is_separator: impl FnMut(&Token<'_>) -> bool) -> Vec<Text<'a>> {
        let (mut parts, mut start) = (vec![], 0);
        for (at, _) in self.outer().filter(|(_, token)| is_separator(token)) {
            parts.push(Text(&self.0[start..at]));
            start = at + 1;
        }
        parts.push(Text(&self.0[start..]));
        parts.retain(|part| !part.0.is_empty());
        parts
    }

    /// The number of tokens up to the parenthesis that closes the first one.
    fn group_length(self) -> Option<usize> {
        self.0.first().filter(|token| token.is("("))?;
        self.outer().nth(1).map(|(at, _)| at + 1)
    }

    fn without_parentheses(mut self) -> Text<'a> {
        while self.group_length() == Some(self.0.len()) && !self.0[1].is_any(&["select", "with"]) {
            self = Text(&self.0[1..self.0.len() - 1]);
        }
        self
    }

    pub fn is_column(self) -> bool {
        let mut tokens = self.0.iter().enumerate();
        tokens.all(|(at, token)| match at % 2 {
            0 => identifier(token).is_some(),
            _ => token.is("."),
        })
    }

    /// The `t` of `t.*`.
    pub fn table_of_star(self) -> Option<Text<'a>> {
        let [table @ .., dot, star] = self.0 else {
            return None;
        };
        (dot.is(".") && star.is("*")).then_some(Text(table))
    }

    /// The number of an output column that stands in GROUP BY.
    pub fn position(self) -> Option<usize> {
        let [number] = self.0 else { return None };
        number.text.parse().ok()
    }

    /// A name for the value: that of the last column in it.
    pub fn name(self) -> String {
        let is_column = |at: &usize| {
            !self
                .0
                .get(at + 1)
                .is_some_and(|next| next.is_any(&["(", ".", "time"]))
                && (*at == 0 || !self.0[at - 1].is_any(&["::", ":", "as"]))
                && !self.0[*at].is_any(&WORDS_OF_EXPRESSIONS)
                || at + 1 == self.0.len() && self.is_column()
        };
        let mut columns = (0..self.0.len()).rev().filter(is_column);
        let name = columns.find_map(|at| identifier(&self.0[at]));
        name.unwrap_or_else(|| "key".to_owned())
    }
}

fn identifier(token: &Token<'_>) -> Option<String> {
    match token.kind {
        Kind::Word => Some(token.text.to_ascii_lowercase()),
        Kind::QuotedName => {
            let name = token.text.strip_prefix('"')?.strip_suffix('"')?;
            Some(name.replace("\"\"", "\""))
        }
        _ => None,
    }
}

pub(super) fn is_aggregate_name(token: &Token<'_>) -> bool {
    identifier(token).is_some_and(|name| is_aggregate(&name) || is_json_aggregate(&name))
}

/// An item of a select list.
pub(super) struct Item<'a> {
    pub value: Text<'a>,
    alias: Option<String>,
}

impl<'a> Item<'a> {
    fn new(text: Text<'a>) -> Item<'a> {
        let (value, alias) = match text.0 {
            [value @ .., word, alias] if word.is("as") => (value, identifier(alias)),
            [.., last, alias]
                if (last.is_any(&[")", "end"])
                    || Text(&text.0[..text.0.len() - 1]).is_column() && !last.is("."))
                    && !alias.is("end")
                    && identifier(alias).is_some() =>
            {
                (&text.0[..text.0.len() - 1], identifier(alias))
            }
            all => (all, None),
        };
        let value = Text(value);
        Item { value, alias }
    }

    pub fn name(&self) -> String {
        self.alias.clone().unwrap_or_else(|| self.value.name())
    }
}

/// A call of an aggregate.
pub(super) struct Aggregate<'a> {
    pub function: String,
    /// The arguments, with FILTER and WITHIN GROUP.
    pub rest: Text<'a>,
    arguments: Text<'a>,
}

impl Aggregate<'_> {
    /// The name of a column with this function of the arguments.
    pub fn name(&self, function: &str) -> String {
        match self.arguments.0 {
            [_, star, _] if star.is("*") => function.to_owned(),
            _ => format!("{function}_{}", self.arguments.name()),
        }
    }
}

/// A condition with one operator, or with IN, BETWEEN or LIKE.
pub(super) struct Comparison<'a> {
    pub left: Text<'a>,
    /// For a list or a range, its first value.
    pub right: Text<'a>,
    pub is_equality: bool,
}

impl<'a> Comparison<'a> {
    pub fn of(condition: Text<'a>) -> Option<Comparison<'a>> {
        const OTHERS: [&str; 10] = [
            "<", "<=", ">", ">=", "<>", "!=", "between", "like", "ilike", "not",
        ];
        if condition.outer().any(|(_, token)| token.is("or")) {
            return None;
        }
        let mut tokens = condition.outer();
        let (at, operator) =
            tokens.find(|(_, of)| of.is_any(&["=", "in"]) || of.is_any(&OTHERS))?;
        let after = at + 1 + usize::from(operator.is("not"));
        let right = Text(condition.0.get(after..)?).without_parentheses();
        Some(Comparison {
            left: Text(&condition.0[..at]).without_parentheses(),
            right: *right.split(|token| token.is_any(&[",", "and"])).first()?,
            is_equality: operator.is_any(&["=", "in"]),
        })
    }
}

/// One SELECT, without those that it is combined with.
#[derive(Default)]
pub(super) struct Select<'a> {
    pub items: Vec<Item<'a>>,
    pub from: Text<'a>,
    is_distinct: bool,
    selection: Text<'a>,
    group_by: Text<'a>,
    /// HAVING, QUALIFY and ORDER BY.
    after_grouping: Vec<Text<'a>>,
}

impl<'a> Select<'a> {
    /// All SELECTs of a statement, also the nested ones.
    pub fn all(tokens: &'a [Token<'a>]) -> impl Iterator<Item = Select<'a>> {
        let starts = (0..tokens.len()).filter(|at| tokens[*at].is("select"));
        starts.map(|at| Select::new(Text(&tokens[at + 1..])))
    }

    fn new(text: Text<'a>) -> Select<'a> {
        let (mut starts, mut end) = (vec![], 0);
        for (at, token) in text.outer().take_while(|(_, token)| !token.is_any(&ENDS)) {
            let is_inside = at > 0 && text.0[at - 1].is_any(&[".", "as", "within", "distinct"]);
            starts.extend((token.is_any(&CLAUSES) && !is_inside).then_some(at));
            end = at + 1;
        }
        starts.push(end);
        let mut select = Select::default();
        let mut items = &text.0[..starts[0]];
        if let [distinct, rest @ ..] = items
            && distinct.is("distinct")
        {
            (items, select.is_distinct) = (rest, !rest.first().is_some_and(|of| of.is("on")));
        }
        let items = Text(items).split(|token| token.is(","));
        select.items = items.into_iter().map(Item::new).collect();
        for pair in starts.windows(2) {
            let (word, clause) = (&text.0[pair[0]], &text.0[pair[0] + 1..pair[1]]);
            match word.text.to_ascii_lowercase().as_str() {
                "from" => select.from = Text(clause),
                "where" => select.selection = Text(clause),
                "group" => select.group_by = Text(clause.get(1..).unwrap_or_default()),
                _ => select.after_grouping.push(Text(clause)),
            }
        }
        select
    }

    pub fn aggregates_rows(&self) -> bool {
        let has_groups = !self.group_keys().is_empty() || !self.aggregates().is_empty();
        has_groups && !self.from.0.is_empty()
    }

    pub fn group_keys(&self) -> Vec<Text<'a>> {
        if self.is_distinct && self.group_by.0.is_empty() && self.aggregates().is_empty() {
            return self.items.iter().map(|item| item.value).collect();
        }
        self.group_by.split(|token| token.is(","))
    }

    /// The item that a key of GROUP BY names by its number or its alias.
    pub fn item_of(&self, key: Text<'_>) -> Option<&Item<'a>> {
        if let Some(position) = key.position() {
            return self.items.get(position.checked_sub(1)?);
        }
        let [name] = key.0 else { return None };
        let name = Some(identifier(name)?);
        self.items.iter().find(|item| item.alias == name)
    }

    /// The conjuncts of WHERE.
    pub fn conjuncts(&self) -> Vec<Text<'a>> {
        let (mut open, mut conjuncts) = (vec![self.selection], vec![]);
        while let Some(condition) = open.pop() {
            let condition = condition.without_parentheses();
            let mut is_between = false;
            let parts = condition.split(|token| {
                is_between |= token.is("between");
                token.is("and") && !std::mem::take(&mut is_between)
            });
            if parts.len() > 1 && !condition.outer().any(|(_, token)| token.is("or")) {
                open.extend(parts.into_iter().rev());
            } else if !parts.is_empty() {
                conjuncts.push(condition);
            }
        }
        conjuncts
    }

    /// The calls of aggregates, without those of windows and of subqueries.
    pub fn aggregates(&self) -> Vec<Aggregate<'a>> {
        let mut found = vec![];
        let items = self.items.iter().map(|item| item.value);
        for Text(mut rest) in items.chain(self.after_grouping.iter().copied()) {
            while let [first, after @ ..] = rest {
                let is_subquery = after
                    .first()
                    .is_some_and(|of| of.is_any(&["select", "with"]));
                let call = call_at(first, after);
                let skipped = match &call {
                    Some(call) => Some(1 + call.rest.0.len()),
                    None => Text(rest).group_length().filter(|_| is_subquery),
                };
                found.extend(call);
                rest = &rest[skipped.unwrap_or(1)..];
            }
        }
        found
    }
}

fn call_at<'a>(name: &Token<'_>, after: &'a [Token<'a>]) -> Option<Aggregate<'a>> {
    let arguments = Text(after)
        .group_length()
        .filter(|_| is_aggregate_name(name))?;
    let mut end = arguments;
    for (word, length) in [("within", 2), ("filter", 1)] {
        if after.get(end).is_some_and(|token| token.is(word)) {
            end += length + Text(after.get(end + length..)?).group_length()?;
        }
    }
    (!after.get(end).is_some_and(|token| token.is("over"))).then_some(Aggregate {
        function: identifier(name)?,
        rest: Text(&after[..end]),
        arguments: Text(&after[..arguments]),
    })
}
