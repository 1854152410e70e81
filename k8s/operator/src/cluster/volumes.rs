//! The sizes of the claims. They grow beside all other work, because a full disk may hold that up.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes, Object as _};
use crate::status::Condition;

pub(super) const CONDITION: &str = "VolumesSized";

/// How a claim compares with the wanted size.
#[derive(Debug, PartialEq, Eq)]
enum Fit {
    Fits,
    Unbound,
    TooSmall,
    Growing,
    TooLarge,
}

fn fit(claim: &Value, size: &str) -> Fit {
    let (wanted, requested) = (
        bytes(size),
        bytes(claim.text("/spec/resources/requests/storage")),
    );
    if claim.text("/status/phase") == "Pending" {
        Fit::Unbound
    } else if claim.text("/status/phase") != "Bound" || claim.is_deleting() {
        // Only a bound claim can change.
        Fit::Fits
    } else if requested < wanted {
        Fit::TooSmall
    } else if requested > wanted {
        Fit::TooLarge
    } else if bytes(claim.text("/status/capacity/storage")) < wanted {
        Fit::Growing
    } else {
        Fit::Fits
    }
}

/// The value of a quantity, as the API server writes it: a whole number and a suffix.
fn bytes(quantity: &str) -> Option<u128> {
    let end = quantity.find(|letter: char| !letter.is_ascii_digit());
    let (number, suffix) = quantity.split_at(end.unwrap_or(quantity.len()));
    let number: u128 = number.parse().ok()?;
    let power = |letters: [&str; 7], letter| {
        (0..)
            .zip(letters)
            .find(|(_, one)| *one == letter)
            .map(|(power, _)| power)
    };
    let unit = match (suffix.strip_suffix('i'), suffix.strip_prefix('e')) {
        _ if suffix == "m" => return Some(number.div_ceil(1_000)),
        (Some(letter), _) => 1_024_u128.pow(power(["?", "K", "M", "G", "T", "P", "E"], letter)?),
        (None, Some(exponent)) => 10_u128.checked_pow(exponent.parse().ok()?)?,
        (None, None) => 1_000_u128.pow(power(["", "k", "M", "G", "T", "P", "E"], suffix)?),
    };
    number.checked_mul(unit)
}

/// Asks for `size` in each claim that has less, and says how the claims stand.
pub(super) async fn grow(
    kubernetes: &Kubernetes,
    claims: &BTreeMap<u32, Value>,
    size: &str,
) -> Result<Condition, Error> {
    let mut condition =
        Condition::new(CONDITION, true, "Sized", &format!("each volume has {size}"));
    for (node, claim) in claims {
        let fit = fit(claim, size);
        if fit == Fit::TooSmall {
            let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
            kubernetes.patch(Kind::CLAIM, claim, patch).await?;
        }
        condition = match fit {
            Fit::Fits => continue,
            Fit::Unbound => {
                let message = format!("node {node} has no volume yet");
                Condition::new(CONDITION, false, "Unbound", &message)
            }
            Fit::TooSmall | Fit::Growing => Condition::new(
                CONDITION,
                false,
                "Growing",
                &format!("the volumes grow to {size}"),
            )
            .with_event(),
            Fit::TooLarge => {
                let has = claim.text("/spec/resources/requests/storage");
                let message = format!(
                    "the volume of node {node} has {has} and cannot shrink to {size}; raise storage.size"
                );
                Condition::failed(CONDITION, &Error::Invalid(message))
            }
        };
    }
    Ok(condition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_grow_and_never_shrink() {
        for (phase, requested, capacity, expected) in [
            ("Bound", "2Ti", "2Ti", Fit::Fits),
            ("Bound", "2Ti", "3Ti", Fit::Fits),
            ("Bound", "2T", "2T", Fit::TooSmall),
            ("Bound", "2Ti", "1Ti", Fit::Growing),
            ("Bound", "3e12", "3T", Fit::TooLarge),
            ("Pending", "1Ti", "", Fit::Unbound),
        ] {
            let claim = json!({
                "spec": {"resources": {"requests": {"storage": requested}}},
                "status": {"phase": phase, "capacity": {"storage": capacity}},
            });
            assert_eq!(fit(&claim, "2048Gi"), expected, "{requested} {capacity}");
        }
    }

    #[test]
    fn any_short_text_is_a_quantity_or_none() {
        assert_eq!(
            [bytes("1500m"), bytes("3k"), bytes("1Ki"), bytes("7")],
            [2, 3_000, 1_024, 7].map(Some)
        );
        let parts = [
            "",
            "9",
            "99999999999999999999",
            "e",
            "E",
            "i",
            "m",
            "K",
            ".",
            "ü",
        ];
        for index in 0..10_000 {
            let text = [1, 10, 100, 1_000]
                .map(|place| parts[index / place % 10])
                .concat();
            assert!(bytes(&text).is_none() || text.starts_with('9'), "{text}");
        }
    }
}
