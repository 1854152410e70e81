//! Plans `UNION ALL`: a stage that takes the rows of two others.

use sqlparser::ast::OrderByExpr;
use sqlparser::tokenizer::Location;

use super::bind::Binder;
use super::relation::{Relation, Table};
use super::{Planned, Planner, refuse, require_typed};
use crate::expr::{Expr, Leaf};
use crate::plan::{Column, Exit, Label, Operator, Timing};

impl Planner {
    pub(super) fn unite(
        &mut self,
        sides: [Relation; 2],
        order: &[OrderByExpr],
        at: Location,
    ) -> Planned<Relation> {
        require_typed(at, "UNION ALL")?;
        let [left, right] = sides.each_ref().map(|side| &side.tables[0]);
        let Some(columns) = paired(&left.columns, &right.columns) else {
            return refuse(
                at,
                "both sides of UNION ALL need the same number of columns, and * in the same places",
            );
        };
        let hidden = paired(&left.hidden, &right.hidden).unwrap_or_default();
        let stage = self.add_stage(Operator::Union, at)?;
        for side in &sides {
            self.connect(side.stage, Vec::new(), Vec::new(), None, at)?;
        }
        self.unions.insert(stage, sides);
        let tables = vec![Table {
            alias: String::new(),
            columns: columns.clone(),
            hidden,
        }];
        let mut relation = Relation {
            stage,
            tables,
            ..Relation::default()
        };
        let mut binder = Binder::new(&relation, &mut self.nodes, at);
        binder.select_list = columns;
        let order = order
            .iter()
            .map(|by| binder.by_position(&by.expr))
            .collect::<Planned<Vec<_>>>()?;
        relation.tables[0]
            .columns
            .extend(order.into_iter().map(|expr| Column {
                label: Label::Order,
                expr,
            }));
        Ok(relation)
    }

    /// Makes `time` the event time of both sides.
    pub(super) fn union_timing(
        &mut self,
        stage: usize,
        time: Expr,
        at: Location,
    ) -> Planned<Timing> {
        let sides = self.unions.remove(&stage).expect("the stage is a union");
        let timings = [0, 1].map(|side| {
            let own = time.map_leaves(&|leaf| match leaf {
                Leaf::Either(both) => both[side].clone(),
                _ => Expr::NULL,
            });
            self.timing(&sides[side], own, at)
        });
        self.unions.insert(stage, sides);
        let [left, right] = timings;
        for (input, timing) in self.stages[stage]
            .inputs
            .clone()
            .into_iter()
            .zip([left?, right?])
        {
            if let Exit::Shuffle(shuffle) = &mut self.stages[input].exit {
                shuffle.timing = Some(timing);
            }
        }
        Ok(Timing {
            clock: time,
            window_end: None,
            delay: 0,
        })
    }
}

/// Columns meet by their place, and have the names of the left side.
fn paired(left: &[Column], right: &[Column]) -> Option<Vec<Column>> {
    let pair = |(one, two): (&Column, &Column)| {
        let fits = one.label == two.label
            || matches!((&one.label, &two.label), (Label::Name(_), Label::Name(_)));
        let both = Box::new([one.expr.clone(), two.expr.clone()]);
        fits.then(|| Column {
            label: one.label.clone(),
            expr: Expr::Leaf(Leaf::Either(both)),
        })
    };
    (left.len() == right.len()).then(|| left.iter().zip(right).map(pair).collect())?
}
