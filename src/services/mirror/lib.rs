//! Copies topics from another cluster, at the same offsets.
//!
//! A **link** in the metadata names a source cluster. On each node, the service fetches raw batches
//! for the partitions that the node leads, and hands them to the broker in process. One node also
//! **follows** the link: it copies the source's topics, configs, group offsets and ACLs, and writes
//! the link's status to the topic `_mirrors`.
//!
//! Only the service can read a link's credentials. So `promote` and `verify` are **jobs**: a
//! command adds the job to the link, the service runs it, and the status gets the result.
//!
//! Words of this crate:
//!
//! * **Local** and **here** mean the cluster that gets the copies. A **mirror** is a copied topic.
//! * A **switch** makes a mirror writable. A **promotion** is a planned switch that waits for all
//!   records. A **failover** is a switch without the source.
//! * A **fork** is the offset at which a partition switched.
//! * A **failback** truncates the old source at the forks, and makes it a mirror of the new one.
//! * A **cut** is a set of end offsets that no transaction crosses. A failover **rewinds** to one.
//! * A **note** is a sentence for the operator about something that a link does not copy.
//!
//! | To find out | Look in |
//! |---|---|
//! | which threads run | `service`, `link` |
//! | how records are copied | `pull`, and `streambus_rules::mirror_pull` |
//! | how all else is copied, and how a promotion works | `follow` |
//! | what is stored | `options`, `settings`, `secret`, `status` |
//! | what a command or a route does | `operations`, `report`, `failover`, `failback`, `compare` |
//! | which cluster a link accepts as its source | `identity` |
//! | which schema ids stop a topic | `schema_guard` |
//! | how a failover keeps transactions whole, and which it may tear | `cut`, `follow/cuts`, `rewind`; `torn` |
//! | how views are copied | `views`, `follow/views` |
//! | what other services learn about copied schemas | `origin` |
#![forbid(unsafe_code)]

mod assessment;
mod compare;
mod cut;
mod error;
mod failback;
mod failover;
mod follow;
mod identity;
mod link;
mod operations;
mod options;
mod origin;
mod pattern;
mod pull;
mod read;
mod report;
mod requests;
mod rewind;
mod schema_guard;
mod secret;
mod service;
mod settings;
mod source;
mod status;
mod tail_file;
mod torn;
mod views;

pub use assessment::{Assessment, CopiedQuotas, allows_everyone_without_acls, quotas_to_copy};
pub use error::MirrorError;
pub use failback::{
    Tail,
    steps::{Failback, PauseQueries},
};
pub use failover::{
    AbortedTransaction, Failover, PartitionSwitch, SwitchReport, VoidQueries, promotion,
};
pub use operations::{
    JobProgress, JobRequest, LinkPreview, LinkSpec, begin_job, check_new, check_source, delete,
    job_status, pause, preview, put, resume, settings_of, unfreeze,
};
pub use options::JobKind;
pub use origin::schema_origin;
pub use report::{LinkReport, LinkState, TopicReport, describe, list};
pub use secret::SourceSecurity;
pub use service::MirrorService;
pub use settings::LinkSettings;
pub use status::{JobState, JobStatus, TopicVerdict};
pub use tail_file::RecordLine;
pub use torn::{CommitsAtRisk, ProducerAtRisk};
pub use views::{ViewBases, ViewDefinition, new_view, view_definitions};
