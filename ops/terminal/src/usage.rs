//! How a command answers wrong arguments.

/// The exit code of a wrong command line.
pub const EXIT_USAGE: u8 = 2;

/// The lowest similarity (0 to 1) of a suggestion. Less similar words would only confuse.
const LIKENESS_MIN: f64 = 0.6;

/// The known word that is most similar to `word`, if any is similar enough.
pub fn closest(word: &str, known: &[String]) -> Option<String> {
    known
        .iter()
        .map(|candidate| {
            (
                strsim::normalized_damerau_levenshtein(word, candidate),
                candidate,
            )
        })
        .filter(|(likeness, _)| *likeness >= LIKENESS_MIN)
        .max_by(|left, right| left.0.total_cmp(&right.0))
        .map(|(_, candidate)| candidate.clone())
}
