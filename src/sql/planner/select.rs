//! Plans a query: binds the clauses of its `SELECT`, and adds a stage where it groups.

use sqlparser::ast::{self, Cte, Expr as Ast, SelectItem, SetExpr};
use sqlparser::tokenizer::Location;

use super::bind::{Aliases, Binder, locate};
use super::group::{Deduplication, Selection};
use super::over::has_analytic;
use super::relation::{Relation, Table, conjuncts, find, named, of_side, rival};
use super::{FLINK, Planned, Planner, is_quoted, parse, refuse, refuse_other_case, topic_name};
use crate::expr::{Expr, Leaf};
use crate::plan::{Column, Keep, Label, Operator};
use crate::values::compare::Direction;
use crate::values::{Value, brief, edition};

/// A chain of `WITH` queries nests without nesting in the text.
const QUERY_DEPTH_MAX: usize = 16;
const COLUMNS_MAX: usize = 1000;
/// Each hidden name copies the objects of its `*`. No join or path in a record needs more.
const MASKED_STARS_MAX: usize = 8;
const MASKED_NODES_MAX: usize = 32;

impl Planner {
    pub(super) fn query(&mut self, query: &ast::Query, ctes: &[&Cte]) -> Planned<Relation> {
        let at = start_of(&query.body);
        let mut ctes = ctes.to_vec();
        if let Some(with) = &query.with {
            if with.recursive {
                return refuse(
                    with.with_token.0.span.start,
                    "a query cannot be recursive; remove RECURSIVE",
                );
            }
            ctes.extend(&with.cte_tables);
        }
        if query.fetch.is_some() || !query.locks.is_empty() || query.for_clause.is_some() {
            return refuse(at, "FETCH and FOR are not supported; use LIMIT");
        }
        let order = self.page(query, at)?;
        self.body(&query.body, order, &ctes)
    }

    fn body(
        &mut self,
        body: &SetExpr,
        order: &[ast::OrderByExpr],
        ctes: &[&Cte],
    ) -> Planned<Relation> {
        let at = start_of(body);
        if self.depth == QUERY_DEPTH_MAX {
            return refuse(
                at,
                format!("more than {QUERY_DEPTH_MAX} queries build on each other; split them"),
            );
        }
        self.depth += 1;
        let relation = match body {
            SetExpr::Select(select) => self.select(select, order, ctes),
            SetExpr::Query(inner) if order.is_empty() => self.query(inner, ctes),
            SetExpr::SetOperation {
                op: ast::SetOperator::Union,
                set_quantifier: ast::SetQuantifier::All,
                left,
                right,
            } => {
                let sides = [self.body(left, &[], ctes)?, self.body(right, &[], ctes)?];
                self.unite(sides, order, start_of(right))
            }
            SetExpr::SetOperation { right, .. } => refuse(
                start_of(right),
                format!("only UNION ALL is supported; put SELECT DISTINCT around it, or {FLINK}"),
            ),
            _ => refuse(at, "write SELECT ... FROM topic here"),
        };
        self.depth -= 1;
        relation
    }

