//! Splits rows into Parquet's columns. Each value without parts goes to the column of its path,
//! with the [`Levels`] from which a reader builds the lists and structs again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition};
use parquet::schema::types::Type;
use streambus_schemas::DataType;
use streambus_sql::{Cell, Content};

use crate::leaf::{LeafBuffer, Levels};
use crate::members::Members;
use crate::scalar::{self, Stored};

/// Each absent member takes room too, so a long list of wide structs is far larger than its row.
pub(crate) const BUFFERED_BYTES_MAX: usize = 256 << 20;

/// Why a row was not taken. The columns may have a part of it, and are of no use then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowRefusal {
    /// A value needs another type, or a member has no column.
    Misfit,
    /// See [`BUFFERED_BYTES_MAX`].
    TooLarge,
}

/// The rows of one row group.
pub(crate) struct Shredder {
    columns: Members<Node>,
    buffers: Buffers,
}

struct Buffers {
    /// In the order of the file's schema.
    leaves: Vec<LeafBuffer>,
    bytes: usize,
}

/// An optional field of the schema.
struct Node {
    /// The places of its columns. The first one of a map has the keys.
    leaves: Range<usize>,
    shape: Shape,
}

enum Shape {
    Scalar(DataType),
    /// With its repetition level.
    List(Box<Node>, i16),
    Map(Box<Node>, i16),
    Struct(Members<Node>),
}

impl Shredder {
    /// Also returns the file's schema.
    pub(crate) fn new(columns: &[(String, DataType)]) -> (Shredder, Type) {
        let mut leaves = 0;
        let (columns, fields) = Node::of_members(columns, 0, &mut leaves);
        let schema = Type::group_type_builder("row").with_fields(fields).build();
        let buffers = Buffers {
            leaves: (0..leaves).map(|_| LeafBuffer::default()).collect(),
            bytes: 0,
        };
        let shredder = Shredder { columns, buffers };
        (shredder, schema.expect("a plain group takes any fields"))
    }

    pub(crate) fn leaf_count(&self) -> usize {
        self.buffers.leaves.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.buffers.bytes
    }

    pub(crate) fn add(&mut self, row: &Cell<'_>) -> Result<(), RowRefusal> {
        add_members(&self.columns, row, Levels::default(), &mut self.buffers)
    }

    /// Removes the columns of all rows so far.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = LeafBuffer> {
        self.buffers.bytes = 0;
        self.buffers.leaves.iter_mut().map(std::mem::take)
    }
}

impl Buffers {
    #[inline]
    fn push(&mut self, leaf: usize, at: Levels, value: Option<Stored<'_>>) {
        self.bytes += self.leaves[leaf].push(at, value);
    }

    /// Each of these columns says that its path ends here.
    fn push_absent(&mut self, leaves: &Range<usize>, at: Levels) {
        for leaf in leaves.clone() {
            self.push(leaf, at, None);
        }
    }

    fn check_size(&self) -> Result<(), RowRefusal> {
        if self.bytes > BUFFERED_BYTES_MAX {
            return Err(RowRefusal::TooLarge);
        }
        Ok(())
    }
}

impl Node {
    /// `depth` counts the lists and maps around it, and `leaves` the columns before it.
    fn new(name: &str, kind: &DataType, depth: i16, leaves: &mut usize) -> (Node, Arc<Type>) {
        let first = *leaves;
        let (shape, field) = match kind {
            DataType::List(item) => {
                let (item, element) = Node::new("element", item, depth + 1, leaves);
                let list = group("list", Repetition::REPEATED, None, vec![element]);
                let logical = Some(LogicalType::List);
                let field = group(name, Repetition::OPTIONAL, logical, vec![list]);
                (Shape::List(Box::new(item), depth + 1), field)
            }
            DataType::Map(value) => {
                let key = Arc::new(scalar::field("key", &DataType::Text, Repetition::REQUIRED));
                *leaves += 1;
                let (entry, value) = Node::new("value", value, depth + 1, leaves);
                let pairs = group("key_value", Repetition::REPEATED, None, vec![key, value]);
                let logical = Some(LogicalType::Map);
                let field = group(name, Repetition::OPTIONAL, logical, vec![pairs]);
                (Shape::Map(Box::new(entry), depth + 1), field)
            }
            DataType::Struct(members) if !members.is_empty() => {
                let (members, fields) = Node::of_members(members, depth, leaves);
                let field = group(name, Repetition::OPTIONAL, None, fields);
                (Shape::Struct(members), field)
            }
            _ => {
                *leaves += 1;
                let field = scalar::field(name, kind, Repetition::OPTIONAL);
                (Shape::Scalar(kind.clone()), Arc::new(field))
            }
        };
        let leaves = first..*leaves;
        (Node { leaves, shape }, field)
    }

