//! Turns the syntax of an expression into an [`Expr`]. Calls are in `calls.rs`.

use sqlparser::ast::{self, BinaryOperator, Expr as Ast, Ident};
use sqlparser::tokenizer::Location;

use super::relation::{self, Relation, Unresolved, member};
use super::{FLINK, Planned, refuse, refuse_other_case, require_typed};
use crate::TEXT_BYTES_MAX;
use crate::expr::{Comparison, Expr, Op};
use crate::functions::Function;
use crate::functions::pattern::{Action, Pattern};
use crate::plan::{Aggregate, Column, Label};
use crate::values::arithmetic::Arithmetic;
use crate::values::cast::{Type, parse_number};
use crate::values::decimal::DIGITS_MAX;
use crate::values::{Value, brief, edition, time};

/// Binding, evaluating and printing an expression all recurse.
const DEPTH_MAX: usize = 100;
/// A name of a subquery stands for its whole expression, so a short text can mean a large plan.
const NODES_MAX: usize = 100_000;
/// What a compiled pattern counts as, in nodes.
const PATTERN_NODES: usize = 500;

/// What the aliases of the select list mean in a clause.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Aliases {
    Hidden,
    /// In `WHERE`: the field if the record has it, else the alias.
    AfterFields,
    /// In `GROUP BY`: the alias, unless the select list reads a field of that name.
    UnlessRead,
    First,
}

pub(super) struct Binder<'a> {
    pub(super) relation: &'a Relation,
    /// The nodes that the whole query has used.
    nodes: &'a mut usize,
    depth: usize,
    /// The last place that is known.
    pub(super) at: Location,
    pub(super) select_list: Vec<Column>,
    pub(super) aliases: Aliases,
    /// The names that the select list reads.
    read: Vec<String>,
    /// The same, and those that follow a table.
    spelled: Vec<String>,
    pub(super) allows_aggregates: bool,
    /// What orders rows that are otherwise equal.
    pub(super) ties: Vec<Expr>,
    pub(super) named_windows: &'a [ast::NamedWindowDefinition],
    pub(super) found: Findings,
}

/// The calls of a `SELECT` that take or give several rows. Its expressions have leaves for them.
#[derive(Default)]
pub(super) struct Findings {
    /// Each with its argument.
    pub(super) aggregates: Vec<(Aggregate, Expr)>,
    pub(super) analytics: Vec<super::over::OverCall>,
    pub(super) unnest: Option<Expr>,
    /// Each name that a `*` leaves out, with the objects that may have it.
    pub(super) masks: Vec<(String, Vec<Expr>)>,
}

impl<'a> Binder<'a> {
    pub(super) fn new(relation: &'a Relation, nodes: &'a mut usize, at: Location) -> Self {
        Binder {
            relation,
            nodes,
            depth: 0,
            at,
            select_list: Vec::new(),
            aliases: Aliases::Hidden,
            read: Vec::new(),
            spelled: Vec::new(),
            allows_aggregates: false,
            ties: Vec::new(),
            named_windows: &[],
            found: Findings::default(),
        }
    }

    pub(super) fn bind(&mut self, ast: &Ast) -> Planned<Expr> {
        self.at = locate(ast).unwrap_or(self.at);
        self.depth += 1;
        self.charge((1, 0))?;
        let expr = self.predicate(ast);
        self.depth -= 1;
        expr
    }

