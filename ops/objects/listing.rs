//! Decides when the listing of a bucket is whole.
//!
//! Some servers cut a listing short and give no token for the rest. A prune would then delete the
//! chunks of backups that it has not seen, and a restore would take an older backup. So a listing
//! ends only when a request for the keys after its last one returns nothing.

use std::io;

/// The most pages in a row without a new key. S3 sends empty pages while it skips deleted versions,
/// but a server can also hand out new tokens forever.
const IDLE_PAGES_MAX: u32 = 1_000;

/// How far a listing has come.
#[derive(Debug)]
pub(crate) struct ListCursor {
    /// The last key so far. Empty before the first.
    last_key: String,
    /// The server's token for the next page. Empty if it gave none.
    token: String,
    /// The greatest key so far. A server that goes in a circle sends no greater one.
    greatest_key: String,
    /// The pages since the one with that key.
    idle_pages: u32,
}

impl ListCursor {
    /// Reads what [`ListCursor::encode`] wrote. `None` is the start.
    pub(crate) fn decode(text: Option<&str>) -> ListCursor {
        let mut parts = text.unwrap_or_default().splitn(4, '\n');
        let [idle_pages, greatest_key, last_key, token] =
            std::array::from_fn(|_| parts.next().unwrap_or_default().to_owned());
        ListCursor {
            last_key,
            token,
            greatest_key,
            idle_pages: idle_pages.parse().unwrap_or(0),
        }
    }

    /// No key has a line break: the library refuses control characters in a path.
    pub(crate) fn encode(&self) -> String {
        let idle_pages = self.idle_pages;
        let greatest_key = &self.greatest_key;
        format!(
            "{idle_pages}\n{greatest_key}\n{}\n{}",
            self.last_key, self.token
        )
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
        let greater = keys.clone().max().filter(|key| **key > *self.greatest_key);
        let next = ListCursor {
            last_key: keys.clone().last().unwrap_or(&self.last_key).to_owned(),
            token: token.unwrap_or_default(),
            greatest_key: greater.unwrap_or(&self.greatest_key).to_owned(),
            idle_pages: greater.map_or(self.idle_pages + 1, |_| 0),
        };
        let mut keys = keys.peekable();
        if keys.peek().is_none() && self.token.is_empty() && next.token.is_empty() {
            return Ok(None);
        }
        let goes_back = |last| keys.any(|key| key <= last);
        let stands_still = next.last_key == self.last_key && next.token == self.token;
        if stands_still
            || next.idle_pages > IDLE_PAGES_MAX
            || self.start_after().is_some_and(goes_back)
        {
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
            let mut cursor = ListCursor::decode(None);
            let mut steps = Vec::new();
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

    #[test]
    fn new_tokens_without_new_keys_do_not_go_on_forever() {
        for pages in [["", ""], ["a", "a"], ["a", "b"]] {
            let mut text = None;
            let mut answers = (0..2 * IDLE_PAGES_MAX).zip(pages.iter().cycle());
            let fails = answers.any(|(token, keys)| {
                let cursor = ListCursor::decode(text.as_deref());
                let next = cursor.advance(keys.split_whitespace(), Some(token.to_string()));
                text = next.ok().map(|next| next.unwrap().encode());
                text.is_none()
            });
            assert!(fails, "{pages:?}");
        }
    }
}
