//! URLs as logs and debug bundles may show them.

/// The settings whose value is a URL.
pub const URL_SETTINGS: [&str; 2] = ["tracing.endpoint", "security.oauth_jwks_url"];

const HIDDEN: &str = "(hidden)";
const USUAL_PATHS: [&str; 4] = ["", "/", "/v1/traces", "/api/v2/spans"];

/// The scheme, the host and the port of a URL. Vendors put tokens into each of its other parts.
pub fn without_secrets(url: &str) -> String {
    let is_scheme = |end: &usize| url[..*end].bytes().all(|byte| byte.is_ascii_alphanumeric());
    let (scheme, rest) = url.split_at(url.find("://").filter(is_scheme).map_or(0, |end| end + 3));
    let (authority, tail) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    match authority.rsplit('@').next() {
        Some(host) if USUAL_PATHS.contains(&tail) => format!("{scheme}{host}{tail}"),
        // Otherwise a password may have had a slash, and what looks like the host is part of it.
        Some(host) if !tail.contains('@') => format!("{scheme}{host}/{HIDDEN}"),
        _ => format!("{scheme}{HIDDEN}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_place_of_a_url_is_shown() {
        for (url, shown) in [
            ("http://c:1/v1/traces", "http://c:1/v1/traces"),
            ("https://c/v1/traces?key=hush", "https://c/(hidden)"),
            ("https://c/hush/v1/traces", "https://c/(hidden)"),
            ("c:1?hush=http://d", "c:1/(hidden)"),
            ("https://me:hush@c", "https://c"),
            ("https://me:hush/1@c", "https://(hidden)"),
        ] {
            assert_eq!(without_secrets(url), shown);
        }
    }
}
