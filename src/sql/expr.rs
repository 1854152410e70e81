//! Expressions, and their value for one row.

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::functions::Function;
use crate::functions::pattern::Pattern;
use crate::functions::zone::Zone;
use crate::values::arithmetic::Arithmetic;
use crate::values::cast::Type;
use crate::values::collation::{Collation, check_quoted_bound};
use crate::values::decimal::Decimal;
use crate::values::{Failure, Value, edition, json};
use crate::work::{self, COUNTED_FROM_BYTES};

/// The longest text that an expression may build.
pub(crate) const VALUE_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Expr {
    Const(Value<'static>),
    /// Only while planning. The finished plan has a slot in its place.
    Leaf(Leaf),
    /// An index into the row.
    Slot(usize),
    Node(Op, Vec<Expr>),
}

/// Something that a stage's input or operator provides. A row has one value for each in use.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Leaf {
    /// A member of the record's value.
    Field(String),
    /// The record's value as an object.
    Object,
    RawValue,
    Key,
    /// The bytes of the key. If a header names its schema, a list of the bytes of both.
    RawKey,
    /// The full name of the value's Protobuf message.
    MessageType,
    /// A list of that name, and those of the messages at the top of its file.
    MessageFamily,
    Timestamp,
    Headers,
    Partition,
    Offset,
    /// The bounds of the window that this stage assigns.
    WindowStart,
    WindowEnd,
    /// The bounds of the window that this stage aggregates.
    GroupStart,
    GroupEnd,
    GroupKey(usize),
    Aggregate(usize),
    /// Only while planning: an aggregate of the `SELECT` that is being bound.
    NewAggregate(usize),
    /// Only while planning: an expression that the stage before this side evaluates.
    Upstream(usize, Box<Expr>),
    /// Only while planning: a call with `OVER` of the `SELECT` that is being bound.
    NewAnalytic(usize),
    /// The result of such a call in this stage.
    Analytic(usize),
    /// Only while planning: a column of a union, as each side evaluates it.
    Either(Box<[Expr; 2]>),
    /// The current item of one of the stage's lists, and its place from 1.
    Item(usize),
    Ordinal(usize),
    /// A side, and a column of its shuffled rows.
    Column(usize, usize),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Comparison {
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Op {
    Arithmetic(Arithmetic),
    Compare(Comparison),
    /// With [`Collation::Numeric`].
    CompareNumeric(Comparison),
    And,
    Or,
    Not,
    IsNull,
    /// `IS NOT DISTINCT FROM`.
    Same,
    /// Pairs of a condition and a result, then the result of `ELSE`.
    Case,
    Coalesce,
    In,
    Cast(Type),
    /// NULL in place of a failure.
    Try,
    /// A member of an object, or an item of an array counted from 1.
    Get,
    /// The member with exactly this name. Only a finished plan has it.
    Member,
    /// The first argument, or the second if the first is a place in a sequence.
    TimeOfSequence,
    Call(&'static Function),
    Pattern(Box<Pattern>),
    Zone(Box<Zone>),
}

impl Expr {
    pub(crate) const NULL: Expr = Expr::Const(Value::Null);

    pub(crate) fn text(text: &str) -> Expr {
        Expr::Const(text.to_owned().into())
    }

    pub(crate) fn children(&self) -> &[Expr] {
        match self {
            Expr::Node(_, children) => children,
            Expr::Leaf(Leaf::Upstream(_, inner)) => std::slice::from_ref(inner),
            Expr::Leaf(Leaf::Either(both)) => &both[..],
            _ => &[],
        }
    }

    /// The number of nodes, and the depth. A long text counts as several nodes.
    pub(crate) fn measure(&self) -> (usize, usize) {
        let children = self.children().iter().map(Expr::measure);
        let bytes = match self {
            Expr::Const(value) => value.text_bytes(),
            Expr::Leaf(Leaf::Field(name)) => name.len(),
            Expr::Node(Op::Pattern(pattern), _) => pattern.replacement_bytes(),
            _ => 0,
        };
        children.fold((1 + bytes / COUNTED_FROM_BYTES, 1), |all, one| {
            (all.0 + one.0, all.1.max(one.1 + 1))
        })
    }

    /// Whether a leaf of this stage passes `test`.
    pub(crate) fn has_leaf(&self, test: &impl Fn(&Leaf) -> bool) -> bool {
        match self {
            Expr::Leaf(leaf) => test(leaf),
            _ => self.children().iter().any(|child| child.has_leaf(test)),
        }
    }

    /// Replaces each leaf of this stage.
    pub(crate) fn map_leaves(&self, map: &impl Fn(&Leaf) -> Expr) -> Expr {
        match self {
            Expr::Leaf(leaf) => map(leaf),
            Expr::Node(op, args) => Expr::Node(
                op.clone(),
                args.iter().map(|arg| arg.map_leaves(map)).collect(),
            ),
            other => other.clone(),
        }
    }

    /// Whether the expression is true. NULL is not.
    #[inline]
    pub(crate) fn holds(&self, row: &[Value<'_>]) -> Result<bool, Failure> {
        Ok(self.truth(row)? == Some(true))
    }

    #[inline]
    fn truth(&self, row: &[Value<'_>]) -> Result<Option<bool>, Failure> {
        match self.eval(row)? {
            Value::Null => Ok(None),
            Value::Bool(value) => Ok(Some(value)),
            other => other.boolean().map(Some),
        }
    }

    #[inline]
    pub(crate) fn eval<'a>(&'a self, row: &'a [Value<'a>]) -> Result<Value<'a>, Failure> {
        let value = match self {
            Expr::Const(value) => value.view(),
            Expr::Slot(index) => match &row[*index] {
                Value::Json(text) if json::is_number(text) => json::parse(text),
                value => value.view(),
            },
            Expr::Node(op, args) => op.eval(args, row)?,
            Expr::Leaf(_) => return Err("it must be a constant".to_owned()),
        };
        match value.text_bytes() {
            ..COUNTED_FROM_BYTES => {}
            bytes if value.is_built() => work::build(bytes)?,
            bytes => work::read(bytes)?,
        }
        Ok(value)
    }

    /// As [`Expr::eval`], but a double that is copied from JSON may be its text. See
    /// [`edition::keeps_digits`].
    #[inline]
    pub(crate) fn copy<'a>(&'a self, row: &'a [Value<'a>]) -> Result<Value<'a>, Failure> {
        match self.eval(row)? {
            double @ Value::Double(_) if edition::keeps_digits() => {
                Ok(self.given_number(row).unwrap_or(double))
            }
            value => Ok(value),
        }
    }

    fn given_number<'a>(&'a self, row: &'a [Value<'a>]) -> Option<Value<'a>> {
        match self {
            Expr::Slot(index) => Some(row[*index].view()),
            Expr::Node(Op::Get | Op::Member, args) => {
                let Value::Json(Cow::Borrowed(whole)) = args[0].eval(row).ok()? else {
                    return None;
                };
                json::part_text(whole, &args[1].eval(row).ok()?).map(json::parse_field)
            }
            _ => None,
        }
    }
}

