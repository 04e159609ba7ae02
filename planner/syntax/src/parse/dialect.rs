//! PostgreSQL's operators: how strongly they bind.
//!
//! sqlparser's dialect of PostgreSQL is right about nearly everything else, so all other questions
//! are passed on to it. It is asked method by method: a new version of sqlparser may have more of
//! them, and each has a default that suits no database in particular.

mod operand;
mod qualify;

use super::lex::keyword;
use operand::{opens_query, operand};
use sqlparser::ast::AccessExpr;
use sqlparser::ast::{BinaryOperator, ColumnOption, Expr, InTarget, UnaryOperator};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::any::TypeId;

#[derive(Debug)]
pub(super) struct Postgres;

const LIBRARY: PostgreSqlDialect = PostgreSqlDialect {};

/// The postfix operator of `(record).*`, which binds more strongly than any other.
pub(super) const ALL_FIELDS: &str = ".*";

/// Signs bind more strongly than COLLATE, AT TIME ZONE and `^`, and less than subscripts and `::`
/// (PostgreSQL 15, 4.1.6).
const SIGN: u8 = 125;
/// Every operator without a level of its own, and each written `OPERATOR(...)`.
const OTHER: u8 = 70;
/// Above all operators: an operand alone.
const OPERAND: u8 = u8::MAX;
/// Not an operator: the token ends the expression.
const NONE: u8 = 0;

macro_rules! as_the_library_says {
    ($($method:ident),* $(,)?) => {
        $(fn $method(&self) -> bool {
            LIBRARY.$method()
        })*
    };
}

