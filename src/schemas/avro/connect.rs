//! Gives the types that a connector has named their meaning.

use super::{AvroSchema, AvroType, Shape};
use crate::json::Json;
use crate::{ConnectType, Moment, TimeForm};

impl AvroSchema {
    pub(crate) fn has_connect_types(&self) -> bool {
        self.types.iter().any(|it| it.named_by_connect().is_some())
    }

    pub(super) fn apply_connect_types(&mut self) {
        for kind in &mut self.types {
            match (kind.named_by_connect(), &kind.shape) {
                (Some(ConnectType::Time(form)), Shape::Int | Shape::Long) => {
                    kind.epoch = Some(Moment::new(0, form));
                }
                (Some(ConnectType::Decimal), Shape::Bytes) => {
                    kind.decimal = kind.scale().filter(|it| *it <= 38).map(|it| (38, it));
                }
                (other, _) => kind.connect = other,
            }
        }
    }

    pub(crate) fn forget_connect_types(&mut self) {
        for kind in self.types.iter_mut().filter(|it| !it.has_logical_type) {
            (kind.epoch, kind.decimal, kind.connect) = (None, None, None);
        }
    }
}

impl AvroType {
    pub(super) fn property(&self, name: &str) -> Option<&Json<'static>> {
        Some(&self.properties.iter().find(|it| it.0 == name)?.1)
    }

    /// The scale of a decimal, whether Avro or a connector names it.
    pub(super) fn scale(&self) -> Option<u32> {
        if self.named_by_connect() != Some(ConnectType::Decimal) {
            return self.decimal.map(|(_, scale)| scale);
        }
        let scale = self.property("connect.parameters")?.get("scale")?;
        scale.as_str()?.parse().ok()
    }

    /// The same for the unit of a date or a time.
    pub(super) fn time_form(&self) -> Option<TimeForm> {
        match self.named_by_connect() {
            Some(ConnectType::Time(form)) => Some(form),
            _ => self.epoch.map(|it| it.form),
        }
    }

    /// Avro's own logical types come first.
    fn named_by_connect(&self) -> Option<ConnectType> {
        let name = self.property("connect.name").and_then(Json::as_str);
        ConnectType::named(name.unwrap_or(self.label())).filter(|_| !self.has_logical_type)
    }
}
