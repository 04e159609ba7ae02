//! Deterministic simulations of an environment: one script per hazard of docs/internals/hazards.md
//! in `scripts`, each run under one seed, and under more by `.ci/run seeds`.
//!
//! All nodes live on one thread, whole: SQL, Raft groups, controllers, replicas and their
//! dataflows. Time, chance, disks and the network are simulated, for openraft, too
//! (`raft::simulate_this_thread`), so a run is a function of its seed: `same_seed_same_run`
//! compares two traces of all messages. Each run is a process of its own (`run_alone`), because
//! tokio draws, too, and says from what only once in a process: see `chance`. What it does not
//! cover: a simulated disk syncs in one step, torn batches are the business of the log's tests; a
//! node that is cut off goes on computing, one that stands still (SIGSTOP) is only tested with real
//! processes.
//!
//! A failure says how to replay it: `SIM_SEED=7 cargo test --test sim -- --ignored h01`.
//! `SIM_TRACE=1` prints every message, `SIM_SEEDS=100` looks at more seeds, and
//! `UPDATE_GOLDENFILES=1` accepts what a script prints.

#![allow(
    clippy::disallowed_methods,
    reason = "tests have deadlines of their own"
)]

#[cfg(target_os = "linux")]
mod chance;
mod client;
mod history;
mod load;
mod nodes;
mod pauses;
mod script;
mod sql;
mod stored;
mod syncs;
mod world;

use script::Runner;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

/// A simulation takes some seconds. Its own limits are in simulated time, which may stand still.
const ENDS_WITHIN: Duration = Duration::from_secs(600);
/// Seeds of a run that names none.
const SEEDS: u64 = 1;
/// A planted bug need not show under each seed.
const PLANTED_SEEDS: u64 = 2;

fn path(name: &str) -> PathBuf {
    let folder = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/sim/scripts"));
    folder.join(name)
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

fn seeds(default: u64) -> RangeInclusive<u64> {
    match variable("SIM_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=variable("SIM_SEEDS").unwrap_or(default),
    }
}

/// What a script prints under a seed, and the hash of what happened. `bug`: one of the planted
/// ones.
fn run(name: &str, seed: u64, bug: Option<&str>) -> Result<(String, String), String> {
    let told = |error: std::io::Error| error.to_string();
    let answer = tempfile::NamedTempFile::new().map_err(told)?;
    let mut process = Command::new(std::env::current_exe().map_err(told)?);
    process.args(["--exact", "run_alone", "--nocapture", "--test-threads=1"]);
    process.env("SIM_RUN", format!("{name} {seed}"));
    if let Some(bug) = bug {
        process.env("CLUSTERD_PLANTED", bug);
    }
    process
        .env("SIM_ANSWER", answer.path())
        .stdout(Stdio::null());
    let ended = process.status().map_err(told)?;
    let text = std::fs::read_to_string(answer.path()).map_err(told)?;
    match text.split_once('\n') {
        Some(("failed", why)) => Err(why.to_owned()),
        Some((trace, output)) if ended.success() => Ok((output.to_owned(), trace.to_owned())),
        _ => Err(format!("the simulation ended with {ended}")),
    }
}

/// Not a test by itself: one simulation, on behalf of the others.
#[test]
fn run_alone() {
    let Ok(order) = std::env::var("SIM_RUN") else {
        return;
    };
    let _watchdog = harness::Watchdog::new(ENDS_WITHIN);
    let words: Vec<&str> = order.split(' ').collect();
    let (name, seed) = (words[0], words[1].parse().expect("a seed"));
    let input = std::fs::read_to_string(path(name)).expect("the script");
    let mut runner = Runner::new(seed);
    let answer = match goldenscript::generate(&mut runner, &input) {
        Ok(output) => format!("{:016x}\n{output}", runner.trace()),
        Err(error) => format!("failed\n{error}"),
    };
    let to = std::env::var_os("SIM_ANSWER").expect("where the answer goes");
    std::fs::write(to, answer).expect("the answer");
}

fn difference(expected: &str, got: &str) -> String {
    let lines = expected.lines().zip(got.lines());
    let first = lines.enumerate().find(|(_, (old, new))| old != new);
    match first {
        Some((line, (old, new))) => format!("line {}: {old:?} is now {new:?}", line + 1),
        None => "one is longer than the other".to_owned(),
    }
}

/// Runs one script; errors say what is different, and how to see it again.
fn check(name: &str, bug: Option<&str>, seeds: RangeInclusive<u64>) -> Result<(), String> {
    let input = std::fs::read_to_string(path(name)).map_err(|error| format!("{name}: {error}"))?;
    for seed in seeds {
        let again = format!("replay: SIM_SEED={seed} cargo test --test sim -- --ignored {name}");
        let (output, _) = run(name, seed, bug).map_err(|error| format!("{error}\n{again}"))?;
        if output == input {
            continue;
        }
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            return std::fs::write(path(name), output).map_err(|error| error.to_string());
        }
        return Err(format!(
            "{}\n{output}\n{again}",
            difference(&input, &output)
        ));
    }
    Ok(())
}

