//! Makes vectors from other vectors. All functions fail with 54000 if the result is too long.

use repr::SqlError;
use repr::search::{Lexeme, Position, TsVector, TsVectorRef, VectorBuilder, Weight, Weights};

/// Both documents, one after the other.
pub fn concat(first: TsVectorRef<'_>, second: TsVectorRef<'_>) -> Result<TsVector, SqlError> {
    let last = first.iter().filter_map(|lexeme| lexeme.positions().last());
    let shift = usize::from(last.map(Position::number).max().unwrap_or(0));
    let (mut first, mut second) = (first.iter().peekable(), second.iter().peekable());
    let mut vector = VectorBuilder::default();
    while let Some(&least) = [first.peek(), second.peek()]
        .into_iter()
        .flatten()
        .min_by_key(|of| of.bytes())
    {
        let is_least = |of: &Lexeme<'_>| of.bytes() == least.bytes();
        let [own, later] = [first.next_if(is_least), second.next_if(is_least)]
            .map(|lexeme| lexeme.into_iter().flat_map(Lexeme::positions));
        let later = later.map(|at| Position::new(usize::from(at.number()) + shift, at.weight()));
        vector.push(least.text(), own.chain(later))?;
    }
    Ok(vector.finish())
}

/// The vector with the positions that `edit` gives for each lexeme, and without those for which it gives `None`.
fn map<'a, P: IntoIterator<Item = Position>>(
    vector: TsVectorRef<'a>,
    edit: impl Fn(Lexeme<'a>) -> Option<P>,
) -> Result<TsVector, SqlError> {
    let mut edited = VectorBuilder::default();
    for lexeme in vector.iter() {
        if let Some(positions) = edit(lexeme) {
            edited.push(lexeme.text(), positions)?;
        }
    }
    Ok(edited.finish())
}

/// The lexemes without positions.
pub fn strip(vector: TsVectorRef<'_>) -> Result<TsVector, SqlError> {
    map(vector, |_| Some([]))
}

/// Gives the positions of the chosen lexemes a weight.
pub fn set_weight(
    vector: TsVectorRef<'_>,
    weight: Weight,
    is_chosen: impl Fn(&str) -> bool,
) -> Result<TsVector, SqlError> {
    map(vector, |lexeme| {
        let weight = is_chosen(lexeme.text()).then_some(weight);
        Some(
            (lexeme.positions())
                .map(move |at| Position::new(at.number().into(), weight.unwrap_or(at.weight()))),
        )
    })
}

/// The vector without the chosen lexemes.
pub fn delete(
    vector: TsVectorRef<'_>,
    is_chosen: impl Fn(&str) -> bool,
) -> Result<TsVector, SqlError> {
    map(vector, |lexeme| {
        (!is_chosen(lexeme.text())).then(|| lexeme.positions())
    })
}

/// The positions with these weights, and their lexemes.
pub fn filter(vector: TsVectorRef<'_>, weights: Weights) -> Result<TsVector, SqlError> {
    map(vector, |lexeme| {
        Some(lexeme.positions().filter(|at| weights.has(at.weight())))
            .filter(|kept| kept.clone().next().is_some())
    })
}
