//! Traces each name of a query back to the objects of its records, before the stages are lowered.

use std::collections::BTreeSet;

use sqlparser::tokenizer::Location;
use streambus_schemas::PathStep;

use super::lower::expressions;
use super::relation::upstream;
use super::{Planned, Planner, refuse};
use crate::expr::{Expr, Leaf, Op};
use crate::names::{NameUse, Place};
use crate::plan::{Exit, Label};
use crate::values::{Value, brief, edition};

/// An expression that may be more objects than this counts as computed. That bounds the search.
const PLACES_MAX: usize = 32;

/// Each object comes before its members.
type ReadNames = BTreeSet<(Vec<Place>, String)>;

impl Planner {
    /// Records a name that one of these objects should have.
    pub(super) fn add_mask(
        &mut self,
        stage: usize,
        name: String,
        objects: &[Expr],
        at: Location,
    ) -> Planned<()> {
        match self.places_of_all(objects.iter().map(|it| (stage, it))) {
            Some(places) => self.names.push(NameUse {
                is_mask: true,
                hides: true,
                ..self.name_use(name, places)
            }),
            None if edition::is_strict() && !self.options.is_optional(&Place::default(), &name) => {
                let name = brief(&name);
                return refuse(
                    at,
                    format!(
                        "no record can show whether a computed object has a field {name:?} to \
                         hide; name the columns that stay, or check the spelling and add \
                         WITH (optional_fields = '{name}')"
                    ),
                );
            }
            None => {}
        }
        Ok(())
    }

    /// Records the names that the finished stages read.
    pub(super) fn add_read_names(&mut self) {
        let mut found = ReadNames::new();
        for stage in 0..self.stages.len() {
            let all = expressions(&mut self.stages[stage]).into_iter();
            let all: Vec<_> = all.map(|it| it.clone()).collect();
            for expr in &all {
                self.gather(stage, expr, &mut found);
            }
        }
        for (places, name) in found {
            self.names.push(self.name_use(name, places));
        }
    }

    /// Completes the read names with what only the lowered stages tell.
    pub(super) fn qualify_read_names(&mut self) {
        let Some(Exit::Sink(sink)) = self.stages.last().map(|it| &it.exit) else {
            return;
        };
        let has_star = super::relation::has_star(sink.columns.iter());
        for used in self.names.iter_mut().filter(|it| !it.is_mask) {
            let field = Leaf::Field(used.name.clone());
            for place in used.places.iter().filter(|it| it.is_top()) {
                let stage = &self.stages[place.stage];
                let slot = stage.leaves.iter().position(|it| *it == field);
                used.is_optional |= slot.is_some_and(|it| stage.has_fallback(it));
            }
            // `*, md5("Card") AS "Card"` leaves the field `card` in `*`.
            used.hides = has_star
                && sink.exact_names.contains(&used.name)
                && sink.columns.iter().any(|it| it.is_called(&used.name));
        }
    }

    fn name_use(&self, name: String, places: Vec<Place>) -> NameUse {
        NameUse {
            is_optional: places.iter().any(|it| self.options.is_optional(it, &name)),
            is_mask: false,
            hides: false,
            name,
            places,
        }
    }

    fn gather(&self, stage: usize, expr: &Expr, found: &mut ReadNames) {
        if let Some((object, name)) = self.split(stage, expr) {
            found.extend(self.places(stage, &object).map(|it| (it, name.to_owned())));
            return self.gather(stage, &object, found);
        }
        let inputs = &self.stages[stage].inputs;
        for (place, child) in expr.children().iter().enumerate() {
            let stage = match expr {
                Expr::Leaf(Leaf::Upstream(side, _)) => inputs[*side],
                Expr::Leaf(Leaf::Either(_)) => inputs[place],
                _ => stage,
            };
            self.gather(stage, child, found);
        }
    }

