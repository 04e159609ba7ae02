//! Each planted bug makes the test of its hazard fail, in a process of its own whose servers have
//! the bug.

use std::collections::BTreeSet;

#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_are_caught() {
    let bugs = [
        (
            "h179",
            "statements::routines::a_statement_makes_each_call_once_and_does_not_read_its_rows",
        ),
        (
            "h180",
            "concurrency::routines::a_restart_keeps_no_event_of_a_trigger",
        ),
        (
            "h181",
            "concurrency::routines::a_call_that_has_lost_runs_again_and_takes_effect_once",
        ),
        (
            "h182",
            "concurrency::routines::the_commit_checks_the_reads_of_calls",
        ),
        (
            "h183",
            "statements::routines::a_statement_makes_each_call_once_and_does_not_read_its_rows",
        ),
        (
            "h184",
            "concurrency::routines::a_writer_does_not_commit_without_a_new_trigger",
        ),
        (
            "h185",
            "statements::routines::a_maintained_routine_runs_only_the_queries_that_it_reaches",
        ),
        (
            "h186",
            "statements::routines::each_call_in_a_view_has_the_same_fuel",
        ),
        (
            "h187",
            "access::definers::a_routine_is_planned_again_for_another_role",
        ),
        (
            "h187e",
            "statements::routines::expiry_fires_triggers_as_the_owner_of_the_table",
        ),
        (
            "h190",
            "maintenance::matching::each_execution_tests_its_parameters_and_its_time_zone",
        ),
        (
            "h190z",
            "maintenance::matching::each_execution_tests_its_parameters_and_its_time_zone",
        ),
        (
            "h191",
            "maintenance::matching::privileges_and_policies_are_those_of_the_query",
        ),
        (
            "h192",
            "maintenance::matching::the_tables_answer_for_a_view_with_an_error",
        ),
        (
            "h193",
            "maintenance::matching::a_block_conflicts_only_if_the_answer_of_a_view_has_changed",
        ),
        (
            "h193n",
            "maintenance::matching::a_view_adds_no_conflict_after_own_writes",
        ),
        (
            "h178",
            "ingestion::small_loads::a_small_load_keeps_the_parents_of_its_rows",
        ),
        ("h130", "access::row_security::hidden_rows_raise_no_errors"),
        (
            "h131",
            "access::row_security::every_path_applies_the_policies",
        ),
        (
            "h131m",
            "access::row_security::every_path_applies_the_policies",
        ),
        (
            "h131r",
            "access::row_security::every_path_applies_the_policies",
        ),
        (
            "h132",
            "access::row_security::a_write_conflicts_with_the_deletion_of_its_membership",
        ),
        (
            "h133",
            "access::row_security::other_policies_end_subscriptions_and_transactions",
        ),
        (
            "h70",
            "concurrency::locking_reads::a_failed_statement_is_a_read",
        ),
        (
            "h71",
            "concurrency::queue_reads::a_partial_batch_is_a_queue_read_if_its_block_uses_it_up",
        ),
        (
            "h71i",
            "concurrency::queue_reads::the_last_entry_of_a_ledger_is_no_queue_read",
        ),
        (
            "h155",
            "concurrency::used_columns::only_changes_of_used_columns_conflict",
        ),
        (
            "h156",
            "concurrency::used_names::a_block_does_not_move_to_other_meanings_of_its_names",
        ),
        (
            "h162",
            "concurrency::used_names::a_block_does_not_commit_to_a_table_that_a_swap_has_taken_away",
        ),
        (
            "h72",
            "concurrency::coarse_reads::only_changes_of_the_answer_conflict",
        ),
        (
            "h71v",
            "concurrency::locking_reads::the_inputs_of_views_are_checked_in_full",
        ),
        (
            "h72",
            "concurrency::locking_reads::a_query_with_a_coarse_predicate_is_repeated",
        ),
        (
            "h74",
            "concurrency::locking_reads::a_child_waits_for_the_lock_on_its_parent",
        ),
        (
            "h75",
            "concurrency::locking_reads::key_share_allows_updates_of_other_columns",
        ),
        ("h73", "concurrency::write_locks::a_retry_repeats_no_notice"),
        (
            "h76",
            "concurrency::write_locks::a_deadlock_with_an_advisory_lock_is_found",
        ),
        (
            "h77",
            "concurrency::table_locks::ddl_collects_the_locks_that_other_nodes_have_granted",
        ),
        (
            "h77c",
            "concurrency::table_locks::new_writers_do_not_pass_ddl_that_waits",
        ),
        (
            "h78",
            "concurrency::table_locks::the_last_pass_finds_a_duplicate_that_was_committed_while_it_waited",
        ),
        (
            "h79",
            "concurrency::table_locks::a_lock_without_a_majority_is_no_commit_of_unknown_outcome",
        ),
        (
            "h31r",
            "concurrency::read_checks::only_changes_of_what_was_read_conflict",
        ),
        (
            "h55",
            "concurrency::write_locks::a_writer_waits_and_then_changes_the_newest_version",
        ),
        (
            "h84",
            "ddl::sequences::one_node_rejects_numbers_from_before_a_restart_but_not_a_setval",
        ),
        (
            "h31v",
            "concurrency::transactions::write_skew_through_a_materialized_view_is_refused",
        ),
        (
            "h12b",
            "concurrency::transactions::names_that_a_block_has_used_must_mean_the_same_when_it_commits",
        ),
    ];
    assert_noticed(&bugs);
}

