//! `streambus completion`: completes commands, flags and values in a shell.
//!
//! The script of a shell only passes on what was typed. The candidates come from the definitions
//! of the commands, so a new command or release needs no new script.

mod names;

use argh::{ArgsInfo, FromArgValue, FromArgs, TopLevelCommand};

use crate::arguments::CommandLine;
use names::NameKind;

const BASH: &str = r#"_streambus() {
    mapfile -t COMPREPLY < <("${1/#\~/$HOME}" completion bash -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _streambus streambus
"#;

const ZSH: &str = r#"#compdef streambus
_streambus() {
    local -a found
    found=(${(f)"$(${~words[1]} completion zsh -- "${(@)words[2,CURRENT]}" 2>/dev/null)"})
    compset -P 1 '--*='
    _describe streambus found || _files
}
if [[ $funcstack[1] == _streambus ]]; then _streambus; else compdef _streambus streambus; fi
"#;

const FISH: &str = r#"function __streambus
    set -l words (commandline -opc)
    set -l last (commandline -ct)
    set -l program (string replace -r '^~' $HOME -- $words[1])
    set -e words[1]
    $program completion fish -- $words "$last" 2>/dev/null
end
complete -c streambus -f -a '(__streambus)'
complete -c streambus -F -n 'not __streambus | string length -q'
"#;

/// A value that only a flag for free text accepts.
const ANY_TEXT: &str = "zzzz";

#[derive(Copy, Clone, Debug, PartialEq, Eq, FromArgValue)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// Print a script that completes commands in a shell.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(
    subcommand,
    name = "completion",
    example = "source <({command_name} bash)"
)]
pub struct CompletionCommand {
    /// bash, zsh or fish
    #[argh(positional)]
    shell: Shell,
    /// what was typed, up to the word to complete; the script passes it
    #[argh(positional, hidden_help)]
    words: Vec<String>,
}

