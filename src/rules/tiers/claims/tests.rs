use super::*;

const TAKEOVER: Duration = Duration::from_mins(1);
const TICK: Duration = Duration::from_millis(250);
const ORIGINAL: usize = 0;
const CLONE: usize = 1;

#[derive(Default)]
struct Metadata {
    registered: BTreeMap<StartId, bool>,
    is_read_only: bool,
}

struct Process {
    cluster: usize,
    watch: ClaimWatch,
    due: Duration,
}

/// Two clusters with one store.
#[derive(Default)]
struct Model {
    store: Vec<Claim>,
    clusters: [Metadata; 2],
    running: Vec<Process>,
    starts: u64,
    now: Duration,
}

impl Model {
    fn with_original() -> Model {
        let mut model = Model::default();
        (0..3).for_each(|node| model.start(ORIGINAL, node, 1));
        model.run(1);
        assert_eq!(model.rights(ORIGINAL), (true, true));
        model
    }

    /// Starts or restarts a node. Each `boot` gives it another lock.
    fn start(&mut self, cluster: usize, node: u16, boot: u128) {
        self.running
            .retain(|it| it.cluster != cluster || it.watch.own.start.node != node);
        self.starts += 1;
        let incarnation = self.starts;
        let start = StartId { node, incarnation };
        let registered = &mut self.clusters[cluster].registered;
        registered.retain(|other, _| other.node != node);
        registered.insert(start, true);
        let lock = boot * 100 + cluster as u128 * 10 + u128::from(node);
        self.running.push(Process {
            cluster,
            watch: ClaimWatch::new(start, lock, TAKEOVER),
            due: self.now,
        });
    }

    /// The nodes that do not start in the copy are out of service there.
    fn start_clone(&mut self, nodes: u16) {
        let copied = self.clusters[ORIGINAL].registered.keys();
        self.clusters[CLONE].registered = copied.map(|start| (*start, false)).collect();
        (0..nodes).for_each(|node| self.start(CLONE, node, 1));
    }

    fn pause(&mut self, cluster: usize) -> Vec<Process> {
        let paused = self.running.extract_if(.., |it| it.cluster == cluster);
        paused.collect()
    }

    fn listed(&self, cluster: usize) -> ListedClaims {
        ListedClaims {
            claims: self.store.clone(),
            registered: self.clusters[cluster].registered.clone(),
        }
    }

    /// Whether any node of a cluster may upload, and whether any may delete.
    fn rights(&self, cluster: usize) -> (bool, bool) {
        let listed = self.listed(cluster);
        let own = self.running.iter().filter(|it| it.cluster == cluster);
        let starts: Vec<_> = own.map(|it| it.watch.own.start).collect();
        (
            starts.iter().any(|start| listed.may_upload(*start)),
            starts.iter().any(|start| listed.may_delete(*start)),
        )
    }

    fn round(&mut self, at: usize) {
        let own = self.running[at].watch.own();
        if !self.store.contains(&own) {
            self.store.push(own);
        }
        let listed = self.listed(self.running[at].cluster);
        let process = &mut self.running[at];
        let metadata = &mut self.clusters[process.cluster];
        let step = process
            .watch
            .observe(&listed, metadata.is_read_only, self.now);
        metadata.is_read_only |= step.gives_way;
        process.due = self.now + step.pause;
        self.store.retain(|claim| !step.ended.contains(claim));
    }

    fn run(&mut self, seconds: u64) {
        self.run_checking(seconds, |_| {});
    }

    fn run_checking(&mut self, seconds: u64, check: impl Fn(&Model)) {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            for at in 0..self.running.len() {
                if self.running[at].due <= self.now {
                    self.round(at);
                    check(self);
                }
            }
            self.now += TICK;
        }
    }

    fn rivals(&self, cluster: usize) -> usize {
        let own = self.running.iter().filter(|it| it.cluster == cluster);
        own.map(|it| it.watch.rivals().count()).max().unwrap()
    }
}

