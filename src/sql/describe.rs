//! A plan in words, and why its query emits nothing.

use crate::TaskStatus;
use crate::expr::Leaf;
use crate::plan::{Exit, Grouping, Keep, Operator, Over, Plan, Scope, Stage};
use crate::values::time::{self, duration_words};

impl Plan {
    /// One line for each stage, and one for the options that apply.
    pub fn describe(&self) -> Vec<String> {
        let stages = self.stages().iter().enumerate();
        let mut lines: Vec<_> = stages
            .map(|(index, stage)| format!("stage {index}: {}", self.steps(stage).join("; ")))
            .collect();
        let options = &self.0.options;
        if self.stages().iter().any(|stage| stage.timing().is_some()) {
            lines.push(format!(
                "time: lateness {}; a quiet partition is idle after {}; {}",
                duration_words(options.lateness()),
                duration_words(options.idle_timeout()),
                options
                    .close_after
                    .map_or("only new records move time on".to_owned(), |after| {
                        format!(
                            "the clock moves time on after {} without records",
                            duration_words(after)
                        )
                    }),
            ));
        }
        if !self.is_typed() {
            lines.push(
                "plan version 1: values pass through JSON, and times have microseconds".to_owned(),
            );
        }
        lines
    }

    fn steps(&self, stage: &Stage) -> Vec<String> {
        let mut steps = vec![self.operation(stage)];
        steps.extend(stage.unnests.iter().map(|_| "unnest".to_owned()));
        if let Some(windows) = &stage.windows {
            let every = if windows.slide == windows.size {
                String::new()
            } else {
                format!(", one every {}", duration_words(windows.slide))
            };
            steps.push(format!(
                "assign windows of {}{every}",
                duration_words(windows.size)
            ));
        }
        steps.extend((!stage.filters.is_empty()).then(|| "filter".to_owned()));
        steps.push(match (&stage.exit, self.sink()) {
            (Exit::Shuffle(shuffle), _) => {
                format!(
                    "shuffle by {} to stage {}",
                    counted(shuffle.keys.len() as u64, "key"),
                    shuffle.stage
                )
            }
            (Exit::Sink(_), Some(topic)) => {
                format!("write ({}) to topic {topic}", self.columns().join(", "))
            }
            (Exit::Sink(_), None) => format!("return ({})", self.columns().join(", ")),
        });
        steps
    }

    fn operation(&self, stage: &Stage) -> String {
        let kept = self
            .0
            .options
            .expiry
            .map_or("keys are kept forever".to_owned(), |expiry| {
                format!("keys expire after {}", duration_words(expiry))
            });
        match &stage.operator {
            Operator::Nothing => "make one row".to_owned(),
            Operator::Read(topic) => {
                let fields = stage.leaves.iter().filter_map(|leaf| match leaf {
                    Leaf::Field(name) => Some(name.as_str()),
                    Leaf::Object => Some("*"),
                    _ => None,
                });
                format!(
                    "read ({}) from topic {topic}",
                    fields.collect::<Vec<_>>().join(", ")
                )
            }
            Operator::Aggregate(Grouping::Window(size), _) => format!(
                "aggregate each window of {}, and emit it when it closes",
                duration_words(*size)
            ),
            Operator::Aggregate(Grouping::Session(gap), _) => format!(
                "aggregate each session, and emit it after a gap of more than {}",
                duration_words(*gap)
            ),
            Operator::Aggregate(Grouping::Running, _) => {
                format!("aggregate each key, and emit its changes ({kept})")
            }
            Operator::Join(join) | Operator::Lookup(join) => {
                let left = stage.inputs[0];
                let right = stage.inputs[1];
                // A strict bound is one nanosecond inside.
                let [low, high] = [join.bounds.0, join.bounds.1 + 1]
                    .map(|it| duration_words(time::ExactTime::of_nanos(it).micros));
                let how = match stage.operator {
                    Operator::Lookup(_) => {
                        format!("look each row of stage {left} up in stage {right}, as of its time")
                    }
                    _ if self.stages()[left].timing().is_none() => {
                        format!("join all rows of stages {left} and {right}")
                    }
                    _ if join.is_by_window => {
                        format!("join stages {left} and {right} in equal windows")
                    }
                    _ => format!(
                        "join stage {left} with the rows of stage {right} from {low} \
                         to {high} later"
                    ),
                };
                how + if join.is_outer {
                    ", and keep rows without a match"
                } else {
                    ""
                }
            }
            Operator::Union => format!("unite stages {:?}", stage.inputs),
            Operator::Over(over) => over_words(over),
            Operator::Deduplicate(keep, _) => {
                let which = match keep {
                    Keep::FirstToArrive => "first",
                    Keep::Earliest => "earliest",
                    Keep::Latest => "latest",
                };
                format!("keep the {which} row of each key ({kept})")
            }
        }
    }

