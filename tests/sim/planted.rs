//! Bugs planted on purpose. A checker must catch each: a check that never fails proves nothing.

use streambus_planted as planted;

use crate::checkers::Rule;
use crate::run::{Outcome, run_seed};
use crate::swarm::{
    FIRST_CLUSTER_SEED, caches_locally, compacts, decays, has_calm_detours, has_commits,
    has_compacted_view, has_crowd, has_late_refill, has_latest, has_members, has_race,
    has_share_group, has_streams_group, has_tiers, has_transactions, has_two_disks, has_views,
    is_lean, is_mixed, may_restore, repeats, restores_one_of_two, rewinds, strands,
};

/// A bug in the broker's code, behind [`planted::on`].
#[derive(Debug, Clone, Copy)]
pub struct Bug {
    /// Its name there.
    pub name: &'static str,
    /// The rule that the bug breaks. That rule's checker must report it.
    pub breaks: Rule,
    /// How many seeds may pass before it is caught: several times the number first measured.
    pub within: u64,
    /// Which seeds may show it: no others are run.
    pub seeds: fn(u64) -> bool,
}

const fn bug(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        name,
        breaks,
        within,
        seeds: |_| true,
    }
}

const fn bug_of_decay(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: decays,
        ..bug(name, breaks, within)
    }
}

const fn bug_of_compaction(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: compacts,
        ..bug(name, breaks, within)
    }
}

const fn bug_of_a_crowd(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: has_crowd,
        ..bug(name, breaks, within)
    }
}

const fn bug_of_commits(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: has_commits,
        ..bug(name, breaks, within)
    }
}

const fn bug_of_transactions(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: has_transactions,
        ..bug(name, breaks, within)
    }
}

const fn bug_of_members(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: has_members,
        ..bug(name, breaks, within)
    }
}

const fn bug_of_clusters(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: |seed| seed >= FIRST_CLUSTER_SEED,
        ..bug(name, breaks, within)
    }
}

const fn bug_of_shares(name: &'static str, breaks: Rule, within: u64) -> Bug {
    Bug {
        seeds: has_share_group,
        ..bug(name, breaks, within)
    }
}

