//! Decides when the listing of a bucket is whole.
//!
//! Some servers cut a listing short and give no token for the rest. A prune would then delete the
//! chunks of backups that it has not seen, and a restore would take an older backup. So a listing
//! ends only when a request for the keys after its last one returns nothing.

use std::io;

/// How far a listing has come.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ListCursor {
    /// The last key so far. Empty before the first.
    last_key: String,
    /// The server's token for the next page. Empty if it gave none.
    token: String,
}

impl ListCursor {
    /// Reads what [`ListCursor::encode`] wrote. `None` is the start.
    pub(crate) fn decode(text: Option<&str>) -> ListCursor {
        let parts = text.and_then(|text| text.split_once('\n'));
        let (last_key, token) = parts.unwrap_or_default();
        ListCursor {
            last_key: last_key.to_owned(),
            token: token.to_owned(),
        }
    }

    /// No key has a line break: the library refuses control characters in a path.
    pub(crate) fn encode(&self) -> String {
        format!("{}\n{}", self.last_key, self.token)
    }

    pub(crate) fn token(&self) -> Option<&str> {
        Some(&*self.token).filter(|token| !token.is_empty())
    }

    /// The key after which the next request starts, unless it has a token.
    pub(crate) fn start_after(&self) -> Option<&str> {
        Some(&*self.last_key).filter(|key| !key.is_empty() && self.token.is_empty())
    }

    /// Takes the answer to this cursor's request. Returns `None` if the listing is whole.
    ///
    /// # Errors
    /// If the server makes no progress, so that the listing would never end.
    pub(crate) fn advance<'k>(
        &self,
        keys: impl Iterator<Item = &'k str> + Clone,
        token: Option<String>,
    ) -> io::Result<Option<ListCursor>> {
        let next = ListCursor {
            last_key: keys.clone().last().unwrap_or(&self.last_key).to_owned(),
            token: token.unwrap_or_default(),
        };
        let mut keys = keys.peekable();
        if keys.peek().is_none() && self.token.is_empty() && next.token.is_empty() {
            return Ok(None);
        }
        let goes_back = |last| keys.any(|key| key <= last);
        if next == *self || self.start_after().is_some_and(goes_back) {
            return Err(io::Error::other(format!(
                "the server does not continue a listing after {:?}, so files may be missing from it; it must support start-after and continuation-token of ListObjectsV2",
                self.last_key
            )));
        }
        Ok(Some(next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_ends_only_with_an_empty_answer_after_its_last_key() {
        // The keys and the token of each answer, and what each next request asks for.
        for (answers, expected) in [
            (&[("", "")][..], "end"),
            (&[("a b", ""), ("", "")], "after b, end"),
            (&[("a", ""), ("b", ""), ("", "")], "after a, after b, end"),
            (&[("a", "1"), ("", ""), ("", "")], "token 1, after a, end"),
            (&[("", "1"), ("a", ""), ("", "")], "token 1, after a, end"),
            (&[("a b", ""), ("a", "")], "after b, error"),
            (&[("a", ""), ("a", "")], "after a, error"),
            (&[("a", "1"), ("a", "1")], "token 1, error"),
        ] {
            let (mut cursor, mut steps) = (ListCursor::decode(None), Vec::new());
            for (keys, token) in answers {
                let next = cursor.advance(keys.split_whitespace(), Some((*token).to_owned()));
                steps.push(match next {
                    Err(_) => "error".to_owned(),
                    Ok(None) => "end".to_owned(),
                    Ok(Some(next)) => {
                        cursor = ListCursor::decode(Some(&next.encode()));
                        let token = cursor.token().map(|token| format!("token {token}"));
                        token.unwrap_or_else(|| format!("after {}", cursor.start_after().unwrap()))
                    }
                });
            }
            assert_eq!(steps.join(", "), expected);
        }
    }
}
