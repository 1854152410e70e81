//! `--sweep NAME=VALUE,VALUE`: one flag that takes several values in turn.

use super::flags::SharedFlags;
use crate::error::PerfError;
use crate::units;

const POINTS_MAX: usize = 100;

impl SharedFlags {
    /// The flags of each point, whose `sweep` names that point alone. Without a sweep there is one.
    pub(super) fn points(&self) -> Result<Vec<SharedFlags>, PerfError> {
        let Some(sweep) = &self.sweep else {
            return Ok(vec![self.clone()]);
        };
        let refused = |why: &str| PerfError::Usage(format!("--sweep {sweep} is refused: {why}"));
        let parts = sweep.split_once('=');
        let (name, values) = parts.ok_or_else(|| refused("write it as in rate=10k,50k,100k"))?;
        let mut points: Vec<SharedFlags> = Vec::new();
        for value in values.split(',').map(str::trim) {
            let point = self.point(name, value).map_err(|why| refused(&why))?;
            if points.iter().any(|other| other.sweep == point.sweep) {
                return Err(refused(&format!("it has {value} twice")));
            }
            if points.len() == POINTS_MAX {
                return Err(refused(&format!("it may have {POINTS_MAX} values at most")));
            }
            points.push(point);
        }
        Ok(points)
    }

    fn point(&self, name: &str, value: &str) -> Result<SharedFlags, String> {
        let mut flags = self.clone();
        let was_set = match name {
            "rate" => flags.rate.replace(count(value)?).is_some(),
            "partitions" => flags.partitions.replace(count(value)?).is_some(),
            "replicas" => flags.replicas.replace(count(value)?).is_some(),
            "record-size" => flags
                .record_size
                .replace(units::size_range(value)?)
                .is_some(),
            _ => return Err("it takes rate, partitions, replicas or record-size".to_owned()),
        };
        if was_set {
            return Err(format!("leave out --{name}"));
        }
        flags.sweep = Some(format!("{name}={value}"));
        Ok(flags)
    }
}

fn count<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    T::try_from(units::count(text)?).map_err(|_| format!("{text} is too large"))
}
