//! Replaces the standard macros for standard error, which panic if the reader has gone. A command
//! finishes its work also after `2>&1 | head -1`.

/// As `std::eprint!`, but ignores a failed write: there is nowhere left to report it. Control
/// characters are escaped.
#[macro_export]
macro_rules! eprint {
    ($($arguments:tt)*) => {{
        let text = $crate::output::inert(&format!($($arguments)*));
        let _ = ::std::io::Write::write_all(&mut ::std::io::stderr(), text.as_bytes());
    }};
}

/// As `std::eprintln!`, but ignores a failed write.
#[macro_export]
macro_rules! eprintln {
    () => {
        $crate::eprint!("\n")
    };
    ($($arguments:tt)*) => {
        $crate::eprint!("{}\n", format_args!($($arguments)*))
    };
}
