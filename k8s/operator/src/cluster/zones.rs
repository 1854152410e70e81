//! Zones as racks. An older Kubernetes gives Pods no zone, and nodes would silently have no rack.

use serde_json::Value;

use super::spec::Zones;
use crate::error::Error;
use crate::kubernetes::{Kubernetes, Object as _};

pub(super) const ZONE_FIELD: &str = "metadata.labels['topology.kubernetes.io/zone']";

/// Refuses to turn them on there. A cluster that has them already is still looked after.
pub(super) async fn check(
    kubernetes: &Kubernetes,
    zones: &Zones,
    set: Option<&Value>,
) -> Result<(), Error> {
    if !zones.as_racks || !zones.check_version || set.is_some_and(reads_zone) {
        return Ok(());
    }
    let version = kubernetes.version().await?;
    if labels_pods(&version) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "zones.asRacks needs Kubernetes 1.35, and this is {version}; if something else labels Pods with their zones, set zones.checkVersion to false"
    )))
}

fn reads_zone(set: &Value) -> bool {
    let mut variables = set.items("/spec/template/spec/containers/0/env").iter();
    variables.any(|one| one.text("/valueFrom/fieldRef/fieldPath") == ZONE_FIELD)
}

fn labels_pods(version: &str) -> bool {
    let numbers = version.trim_start_matches('v').split('.');
    numbers
        .map_while(|number| number.parse::<u32>().ok())
        .ge([1, 35])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert_eq!(
            ["v1.35.0-rc.1", "v1.100.2+k3s1", "v2.0.0"].map(labels_pods),
            [true; 3]
        );
        assert_eq!(["v1.34.9-eks-1", "v1.4.0", ""].map(labels_pods), [false; 3]);
    }
}
