//! Binds calls of functions and aggregates.

use sqlparser::ast::{self, Expr as Ast, FunctionArg, FunctionArgExpr, FunctionArguments};

use super::bind::{Aliases, Binder, call};
use super::{FLINK, Planned, refuse, require_typed};
use crate::expr::{Expr, Leaf, Op};
use crate::functions::Function;
use crate::functions::pattern::Action;
use crate::plan::{Aggregate, Fold};
use crate::values::{Value, brief};

/// The functions that are not in a table, because they are lazy or take a constant.
pub(crate) const BUILT_IN: &str = "coalesce ifnull if try regexp_matches regexp_full_match \
    regexp_extract regexp_replace count sum min max avg bool_and bool_or";

impl Binder<'_> {
    pub(super) fn function(&mut self, function: &ast::Function) -> Planned<Expr> {
        let (at, name) = (self.at, function.name.to_string().to_ascii_lowercase());
        if function.over.is_some() {
            return refuse(
                at,
                format!(
                    "OVER works only in QUALIFY row_number() OVER (PARTITION BY key \
                     ORDER BY time) = 1; for top-N and other analytic functions, \
                     {FLINK}"
                ),
            );
        }
        let (list, is_distinct) = match &function.args {
            FunctionArguments::None => (&[][..], false),
            FunctionArguments::List(list)
                if list.clauses.is_empty()
                    && function.within_group.is_empty()
                    && function.null_treatment.is_none() =>
            {
                (
                    &list.args[..],
                    list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct),
                )
            }
            _ => {
                return refuse(
                    at,
                    "a function takes plain arguments; remove the subquery or the clause",
                );
            }
        };
        let is_star = name == "count"
            && matches!(list, [] | [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
        let args = if is_star {
            Vec::new()
        } else {
            self.plain(list)?
        };
        let fold = match name.as_str() {
            "count" => Fold::Count,
            "sum" => Fold::Sum,
            "min" | "bool_and" => Fold::Min,
            "max" | "bool_or" => Fold::Max,
            "avg" => Fold::Avg,
            _ if is_distinct || function.filter.is_some() => {
                return refuse(
                    at,
                    "DISTINCT and FILTER work only in count, sum, min, max and avg",
                );
            }
            _ => return self.scalar(&name, &args),
        };
        self.check_arity(&name, args.len(), (usize::from(!is_star || is_distinct), 1))?;
        self.aggregate(
            Aggregate { fold, is_distinct },
            args.first().copied(),
            function.filter.as_deref(),
        )
    }

    pub(super) fn plain<'b>(&self, list: &'b [FunctionArg]) -> Planned<Vec<&'b Ast>> {
        let plain = |arg: &'b FunctionArg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(ast)) => Ok(ast),
            _ => refuse(
                self.at,
                "write each argument as an expression, without a name or *",
            ),
        };
        list.iter().map(plain).collect()
    }

    fn aggregate(
        &mut self,
        aggregate: Aggregate,
        arg: Option<&Ast>,
        filter: Option<&Ast>,
    ) -> Planned<Expr> {
        if !self.allows_aggregates {
            return refuse(
                self.at,
                "an aggregate cannot stand here; use it in the select list or in \
                 HAVING, and not inside another one",
            );
        }
        self.allows_aggregates = false;
        let aliases = std::mem::replace(&mut self.aliases, Aliases::Hidden);
        let mut arg = arg.map_or(Ok(Expr::Const(Value::Int(1))), |ast| self.bind(ast))?;
        if let Some(filter) = filter {
            arg = Expr::Node(Op::Case, vec![self.bind(filter)?, arg, Expr::NULL]);
        }
        (self.allows_aggregates, self.aliases) = (true, aliases);
        let entry = (aggregate, arg);
        let index = self.aggregates.iter().position(|known| *known == entry);
        Ok(Expr::Leaf(Leaf::NewAggregate(index.unwrap_or_else(|| {
            self.aggregates.push(entry);
            self.aggregates.len() - 1
        }))))
    }

    fn check_arity(&self, name: &str, count: usize, (least, most): (usize, usize)) -> Planned<()> {
        let wanted = match most - least {
            _ if (least..=most).contains(&count) => return Ok(()),
            0 => least.to_string(),
            _ => format!("{least} to {most}"),
        };
        let plural = if most == 1 { "" } else { "s" };
        refuse(
            self.at,
            format!("{name} takes {wanted} argument{plural}, not {count}"),
        )
    }

    fn scalar(&mut self, name: &str, args: &[&Ast]) -> Planned<Expr> {
        if matches!(name, "epoch_ns" | "make_timestamp_ns") {
            require_typed(self.at, name)?;
        }
        let (op, arity) = match name {
            "coalesce" => (Op::Coalesce, (1, 1000)),
            "ifnull" => (Op::Coalesce, (2, 2)),
            "if" => (Op::Case, (3, 3)),
            "try" => (Op::Try, (1, 1)),
            "regexp_matches" | "regexp_full_match" | "regexp_extract" | "regexp_replace" => {
                return self.regexp(name, args);
            }
            _ => match Function::find(name) {
                Some(function) => (Op::Call(function), function.arity),
                None => return refuse(self.at, unknown(name)),
            },
        };
        self.check_arity(name, args.len(), arity)?;
        let args = self.bind_all(args.iter().copied())?;
        self.check_unit(&op, &args)?;
        Ok(Expr::Node(op, args))
    }

    /// Tries a constant unit or format now, so that a mistake does not fail every row.
    fn check_unit(&self, op: &Op, args: &[Expr]) -> Planned<()> {
        let place = match op {
            Op::Call(function) => match function.name() {
                "date_part" | "date_trunc" | "date_diff" | "time_bucket" => 0,
                "strftime" => 1,
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        if let Expr::Const(_) = args[place] {
            let mut sample = vec![Expr::Const(Value::Timestamp(0)); args.len()];
            sample[place] = args[place].clone();
            self.evaluate(&Expr::Node(op.clone(), sample))?;
        }
        Ok(())
    }

    fn regexp(&mut self, name: &str, args: &[&Ast]) -> Planned<Expr> {
        let (least, before_flags) = match name {
            "regexp_extract" => (2, 3),
            "regexp_replace" => (3, 3),
            _ => (2, 2),
        };
        self.check_arity(name, args.len(), (least, before_flags + 1))?;
        let value = self.bind(args[0])?;
        let flags = args.get(before_flags).map(|ast| self.constant_text(ast));
        let flags = flags.transpose()?.unwrap_or_default();
        if flags.contains(|flag| !"gis".contains(flag)) {
            return refuse(self.at, "the options of a pattern are i, s and g");
        }
        let action = match (name, args.get(2)) {
            ("regexp_replace", Some(with)) => {
                let times = if flags.contains('g') { usize::MAX } else { 1 };
                Action::Replace {
                    with: self.constant_text(with)?,
                    times,
                }
            }
            ("regexp_extract", Some(group)) => Action::Extract(self.count(group)?),
            ("regexp_extract", None) => Action::Extract(0),
            _ => Action::Test,
        };
        let mut regex = self.constant_text(args[1])?;
        if name == "regexp_full_match" {
            regex = format!("^(?:{regex})$");
        }
        for flag in ['i', 's'].into_iter().filter(|flag| flags.contains(*flag)) {
            regex = format!("(?{flag}){regex}");
        }
        self.pattern(value, &regex, action)
    }

    pub(super) fn count(&mut self, ast: &Ast) -> Planned<usize> {
        match self.constant(ast)? {
            Value::Int(count @ 0..) => Ok(count.try_into().unwrap_or(usize::MAX)),
            other => refuse(
                self.at,
                format!(
                    "write a whole number from 0 here, not {}",
                    other.described()
                ),
            ),
        }
    }

    /// Functions with a syntax of their own.
    pub(super) fn special_call(&mut self, ast: &Ast) -> Planned<Expr> {
        use ast::CeilFloorKind::DateTimeField as Field;
        use ast::DateTimeField::NoDateTime;
        match ast {
            Ast::Extract { field, expr, .. } => {
                let part = Expr::text(field.to_string().trim_matches('\''));
                let expr = call("date_part", vec![part, self.bind(expr)?]);
                if let Expr::Node(op, args) = &expr {
                    self.check_unit(op, args)?;
                }
                Ok(expr)
            }
            Ast::Ceil {
                expr,
                field: Field(NoDateTime),
            } => self.scalar("ceil", &[expr]),
            Ast::Floor {
                expr,
                field: Field(NoDateTime),
            } => self.scalar("floor", &[expr]),
            Ast::Position { expr, r#in } => self.scalar("strpos", &[r#in, expr]),
            Ast::Substring {
                expr,
                substring_from,
                substring_for,
                ..
            } => {
                let mut args = vec![self.bind(expr)?];
                let first = Ok(Expr::Const(Value::Int(1)));
                args.push(
                    substring_from
                        .as_ref()
                        .map_or(first, |ast| self.bind(ast))?,
                );
                args.extend(self.bind_all(substring_for.as_deref())?);
                Ok(call("substring", args))
            }
            Ast::Trim {
                trim_where,
                trim_what,
                expr,
                trim_characters,
            } => {
                let name = match trim_where {
                    Some(ast::TrimWhereField::Leading) => "ltrim",
                    Some(ast::TrimWhereField::Trailing) => "rtrim",
                    _ => "trim",
                };
                let mut args = vec![&**expr];
                args.extend(
                    trim_what
                        .as_deref()
                        .into_iter()
                        .chain(trim_characters.iter().flatten()),
                );
                self.scalar(name, &args)
            }
            _ => self.nested(ast),
        }
    }

    /// Arrays and objects, the last kinds of expressions.
    fn nested(&mut self, ast: &Ast) -> Planned<Expr> {
        match ast {
            Ast::Array(array) => Ok(call("json_array", self.bind_all(&array.elem)?)),
            Ast::Dictionary(fields) => {
                let mut args = Vec::new();
                for field in fields {
                    args.extend([Expr::text(&field.key.value), self.bind(&field.value)?]);
                }
                Ok(call("json_object", args))
            }
            Ast::AtTimeZone { .. } => refuse(
                self.at,
                "time zones are not supported; all times are UTC, so add an INTERVAL",
            ),
            _ => refuse(
                self.at,
                format!(
                    "this kind of expression is not supported; see the manual's page \
                     on SQL, or {FLINK}"
                ),
            ),
        }
    }
}

fn unknown(name: &str) -> String {
    let remedy = match name {
        "now" | "current_timestamp" | "current_date" | "random" | "uuid" | "proctime" => {
            return format!(
                "{name} would differ each time a record is read again; use _timestamp or _offset"
            );
        }
        "tumble" | "hop" | "session" | "tumble_start" | "tumble_end" => {
            "write FROM TUMBLE(topic, time, INTERVAL '1 minute') GROUP BY window_start".to_owned()
        }
        _ => {
            let names = Function::all().flat_map(|function| function.names.split(' '));
            let names = names.chain(BUILT_IN.split(' '));
            let distance = |known: &&str| strsim::damerau_levenshtein(known, &brief(name));
            match names
                .min_by_key(distance)
                .filter(|near| distance(near) <= name.len().div_ceil(4))
            {
                Some(near) => format!("did you mean {near}?"),
                None => {
                    format!("the manual's page on SQL lists the functions; for others, {FLINK}")
                }
            }
        }
    };
    format!("there is no function {}; {remedy}", brief(name))
}