impl Op {
    fn eval<'a>(&'a self, args: &'a [Expr], row: &'a [Value<'a>]) -> Result<Value<'a>, Failure> {
        let arg = |index: usize| args[index].eval(row);
        let truth = |value: Option<bool>| value.map_or(Value::Null, Value::Bool);
        Ok(match self {
            Op::Arithmetic(operator) => operator.apply(&arg(0)?, &arg(1)?)?,
            Op::CompareNumeric(operator) => truth(
                compare_numeric(&arg(0)?, &arg(1)?, args)?.map(|order| operator.accepts(order)),
            ),
            Op::Compare(operator) => {
                truth(compare(&arg(0)?, &arg(1)?)?.map(|order| operator.accepts(order)))
            }
            Op::And | Op::Or => {
                let decisive = Some(matches!(self, Op::Or));
                match args[0].truth(row)? {
                    first if first == decisive => truth(first),
                    first => match args[1].truth(row)? {
                        second if second == decisive => truth(second),
                        second => truth(first.and(second)),
                    },
                }
            }
            Op::Not => truth(args[0].truth(row)?.map(|value| !value)),
            Op::IsNull => Value::Bool(arg(0)?.is_null()),
            Op::Same => {
                let one = arg(0)?;
                let two = arg(1)?;
                let both_null = one.is_null() && two.is_null();
                Value::Bool(compare(&one, &two)?.map_or(both_null, Ordering::is_eq))
            }
            Op::Case => {
                for pair in args.as_chunks::<2>().0 {
                    if pair[0].holds(row)? {
                        return pair[1].eval(row);
                    }
                }
                arg(args.len() - 1)?
            }
            Op::Coalesce => {
                let mut values = args.iter().map(|arg| arg.eval(row));
                let found = values.find(|value| !matches!(value, Ok(Value::Null)));
                found.unwrap_or(Ok(Value::Null))?
            }
            Op::In => truth(is_among(&arg(0)?, &args[1..], row)?),
            Op::Cast(target @ Type::Decimal(..)) => match args[0].copy(row)? {
                Value::Json(Cow::Borrowed(text)) if json::is_number(text) => {
                    Decimal::of_json(text).map_or_else(|| json::parse(text), Value::Decimal)
                }
                value => value,
            }
            .cast(*target)?,
            Op::Cast(target) => arg(0)?.cast(*target)?,
            Op::Try => arg(0).or_else(|_| work::check().map(|()| Value::Null))?,
            Op::Get => match arg(0)? {
                whole if whole.is_nested() => whole.get(&arg(1)?),
                _ => Value::Null,
            },
            Op::Member => match (arg(0)?, arg(1)?) {
                (whole, name) if whole.has_member(&name.text()) => whole.get(&name),
                _ => Value::Null,
            },
            Op::TimeOfSequence => match arg(0)? {
                place if place.sequence_number().is_some() => arg(1)?,
                time => time,
            },
            Op::Call(function) => call(function, args, row)?,
            Op::Pattern(pattern) => pattern.apply(&arg(0)?)?,
            Op::Zone(zone) => zone.apply(&arg(0)?)?,
        })
    }
}

impl Comparison {
    fn accepts(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::Unequal => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::AtMost => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::AtLeast => order.is_ge(),
        }
    }
}

