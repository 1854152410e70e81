//! The scalar functions. Each file has a table; `ops/manual/sql.md` lists every name.

#![allow(
    clippy::cast_precision_loss,
    reason = "SQL converts integers to doubles"
)]

mod calendar;
mod nested;
mod numbers;
pub(crate) mod pattern;
mod text;
pub(crate) mod zone;

use crate::values::{Failure, Value};

type Outcome = Result<Value<'static>, Failure>;
type Body = fn(&[Value<'_>]) -> Outcome;

/// The most arguments of a function that takes any number.
const MANY: usize = 1000;

#[derive(Debug)]
pub(crate) struct Function {
    /// Its name and its aliases, separated by spaces.
    pub(crate) names: &'static str,
    /// The fewest and the most arguments.
    pub(crate) arity: (usize, usize),
    /// Whether a NULL argument makes the result NULL.
    pub(crate) is_strict: bool,
    pub(crate) run: Body,
}

impl Function {
    pub(crate) fn all() -> impl Iterator<Item = &'static Function> {
        [text::TABLE, numbers::TABLE, calendar::TABLE, nested::TABLE]
            .into_iter()
            .flatten()
    }

    pub(crate) fn find(name: &str) -> Option<&'static Function> {
        Function::all().find(|function| function.names.split(' ').any(|one| one == name))
    }

    /// The same function for numbers in quotes, if it orders its arguments.
    pub(crate) fn with_numeric_collation(&self) -> Option<&'static Function> {
        numbers::NUMERIC_EXTREMES
            .iter()
            .find(|it| it.names == self.names)
    }

    pub(crate) fn name(&self) -> &'static str {
        self.names.split(' ').next().unwrap_or_default()
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.names == other.names
    }
}

const fn strict(names: &'static str, arity: (usize, usize), run: Body) -> Function {
    Function {
        names,
        arity,
        is_strict: true,
        run,
    }
}

const fn with_nulls(names: &'static str, arity: (usize, usize), run: Body) -> Function {
    Function {
        names,
        arity,
        is_strict: false,
        run,
    }
}

fn count(count: usize) -> Value<'static> {
    Value::Int(count.try_into().unwrap_or(i64::MAX))
}

/// A count from a user. A negative one is 0.
fn size(number: i64) -> usize {
    number.try_into().unwrap_or(0)
}