impl Dialect for Postgres {
    /// sqlparser often branches on the dialect's type, so report its own PostgreSQL dialect.
    fn dialect(&self) -> TypeId {
        LIBRARY.dialect()
    }

    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        if let Err(error) = super::lex::depth::begin_operand(parser) {
            return Some(Err(error));
        }
        let token = parser.peek_token_ref();
        let (op, mut precedence) = match token.token {
            Token::Minus => (UnaryOperator::Minus, SIGN),
            Token::Plus => (UnaryOperator::Plus, SIGN),
            Token::Tilde => (UnaryOperator::BitwiseNot, OTHER),
            Token::AtSign => (UnaryOperator::PGAbs, OTHER),
            Token::DoubleExclamationMark => (UnaryOperator::PGPrefixFactorial, OTHER),
            Token::PGSquareRoot => (UnaryOperator::PGSquareRoot, OTHER),
            Token::PGCubeRoot => (UnaryOperator::PGCubeRoot, OTHER),
            _ => return operand(parser),
        };
        if is_spelled_out(token) {
            precedence = OTHER;
        }
        parser.advance_token();
        // Stored expressions are printed, and `- -x` would become a comment.
        let operand = parser
            .parse_subexpr(precedence)
            .map(|operand| match operand {
                Expr::UnaryOp { .. } if precedence == SIGN => Expr::Nested(Box::new(operand)),
                operand => operand,
            });
        Some(operand.map(|expr| Expr::UnaryOp {
            op,
            expr: Box::new(expr),
        }))
    }

    fn parse_infix(
        &self,
        parser: &mut Parser,
        left: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        let token = parser.peek_token_ref();
        if matches!(&token.token, Token::CustomBinaryOperator(name) if name == ALL_FIELDS) {
            return Some(Ok(all_fields(left.clone(), parser.next_token())));
        }
        if is_isnull(&token.token) {
            parser.advance_token();
            return Some(Ok(Expr::IsNull(Box::new(left.clone()))));
        }
        if let Some(word @ (Keyword::AND | Keyword::OR)) = keyword(token) {
            return Some(chain(parser, left, word, precedence));
        }
        // sqlparser accepts COLLATE only after a constant or a name.
        if keyword(token) == Some(Keyword::COLLATE) {
            parser.advance_token();
            let collation = parser.parse_object_name(false);
            return Some(collation.map(|collation| Expr::Collate {
                expr: Box::new(left.clone()),
                collation,
            }));
        }
        if begins_list(parser) {
            return Some(in_list(parser, left));
        }
        if let Some((words, op)) = like_all(parser) {
            (0..words).for_each(|_| parser.advance_token());
            return Some(all_of(parser, left, op));
        }
        let comparison = |op: &BinaryOperator| {
            use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
            matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
        };
        // `1 < x < 3` would compare a truth value.
        if precedence == LIBRARY.prec_value(Precedence::Eq)
            && matches!(left, Expr::BinaryOp { op, .. } if comparison(op))
        {
            return Some(parser.expected_ref("no second comparison", token));
        }
        let quantified = matches!(
            &parser.peek_nth_token_ref(1).token,
            Token::Word(w) if matches!(w.keyword, Keyword::ANY | Keyword::ALL | Keyword::SOME)
        ) && !matches!(token.token, Token::Word(_))
            && parser.peek_nth_token_ref(2).token == Token::LParen;
        if !quantified || matches!(precedence, NONE | OPERAND) {
            return None;
        }
        Some(any_or_all(parser, left))
    }

    fn parse_column_option(
        &self,
        parser: &mut Parser,
    ) -> Result<Option<Result<Option<ColumnOption>, ParserError>>, ParserError> {
        let identity = super::ddl::sequence::identity_option(parser)?;
        Ok(identity.map(|option| Ok(Some(option))))
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        plan::budget::checkpoint();
        let token = parser.peek_token_ref();
        let precedence = match &token.token {
            Token::Tilde
            | Token::TildeAsterisk
            | Token::ExclamationMarkTilde
            | Token::ExclamationMarkTildeAsterisk
            | Token::DoubleTilde
            | Token::DoubleTildeAsterisk
            | Token::ExclamationMarkDoubleTilde
            | Token::ExclamationMarkDoubleTildeAsterisk
            | Token::DoubleEq
            | Token::TwoWayArrow
            | Token::Spaceship => OTHER,
            Token::CustomBinaryOperator(name) if name == ALL_FIELDS => OPERAND - 1,
            // `:=` names an argument.
            Token::Assignment => NONE,
            Token::Word(word) => match word.keyword {
                // Operators of other databases; here they may be names.
                Keyword::XOR
                | Keyword::DIV
                | Keyword::RLIKE
                | Keyword::REGEXP
                | Keyword::MATCH
                | Keyword::GLOB
                | Keyword::MEMBER => NONE,
                // `SUBSTRING(text SIMILAR pattern ESCAPE character)`
                Keyword::SIMILAR if keyword(parser.peek_nth_token_ref(1)) != Some(Keyword::TO) => {
                    NONE
                }
                // `SELECT created at, ...`
                Keyword::AT if keyword(parser.peek_nth_token_ref(1)) != Some(Keyword::TIME) => NONE,
                // `DEFAULT 5 NOT NULL` is no test of 5.
                Keyword::NOT if keyword(parser.peek_nth_token_ref(1)) == Some(Keyword::NULL) => {
                    NONE
                }
                Keyword::OPERATOR => OTHER,
                _ if is_isnull(&token.token) => LIBRARY.prec_value(Precedence::Is),
                _ => return LIBRARY.get_next_precedence(parser),
            },
            _ if is_spelled_out(token) => OTHER,
            _ => return LIBRARY.get_next_precedence(parser),
        };
        Some(Ok(precedence))
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        LIBRARY.prec_value(precedence)
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        LIBRARY.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        LIBRARY.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        LIBRARY.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        LIBRARY.is_identifier_part(ch)
    }

    fn is_custom_operator_part(&self, ch: char) -> bool {
        LIBRARY.is_custom_operator_part(ch)
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        // If the expression after NOT or CASE fails to parse, sqlparser would take the keyword for
        // a name and lose the error.
        matches!(keyword, Keyword::NOT | Keyword::CASE)
            || LIBRARY.is_reserved_for_identifier(keyword)
    }

    /// ON is no name: it begins ON CONFLICT after the select list of an INSERT.
    fn is_column_alias(&self, keyword: &Keyword, parser: &mut Parser) -> bool {
        use Keyword::{ANALYZE, CLUSTER, END, EXCLUDE, EXPLAIN, FOR, ON, VALUES, VIEW};
        match keyword {
            ON | FOR => false,
            ANALYZE | CLUSTER | END | EXCLUDE | EXPLAIN | VALUES | VIEW => true,
            _ => LIBRARY.is_column_alias(keyword, parser),
        }
    }

    fn is_table_alias(&self, keyword: &Keyword, parser: &mut Parser) -> bool {
        if *keyword == Keyword::QUALIFY {
            return qualify::is_alias(parser);
        }
        *keyword == super::clauses::asof::JOIN_PREFIX || LIBRARY.is_table_alias(keyword, parser)
    }

    /// `lag(x IGNORE NULLS)`
    fn supports_window_function_null_treatment_arg(&self) -> bool {
        true
    }

    /// sqlparser calls this before it recurses for a nested join.
    fn supports_left_associative_joins_without_parens(&self) -> bool {
        plan::budget::checkpoint();
        LIBRARY.supports_left_associative_joins_without_parens()
    }

    /// `make_interval(days := 3)`
    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    as_the_library_says!(
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_add_column_if_not_exists,
        supports_aliased_function_args,
        supports_alter_column_type_using,
        supports_alter_user_as_alter_role,
        supports_array_typedef_with_brackets,
        supports_bitwise_shift_operators,
        supports_comma_separated_trim,
        supports_comment_on,
        supports_comment_optimizer_hint,
        supports_create_index_with_clause,
        supports_create_table_like_parenthesized,
        supports_cte_materialization,
        supports_empty_projections,
        supports_exclude_constraint,
        supports_explain_with_utility_options,
        supports_factorial_operator,
        supports_filter_during_aggregation,
        supports_geometric_types,
        supports_group_by_expr,
        supports_insert_table_alias,
        supports_interval_options,
        supports_listen_notify,
        supports_load_extension,
        supports_named_fn_args_with_colon_operator,
        supports_named_fn_args_with_expr_name,
        supports_nested_comments,
        supports_notnull_operator,
        supports_order_by_using_operator,
        supports_select_wildcard_with_alias,
        supports_set_names,
        supports_sql_option_without_value,
        supports_string_escape_constant,
        supports_tilde_like_match_operator,
        supports_xml_expressions,
    );
}

