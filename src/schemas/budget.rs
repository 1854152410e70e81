//! Bounds the work on one message.
//!
//! Size alone is no bound: five bytes of Avro can claim a billion nulls, and a JSON Schema of a few
//! lines can ask for exponential work. A unit of work is about one value, or 10 to 30 ns.

use crate::DataError;

/// The largest message that is validated, decoded or encoded.
pub const PAYLOAD_BYTES_MAX: usize = 8 << 20;
/// The most JSON of a decoded message. It repeats the field names in each record, so it can be far
/// larger than the message.
pub(crate) const JSON_BYTES_MAX: usize = 4 * PAYLOAD_BYTES_MAX;
/// The most memory for the values of a message that is decoded.
const TREE_BYTES_MAX: usize = 128 << 20;
/// The deepest nesting of a message. Protobuf's libraries have the same limit.
pub(crate) const DATA_DEPTH_MAX: usize = 100;

/// The work that a message of any size may take.
const BASE_UNITS: usize = 100_000;
/// The work that each byte adds. A union in JSON Schema visits a value once for each branch.
const UNITS_PER_BYTE: usize = 16;
/// About 100 µs.
const BRIEF_UNITS: usize = 5_000;

/// The work that is left.
#[derive(Debug)]
pub(crate) struct Budget {
    units: usize,
    is_spent: bool,
    /// Whether the work runs on a data core, where nothing may be compiled.
    is_brief: bool,
    /// What the values that were visited would take in memory.
    tree_bytes: usize,
}

impl Budget {
    /// The whole budget of a message of this size.
    pub(crate) fn of_message(bytes: usize) -> Result<Budget, DataError> {
        if bytes > PAYLOAD_BYTES_MAX {
            return Err(DataError::new(format!(
                "the message has {bytes} bytes, and at most {PAYLOAD_BYTES_MAX} can be checked against a schema"
            )));
        }
        Ok(Budget::of_units(BASE_UNITS + UNITS_PER_BYTE * bytes))
    }

    pub(crate) fn of_units(units: usize) -> Budget {
        Budget {
            units,
            is_spent: false,
            is_brief: false,
            tree_bytes: 0,
        }
    }

    /// What a data core can spend without yielding.
    pub(crate) fn brief() -> Budget {
        Budget {
            is_brief: true,
            ..Budget::of_units(BRIEF_UNITS)
        }
    }

    pub(crate) fn is_brief(&self) -> bool {
        self.is_brief
    }

    /// Whether work was refused. A verdict that was reached after that means nothing.
    pub(crate) fn is_spent(&self) -> bool {
        self.is_spent
    }

    pub(crate) fn units(&self) -> usize {
        self.units
    }

    #[inline]
    pub(crate) fn spend(&mut self, units: usize) -> Result<(), DataError> {
        match self.units.checked_sub(units) {
            Some(left) => {
                self.units = left;
                Ok(())
            }
            None => Err(self.give_up("checking the message takes too much work for its size")),
        }
    }

    /// Counts memory that decoding would take.
    #[inline]
    pub(crate) fn foresee(&mut self, tree_bytes: usize) {
        self.tree_bytes += tree_bytes;
    }

    /// Pays for a value or a name that is built, with this much text of the schema. Text weighs so
    /// much that it stays within [`JSON_BYTES_MAX`].
    #[inline]
    pub(crate) fn build(&mut self, text_bytes: usize) -> Result<(), DataError> {
        self.foresee(
            size_of::<crate::Datum<'_>>() + text_bytes * (TREE_BYTES_MAX / JSON_BYTES_MAX),
        );
        self.check_tree()
    }

    /// Call it before the values are built.
    pub(crate) fn check_tree(&self) -> Result<(), DataError> {
        if self.tree_bytes > TREE_BYTES_MAX {
            return Err(DataError::new(format!(
                "its values would take more than {TREE_BYTES_MAX} bytes of memory"
            )));
        }
        Ok(())
    }

    /// Pays for one value at this depth.
    #[inline]
    pub(crate) fn enter(&mut self, depth: usize) -> Result<(), DataError> {
        if depth > DATA_DEPTH_MAX {
            let reason = format!("the message is nested deeper than {DATA_DEPTH_MAX} levels");
            return Err(self.give_up(&reason));
        }
        self.spend(1)
    }

    /// Ends the work, also where a failure would only lead to the next branch of a union.
    #[cold]
    pub(crate) fn give_up(&mut self, reason: &str) -> DataError {
        (self.units, self.is_spent) = (0, true);
        DataError::new(reason)
    }
}
