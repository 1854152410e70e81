"""Reads the modules of crates from their source, and resolves names in them."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

PARSER = Parser(Language(tree_sitter_rust.language()))


def text(node: Node | None) -> str:
    """On one line."""
    words = " ".join(node.text.decode().split()) if node and node.text else ""
    return re.sub(r"(?<=[(<]) |,? (?=[)>])", "", words)


def part(node: Node, name: str) -> str:
    return text(node.child_by_field_name(name))


def parts(node: Node, name: str) -> list[Node]:
    found = node.child_by_field_name(name)
    return [one for one in found.named_children if one.type != "attribute_item"] if found else []


def child(node: Node, kind: str) -> str:
    return text(next((one for one in node.children if one.type == kind), None))


def is_public(node: Node) -> bool:
    return child(node, "visibility_modifier") == "pub"


def attributes(node: Node) -> str:
    before = node.prev_named_sibling
    return attributes(before) + text(before) if before and before.type == "attribute_item" else ""


def declarations(macro: str, rows: str, source: str) -> str:
    """What a call of one of our macros declares, as far as a user of the crate sees it."""
    def body() -> str:
        found = re.findall(rf"macro_rules! {macro} .*?=> {{(?:\$\()?(.*?)\n    (?:\)\*)?}};", source, re.S)[0]
        return re.sub(r"\$\(#\[\$meta\]\)\*|#\[doc.*?\]", "", found)

    def enum(name: str, variants: list[str]) -> str:
        listed = re.sub(r"\$\(\s*\$\w+ = \$\w+,\s*\)[*+]", ",".join(variants), body())
        return re.sub(r"\$\(.*\)[*+]", "", listed).replace("$name", name)

    match macro:
        case "blocking":
            return "".join(f"pub fn {name}(&{'' if kind == 'look' else 'mut '}self, {rest} {{}}\n"
                           for kind, name, rest in re.findall(r"(\w+) fn (\w+)\((.*?);$", rows, re.S | re.M))
        case "requests":
            return re.sub(r"\w+: (.*) => (.*);", r"impl Request for \1 { type Response<'f> = \2; }", rows)
        case "numbered":
            return enum(rows.split()[0], re.findall(r"(\w+) =", rows))
        case "codes":
            return enum("", re.findall(r'(\w+) "', rows))
        case "number" | "fixed":
            pairs = re.findall(r"(\w+)[(:] ?(\w+)", rows) or [it[::-1] for it in re.findall(r"(\w+), (\w+)", rows)]
            one = re.sub(r"\$\(|\)\*", "", body())
            return "".join(re.sub(r"\$inner|\$type", kind, one).replace("$name", name) for name, kind in pairs)
        case "state_kinds" | "internal_topics" | "topic_records" | "verify_signatures":
            return ""  # The client exposes nothing of these.
    raise SystemExit(f"say in sources.py what the macro {macro} declares")


def imports(node: Node, prefix: str = "") -> Iterator[tuple[str, str]]:
    """The names that a `use` adds, with their paths."""
    if node.type == "scoped_use_list":
        for one in parts(node, "list"):
            yield from imports(one, f"{prefix}{part(node, 'path')}::")
    elif node.type == "use_list":
        for one in node.named_children:
            yield from imports(one, prefix)
    else:
        path, _, alias = (prefix + text(node)).replace("::self", "").partition(" as ")
        yield alias or path.split("::")[-1], path


@dataclass
class Item:
    module: str
    node: Node
    # The attribute that ties it to a cargo feature.
    gate: str
    # Where a `use` leads.
    target: str = ""


@dataclass
class Sources:
    # What the build script of streambus-proto has written.
    generated: Path
    items: dict[str, Item] = field(default_factory=dict)
    impls: list[Item] = field(default_factory=list)
    globs: list[Item] = field(default_factory=list)

    def read(self, module: str, file: Path, gate: str = "") -> None:
        source = re.sub(r'include!\(concat!\(env!\("OUT_DIR"\), "/(.*)"\)\);',
                        lambda found: (self.generated / found[1]).read_text(), file.read_text())
        source = re.sub(r"^ *//.*\n", "", source.split("#[cfg(test)]\nmod tests {")[0], flags=re.M)
        source = re.sub(r"^((?:    )?)(\w+)! \{([^\n}]*\n.*?)^\1\}",
                        lambda call: declarations(call[2], call[3], source), source, flags=re.S | re.M)
        folder = file.parent if file.stem in ("lib", "mod") else file.with_suffix("")
        self._add(module, PARSER.parse(source.encode()).root_node.named_children, folder, gate)

    def _add(self, module: str, nodes: list[Node], folder: Path, outer_gate: str) -> None:
        for node in nodes:
            if "cfg(test)" in attributes(node) or node.type == "macro_definition":
                continue
            if node.type == "ERROR":
                raise SystemExit(f"{module} has text that the parser does not know: {text(node)[:200]}")
            gate = outer_gate or "".join(re.findall(r"#\[cfg\(feature.*?\]", attributes(node)))
            if node.type == "impl_item":
                self.impls.append(Item(module, node, gate))
            elif node.type == "use_declaration":
                for name, path in imports(node.named_children[-1]):
                    if name == "*":
                        self.globs.append(Item(module, node, gate, path.removesuffix("::*")))
                    else:
                        self.items[f"{module}::{name}"] = Item(module, node, gate, path)
            elif name := part(node, "name"):
                self.items[f"{module}::{name}"] = Item(module, node, gate)
                if node.type == "mod_item" and part(node, "body"):
                    self._add(f"{module}::{name}", parts(node, "body"), folder / name, gate)
                elif node.type == "mod_item":
                    file = folder / f"{name}.rs"
                    self.read(f"{module}::{name}", file if file.exists() else folder / name / "mod.rs", gate)

    def _member(self, module: str, name: str, seen: tuple[str, ...] = ()) -> str | None:
        if name in ("self", "super", "crate"):
            return {"self": module, "super": module.rpartition("::")[0], "crate": module.split("::")[0]}[name]
        if item := self.items.get(f"{module}::{name}"):
            return self.resolve(module, item.target) if item.target not in ("", name) else f"{module}::{name}"
        for glob in self.globs if name[0].isupper() and module not in seen else ():
            if glob.module == module:
                if found := self._member(self.resolve(module, glob.target), name, (*seen, module)):
                    return found
        return None

    def resolve(self, module: str, path: str) -> str:
        """Where a path that stands in this module is defined."""
        first, *rest = path.split("::")
        found = self._member(module, first) or {"rustls": "streambus_auth::rustls"}.get(first, first)
        for name in rest:
            found = self._member(found, name) or f"{found}::{name}"
        return found

    def exports(self, module: str, prefix: str) -> Iterator[tuple[str, str]]:
        """Each path that other crates can name, and where it is defined."""
        for path, item in self.items.items():
            if item.module == module and is_public(item.node):
                name = path.split("::")[-1]
                if item.node.type == "mod_item":
                    yield from self.exports(path, f"{prefix}::{name}")
                else:
                    yield f"{prefix}::{name}", self.resolve(module, name)
        for glob in self.globs:
            if glob.module == module and is_public(glob.node):
                yield from self.exports(self.resolve(module, glob.target), prefix)
