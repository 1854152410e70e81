//! From text to a syntax tree. `INSERT INTO`, `WITH (...)` and `ASOF` are handled as tokens.

use std::any::TypeId;
use std::collections::BTreeSet;

use sqlparser::ast::{Ident, Query};
use sqlparser::dialect::{Dialect, DuckDbDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

use super::{Planned, refuse, topic_name};
use crate::SqlError;
use crate::plan::{DescribeTarget, Options};
use crate::task::KeyFormat;
use crate::values::{brief, time};

/// The longest text of a query.
pub const TEXT_BYTES_MAX: usize = 64 << 10;
/// The parser's recursion. A subquery takes two levels.
const NESTING_MAX: usize = 32;
/// The parser builds a chain of operators in a loop, but dropping the tree recurses.
const OPERATORS_MAX: usize = 2000;
pub(super) const START: Location = Location { line: 1, column: 1 };

/// DuckDB's syntax, without lambdas and named arguments, which would take `a -> 'b'` and `a = b`.
#[derive(Debug)]
struct Syntax;

macro_rules! supports {
    ($($name:ident)*) => { $(fn $name(&self) -> bool { true })* };
}

impl Dialect for Syntax {
    fn dialect(&self) -> TypeId {
        TypeId::of::<DuckDbDialect>()
    }

    fn is_identifier_start(&self, letter: char) -> bool {
        letter.is_alphabetic() || letter == '_'
    }

    fn is_identifier_part(&self, letter: char) -> bool {
        letter.is_alphanumeric() || letter == '_' || letter == '$'
    }

    /// As in DuckDB, these bind less than `+` and more than comparisons.
    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        use Token::{Ampersand, Arrow, LongArrow, Pipe, StringConcat};
        let token = &parser.peek_token_ref().token;
        let is_other = matches!(token, StringConcat | Ampersand | Pipe | Arrow | LongArrow);
        is_other.then(|| Ok(self.prec_value(Precedence::PlusMinus) - 1))
    }

    supports! {
        supports_trailing_commas supports_filter_during_aggregation supports_group_by_expr
        supports_dictionary_syntax allow_extract_single_quotes supports_select_wildcard_exclude
        supports_select_wildcard_replace supports_comma_separated_trim
        supports_numeric_literal_underscores
        supports_window_function_null_treatment_arg
    }
}

pub(super) struct Statement {
    pub(super) sink: Option<(String, Location)>,
    /// The names in `INSERT INTO out (a, b)`.
    pub(super) names: Vec<Ident>,
    pub(super) query: Box<Query>,
    pub(super) options: Options,
    pub(super) options_at: Location,
    pub(super) describes: Option<DescribeTarget>,
    /// The names that stand in double quotes, unless as an alias.
    pub(super) quoted: BTreeSet<String>,
}

pub(super) fn parse(text: &str) -> Planned<Statement> {
    let mut tokens = tokenize(text)?;
    let end = tokens.last().map_or(START, |token| token.span.end);
    let describes = take_describe(&mut tokens);
    refuse_other_statements(&tokens)?;
    let (options, options_at) = take_options(&mut tokens)?;
    rewrite(&mut tokens)?;
    let quoted = quoted_names(&tokens);
    let parser = Parser::new(&Syntax).with_recursion_limit(NESTING_MAX);
    let parser = &mut parser.with_tokens_with_locations(tokens);
    let failed = |error, parser: &Parser<'_>| syntax_error(&error, parser, end);
    let mut sink = None;
    let mut names = Vec::new();
    if parser.parse_keywords(&[Keyword::INSERT, Keyword::INTO]) {
        let name = parser
            .parse_object_name(false)
            .map_err(|e| failed(e, parser))?;
        sink = Some(topic_name(&name)?);
        let is_query = matches!(
            keyword(&parser.peek_nth_token(1)),
            Keyword::SELECT | Keyword::WITH
        );
        if !is_query && parser.consume_token(&Token::LParen) {
            let list = parser.parse_comma_separated(Parser::parse_identifier);
            names = list.map_err(|e| failed(e, parser))?;
            parser
                .expect_token(&Token::RParen)
                .map_err(|e| failed(e, parser))?;
        }
    }
    let first = parser.peek_token();
    if !matches!(keyword(&first), Keyword::SELECT | Keyword::WITH) && first.token != Token::LParen {
        let at = if first.token == Token::EOF {
            end
        } else {
            first.span.start
        };
        return refuse(
            at,
            "a query is SELECT ..., or INSERT INTO topic SELECT ...; topics need no \
             declaration, and a name with - or . needs double quotes",
        );
    }
    let query = parser.parse_query().map_err(|e| failed(e, parser))?;
    while parser.consume_token(&Token::SemiColon) {}
    let rest = parser.peek_token();
    if rest.token != Token::EOF {
        let remedy = match rest.token {
            Token::Minus => "write a topic with - in double quotes",
            _ if keyword(&rest) == Keyword::WITHIN => {
                "bound a join in ON: AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '1 hour'"
            }
            _ => "send one statement at a time, and write a keyword as a name in double quotes",
        };
        let found = rest.token.to_string();
        return refuse(
            rest.span.start,
            format!("the query should end before {}; {remedy}", brief(&found)),
        );
    }
    Ok(Statement {
        sink,
        names,
        query,
        options,
        options_at,
        describes,
        quoted,
    })
}

