//! Reads Java's files as Kafka does: properties, and the logins of JAAS.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Why Java refuses a text. It never shows a value, because that may be a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JavaError {
    /// The property in this line has a broken escape.
    #[error("line {0} has a \\u without four hexadecimal digits; write a backslash as \\\\")]
    Escape(usize),
    /// A login does not begin with its module and a flag.
    #[error("a login must begin with its module and `required`")]
    Head,
    /// An option of a login is not `name=value`.
    #[error("each option of a login must be name=\"value\", with the quotes")]
    Option,
    /// A file of JAAS has something else than sections.
    #[error("each section must be `NAME {{ MODULE required OPTIONS; }};`")]
    Section,
}

/// One entry of a file of properties.
#[derive(Clone, PartialEq, Eq)]
pub struct Property {
    /// The line where it begins, counted from 1.
    pub line: usize,
    /// Its key.
    pub key: String,
    /// Its value with the escapes, as librdkafka takes it.
    pub written: String,
    /// Whether its key has a broken escape. The key is then as written.
    pub has_broken_key: bool,
}

impl Property {
    /// Its value. Kafka trims most values, and Java does not.
    ///
    /// # Errors
    /// If an escape in the key or the value is broken.
    pub fn value(&self) -> Result<String, JavaError> {
        let value = unescaped(&self.written).filter(|_| !self.has_broken_key);
        value.ok_or(JavaError::Escape(self.line))
    }
}

/// The entries of a file of properties, in order. Of two with one key, the last counts.
pub fn properties(text: &str) -> Vec<Property> {
    let text = text.replace("\r\n", "\n");
    let mut all = Vec::new();
    let mut entry = String::new();
    let mut first = 0;
    // The last, empty line ends an entry that the file leaves open.
    for (number, line) in (1..).zip(text.split(['\n', '\r']).chain([""])) {
        let line = line.trim_start_matches(BLANKS);
        if entry.is_empty() && (line.is_empty() || line.starts_with(['#', '!'])) {
            continue;
        }
        if entry.is_empty() {
            first = number;
        }
        entry.push_str(line);
        if (line.len() - line.trim_end_matches('\\').len()) % 2 == 1 {
            entry.pop();
        } else {
            all.push(property(first, &std::mem::take(&mut entry)));
        }
    }
    all
}

fn property(line: usize, entry: &str) -> Property {
    let mut is_escaped = false;
    let end = entry.find(|letter| {
        let ends = !is_escaped && (BLANKS.contains(&letter) || ['=', ':'].contains(&letter));
        is_escaped = !is_escaped && letter == '\\';
        ends
    });
    let (key, rest) = entry.split_at(end.unwrap_or(entry.len()));
    let rest = rest.trim_start_matches(BLANKS);
    let written = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    let read = unescaped(key);
    Property {
        line,
        has_broken_key: read.is_none(),
        key: read.unwrap_or_else(|| key.to_owned()),
        written: written.trim_start_matches(BLANKS).to_owned(),
    }
}

fn unescaped(text: &str) -> Option<String> {
    let mut letters = text.chars();
    let mut units = Vec::new();
    while let Some(letter) = letters.next() {
        let letter = match (letter == '\\').then(|| letters.next()).flatten() {
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('f') => '\x0c',
            Some('u') => {
                let mut digit = |sum: u32, _| Some(sum * 16 + letters.next()?.to_digit(16)?);
                units.push(u16::try_from((0..4).try_fold(0, &mut digit)?).ok()?);
                continue;
            }
            other => other.unwrap_or(letter),
        };
        units.extend_from_slice(letter.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

/// One login of JAAS. It has no `Debug`, because it holds passwords.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct JaasLogin {
    /// The name of its class.
    pub module: String,
    /// Its options.
    pub options: BTreeMap<String, String>,
}

#[derive(PartialEq, Eq)]
enum JaasToken {
    Text(String),
    /// Any other character, or the first of a number.
    Sign(char),
}

/// Splits a text as Java's `StreamTokenizer` does with the settings of JAAS.
struct JaasTokens<'a>(Peekable<Chars<'a>>);

impl JaasTokens<'_> {
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(letter) = self.0.next_if(|it| ![quote, '\n', '\r'].contains(it)) {
            text.push(match (letter == '\\').then(|| self.0.next()).flatten() {
                Some(first @ '0'..='7') => {
                    let mut code = first as u8 - b'0';
                    for _ in 0..if first <= '3' { 2 } else { 1 } {
                        let digit = self.0.next_if(|it| it.is_digit(8));
                        code = digit.map_or(code, |it| code * 8 + (it as u8 - b'0'));
                    }
                    char::from(code)
                }
                Some('a') => '\x07',
                Some('b') => '\x08',
                Some('f') => '\x0c',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                Some('v') => '\x0b',
                other => other.unwrap_or(letter),
            });
        }
        self.0.next_if_eq(&quote);
        text
    }

    /// Skips what follows a slash. A single slash begins a comment too, and takes the next
    /// character with it, even a line break.
    fn skip_comment(&mut self) {
        if self.0.next() != Some('*') {
            while self.0.next_if(|it| !['\n', '\r'].contains(it)).is_some() {}
            return;
        }
        while self.0.any(|it| it == '*') && self.0.next_if_eq(&'/').is_none() {}
    }

    fn text(&mut self) -> Option<String> {
        match self.next()? {
            JaasToken::Text(text) => Some(text),
            JaasToken::Sign(_) => None,
        }
    }

    /// Reads a login behind its first token.
    fn login(&mut self, first: JaasToken) -> Result<JaasLogin, JavaError> {
        let flags = ["required", "requisite", "sufficient", "optional"];
        let has_flag = self
            .text()
            .is_some_and(|it| flags.contains(&&*it.to_ascii_lowercase()));
        let (JaasToken::Text(module), true) = (first, has_flag) else {
            return Err(JavaError::Head);
        };
        let mut options = BTreeMap::new();
        loop {
            match self.next() {
                None | Some(JaasToken::Sign(';')) => return Ok(JaasLogin { module, options }),
                Some(JaasToken::Text(name)) if self.next() == Some(JaasToken::Sign('=')) => {
                    options.insert(name, self.text().ok_or(JavaError::Option)?);
                }
                Some(_) => return Err(JavaError::Option),
            }
        }
    }
}

