//! Reads JSON text.

use std::borrow::Cow;

use super::Json;

/// Parses one value that fills the text. The error has the line and the column.
pub(super) fn parse(text: &str, depth_max: usize, comments: bool) -> Result<Json<'_>, String> {
    let mut parser = JsonParser {
        text,
        position: 0,
        comments,
    };
    let parsed = parser
        .value(depth_max)
        .and_then(|value| match parser.peek() {
            None => Ok(value),
            Some(_) => Err(Syntax::Expected("the end of the text")),
        });
    parsed.map_err(|fault| {
        let before = &text[..text.floor_char_boundary(parser.position)];
        let line = before.split('\n').count();
        let column = before.chars().rev().take_while(|one| *one != '\n').count() + 1;
        let place = format!("line {line}, column {column}");
        match fault {
            Syntax::Expected(what) => format!("not JSON: expected {what} at {place}"),
            Syntax::TooDeep => {
                format!("the JSON is nested deeper than {depth_max} levels at {place}")
            }
        }
    })
}

enum Syntax {
    Expected(&'static str),
    TooDeep,
}

struct JsonParser<'a> {
    text: &'a str,
    position: usize,
    comments: bool,
}

impl<'a> JsonParser<'a> {
    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.position).copied()
    }

    fn rest(&self) -> &'a str {
        self.text.get(self.position..).unwrap_or_default()
    }

    /// The next byte that is not white space or a comment.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.byte()? {
                b' ' | b'\n' | b'\r' | b'\t' => self.position += 1,
                b'/' if self.comments => {
                    let rest = self.rest();
                    self.position += if rest.starts_with("//") {
                        rest.find('\n').unwrap_or(rest.len())
                    } else if let Some(end) = rest.strip_prefix("/*").and_then(|c| c.find("*/")) {
                        end + 4
                    } else {
                        return Some(b'/');
                    };
                }
                byte => return Some(byte),
            }
        }
    }

    fn eat(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.position += usize::from(is_next);
        is_next
    }

    fn value(&mut self, depth_left: usize) -> Result<Json<'a>, Syntax> {
        match self.peek() {
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b'[' | b'{') if depth_left == 0 => Err(Syntax::TooDeep),
            Some(b'[') => self.array(depth_left - 1),
            Some(b'{') => self.object(depth_left - 1),
            Some(b't') => self.word("true", Json::Bool(true)),
            Some(b'f') => self.word("false", Json::Bool(false)),
            _ => self.word("null", Json::Null),
        }
    }

    fn word(&mut self, word: &str, value: Json<'a>) -> Result<Json<'a>, Syntax> {
        if !self.rest().starts_with(word) {
            return Err(Syntax::Expected("a value"));
        }
        self.position += word.len();
        Ok(value)
    }

    fn array(&mut self, depth_left: usize) -> Result<Json<'a>, Syntax> {
        self.position += 1;
        let mut items = Vec::new();
        while !self.eat(b']') {
            if !items.is_empty() && !self.eat(b',') {
                return Err(Syntax::Expected("`,` or `]`"));
            }
            items.push(self.value(depth_left)?);
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth_left: usize) -> Result<Json<'a>, Syntax> {
        self.position += 1;
        let mut members = Vec::new();
        while !self.eat(b'}') {
            if !members.is_empty() && !self.eat(b',') {
                return Err(Syntax::Expected("`,` or `}`"));
            }
            if self.peek() != Some(b'"') {
                return Err(Syntax::Expected("a name in double quotes"));
            }
            let name = self.string()?;
            if !self.eat(b':') {
                return Err(Syntax::Expected("`:`"));
            }
            members.push((name, self.value(depth_left)?));
        }
        Ok(Json::Object(members))
    }

    fn number(&mut self) -> Result<Json<'a>, Syntax> {
        let start = self.position;
        self.skip(b"-");
        if !self.skip(b"0") {
            self.digits()?;
        }
        if self.skip(b".") {
            self.digits()?;
        }
        if self.skip(b"eE") {
            self.skip(b"+-");
            self.digits()?;
        }
        Ok(Json::Number(self.text[start..self.position].into()))
    }

    fn skip(&mut self, one_of: &[u8]) -> bool {
        let is_next = one_of.iter().any(|byte| self.byte() == Some(*byte));
        self.position += usize::from(is_next);
        is_next
    }

    fn digits(&mut self) -> Result<(), Syntax> {
        let count = self.rest().bytes().take_while(u8::is_ascii_digit).count();
        self.position += count;
        match count {
            0 => Err(Syntax::Expected("a digit")),
            _ => Ok(()),
        }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, Syntax> {
        self.position += 1;
        let mut unescaped = String::new();
        loop {
            let rest = self.rest();
            let is_special = |byte: u8| byte == b'"' || byte == b'\\' || byte < b' ';
            let plain = &rest[..rest.bytes().position(is_special).unwrap_or(rest.len())];
            self.position += plain.len();
            if self.skip(b"\"") {
                return Ok(if unescaped.is_empty() {
                    Cow::Borrowed(plain)
                } else {
                    Cow::Owned(unescaped + plain)
                });
            }
            if !self.skip(b"\\") {
                return Err(Syntax::Expected("the end of the string"));
            }
            unescaped.push_str(plain);
            unescaped.push(self.escape().ok_or(Syntax::Expected("a valid escape"))?);
        }
    }

    fn escape(&mut self) -> Option<char> {
        let byte = self.byte()?;
        self.position += 1;
        Some(match byte {
            b'"' | b'\\' | b'/' => char::from(byte),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.code_unit()?;
                if let Some(character) = char::from_u32(first.into()) {
                    return Some(character);
                }
                (self.skip(b"\\") && self.skip(b"u")).then_some(())?;
                char::decode_utf16([first, self.code_unit()?])
                    .next()?
                    .ok()?
            }
            _ => return None,
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest().get(..4).filter(|text| !text.starts_with('+'))?;
        self.position += 4;
        u16::from_str_radix(digits, 16).ok()
    }
}