macro_rules! scripts {
    ($($name:ident),* $(,)?) => {
        const SCRIPTS: &[&str] = &[$(stringify!($name)),*];
        mod scripts {
            $(#[test]
            #[ignore = "slow"]
            fn $name() {
                if let Err(error) = super::check(stringify!($name), None, super::seeds(super::SEEDS)) {
                    panic!("{error}");
                }
            })*
        }
    };
}

scripts! {
    a_broken_link_is_gone_round,
    a_disk_fills_at_each_operation,
    a_distant_leader_hands_over,
    a_full_node_is_passed_over,
    a_full_zone_is_passed_over,
    a_handler_does_not_swallow_an_outage,
    a_lagging_view_gets_a_snapshot_with_parts,
    a_leader_that_hears_nobody_gives_way,
    a_leader_with_hanging_syncs_hands_over,
    a_link_between_processes_pauses,
    a_lost_zone_costs_less_than_three_seconds,
    a_node_that_comes_back_catches_up_before_it_reads,
    a_node_without_room_leaves_flushes_to_another,
    a_preferred_node_takes_over_and_stays,
    a_replaced_process_0_returns,
    a_snapshot_travels_beside_everything_else,
    a_stuck_node_leaves_flushes_to_another,
    a_view_outlasts_unreachable_parts,
    a_view_that_is_planned_again_serves_all_the_time,
    chaos,
    chaos_on_slow_links,
    distant_nodes_make_progress,
    h01_a_deposed_leader_answers_no_reader,
    h02_a_reader_who_comes_late_waits_for_the_next_round,
    h04_time_does_not_go_back_with_another_leader,
    h05_an_acknowledged_write_is_read_at_once_elsewhere,
    h07_history_ends_under_a_reader_with_an_error_never_with_other_rows,
    h08_a_view_begins_at_its_creation_however_late_it_is_built,
    h09_replicas_obey_the_newest_leader,
    h11_two_leaders_do_not_both_write_a_table,
    h13_a_repeated_proposal_is_executed_once,
    h157_a_lagging_node_answers_nothing_unconfirmed,
    h159_deferred_locks_order_like_others,
    h15_what_comes_twice_happens_once,
    h163_a_gateway_confirms_the_leader_of_five,
    h164_numbers_drawn_ahead_keep_their_order,
    h16_a_controller_that_does_not_see_the_environment_gives_way,
    h170_a_flood_delays_no_other_cluster,
    h173_a_learner_outlives_its_parent,
    h175_a_fast_source_bypasses_the_log,
    h176_three_nodes_keep_a_fast_source_in_the_log,
    h177_an_index_is_built_beside_a_fast_source,
    h17_a_follower_left_behind_gets_a_snapshot_with_everything,
    h18_nodes_come_and_go_one_at_a_time,
    h20_all_states_are_equal_at_equal_index,
    h21_one_wrong_clock_changes_nothing,
    h21_time_is_right_after_all_nodes_were_off,
    h21_time_that_is_ahead_runs_at_half_speed,
    h22_increments_at_all_nodes_are_all_counted,
    h25_replicas_agree_at_every_time,
    h26_power_loss_of_all_nodes_loses_nothing,
    h28_the_lease_of_a_dead_gateway_ends,
    h30_answers_find_their_requests,
    h32_each_transaction_of_an_entry_has_its_own_fate,
    h33_nothing_is_said_from_an_old_catalog,
    h34_a_peek_waits_for_the_orders_that_it_relies_on,
    h35_a_replica_that_lags_does_not_answer_for_the_others,
    h36_what_a_jump_has_skipped_is_not_served,
    h37_a_new_leader_keeps_what_is_there_and_builds_what_is_new,
    h38_a_late_duplicate_of_an_ended_session_is_refused,
    h40_a_disk_that_is_set_back_has_no_vote,
    h40_no_leader_replaces_what_is_committed,
    h40_set_back_disks_never_answer_differently,
    h44_names_never_change_their_meaning_when_temporary_tables_end,
    h56_a_process_that_halts_completes_no_time,
    h57_a_drop_meets_a_peek_on_another_process,
    h58_all_processes_build_the_same_dataflows,
    h60_copies_survive_a_power_loss_of_all_nodes,
    h60_power_loss_at_each_disk_operation,
    h61_a_load_commits_beside_busy_writers,
    h63_paused_readers_and_mergers_keep_their_parts,
    h64_damaged_blocks_are_never_rows,
    h80_a_deposed_leader_draws_no_number,
    h81_numbers_rise_whichever_node_has_a_range,
    h82_serializable_is_strict_while_a_majority_answers,
    large_writes_cross_narrow_links,
    loads_do_not_wait_for_a_narrow_link,
    minority_fails_fast_and_reads_what_it_has,
    minority_of_two_fails_fast_and_computes_what_it_has,
    more_learners_cost_the_leader_few_bytes,
    nodes_are_lost_while_parts_are_copied,
    processes_share_the_parts_of_a_table,
    processes_start_again_after_a_crash,
    progress_returns_after_a_jump_of_the_delay,
    quick_resizes_do_not_pile_up_replicas,
    reads_stay_in_their_zone,
    six_nodes_hold_half_as_much_as_three,
    sixty_four_flooding_clusters_hold_up_no_drain_and_no_lease,
    sixty_four_nodes_survive_the_loss_of_their_leader,
    slow_disks_everywhere_keep_the_leader,
    statements_of_all_nodes_take_turns,
    states_that_differ_are_noticed_at_rest,
    transactions_wait_for_few_round_trips,
    views_that_are_planned_again_wait_together,
    writes_wait_for_their_flush_at_the_gateway,
}