fn quoted_names(tokens: &[TokenWithSpan]) -> BTreeSet<String> {
    let name = |pair: &[TokenWithSpan]| match &pair[1].token {
        Token::Word(word) if word.quote_style.is_some() && keyword(&pair[0]) != Keyword::AS => {
            Some(word.value.clone())
        }
        _ => None,
    };
    tokens.windows(2).filter_map(name).collect()
}

fn tokenize(text: &str) -> Planned<Vec<TokenWithSpan>> {
    if text.len() > TEXT_BYTES_MAX {
        let bytes = text.len();
        return refuse(
            START,
            format!(
                "the query has {bytes} bytes, and the limit is {TEXT_BYTES_MAX}; \
                 split it into several queries"
            ),
        );
    }
    let mut tokenizer = Tokenizer::new(&Syntax, text.trim_start_matches('\u{feff}'));
    let tokens = tokenizer.tokenize_with_location();
    let mut tokens = tokens.map_err(|error| SqlError::new(error.location, error.message))?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let mut operators = tokens.iter().filter(|token| match &token.token {
        Token::Word(word) => word.keyword != Keyword::NoKeyword,
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Comma | Token::RParen => false,
        _ => true,
    });
    if let Some(token) = operators.nth(OPERATORS_MAX) {
        return refuse(
            token.span.start,
            format!(
                "the query has more than {OPERATORS_MAX} operators and keywords; \
                 split it into several queries"
            ),
        );
    }
    Ok(tokens)
}

