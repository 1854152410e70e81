//! Finds what a `$ref` points to, in the schema and its references and nowhere else.

use std::collections::HashMap;
use std::rc::Rc;

use crate::error::{brief, extended};
use crate::json::Json;
use crate::subjects::unescaped;

/// The longest URI that a subschema can have. Nested `$id`s add up.
const URI_BYTES_MAX: usize = 2_048;

/// Keywords whose members are named by the user.
const MAPS: [&str; 6] = [
    "properties",
    "patternProperties",
    "definitions",
    "$defs",
    "dependencies",
    "dependentSchemas",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Four,
    Six,
    Seven,
    Of2019,
    Of2020,
}

/// A subschema in a document whose members are sorted.
#[derive(Clone)]
pub(super) struct Site<'a> {
    pub(super) json: &'a Json<'static>,
    pub(super) draft: Draft,
    pub(super) location: String,
    /// What relative references in it are resolved against.
    base: Rc<str>,
}

impl<'a> Site<'a> {
    pub(super) fn root(json: &'a Json<'static>, name: &str, draft: Draft) -> Site<'a> {
        let site = Site {
            json,
            draft,
            location: format!("{}#", brief(name)),
            base: name.into(),
        };
        site.entered()
    }

    pub(super) fn child(&self, step: &str, json: &'a Json<'static>) -> Site<'a> {
        let site = Site {
            json,
            draft: self.draft,
            location: extended(&self.location, step),
            base: Rc::clone(&self.base),
        };
        site.entered()
    }

    /// Applies `$schema` and `$id`.
    fn entered(mut self) -> Site<'a> {
        let drafts = [
            ("draft-04", Draft::Four),
            ("draft-06", Draft::Six),
            ("draft-07", Draft::Seven),
            ("2019-09", Draft::Of2019),
            ("2020-12", Draft::Of2020),
        ];
        if let Some(uri) = self.text("$schema") {
            let stated = drafts.into_iter().find(|(name, _)| uri.contains(name));
            self.draft = stated.map_or(self.draft, |(_, draft)| draft);
        }
        if let Some(id) = self
            .id()
            .filter(|id| self.base.len() + id.len() <= URI_BYTES_MAX)
        {
            self.base = resolved(&self.base, split_fragment(id).0).into();
        }
        self
    }

    fn text(&self, keyword: &str) -> Option<&'a str> {
        self.json.search(keyword).and_then(Json::as_str)
    }

    fn id(&self) -> Option<&'a str> {
        self.text("$id")
            .or_else(|| self.text("id").filter(|_| self.draft == Draft::Four))
    }
}

/// The documents, and the subschemas that have an `$id` or an anchor, by URI.
#[derive(Default)]
pub(super) struct Locator<'a> {
    by_uri: HashMap<String, Site<'a>>,
}

impl<'a> Locator<'a> {
    /// Adds a document. It replaces an earlier one with the same name.
    pub(super) fn add(&mut self, name: &str, root: &Site<'a>) {
        self.by_uri.insert(name.to_owned(), root.clone());
        self.index(root);
        self.by_uri.insert(root.base.to_string(), root.clone());
    }

    fn index(&mut self, site: &Site<'a>) {
        let (uri, fragment) = split_fragment(site.id().unwrap_or_default());
        if !uri.is_empty() {
            self.by_uri.insert(site.base.to_string(), site.clone());
        }
        let anchors = [
            Some(fragment),
            site.text("$anchor"),
            site.text("$dynamicAnchor"),
        ];
        for anchor in anchors
            .into_iter()
            .flatten()
            .filter(|anchor| !anchor.is_empty())
        {
            self.by_uri
                .insert(format!("{}#{anchor}", site.base), site.clone());
        }
        for (keyword, value) in site.json.members() {
            let is_data = ["enum", "const", "default", "examples"].contains(&&**keyword);
            if is_data || !matches!(value, Json::Array(_) | Json::Object(_)) {
                continue;
            }
            let inner = site.child(keyword, value);
            if MAPS.contains(&&**keyword) {
                for (name, value) in value.members() {
                    self.index(&inner.child(name, value));
                }
            } else if let Json::Array(items) = value {
                for (place, item) in items.iter().enumerate() {
                    self.index(&inner.child(&place.to_string(), item));
                }
            } else {
                self.index(&inner);
            }
        }
    }

    pub(super) fn find(&self, from: &Site<'a>, reference: &str) -> Option<Site<'a>> {
        let (uri, fragment) = split_fragment(reference);
        // The name of a reference is the text of the `$ref`, whatever the base is.
        let document = self.by_uri.get(&resolved(&from.base, uri));
        let mut site = document.or_else(|| self.by_uri.get(uri))?.clone();
        let fragment = unescaped(fragment)?;
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self
                .by_uri
                .get(&format!("{}#{fragment}", site.base))
                .cloned();
        }
        for step in fragment.split('/').skip(1) {
            let step = step.replace("~1", "/").replace("~0", "~");
            let json = match site.json {
                Json::Array(items) => items.get(step.parse::<usize>().ok()?),
                json => json.search(&step),
            };
            site = site.child(&step, json?);
        }
        Some(site)
    }
}

fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Resolves a URI without a fragment against a base, which may be relative itself.
fn resolved(base: &str, uri: &str) -> String {
    if uri.is_empty() {
        return base.to_owned();
    }
    if uri
        .split('/')
        .next()
        .is_some_and(|first| first.contains(':'))
    {
        return uri.to_owned();
    }
    let path_start = base.find("://").map_or(0, |scheme| {
        base[scheme + 3..]
            .find('/')
            .map_or(base.len(), |host| scheme + 3 + host)
    });
    let (origin, path) = base.split_at(path_start);
    let mut steps: Vec<_> = path.split('/').collect();
    steps.pop();
    if uri.starts_with('/') {
        steps.clear();
    } else if steps.is_empty() && !origin.is_empty() {
        steps.push("");
    }
    for step in uri.split('/') {
        match step {
            "." => {}
            ".." if steps.last().is_some_and(|last| !["", ".."].contains(last)) => _ = steps.pop(),
            _ => steps.push(step),
        }
    }
    format!("{origin}{}", steps.join("/"))
}