    /// What holds rows back or drops them, in sentences. Empty if nothing does.
    pub fn explain(&self, statuses: &[TaskStatus]) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, stage) in self.stages().iter().enumerate() {
            let own: Vec<_> = statuses
                .iter()
                .filter(|status| status.stage == index)
                .collect();
            if !own.is_empty() {
                let name = stage
                    .topic()
                    .map_or(format!("stage {index}"), |topic| format!("topic {topic}"));
                lines.extend(losses(&name, stage, &own));
                lines.extend(disorder(&name, &own));
                lines.extend(self.waiting(index, &own, statuses));
            }
        }
        lines.extend(self.mask_warnings(statuses));
        lines.dedup();
        lines
    }

    /// A sentence for each topic whose tombstones were skipped. [`Plan::explain`] has these too.
    pub fn tombstone_notes(&self, statuses: &[TaskStatus]) -> Vec<String> {
        self.of_topics(statuses, |name, own| {
            Vec::from_iter(skipped_tombstones(name, own))
        })
    }

    fn of_topics(
        &self,
        statuses: &[TaskStatus],
        sentences: impl Fn(&str, &[&TaskStatus]) -> Vec<String>,
    ) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, stage) in self.stages().iter().enumerate() {
            if let Some(topic) = stage.topic() {
                let own: Vec<_> = statuses.iter().filter(|it| it.stage == index).collect();
                lines.extend(sentences(&format!("topic {topic}"), &own));
            }
        }
        lines.dedup();
        lines
    }

    fn waiting(&self, index: usize, own: &[&TaskStatus], all: &[TaskStatus]) -> Option<String> {
        let (due_ms, first) = own
            .iter()
            .filter_map(|status| Some((status.due_ms?, *status)))
            .min_by_key(|pair| pair.0)?;
        let what = match self.stages()[index].operator {
            Operator::Aggregate(..) => "open windows",
            Operator::Lookup(_) => "rows that wait for the table",
            _ => "rows that wait for their time",
        };
        let find = |(stage, partition): (usize, u32)| {
            all.iter()
                .find(|one| (one.stage, one.partition) == (stage, partition))
        };
        // Senders come before their stage, so this ends at a topic or at idle input.
        let mut holder = first.held_by.filter(|held| held.0 < index);
        while let Some((stage, _)) = holder.filter(|held| self.stages()[held.0].topic().is_none())
            && let Some(status) = holder.and_then(find)
        {
            holder = status.held_by.filter(|held| held.0 < stage);
        }
        let options = &self.0.options;
        let why = match holder {
            None if options.close_after.is_some() => {
                "All input is idle, so the clock moves time on after close_after.".to_owned()
            }
            None => "All input is idle, so time stands still until newer records come. To \
                close windows by the clock, add WITH (close_after = '1 minute')."
                .to_owned(),
            Some((stage, partition)) => {
                let name = self.stages()[stage]
                    .topic()
                    .map_or(format!("stage {stage}"), |topic| format!("topic {topic}"));
                let reason = self.holds_back(find((stage, partition)), all);
                format!("Partition {partition} of {name} holds time back: {reason}.")
            }
        };
        Some(format!(
            "Stage {index} has {what}. The next is due when the watermark reaches {}. {why}",
            iso_ms(due_ms)
        ))
    }

    /// Why the task of a source holds time back.
    fn holds_back(&self, status: Option<&TaskStatus>, all: &[TaskStatus]) -> String {
        let Some(status) = status else {
            return "its task does not run".to_owned();
        };
        let options = &self.0.options;
        let timeout = duration_words(options.idle_timeout());
        let is_empty = |one: &TaskStatus| one.stage != status.stage || one.watermark_ms.is_none();
        match (status.watermark_ms, status.is_idle) {
            (_, false) if status.follows_writers => {
                "it follows the queries that write this topic; see whether one of them is \
                 paused, is behind or has open windows"
                    .to_owned()
            }
            (None, true) if all.iter().all(is_empty) => {
                "it has had no record, and a join waits for both sides".to_owned()
            }
            (_, true) => format!(
                "it is idle, but records have come after a pause, so it has {timeout} to follow"
            ),
            (None, false) => format!("it has had no record, and is idle after {timeout}"),
            (Some(at), false) => format!(
                "its watermark is {}, which is its newest event time minus the lateness of {}",
                iso_ms(at),
                duration_words(options.lateness())
            ),
        }
    }
}

