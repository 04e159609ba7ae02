//! Bounds the depth of a syntax tree before it is built.
//!
//! sqlparser limits its own recursion, but builds chains in loops: `a + b + c`, `int[][][]` and
//! `q UNION r UNION s` become trees as deep as they are long. `Clone`, `Drop` and `Display` of such
//! a tree recurse and cannot fail. So the tokens are counted first. The count is an upper bound:
//! the depth at one level of brackets is that of its chains plus that of the deepest level inside.

use super::keyword;
use repr::SqlError;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Operators in a row; joins; clauses of a MERGE; items of a FROM clause.
pub const CHAIN_MAX: usize = 1000;

/// Up to so many branches of a CASE are planned as a chain. More make it no deeper.
pub const CASE_CHAIN_MAX: usize = 100;

/// The depth of a whole statement. Set operations and WITH queries have no other limit.
const DEPTH_MAX: usize = 3000;

/// The number of set operations that count as one level: generated scripts have thousands, and most
/// passes take them in a loop.
const SET_OPERATIONS_PER_LEVEL: usize = 4;

/// A join that comes before the condition of another one is nested in it. sqlparser recurses for
/// that without a limit, and with large frames. Names can hide such joins from the count, so the
/// dialect also measures the stack at each one.
const LEVELS_PER_NESTED_JOIN: usize = 30;

/// Conditions joined by AND and OR are planned by going through all pairs of them here and there.
const TERMS_MAX: usize = 10_000;

/// One level of brackets.
#[derive(Default)]
struct BracketDepth {
    item: ListItem,
    /// The depth of the deepest item so far, and of the deepest level inside.
    deepest_item: usize,
    deepest_inside: usize,
    /// Chains of WITH queries and of set operations continue after a comma.
    with_queries: usize,
    set_operations: usize,
    /// The keyword of the previous token.
    last_keyword: Option<Keyword>,
    expects_name: bool,
}

/// The lengths of the chains within one list item.
#[derive(Default)]
struct ListItem {
    /// Since the last WHEN, or AND or OR, whose terms make a balanced tree.
    operators: usize,
    /// Operators before the last CASE. An AND inside of it does not end their chain.
    before_case: usize,
    /// The longest chain that a WHEN has ended. Operators after the END continue it.
    longest_branch: usize,
    steps: usize,
    /// WHENs, and the CASEs that they may belong to.
    branches: usize,
    cases: usize,
    terms: usize,
    /// BETWEENs whose AND is to come.
    betweens: usize,
    /// Joins whose ON or USING is to come.
    open_joins: usize,
    /// The next JOIN has no condition.
    is_unconditional: bool,
}

impl ListItem {
    fn add(&mut self, word: Keyword) {
        match word {
            Keyword::AND if self.betweens > 0 => self.betweens -= 1,
            Keyword::AND | Keyword::OR => {
                self.operators = self.before_case;
                self.terms += 1;
            }
            Keyword::ON | Keyword::USING => self.open_joins = self.open_joins.saturating_sub(1),
            Keyword::CASE => {
                self.before_case = self.operators;
                self.cases += 1;
            }
            Keyword::END => {
                self.operators = self.operators.max(std::mem::take(&mut self.longest_branch))
            }
            Keyword::WHEN => {
                self.longest_branch = self.longest_branch.max(self.operators);
                self.operators = self.before_case;
                self.branches += 1;
            }
            Keyword::BETWEEN => {
                self.betweens += 1;
                self.operators += 1;
            }
            Keyword::NOT
            | Keyword::NOTNULL
            | Keyword::IN
            | Keyword::LIKE
            | Keyword::ILIKE
            | Keyword::SIMILAR
            | Keyword::OVERLAPS
            | Keyword::OPERATOR
            | Keyword::IS
            | Keyword::COLLATE
            | Keyword::AT => self.operators += 1,
            Keyword::CROSS | Keyword::NATURAL => self.is_unconditional = true,
            Keyword::JOIN => {
                self.open_joins += usize::from(!std::mem::take(&mut self.is_unconditional));
                self.steps += 1;
            }
            Keyword::APPLY | Keyword::STRAIGHT_JOIN => self.steps += 1,
            _ => {}
        }
    }

