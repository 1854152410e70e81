//! Changes texts word by word, to test parsers. Random bytes seldom get past their first check.

use std::collections::BTreeSet;

use super::mutations::{Chance, rounds};

/// The most inputs that are kept to be changed further, and the largest of them.
const KEPT_MAX: usize = 2_000;
const KEPT_BYTES_MAX: usize = 4 << 10;
/// Words at the edges of numbers, escapes and nesting.
const EDGES: &str = r#"0 -1 -0 0.5 1e400 1e-400 1e2147483648 255 2147483647 2147483648 4294967296
    9223372036854775807 -9223372036854775808 18446744073709551615 null true "" [] {} [ { " \ , =
    999999999999999999999999999999999999999999 \ud800 \u0000 ü 😀 /*"#;

/// As [`mutated`](super::mutated), with changes of whole words too. `check` returns what became of
/// an input, such as its error. An input with a new outcome joins the samples.
///
/// # Panics
/// If `check` panics. The message says how to repeat it.
pub fn explored(samples: &[impl AsRef<[u8]>], mut check: impl FnMut(&[u8]) -> String) {
    let mut kept: Vec<Vec<u8>> = samples.iter().map(|one| one.as_ref().to_vec()).collect();
    let edges = EDGES.split_whitespace().collect::<Vec<_>>();
    let mut outcomes = BTreeSet::new();
    rounds(|round, chance, bytes| {
        // Most kept inputs are refused, so the samples get half of the rounds.
        let parents = &kept[..[samples.len(), kept.len()][chance.below(2)]];
        *bytes = match samples.get(round) {
            Some(sample) => sample.as_ref().to_vec(),
            None if chance.below(3) == 0 => chance.mutation(parents),
            None => reworded(chance, parents, &edges),
        };
        let outcome: String = check(bytes)
            .chars()
            .filter(char::is_ascii_alphabetic)
            .take(48)
            .collect();
        if kept.len() < KEPT_MAX && bytes.len() <= KEPT_BYTES_MAX && outcomes.insert(outcome) {
            kept.push(bytes.clone());
        }
    });
}

fn words(text: &[u8]) -> Vec<&[u8]> {
    text.chunk_by(|one, next| one.is_ascii_alphanumeric() && next.is_ascii_alphanumeric())
        .collect()
}

fn reworded(chance: &mut Chance, parents: &[Vec<u8>], edges: &[&str]) -> Vec<u8> {
    let [mut own, other] = [(); 2].map(|()| words(&parents[chance.below(parents.len())]));
    for _ in 0..=chance.below(2) {
        let at = chance.below(own.len());
        let from = chance.below(other.len());
        let count = [1, 1 + chance.below(24)][chance.below(2)];
        let end = (at + count).min(own.len());
        let piece = &other[from..(from + count).min(other.len())];
        let new = match chance.below(16) {
            0 => own[at..end].repeat(1 << chance.below(12)),
            1 | 2 => Vec::new(),
            3 | 4 => [piece, &own[at..end]].concat(),
            5..10 => piece.to_vec(),
            _ => vec![edges[chance.below(edges.len())].as_bytes()],
        };
        own.splice(at..end, new);
    }
    own.concat()
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "as planted")]
    fn a_number_at_an_edge_is_tried_in_a_valid_text() {
        super::explored(&["7"], |text| {
            assert!(text != b"2147483648", "as planted");
            String::new()
        });
    }
}