#[inline]
fn compare(one: &Value<'_>, two: &Value<'_>) -> Result<Option<Ordering>, Failure> {
    if one.is_null() || two.is_null() {
        Ok(None)
    } else {
        one.compare(two).map(Some)
    }
}

#[inline]
fn compare_numeric(
    one: &Value<'_>,
    two: &Value<'_>,
    args: &[Expr],
) -> Result<Option<Ordering>, Failure> {
    if one.text_bytes() == 0 || two.text_bytes() == 0 {
        return compare(one, two);
    }
    let order = Collation::Numeric.compare(one, two)?;
    if let (Value::Text(one), Value::Text(two), [Expr::Const(_), _] | [_, Expr::Const(_)]) =
        (one, two, args)
    {
        check_quoted_bound(one, two, order)?;
    }
    Ok(Some(order))
}

fn is_among(value: &Value<'_>, list: &[Expr], row: &[Value<'_>]) -> Result<Option<bool>, Failure> {
    let mut result = Some(false);
    for item in list {
        match compare(value, &item.eval(row)?)? {
            Some(Ordering::Equal) => return Ok(Some(true)),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(result)
}

fn call(function: &Function, args: &[Expr], row: &[Value<'_>]) -> Result<Value<'static>, Failure> {
    let mut few = [Value::Null, Value::Null, Value::Null];
    let mut many = Vec::new();
    let values = if let Some(values) = few.get_mut(..args.len()) {
        values
    } else {
        many.resize(args.len(), Value::Null);
        &mut many[..]
    };
    let mut bytes = 0;
    for (value, arg) in values.iter_mut().zip(args) {
        *value = arg.eval(row)?;
        match value {
            Value::Null if function.is_strict => return Ok(Value::Null),
            _ => bytes += value.text_bytes(),
        }
        check_length(bytes)?;
    }
    (function.run)(values).map_err(|failure| format!("{}: {failure}", function.name()))
}

pub(crate) fn check_length(bytes: usize) -> Result<(), Failure> {
    if bytes > VALUE_BYTES_MAX {
        return Err(format!("a text would exceed {VALUE_BYTES_MAX} bytes"));
    }
    Ok(())
}
