//! Loops, and what leaves them.

use super::{Body, one};
use crate::ast::{BlockStatement, Loop, LoopKind, Rows};
use crate::error::unsupported_feature;
use crate::parse::Parse;
use repr::{SqlError, SqlState};

impl Body<'_> {
    /// The beginning of a loop up to LOOP; `None` if there is none.
    pub(super) fn loop_kind(&mut self) -> Parse<Option<LoopKind>> {
        if self.accept("LOOP") {
            return Ok(Some(LoopKind::Forever));
        }
        if self.accept("WHILE") {
            return Ok(Some(LoopKind::While(self.value(&["LOOP"])?)));
        }
        if self.accept("FOREACH") {
            let targets = self.targets()?;
            if self.is(self.at, "SLICE") {
                return Err(unsupported_feature("SLICE in FOREACH"));
            }
            self.expect("IN")?;
            self.expect("ARRAY")?;
            let from = self.at;
            self.skip(|body, depth| depth == 0 && body.is(body.at, "LOOP"));
            let query = one(&format!("SELECT unnest({})", self.text_from(from)))?;
            self.expect("LOOP")?;
            let rows = Rows::Query(query);
            return Ok(Some(LoopKind::Rows { targets, rows }));
        }
        if self.accept("FOR") {
            return self.for_loop().map(Some);
        }
        Ok(None)
    }

    /// Parses the loop header after FOR.
    fn for_loop(&mut self) -> Parse<LoopKind> {
        let targets = self.targets()?;
        self.expect("IN")?;
        if self.accept("EXECUTE") {
            let (command, _) = self.command(&["LOOP"])?;
            self.expect("LOOP")?;
            let rows = Rows::Execute(command);
            return Ok(LoopKind::Rows { targets, rows });
        }
        let reverse = self.accept("REVERSE");
        let from = self.at;
        self.skip(|body, depth| depth == 0 && body.is(body.at, "LOOP"));
        let text = self.text_from(from).to_owned();
        self.expect("LOOP")?;
        let Some((lower, upper)) = split(&text, "..") else {
            let rows = Rows::Query(one(&text)?);
            return Ok(LoopKind::Rows { targets, rows });
        };
        let (upper, by) = match split(upper, " by ") {
            Some((upper, by)) => (upper, Some(one(&format!("SELECT {by}"))?)),
            None => (upper, None),
        };
        let [variable] = <[_; 1]>::try_from(targets).map_err(|_| {
            SqlError::new(
                SqlState::SYNTAX_ERROR,
                "integer FOR loop must have only one target variable",
            )
        })?;
        Ok(LoopKind::Range {
            variable: variable.name,
            from: one(&format!("SELECT {lower}"))?,
            to: one(&format!("SELECT {upper}"))?,
            by,
            reverse,
        })
    }

    pub(super) fn rest_of_loop(
        &mut self,
        label: Option<String>,
        kind: LoopKind,
    ) -> Parse<BlockStatement> {
        let statements = self.statements(&["END"])?;
        self.expect("END")?;
        self.expect("LOOP")?;
        self.label_again(label.as_deref())?;
        self.semicolon()?;
        Ok(BlockStatement::Loop(Loop {
            label,
            kind,
            statements,
        }))
    }

    /// Parses the rest of EXIT or CONTINUE.
    pub(super) fn leave(&mut self, goes_on: bool) -> Parse<BlockStatement> {
        let is_label = self.peek().is_some_and(|_| !self.is(self.at, "WHEN"))
            && !self.ends(&sqlparser::tokenizer::Token::SemiColon);
        let label = if is_label { Some(self.name()?) } else { None };
        let when = if self.accept("WHEN") {
            Some(self.value(&[])?)
        } else {
            self.semicolon()?;
            None
        };
        Ok(BlockStatement::Leave {
            goes_on,
            label,
            when,
        })
    }
}

/// Splits `text` at the first `what` outside quotes and parentheses. Any white space matches a
/// blank.
fn split<'t>(text: &'t str, what: &str) -> Option<(&'t str, &'t str)> {
    let (mut depth, mut quote) = (0usize, None);
    for (at, byte) in text.bytes().enumerate() {
        match (quote, byte) {
            (Some(end), byte) if end == byte => quote = None,
            (Some(_), _) => {}
            (None, b'\'' | b'"') => quote = Some(byte),
            (None, b'(' | b'[') => depth += 1,
            (None, b')' | b']') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
        let rest = text.as_bytes()[at..].iter().map(|byte| match byte {
            byte if byte.is_ascii_whitespace() => b' ',
            byte => byte.to_ascii_lowercase(),
        });
        if quote.is_none() && depth == 0 && rest.take(what.len()).eq(what.bytes()) {
            return Some((&text[..at], &text[at + what.len()..]));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn bounds_are_split_outside_of_quotes() {
        assert_eq!(split("1..10", ".."), Some(("1", "10")));
        assert_eq!(split("f('a..b')..n", ".."), Some(("f('a..b')", "n")));
        assert_eq!(split("select 'a..b'", ".."), None);
        assert_eq!(split("10\nBY 2", " by "), Some(("10", "2")));
    }
}