/// `(record).*`, as a chain of accesses that ends with a wildcard.
fn all_fields(record: Expr, star: TokenWithSpan) -> Expr {
    let (root, mut access_chain) = match record {
        Expr::CompoundFieldAccess { root, access_chain } => (root, access_chain),
        root => (Box::new(root), vec![]),
    };
    access_chain.push(AccessExpr::Dot(Expr::Wildcard(star.into())));
    Expr::CompoundFieldAccess { root, access_chain }
}

/// All of `a OR b OR c`, or of ANDs, as a balanced tree: generated conditions have thousands of
/// terms, and trees are walked by recursion.
fn chain(
    parser: &mut Parser,
    first: &Expr,
    word: Keyword,
    precedence: u8,
) -> Result<Expr, ParserError> {
    let op = match word {
        Keyword::AND => BinaryOperator::And,
        _ => BinaryOperator::Or,
    };
    let mut terms = vec![first.clone()];
    while parser.parse_keyword(word) {
        terms.push(parser.parse_subexpr(precedence)?);
    }
    while terms.len() > 1 {
        let mut pairs = Vec::with_capacity(terms.len().div_ceil(2));
        let mut rest = terms.into_iter();
        while let Some(left) = rest.next() {
            pairs.push(match rest.next() {
                None => left,
                Some(right) => Expr::BinaryOp {
                    left: Box::new(left),
                    op: op.clone(),
                    right: Box::new(right),
                },
            });
        }
        terms = pairs;
    }
    Ok(terms.remove(0))
}