#[test]
fn every_script_is_run() {
    let mut files: Vec<String> = std::fs::read_dir(path(""))
        .expect("the scripts")
        .map(|entry| {
            entry
                .expect("an entry")
                .file_name()
                .to_string_lossy()
                .into_owned()
        })
        .collect();
    files.sort();
    let mut named: Vec<&str> = SCRIPTS.to_vec();
    named.sort_unstable();
    assert_eq!(files, named);
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn same_seed_same_run() {
    let seed = variable("SIM_SEED").unwrap_or(11);
    let trace = |seed| run("chaos", seed, None).expect("it runs").1;
    let one = trace(seed);
    assert_eq!(one, trace(seed), "two runs of seed {seed} differ");
    assert_ne!(one, trace(seed + 1), "the seed decides nothing");
    let trace = || {
        run("processes_start_again_after_a_crash", seed, None)
            .expect("it runs")
            .1
    };
    assert_eq!(
        trace(),
        trace(),
        "runs of seed {seed} with processes differ"
    );
}

/// Each planted bug makes the script of its row fail, which passes without it: see `scripts`.
#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_are_caught() {
    let bugs = [
        ("h1", "h01"),
        ("h2", "h02"),
        ("h3", "h01"),
        ("h4", "h04"),
        ("h5", "h05"),
        ("h7", "h07"),
        ("h7s", "h07"),
        ("h10", "h09"),
        ("h14", "h05"),
        ("h17", "h17"),
        ("h19", "h26"),
        ("h20", "h20"),
        ("h21", "h21"),
        ("h25", "h25"),
        ("h32", "h32"),
        ("h33", "h33"),
        ("h40", "h40_no_leader"),
        ("h56", "h56"),
        ("h57", "h57"),
        ("h58", "h58"),
        ("h60", "h60_power"),
        ("h63", "h63"),
        ("h64", "h64"),
        ("h80", "h80"),
        ("h81", "h81"),
        ("h82", "h82"),
        ("h83", "h82"),
        ("h157", "h157"),
        ("h158", "h157"),
        ("h159", "h159"),
        ("h160", "h159"),
        ("h161", "h159"),
        ("h163", "h163"),
        ("h164", "h164"),
        ("h170", "h170"),
        ("h173", "h173"),
        ("h175", "h175"),
        ("h176", "h176"),
        ("h177", "h177"),
    ];
    let mut passed = std::collections::BTreeSet::new();
    for (bug, row) in bugs {
        let of_row = |script: &&&str| script.starts_with(row);
        let script = SCRIPTS.iter().find(of_row).expect("a script of this row");
        if passed.insert(script)
            && let Err(error) = check(script, None, 1..=1)
        {
            panic!("without a bug: {error}");
        }
        let caught = check(script, Some(bug), seeds(PLANTED_SEEDS)).expect_err(bug);
        println!("{bug} is noticed: {caught}");
    }
}