    /// Records `ORDER BY` and `LIMIT`. Returns what to sort by.
    fn page<'a>(&mut self, query: &'a ast::Query, at: Location) -> Planned<&'a [ast::OrderByExpr]> {
        let order = match query.order_by.as_ref().map(|order| &order.kind) {
            None => &[][..],
            Some(ast::OrderByKind::Expressions(list)) => list,
            Some(ast::OrderByKind::All(_)) => return refuse(at, "name the columns of ORDER BY"),
        };
        let (limit, offset) = match &query.limit_clause {
            None => (None, None),
            Some(ast::LimitClause::LimitOffset {
                limit,
                offset,
                limit_by,
            }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(_) => return refuse(at, "write LIMIT count OFFSET count"),
        };
        let Some(first) = order.first().map(|first| &first.expr).or(limit).or(offset) else {
            return Ok(order);
        };
        let at = locate(first).unwrap_or(at);
        if self.depth > 0 {
            return refuse(
                at,
                "a subquery cannot have ORDER BY or LIMIT; move them to the outer SELECT, \
                 or for top-N use QUALIFY row_number() OVER (...) <= N",
            );
        }
        let nothing = Relation::default();
        let mut binder = Binder::new(&nothing, &mut self.nodes, at);
        self.paging.limit = limit.map(|ast| binder.count(ast)).transpose()?;
        self.paging.offset = offset.map_or(Ok(0), |ast| binder.count(ast))?;
        let unsorted = "a live tail has no end, so it cannot be sorted; remove ORDER BY";
        self.paging.needs_end = (!order.is_empty()).then(|| crate::SqlError::new(at, unsorted));
        self.paging.order.extend(order.iter().map(direction));
        self.paging_at = Some(at);
        Ok(order)
    }

    fn select(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
        ctes: &[&Cte],
    ) -> Planned<Relation> {
        let at = select.select_token.0.span.start;
        check_clauses(select, at)?;
        if matches!(select.distinct, Some(ast::Distinct::On(_))) && !order.is_empty() {
            return refuse(
                at,
                "DISTINCT ON keeps the first row to arrive, whatever ORDER BY says; \
                 write QUALIFY row_number() OVER (PARTITION BY key ORDER BY time) = \
                 1",
            );
        }
        let mut relation = self.from(&select.from, ctes, at)?;
        let mut selection = self.bind_select(&relation, select, order)?;
        let is_session = relation
            .window
            .as_ref()
            .is_some_and(|window| window.is_session);
        for filter in selection.filter.take().into_iter().flat_map(conjuncts) {
            if is_session && super::group::names_window(&filter) {
                return refuse(
                    at,
                    "a session's bounds are known only when it ends; test them in HAVING",
                );
            }
            self.filter(relation.stage, filter);
        }
        let has_star = selection
            .columns
            .iter()
            .any(|column| matches!(column.label, Label::Star(_)));
        selection.hidden = match &mut relation.tables[..] {
            [table] if has_star => std::mem::take(&mut table.hidden),
            _ => Vec::new(),
        };
        if selection.is_grouped() {
            relation = self.aggregate(&relation, &mut selection, at)?;
        } else if is_session {
            return refuse(at, "SESSION needs GROUP BY window_start in the same SELECT");
        }
        relation = self.analyze(relation, &mut selection, at)?;
        relation.shared.clear();
        let columns = std::mem::take(&mut selection.columns);
        relation.tables = vec![Table {
            alias: String::new(),
            columns,
            hidden: selection.hidden,
        }];
        match selection.deduplication {
            Some(deduplication) => self.deduplicate(relation, deduplication),
            None => Ok(relation),
        }
    }

    fn bind_select(
        &mut self,
        relation: &Relation,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
    ) -> Planned<Selection> {
        let at = select.select_token.0.span.start;
        let ties = self.tie_breakers(relation.stage);
        let mut binder = Binder::new(relation, &mut self.nodes, at);
        (binder.ties, binder.named_windows) = (ties, &select.named_window);
        let mut selection = binder.selection(select, order)?;
        if selection
            .having
            .iter()
            .map(|it| &it.0)
            .chain(&selection.filter)
            .chain(&selection.keys)
            .any(has_analytic)
        {
            return refuse(
                at,
                "OVER comes after WHERE, GROUP BY and HAVING; test its result in QUALIFY",
            );
        }
        for (name, objects) in selection.found.masks.drain(..) {
            self.add_mask(relation.stage, name, &objects, at)?;
        }
        if let Some(list) = selection.found.unnest.take() {
            // These clauses would have to see the rows before they are repeated.
            if selection.is_grouped()
                || select.qualify.is_some()
                || !selection.found.analytics.is_empty()
            {
                return refuse(at, super::unnest::USAGE);
            }
            self.add_unnest(relation.stage, list, at)?;
        }
        Ok(selection)
    }

    /// Adds a filter. One that needs only one side of an inner join runs before the join's state.
    pub(super) fn filter(&mut self, stage: usize, filter: Expr) {
        let sides = match &self.stages[stage].operator {
            Operator::Join(join) if !join.is_outer => 0..2,
            _ => 0..0,
        };
        // An earlier filter may guard this one against a failure.
        let is_first = self.stages[stage].filters.is_empty();
        let mut early = sides.filter_map(|side| Some((side, of_side(&filter, side)?)));
        match early.next().filter(|_| is_first && !can_fail(&filter)) {
            Some((side, early)) => self.filter(self.stages[stage].inputs[side], early),
            None => self.stages[stage].filters.push(filter),
        }
    }
}