#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_of_reads_are_noticed() {
    assert_noticed(&[
        (
            "h31e",
            "statements::access_paths::a_lookup_that_finds_no_row_conflicts_with_its_insertion",
        ),
        (
            "h90c",
            "statements::access_paths::queries_read_what_they_return",
        ),
        (
            "h90g",
            "statements::access_paths::queries_read_what_they_return",
        ),
        (
            "h90i",
            "statements::access_paths::queries_read_what_they_return",
        ),
        (
            "h90n",
            "statements::access_paths::queries_read_what_they_return",
        ),
        (
            "h90t",
            "statements::access_paths::queries_read_what_they_return",
        ),
        (
            "h90e",
            "statements::access_paths::a_page_evaluates_no_expression_for_rows_that_a_join_drops",
        ),
        (
            "h90h",
            "statements::access_paths::tables_on_disk_and_several_workers_read_as_little",
        ),
        (
            "h90p",
            "statements::access_paths::views_on_other_nodes_send_only_the_rows_that_are_needed",
        ),
        (
            "h91",
            "statements::access_paths::views_on_other_nodes_send_only_the_rows_that_are_needed",
        ),
        (
            "h92",
            "statements::cursors::pages_have_each_row_once_and_in_order",
        ),
        (
            "h92d",
            "statements::cursors::pages_have_each_row_once_and_in_order",
        ),
        (
            "h92m",
            "statements::cursors::snapshots_that_do_not_fit_are_not_kept",
        ),
        (
            "h92r",
            "statements::cursors::the_rows_of_later_pages_are_checked_at_commit",
        ),
        (
            "h92w",
            "statements::cursors::a_cursor_keeps_its_rows_when_its_tables_change_and_its_view_is_replaced",
        ),
        (
            "h93",
            "ddl::indexes::an_index_is_unused_while_its_expression_fails_for_a_row",
        ),
        (
            "h94",
            "ddl::indexes::an_index_has_an_arrangement_while_a_view_joins_by_it",
        ),
    ]);
}

#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_of_checkpoints_are_caught() {
    assert_noticed(&[
        (
            "h110",
            "maintenance::on_disk::replicas::processes_with_different_checkpoints_do_not_resume",
        ),
        (
            "h111",
            "maintenance::on_disk::replicas::a_checkpoint_stays_until_all_processes_have_written_the_next",
        ),
        (
            "h112",
            "maintenance::on_disk::the_checkpoint_of_another_environment_is_not_used",
        ),
        (
            "h116",
            "maintenance::on_disk::replicas::all_processes_resume_when_one_has_failed",
        ),
        (
            "h118",
            "maintenance::on_disk::replicas::a_replica_that_was_off_for_longer_than_its_history_is_rebuilt",
        ),
        (
            "h119",
            "maintenance::on_disk::replicas::a_replica_that_was_off_for_longer_than_its_history_is_rebuilt",
        ),
    ]);
}

#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_of_live_results_are_caught() {
    let ranges = "maintenance::shared_subscriptions::only_a_change_within_the_ranges_of_a_subscriber_makes_it_run";
    assert_noticed(&[
        ("h120", ranges),
        ("h120n", ranges),
        ("h121d", ranges),
        ("h122", ranges),
        (
            "h121",
            "maintenance::shared_subscriptions::a_late_subscriber_gets_each_timestamp_of_the_retained_changes",
        ),
        (
            "h123",
            "clients::live::all_results_of_a_socket_are_of_one_timestamp",
        ),
        (
            "h124",
            "clients::live::a_client_sees_its_writes_through_other_nodes_and_resumes_on_them",
        ),
        (
            "h125",
            "clients::live::subscribers_share_runs_only_if_their_parameters_are_equal",
        ),
        (
            "h125",
            "access::jwt::a_socket_renews_its_token_and_ends_with_it",
        ),
        (
            "h126",
            "maintenance::shared_subscriptions::queued_changes_do_not_leave_after_a_revoke",
        ),
        (
            "h127",
            "access::jwt::keys_of_an_issuer_are_discovered_rotated_and_outlast_an_outage",
        ),
        (
            "h127s",
            "access::jwt::a_session_cannot_change_its_identity_or_reach_the_others",
        ),
    ]);
}

/// Each pair is a bug and the test that must fail with it.
fn assert_noticed(bugs: &[(&str, &str)]) {
    let passes = |test: &str, bug: Option<&str>| {
        let mut process = std::process::Command::new(std::env::current_exe().expect("this test"));
        process.args(["--include-ignored", "--exact", test]);
        process.envs(bug.map(|bug| ("CLUSTERD_PLANTED", bug)));
        let ended = process.output().expect("the test");
        let printed = String::from_utf8_lossy(&ended.stdout).into_owned();
        assert!(printed.contains("running 1 test"), "{printed}");
        ended.status.success()
    };
    let unnoticed = Vec::from_iter(bugs.iter().filter(|(bug, test)| passes(test, Some(bug))));
    assert!(
        unnoticed.is_empty(),
        "nothing notices these bugs: {unnoticed:?}"
    );
    for test in BTreeSet::from_iter(bugs.iter().map(|(_, test)| test)) {
        assert!(passes(test, None), "{test} without a bug");
    }
}