/// Where the rows of one stage went, if not onward.
fn losses(name: &str, stage: &Stage, own: &[&TaskStatus]) -> Vec<String> {
    let total = |count: fn(&TaskStatus) -> u64| {
        own.iter()
            .map(|status| count(status))
            .fold(0, u64::saturating_add)
    };
    let read = total(|s| s.records_in);
    let passed = total(|s| s.records_out);
    let filtered = total(|s| s.filtered);
    let mut lines = Vec::new();
    if let Some(full) = own.iter().find(|status| status.is_full) {
        let partition = full.partition;
        let bytes = full.state_bytes;
        lines.push(format!(
            "The state of partition {partition} of {name} is at its limit, with {bytes} \
             bytes. Raise the limit, or keep less with shorter windows or an expiry."
        ));
    }
    if read == 0 && stage.topic().is_some() {
        lines.push(format!(
            "No record has come from {name} since its tasks started."
        ));
    }
    let kinds = [
        (total(|s| s.late), "late"),
        (total(|s| s.undecodable), "undecodable"),
        (total(|s| s.failed), "failed"),
    ];
    let aside: Vec<_> = kinds
        .iter()
        .filter(|kind| kind.0 > 0)
        .map(|(count, kind)| format!("{count} {kind}"))
        .collect();
    if let Some(last) = own.iter().find_map(|status| status.last_problem.as_ref()) {
        let remedy = if kinds[0].0 > 0 {
            " To wait longer for late records, raise lateness."
        } else {
            ""
        };
        lines.push(format!(
            "Records of {name} were set aside: {}. For example: {last}.{remedy}",
            aside.join(", ")
        ));
    }
    lines.extend(skipped_tombstones(name, own));
    lines.extend(absent_fields(name, own));
    if passed == 0 && read > 0 {
        lines.extend(match stage.operator {
            Operator::Lookup(_) if filtered > 0 => Some(format!(
                "All {} of {name} found no match or were filtered out. A row matches \
                 only table rows that are not newer than it.",
                counted(filtered, "row")
            )),
            _ if filtered > 0 => Some(format!(
                "The conditions have dropped every row of {name}: {filtered} so far."
            )),
            Operator::Join(_) => Some(format!(
                "The join of {name} has had {}, but no two with equal keys and close \
                 times.",
                counted(read, "row")
            )),
            _ => None,
        });
    }
    lines
}

/// Names the records whose times have cost others their rows, or would have.
fn disorder(name: &str, own: &[&TaskStatus]) -> Vec<String> {
    let named = |record: fn(&TaskStatus) -> Option<(i64, i64)>, what: &str| {
        let all = own
            .iter()
            .filter_map(|status| Some((record(status)?, status.partition)));
        let ((offset, ms), partition) = all.max_by_key(|one| one.0.1)?;
        Some(format!(
            "Offset {offset} in partition {partition} of {name} has the time {}, {what}.",
            iso_ms(ms)
        ))
    };
    let overtaken = own
        .iter()
        .map(|status| status.overtaken)
        .fold(0, u64::saturating_add);
    let lines = [
        named(
            |status| status.too_far_ahead,
            "which is beyond ahead_max, so it was set aside",
        ),
        named(
            |status| status.made_late,
            "which has made records after it late",
        ),
        (overtaken > 0).then(|| {
            format!(
                "The table of {name} got {} after later rows were answered, so \
                 those may have an older one. To wait longer, raise lateness and \
                 idle_timeout.",
                counted(overtaken, "version")
            )
        }),
    ];
    lines.into_iter().flatten().collect()
}

fn skipped_tombstones(name: &str, own: &[&TaskStatus]) -> Option<String> {
    let counts = own.iter().map(|it| it.skipped_tombstones);
    let skipped = counts.fold(0, u64::saturating_add);
    (skipped > 0).then(|| {
        format!(
            "The query skipped {} of {name}, so rows of deleted keys still count. A tombstone \
             reaches a sink with the same key, and removes the row of QUALIFY row_number() OVER \
             (PARTITION BY _key ORDER BY _offset DESC) = 1.",
            counted(skipped, "tombstone")
        )
    })
}

fn absent_fields(name: &str, own: &[&TaskStatus]) -> Vec<String> {
    let mut lines = Vec::new();
    let readers: Vec<_> = own
        .iter()
        .filter(|status| status.records_in > status.undecodable)
        .collect();
    for field in readers
        .iter()
        .take(1)
        .flat_map(|status| &status.absent_fields)
    {
        if readers
            .iter()
            .all(|status| status.absent_fields.contains(field))
        {
            lines.push(crate::names::always_null(name, field));
        }
    }
    lines
}

fn over_words(over: &Over) -> String {
    let rows = match over.scope {
        Scope::Time => "each key in order of time",
        Scope::Window => "each window when it closes",
        Scope::Input => "each key at the end",
    };
    format!(
        "compute {} over the rows of {rows}",
        counted(over.calls.len() as u64, "function")
    )
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn iso_ms(millis: i64) -> String {
    time::iso(
        millis
            .saturating_mul(1000)
            .clamp(time::RANGE.start, time::RANGE.end),
    )
}