/// Whether a filter computes something. It then must see only the rows that the join lets through.
fn can_fail(expr: &Expr) -> bool {
    use crate::expr::Op;
    matches!(
        expr,
        Expr::Node(Op::Arithmetic(_) | Op::Cast(_) | Op::Call(_), _)
    ) || expr.children().iter().any(can_fail)
}

impl Binder<'_> {
    fn selection(mut self, select: &ast::Select, order: &[ast::OrderByExpr]) -> Planned<Selection> {
        self.allows_aggregates = true;
        let mut columns = Vec::new();
        let mut places = Vec::new();
        for item in &select.projection {
            self.item(item, &mut columns)?;
            let ast = match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    locate(expr)
                }
                _ => None,
            };
            places.resize(columns.len(), ast.unwrap_or(self.at));
            if columns.len() > COLUMNS_MAX {
                return refuse(
                    self.at,
                    format!("a query has at most {COLUMNS_MAX} columns; use * or nested objects"),
                );
            }
        }
        self.select_list.clone_from(&columns);
        self.aliases = Aliases::First;
        let having = select
            .having
            .as_ref()
            .map(|ast| Ok((self.bind(ast)?, locate(ast).unwrap_or(self.at))));
        let having = having.transpose()?;
        for by in order {
            columns.push(Column {
                label: Label::Order,
                expr: self.by_position(&by.expr)?,
            });
            places.push(self.at);
        }
        (self.allows_aggregates, self.aliases) = (false, Aliases::AfterFields);
        let filter = select
            .selection
            .as_ref()
            .map(|ast| self.row_expr(ast))
            .transpose()?;
        self.aliases = Aliases::UnlessRead;
        let keys = self.keys(select)?;
        self.allows_aggregates = edition::is_typed();
        let deduplication = self.deduplication(select)?;
        let qualify = select.qualify.as_ref().filter(|_| deduplication.is_none());
        let qualify = qualify.map(|ast| self.bind(ast)).transpose()?;
        Ok(Selection {
            columns,
            places,
            filter,
            keys,
            found: self.found,
            hidden: Vec::new(),
            qualify,
            having,
            deduplication,
        })
    }

    fn keys(&mut self, select: &ast::Select) -> Planned<Vec<Expr>> {
        Ok(match &select.group_by {
            ast::GroupByExpr::Expressions(list, more) if more.is_empty() => list
                .iter()
                .map(|ast| self.key(ast))
                .collect::<Planned<_>>()?,
            ast::GroupByExpr::All(more) if more.is_empty() => {
                let all = self.select_list.iter().map(|column| column.expr.clone());
                all.filter(|expr| !has_aggregate(expr) && !has_analytic(expr))
                    .collect()
            }
            _ => {
                return refuse(
                    self.at,
                    "ROLLUP and CUBE are not supported; write one query for each grouping",
                );
            }
        })
    }

    /// Binds an expression, or the number of a column.
    pub(super) fn by_position(&mut self, ast: &Ast) -> Planned<Expr> {
        match (ast, self.bind(ast)?) {
            (Ast::Value(_), Expr::Const(Value::Int(number))) => {
                let before = self
                    .select_list
                    .get(..number.try_into().unwrap_or(0))
                    .unwrap_or(&[]);
                match before.last().cloned() {
                    Some(column)
                        if before.iter().all(|one| matches!(one.label, Label::Name(_))) =>
                    {
                        self.copy(&column.expr)
                    }
                    _ => refuse(
                        self.at,
                        format!(
                            "the select list has no column {number} before a *; write its name"
                        ),
                    ),
                }
            }
            (_, expr) => Ok(expr),
        }
    }

    fn key(&mut self, ast: &Ast) -> Planned<Expr> {
        let key = self.by_position(ast)?;
        self.without_aggregate(key)
    }

    fn row_expr(&mut self, ast: &Ast) -> Planned<Expr> {
        let expr = self.bind(ast)?;
        self.without_aggregate(expr)
    }

    fn without_aggregate(&self, expr: Expr) -> Planned<Expr> {
        if has_aggregate(&expr) {
            return refuse(
                self.at,
                "this names an aggregate, which cannot stand here; test it in HAVING",
            );
        }
        Ok(expr)
    }

    fn item(&mut self, item: &SelectItem, columns: &mut Vec<Column>) -> Planned<()> {
        let (expr, name) = match item {
            SelectItem::UnnamedExpr(ast) => (self.bind(ast)?, default_name(ast)),
            SelectItem::ExprWithAlias { expr, alias } => (self.bind(expr)?, alias.value.clone()),
            SelectItem::Wildcard(options) => return self.star(None, options, columns),
            SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                options,
            ) => {
                return self.star(Some(name), options, columns);
            }
            _ => return refuse(self.at, "write an expression with one alias, * or table.*"),
        };
        push_unique(columns, &name, expr);
        Ok(())
    }

    /// The columns of all tables or of one, or else the members of a field.
    fn columns_of(&mut self, name: Option<&ast::ObjectName>) -> Planned<Vec<Column>> {
        let alias = name.map(topic_name).transpose()?;
        let tables = self.relation.tables.iter().filter(|one| {
            alias
                .as_ref()
                .is_none_or(|it| one.alias.eq_ignore_ascii_case(&it.0))
        });
        let columns: Vec<_> = tables.flat_map(|table| table.columns.clone()).collect();
        let Some(name) = name.filter(|_| columns.is_empty()) else {
            return Ok(columns);
        };
        super::require_typed(self.at, "* of a field")?;
        let path: Vec<_> = name
            .0
            .iter()
            .filter_map(|part| part.as_ident().cloned())
            .collect();
        Ok(vec![Column {
            label: Label::Star(Vec::new()),
            expr: self.name(&path)?,
        }])
    }

    fn star(
        &mut self,
        table: Option<&ast::ObjectName>,
        options: &ast::WildcardAdditionalOptions,
        out: &mut Vec<Column>,
    ) -> Planned<()> {
        self.at = options.wildcard_token.0.span.start;
        let columns = self.columns_of(table)?;
        if columns.is_empty() {
            return refuse(self.at, "* needs a table of FROM; name one, or its alias");
        }
        let except = hidden_names(options, &columns)?;
        self.check_masks(&columns, &except)?;
        // Such a name means its own column, or a field of `*`.
        let is_exact = |one: &str| {
            edition::is_strict() && columns.iter().any(|it| it.is_called(one))
                || rival(columns.iter(), one).is_some()
        };
        let hides =
            |one: &str, name: &str| one == name || one.eq_ignore_ascii_case(name) && !is_exact(one);
        for column in &columns {
            let expr = self.copy(&column.expr)?;
            match &column.label {
                Label::Name(name) if except.iter().any(|one| hides(one, name)) => {}
                Label::Name(name) => push_unique(out, name, expr),
                Label::Star(own) => {
                    let label = Label::Star([&own[..], &except[..]].concat());
                    out.push(Column { label, expr });
                }
                Label::Order => {}
            }
        }
        for item in options
            .opt_replace
            .iter()
            .flat_map(|replace| &replace.items)
        {
            push_unique(out, &item.column_name.value, self.bind(&item.expr)?);
        }
        Ok(())
    }

    /// Only the records can tell whether a `*` has a name.
    fn check_masks(&mut self, columns: &[Column], names: &[String]) -> Planned<()> {
        let stars = columns
            .iter()
            .filter(|it| matches!(it.label, Label::Star(_)));
        let is_field =
            |it: &&String| find(columns, it).is_none() || rival(columns.iter(), it).is_some();
        for name in names.iter().filter(is_field) {
            let objects: Vec<_> = stars.clone().take(MASKED_STARS_MAX + 1).collect();
            if objects.is_empty() && edition::is_faithful() {
                return refuse(
                    self.at,
                    format!(
                        "* has no column {:?} to hide; check its spelling",
                        brief(name)
                    ),
                );
            }
            if (1..=MASKED_STARS_MAX).contains(&objects.len())
                && self.found.masks.len() < COLUMNS_MAX
                && objects
                    .iter()
                    .all(|it| it.expr.measure().0 <= MASKED_NODES_MAX)
            {
                self.found.masks.push((
                    name.clone(),
                    objects.iter().map(|it| it.expr.clone()).collect(),
                ));
            }
        }
        Ok(())
    }

    fn deduplication(&mut self, select: &ast::Select) -> Planned<Option<Deduplication>> {
        let at = select.select_token.0.span.start;
        let keys = match (&select.distinct, &select.qualify) {
            (None | Some(ast::Distinct::All), None) => return Ok(None),
            (None | Some(ast::Distinct::All), Some(qualify)) => {
                return self.qualify(qualify);
            }
            (Some(ast::Distinct::Distinct), None) => {
                if self
                    .select_list
                    .iter()
                    .any(|one| matches!(&one.label, Label::Star(except) if !except.is_empty()))
                {
                    return refuse(
                        at,
                        "DISTINCT cannot compare * with EXCLUDE or REPLACE; write \
                         DISTINCT ON (key)",
                    );
                }
                self.select_list
                    .iter()
                    .map(|column| column.expr.clone())
                    .collect()
            }
            (Some(ast::Distinct::On(list)), None) => list
                .iter()
                .map(|ast| self.by_position(ast))
                .collect::<Planned<_>>()?,
            _ => return refuse(at, "use either DISTINCT or QUALIFY"),
        };
        Ok(Some(Deduplication {
            keys,
            keep: Keep::FirstToArrive,
            order: Vec::new(),
            at,
        }))
    }

    pub(super) fn order(&mut self, list: &[ast::OrderByExpr]) -> Planned<Vec<(Expr, Direction)>> {
        list.iter()
            .map(|by| Ok((self.bind(&by.expr)?, direction(by))))
            .collect()
    }

    /// `None` unless it keeps one row of each key for all time.
    fn qualify(&mut self, qualify: &Ast) -> Planned<Option<Deduplication>> {
        use ast::BinaryOperator::{Eq, LtEq};
        let at = locate(qualify).unwrap_or(self.at);
        if let Ast::BinaryOp {
            left,
            op: Eq | LtEq,
            right,
        } = qualify
            && let Ast::Function(function) = &**left
            && function.name.to_string().eq_ignore_ascii_case("row_number")
            && let Some(ast::WindowType::WindowSpec(over)) = &function.over
            && over.window_name.is_none()
            && self.bind(right)?.eval(&[]) == Ok(Value::Int(1))
        {
            let by = over.order_by.first();
            let keep = match by.map(is_descending) {
                None => Keep::FirstToArrive,
                Some(false) => Keep::Earliest,
                Some(true) => Keep::Latest,
            };
            let keys = self.bind_all(&over.partition_by)?;
            if over.order_by.len() > 1 {
                super::require_typed(at, "a tie-breaker")?;
            }
            let order = self.order(&over.order_by)?;
            // The top row of a window is final when that closes. Its first and last need not wait.
            let is_top = |window: &super::relation::Window| {
                keys.iter().any(|key| window.is_bound(key))
                    && order
                        .first()
                        .is_some_and(|by| window.time.as_ref() != Some(&by.0))
            };
            if !edition::is_typed() || !self.relation.window.as_ref().is_some_and(is_top) {
                return Ok(Some(Deduplication {
                    keys,
                    keep,
                    order,
                    at: self.at,
                }));
            }
        }
        super::require_typed(at, "this QUALIFY").map(|()| None)
    }
}