    fn of_members(
        members: &[(String, DataType)],
        depth: i16,
        leaves: &mut usize,
    ) -> (Members<Node>, Vec<Arc<Type>>) {
        let mut nodes = Members::new([]);
        let mut fields = Vec::new();
        for (name, kind) in members {
            if nodes.find(name, 0).is_none() {
                let (node, field) = Node::new(name, kind, depth, leaves);
                nodes.insert(fields.len(), name.clone(), node);
                fields.push(field);
            }
        }
        (nodes, fields)
    }

    /// `at` has the levels of the parent, which is there.
    fn add(&self, cell: &Cell<'_>, at: Levels, buffers: &mut Buffers) -> Result<(), RowRefusal> {
        let present = Levels {
            definition: at.definition + 1,
            ..at
        };
        // The first item continues what its list has begun, and a further one repeats the list.
        let item_at = |index: usize, depth: i16| Levels {
            definition: present.definition + 1,
            repetition: if index == 0 { at.repetition } else { depth },
        };
        match (&self.shape, cell.content()) {
            (_, Content::Null) => buffers.push_absent(&self.leaves, at),
            (Shape::Scalar(kind), _) => {
                let value = scalar::stored(kind, cell).ok_or(RowRefusal::Misfit)?;
                buffers.push(self.leaves.start, present, Some(value));
            }
            (Shape::Struct(members), Content::Object) => {
                add_members(members, cell, present, buffers)?;
            }
            (Shape::List(item, depth), Content::List) => {
                let mut count = 0;
                let mut result = Ok(());
                let visited = cell.each_item(&mut |value| {
                    result = result
                        .and_then(|()| item.add(&value, item_at(count, *depth), buffers))
                        .and_then(|()| buffers.check_size());
                    count += 1;
                });
                visited.ok_or(RowRefusal::Misfit).and(result)?;
                if count == 0 {
                    buffers.push_absent(&self.leaves, present);
                }
            }
            (Shape::Map(entry, depth), Content::Object) => {
                // Readers refuse a key that comes twice. As in a query, the last one counts.
                let mut pairs = BTreeMap::new();
                let visited = cell.each_member(&mut |key, value| {
                    pairs.insert(key.to_owned(), value);
                });
                visited.ok_or(RowRefusal::Misfit)?;
                if pairs.is_empty() {
                    buffers.push_absent(&self.leaves, present);
                }
                for (index, (key, value)) in pairs.iter().enumerate() {
                    let at = item_at(index, *depth);
                    let key = Stored::Bytes(key.as_bytes().into());
                    buffers.push(self.leaves.start, at, Some(key));
                    entry.add(value, at, buffers)?;
                    buffers.check_size()?;
                }
            }
            _ => return Err(RowRefusal::Misfit),
        }
        Ok(())
    }
}

/// An absent member is NULL. Of two with the same name the last counts, as in a query.
fn add_members(
    members: &Members<Node>,
    object: &Cell<'_>,
    at: Levels,
    buffers: &mut Buffers,
) -> Result<(), RowRefusal> {
    let mut cells = vec![Cell::default(); members.list().len()];
    let mut next = 0;
    let mut has_all = true;
    let visited = object.each_member(&mut |name, value| match members.find(name, next) {
        Some(place) => {
            cells[place] = value;
            next = place + 1;
        }
        None => has_all = false,
    });
    visited.filter(|()| has_all).ok_or(RowRefusal::Misfit)?;
    for ((_, node), cell) in members.list().iter().zip(&cells) {
        node.add(cell, at, buffers)?;
    }
    Ok(())
}

fn group(
    name: &str,
    repetition: Repetition,
    logical: Option<LogicalType>,
    fields: Vec<Arc<Type>>,
) -> Arc<Type> {
    let builder = Type::group_type_builder(name)
        .with_repetition(repetition)
        .with_logical_type(logical)
        .with_fields(fields);
    Arc::new(builder.build().expect("a list, a map or a plain group"))
}
