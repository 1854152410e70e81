//! What a `FROM` clause or a subquery offers: names, as expressions over the row of one stage.

use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Column, Label};
use crate::values::edition;

#[derive(Debug, Clone, Default)]
pub(super) struct Table {
    pub(super) alias: String,
    pub(super) columns: Vec<Column>,
    /// Columns such as `_key`, which `*` leaves out.
    pub(super) hidden: Vec<Column>,
}

/// The windows that the rows belong to. After a window join, both sides name them.
#[derive(Debug, Clone)]
pub(super) struct Window {
    pub(super) starts: Vec<Expr>,
    pub(super) ends: Vec<Expr>,
    /// The size, or the gap of sessions.
    pub(super) length: i64,
    pub(super) is_session: bool,
    /// The time that chose the window, if this stage assigns it.
    pub(super) time: Option<Expr>,
}

#[derive(Debug, Default)]
pub(super) struct Relation {
    pub(super) stage: usize,
    pub(super) tables: Vec<Table>,
    /// The columns that both sides of a join have in common.
    pub(super) shared: Vec<Column>,
    /// The expressions that follow the watermark of a stage with state, and how far behind.
    pub(super) times: Vec<(Expr, i64)>,
    pub(super) window: Option<Window>,
}

/// Why a name has no meaning.
pub(super) enum Unresolved {
    Missing,
    Ambiguous,
    /// As [`rival`] finds it.
    OtherCase(String),
}

pub(super) fn named(name: &str, expr: Expr) -> Column {
    Column {
        label: Label::Name(name.to_owned()),
        expr,
    }
}

/// The expression of a column with this name. Case counts only if two names differ in nothing else.
pub(super) fn find<'a>(columns: &'a [Column], name: &str) -> Option<&'a Expr> {
    let by = |is_it: &dyn Fn(&str) -> bool| {
        columns
            .iter()
            .find(|column| matches!(&column.label, Label::Name(own) if is_it(own)))
    };
    let found = by(&|own| own == name).or_else(|| by(&|own| own.eq_ignore_ascii_case(name)));
    found.map(|column| &column.expr)
}

pub(super) fn has_star<'a>(mut columns: impl Iterator<Item = &'a Column>) -> bool {
    columns.any(|it| matches!(it.label, Label::Star(_)))
}

/// No field of a record counts beside these, whatever their case.
pub(super) fn is_window_bound(name: &str) -> bool {
    ["window_start", "window_end"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(name))
}

/// A name among the columns that differs from `name` only in case, while `name` may also mean
/// something else: a field of a `*`, or a third spelling.
pub(super) fn rival<'a>(
    columns: impl Iterator<Item = &'a Column> + Clone,
    name: &str,
) -> Option<&'a str> {
    if !edition::is_strict() || is_window_bound(name) {
        return None;
    }
    let names = columns.clone().flat_map(|it| match &it.label {
        Label::Name(own) => std::slice::from_ref(own),
        Label::Star(except) => except,
        Label::Order => &[],
    });
    let mut alike = names.filter(|own| own.eq_ignore_ascii_case(name));
    if alike.clone().any(|own| own == name) {
        return None;
    }
    let first = alike.next()?;
    (has_star(columns) || alike.any(|own| own != first)).then_some(first)
}

/// A member of an object. It is taken early, so that only it is decoded and shuffled.
pub(super) fn member(object: Expr, name: &str) -> Expr {
    match object {
        Expr::Leaf(Leaf::Object) => Expr::Leaf(Leaf::Field(name.to_owned())),
        Expr::Leaf(Leaf::Upstream(side, inner)) => upstream(side, member(*inner, name)),
        Expr::Leaf(Leaf::Either(both)) => {
            Expr::Leaf(Leaf::Either(Box::new(both.map(|one| member(one, name)))))
        }
        other => Expr::Node(Op::Get, vec![other, Expr::text(name)]),
    }
}

/// An expression of the stage before, as seen from the stage after the shuffle.
pub(super) fn upstream(side: usize, expr: Expr) -> Expr {
    Expr::Leaf(Leaf::Upstream(side, Box::new(expr)))
}

/// The expression as the stage before `side` sees it, if it needs that side and no other.
pub(super) fn of_side(expr: &Expr, side: usize) -> Option<Expr> {
    fn strip(expr: &Expr, side: usize) -> Option<Expr> {
        match expr {
            Expr::Leaf(Leaf::Upstream(own, inner)) if *own == side => Some((**inner).clone()),
            Expr::Leaf(_) => None,
            Expr::Node(op, args) => {
                let args = args.iter().map(|arg| strip(arg, side));
                Some(Expr::Node(op.clone(), args.collect::<Option<_>>()?))
            }
            other => Some(other.clone()),
        }
    }
    strip(expr, side).filter(|_| expr.has_leaf(&|_| true))
}

/// The parts of a condition that `AND` joins.
pub(super) fn conjuncts(expr: Expr) -> Vec<Expr> {
    match expr {
        Expr::Node(Op::And, args) => args.into_iter().flat_map(conjuncts).collect(),
        other => vec![other],
    }
}

fn only(mut found: impl Iterator<Item = Expr>) -> Result<Expr, Unresolved> {
    match (found.next(), found.next()) {
        (Some(expr), None) => Ok(expr),
        (Some(_), Some(_)) => Err(Unresolved::Ambiguous),
        (None, _) => Err(Unresolved::Missing),
    }
}

/// A column that one of the tables is known to have.
pub(super) fn declared(tables: &[Table], name: &str) -> Result<Expr, Unresolved> {
    let own = |table: &Table| {
        find(&table.columns, name)
            .or(find(&table.hidden, name))
            .cloned()
    };
    only(tables.iter().filter_map(own))
}

/// A known column, or else a field of the only record that may have it.
pub(super) fn resolve(tables: &[Table], name: &str, is_quoted: bool) -> Result<Expr, Unresolved> {
    let columns = tables.iter().flat_map(|table| &table.columns);
    let rival = rival(columns.clone(), name);
    match (rival, declared(tables, name)) {
        (Some(_), _) if is_quoted => {}
        (Some(rival), _) => return Err(Unresolved::OtherCase(rival.to_owned())),
        (None, Err(Unresolved::Missing)) => {}
        (None, found) => return found,
    }
    let hides = |one: &String| rival.is_none() && one.eq_ignore_ascii_case(name);
    only(columns.filter_map(|column| match &column.label {
        Label::Star(except) if !except.iter().any(hides) => Some(member(column.expr.clone(), name)),
        _ => None,
    }))
}

impl Window {
    pub(super) fn is_bound(&self, expr: &Expr) -> bool {
        self.starts.contains(expr) || self.ends.contains(expr)
    }
}

impl Table {
    /// The table as seen after a shuffle.
    pub(super) fn shuffled(mut self, side: usize) -> Table {
        for column in self.columns.iter_mut().chain(&mut self.hidden) {
            column.expr = upstream(side, std::mem::replace(&mut column.expr, Expr::NULL));
        }
        self
    }
}