/// `LIKE ALL (`, or a variant of it, as the number of its words and the operator that it stands
/// for. sqlparser knows LIKE ANY.
fn like_all(parser: &Parser) -> Option<(usize, BinaryOperator)> {
    let word = |n| keyword(parser.peek_nth_token_ref(n));
    let negated = word(0) == Some(Keyword::NOT);
    let at = usize::from(negated);
    let op = match (word(at)?, negated) {
        (Keyword::LIKE, false) => BinaryOperator::PGLikeMatch,
        (Keyword::LIKE, true) => BinaryOperator::PGNotLikeMatch,
        (Keyword::ILIKE, false) => BinaryOperator::PGILikeMatch,
        (Keyword::ILIKE, true) => BinaryOperator::PGNotILikeMatch,
        _ => return None,
    };
    let is_all = word(at + 1) == Some(Keyword::ALL)
        && parser.peek_nth_token_ref(at + 2).token == Token::LParen;
    is_all.then_some((at + 2, op))
}

/// Whether `IN ((` comes next: a query in more parentheses than needed, or a list of which the
/// first item begins with one. sqlparser expects the query.
fn begins_list(parser: &Parser) -> bool {
    let word = |n| keyword(parser.peek_nth_token_ref(n));
    let at = usize::from(word(0) == Some(Keyword::NOT));
    let opens = |n| parser.peek_nth_token_ref(n).token == Token::LParen;
    word(at) == Some(Keyword::IN) && opens(at + 1) && opens(at + 2)
}

fn in_list(parser: &mut Parser, left: &Expr) -> Result<Expr, ParserError> {
    let (expr, negated) = (Box::new(left.clone()), parser.parse_keyword(Keyword::NOT));
    parser.expect_keyword_is(Keyword::IN)?;
    parser.expect_token(&Token::LParen)?;
    let query = parser.maybe_parse(|parser| {
        let query = parser.parse_query()?;
        parser.expect_token(&Token::RParen)?;
        Ok(query)
    })?;
    if let Some(subquery) = query {
        return Ok(Expr::In {
            expr,
            target: InTarget::Subquery(subquery),
            negated,
            global: false,
        });
    }
    let list = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::In {
        expr,
        target: InTarget::List(list),
        negated,
        global: false,
    })
}

/// Parses the parenthesized operand of ALL.
fn all_of(parser: &mut Parser, left: &Expr, op: BinaryOperator) -> Result<Expr, ParserError> {
    let right = if opens_query(parser) {
        parser.parse_subexpr(OPERAND)?
    } else {
        parser.expect_token(&Token::LParen)?;
        let array = parser.parse_expr()?;
        parser.expect_token(&Token::RParen)?;
        array
    };
    Ok(Expr::AllOp {
        left: Box::new(left.clone()),
        compare_op: op,
        right: Box::new(right),
    })
}

/// An operator, ANY, SOME or ALL, and what follows them. sqlparser knows them only after
/// comparisons, and only some queries in them.
fn any_or_all(parser: &mut Parser, left: &Expr) -> Result<Expr, ParserError> {
    let op = match parser.next_token().token {
        Token::Eq | Token::DoubleEq => BinaryOperator::Eq,
        Token::Neq => BinaryOperator::NotEq,
        Token::Lt => BinaryOperator::Lt,
        Token::LtEq => BinaryOperator::LtEq,
        Token::Gt => BinaryOperator::Gt,
        Token::GtEq => BinaryOperator::GtEq,
        other => BinaryOperator::Custom(other.to_string()),
    };
    let is_any = keyword(&parser.next_token()) != Some(Keyword::ALL);
    Ok(match all_of(parser, left, op)? {
        Expr::AllOp {
            left,
            compare_op,
            right,
        } if is_any => Expr::AnyOp {
            left,
            compare_op,
            right,
            is_some: false,
        },
        all => all,
    })
}

pub(super) fn is_isnull(token: &Token) -> bool {
    matches!(token, Token::Word(w) if w.quote_style.is_none() && w.value.eq_ignore_ascii_case("isnull"))
}

/// Whether an operator was written `OPERATOR(pg_catalog.*)`: the token is the plain operator, but
/// its place in the text is longer.
fn is_spelled_out(token: &TokenWithSpan) -> bool {
    let span = token.span;
    let length = span.end.column.saturating_sub(span.start.column);
    length > "operator()".len() as u64
        && !matches!(token.token, Token::Word(_) | Token::CustomBinaryOperator(_))
}

