//! "Did you mean": the known name that a mistyped one is closest to.

/// Below this similarity (0 to 1) a suggestion would be a guess.
const SIMILAR_ENOUGH: f64 = 0.75;
/// The fraction of letters that nearly equal words must share.
const SHARED_LETTERS: f64 = 0.7;

/// The candidate most similar to `word`, if any is similar enough. Ignores letter case and the difference between `-`
/// and `_`.
pub(super) fn closest<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    most_like(word, candidates, strsim::jaro_winkler, SIMILAR_ENOUGH)
}

/// A stricter [`closest`], for words that may not be typos: only a few letters may differ.
pub(super) fn nearly_equal<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let likeness = strsim::normalized_damerau_levenshtein;
    most_like(word, candidates, likeness, SHARED_LETTERS)
}

fn most_like<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
    likeness: fn(&str, &str) -> f64,
    enough: f64,
) -> Option<&'a str> {
    let word = plain(word);
    candidates
        .into_iter()
        .map(|candidate| (likeness(&word, &plain(candidate)), candidate))
        .filter(|(likeness, _)| *likeness >= enough)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, candidate)| candidate)
}

fn plain(name: &str) -> String {
    name.to_ascii_lowercase().replace('-', "_")
}

/// `; did you mean "x"?`, or nothing.
pub fn hint<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    closest(word, candidates).map_or(String::new(), |name| format!("; did you mean {name:?}?"))
}
