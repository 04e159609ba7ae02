//! All bugs. The code of each begins with the number of its hazard.

macro_rules! bugs {
    ($($(#[$doc:meta])* $name:ident = $code:literal,)*) => {
        /// A safety mechanism that can be left out.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Bug {
            $($(#[$doc])* $name,)*
        }

        impl Bug {
            /// The bug that scripts, `CLUSTERD_PLANTED` and `jepsen --planted` name by this code.
            pub fn from_code(code: &str) -> Option<Bug> {
                match code {
                    $($code => Some(Bug::$name),)*
                    _ => None,
                }
            }
        }
    };
}

bugs! {
    /// A leader answers reads without asking a quorum whether it still leads.
    ReadWithoutQuorum = "h1",
    /// A voter that requests a read point confirms the leader whatever term it has voted in.
    VoterConfirmsAnyTerm = "h1w",
    /// Statements that arrive during a round of read points get the answer of that round.
    ReadJoinsRunningRound = "h2",
    /// A leader that was recently confirmed by a quorum answers reads without asking again.
    ReadOnRecentQuorum = "h3",
    /// A gateway reuses a read point for 50 ms instead of requesting a new one.
    ReusedReadPoint = "h4",
    /// A transaction is acknowledged before it is applied.
    AckBeforeApply = "h5",
    /// A replica answers even if its data is not complete at the read time.
    PeekBeforeUpper = "h6",
    /// A dataflow becomes idle when its last write has been fed, before it has been processed.
    IdleBeforeProcessed = "h6i",
    /// Grants do not trail behind the last timestamp.
    GrantWithoutTrail = "h7",
    /// A dataflow that is behind skips times that can still be read.
    SkipsReadableTimes = "h7f",
    /// A replica does not check since before it answers.
    PeekIgnoresSince = "h7s",
    /// A new dataflow does not take holds on its inputs.
    DataflowWithoutHolds = "h8",
    /// A replica accepts commands from an older leader.
    ObeysOlderLeader = "h9",
    /// A CLUSTER's leader answers gateways that know a newer catalog than it does.
    LeaderBehindCatalog = "h10",
    /// A write is not checked against the definitions that it was planned with.
    WriteIgnoresDefinitions = "h12",
    /// A block with DDL commits at a newer catalog without checking what its names mean now.
    DdlIgnoresNewerCatalog = "h12b",
    /// A repeated token is executed again.
    TokenRunsTwice = "h13",
    /// An unknown outcome is reported as a conflict.
    UnknownOutcomeAsConflict = "h14",
    /// Compaction is allowed when its grant is proposed, not when it is committed.
    CompactionBeforeCommit = "h16",
    /// A snapshot does not contain the outcomes of sessions.
    SnapshotLacksOutcomes = "h17",
    /// A node with the founders' token is admitted whatever its key, even with an emptied disk.
    AdmitsEmptiedFounder = "h18",
    /// A write is acknowledged before it is synced.
    AckBeforeSync = "h19",
    /// A start relies on the data that it reads, even if it was never synced to disk.
    StartTrustsUnsyncedData = "h19r",
    /// The transactions of an entry are executed in the order of a hash map.
    UnorderedEntry = "h20",
    /// A clock that is far ahead of the others is trusted.
    TrustsFastClock = "h21",
    /// The reads of a transaction are not checked.
    ReadsUnchecked = "h22",
    /// A restarted subscription repeats updates that were already delivered.
    SubscriptionRepeatsUpdates = "h23",
    /// Each worker has its own order for rows that are equal in a plan's order.
    TiesDifferByWorker = "h25",
    /// Replicas are not told that a peek was canceled.
    CancelMissesReplicas = "h28",
    /// The ids of calls to a node have only two bits.
    ShortCallIds = "h30",
    /// A scan is checked for changes to the rows that it read, but not for new rows.
    ScanMissesNewRows = "h31",
    /// A lookup in an index that finds no row is not checked at commit.
    EmptyLookupUnchecked = "h31e",
    /// A range check misses a phantom.
    RangeMissesPhantom = "h31r",
    /// The tables read through a view are not checked.
    ViewReadsUnchecked = "h31v",
    /// All transactions of an entry get the outcome of the first one.
    EntrySharesFirstOutcome = "h32",
    /// Statements are planned with this node's catalog, even if there is a newer one.
    PlansWithStaleCatalog = "h33",
    /// A peek does not wait until the command that it follows has been processed.
    PeekOvertakesCommand = "h34",
    /// The first answer of any replica is used, even if it is a refusal.
    FirstRefusalWins = "h35",
    /// History that was skipped by a jump is treated as known.
    SkippedHistoryCountsAsKnown = "h36",
    /// A dataflow is kept even if its plan has changed.
    KeepsOutdatedDataflow = "h37",
    /// A session is forgotten as soon as it ends.
    ForgetsEndedSession = "h38",
    /// A damaged last batch is removed even if it was written completely.
    CutsCompleteBatch = "h39",
    /// A leader may replace entries that are known to be committed.
    ReplacesCommittedEntries = "h40",
    /// A waiter keeps its old snapshot.
    WaiterKeepsSnapshot = "h55",
    /// A process that has to halt closes its inputs instead.
    HaltClosesInputs = "h56",
    /// A process closes the inputs of a dropped dataflow without waiting for the others.
    DropClosesInputsEarly = "h57",
    /// A process that cannot read an input skips the build.
    SkipsBuildWithoutInput = "h58",
    /// A process does not tell the others how far it needs their inputs.
    InputNeedsUntold = "h59",
    /// The name of a new part is not synced.
    PartNameUnsynced = "h60",
    /// A proof counts although the updates after it have been flushed.
    ProofOutlivesFlush = "h61",
    /// A merge of parts loses a row, and apply does not compare its sums.
    MergeLosesRow = "h62",
    /// A part is deleted although a node still reads it.
    PartDeletedInUse = "h63",
    /// The checksums of blocks are not compared.
    BlockChecksumsIgnored = "h64",
    /// The reads of a statement that fails are not checked.
    FailedReadsUnchecked = "h70",
    /// A locking query that does not fill its LIMIT counts as a queue read.
    UnfilledLimitAsQueueRead = "h71",
    /// A locking query stays a queue read although its block inserts into the table.
    InsertKeepsQueueRead = "h71i",
    /// The input of a view counts as the locked input of a queue read.
    ViewInputAsQueueRead = "h71v",
    /// A repeated query compares only the number of rows.
    RepeatComparesOnlyCount = "h72",
    /// The notices of a discarded attempt reach the client.
    DiscardedNoticesSent = "h73",
    /// A locking clause locks only one key of a row.
    LocksOnlyOneKey = "h74",
    /// A holder that needs a stronger mode waits behind the other waiters.
    LockUpgradeQueues = "h75",
    /// The lock manager does not know the locks in the log.
    ManagerIgnoresLoggedLocks = "h76",
    /// The lock manager does not recall the table locks that gateways have granted.
    TableLocksNotRecalled = "h77",
    /// Commits pass the sessions that wait for a lock.
    CommitPassesWaiters = "h77c",
    /// CREATE UNIQUE INDEX CONCURRENTLY skips its last pass.
    UniqueIndexSkipsLastPass = "h78",
    /// A lock whose entry has an unknown outcome is reported as a commit.
    UnknownLockAsCommit = "h79",
    /// The lock manager loses locks at random; transactions must stay serializable.
    LosesLocks = "lose_locks",
    /// A leader draws numbers of a sequence without asking a quorum whether it still leads.
    DrawWithoutQuorum = "h80",
    /// A leader draws from its range of numbers although another node has reserved a later one.
    DrawFromOutdatedRange = "h81",
    /// SERIALIZABLE reads the local state whenever a read point fails, even if a majority answers.
    StaleReadDespiteMajority = "h82",
    /// SERIALIZABLE keeps reading the local state after an outage has ended.
    StaleReadAfterOutage = "h83",
    /// A single node takes a RESTART for a setval.
    RestartAsSetval = "h84",
    /// The spans of char(n) ignore the padding of stored values.
    SpansIgnorePadding = "h90c",
    /// A page computes its order for rows that the query drops.
    PageOrdersDroppedRows = "h90e",
    /// A GIN index finds no row that contains an empty object.
    GinMissesEmptyObject = "h90g",
    /// A reader finds the owner of a key by another hash than the workers do.
    ReaderHashDiffers = "h90h",
    /// A partial index is used whatever the parameters are.
    PartialIndexIgnoresParameters = "h90i",
    /// The key of an arrangement keeps only one of 1.0 and 1.00.
    KeyDropsNumericScale = "h90k",
    /// A comparison of several columns loses the spans of NULL.
    RowComparisonLosesNulls = "h90n",
    /// A peek does not wait for all processes of a replica.
    PeekSkipsProcesses = "h90p",
    /// LIMIT stops in the middle of the rows with one key.
    LimitSplitsKey = "h90t",
    /// A view of which a query reads no row is not asked for its error.
    UnreadViewHidesError = "h91",
    /// A page of a cursor repeats the rows of the page before.
    PageRepeatsRows = "h92",
    /// A page of a cursor drops all copies of a row that was sent once.
    PageDropsCopies = "h92d",
    /// The snapshots of an idle cursor count towards no limit.
    IdleCursorUncounted = "h92m",
    /// Only the first page of a cursor is checked at commit.
    OnlyFirstPageChecked = "h92r",
    /// Later pages of a cursor see later writes.
    PageSeesLaterWrites = "h92w",
    /// An index is read although its expression fails for a row.
    ReadsFailedIndex = "h93",
    /// An index loses its arrangement although a view imports it.
    ImportedIndexLosesArrangement = "h94",
    /// A block of a view that cannot be read counts as no rows.
    UnreadableBlockAsEmpty = "h100",
    /// An operator does not wait for the rows that are being fetched.
    OperatorSkipsFetch = "h101",
    /// A batch loses its history when it moves to disk.
    SpillLosesHistory = "h102",
    /// A group emits its output again when it is loaded.
    LoadedGroupEmitsAgain = "h103",
    /// A resumed join matches its restored batches.
    ResumedJoinMatchesAgain = "h104",
    /// A resumed dataflow emits its constants again.
    ResumeRepeatsConstants = "h105",
    /// The changes of an import pass the barrier of a checkpoint.
    ImportPassesBarrier = "h106",
    /// A temporal filter sends rows early beyond the barrier of a checkpoint.
    TemporalFilterPassesBarrier = "h107",
    /// A resumed dataflow reads the changes at the time of its checkpoint again.
    ResumeRepeatsChanges = "h108",
    /// A group that is loaded in part counts as complete.
    PartialGroupAsComplete = "h109",
    /// Each process of a replica resumes from its own newest checkpoint.
    ProcessesResumeApart = "h110",
    /// A checkpoint is released before all processes have written the next one.
    CheckpointReleasedEarly = "h111",
    /// The checkpoint of another origin is used.
    CheckpointOfOtherOrigin = "h112",
    /// A process sets the barrier of a checkpoint at its own last commit.
    BarrierAtOwnCommit = "h113",
    /// The directory of views is not synced after a manifest is written.
    ViewDirectoryUnsynced = "h114",
    /// Files of views are deleted although a manifest names them.
    DeletesNamedViewFiles = "h115",
    /// A leader forgets the holds of checkpoints.
    ForgetsCheckpointHolds = "h116",
    /// The checkpoint of another plan is used.
    CheckpointOfOtherPlan = "h117",
    /// A dataflow resumes although its history has a gap.
    ResumesAcrossGap = "h118",
    /// The hold of a dead replica's checkpoint never ends.
    DeadCheckpointHoldStays = "h119",
    /// A subscriber does not watch a span in which it has found no row.
    EmptySpanUnwatched = "h120",
    /// Equal numerics with different scales are routed apart.
    NumericScalesRoutedApart = "h120n",
    /// New key ranges are not checked against the retained changes.
    NewRangesUnchecked = "h121",
    /// A delta is computed although two inputs have changed.
    DeltaOverTwoInputs = "h121d",
    /// The changes of a subscriber are not consolidated.
    ChangesUnconsolidated = "h122",
    /// The progress of a socket passes a pending refresh.
    ProgressPassesRefresh = "h123",
    /// `sync` uses the node's applied time instead of a read point.
    SyncWithoutReadPoint = "h124",
    /// Parameters and claims are missing from the key under which runs are shared.
    SharedRunIgnoresParameters = "h125",
    /// Queued changes are sent without a check of the role's rights.
    QueuedChangesSkipRights = "h126",
    /// A token's header chooses the algorithm, so a public key serves as an HMAC secret.
    TokenChoosesAlgorithm = "h127",
    /// A session can change the claims of its token.
    SessionChangesClaims = "h127s",
    /// A predicate that can fail crosses a barrier.
    FalliblePredicateCrossesBarrier = "h130",
    /// An inlined view loses the policies of its inputs.
    InlinedViewLosesPolicies = "h131",
    /// MERGE changes rows that the policies for UPDATE and DELETE exclude.
    MergeIgnoresPolicies = "h131m",
    /// A write that reads its table ignores the policies for SELECT.
    WriteIgnoresSelectPolicies = "h131r",
    /// The reads of a WITH CHECK condition are not checked at commit.
    PolicyReadsUnchecked = "h132",
    /// A cursor or a subscription outlives a change of its policies.
    CursorOutlivesPolicy = "h133",
    /// A sink to PostgreSQL commits its progress in a separate transaction.
    SinkCommitsProgressApart = "h140",
    /// A deposed runner of a sink still writes to PostgreSQL.
    DeposedSinkWrites = "h141",
    /// A table that awaits another copy counts as complete.
    UncopiedTableAsComplete = "h150",
    /// A source keeps the values of a column that was rewritten upstream.
    KeepsRewrittenValues = "h151",
    /// A source keeps the rows of a partition that is gone upstream.
    KeepsDroppedPartition = "h152",
    /// A read of some columns depends only on the existence of its rows, so an update is lost.
    UsedColumnsUnchecked = "h155",
    /// A block moves to a catalog in which its names mean other objects.
    MoveIgnoresNames = "h156",
    /// An empty result or an error is answered from an unconfirmed snapshot.
    UnconfirmedAnswerSent = "h157",
    /// The catalog of an unconfirmed snapshot is not checked.
    UnconfirmedCatalogUnchecked = "h158",
    /// A validation takes the deferred locks without checking the reads.
    ValidationIgnoresReads = "h159",
    /// A session waits for a lock before it has the ones that it has deferred.
    WaitsBeforeDeferredLocks = "h160",
    /// A speculation goes on past a statement with a lasting effect.
    LastingEffectRepeated = "h161",
    /// A transaction commits although a swap has given its tables other names.
    CommitIgnoresSwap = "h162",
    /// A gateway takes a leader's claim for confirmed without a quorum of its own.
    ClaimNeedsNoQuorum = "h163",
    /// A session keeps the numbers that it has drawn ahead across a lock, and for its next request.
    SpareNumbersKept = "h164",
    /// ENV's leader takes numbers back a second time, after it has given them out again.
    NumbersTakenBackTwice = "h165",
    /// The chunks of large transactions do not wait in the queue of their CLUSTER.
    ChunksBypassQueues = "h170",
    /// A parent fills in entries by their indexes, without comparing terms.
    ParentIgnoresTerms = "h171",
    /// A voter accepts appends from a parent.
    VoterAcceptsParent = "h172",
    /// The leader goes on using a parent that has failed.
    NoDirectDelivery = "h173",
    /// A parent delivers entries to a node that is no member.
    ParentServesRemovedNode = "h174",
    /// A source commits its position before its streaming load.
    PositionApartFromLoad = "h175",
    /// The copy of a part on a pool node counts as durable.
    PoolCopyCounted = "h175p",
    /// Three nodes use streaming loads, whose parts have only two copies.
    StreamingLoadWithTwoCopies = "h176",
    /// A source goes on with loads while its table lacks a tree.
    NoFallbackToLog = "h177",
    /// A load leaves no notes of the keys that its rows refer to.
    LoadLeavesNoKeyNotes = "h178",
    /// The calls of a stage are made twice.
    StageRepeats = "h179",
    /// A rollback to a savepoint keeps the events of deferred triggers.
    RollbackKeepsEvents = "h180",
    /// `WHEN OTHERS` catches the server's conflicts.
    HandlersCatchConflicts = "h181",
    /// The reads of a routine are forgotten when it returns to its caller.
    CallForgetsReads = "h182",
    /// A statement reads the rows that its routines have written.
    StatementSeesItsCalls = "h183",
    /// A change of triggers leaves the version of their table as it is.
    TriggersKeepVersion = "h184",
    /// The queries of a maintained routine run even if it does not reach them.
    RoutineQueriesUnguarded = "h185",
    /// A call of a maintained routine has only the fuel that earlier calls have left.
    FuelSharedByCalls = "h186",
    /// The plans of a routine are reused for another role.
    RoutinePlansSharedByRoles = "h187",
    /// Expiry fires triggers as a superuser.
    ExpiryFiresAsSuperuser = "h187e",
    /// A view answers a query that lacks one of its conditions.
    MatchIgnoresCondition = "h188",
    /// The same for its HAVING clause.
    MatchIgnoresHaving = "h188h",
    /// A query without GROUP BY gets no row if the view has no group for it.
    MatchLosesEmptyCount = "h189",
    /// The distinct counts of a view's groups are added up.
    DistinctCountRollsUp = "h189d",
    /// A matched view answers for any value of a parameter.
    ViewGuardIgnored = "h190",
    /// The same for any time zone.
    ViewZoneIgnored = "h190z",
    /// A matched view shows the rows that a policy hides.
    MatchDropsBarrier = "h191",
    /// The error of a matched view reaches the client.
    MatchedViewFailsQuery = "h192",
    /// A commit does not check the reads of a query that a view has answered.
    MatchedReadsUnchecked = "h193",
    /// Reads that were narrowed at an old snapshot are checked only from the latest state on.
    NarrowedReadsMove = "h193n",
    /// The change of a join pairs the changes of both inputs twice.
    DeltaJoinsNewRows = "h194",
    /// An adjusted group stays when the transaction has deleted all its rows.
    EmptyGroupStays = "h194e",
    /// An adjusted sum keeps the scale of a deleted value.
    AdjustedSumKeepsScale = "h194s",
}
