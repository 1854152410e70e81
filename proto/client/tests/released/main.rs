//! A program for each release of the client, which must compile unchanged.
//!
//! With the earlier ones, it calls each function, builds each struct, matches each enum and
//! implements each trait that the release exposes, also from other crates. Nothing calls a program,
//! so it needs no machine code.
//!
//! If one does not compile, your change breaks users of that release: add an item, and leave the
//! released one as it is. The script `generate` writes the program of a new release.

#![allow(
    deprecated,
    non_snake_case,
    unused,
    clippy::all,
    clippy::pedantic,
    reason = "the programs are generated, and never change"
)]

use std::path::Path;
use std::process::Command;

#[rustfmt::skip]
mod v0_3_0;
#[rustfmt::skip]
mod v0_4_0;
#[rustfmt::skip]
mod v0_5_0;

#[test]
fn the_program_of_each_release_is_compiled_and_unchanged() {
    let checked = Command::new("sha256sum")
        .args(["--check", "--quiet", "--strict", "SHA256SUMS"])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released"))
        .output()
        .expect("coreutils has sha256sum");
    assert!(checked.status.success(), "undo the edit: {checked:?}");
    for line in include_str!("SHA256SUMS").lines() {
        let release = line.split([' ', '/']).nth(2).expect("a sum and a path");
        let declaration = format!("\nmod {release};");
        assert!(include_str!("main.rs").contains(&declaration), "{release}");
    }
}