    pub(super) fn bind_all<'b>(
        &mut self,
        all: impl IntoIterator<Item = &'b Ast>,
    ) -> Planned<Vec<Expr>> {
        all.into_iter().map(|ast| self.bind(ast)).collect()
    }

    fn charge(&mut self, (nodes, depth): (usize, usize)) -> Planned<()> {
        *self.nodes += nodes;
        if self.depth + depth > DEPTH_MAX {
            return refuse(
                self.at,
                format!(
                    "the expression is more than {DEPTH_MAX} levels deep; use IN for \
                     a long chain of OR, or split the query"
                ),
            );
        }
        if *self.nodes > NODES_MAX {
            return refuse(
                self.at,
                "the query's expressions are too large; split it into several queries",
            );
        }
        Ok(())
    }

    pub(super) fn copy(&mut self, expr: &Expr) -> Planned<Expr> {
        self.charge(expr.measure())?;
        Ok(expr.clone())
    }

    fn predicate(&mut self, ast: &Ast) -> Planned<Expr> {
        let is = |expr, value| {
            let truth = Expr::Node(Op::Cast(Type::Boolean), vec![expr]);
            Expr::Node(Op::Same, vec![truth, Expr::Const(Value::Bool(value))])
        };
        let (expr, is_negated) = match ast {
            Ast::IsNull(inner) | Ast::IsNotNull(inner) => (
                self.node(Op::IsNull, &[inner])?,
                matches!(ast, Ast::IsNotNull(_)),
            ),
            Ast::IsTrue(inner) | Ast::IsNotTrue(inner) => (
                is(self.bind(inner)?, true),
                matches!(ast, Ast::IsNotTrue(_)),
            ),
            Ast::IsFalse(inner) | Ast::IsNotFalse(inner) => (
                is(self.bind(inner)?, false),
                matches!(ast, Ast::IsNotFalse(_)),
            ),
            Ast::IsDistinctFrom(one, two) => (self.node(Op::Same, &[one, two])?, true),
            Ast::IsNotDistinctFrom(one, two) => (self.node(Op::Same, &[one, two])?, false),
            Ast::In {
                expr,
                target: ast::InTarget::List(list),
                negated,
                ..
            } => {
                let args = self.bind_all(std::iter::once(&**expr).chain(list))?;
                (Expr::Node(Op::In, args), *negated)
            }
            Ast::Between {
                expr,
                negated,
                low,
                high,
            } => (self.between(expr, low, high)?, *negated),
            Ast::Like {
                negated,
                any: false,
                expr,
                pattern,
                escape_char,
            }
            | Ast::ILike {
                negated,
                any: false,
                expr,
                pattern,
                escape_char,
            } => {
                let value = self.bind(expr)?;
                let like = self.constant_text(pattern)?;
                let escape = escape_char.as_ref().map(|ast| self.constant_text(ast));
                let escape = escape.transpose()?.and_then(|text| text.chars().next());
                let regex = Pattern::of_like(&like, escape, matches!(ast, Ast::ILike { .. }));
                (self.pattern(value, &regex, Action::Test)?, *negated)
            }
            Ast::UnaryOp {
                op: ast::UnaryOperator::Not,
                expr,
            } => (self.bind(expr)?, true),
            _ => return self.term(ast),
        };
        Ok(if is_negated {
            Expr::Node(Op::Not, vec![expr])
        } else {
            expr
        })
    }

    fn between(&mut self, expr: &Ast, low: &Ast, high: &Ast) -> Planned<Expr> {
        let value = self.bind(expr)?;
        let low = compare(Comparison::AtLeast, self.copy(&value)?, self.bind(low)?);
        let high = compare(Comparison::AtMost, value, self.bind(high)?);
        Ok(Expr::Node(Op::And, vec![low, high]))
    }

    fn term(&mut self, ast: &Ast) -> Planned<Expr> {
        match ast {
            Ast::Identifier(name) => self.name(std::slice::from_ref(name)),
            Ast::CompoundIdentifier(names) => self.name(names),
            Ast::CompoundFieldAccess { root, access_chain } => self.path(root, access_chain),
            Ast::Nested(inner)
            | Ast::UnaryOp {
                op: ast::UnaryOperator::Plus,
                expr: inner,
            } => self.bind(inner),
            Ast::Value(value) => self.literal(&value.value),
            Ast::UnaryOp {
                op: ast::UnaryOperator::Minus,
                expr,
            } => Ok(call("-", vec![self.bind(expr)?])),
            Ast::BinaryOp { left, op, right } => self.binary(left, op, right),
            Ast::Cast {
                kind,
                expr,
                data_type,
                format: None,
            } => {
                let value = self.bind(expr)?;
                let cast = Expr::Node(Op::Cast(self.target(data_type)?), vec![value]);
                let is_try = matches!(kind, ast::CastKind::TryCast | ast::CastKind::SafeCast);
                Ok(if is_try {
                    Expr::Node(Op::Try, vec![cast])
                } else {
                    cast
                })
            }
            Ast::TypedString(typed) => {
                let cast = Op::Cast(self.target(&typed.data_type)?);
                let cast = Expr::Node(cast, vec![self.literal(&typed.value.value)?]);
                self.evaluate(&cast).map(Expr::Const)
            }
            Ast::Interval(interval) => self.interval(interval),
            Ast::Case {
                operand,
                conditions,
                else_result,
                ..
            } => {
                let operand = operand.as_ref().map(|ast| self.bind(ast)).transpose()?;
                let mut args = Vec::new();
                for when in conditions {
                    let mut test = self.bind(&when.condition)?;
                    if let Some(operand) = &operand {
                        test = compare(Comparison::Equal, self.copy(operand)?, test);
                    }
                    args.extend([test, self.bind(&when.result)?]);
                }
                args.push(
                    else_result
                        .as_ref()
                        .map_or(Ok(Expr::NULL), |ast| self.bind(ast))?,
                );
                Ok(Expr::Node(Op::Case, args))
            }
            Ast::Function(function) => self.function(function),
            Ast::Subquery(_) | Ast::Exists { .. } | Ast::In { .. } => refuse(
                self.at,
                format!("a subquery can stand only in FROM; write a JOIN, or {FLINK}"),
            ),
            _ => self.special_call(ast),
        }
    }

    fn node(&mut self, op: Op, args: &[&Ast]) -> Planned<Expr> {
        Ok(Expr::Node(op, self.bind_all(args.iter().copied())?))
    }

    fn literal(&self, value: &ast::Value) -> Planned<Expr> {
        let value = match value {
            ast::Value::Null => Some(Value::Null),
            ast::Value::Boolean(value) => Some(Value::Bool(*value)),
            ast::Value::Number(digits, _) => parse_number(&digits.replace('_', "")),
            ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) => {
                Some(text.clone().into())
            }
            _ => None,
        };
        let unknown = || {
            refuse(
                self.at,
                "this kind of constant is not supported; write a number, or text in single quotes",
            )
        };
        value.map_or_else(unknown, |value| Ok(Expr::Const(value)))
    }

    fn binary(&mut self, left: &Ast, op: &BinaryOperator, right: &Ast) -> Planned<Expr> {
        let function = |name| Function::find(name).map(Op::Call);
        let known = match op {
            BinaryOperator::Plus => Some(Op::Arithmetic(Arithmetic::Add)),
            BinaryOperator::Minus => Some(Op::Arithmetic(Arithmetic::Subtract)),
            BinaryOperator::Multiply => Some(Op::Arithmetic(Arithmetic::Multiply)),
            BinaryOperator::Divide => Some(Op::Arithmetic(Arithmetic::Divide)),
            BinaryOperator::DuckIntegerDivide => Some(Op::Arithmetic(Arithmetic::Quotient)),
            BinaryOperator::Modulo => Some(Op::Arithmetic(Arithmetic::Remainder)),
            BinaryOperator::Eq => Some(Op::Compare(Comparison::Equal)),
            BinaryOperator::NotEq => Some(Op::Compare(Comparison::Unequal)),
            BinaryOperator::Lt => Some(Op::Compare(Comparison::Less)),
            BinaryOperator::LtEq => Some(Op::Compare(Comparison::AtMost)),
            BinaryOperator::Gt => Some(Op::Compare(Comparison::Greater)),
            BinaryOperator::GtEq => Some(Op::Compare(Comparison::AtLeast)),
            BinaryOperator::And => Some(Op::And),
            BinaryOperator::Or => Some(Op::Or),
            BinaryOperator::StringConcat => function("||"),
            BinaryOperator::BitwiseAnd => function("&"),
            BinaryOperator::BitwiseOr => function("|"),
            BinaryOperator::Arrow => function("json_extract"),
            BinaryOperator::LongArrow => function("json_extract_string"),
            _ => None,
        };
        match known {
            Some(op) => self.node(op, &[left, right]),
            None => refuse(
                locate(right).unwrap_or(self.at),
                format!(
                    "the operator {op} is not supported; use a function such as pow \
                     or regexp_matches"
                ),
            ),
        }
    }

    pub(super) fn name(&mut self, names: &[Ident]) -> Planned<Expr> {
        self.charge((names.len(), names.len()))?;
        let mut tables = self.relation.tables.iter();
        let table = tables
            .find(|table| names.len() > 1 && table.alias.eq_ignore_ascii_case(&names[0].value));
        let name = &names[usize::from(table.is_some())];
        let rest = &names[1 + usize::from(table.is_some())..];
        let is_quoted = name.quote_style.is_some();
        let found = match table {
            Some(table) => relation::resolve(std::slice::from_ref(table), &name.value, is_quoted),
            None => self.unqualified(&name.value, is_quoted),
        };
        if self.select_list.is_empty() {
            self.spelled.push(name.value.clone());
        }
        let at = name.span.start;
        let shown = brief(&name.value);
        let expr = match found {
            Ok(expr) => expr,
            Err(Unresolved::OtherCase(rival)) => return refuse_other_case(at, &name.value, &rival),
            Err(Unresolved::Ambiguous) => {
                return refuse(
                    at,
                    format!(
                        "more than one table may have {shown:?}; write the table's \
                         name or alias before it, or name the columns of the \
                         subquery"
                    ),
                );
            }
            Err(Unresolved::Missing) => {
                let columns = self.relation.tables.iter().flat_map(|table| &table.columns);
                let known: Vec<_> = columns
                    .filter_map(|column| match &column.label {
                        Label::Name(name) => Some(name.as_str()),
                        _ => None,
                    })
                    .collect();
                let remedy = match known.join(", ") {
                    list if list.is_empty() => "write text in single quotes".to_owned(),
                    list => format!("choose from {}", brief(&list)),
                };
                return refuse(at, format!("there is no column {shown:?}; {remedy}"));
            }
        };
        self.charge(expr.measure())?;
        Ok(rest
            .iter()
            .fold(expr, |expr, name| member(expr, &name.value)))
    }

    /// Whether a name means a field, although an alias differs from it only in case.
    fn passes_alias(&self, name: &str, is_quoted: bool) -> bool {
        if !edition::is_strict()
            || relation::is_window_bound(name)
            || self.select_list.iter().any(|it| it.is_called(name))
        {
            return false;
        }
        let mut columns = self.relation.tables.iter().flat_map(|it| &it.columns);
        let has_star = relation::has_star(columns.clone());
        let is_column = columns.any(|it| it.is_called(name));
        let is_other = |it: &String| it != name && it.eq_ignore_ascii_case(name);
        if is_quoted || self.spelled.iter().any(is_other) {
            is_column || has_star
        } else {
            is_column && self.spelled.iter().all(|it| it != name)
        }
    }

    /// A column of `USING`, or a bound of the window of a join.
    fn shared(&self, name: &str) -> Option<&Expr> {
        let shared = &self.relation.shared;
        let tables = &self.relation.tables;
        let columns = shared
            .iter()
            .chain(tables.iter().flat_map(|it| &it.columns));
        relation::find(shared, name).filter(|_| {
            shared.iter().any(|it| it.is_called(name)) || relation::rival(columns, name).is_none()
        })
    }

    fn unqualified(&mut self, name: &str, is_quoted: bool) -> Result<Expr, Unresolved> {
        let tables = &self.relation.tables;
        let shared = self.shared(name);
        let field = shared
            .cloned()
            .map_or_else(|| relation::resolve(tables, name, is_quoted), Ok);
        let is_alias = edition::is_strict() && self.select_list.iter().any(|it| it.is_called(name));
        let is_read = |read: &String| read == name || !is_alias && read.eq_ignore_ascii_case(name);
        let is_field = shared.is_some()
            || relation::declared(tables, name).is_ok()
            || self.read.iter().any(is_read);
        if self.select_list.is_empty() {
            self.read.push(name.to_owned());
        }
        let alias = relation::find(&self.select_list, name);
        let alias = alias.filter(|_| !self.passes_alias(name, is_quoted));
        match (alias, self.aliases, field) {
            (None, _, field) | (_, Aliases::Hidden, field) => field,
            (Some(alias), Aliases::First, _) => Ok(alias.clone()),
            (_, _, field) if is_field => field,
            (Some(alias), Aliases::AfterFields, Ok(field)) => {
                // A constant such as `'***' AS email` masks the field that `WHERE` tests.
                if !alias.has_leaf(&|_| true) {
                    return Ok(field);
                }
                Ok(Expr::Node(Op::Coalesce, vec![field, alias.clone()]))
            }
            (Some(alias), ..) => Ok(alias.clone()),
        }
    }

    fn path(&mut self, root: &Ast, chain: &[ast::AccessExpr]) -> Planned<Expr> {
        self.charge((chain.len(), chain.len()))?;
        let dotted = |step: &ast::AccessExpr| match step {
            ast::AccessExpr::Dot(Ast::Identifier(name)) => Some(name.clone()),
            _ => None,
        };
        let (mut expr, done) = if let Ast::Identifier(first) = root {
            let names = std::iter::once(first.clone()).chain(chain.iter().map_while(dotted));
            let names: Vec<_> = names.collect();
            (self.name(&names)?, names.len() - 1)
        } else {
            (self.bind(root)?, 0)
        };
        for step in &chain[done..] {
            expr = match (step, dotted(step)) {
                (_, Some(name)) => member(expr, &name.value),
                (ast::AccessExpr::Subscript(ast::Subscript::Index { index }), _) => {
                    Expr::Node(Op::Get, vec![expr, self.bind(index)?])
                }
                _ => {
                    return refuse(
                        self.at,
                        "slices and methods are not supported; write a.b, a['b'] or a[1]",
                    );
                }
            };
        }
        self.charge((0, expr.measure().1))?;
        Ok(expr)
    }

    fn target(&self, kind: &ast::DataType) -> Planned<Type> {
        let text = kind.to_string().to_ascii_uppercase();
        let mut words = text
            .split(['(', ')', ',', ' '])
            .filter(|word| !word.is_empty());
        let name = words
            .next()
            .filter(|_| !text.contains('[') && !text.contains("UNSIGNED"));
        Ok(match name.unwrap_or("") {
            "BOOLEAN" | "BOOL" => Type::Boolean,
            "TINYINT" => Type::Integer(8),
            "SMALLINT" | "INT2" => Type::Integer(16),
            "INT" | "INTEGER" | "INT4" => Type::Integer(32),
            "BIGINT" | "INT8" | "LONG" => Type::Integer(64),
            "HUGEINT" => Type::Decimal(DIGITS_MAX, 0),
            "FLOAT" | "REAL" | "FLOAT4" => Type::Float,
            "DOUBLE" | "FLOAT8" => Type::Double,
            "DECIMAL" | "NUMERIC" => {
                let mut number = || words.next().map(|word| word.parse().unwrap_or(u8::MAX));
                match (number(), number().unwrap_or(0)) {
                    (None, _) => Type::Decimal(18, 3),
                    (Some(all @ 1..=DIGITS_MAX), scale) if scale <= all => {
                        Type::Decimal(all, scale)
                    }
                    _ => {
                        return refuse(
                            self.at,
                            "a DECIMAL has 1 to 38 digits, and its scale is at most that",
                        );
                    }
                }
            }
            "VARCHAR" | "TEXT" | "STRING" | "CHAR" => Type::Text,
            "TIMESTAMP" if edition::is_typed() && matches!(words.next(), Some("7" | "8" | "9")) => {
                Type::TimestampNs
            }
            "TIMESTAMP" | "TIMESTAMPTZ" | "DATETIME" => Type::Timestamp,
            "TIMESTAMP_NS" => require_typed(self.at, &text).map(|()| Type::TimestampNs)?,
            "UUID" => require_typed(self.at, &text).map(|()| Type::Uuid)?,
            "DATE" => Type::Date,
            "JSON" => Type::Json,
            "TIME" => {
                return refuse(
                    self.at,
                    "the type TIME is not supported; write strftime(ts, '%H:%M:%S') >= '09:30:00'",
                );
            }
            _ => {
                return refuse(
                    self.at,
                    format!(
                        "the type {} is not supported; choose from BOOLEAN, INTEGER, \
                         BIGINT, DOUBLE, DECIMAL, VARCHAR, TIMESTAMP, TIMESTAMP_NS, DATE, UUID and JSON",
                        brief(&text)
                    ),
                );
            }
        })
    }

    fn interval(&mut self, interval: &ast::Interval) -> Planned<Expr> {
        let count = self.bind(&interval.value)?;
        let unit = interval.leading_field.as_ref().map(ToString::to_string);
        let expr = match (&count, unit) {
            _ if interval.last_field.is_some() => None,
            (Expr::Const(count), unit) => {
                let text = format!("{} {}", count.text(), unit.unwrap_or_default());
                time::parse_duration(&text).map(|micros| Expr::Const(Value::Interval(micros)))
            }
            (_, unit) => unit.and_then(|unit| time::unit(&unit)).map(|length| {
                let length = Expr::Const(Value::Interval(length));
                Expr::Node(Op::Arithmetic(Arithmetic::Multiply), vec![count, length])
            }),
        };
        expr.map_or_else(
            || {
                refuse(
                    self.at,
                    "write an interval as INTERVAL '10 seconds', in units from microseconds to \
                     weeks; months and years have no fixed length",
                )
            },
            Ok,
        )
    }

    pub(super) fn pattern(&mut self, value: Expr, regex: &str, action: Action) -> Planned<Expr> {
        self.charge((PATTERN_NODES, 0))?;
        let pattern = Pattern::new(regex, action).or_else(|why| refuse(self.at, why))?;
        Ok(Expr::Node(Op::Pattern(Box::new(pattern)), vec![value]))
    }

    pub(super) fn evaluate(&self, expr: &Expr) -> Planned<Value<'static>> {
        if expr.has_leaf(&|_| true) {
            return refuse(self.at, "this must be a constant, not a column");
        }
        expr.eval(&[])
            .map(Value::into_owned)
            .or_else(|why| refuse(self.at, why))
    }

    pub(super) fn constant(&mut self, ast: &Ast) -> Planned<Value<'static>> {
        let expr = self.bind(ast)?;
        self.evaluate(&expr)
    }

    pub(super) fn constant_text(&mut self, ast: &Ast) -> Planned<String> {
        match self.constant(ast)? {
            // Parsing a pattern takes hundreds of bytes for each of its own.
            Value::Text(text) if text.len() > TEXT_BYTES_MAX => refuse(
                self.at,
                format!(
                    "this text has {} bytes; shorten it to {TEXT_BYTES_MAX}",
                    text.len()
                ),
            ),
            Value::Text(text) => Ok(text.into_owned()),
            other => refuse(
                self.at,
                format!(
                    "write text in single quotes here, not {}",
                    other.described()
                ),
            ),
        }
    }
}