/// Every bug that seeds must find.
pub const BUGS: [Bug; 59] = [
    bug("acknowledge-before-sync", Rule::LostWrite, 100),
    bug("skip-wal-crc", Rule::Garbage, 400),
    bug_of_decay("skip-table-crc", Rule::Garbage, 40),
    Bug {
        seeds: repeats,
        ..bug("dedup-window-of-one", Rule::Sequence, 20)
    },
    Bug {
        seeds: caches_locally,
        ..bug("skip-the-crash-buffer", Rule::TwoValues, 20)
    },
    bug("no-directory-sync", Rule::LostWrite, 400),
    bug("recycle-too-early", Rule::Liveness, 40),
    bug_of_decay("cut-corrupt-middle", Rule::TwoValues, 300),
    bug_of_decay("stop-leaves-the-log-open", Rule::HighWatermark, 100),
    bug("show-before-durable", Rule::HighWatermark, 400),
    bug("retry-at-zero", Rule::RealTimeOrder, 100),
    bug("overtake-the-line", Rule::ProducerOrder, 600),
    bug("log-start-before-durable", Rule::LogStartBack, 500),
    bug("read-from-the-next", Rule::ReadOn, 100),
    bug("keep-dead-tables", Rule::Disk, 20),
    bug("wake-nobody-after-space", Rule::Liveness, 300),
    bug_of_compaction("clean-the-newest", Rule::LostWrite, 100),
    bug_of_compaction("tombstones-replace-nothing", Rule::Resurrected, 200),
    bug_of_a_crowd("control-waits-in-line", Rule::Liveness, 20),
    bug("a-core-misses-producer-ids", Rule::Metadata, 20),
    bug_of_commits("answer-before-it-is-committed", Rule::LostCommit, 100),
    bug_of_transactions("fence-nobody", Rule::ExactlyOnce, 100),
    bug_of_transactions("write-a-marker-twice", Rule::MarkerTwice, 200),
    bug_of_transactions("marker-ends-the-next", Rule::Undecided, 100),
    bug_of_transactions("lose-a-marker", Rule::Liveness, 20),
    bug_of_transactions("stable-past-open-transactions", Rule::Undecided, 20),
    bug_of_transactions("show-pending-offsets", Rule::PendingOffset, 20),
    bug_of_transactions("merge-forgets-aborted", Rule::AbortedRead, 100),
    Bug {
        seeds: |seed| has_transactions(seed) && compacts(seed),
        ..bug("retention-ignores-transactions", Rule::OneOutcome, 20)
    },
    bug_of_members("accept-a-stale-generation", Rule::StaleCommit, 100),
    bug_of_clusters("elect-outside-the-set", Rule::LostWrite, 300),
    bug_of_clusters("commit-without-the-slowest", Rule::TwoValues, 300),
    bug_of_clusters("report-before-durable", Rule::TwoValues, 300),
    bug_of_clusters("truncate-to-the-high-watermark", Rule::TwoValues, 300),
    bug_of_clusters("reuse-the-leader-epoch", Rule::Copies, 300),
    bug_of_clusters("shrink-without-the-controller", Rule::TwoValues, 300),
    bug_of_clusters("lease-never-ends", Rule::HighWatermark, 300),
    bug_of_clusters("keep-a-deleted-topic", Rule::Metadata, 300),
    bug_of_clusters("snapshot-misses-a-delta", Rule::Metadata, 300),
    bug_of_shares("share-answers-before-it-is-stored", Rule::Redelivered, 200),
    bug_of_shares("share-forgets-held-records", Rule::Skipped, 200),
    Bug {
        seeds: may_restore,
        ..bug("lead-without-comparing", Rule::LostWrite, 200)
    },
    Bug {
        seeds: |seed| is_lean(seed) && has_two_disks(seed),
        ..bug("drop-a-replica-without-proof", Rule::LastCopy, 300)
    },
    Bug {
        seeds: strands,
        ..bug("elect-without-former-replicas", Rule::LostWrite, 50)
    },
    Bug {
        seeds: |seed| is_mixed(seed) && has_tiers(seed),
        ..bug("tier-ends-at-once", Rule::LastCopy, 300)
    },
    Bug {
        seeds: rewinds,
        ..bug("tier-checks-by-the-clock", Rule::LostWrite, 50)
    },
    Bug {
        seeds: has_calm_detours,
        ..bug("continue-an-earlier-log", Rule::Resurrected, 100)
    },
    Bug {
        seeds: has_late_refill,
        ..bug("trust-each-leader-with-tombstones", Rule::Resurrected, 100)
    },
    Bug {
        seeds: restores_one_of_two,
        ..bug("empty-a-log-before-its-copy", Rule::LastCopy, 50)
    },
    Bug {
        seeds: has_race,
        ..bug("claim-the-watermark", Rule::Chain, 20)
    },
    Bug {
        seeds: has_race,
        ..bug("next-after-anybody", Rule::Chain, 20)
    },
    Bug {
        seeds: has_streams_group,
        ..bug("run-a-task-before-its-release", Rule::TwoOwners, 20)
    },
    Bug {
        seeds: has_views,
        ..bug("mark-one-offset-too-far", Rule::View, 10)
    },
    Bug {
        seeds: |seed| has_views(seed) && has_transactions(seed),
        ..bug("hide-the-markers-of-a-view", Rule::View, 20)
    },
    Bug {
        seeds: has_compacted_view,
        ..bug("filter-an-outdated-log", Rule::View, 20)
    },
    Bug {
        seeds: |seed| has_latest(seed) && has_transactions(seed),
        ..bug("latest-counts-aborted", Rule::Latest, 10)
    },
    Bug {
        seeds: |seed| has_latest(seed) && has_transactions(seed),
        ..bug("latest-passes-open-transactions", Rule::Latest, 20)
    },
    Bug {
        seeds: has_latest,
        ..bug("latest-trusts-its-notes", Rule::Latest, 20)
    },
    Bug {
        seeds: has_latest,
        ..bug("latest-skips-unindexed", Rule::Latest, 30)
    },
];

impl Bug {
    /// The first `count` seeds from `first` on that may show this bug.
    pub fn candidates(&self, first: u64, count: u64) -> impl Iterator<Item = u64> {
        (first..=u64::MAX)
            .filter(|seed| (self.seeds)(*seed))
            .take(usize::try_from(count).unwrap_or(usize::MAX))
    }
}

/// Runs these seeds with a bug. Returns the first one that breaks the bug's rule.
pub fn until_caught(bug: &Bug, seeds: impl Iterator<Item = u64>) -> Option<Outcome> {
    planted::plant(Some(bug.name));
    let caught = seeds
        .map(run_seed)
        .inspect(|outcome| {
            if let (None, Some(other)) = (outcome.breach_of(bug.breaks), outcome.failures.first()) {
                println!(
                    "{}: seed {} breaks another rule: {other:.200}",
                    bug.name, outcome.seed
                );
            }
        })
        .find(|outcome| outcome.breach_of(bug.breaks).is_some());
    planted::plant(None);
    caught
}