/// A word that may be typed, and what it means.
type Candidate = (String, &'static str);
/// Finds the names of a cluster, which the typed arguments may choose.
type NameSource = fn(NameKind, &[String]) -> Vec<String>;

impl CompletionCommand {
    /// The script, or the candidates that the script asks for. `T` defines all commands.
    pub fn text<T: TopLevelCommand + ArgsInfo>(&self) -> String {
        self.text_with::<T>(names::of_cluster)
    }

    fn text_with<T: TopLevelCommand + ArgsInfo>(&self, names: NameSource) -> String {
        let mut before = self.words.clone();
        let Some(last) = before.pop() else {
            return match self.shell {
                Shell::Bash => BASH,
                Shell::Zsh => ZSH,
                Shell::Fish => FISH,
            }
            .to_owned();
        };
        // bash passes `--format=j` as three words, the others as one.
        before.retain(|word| self.shell != Shell::Bash || word != "=");
        // It also splits `HOST:PORT`.
        while let Some(at) = (1..before.len().saturating_sub(1)).find(|at| before[*at] == ":") {
            let rest: String = before.drain(at..=at + 1).collect();
            before[at - 1].push_str(&rest);
        }
        let (flag, start) = match last.split_once('=') {
            Some((flag, value)) if flag.starts_with("--") => {
                before.push(flag.to_owned());
                (format!("{flag}="), value)
            }
            Some(("", value)) => (String::new(), value),
            _ => (String::new(), last.as_str()),
        };
        let found = candidates::<T>(&before, start, names).into_iter();
        let lines = found.map(|(word, meaning)| match self.shell {
            Shell::Bash => format!("{word}\n"),
            Shell::Zsh => format!("{word}:{meaning}\n"),
            Shell::Fish => format!("{flag}{word}\t{meaning}\n"),
        });
        lines.collect::<Vec<_>>().concat()
    }
}

/// What may follow the words `before`, and begins with `start`.
fn candidates<T: TopLevelCommand + ArgsInfo>(
    before: &[String],
    start: &str,
    names: NameSource,
) -> Vec<Candidate> {
    let top = T::get_args_info();
    let line = CommandLine::new(&top, before);
    let command = line.command;
    let mut found = if let Some(kind) = NameKind::after(&line).filter(|_| !start.starts_with('-')) {
        names(kind, &line.arguments)
            .into_iter()
            .map(|name| (name, ""))
            .collect()
    } else if let Some(flag) = line.open_flag {
        values::<T>(&[&line.path[..], &[flag.long]].concat(), flag.description)
    } else if line.is_literal {
        Vec::new()
    } else if start.starts_with('-') {
        let flags = command.flags.iter().filter(|flag| !flag.hidden);
        flags
            .map(|flag| (flag.long.to_owned(), flag.description))
            .collect()
    } else if let Some(first) = command.positionals.first() {
        values::<T>(&line.path, first.description)
    } else {
        let verbs = command.commands.iter();
        verbs
            .map(|verb| (verb.name.to_owned(), verb.command.description))
            .collect()
    };
    found.retain(|(word, _)| word.starts_with(start));
    found
}

/// The words of a description that the parser accepts after `before`. None if it accepts any text.
fn values<T: TopLevelCommand>(before: &[&str], description: &'static str) -> Vec<Candidate> {
    let is_accepted = |value: &str| {
        let parsed = T::from_args(&[""], &[before, &[value]].concat());
        // Another error says that more arguments must follow.
        !parsed.is_err_and(|exit| exit.output.starts_with("Error parsing"))
    };
    if is_accepted(ANY_TEXT) {
        return Vec::new();
    }
    let words = description.split([' ', ',', ';', '(', ')']);
    let is_name = |word: &&str| {
        word.starts_with(char::is_lowercase) && word.chars().all(char::is_alphanumeric)
    };
    let mut words: Vec<&str> = words.filter(is_name).collect();
    words.sort_unstable();
    words.dedup();
    words.retain(|word| *word != "help" && is_accepted(word));
    words
        .into_iter()
        .map(|word| (word.to_owned(), ""))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic::TopicCommand;

    /// a test
    #[derive(FromArgs, ArgsInfo)]
    struct Top {
        #[argh(subcommand)]
        _noun: Noun,
    }

    #[derive(FromArgs, ArgsInfo)]
    #[argh(subcommand)]
    #[expect(
        dead_code,
        clippy::large_enum_variant,
        reason = "only the definitions are read"
    )]
    enum Noun {
        Topic(TopicCommand),
        Completion(CompletionCommand),
    }

    fn completed(shell: Shell, typed: &str) -> String {
        let words = typed.split(' ').map(str::to_owned).collect();
        CompletionCommand { shell, words }.text_with::<Top>(|kind, _| vec![format!("{kind:?}")])
    }

    #[test]
    fn commands_flags_and_values_come_from_the_definitions() {
        for (typed, expected) in [
            ("", "topic completion"),
            ("topic de", "describe delete"),
            (
                "topic produce t --key",
                "--key-separator --key --key-subject",
            ),
            ("topic create t --con", ""),
            ("topic list --format ", "json text"),
            ("topic list --format = j", "json"),
            ("topic list --format =", "json text"),
            ("topic produce t -Zz ", "gzip lz4 none snappy zstd"),
            ("topic consume t -o e", "earliest end"),
            ("topic produce t --key ", ""),
            ("topic produce ", "Topic"),
            ("topic consume t -g ", "Group"),
            ("topic create ", ""),
            ("completion ", "bash fish zsh"),
        ] {
            let found = completed(Shell::Bash, typed).replace('\n', " ");
            assert_eq!(found.trim(), expected, "{typed}");
        }
    }

    #[test]
    fn each_shell_gets_its_own_form() {
        for (shell, verb, value) in [
            (Shell::Zsh, "create:Create a topic or a view.\n", "json:\n"),
            (
                Shell::Fish,
                "create\tCreate a topic or a view.\n",
                "--format=json\t\n",
            ),
        ] {
            assert_eq!(completed(shell, "topic cr"), verb);
            assert_eq!(completed(shell, "topic list --format=j"), value);
        }
    }
}
