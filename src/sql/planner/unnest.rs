//! Plans `UNNEST`. It adds no stage: the stage of its rows repeats them.

use sqlparser::ast::{Expr as Ast, TableFactor};
use sqlparser::tokenizer::Location;

use super::bind::Binder;
use super::relation::{Relation, Table, named};
use super::{Planned, Planner, refuse, require_typed};
use crate::expr::{Expr, Leaf};
use crate::plan::Operator;

pub(super) const USAGE: &str = "write FROM topic t, UNNEST(t.list) AS u(item)";
/// Each is a level of recursion, and a tie-breaker.
const UNNESTS_MAX: usize = 4;

impl Planner {
    /// Adds the columns of `factor` to the relation, if it is an `UNNEST`.
    pub(super) fn unnest(
        &mut self,
        relation: &mut Relation,
        factor: &TableFactor,
        at: Location,
    ) -> Planned<bool> {
        let TableFactor::Table {
            name,
            alias,
            args: Some(args),
            with_ordinality,
            ..
        } = factor
        else {
            return Ok(false);
        };
        if !name.to_string().eq_ignore_ascii_case("unnest") {
            return Ok(false);
        }
        let mut binder = Binder::new(relation, &mut self.nodes, at);
        let [list] = binder.plain(&args.args)?[..] else {
            return refuse(at, USAGE);
        };
        let list = binder.bind(list)?;
        let index = self.add_unnest(relation.stage, list, at)?;
        let mut names = alias
            .iter()
            .flat_map(|it| &it.columns)
            .map(|it| &*it.name.value);
        let mut columns = vec![named(
            names.next().unwrap_or("unnest"),
            Expr::Leaf(Leaf::Item(index)),
        )];
        columns.extend(with_ordinality.then(|| {
            named(
                names.next().unwrap_or("ordinality"),
                Expr::Leaf(Leaf::Ordinal(index)),
            )
        }));
        if names.next().is_some() {
            return refuse(at, USAGE);
        }
        let alias = alias.as_ref().map_or_default(|it| it.name.value.clone());
        relation.tables.push(Table {
            alias,
            columns,
            hidden: Vec::new(),
        });
        Ok(true)
    }

    pub(super) fn add_unnest(&mut self, stage: usize, list: Expr, at: Location) -> Planned<usize> {
        require_typed(at, "UNNEST")?;
        if self.stages[stage].operator.is_updating() {
            self.require_end(
                at,
                "the rows of this subquery change over time, so they cannot be \
                 unnested; give it a window",
            )?;
        }
        let stage = &mut self.stages[stage];
        if matches!(stage.operator, Operator::Nothing) || super::group::names_window(&list) {
            return refuse(at, USAGE);
        }
        if stage.unnests.len() == UNNESTS_MAX {
            return refuse(
                at,
                format!("rows can be unnested {UNNESTS_MAX} times; split the query"),
            );
        }
        stage.unnests.push(list);
        Ok(stage.unnests.len() - 1)
    }
}

impl Binder<'_> {
    /// `unnest(list)` in a select list.
    pub(super) fn item_of(&mut self, list: &Ast) -> Planned<Expr> {
        let list = self.bind(list)?;
        if !self.allows_aggregates || *self.found.unnest.get_or_insert_with(|| list.clone()) != list
        {
            return refuse(self.at, USAGE);
        }
        let earlier = self
            .ties
            .iter()
            .filter(|it| matches!(it, Expr::Leaf(Leaf::Ordinal(_))));
        Ok(Expr::Leaf(Leaf::Item(earlier.count())))
    }
}