pub(super) fn compare(comparison: Comparison, one: Expr, two: Expr) -> Expr {
    Expr::Node(Op::Compare(comparison), vec![one, two])
}

pub(super) fn call(name: &str, args: Vec<Expr>) -> Expr {
    Expr::Node(
        Op::Call(Function::find(name).expect("the tables have it")),
        args,
    )
}

/// Where an expression begins. sqlparser's own spans recurse through the whole tree.
pub(super) fn locate(mut ast: &Ast) -> Option<Location> {
    let span = loop {
        ast = match ast {
            Ast::Identifier(name) => break name.span,
            Ast::CompoundIdentifier(names) => break names.first()?.span,
            Ast::Value(value) => break value.span,
            Ast::TypedString(typed) => break typed.value.span,
            Ast::Function(function) => break function.name.0.first()?.as_ident()?.span,
            Ast::Case { case_token, .. } => break case_token.0.span,
            Ast::Subquery(query)
            | Ast::Exists {
                subquery: query, ..
            } => {
                break query.body.as_select()?.select_token.0.span;
            }
            Ast::Interval(interval) => &interval.value,
            Ast::BinaryOp { left: expr, .. }
            | Ast::CompoundFieldAccess { root: expr, .. }
            | Ast::AtTimeZone {
                timestamp: expr, ..
            }
            | Ast::Nested(expr)
            | Ast::IsNull(expr)
            | Ast::IsNotNull(expr)
            | Ast::UnaryOp { expr, .. }
            | Ast::Cast { expr, .. }
            | Ast::In { expr, .. }
            | Ast::Between { expr, .. }
            | Ast::Like { expr, .. }
            | Ast::SimilarTo { expr, .. }
            | Ast::Collate { expr, .. }
            | Ast::Extract { expr, .. }
            | Ast::Substring { expr, .. }
            | Ast::Trim { expr, .. } => expr,
            _ => return None,
        };
    };
    Some(span.start).filter(|start| start.line > 0)
}