fn clone_changes_nothing(model: &Model) {
    assert_eq!(model.rights(CLONE), (false, false), "at {:?}", model.now);
}

#[test]
fn a_clone_gives_way_for_good_and_the_original_goes_on() {
    for nodes in [2, 3] {
        let mut model = Model::with_original();
        model.start_clone(nodes);
        model.run_checking(100, |model| {
            clone_changes_nothing(model);
            assert_eq!(model.rights(ORIGINAL), (true, false));
        });
        assert_eq!(model.rivals(ORIGINAL), usize::from(nodes));
        assert_eq!(model.rivals(CLONE), usize::from(nodes));
        model.pause(ORIGINAL);
        model.run_checking(300, clone_changes_nothing);
        (0..3).for_each(|node| model.start(ORIGINAL, node, 2));
        model.run_checking(100, clone_changes_nothing);
        assert_eq!(model.rights(ORIGINAL), (true, false));
        model.pause(CLONE);
        model.run(70);
        assert_eq!(model.rights(ORIGINAL), (true, true));
        assert_eq!((model.rivals(ORIGINAL), model.store.len()), (0, 3));
    }
}

#[test]
fn a_restore_uploads_soon_and_deletes_after_the_takeover() {
    let mut model = Model::with_original();
    model.pause(ORIGINAL);
    model.start_clone(3);
    model.run_checking(19, clone_changes_nothing);
    model.run(40);
    assert_eq!(model.rights(CLONE), (true, false));
    model.run(5);
    assert_eq!(model.rights(CLONE), (true, true));
    assert_eq!(model.store.len(), 3);
}

#[test]
fn a_restart_with_a_proof_waits_for_no_silence() {
    let mut model = Model::with_original();
    (0..3).for_each(|node| model.start(ORIGINAL, node, 1));
    model.run(2);
    assert_eq!(model.rights(ORIGINAL), (true, true), "the same locks");
    for node in 0..3 {
        model.start(ORIGINAL, node, 2);
        model.run(8);
        let listed = model.listed(ORIGINAL);
        let mut starts = listed.registered.keys();
        assert!(starts.all(|it| listed.may_delete(*it)), "others know it");
    }
}

#[test]
fn an_unknown_lock_proves_nothing() {
    let mut model = Model::default();
    for _ in 0..2 {
        model.start(ORIGINAL, 0, 0);
        model.run(5);
    }
    assert_eq!(model.rights(ORIGINAL), (false, false));
}

#[test]
fn an_outage_of_the_store_is_no_silence() {
    let mut model = Model::with_original();
    model.start_clone(3);
    model.run(1);
    let original = model.pause(ORIGINAL);
    model.now += Duration::from_hours(1);
    model.run_checking(10, clone_changes_nothing);
    model.running.extend(original);
    model.run_checking(100, clone_changes_nothing);
}

#[test]
fn a_write_that_lands_late_is_no_answer() {
    let mut model = Model::with_original();
    model.pause(ORIGINAL);
    model.start_clone(3);
    model.run(5);
    let beat = model.store[0].beat + 1;
    model.store.push(Claim {
        beat,
        ..model.store[0]
    });
    model.run(70);
    assert_eq!(model.rights(CLONE), (true, true));
}

#[test]
fn an_original_that_returns_after_a_takeover_stops_all_deletions() {
    let mut model = Model::with_original();
    let original = model.pause(ORIGINAL);
    model.start_clone(3);
    model.run(70);
    model.running.extend(original);
    model.run(1);
    model.run_checking(100, |model| {
        assert!(!model.rights(ORIGINAL).1 && !model.rights(CLONE).1);
    });
    assert!(!(model.rights(ORIGINAL).0 && model.rights(CLONE).0));
    assert!(model.rivals(ORIGINAL) > 0 && model.rivals(CLONE) > 0);
}
