//! Rewrites a command line into the one form that argh reads: each flag and each value on its own.

use argh::{CommandInfoWithArgs, FlagInfo, FlagInfoKind};

/// A command line in argh's form.
pub(crate) struct CommandLine<'a> {
    /// The arguments.
    pub(crate) arguments: Vec<String>,
    /// The names of the noun and the verbs in it.
    pub(crate) path: Vec<&'static str>,
    /// The command that `path` names.
    pub(crate) command: &'a CommandInfoWithArgs,
    /// The last flag, if its value is still to come.
    pub(crate) open_flag: Option<&'static FlagInfo<'static>>,
    /// Whether `--` has ended the flags.
    pub(crate) is_literal: bool,
}

impl<'a> CommandLine<'a> {
    /// Splits `--flag=value`, `-p=3`, `-p3` and `-ZK:`, and replaces `-h` by `--help`. Values, and
    /// everything after `--`, stay as they are. So do unknown flags, which argh then refuses.
    pub(crate) fn new(top: &'a CommandInfoWithArgs, words: &[String]) -> Self {
        let mut line = CommandLine {
            arguments: Vec::with_capacity(words.len()),
            path: Vec::new(),
            command: top,
            open_flag: None,
            is_literal: false,
        };
        for word in words {
            line.push(word);
        }
        line
    }

    fn push(&mut self, word: &str) {
        if self.open_flag.take().is_some() || self.is_literal {
            self.arguments.push(word.to_owned());
            return;
        }
        self.is_literal = word == "--";
        let command = self.command;
        if let Some(verb) = command.commands.iter().find(|verb| verb.name == word) {
            self.path.push(verb.name);
            self.command = &verb.command;
        }
        let split = self.long(word).or_else(|| self.shorts(word));
        let (parts, open_flag) = split.unwrap_or_else(|| (vec![word.to_owned()], None));
        self.arguments.extend(parts);
        self.open_flag = open_flag;
    }

    fn flag(&self, is_it: impl Fn(&FlagInfo<'_>) -> bool) -> Option<&'static FlagInfo<'static>> {
        self.command.flags.iter().find(|flag| is_it(flag))
    }

    /// Splits a long flag that takes a value.
    fn long(&self, word: &str) -> Option<SplitWord> {
        let split = word.split_once('=');
        let name = split.map_or(word, |(name, _)| name);
        let flag = self.flag(|flag| flag.long == name && takes_value(flag))?;
        Some(match split {
            Some((_, value)) => (vec![name.to_owned(), value.to_owned()], None),
            None => (vec![name.to_owned()], Some(flag)),
        })
    }

    /// Splits short flags. The first one that takes a value gets the rest of the word.
    fn shorts(&self, word: &str) -> Option<SplitWord> {
        let letters = word.strip_prefix('-').filter(|rest| !rest.is_empty())?;
        // `-key=a` lacks a dash. It does not mean `-k ey=a`.
        let as_long = format!("-{}", word.split('=').next()?);
        if self.flag(|flag| flag.long == as_long).is_some() {
            return None;
        }
        let mut parts = Vec::new();
        for (at, letter) in letters.char_indices() {
            let Some(flag) = self.flag(|flag| flag.short == Some(letter)) else {
                return (word == "-h").then(|| (vec!["--help".to_owned()], None));
            };
            parts.push(format!("-{letter}"));
            if takes_value(flag) {
                let value = &letters[at + letter.len_utf8()..];
                if value.is_empty() {
                    return Some((parts, Some(flag)));
                }
                parts.push(value.strip_prefix('=').unwrap_or(value).to_owned());
                break;
            }
        }
        Some((parts, None))
    }
}

/// The arguments in a word, and the last flag if the next word is its value.
type SplitWord = (Vec<String>, Option<&'static FlagInfo<'static>>);

fn takes_value(flag: &FlagInfo<'_>) -> bool {
    matches!(flag.kind, FlagInfoKind::Option { .. })
}

#[cfg(test)]
mod tests {
    use argh::ArgsInfo;
    use streambus_shards::sim::mutated;

    use super::*;
    use crate::topic::TopicCommand;

    fn split(words: &str) -> String {
        let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
        let topic = TopicCommand::get_args_info();
        CommandLine::new(&topic, &words).arguments.join(" ")
    }

    #[test]
    fn flags_are_split_from_their_values() {
        for (typed, expected) in [
            ("create t -p3", "create t -p 3"),
            ("create t -p=3 -ca=b", "create t -p 3 -c a=b"),
            ("create t --set=a=b", "create t --set a=b"),
            ("produce t -K:", "produce t -K :"),
            ("produce t -ZK: -h", "produce t -Z -K : --help"),
            ("produce t -ZK -p1", "produce t -Z -K -p1"),
            ("consume t -o-5", "consume t -o -5"),
            ("describe t -sp", "describe t -s -p"),
        ] {
            assert_eq!(split(typed), expected);
        }
    }

    #[test]
    fn values_and_mistakes_stay_as_they_are() {
        for typed in [
            "produce t --key -h",
            "produce t -H --a=b",
            "produce -- -p3",
            "produce t -key=a",
            "produce t -Zx",
            // Split, this would delete the topic `false` without a question.
            "delete t --yes=false",
        ] {
            assert_eq!(split(typed), typed);
        }
    }

    #[test]
    fn any_bytes_are_split_once() {
        // Proves that splitting never panics, and that its result needs no further splitting.
        let samples = ["produce t -ZK: -p=3 --key=é -- -h", "describe -spc -h"];
        mutated(&samples.map(Vec::from), |bytes| {
            let once = split(&String::from_utf8_lossy(bytes));
            assert_eq!(split(&once), once);
        });
    }
}
