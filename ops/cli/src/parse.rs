//! Parses the arguments of a command, and suggests corrections for misspelt ones.
//!
//! argh does the parsing, after `arguments` has split flags from their values. This file adds
//! suggestions and exit codes.

use std::ffi::OsString;

use argh::{ArgsInfo, EarlyExit, TopLevelCommand};
use streambus_terminal::bootstrap::BOOTSTRAP_VARIABLE;
use streambus_terminal::usage::closest;

use crate::arguments::CommandLine;

/// Rust's error for a text that is not a number.
const NO_NUMBER: &str = "invalid digit found in string";
/// How argh begins the error for an unknown argument.
const UNRECOGNIZED: &str = "Unrecognized argument: ";

/// Why no command is run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Help was asked for: print it to standard output, exit with 0.
    Help(String),
    /// The arguments are wrong: print this line to standard error, exit with [`EXIT_USAGE`].
    Usage(String),
}

/// Parses the arguments of the program `name`, without the program's own name.
///
/// # Errors
/// [`Stop`].
pub fn parse<T: TopLevelCommand + ArgsInfo>(
    name: &str,
    arguments: impl IntoIterator<Item = OsString>,
) -> Result<T, Stop> {
    let arguments = arguments
        .into_iter()
        .map(|argument| {
            argument.into_string().map_err(|bad| {
                Stop::Usage(format!("{name}: argument {} is not UTF-8", bad.display()))
            })
        })
        .collect::<Result<Vec<String>, Stop>>()?;
    let top = T::get_args_info();
    let line = CommandLine::new(&top, &arguments);
    let borrowed: Vec<&str> = line.arguments.iter().map(String::as_str).collect();
    T::from_args(&[name], &borrowed).map_err(|exit| stop(name, &line, &exit))
}