    /// Undoes [`super::relation::member`]: returns the object and the name.
    fn split<'a>(&self, stage: usize, expr: &'a Expr) -> Option<(Expr, &'a str)> {
        let of_side = |side: usize, inner| self.split(self.stages[stage].inputs[side], inner);
        match (expr, expr.children()) {
            (Expr::Leaf(Leaf::Field(name)), _) => Some((Expr::Leaf(Leaf::Object), name)),
            (Expr::Node(Op::Get, _), [object, Expr::Const(Value::Text(name))]) => {
                Some((object.clone(), name))
            }
            (Expr::Leaf(Leaf::Upstream(side, _)), [inner]) => {
                let (object, name) = of_side(*side, inner)?;
                Some((upstream(*side, object), name))
            }
            // Each side must have a name of its own select list. Any other may be in only one.
            (Expr::Leaf(Leaf::Either(both)), [left, right]) if !self.is_selected(stage, both) => {
                let (left, name) = of_side(0, left)?;
                let (right, other) = of_side(1, right)?;
                (name == other).then(|| (Expr::Leaf(Leaf::Either(Box::new([left, right]))), name))
            }
            _ => None,
        }
    }

    /// Whether the sides of a union name these expressions as one column.
    fn is_selected(&self, stage: usize, both: &[Expr; 2]) -> bool {
        self.unions.get(&stage).is_some_and(|[left, right]| {
            let mut pairs = left.tables[0].columns.iter().zip(&right.tables[0].columns);
            pairs.any(|(one, two)| {
                matches!(one.label, Label::Name(_)) && one.expr == both[0] && two.expr == both[1]
            })
        })
    }

    /// The parts of records that an expression may be. `None` if it is computed.
    fn places(&self, stage: usize, object: &Expr) -> Option<Vec<Place>> {
        let own = &self.stages[stage];
        let (mut places, step) = match (object, object.children()) {
            (Expr::Leaf(leaf @ (Leaf::Object | Leaf::Key)), _) => {
                let whole = Place {
                    stage,
                    is_in_key: *leaf == Leaf::Key,
                    path: Vec::new(),
                };
                (vec![whole], None)
            }
            (Expr::Leaf(Leaf::Field(name)), _) => (
                self.places(stage, &Expr::Leaf(Leaf::Object))?,
                Some(PathStep::Member(name.clone())),
            ),
            (Expr::Leaf(Leaf::Item(index)), _) => (
                self.places(stage, own.unnests.get(*index)?)?,
                Some(PathStep::Each),
            ),
            (Expr::Node(Op::Get, _), [outer, Expr::Const(Value::Text(name))]) => (
                self.places(stage, outer)?,
                Some(PathStep::Member(name.to_string())),
            ),
            (Expr::Node(Op::Get, _), [outer, _]) => {
                (self.places(stage, outer)?, Some(PathStep::Each))
            }
            _ => (self.places_of_choices(stage, object)?, None),
        };
        for place in &mut places {
            place.path.extend(step.clone());
        }
        Some(places)
    }

    /// The same for an expression that passes one of several others on.
    fn places_of_choices(&self, stage: usize, object: &Expr) -> Option<Vec<Place>> {
        let inputs = &self.stages[stage].inputs;
        let args = object.children();
        match object {
            Expr::Leaf(Leaf::Upstream(side, inner)) => self.places(inputs[*side], inner),
            Expr::Leaf(Leaf::Either(_)) => self.places_of_all(inputs.iter().copied().zip(args)),
            Expr::Leaf(Leaf::GroupKey(index)) => {
                self.places(inputs[0], self.stages[inputs[0]].keys().get(*index)?)
            }
            Expr::Node(Op::Coalesce, _) => self.places_of_all(args.iter().map(|it| (stage, it))),
            Expr::Node(Op::Case, _) => {
                let results = args.chunks(2).filter_map(<[Expr]>::last);
                self.places_of_all(results.map(|it| (stage, it)))
            }
            _ => None,
        }
    }

    fn places_of_all<'a>(
        &self,
        objects: impl Iterator<Item = (usize, &'a Expr)>,
    ) -> Option<Vec<Place>> {
        let mut all = Vec::new();
        for (stage, object) in objects.filter(|it| *it.1 != Expr::NULL) {
            all.extend(self.places(stage, object)?);
            if all.len() > PLACES_MAX {
                return None;
            }
        }
        (!all.is_empty()).then_some(all)
    }
}
