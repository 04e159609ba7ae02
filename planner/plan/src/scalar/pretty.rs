//! Definitions without the parentheses that only a parser needs, as psql's `\d` shows them.

/// Takes off the parentheses around the whole, around what is converted, and around the terms of
/// AND, OR and NOT.
pub fn pretty(text: &str) -> String {
    let pairs = pairs(text);
    let mut dropped = vec![];
    for (open, close) in &pairs {
        let (before, after) = (text[..*open].trim_end(), text[close + 1..].trim_start());
        let inside = &text[open + 1..*close];
        let whole = |t: &str, of: char| t.chars().all(|c| c == of);
        let is_outermost = whole(before, '(') && whole(after, ')') && before.len() == after.len();
        let last_word = before.rsplit(|c: char| !c.is_ascii_alphabetic()).next();
        let follows_term = matches!(last_word, Some("AND" | "OR" | "NOT"));
        let is_argument = !follows_term
            && text[..*open].ends_with(|c: char| c.is_alphanumeric() || "_\"".contains(c))
            || matches!(last_word, Some("ANY" | "ALL" | "IN"));
        let precedes_term = after.starts_with("AND ") || after.starts_with("OR ");
        let words = Words::of(inside);
        let is_term = (follows_term || precedes_term)
            && !words.or
            && !words.quantified
            && !(words.and && last_word == Some("NOT"));
        let is_converted = after.starts_with("::") && !words.operator;
        if !is_argument && (is_outermost || is_term || is_converted) {
            dropped.extend([*open, *close]);
        }
    }
    let kept = text.char_indices().filter(|(at, _)| !dropped.contains(at));
    kept.map(|(_, c)| c).collect()
}

/// The places of parentheses that belong together, without those in quotes.
fn pairs(text: &str) -> Vec<(usize, usize)> {
    let (mut open, mut pairs, mut quote) = (vec![], vec![], None);
    for (at, c) in text.char_indices() {
        match (quote, c) {
            (Some(q), c) if q == c => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '(') => open.push(at),
            (None, ')') => pairs.extend(open.pop().map(|start| (start, at))),
            (None, _) => {}
        }
    }
    pairs
}

/// The keywords and operators in a text outside of quotes, parentheses and brackets.
#[derive(Default)]
struct Words {
    and: bool,
    or: bool,
    quantified: bool,
    operator: bool,
}

impl Words {
    fn of(text: &str) -> Words {
        let (mut depth, mut quote, mut plain) = (0_usize, None, String::new());
        for c in text.chars() {
            match (quote, c) {
                (Some(q), c) if q == c => quote = None,
                (Some(_), _) => {}
                (None, '\'' | '"') => quote = Some(c),
                (None, '(' | '[') => depth += 1,
                (None, ')' | ']') => depth = depth.saturating_sub(1),
                (None, c) if depth == 0 => plain.push(c),
                (None, _) => {}
            }
        }
        let has = |word: &str| plain.split_whitespace().any(|w| w == word);
        Words {
            and: has("AND"),
            or: has("OR"),
            quantified: has("ANY") || has("ALL"),
            operator: ["AND", "OR", "NOT", "IS"].into_iter().any(has)
                || plain.contains(|c| "+-*/<>=~!@#%^&|?".contains(c)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::pretty;

    #[test]
    fn parentheses_go_where_nothing_needs_them() {
        for (text, wanted) in [
            ("(score > 0)", "score > 0"),
            (
                "((score >= (0)::numeric) AND (score < (1000)::numeric))",
                "score >= 0::numeric AND score < 1000::numeric",
            ),
            ("lower((name)::text)", "lower(name::text)"),
            ("((a = 1) OR (b IS NULL))", "a = 1 OR b IS NULL"),
            (
                "(((a = 1) OR (b = 2)) AND (c = 3))",
                "(a = 1 OR b = 2) AND c = 3",
            ),
            ("(a = ANY (ARRAY[1, 2]))", "a = ANY (ARRAY[1, 2])"),
            ("((a + b) > 0)", "(a + b) > 0"),
            ("((a + b))::numeric", "(a + b)::numeric"),
            ("(a = '(x)'::text)", "a = '(x)'::text"),
            ("(NOT (a = 1))", "NOT a = 1"),
            ("(a > 0) AND f(b)", "a > 0 AND f(b)"),
        ] {
            assert_eq!(pretty(text), wanted);
        }
    }
}
