//! "Did you mean": the name that a misspelled one resembles most.

use repr::SqlError;

/// More edits than these are no misspelling.
const DISTANCE_MAX: usize = 3;

/// The candidate that differs least, if it differs little.
pub fn closest<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .map(|c| (distance(name, c), c))
        .filter(|(d, _)| *d <= DISTANCE_MAX && *d <= name.chars().count() / 2)
        .min_by_key(|(d, _)| *d)
        .map(|(_, c)| c)
}

/// The same among many names, where a short one resembles some other by chance.
pub fn closest_of_many<'a>(
    name: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let edits_max = name.chars().count().div_ceil(4).min(DISTANCE_MAX);
    // Two letters that changed places count as two edits.
    let edits_max = edits_max.max(2 * usize::from(name.chars().count() > 3));
    closest(name, candidates).filter(|found| distance(name, found) <= edits_max)
}

/// The error of an unknown option, with a hint if its name resembles a known one.
pub fn did_you_mean<'a>(
    error: SqlError,
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> SqlError {
    match closest_of_many(name, known.into_iter()) {
        Some(similar) => error.with_hint(format!("Perhaps you meant \"{similar}\".")),
        None => error,
    }
}

/// The hint of an unknown setting.
pub fn did_you_mean_setting(similar: &str) -> String {
    format!("Perhaps you meant the setting \"{similar}\".")
}

/// The number of single-character edits between two short names.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_resemble_none_by_chance() {
        let known = || ["now", "lower", "upper", "length"].into_iter();
        assert_eq!(closest_of_many("uppr", known()), Some("upper"));
        assert_eq!(closest_of_many("lenght", known()), Some("length"));
        assert_eq!(closest_of_many("foo", known()), None);
        assert_eq!(closest_of_many("", known()), None);
    }
}
