//! Follows a path through the types, in the shape that the typed decoder gives them.

use super::fields::names;
use super::{AvroSchema, Shape, TypeIndex};
use crate::members::best_match;
use crate::{DeclaredMembers, PathStep};

impl AvroSchema {
    pub(crate) fn members_at(&self, path: &[PathStep]) -> Option<DeclaredMembers> {
        let mut index = self.root;
        for step in path {
            index = self.part(index, step)?;
        }
        let names = match self.shape_without_null(index) {
            Shape::Record(fields) => {
                let fields = fields.list.iter();
                fields.map(|it| names(it).cloned().collect()).collect()
            }
            Shape::Union(branches) => {
                let labels = branches.iter().map(|it| self.types[*it].label());
                labels.map(|it| vec![it.to_owned()]).collect()
            }
            _ => return None,
        };
        Some(DeclaredMembers {
            names,
            is_closed: true,
        })
    }

    fn part(&self, index: TypeIndex, step: &PathStep) -> Option<TypeIndex> {
        match (self.shape_without_null(index), step) {
            (Shape::Map(kind), _) | (Shape::Array(kind), PathStep::Each) => Some(*kind),
            (Shape::Record(fields), PathStep::Member(name)) => {
                let field = best_match(fields.list.iter(), name, |field, is_it| {
                    names(field).any(|it| is_it(it))
                });
                Some(field?.kind)
            }
            (Shape::Union(branches), PathStep::Member(name)) => {
                best_match(branches.iter().copied(), name, |branch, is_it| {
                    is_it(self.types[*branch].label())
                })
            }
            _ => None,
        }
    }

    /// An optional value has no branch name around it.
    fn shape_without_null(&self, index: TypeIndex) -> &Shape {
        match &self.types[index].shape {
            Shape::Union(branches) if self.is_optional(branches) => {
                let mut shapes = branches.iter().map(|it| &self.types[*it].shape);
                let given = shapes.find(|it| !matches!(it, Shape::Null));
                given.unwrap_or(&Shape::Null)
            }
            other => other,
        }
    }
}
