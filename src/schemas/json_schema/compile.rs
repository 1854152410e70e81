//! Turns the JSON of a schema into nodes, and checks the value of each keyword.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;

use streambus_proto::inserted::Inserted;

use super::locate::{Draft, Locator, Site};
use super::{
    ANYTHING, ArrayRules, Limit, Logic, Node, NodeIndex, NumberRules, ObjectRules, Pattern,
    StringRules, TYPE_NAMES,
};
use crate::error::{brief, extended};
use crate::json::{Decimal, Json, print_name};

/// A node takes about 500 bytes, and `{}` only two.
const NODES_MAX: usize = 100_000;
/// Each different pattern may take megabytes once it is compiled.
const PATTERNS_MAX: usize = 500;

/// The nodes of a schema. The members of all documents are sorted.
pub(super) fn compile(
    root: &Json<'static>,
    documents: &[(&str, Json<'static>)],
) -> Result<Vec<Node>, String> {
    let root = Site::root(root, "", Draft::Seven);
    let mut graph = Graph {
        locator: Locator::default(),
        nodes: vec![Node::new("#".to_owned())],
        known: HashMap::new(),
        open: Vec::new(),
        patterns: HashMap::new(),
    };
    for (name, json) in documents {
        graph.locator.add(name, &Site::root(json, name, root.draft));
    }
    graph.locator.add("", &root);
    graph.node_of(root)?;
    while let Some((index, site)) = graph.open.pop() {
        let node = Node::new(site.location.clone());
        let builder = NodeBuilder {
            graph: &mut graph,
            site: &site,
            node,
        };
        let node = builder
            .build()
            .map_err(|why| format!("at {}: {why}", site.location))?;
        graph.nodes[index] = node;
    }
    check_loops(&graph.nodes)?;
    Ok(graph.nodes)
}

struct Graph<'a> {
    locator: Locator<'a>,
    nodes: Vec<Node>,
    /// By the address of their JSON.
    known: HashMap<*const Json<'static>, NodeIndex>,
    /// Nodes that have an index, and are not built yet.
    open: Vec<(NodeIndex, Site<'a>)>,
    patterns: HashMap<String, Arc<Pattern>>,
}

impl<'a> Graph<'a> {
    fn node_of(&mut self, site: Site<'a>) -> Result<NodeIndex, String> {
        let address = std::ptr::from_ref(site.json);
        if let Some(index) = self.known.get(&address) {
            return Ok(*index);
        }
        let index = self.push(Node::new(String::new()))?;
        self.known.insert(address, index);
        self.open.push((index, site));
        Ok(index)
    }

    fn push(&mut self, node: Node) -> Result<NodeIndex, String> {
        if self.nodes.len() > NODES_MAX {
            return Err(format!("the schema has more than {NODES_MAX} subschemas"));
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    fn pattern(&mut self, source: &str) -> Result<Arc<Pattern>, String> {
        if !self.patterns.contains_key(source) {
            if self.patterns.len() == PATTERNS_MAX {
                return Err(format!(
                    "the schema has more than {PATTERNS_MAX} different patterns"
                ));
            }
            self.patterns
                .insert(source.to_owned(), Arc::new(Pattern::new(source)?));
        }
        Ok(Arc::clone(&self.patterns[source]))
    }
}

struct NodeBuilder<'g, 'a> {
    graph: &'g mut Graph<'a>,
    site: &'g Site<'a>,
    node: Node,
}

impl<'a> NodeBuilder<'_, 'a> {
    fn build(mut self) -> Result<Node, String> {
        match self.site.json {
            Json::Object(_) | Json::Bool(true) => {}
            Json::Bool(false) => (self.node.types, self.node.keywords) = (0, "false".to_owned()),
            other => return Err(format!("expected a schema, found {}", other.describe())),
        }
        self.node.has_default = self.get("default").is_some();
        self.references()?;
        // The older drafts ignore all that stands beside a `$ref`.
        if self.site.draft <= Draft::Seven && self.get("$ref").is_some() {
            return Ok(self.node);
        }
        self.types()?;
        self.values()?;
        self.node.numbers = self.group(Self::numbers)?;
        self.node.strings = self.group(Self::strings)?;
        self.logic()?;
        self.node.arrays = self.group(Self::arrays)?;
        self.node.objects = self.group(Self::objects)?;
        Ok(self.node)
    }

    /// The rules for one type, if the node has any of their keywords.
    fn group<T>(
        &mut self,
        read: fn(&mut Self) -> Result<T, String>,
    ) -> Result<Option<Box<T>>, String> {
        let size = |node: &Node| node.keywords.len() + node.children.len();
        let before = size(&self.node);
        let rules = read(self)?;
        Ok((size(&self.node) > before).then(|| Box::new(rules)))
    }

    /// The value of a keyword, if the draft has it.
    fn get(&self, keyword: &str) -> Option<&'a Json<'static>> {
        let since = match keyword {
            "const" | "contains" | "propertyNames" => Draft::Six,
            "if" | "then" | "else" => Draft::Seven,
            "dependentRequired"
            | "dependentSchemas"
            | "minContains"
            | "maxContains"
            | "unevaluatedProperties"
            | "unevaluatedItems"
            | "$recursiveRef" => Draft::Of2019,
            "prefixItems" | "$dynamicRef" => Draft::Of2020,
            _ => Draft::Four,
        };
        self.site
            .json
            .search(keyword)
            .filter(|_| self.site.draft >= since)
    }

    /// Reads a keyword that holds no subschema.
    fn read<T>(
        &mut self,
        keyword: &str,
        expected: &str,
        convert: impl FnOnce(&'a Json<'static>) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let Some(json) = self.get(keyword) else {
            return Ok(None);
        };
        self.note(keyword, json);
        convert(json)
            .map(Some)
            .ok_or_else(|| wrong(keyword, expected, json))
    }

    fn note(&mut self, keyword: &str, json: &Json<'_>) {
        print_name(keyword, &mut self.node.keywords);
        self.node.keywords.push_str(&json.fingerprint());
    }

    fn link(&mut self, label: String, site: Site<'a>) -> Result<NodeIndex, String> {
        let index = self.graph.node_of(site)?;
        self.node.children.push((label, index));
        Ok(index)
    }

    fn schema(&mut self, keyword: &str) -> Result<Option<NodeIndex>, String> {
        let site = self.get(keyword).map(|json| self.site.child(keyword, json));
        site.map(|site| self.link(keyword.to_owned(), site))
            .transpose()
    }

    fn schemas(&mut self, keyword: &str) -> Result<Option<Vec<NodeIndex>>, String> {
        let Some(json) = self.get(keyword) else {
            return Ok(None);
        };
        let items = json
            .as_array()
            .ok_or_else(|| wrong(keyword, "an array of schemas", json))?;
        let list = self.site.child(keyword, json);
        let link = |(place, item): (usize, _)| {
            self.link(keyword.to_owned(), list.child(&place.to_string(), item))
        };
        items
            .iter()
            .enumerate()
            .map(link)
            .collect::<Result<_, _>>()
            .map(Some)
    }

    /// The members of a keyword whose value is an object.
    fn members(&self, keyword: &str) -> Result<Vec<(&'a str, Site<'a>)>, String> {
        match self.get(keyword) {
            None => Ok(Vec::new()),
            Some(json @ Json::Object(members)) => {
                let map = self.site.child(keyword, json);
                Ok(members
                    .iter()
                    .map(|(name, json)| (&**name, map.child(name, json)))
                    .collect())
            }
            Some(other) => Err(wrong(keyword, "an object", other)),
        }
    }

    fn range(
        &mut self,
        least: &str,
        most: &str,
        default: usize,
    ) -> Result<RangeInclusive<usize>, String> {
        let expected = "a whole number of 0 or more";
        let least = self.read(least, expected, Json::as_whole)?;
        Ok(least.unwrap_or(default)
            ..=self
                .read(most, expected, Json::as_whole)?
                .unwrap_or(usize::MAX))
    }

    /// Dynamic references are resolved where they stand, like a `$ref`.
    fn references(&mut self) -> Result<(), String> {
        for keyword in ["$ref", "$dynamicRef", "$recursiveRef"] {
            let Some(json) = self.get(keyword) else {
                continue;
            };
            let uri = json
                .as_str()
                .ok_or_else(|| wrong(keyword, "a string", json))?;
            if let Some(site) = self.graph.locator.find(self.site, uri) {
                let index = self.link("allOf".to_owned(), site)?;
                self.node.all_of.push(index);
            } else if !is_meta_schema(uri) {
                return Err(format!(
                    "`{}` is not in the schema or its references, and nothing is fetched; correct it, or add a reference with that name",
                    brief(uri)
                ));
            }
        }
        Ok(())
    }

    fn types(&mut self) -> Result<(), String> {
        let bits = |name: &Json<'_>| {
            let found = TYPE_NAMES
                .iter()
                .find(|(one, _)| Some(*one) == name.as_str());
            found.map(|(_, bits)| *bits)
        };
        let expected =
            "null, boolean, object, array, string, number, integer, or an array of these";
        let types = self.read("type", expected, |json| match json {
            Json::Array(names) => names
                .iter()
                .try_fold(0, |all, name| Some(all | bits(name)?)),
            name => bits(name),
        })?;
        self.node.types &= types.unwrap_or(u8::MAX);
        Ok(())
    }

    fn values(&mut self) -> Result<(), String> {
        let listed = self.read("enum", "an array", Json::as_array)?;
        let constant = self.read("const", "a value", |json| Some(std::slice::from_ref(json)))?;
        for values in [listed, constant].into_iter().flatten() {
            let values = values
                .iter()
                .map(|value| (value.fingerprint(), value.clone()));
            let mut values: BTreeMap<_, _> = values.inserted();
            if let Some(earlier) = &self.node.values {
                values.retain(|fingerprint, _| earlier.contains_key(fingerprint));
            }
            self.node.values = Some(values);
        }
        Ok(())
    }

    fn numbers(&mut self) -> Result<NumberRules, String> {
        let positive = |json: &Json<'_>| json.as_decimal().filter(|step| *step > Decimal::ZERO);
        Ok(NumberRules {
            minimums: self.limits("minimum", "exclusiveMinimum")?,
            maximums: self.limits("maximum", "exclusiveMaximum")?,
            multiple_of: self.read("multipleOf", "a number above 0", positive)?,
        })
    }

    /// In draft 4, the exclusive keyword is a flag of the other.
    fn limits(&mut self, keyword: &str, exclusive: &str) -> Result<Vec<Limit>, String> {
        let plain = self.read(keyword, "a number", Json::as_decimal)?;
        let is_flag = self.site.draft == Draft::Four;
        let other = self.read(exclusive, "a number", |json| match json {
            Json::Bool(is_set) if is_flag => Some(plain.filter(|_| *is_set)),
            json => json.as_decimal().map(Some),
        })?;
        let limits = [(plain, false), (other.flatten(), true)].into_iter();
        let limit = |(value, is_exclusive): (Option<_>, _)| {
            Some(Limit {
                value: value?,
                is_exclusive,
            })
        };
        Ok(limits.filter_map(limit).collect())
    }

    fn strings(&mut self) -> Result<StringRules, String> {
        let source = self.read("pattern", "a string", Json::as_str)?;
        Ok(StringRules {
            length: self.range("minLength", "maxLength", 0)?,
            pattern: source
                .map(|source| self.graph.pattern(source))
                .transpose()?,
        })
    }

    fn logic(&mut self) -> Result<(), String> {
        let all_of = self.schemas("allOf")?;
        self.node.all_of.extend(all_of.into_iter().flatten());
        for keyword in ["anyOf", "oneOf", "not", "if"] {
            let first_child = self.node.children.len();
            let logic = match keyword {
                "anyOf" => self.schemas(keyword)?.map(Logic::AnyOf),
                "oneOf" => self.schemas(keyword)?.map(Logic::OneOf),
                "not" => self.schema(keyword)?.map(Logic::Not),
                _ => self.condition()?,
            };
            if logic.is_some() {
                let mut node = Node::new(extended(&self.site.location, keyword));
                (node.logic, node.keywords) = (logic, keyword.to_owned());
                node.children = self.node.children.split_off(first_child);
                let index = self.graph.push(node)?;
                self.node.children.push(("allOf".to_owned(), index));
                self.node.all_of.push(index);
            }
        }
        Ok(())
    }

    fn condition(&mut self) -> Result<Option<Logic>, String> {
        let Some(test) = self.schema("if")? else {
            return Ok(None);
        };
        let then = self.schema("then")?.unwrap_or(ANYTHING);
        Ok(Some(Logic::Condition([
            test,
            then,
            self.schema("else")?.unwrap_or(ANYTHING),
        ])))
    }

    fn arrays(&mut self) -> Result<ArrayRules, String> {
        let (prefix, mut rest) = match self.get("items") {
            Some(Json::Array(_)) => {
                // Tells an array of one schema from that schema.
                self.note("items", &Json::Null);
                (self.schemas("items")?, self.schema("additionalItems")?)
            }
            _ => (self.schemas("prefixItems")?, self.schema("items")?),
        };
        let contains = match self.schema("contains")? {
            Some(node) => Some((node, self.range("minContains", "maxContains", 1)?)),
            None => None,
        };
        let unevaluated = self.schema("unevaluatedItems")?;
        if self.node.all_of.is_empty() && contains.is_none() {
            rest = rest.or(unevaluated);
        } else {
            self.node.unevaluated_items = unevaluated;
        }
        let flag =
            |json: &Json<'_>| matches!(json, Json::Bool(_)).then(|| *json == Json::Bool(true));
        Ok(ArrayRules {
            count: self.range("minItems", "maxItems", 0)?,
            prefix: prefix.unwrap_or_default(),
            rest,
            contains,
            is_unique: self.read("uniqueItems", "true or false", flag)? == Some(true),
        })
    }

    fn objects(&mut self) -> Result<ObjectRules, String> {
        let required = self.read("required", "an array of strings", Json::as_strings)?;
        let mut rules = ObjectRules {
            count: self.range("minProperties", "maxProperties", 0)?,
            properties: BTreeMap::new(),
            patterns: Vec::new(),
            additional: self.schema("additionalProperties")?,
            names: self.schema("propertyNames")?,
            required: required.unwrap_or_default(),
            dependent_required: Vec::new(),
            dependent_schemas: Vec::new(),
        };
        rules.required.sort();
        rules.required.dedup();
        for (name, site) in self.members("properties")? {
            rules.properties.insert(
                name.to_owned(),
                self.link(format!("properties/{name}"), site)?,
            );
        }
        for (source, site) in self.members("patternProperties")? {
            let node = self.link(format!("patternProperties/{source}"), site)?;
            rules.patterns.push((self.graph.pattern(source)?, node));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, site) in self.members(keyword)? {
                let label = format!("dependencies/{name}");
                if let Some(names) = site.json.as_strings() {
                    self.note(&label, site.json);
                    rules.dependent_required.push((name.to_owned(), names));
                } else {
                    rules
                        .dependent_schemas
                        .push((name.to_owned(), self.link(label, site)?));
                }
            }
        }
        // Where no other subschema evaluates properties, the keyword means the simpler one.
        let unevaluated = self.schema("unevaluatedProperties")?;
        if self.node.all_of.is_empty() && rules.dependent_schemas.is_empty() {
            rules.additional = rules.additional.or(unevaluated);
        } else {
            self.node.unevaluated_properties = unevaluated;
        }
        Ok(rules)
    }
}

fn wrong(keyword: &str, expected: &str, found: &Json<'_>) -> String {
    format!(
        "`{keyword}` must be {expected}, and is {}",
        found.describe()
    )
}

/// Whether a URI names the schema of schemas. Such a `$ref` accepts any value.
fn is_meta_schema(uri: &str) -> bool {
    let path = uri
        .trim_start_matches("https://")
        .trim_start_matches("http://");
    path.starts_with("json-schema.org/") && path.trim_end_matches('#').ends_with("/schema")
}

/// Refuses references that return to their node without entering a property or an item.
fn check_loops(nodes: &[Node]) -> Result<(), String> {
    let mut users = vec![0_usize; nodes.len()];
    for index in nodes.iter().flat_map(Node::in_place) {
        users[index] += 1;
    }
    let mut free: Vec<_> = (0..nodes.len())
        .filter(|index| users[*index] == 0)
        .collect();
    while let Some(index) = free.pop() {
        for used in nodes[index].in_place() {
            users[used] -= 1;
            free.extend((users[used] == 0).then_some(used));
        }
    }
    match nodes
        .iter()
        .zip(users)
        .skip(1)
        .find(|(_, users)| *users > 0)
    {
        Some((node, _)) => Err(format!(
            "at {}: the references form an endless loop",
            node.location
        )),
        None => Ok(()),
    }
}