fn stop(name: &str, line: &CommandLine<'_>, exit: &EarlyExit) -> Stop {
    let flags = line.command.flags.iter().filter(|flag| !flag.hidden);
    let mut known: Vec<String> = flags.map(|flag| flag.long.to_owned()).collect();
    if exit.status.is_ok() {
        let note = format!(
            "\n{BOOTSTRAP_VARIABLE} in the environment replaces the default of -b.\n--profile NAME gives the address, TLS and a login; see `{name} profile --help`.\n"
        );
        let connects = known.iter().any(|flag| flag == "--bootstrap");
        return Stop::Help(exit.output.clone() + if connects { &note } else { "" });
    }
    known.extend(
        line.command
            .commands
            .iter()
            .map(|verb| verb.name.to_owned()),
    );
    let command = [&[name], line.path.as_slice()].concat().join(" ");
    let said = exit.output.trim_end();
    let Some(wrong) = said.strip_prefix(UNRECOGNIZED) else {
        // argh prints lists over several lines. Our errors have one line.
        let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
        let said = said.replace(NO_NUMBER, "expected a whole number");
        return Stop::Usage(format!("{command}: {said}; see `{command} --help`"));
    };
    let kind = if wrong.starts_with('-') {
        "flag"
    } else {
        "argument"
    };
    let word = wrong.split_once('=').map_or(wrong, |(flag, _)| flag);
    // A first one with a value never comes this far: see `profile::take_flag`.
    if word == "--profile" {
        return Stop::Usage(format!("{name}: give --profile once, with a name"));
    }
    // It confirms what can't be undone, so nobody should add it by a guess.
    let remedy = match closest(word, &known).filter(|near| *near != "--yes") {
        Some(known) => format!("did you mean {known}?"),
        None => format!("see `{command} --help`"),
    };
    let is_secret = ["pass", "secret", "token"]
        .iter()
        .any(|one| word.contains(one));
    let shown = if is_secret { word } else { wrong };
    Stop::Usage(format!("{command}: unknown {kind} {shown}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use argh::FromArgs;

    use super::*;

    /// a test
    #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
    struct Top {
        #[argh(subcommand)]
        noun: Noun,
    }

    #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
    #[argh(subcommand)]
    enum Noun {
        Topic(Topic),
        Version(Version),
    }

    /// topics
    #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
    #[argh(subcommand, name = "topic")]
    struct Topic {
        #[argh(subcommand)]
        verb: Verb,
    }

    #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
    #[argh(subcommand)]
    enum Verb {
        Create(Create),
    }

    /// create one
    #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
    #[argh(subcommand, name = "create")]
    struct Create {
        /// its name
        #[argh(positional)]
        name: String,
        /// how many
        #[argh(option, short = 'p', default = "1")]
        partitions: i32,
        /// settings
        #[argh(option)]
        config: Vec<String>,
    }

    /// the version
    #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
    #[argh(subcommand, name = "version")]
    struct Version {}

    fn parsed(line: &str) -> Result<Top, Stop> {
        parse("streambus", line.split_whitespace().map(OsString::from))
    }

    #[test]
    fn a_value_may_follow_an_equals_sign() {
        // Proves: both forms mean the same, and only the first `=` separates.
        let wanted = parsed("topic create t --partitions 3 --config a=b=c");
        assert!(wanted.is_ok());
        assert_eq!(
            parsed("topic create t --partitions=3 --config=a=b=c"),
            wanted
        );
        assert_eq!(parsed("topic create t -p=3 --config=a=b=c"), wanted);
        assert_eq!(parsed("topic create t -p3 --config=a=b=c"), wanted);
    }

    #[test]
    fn a_negative_value_is_a_value() {
        // Proves: a minus does not make a value a flag.
        let top = parsed("topic create t --partitions=-1").unwrap();
        let Noun::Topic(Topic {
            verb: Verb::Create(create),
        }) = top.noun
        else {
            panic!("create")
        };
        assert_eq!(create.partitions, -1);
    }

    #[test]
    fn wrong_words_get_a_suggestion() {
        // Proves: each misspelling names the command it stands in and the likely word (golden).
        for (line, wanted) in [
            (
                "topc create t",
                "streambus: unknown argument topc; did you mean topic?",
            ),
            (
                "topic crate t",
                "streambus topic: unknown argument crate; did you mean create?",
            ),
            (
                "topic create t --partition 3",
                "streambus topic create: unknown flag --partition; did you mean --partitions?",
            ),
            (
                "topic create t -partitions=3",
                "streambus topic create: unknown flag -partitions=3; did you mean --partitions?",
            ),
            (
                "topic create t --profile=second",
                "streambus: give --profile once, with a name",
            ),
            (
                "topic create t --zzz",
                "streambus topic create: unknown flag --zzz; see `streambus topic create --help`",
            ),
        ] {
            assert_eq!(parsed(line), Err(Stop::Usage(wanted.to_owned())), "{line}");
        }
    }

    #[test]
    fn a_wrong_value_is_one_line() {
        // Proves: what argh says over several lines fits one, with where to read on.
        for line in [
            "topic create t --partitions many",
            "topic create",
            "topic",
            "",
        ] {
            let Err(Stop::Usage(text)) = parsed(line) else {
                panic!("{line} is wrong")
            };
            assert!(!text.contains('\n') && text.ends_with("--help`"), "{text}");
            assert!(!text.contains("digit"), "{text}");
        }
    }

    #[test]
    fn help_is_not_an_error() {
        // Proves: a request for help on any command is distinguished from a usage error.
        for line in [
            "--help",
            "-h",
            "topic --help",
            "topic -h",
            "topic create --help",
            "topic create t -h",
        ] {
            assert!(matches!(parsed(line), Err(Stop::Help(_))), "{line}");
        }
    }

    #[test]
    fn arguments_that_are_not_text_are_refused() {
        // Proves: a stray byte is an error, not a panic.
        use std::os::unix::ffi::OsStringExt;
        let bad = OsString::from_vec(vec![b'a', 0xff]);
        assert!(matches!(
            parse::<Top>("streambus", [bad]),
            Err(Stop::Usage(_))
        ));
    }
}
