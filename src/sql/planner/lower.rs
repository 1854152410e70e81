//! Replaces each leaf by a slot, and tells each stage which columns the next one needs.

use crate::expr::{Expr, Leaf};
use crate::plan::{Exit, Operator, Stage};

pub(super) fn lower(stages: &mut [Stage]) {
    for index in (0..stages.len()).rev() {
        let (before, rest) = stages.split_at_mut(index);
        let stage = &mut rest[0];
        let mut leaves = match stage.windows {
            Some(_) => vec![Leaf::WindowStart, Leaf::WindowEnd],
            None => Vec::new(),
        };
        for expr in expressions(stage) {
            number(expr, &mut leaves);
        }
        for leaf in &mut leaves {
            if let Leaf::Either(both) = leaf {
                let mut place = 0;
                for (input, expr) in stage.inputs.iter().zip(both.iter()) {
                    if let Exit::Shuffle(shuffle) = &mut before[*input].exit {
                        place = shuffle.columns.len();
                        shuffle.columns.push(expr.clone());
                    }
                }
                *leaf = Leaf::Column(0, place);
            }

            if let Leaf::Upstream(side, expr) = leaf
                && let Exit::Shuffle(shuffle) = &mut before[stage.inputs[*side]].exit
            {
                shuffle.columns.push(std::mem::replace(expr, Expr::NULL));
                *leaf = Leaf::Column(*side, shuffle.columns.len() - 1);
            }
        }
        stage.leaves = leaves;
    }
}

pub(super) fn expressions(stage: &mut Stage) -> Vec<&mut Expr> {
    let mut all: Vec<&mut Expr> = stage.filters.iter_mut().collect();
    all.extend(&mut stage.unnests);
    all.extend(stage.windows.iter_mut().map(|windows| &mut windows.time));
    if let Operator::Join(join) | Operator::Lookup(join) = &mut stage.operator {
        all.extend(&mut join.conditions);
    }
    match &mut stage.exit {
        Exit::Sink(sink) => {
            all.extend(sink.columns.iter_mut().map(|column| &mut column.expr));
            let parts = [
                &mut sink.key,
                &mut sink.value,
                &mut sink.timestamp,
                &mut sink.headers,
                &mut sink.message,
            ];
            all.extend(parts.into_iter().flatten().chain(&mut sink.order));
        }
        Exit::Shuffle(shuffle) => {
            all.extend(shuffle.keys.iter_mut().chain(&mut shuffle.columns));
            if let Some(timing) = &mut shuffle.timing {
                all.push(&mut timing.clock);
                all.extend(&mut timing.window_end);
            }
        }
    }
    all
}

fn number(expr: &mut Expr, leaves: &mut Vec<Leaf>) {
    match expr {
        Expr::Leaf(leaf) => {
            let known = leaves.iter().position(|known| known == leaf);
            *expr = Expr::Slot(known.unwrap_or_else(|| {
                leaves.push(leaf.clone());
                leaves.len() - 1
            }));
        }
        Expr::Node(_, args) => {
            for arg in args {
                number(arg, leaves);
            }
        }
        Expr::Const(_) | Expr::Slot(_) => {}
    }
}
