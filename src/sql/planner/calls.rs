//! Binds calls of functions.

use sqlparser::ast::{self, Expr as Ast, FunctionArg, FunctionArgExpr, FunctionArguments};

use super::aggregates::fold_named;
use super::bind::{Binder, call};
use super::{FLINK, Planned, refuse, require_one_off, require_typed};
use crate::expr::{Expr, Op};
use crate::functions::Function;
use crate::functions::pattern::Action;
use crate::functions::zone::Zone;
use crate::values::{Value, brief, time};

/// The functions that are not in a table, because they are lazy or take a constant.
pub(crate) const BUILT_IN: &str = "coalesce ifnull if try regexp_matches regexp_full_match \
    regexp_extract regexp_replace count sum min max avg bool_and bool_or first last first_value \
    last_value arg_min arg_max min_by max_by stddev stddev_samp stddev_pop variance var_samp \
    var_pop median quantile quantile_cont quantile_disc lag row_number rank dense_rank unnest \
    lead corr count_if string_agg now current_timestamp current_date";

/// A call with its clauses. `count(*)` has no argument.
#[derive(Clone)]
pub(super) struct Call<'a> {
    pub(super) name: String,
    pub(super) args: Vec<&'a Ast>,
    pub(super) is_distinct: bool,
    pub(super) order: &'a [ast::OrderByExpr],
    pub(super) filter: Option<&'a Ast>,
    pub(super) ignores_nulls: bool,
}

impl Call<'_> {
    pub(super) fn is_plain(&self) -> bool {
        !self.is_distinct && !self.ignores_nulls && self.order.is_empty() && self.filter.is_none()
    }
}

impl Binder<'_> {
    pub(super) fn function(&mut self, function: &ast::Function) -> Planned<Expr> {
        let called = self.parts(function)?;
        match (&function.over, fold_named(&called.name), &called.args[..]) {
            (Some(over), ..) => self.analytic(&called, over),
            (_, Some(named), _) => self.aggregate(&called, named),
            _ if !called.is_plain() => refuse(
                self.at,
                "DISTINCT, ORDER BY and FILTER work only in the aggregates that the manual lists",
            ),
            (.., [list]) if called.name == "unnest" => self.item_of(list),
            (.., args) => self.scalar(&called.name, args),
        }
    }

    fn parts<'b>(&self, function: &'b ast::Function) -> Planned<Call<'b>> {
        use ast::FunctionArgumentClause::{IgnoreOrRespectNulls, OrderBy};
        use ast::NullTreatment::IgnoreNulls;
        let unfit = || {
            refuse(
                self.at,
                "a function takes plain arguments; remove the subquery or the clause",
            )
        };
        let mut called = Call {
            name: function.name.to_string().to_ascii_lowercase(),
            args: Vec::new(),
            is_distinct: false,
            order: &[],
            filter: function.filter.as_deref(),
            ignores_nulls: function.null_treatment == Some(IgnoreNulls),
        };
        let list = match &function.args {
            FunctionArguments::None => return Ok(called),
            FunctionArguments::List(list) => list,
            FunctionArguments::Subquery(_) => return unfit(),
        };
        called.is_distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
        for clause in &list.clauses {
            match clause {
                OrderBy(order) => called.order = order,
                IgnoreOrRespectNulls(which) => called.ignores_nulls = *which == IgnoreNulls,
                _ => return unfit(),
            }
        }
        if called.name != "count"
            || !matches!(
                list.args[..],
                [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]
            )
        {
            called.args = self.plain(&list.args)?;
        }
        match (
            called.name.strip_prefix("percentile_"),
            &function.within_group[..],
        ) {
            (_, []) => {}
            (Some(kind), [by]) if !super::select::direction(by).is_descending => {
                called.name = format!("quantile_{kind}");
                called.args.insert(0, &by.expr);
            }
            _ => return unfit(),
        }
        Ok(called)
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

    pub(super) fn check_arity(
        &self,
        name: &str,
        count: usize,
        (least, most): (usize, usize),
    ) -> Planned<()> {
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
            "now" | "current_timestamp" | "current_date" => {
                self.check_arity(name, args.len(), (0, 0))?;
                let now = require_one_off(self.at, name, "use _timestamp")?.saturating_mul(1000);
                return Ok(Expr::Const(match name {
                    "current_date" => Value::Date(time::floor(now, time::DAY)),
                    _ => Value::Timestamp(now),
                }));
            }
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

    fn at_time_zone(&mut self, time: &Ast, zone: &Ast) -> Planned<Expr> {
        require_typed(self.at, "AT TIME ZONE")?;
        let value = self.bind(time)?;
        let name = self.constant_text(zone)?;
        // `x AT TIME ZONE 'UTC' AT TIME ZONE zone` is the idiom for a time without an offset.
        let takes_local = is_without_zone(time).unwrap_or(name.eq_ignore_ascii_case("utc"));
        let zone = Zone::new(&name, takes_local).or_else(|why| refuse(self.at, why))?;
        Ok(Expr::Node(Op::Zone(Box::new(zone)), vec![value]))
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
            Ast::AtTimeZone {
                timestamp,
                time_zone,
            } => self.at_time_zone(timestamp, time_zone),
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

/// Whether DuckDB gives an expression a type without a zone, if its text shows that.
fn is_without_zone(ast: &Ast) -> Option<bool> {
    match ast {
        Ast::Nested(inner) | Ast::BinaryOp { left: inner, .. } => is_without_zone(inner),
        Ast::AtTimeZone { timestamp, .. } => is_without_zone(timestamp).map(|it| !it),
        Ast::Cast { data_type, .. } | Ast::TypedString(ast::TypedString { data_type, .. }) => {
            let name = data_type.to_string().to_ascii_uppercase();
            (name.starts_with("TIMESTAMP") || name.starts_with("DATE"))
                .then(|| !name.contains("TZ") && !name.contains("WITH "))
        }
        Ast::Function(function) => match (
            &*function.name.to_string().to_ascii_lowercase(),
            &function.args,
        ) {
            ("epoch_ms" | "make_timestamp" | "make_timestamp_ns", _) => Some(true),
            ("strptime", FunctionArguments::List(list)) => {
                let format = list.args.last()?.to_string();
                Some(!format.contains("%z"))
            }
            ("to_timestamp", _) => Some(false),
            ("date_trunc" | "datetrunc" | "time_bucket", FunctionArguments::List(list)) => {
                match list.args.last()? {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(time)) => is_without_zone(time),
                    _ => None,
                }
            }
            _ => None,
        },
        _ => None,
    }
}

fn unknown(name: &str) -> String {
    let remedy = match name {
        "random" | "uuid" | "proctime" => {
            return format!(
                "{name} would differ each time a record is read again; use _timestamp or _offset"
            );
        }
        "lag" | "lead" | "row_number" | "rank" | "dense_rank" => {
            return format!("{name} needs OVER (PARTITION BY key ORDER BY time)");
        }
        "unnest" => return super::unnest::USAGE.to_owned(),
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
