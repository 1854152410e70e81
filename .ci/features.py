#!/usr/bin/env python3
"""Checks that `cargo test -p NAME` compiles other people's crates with the features of `cargo test`.

Cargo resolves features for the selected packages only. A different set compiles a crate again, and all that depends on
it. So each package has a dev-dependency on src/features, which turns on the features that would differ.

usage: .ci/features.py [--write]      (--write mends src/features/Cargo.toml)
"""

import json
import os
import pathlib
import subprocess
import sys
from typing import Any, NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[1]
MANIFEST = ROOT / "src/features/Cargo.toml"
MARK = "# `.ci/features.py --write` writes the rest of this file.\n"
# A feature can bring in a crate whose features differ too. That chain is short.
ROUNDS_MAX = 5
# The codecs that the tests compare ours with turn on old formats of zstd, which the product must not get.
LEFT_LEAN = ("zstd", "zstd-safe", "zstd-sys")


class Crate(NamedTuple):
    """A crate of a registry, compiled for the product or for build scripts and macros."""

    section: str
    name: str
    version: str


def cargo(*arguments: str) -> Any:
    """The JSON that cargo prints. The stable cargo shows its graph of units only with RUSTC_BOOTSTRAP."""
    environment = {**os.environ, "RUSTC_BOOTSTRAP": "1"}
    return json.loads(subprocess.check_output(["cargo", *arguments], cwd=ROOT, env=environment))


def features(*selection: str) -> dict[Crate, list[str]]:
    """The features of each crate that `cargo test` compiles for a selection of packages."""
    graph = cargo("test", "--quiet", "--unit-graph", "-Zunstable-options", "--target", "host-tuple", *selection)
    found = {}
    for unit in graph["units"]:
        if unit["pkg_id"].startswith("registry+") and unit["target"]["kind"] != ["custom-build"]:
            name, version = unit["pkg_id"].rsplit("#", 1)[1].split("@")
            section = "dependencies" if unit["platform"] else "build-dependencies"
            found[Crate(section, name, version.split("+")[0])] = unit["features"]
    return found


def differences() -> dict[Crate, list[str]]:
    """The crates that some package resolves differently, with the features of `cargo test`."""
    workspace = cargo("metadata", "--no-deps", "--format-version", "1")
    selected = [package for package in workspace["packages"] if package["id"] in workspace["workspace_default_members"]]
    selected += [{"name": "streambus-librdkafka-tests"}, {"name": "streambus-proto-tests"}]
    whole = features("--workspace")
    return {
        crate: whole[crate]
        for package in selected
        for crate, own in features("--package", package["name"]).items()
        if whole.get(crate, own) != own and crate.name not in LEFT_LEAN
    }


def write(crates: dict[Crate, list[str]]) -> None:
    """Replaces the dependencies of the manifest."""
    text = MANIFEST.read_text().split(MARK)[0] + MARK
    for section in ("dependencies", "build-dependencies"):
        text += f"\n[{section}]\n"
        for crate in sorted(crate for crate in crates if crate.section == section):
            major, minor = crate.version.split(".")[:2]
            version = f"0.{minor}" if major == "0" else major
            key = f"{crate.name}-{version.replace('.', '-')}"
            text += f'{key} = {{ package = "{crate.name}", version = "{version}", default-features = false, '
            text += f"features = {json.dumps(crates[crate])} }}\n"
    MANIFEST.write_text(text)


def main() -> int:
    """Checks, or writes until nothing differs."""
    if sys.argv[1:] not in ([], ["--write"]):
        sys.exit(__doc__)
    crates: dict[Crate, list[str]] = {}
    if sys.argv[1:]:
        for _ in range(ROUNDS_MAX):
            write(crates)
            more = differences()
            if not more:
                return 0
            crates.update(more)
    names = sorted({crate.name for crate in differences()})
    if names:
        print(f"`cargo test -p` resolves other features for {', '.join(names)}.")
        print("Give the package a dev-dependency on streambus-features, and run .ci/features.py --write.")
    return 1 if names else 0


if __name__ == "__main__":
    sys.exit(main())