fn keyword(token: &TokenWithSpan) -> Keyword {
    match &token.token {
        Token::Word(word) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

/// Leaves the query whose rows are described. That of a topic is `SELECT * FROM topic`.
fn take_describe(tokens: &mut Vec<TokenWithSpan>) -> Option<DescribeTarget> {
    tokens
        .first()
        .filter(|it| matches!(keyword(it), Keyword::DESCRIBE | Keyword::DESC))?;
    let span = tokens.remove(0).span;
    match tokens.first().map(keyword) {
        Some(Keyword::SELECT | Keyword::WITH) => return Some(DescribeTarget::Query),
        Some(Keyword::TABLE) if tokens.len() > 1 => drop(tokens.remove(0)),
        _ => {}
    }
    let select = [
        Token::make_keyword("SELECT"),
        Token::Mul,
        Token::make_keyword("FROM"),
    ];
    tokens.splice(..0, select.map(|token| TokenWithSpan { token, span }));
    Some(DescribeTarget::Topic)
}

/// Names what does the job of a statement that other systems have.
fn refuse_other_statements(tokens: &[TokenWithSpan]) -> Planned<()> {
    let Some(first) = tokens.first() else {
        return Ok(());
    };
    let remedy = match &*first.token.to_string().to_ascii_uppercase() {
        "SHOW" | "LIST" => "`streambus topic list` and `streambus query list` show what exists",
        "PRINT" | "FROM" => "SELECT * FROM topic LIMIT 10 shows a topic's records and their fields",
        "CREATE" => {
            "topics need no declaration, and `streambus query create NAME --sql \"INSERT INTO \
             topic SELECT ...\"` keeps one running"
        }
        "DROP" | "TERMINATE" => "`streambus query delete NAME` ends a stored one",
        "EXPLAIN" => "`streambus sql --explain` prints its plan",
        _ => return Ok(()),
    };
    refuse(
        first.span.start,
        format!("a query is SELECT ..., or INSERT INTO topic SELECT ...; {remedy}"),
    )
}

/// Refuses the syntax of other stream processors with ours, and marks each `ASOF JOIN`.
fn rewrite(tokens: &mut [TokenWithSpan]) -> Planned<()> {
    let bare = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
        Token::LParen => "(".to_owned(),
        _ => String::new(),
    };
    for index in 1..tokens.len() {
        let remedy = match (&*bare(&tokens[index - 1]), &*bare(&tokens[index])) {
            ("ASOF", "JOIN" | "LEFT" | "INNER") => {
                // sqlparser lacks DuckDB's form, so `GLOBAL JOIN` carries the mark.
                tokens[index - 1].token = Token::make_keyword("GLOBAL");
                continue;
            }
            ("GLOBAL", "JOIN" | "LEFT" | "INNER") => "GLOBAL JOIN is not supported; write JOIN",
            ("TABLE" | "DESCRIPTOR", "(") | ("WINDOW", "TUMBLING" | "HOPPING" | "SESSION") => {
                "write a window without TABLE, DESCRIPTOR and WINDOW: \
                 FROM TUMBLE(topic, time, INTERVAL '1 minute') GROUP BY window_start"
            }
            ("FOR", "SYSTEM_TIME") => {
                "look a table up with ASOF JOIN t ON a.k = t.k AND a._timestamp >= t._timestamp"
            }
            ("EMIT", "CHANGES" | "FINAL") => {
                "leave out EMIT; a stored query keeps running, and so does `streambus sql --follow`"
            }
            // It would be read as a field that no record has, and sort nothing.
            ("ORDER", "BY")
                if tokens
                    .get(index + 1)
                    .is_some_and(|next| bare(next) == "ALL") =>
            {
                "ORDER BY ALL is not supported; name the columns, or write ORDER BY 1, 2"
            }
            ("ROLLUP" | "CUBE", "(") | ("GROUPING", "SETS") => {
                "a query has one grouping; write one query for each"
            }
            _ => continue,
        };
        return refuse(tokens[index - 1].span.start, remedy);
    }
    Ok(())
}

fn syntax_error(error: &ParserError, parser: &Parser<'_>, end: Location) -> SqlError {
    let here = parser.peek_token_ref().span.start;
    let here = if here.line == 0 { end } else { here };
    let (ParserError::ParserError(text) | ParserError::TokenizerError(text)) = error else {
        return SqlError::new(
            here,
            "the query is nested too deeply; split it into several queries",
        );
    };
    let placed = text.rsplit_once(" at Line: ").and_then(|(text, place)| {
        let (line, column) = place.split_once(", Column: ")?;
        Some((
            text,
            Location::new(line.parse().ok()?, column.parse().ok()?),
        ))
    });
    let (text, at) = placed.unwrap_or((text, if text.ends_with("EOF") { end } else { here }));
    let text = text
        .replace("Expected:", "expected")
        .replace("found: EOF", "found the end");
    let text: String = text.replace("found:", "found").chars().take(200).collect();
    SqlError::new(
        at,
        format!("{text}; a name that is a keyword or has - or . needs double quotes"),
    )
}

/// Removes each `WITH (name = value, ...)`.
fn take_options(tokens: &mut Vec<TokenWithSpan>) -> Planned<(Options, Location)> {
    let mut options = Options::default();
    let mut at = START;
    let opens = |pair: &[TokenWithSpan]| {
        keyword(&pair[0]) == Keyword::WITH && pair[1].token == Token::LParen
    };
    while let Some(start) = tokens.windows(2).position(opens) {
        at = tokens[start].span.start;
        let Some(length) = tokens[start..]
            .iter()
            .position(|one| one.token == Token::RParen)
        else {
            return refuse(at, "WITH ( lacks its closing parenthesis");
        };
        let list: Vec<_> = tokens.drain(start..=start + length).collect();
        for option in list[2..length].split(|one| one.token == Token::Comma) {
            match option {
                [] => {}
                [topic @ .., name, equals, value]
                    if equals.token == Token::Eq
                        && plain(name).eq_ignore_ascii_case("key_format") =>
                {
                    set_key_format(&mut options, topic, value)?;
                }
                [name, equals, value @ ..] if equals.token == Token::Eq && !value.is_empty() => {
                    set_option(&mut options, name, value)?;
                }
                [first, ..] => {
                    return refuse(
                        first.span.start,
                        "write an option as lateness = '5 seconds', or optional_fields = 'a, b'",
                    );
                }
            }
        }
    }
    Ok((options, at))
}

fn plain(token: &TokenWithSpan) -> String {
    match &token.token {
        Token::SingleQuotedString(text) => text.clone(),
        Token::Word(word) => word.value.clone(),
        other => other.to_string(),
    }
}

/// `topic` is empty, or ends with a dot.
fn set_key_format(
    options: &mut Options,
    topic: &[TokenWithSpan],
    value: &TokenWithSpan,
) -> Planned<()> {
    let at = value.span.start;
    super::require_typed(at, "key_format")?;
    let Some(format) = KeyFormat::named(&plain(value)) else {
        return refuse(
            at,
            "choose key_format from 'text', 'int32', 'int64', 'double', 'uuid' and 'bytes'",
        );
    };
    let topic = topic
        .split_last()
        .map(|(_, name)| name.iter().map(plain).collect());
    if options
        .key_formats
        .iter()
        .any(|one| one.0 == topic && one.1 != format)
    {
        return refuse(
            at,
            "key_format is set twice; write topic.key_format for each topic",
        );
    }
    options.key_formats.push((topic, format));
    Ok(())
}

fn set_option(options: &mut Options, name: &TokenWithSpan, value: &[TokenWithSpan]) -> Planned<()> {
    let words = value
        .iter()
        .filter(|token| keyword(token) != Keyword::INTERVAL);
    let text = words.map(plain).collect::<Vec<_>>().join(" ");
    let at = name.span.start;
    let name = plain(name).to_ascii_lowercase();
    let option = match name.as_str() {
        "lateness" => &mut options.lateness,
        "idle_timeout" => &mut options.idle_timeout,
        "close_after" => &mut options.close_after,
        "ahead_max" => &mut options.ahead_max,
        "expiry" => &mut options.expiry,
        "event_time" => {
            options.event_time = Some(text);
            return Ok(());
        }
        "optional_fields" => {
            let names = text.split(',').map(|it| it.trim().to_owned());
            options.optional_fields.extend(names);
            return Ok(());
        }
        _ => {
            let name = brief(&name);
            return refuse(
                at,
                format!(
                    "there is no option {name:?}; choose from lateness, \
                     idle_timeout, close_after, ahead_max, expiry, event_time, key_format and \
                     optional_fields"
                ),
            );
        }
    };
    let least = i64::from(name == "expiry");
    let duration = if text == "0" {
        Some(0)
    } else {
        time::parse_duration(&text)
    };
    let Some(duration) = duration.filter(|micros| (least..=time::DURATION_MAX).contains(micros))
    else {
        let text = brief(&text);
        return refuse(
            value[0].span.start,
            format!(
                "{name} cannot be {text:?}; write a duration of up to 100 years, \
                 such as '5 seconds' or '7 days'"
            ),
        );
    };
    if option.replace(duration).is_some_and(|old| old != duration) {
        return refuse(
            at,
            format!("{name} is set twice; an option holds for the whole query"),
        );
    }
    Ok(())
}

/// Splits off the statements that a `;` has ended. Returns them and the rest of the text.
pub fn split_statements(text: &str) -> (Vec<&str>, &str) {
    let mut statements = Vec::new();
    let mut start = 0;
    let mut at = 0;
    let mut has_words = false;
    while let Some(rest) = text.as_bytes().get(at..).filter(|rest| !rest.is_empty()) {
        let (opener, closer) = match rest {
            [b'-', b'-', ..] => (2, "\n"),
            [b'/', b'*', ..] => (2, "*/"),
            [b'\'', ..] => (1, "'"),
            [b'"', ..] => (1, "\""),
            [b'`', ..] => (1, "`"),
            [b';', ..] => {
                statements.extend(has_words.then(|| text[start..at].trim()));
                (start, at, has_words) = (at + 1, at + 1, false);
                continue;
            }
            _ => {
                has_words |= !rest[0].is_ascii_whitespace();
                at += 1;
                continue;
            }
        };
        has_words |= opener == 1;
        at += opener;
        at = text[at..]
            .find(closer)
            .map_or(text.len(), |end| at + end + closer.len());
    }
    (statements, &text[start..])
}