    fn is_too_long(&self) -> bool {
        self.operators.max(self.steps) > CHAIN_MAX || self.terms > TERMS_MAX
    }
}

impl BracketDepth {
    fn add(&mut self, token: &TokenWithSpan, next: Option<&TokenWithSpan>) {
        // sqlparser takes any word for a name where it expects one.
        let is_name = self.expects_name;
        let word_before = self.last_keyword;
        self.last_keyword =
            keyword(token).filter(|word| !is_name || *word == Keyword::MATERIALIZED);
        self.expects_name = matches!(token.token, Token::Period | Token::DoubleColon)
            || matches!(self.last_keyword, Some(Keyword::AS | Keyword::COLLATE));
        match &token.token {
            Token::Comma => self.item = ListItem::default(),
            Token::LParen => {
                let is_with = matches!(word_before, Some(Keyword::AS | Keyword::MATERIALIZED));
                self.with_queries += usize::from(is_with);
            }
            Token::Period | Token::SingleQuotedString(_) | Token::Number(..) => {}
            Token::Word(_) if is_name => {}
            word if crate::parse::dialect::is_isnull(word) => self.item.operators += 1,
            Token::Word(word) => match word.keyword {
                Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT => {
                    if next.is_some_and(begins_branch) {
                        self.item = ListItem::default();
                    }
                    self.set_operations += 1;
                }
                word => self.item.add(word),
            },
            _ => self.item.operators += 1,
        }
        let item = &self.item;
        let branches = item.branches.min(item.cases * CASE_CHAIN_MAX);
        let depth =
            item.operators + branches + item.steps + item.open_joins * LEVELS_PER_NESTED_JOIN;
        self.deepest_item = self.deepest_item.max(depth);
    }

    fn depth(&self) -> usize {
        let queries = self.with_queries + self.set_operations / SET_OPERATIONS_PER_LEVEL;
        1 + queries + self.deepest_item + self.deepest_inside
    }
}

/// Refuses statements whose trees would be too deep to walk.
pub(crate) fn check(tokens: &[TokenWithSpan]) -> Result<(), SqlError> {
    let (mut level, mut outer) = (BracketDepth::default(), Vec::<BracketDepth>::new());
    let mut tokens = tokens.iter().peekable();
    loop {
        let (token, next) = (tokens.next(), tokens.peek().copied());
        match token {
            None if outer.is_empty() => return Ok(()),
            Some(open) if matches!(open.token, Token::LParen | Token::LBracket | Token::LBrace) => {
                level.add(open, next);
                outer.push(std::mem::take(&mut level));
            }
            Some(t) if !matches!(t.token, Token::RParen | Token::RBracket | Token::RBrace) => {
                level.add(t, next);
            }
            // The end of the text closes all brackets.
            Some(_) | None => {
                if let Some(around) = outer.pop() {
                    let inside = std::mem::replace(&mut level, around).depth();
                    level.deepest_inside = level.deepest_inside.max(inside);
                }
            }
        }
        if level.item.is_too_long() || level.depth() + outer.len() > DEPTH_MAX {
            return Err(SqlError::too_complex());
        }
    }
}

/// Whether a token after UNION, EXCEPT or INTERSECT shows that a query follows.
fn begins_branch(token: &TokenWithSpan) -> bool {
    use Keyword::{ALL, DISTINCT, SELECT, TABLE, VALUES};
    token.token == Token::LParen
        || matches!(
            keyword(token),
            Some(ALL | DISTINCT | SELECT | TABLE | VALUES)
        )
}

/// Called before each operand. sqlparser would take AND, OR, WHEN and the set operators for names
/// there, and [`check`] relies on their ending a chain.
pub(crate) fn begin_operand(parser: &Parser) -> Result<(), ParserError> {
    plan::budget::checkpoint();
    let token = parser.peek_token_ref();
    match keyword(token) {
        Some(
            Keyword::AND
            | Keyword::OR
            | Keyword::WHEN
            | Keyword::UNION
            | Keyword::EXCEPT
            | Keyword::INTERSECT,
        ) => parser.expected_ref("an expression", token),
        _ => Ok(()),
    }
}
