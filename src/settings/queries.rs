//! Settings of the workers that run SQL queries.

use crate::section::section;
use crate::value::Bound::Between;
use crate::{Effect::Tested, Scope::File};

section! {
    /// The worker that runs stored SQL queries beside the cores.
    pub struct QueriesConfig in "queries" {
        /// The threads that run tasks of queries. They start with the first query. With 0, this
        /// node runs no task.
        threads: usize = 1, Between(0, 256), File,
            Tested("a_worker_of_its_own_takes_over_when_another_is_killed");
        /// The most state that all tasks on this node keep together. Above it, the tenant with the
        /// most state has its largest query paused.
        state_bytes_max: usize = 256 << 20, Between(1 << 10, 1 << 40), File,
            Tested("a_query_pauses_at_its_limit_of_state_and_says_so");
    }
}
