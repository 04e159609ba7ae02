//! SQL with marks, from which the texts for both servers and all smaller programs are derived.
//!
//! | marks | meaning |
//! |---|---|
//! | `‹text¦simpler›` | Shrinking may put `simpler` in the place of `text`. Only `text` can have further marks. |
//! | `«text»` | Only PostgreSQL gets the text. |
//! | `⟦text⟧` | Only clusterd gets the text. |

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Subject,
    Reference,
}

/// The program must stay valid, and its outcome defined, with `simpler` in the place of `text`.
pub fn replaceable(text: &str, simpler: &str) -> String {
    format!("‹{text}¦{simpler}›")
}

pub fn removable(text: &str) -> String {
    replaceable(text, "")
}

pub fn only_for(side: Side, text: &str) -> String {
    match side {
        Side::Subject => format!("⟦{text}⟧"),
        Side::Reference => format!("«{text}»"),
    }
}

/// Returns the plain SQL for one server.
pub fn render(marked: &str, side: Side) -> String {
    let mut is_hidden = false;
    let is_shown = |character: &char| {
        match character {
            '¦' => is_hidden = true,
            '«' => is_hidden = side != Side::Reference,
            '⟦' => is_hidden = side != Side::Subject,
            '‹' | '›' | '»' | '⟧' => is_hidden = false,
            _ => return !is_hidden,
        }
        false
    };
    marked.chars().filter(is_shown).collect()
}

/// Replaces the span with this index by its simpler text. An outer span precedes its inner ones.
pub fn simplify(marked: &str, index: usize) -> Option<String> {
    let (start, _) = marked.match_indices('‹').nth(index)?;
    let mut depth = 0;
    let closes_span = |character| {
        depth += i32::from(character == '‹') - i32::from(character == '›');
        depth == 0
    };
    let (span, rest) = marked[start..].split_once(closes_span)?;
    let (_, simpler) = span.rsplit_once('¦')?;
    Some([&marked[..start], simpler, rest].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_simplified_from_the_outside_and_rendered_for_each_side() {
        let marked = "a‹ b ‹c¦0›«d»⟦e⟧¦›.";
        assert_eq!(render(marked, Side::Subject), "a b ce.");
        assert_eq!(render(marked, Side::Reference), "a b cd.");
        assert_eq!(simplify(marked, 0).as_deref(), Some("a."));
        assert_eq!(simplify(marked, 1).as_deref(), Some("a‹ b 0«d»⟦e⟧¦›."));
        assert_eq!(simplify(marked, 2), None);
    }
}
