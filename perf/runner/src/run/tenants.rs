//! The scenario `noisy-neighbour`: the measured load and its background belong to two tenants.

use std::time::Duration;

use streambus_client::blocking::TenantChange;
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::Quota;

use super::{Plan, Runner, Subject, time_until_ok};
use crate::error::PerfError;
use crate::report::RunResult;
use crate::workload::Workload;

/// The tenant that is measured, and that of the background. Each has a listener of its name.
pub(crate) const TENANTS: [&str; 2] = ["quiet", "noisy"];
/// The background offers this many times its quota.
const OVERLOAD: u64 = 10;
/// The time in which all nodes learn of a new tenant.
const SETTLING: Duration = Duration::from_millis(500);

impl Runner {
    /// Measures one tenant alone, and then beside one that offers ten times its quota.
    pub(super) fn measure_beside_tenant(
        &self,
        subject: &mut Subject,
        plan: &Plan,
        background: &Workload,
    ) -> Result<RunResult, PerfError> {
        let offered = background.produce.rate.unwrap_or(0) * background.records.bytes_max;
        let quota = offered / OVERLOAD;
        let mut client = subject.endpoint.client()?;
        for (id, limit) in TENANTS.into_iter().zip([-1, quota.cast_signed()]) {
            let change = TenantChange {
                quotas: vec![(Quota::BytesPerSecond, limit)],
                ..TenantChange::default()
            };
            // A comparison measures the same nodes several times.
            let altered = client.alter_tenant(id, false, &change, false);
            if let Err(ClientError::Refused { refusal, .. }) = &altered
                && refusal.code == ErrorCode::ResourceNotFound
            {
                client.alter_tenant(id, true, &change, false)?;
            } else {
                altered?;
            }
        }
        std::thread::sleep(SETTLING);
        let cluster = subject.cluster.as_ref().expect("the plan was checked");
        let [quiet, noisy] = [1, 2].map(|listener| cluster.endpoint_of(listener));
        time_until_ok(|| Ok(quiet.client().and(noisy.client()).map(drop)?))?;
        let operator = std::mem::replace(&mut subject.endpoint, quiet);
        let neighbour = Subject::running(noisy);
        let measured = self.measure_beside(subject, plan, background, Some((&neighbour, quota)));
        subject.endpoint = operator;
        measured
    }
}