/// The names in `EXCLUDE` and `REPLACE` of a `*` with these columns.
fn hidden_names(
    options: &ast::WildcardAdditionalOptions,
    columns: &[Column],
) -> Planned<Vec<String>> {
    let excluded = match &options.opt_exclude {
        None => &[][..],
        Some(ast::ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
        Some(ast::ExcludeSelectItem::Multiple(names)) => names,
    };
    let mut names = Vec::new();
    for name in excluded {
        let (text, at) = topic_name(name)?;
        if name.0.len() > 1 {
            return refuse(
                at,
                "EXCLUDE takes plain names; to drop a nested field, build its \
                 object again with {'name': value}",
            );
        }
        names.push((text, at, is_quoted(name)));
    }
    for item in options
        .opt_replace
        .iter()
        .flat_map(|replace| &replace.items)
    {
        let name = &item.column_name;
        names.push((
            name.value.clone(),
            name.span.start,
            name.quote_style.is_some(),
        ));
    }
    for (name, at, is_quoted) in &names {
        if let Some(rival) = rival(columns.iter(), name).filter(|_| !is_quoted) {
            return refuse_other_case(*at, name, rival);
        }
    }
    Ok(names.into_iter().map(|it| it.0).collect())
}

fn check_clauses(select: &ast::Select, at: Location) -> Planned<()> {
    let has_other = select.top.is_some()
        || select.into.is_some()
        || select.prewhere.is_some()
        || select.exclude.is_some()
        || !select.lateral_views.is_empty()
        || !select.connect_by.is_empty()
        || !select.cluster_by.is_empty()
        || !select.distribute_by.is_empty()
        || !select.sort_by.is_empty();
    if has_other || select.projection.is_empty() {
        return refuse(
            at,
            "a SELECT has columns, and only the clauses FROM, WHERE, GROUP BY, \
             HAVING, QUALIFY, ORDER BY and LIMIT",
        );
    }
    Ok(())
}

fn start_of(mut body: &SetExpr) -> Location {
    loop {
        body = match body {
            SetExpr::Select(select) => return select.select_token.0.span.start,
            SetExpr::Query(query) => &query.body,
            SetExpr::SetOperation { left, .. } => left,
            _ => return parse::START,
        };
    }
}

pub(super) fn direction(by: &ast::OrderByExpr) -> Direction {
    Direction {
        is_descending: is_descending(by),
        nulls_first: by.options.nulls_first == Some(true),
        ..Direction::default()
    }
}

fn is_descending(by: &ast::OrderByExpr) -> bool {
    matches!(by.options.sort, Some(ast::OrderBySort::Desc))
}

fn has_aggregate(expr: &Expr) -> bool {
    expr.has_leaf(&|leaf| matches!(leaf, Leaf::NewAggregate(_)))
}

/// The name of a column without `AS`.
fn default_name(ast: &Ast) -> String {
    let last = match ast {
        Ast::Identifier(name) => Some(name),
        Ast::CompoundIdentifier(names) => names.last(),
        _ => None,
    };
    last.map_or_else(
        || brief(&ast.to_string()).into_owned(),
        |name| name.value.clone(),
    )
}

/// A second column `a` becomes `a_1`.
fn push_unique(columns: &mut Vec<Column>, name: &str, expr: Expr) {
    let mut unique = name.to_owned();
    for suffix in 1..=columns.len() {
        let is_taken = if edition::is_strict() {
            columns.iter().any(|it| it.is_called(&unique))
        } else {
            find(columns, &unique).is_some()
        };
        if !is_taken {
            break;
        }
        unique = format!("{name}_{suffix}");
    }
    columns.push(named(&unique, expr));
}
