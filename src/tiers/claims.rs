//! The names of claims. A claim's file is empty, so that one listing shows all of them.

use streambus_rules::tiers::{Claim, ClaimState, StartId};

/// The folder with the claims of running nodes.
pub const CLAIMS: &str = "claims";

const STATES: [ClaimState; 3] = [
    ClaimState::Waiting,
    ClaimState::Holding,
    ClaimState::ReadOnly,
];

fn word_of(state: ClaimState) -> &'static str {
    match state {
        ClaimState::Waiting => "waiting",
        ClaimState::Holding => "holding",
        ClaimState::ReadOnly => "reading",
    }
}

/// The name of a claim. A later beat sorts later, so a listing can't miss a claim that is replaced.
pub fn claim_name(claim: &Claim) -> String {
    let Claim { lock, beat, .. } = claim;
    let StartId { node, incarnation } = claim.start;
    let state = word_of(claim.state);
    format!("{CLAIMS}/{node}-{incarnation:016x}-{lock:032x}-{beat:012}-{state}")
}

/// `None` if no broker has made the name.
pub fn parse_claim(name: &str) -> Option<Claim> {
    let file = name.strip_prefix(CLAIMS)?.strip_prefix('/')?;
    let [node, incarnation, lock, beat, state] = file.split('-').collect::<Vec<_>>()[..] else {
        return None;
    };
    let claim = Claim {
        start: StartId {
            node: node.parse().ok()?,
            incarnation: u64::from_str_radix(incarnation, 16).ok()?,
        },
        lock: u128::from_str_radix(lock, 16).ok()?,
        beat: beat.parse().ok()?,
        state: STATES.into_iter().find(|it| word_of(*it) == state)?,
    };
    // Another spelling could never be removed.
    (claim_name(&claim) == name).then_some(claim)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = "claims/7-00000000000000ab-000000000000000000000000000000cd-000000000012-";

    #[test]
    fn names_are_golden_and_no_other_spelling_is_a_claim() {
        for (state, word) in STATES.into_iter().zip(["waiting", "holding", "reading"]) {
            let claim = Claim {
                start: StartId {
                    node: 7,
                    incarnation: 0xab,
                },
                lock: 0xcd,
                beat: 12,
                state,
            };
            let name = format!("{GOLDEN}{word}");
            assert_eq!(claim_name(&claim), name);
            assert_eq!(parse_claim(&name), Some(claim));
            for at in 0..name.len() {
                for other in ["", "0", "f", "F", "+", "-", "/", ".", "é", "99999999999"] {
                    let changed = format!("{}{other}{}", &name[..at], &name[at + 1..]);
                    let parsed = parse_claim(&changed);
                    assert!(parsed.is_none_or(|it| claim_name(&it) == changed));
                    assert_eq!(parsed == Some(claim), changed == name, "{changed}");
                }
            }
        }
    }
}