impl Iterator for JaasTokens<'_> {
    type Item = JaasToken;

    fn next(&mut self) -> Option<JaasToken> {
        let begins = |it: char| it.is_ascii_alphabetic() || "_$".contains(it) || it >= '\u{a0}';
        let goes_on = |it: &char| begins(*it) || it.is_ascii_digit() || ".-".contains(*it);
        loop {
            match self.0.next()? {
                ..=' ' => {}
                '/' => self.skip_comment(),
                quote @ ('"' | '\'') => return Some(JaasToken::Text(self.quoted(quote))),
                first if begins(first) => {
                    let rest = std::iter::from_fn(|| self.0.next_if(goes_on));
                    return Some(JaasToken::Text([first].into_iter().chain(rest).collect()));
                }
                other => return Some(JaasToken::Sign(other)),
            }
        }
    }
}

/// The logins in a value of `sasl.jaas.config`. Unlike in Java, the last needs no semicolon.
///
/// # Errors
/// What is wrong.
pub fn jaas_logins(text: &str) -> Result<Vec<JaasLogin>, JavaError> {
    let mut tokens = JaasTokens(text.chars().peekable());
    let mut logins = Vec::new();
    while let Some(first) = tokens.next() {
        logins.push(tokens.login(first)?);
    }
    Ok(logins)
}

/// The logins of one section in a file of JAAS, such as `KafkaClient`.
///
/// # Errors
/// What is wrong.
pub fn jaas_section(text: &str, name: &str) -> Result<Vec<JaasLogin>, JavaError> {
    let mut tokens = JaasTokens(text.chars().peekable());
    let mut logins = Vec::new();
    while let Some(section) = tokens.next() {
        let expect = |tokens: &mut JaasTokens<'_>, sign| {
            let is_there = tokens.next() == Some(JaasToken::Sign(sign));
            is_there.then_some(()).ok_or(JavaError::Section)
        };
        expect(&mut tokens, '{')?;
        loop {
            let first = tokens.next().ok_or(JavaError::Section)?;
            if first == JaasToken::Sign('}') {
                break;
            }
            let login = tokens.login(first)?;
            logins.extend((section == JaasToken::Text(name.to_owned())).then_some(login));
        }
        expect(&mut tokens, ';')?;
    }
    Ok(logins)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(logins: Result<Vec<JaasLogin>, JavaError>) -> String {
        let login = |it: &JaasLogin| format!("{} {:?}", it.module, it.options);
        logins.map_or_else(
            |it| format!("{it:?}"),
            |all| all.iter().map(login).collect(),
        )
    }

    #[test]
    fn properties_have_javas_comments_separators_and_escapes() {
        let text = "# a \\\na=1\r b : 2 \\\r\n  #3\\\\\nc\\=\\ d  \\u00fc\\t=\n\\\n!e\nf\ng=\\u12\ni\\u=\nh=\\";
        let show = |it: &Property| format!("{} {}>{:?}", it.line, it.key, it.value());
        let found: Vec<_> = properties(text).iter().map(show).collect();
        let expected = [
            r#"2 a>Ok("1")"#,
            r#"3 b>Ok("2 #3\\")"#,
            r#"5 c= d>Ok("ü\t=")"#,
            r#"8 f>Ok("")"#,
            "9 g>Err(Escape(9))",
            r"10 i\u>Err(Escape(10))",
            r#"11 h>Ok("")"#,
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn a_comment_of_jaas_hides_its_options() {
        for (options, expected) in [
            ("u=a /* u=\"b\" **/;", r#"M {"u": "a"}"#),
            ("u=a // u=b\n p='/*' / u=c\n;", r#"M {"p": "/*", "u": "a"}"#),
            (r#"u="\101\"\u\477";"#, r#"M {"u": "A\"u'7"}"#),
            ("u=a-1.b u=$c; N optional;", r#"M {"u": "$c"}N {}"#),
            ("u=a /\n u=b\n;", r#"M {"u": "a"}"#),
            ("u=1;", "Option"),
            ("u=a@b;", "Option"),
            ("u=a; u=b;", "Head"),
        ] {
            assert_eq!(
                shown(jaas_logins(&format!("M required {options}"))),
                expected
            );
        }
        let file = "A { M required u=a; };\n// B { M required u=x; };\nB {\n N required u=b;\n};";
        assert_eq!(shown(jaas_section(file, "B")), r#"N {"u": "b"}"#);
        assert_eq!(shown(jaas_section("A { M required;", "A")), "Section");
    }

    #[test]
    fn no_text_makes_the_readers_panic() {
        let samples = [
            "a\\u00fc : b\\\n c\r#d",
            "A { M required u='\\377' /* */ p=ü; };",
        ];
        streambus_shards::sim::mutated(&samples.map(Vec::from), |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let lines = 1 + text.matches(['\n', '\r']).count();
            for one in properties(&text) {
                assert!(
                    one.line <= lines && one.value().unwrap_or_default().len() <= 3 * text.len()
                );
            }
            assert!(jaas_section(&text, "A").unwrap_or_default().len() <= text.len());
        });
    }
}
