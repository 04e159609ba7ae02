use super::*;

/// A log that takes one proposal after the other. Requests are the numbers of their CLUSTERs.
struct Log {
    queues: FairQueues<u64, u64>,
    now: Instant,
    is_leader: bool,
    in_flight: VecDeque<(Vec<u64>, Flight)>,
}

impl Log {
    fn new(is_leader: bool) -> Log {
        Log {
            queues: FairQueues::default(),
            now: Instant::from_nanos(1),
            is_leader,
            in_flight: VecDeque::new(),
        }
    }

    fn write(&mut self, cluster: u64, bytes: usize) {
        let id = Some(ClusterId(cluster));
        self.queues
            .push_txns(id, cluster, (1, bytes), true, self.now);
        self.propose();
    }

    fn stage(&mut self, cluster: u64) {
        let id = Some(ClusterId(cluster));
        self.queues
            .push_chunk(id, cluster, QUANTUM_BYTES, true, self.now);
        self.propose();
    }

    fn propose(&mut self) {
        let conditions = Conditions {
            now: self.now,
            round_trip: None,
            is_leader: self.is_leader,
        };
        while let NextStep::Propose(proposal, flight) = self.queues.next_step(&conditions) {
            let requests = match proposal {
                Proposal::Batch(requests) => requests,
                Proposal::Chunk(chunk) => vec![chunk],
            };
            self.in_flight.push_back((requests, flight));
        }
    }

    /// Completes the oldest proposal, and returns its requests.
    fn commit(&mut self, apply_nanos_per_byte: impl Fn(u64) -> u64) -> Vec<u64> {
        let (requests, flight) = self.in_flight.pop_front().expect("a proposal is in flight");
        let bytes = flight.size().1 as u64;
        let apply_time = Duration::from_nanos(bytes * apply_nanos_per_byte(requests[0]));
        self.now = self.now + apply_time + Duration::from_nanos(25 * bytes);
        self.queues
            .complete(&flight, FlightEnd::AppliedHere(apply_time), self.now);
        self.propose();
        requests
    }

    fn bytes_in_flight(&self) -> usize {
        self.in_flight
            .iter()
            .map(|(_, flight)| flight.size().1)
            .sum()
    }
}

#[test]
fn a_small_write_waits_for_none_of_64_floods() {
    let mut log = Log::new(true);
    for _ in 0..20 {
        (1..=64).for_each(|cluster| log.stage(cluster));
    }
    for _ in 0..200 {
        log.commit(|_| 4);
        assert!(log.bytes_in_flight() <= 3 * QUANTUM_BYTES);
    }
    log.write(99, 300);
    assert_eq!(log.in_flight.back().unwrap().0, [99]);
    log.write(7, 300);
    assert_eq!(
        log.in_flight.back().unwrap().1.size(),
        (1, 300),
        "nor for its own chunks"
    );
}

#[test]
fn floods_of_chunks_and_of_transactions_get_equal_bytes() {
    let mut log = Log::new(true);
    for _ in 0..400 {
        log.stage(1);
        (0..16).for_each(|_| log.write(2, QUANTUM_BYTES / 8));
    }
    let mut bytes = [0_usize; 3];
    for _ in 0..300 {
        let size = log.in_flight[0].1.size().1;
        bytes[log.commit(|_| 4)[0] as usize] += size;
    }
    assert!(bytes[1].abs_diff(bytes[2]) < bytes[1] / 10, "{bytes:?}");
}

#[test]
fn a_slow_apply_counts_against_its_cluster() {
    let mut log = Log::new(true);
    for _ in 0..40_000 {
        log.write(1, 4096);
        log.write(2, 4096);
    }
    let mut counts = [0_usize; 3];
    for _ in 0..400 {
        // A byte of the second CLUSTER takes ten times as long in all.
        for cluster in log.commit(|cluster| if cluster == 2 { 225 } else { 0 }) {
            counts[cluster as usize] += 1;
        }
    }
    assert!((8..=12).contains(&(counts[1] / counts[2])), "{counts:?}");
}

#[test]
fn a_queue_gets_no_credit_for_its_idle_time() {
    let mut log = Log::new(true);
    log.stage(2);
    (0..200).for_each(|_| log.stage(1));
    (0..100).for_each(|_| drop(log.commit(|_| 4)));
    (0..50).for_each(|_| log.stage(2));
    let served = Vec::from_iter((0..40).flat_map(|_| log.commit(|_| 4)));
    assert!(
        served.iter().filter(|cluster| **cluster == 1).count() >= 19,
        "{served:?}"
    );
}

#[test]
fn only_the_leader_puts_several_clusters_into_one_entry() {
    for (is_leader, entries) in [(true, LIGHT_ENTRIES_MAX + 1), (false, 20)] {
        let mut log = Log::new(is_leader);
        (1..=20).for_each(|cluster| log.write(cluster, 300));
        let sizes = Vec::from_iter((0..entries).map(|_| log.commit(|_| 0).len()));
        assert_eq!(sizes.iter().sum::<usize>(), 20, "{sizes:?}");
        assert!(log.queues.is_idle());
    }
}

#[test]
fn transactions_gather_while_their_entry_is_in_flight() {
    let mut log = Log::new(true);
    (0..=SECOND_TXNS_MIN).for_each(|_| log.write(1, 300));
    (0..10).for_each(|_| log.write(1, 300));
    let sizes = [(); 3].map(|()| log.commit(|_| 0).len());
    assert_eq!(sizes, [1, SECOND_TXNS_MIN, 10]);
}

#[test]
fn a_dropped_cluster_is_forgotten_after_its_last_proposal() {
    let mut log = Log::new(true);
    log.write(1, 300);
    assert_eq!(log.queues.take_totals(|_| false)[0].1.requests, 1);
    log.commit(|_| 0);
    assert_eq!(log.queues.take_totals(|_| false), []);
}
