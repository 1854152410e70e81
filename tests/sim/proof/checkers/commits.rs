//! Committed offsets.

use streambus_tests::checkers::Rule::{LostCommit, StaleCommit};
use streambus_tests::checkers::commits::check;
use streambus_tests::history::{Commit, CommitEnd, CommitRead, Committer, History, Tenure};

use super::{Case, LOG, ms, run};

fn commit(offset: i64, invoked: u64, end: Option<CommitEnd>) -> Commit {
    Commit {
        group: 1,
        log: LOG,
        offset,
        by: None,
        invoked: ms(invoked),
        end: end.map(|end| (ms(invoked + 5), end)),
    }
}

fn read(history: &mut History, group: u32, offset: i64) {
    history.commit_reads.push(CommitRead {
        group,
        log: LOG,
        offset,
        invoked: ms(90),
        completed: ms(95),
    });
}

/// Commits of clients that are no members, then this reading.
fn after_commits(history: &mut History, group: u32, offset: i64) {
    history.commits.extend([
        commit(1, 10, Some(CommitEnd::Stored)),
        commit(2, 20, Some(CommitEnd::Stored)),
        commit(3, 30, None),
        commit(4, 40, Some(CommitEnd::Fenced)),
        commit(5, 100, None),
    ]);
    read(history, group, offset);
}

#[test]
fn an_acknowledged_offset_stays() {
    // Proves that only the newest acknowledged offset is right, or one that may have been stored
    // after it.
    let cases: &[Case] = &[
        ("the newest", |it| after_commits(it, 1, 2), &[]),
        ("one without an answer", |it| after_commits(it, 1, 3), &[]),
        ("an older one", |it| after_commits(it, 1, 1), &[LostCommit]),
        ("none", |it| after_commits(it, 1, -1), &[LostCommit]),
        ("a refused one", |it| after_commits(it, 1, 4), &[LostCommit]),
        ("a future one", |it| after_commits(it, 1, 5), &[LostCommit]),
        (
            "an unknown one",
            |it| after_commits(it, 1, 6),
            &[LostCommit],
        ),
        ("none of another group", |it| after_commits(it, 2, -1), &[]),
    ];
    run(check, cases);
}

fn tenure(history: &mut History, member: u32, generation: i32, from: u64) {
    history.tenures.push(Tenure {
        group: 1,
        log: LOG,
        by: Committer { member, generation },
        asked: ms(from),
        from: ms(from),
        confirmed: None,
    });
}

/// The first member has the partition in generation 1, the second from 50 ms on in generation 3.
fn replaced(history: &mut History) {
    tenure(history, 1, 1, 10);
    tenure(history, 2, 3, 50);
}

/// A commit of the first member.
fn own(offset: i64, invoked: u64, generation: i32, end: Option<CommitEnd>) -> Commit {
    let by = Some(Committer {
        member: 1,
        generation,
    });
    Commit {
        by,
        ..commit(offset, invoked, end)
    }
}

/// The first member has the partition from 10 ms on, and commits at 60 ms. At 50 ms, the second
/// gets the partition in an older generation. It has asked at `asked`.
fn after_an_older_generation(history: &mut History, asked: u64) {
    tenure(history, 1, 3, 10);
    tenure(history, 2, 1, 50);
    history.tenures[1].asked = ms(asked);
    history.commits.push(own(1, 60, 3, Some(CommitEnd::Stored)));
}

#[test]
fn a_replaced_member_commits_nothing() {
    // Proves that its commits count until another member has the partition, answered or not.
    const STORED: Option<CommitEnd> = Some(CommitEnd::Stored);
    let cases: &[Case] = &[
        (
            "while it has the partition",
            |history| {
                replaced(history);
                history.commits.push(own(1, 30, 1, STORED));
                read(history, 1, 1);
            },
            &[],
        ),
        (
            "after it was replaced",
            |history| {
                replaced(history);
                history.commits.push(own(1, 60, 1, STORED));
            },
            &[StaleCommit],
        ),
        (
            "after an earlier member got a late answer",
            |history| after_an_older_generation(history, 5),
            &[],
        ),
        (
            "after the group went back to an older generation",
            |history| after_an_older_generation(history, 20),
            &[StaleCommit],
        ),
        (
            "after it got the partition back",
            |history| {
                replaced(history);
                tenure(history, 1, 4, 55);
                history.commits.push(own(1, 60, 4, STORED));
            },
            &[],
        ),
        (
            "without an answer, read after the commit of the next member",
            |history| {
                replaced(history);
                history.commits.push(own(1, 30, 1, None));
                history.commits.push(commit(2, 70, STORED));
                read(history, 1, 1);
            },
            &[LostCommit],
        ),
        (
            "without an answer, after it was replaced",
            |history| {
                replaced(history);
                history.commits.push(own(1, 60, 1, None));
                read(history, 1, 1);
            },
            &[LostCommit],
        ),
    ];
    run(check, cases);
}

/// The second member commits offset 2. Then a commit of the first is accepted, and not seen.
fn after_an_ignored_commit(history: &mut History, offset: i64) {
    replaced(history);
    history.commits.push(commit(2, 52, Some(CommitEnd::Stored)));
    history.commits.push(own(1, 60, 1, Some(CommitEnd::Unseen)));
    read(history, 1, offset);
}

#[test]
fn an_ignored_offset_is_never_read() {
    let cases: &[Case] = &[
        ("the owner's", |it| after_an_ignored_commit(it, 2), &[]),
        (
            "its own",
            |it| after_an_ignored_commit(it, 1),
            &[LostCommit],
        ),
    ];
    run(check, cases);
}