#[cfg(test)]
mod tests {
    use crate::ast::sql::Expr;
    use crate::parse::parse_expr;

    /// PostgreSQL 15, 4.1.6, table 4.2, from the strongest on; those of the marked levels do not
    /// associate.
    const LEVELS: [(&[&str], bool); 10] = [
        (&["at time zone"], true),
        (&["^"], true),
        (&["*", "/", "%"], true),
        (&["+", "-"], true),
        (
            &[
                "||",
                "|",
                "&",
                "#",
                "<<",
                ">>",
                "&&",
                "@>",
                "~",
                "!~*",
                "~~",
                "<->",
                "operator(pg_catalog.*)",
            ],
            true,
        ),
        (&["like", "not ilike"], false),
        (&["<", ">", "=", "<=", ">=", "<>", "!="], false),
        (&["is distinct from"], false),
        (&["and"], true),
        (&["or"], true),
    ];
    /// The levels after which the prefix operators come that are no signs, and NOT.
    const OTHERS: usize = 4;
    const TESTS: usize = 7;

    /// Prints an expression so that the grouping of its operands shows.
    fn shape(expr: &Expr) -> String {
        match expr {
            Expr::Identifier(name) => name.value.clone(),
            Expr::BinaryOp { left, right, .. }
            | Expr::IsDistinctFrom(left, right)
            | Expr::Like {
                expr: left,
                pattern: right,
                ..
            }
            | Expr::ILike {
                expr: left,
                pattern: right,
                ..
            }
            | Expr::AtTimeZone {
                timestamp: left,
                time_zone: right,
            } => format!("({} {})", shape(left), shape(right)),
            Expr::UnaryOp { expr, .. } => format!("(prefix {})", shape(expr)),
            Expr::IsNull(expr) | Expr::IsNotNull(expr) => format!("({} postfix)", shape(expr)),
            other => panic!("unexpected {other}"),
        }
    }

    fn check(text: &str, expected: &str) {
        let expr = parse_expr(text).unwrap_or_else(|e| panic!("{text}: {e}"));
        assert_eq!(shape(&expr), expected, "{text}");
    }

    fn operators() -> impl Iterator<Item = (usize, bool, &'static str)> {
        let levels = LEVELS.iter().enumerate();
        levels.flat_map(|(level, (ops, associates))| {
            ops.iter().map(move |op| (level, *associates, *op))
        })
    }

    #[test]
    fn of_two_operators_the_stronger_binds_first() {
        for (first_level, associates, first) in operators() {
            for (second_level, _, second) in operators() {
                let text = format!("a {first} b {second} c");
                if first_level == second_level && !associates {
                    // sqlparser accepts such a chain if the first operator is a keyword.
                    let is_symbol = |op: &str| !op.contains(char::is_alphabetic);
                    if is_symbol(first) {
                        assert!(parse_expr(&text).is_err(), "{text}");
                    }
                    continue;
                }
                let expected = if first_level <= second_level {
                    "((a b) c)"
                } else {
                    "(a (b c))"
                };
                check(&text, expected);
            }
        }
    }

    #[test]
    fn prefix_and_postfix_operators_have_levels_too() {
        for (level, _, op) in operators() {
            for sign in ["-", "+"] {
                check(&format!("{sign} a {op} b"), "((prefix a) b)");
            }
            for (prefix, own) in [
                ("~", OTHERS),
                ("@", OTHERS),
                ("|/", OTHERS),
                ("operator(pg_catalog.-)", OTHERS),
                ("not", TESTS + 1),
            ] {
                let expected = if level < own {
                    "(prefix (a b))"
                } else {
                    "((prefix a) b)"
                };
                check(&format!("{prefix} a {op} b"), expected);
            }
            if level == TESTS {
                continue;
            }
            for postfix in ["is null", "isnull", "is not null", "notnull"] {
                let expected = if level < TESTS {
                    "((a b) postfix)"
                } else {
                    "(a (b postfix))"
                };
                check(&format!("a {op} b {postfix}"), expected);
            }
        }
    }
}
