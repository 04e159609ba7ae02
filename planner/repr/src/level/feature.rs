//! The changes that wait for a feature level, by name.

use super::Level;

/// Lists each feature once, under the level that introduces it.
macro_rules! features {
    ($($level:literal => { $($(#[$doc:meta])* $name:ident,)* })*) => {
        /// Something that nodes store, send or compute only from a certain [`Level`] on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($($(#[$doc])* $name,)*)*
        }

        impl Feature {
            /// The level that introduces the feature.
            #[inline]
            pub const fn level(self) -> Level {
                match self {
                    $($(Feature::$name)|* => Level($level),)*
                }
            }
        }
    };
}

features! {
    1 => {
        /// Roles have passwords and privileges, and objects have owners other than the first
        /// superuser.
        AccessControl,
        /// ALTER SCHEMA, ALTER DATABASE, and the forms of ALTER TABLE that rewrite rows or drop columns.
        AlterStatements,
        /// Arrays are cast element by element, instead of through their text.
        ArrayElementCasts,
        /// The catalog records the events of `mz_audit_events`.
        AuditEvents,
        /// COMMENT.
        Comments,
        /// Secrets, connections, and the sources and sinks that use them.
        Connectors,
        /// A transaction on a full disk stages its deletions by the positions of the rows.
        DeletionsByPosition,
        /// A voter of ENV asks the others whether its disk was set back.
        DiskChecks,
        /// Nodes compare the hashes of their states at any index of the log.
        FrequentStateHashes,
        /// The higher limits for commands and staged writes, and snapshots that split rows into
        /// frames.
        LargeCommands,
        /// Numerics of more than 38 digits, and their aggregates.
        LargeNumerics,
        /// Advisory locks, LISTEN and NOTIFY.
        LocksAndNotifications,
        /// The table functions that release 0.1.0 lacks, and the numbering of their rows.
        MoreTableFunctions,
        /// `random()` in a default has a value for each row.
        RandomDefaults,
        /// ENV's leader orders the conflicting statements of all nodes.
        RemoteTurns,
        /// Stored plans are replaced while their objects serve.
        Replans,
        /// The environment's keys are stored sealed. One is its certificate authority for clients.
        SealedKeys,
        /// Sequences and identity columns.
        Sequences,
        /// The leader of a source's CLUSTER chooses the node that runs the source.
        SourcesOnClusters,
        /// CHECK and FOREIGN KEY constraints, generated columns and UNIQUE indexes.
        TableRules,
        /// Temporary tables, views and sequences.
        TemporaryObjects,
        /// CREATE TYPE and CREATE DOMAIN.
        UserTypes,
        /// Plans contain window functions.
        WindowFunctions,
    }
    2 => {
        /// ASOF JOIN.
        AsofJoins,
        /// The types `bit`, `varbit`, `timetz` and `citext`.
        BitTimetzCitext,
        /// The options SIZE and REPLICATION FACTOR 0 of a CLUSTER.
        ClusterSizing,
        /// The position of a Kafka source says when each table was last up to date.
        CompactedTopicLag,
        /// A commit checks reads by their conditions and index ranges, instead of by whole tables.
        ConditionReadChecks,
        /// Kafka formats decode Debezium's logical types.
        DebeziumTypes,
        /// Sums and deviations of floats are rounded only once.
        ExactFloatAggregates,
        /// Protobuf schemas may import Google's common types.
        GoogleProtobufTypes,
        /// IGNORE NULLS and RESPECT NULLS of window functions.
        IgnoreNulls,
        /// ENV's leader has a lock manager, in which writers wait for each other.
        LockManager,
        /// WITH RECURSIVE in dataflows, and WITH MUTUALLY RECURSIVE.
        MaintainedRecursion,
        /// The rewrites that make dataflows cheaper, and the operators that they use.
        MaintainedRewrites,
        /// The aggregates `min_by` and `max_by`.
        MinMaxBy,
        /// Foreign keys between types whose equal values are stored differently.
        MixedTypeForeignKeys,
        /// MySQL sources accept tables with cascading foreign keys.
        MysqlCascades,
        /// `now()` in the conditions and select lists of maintained views, and intervals added to
        /// `mz_now()`.
        NowInViews,
        /// Percentiles and modes are aggregates of their own in plans.
        OrderStatistics,
        /// A partial UNIQUE index may have NULLS NOT DISTINCT.
        PartialNullsNotDistinct,
        /// Tables keep their rows on disk, in parts.
        Parts,
        /// A table of a PostgreSQL source stores the revisions of its upstream columns.
        PostgresColumnRevisions,
        /// Predefined roles can own objects and belong to other roles.
        PredefinedRoleOwners,
        /// QUALIFY.
        Qualify,
        /// Dataflows have an operator for joins by ranges.
        RangeJoins,
        /// Nodes ask each other for their sessions, statements, events and the figures of
        /// operators.
        RemoteMonitoring,
        /// A replica may consist of several processes.
        ReplicaProcesses,
        /// An expression evaluates an operand once and uses it several times.
        SharedOperands,
        /// CREATE FUNCTION.
        SqlFunctions,
        /// The dataflow of a view checks its UNIQUE indexes.
        UniqueViewIndexes,
        /// CREATE OR REPLACE MATERIALIZED VIEW.
        ViewReplacement,
    }
    3 => {
        /// The functions `row_security_active`, `mz_is_superuser` and `mz_aclexplode`.
        AccessFunctions,
        /// ASOF JOIN by a comparison of rows.
        AsofJoinsByRows,
        /// Replicas write checkpoints of their views, and report how the views are stored.
        Checkpoints,
        /// DELETE removes rows of sources that only add rows.
        DeleteFromSources,
        /// Connections and sinks to HTTP servers.
        HttpConnections,
        /// Authentication rules with METHOD jwt.
        JwtLogins,
        /// The numbers of a sequence with CACHE 1 increase across nodes.
        OrderedSequences,
        /// The keys of a partial index are computed and looked up only for rows that meet its
        /// condition.
        PartialIndexConditions,
        /// A peek can carry a query, instead of only a block.
        PeekQueries,
        /// Sinks to PostgreSQL.
        PostgresSinks,
        /// A default may call a function that runs a query.
        QueriesInDefaults,
        /// The setting `real_time_recency`.
        RealTimeRecency,
        /// The token that resumes a subscription contains the fingerprint of its query.
        ResumeFingerprints,
        /// Policies, `security_barrier` and `security_invoker`.
        RowSecurity,
        /// A CLUSTER whose change is rolled back follows the number of nodes again.
        SizeByNodes,
        /// The trees of a table can be computed or inverted.
        SparseTrees,
        /// All waits are in the lock manager, and DDL takes table locks.
        TableLocks,
        /// Maintained views may read the time outside of filters, and on both sides of a
        /// comparison.
        TemporalExpressions,
        /// Plans contain the table function that yields the periods in which a condition holds.
        TemporalPeriods,
        /// A join token can be revoked.
        TokenRevocation,
        /// Rows expire by their table's TTL.
        Ttl,
        /// INCLUDE TIMESTAMP of a webhook.
        WebhookTimestamps,
    }
    4 => {
        /// Appends, chunks and pieces of snapshots may overtake each other; the receiver orders them.
        Pipelining,
        /// Nodes report how well they could lead, and a leader hands over to a better one.
        LeaderHandover,
        /// ENV's state has the zone of each node.
        Zones,
        /// Sources follow upstream migrations, and record when their tables are incomplete.
        UpstreamMigrations,
        /// The options of sinks that release 0.4.0 lacks, and SET FROM for all sinks.
        SinkOptions,
        /// A snapshot has all properties of an item in one frame.
        ItemProperties,
        /// A commit checks only the columns that its queries have used.
        ColumnReadChecks,
        /// A large write is compared row by row with the locks in the log.
        LargeWritesBesideLocks,
        /// A request to the lock manager can say when its locks expire.
        ExpiringLocks,
        /// ENV's leader chooses among the rows that a query with SKIP LOCKED offers to the log.
        LeaderChoosesRows,
        /// A commit checks the names of the schemas whose objects it has used.
        SchemaNameChecks,
        /// A gateway asks the voters to confirm ENV's leader while it waits for that leader.
        LeadClaims,
        /// A gateway gives unused numbers of ordered sequences back to ENV's leader.
        SpareNumbers,
        /// A proposal names the CLUSTER in whose queue it waits at ENV's leader.
        ClusterQueues,
        /// Idle learners get their entries in batches, and large appends from other members.
        LearnerDelivery,
        /// The small parts of a table are on three nodes, one of which flushes and merges it.
        Homes,
        /// The option TIMESTAMP INTERVAL of sources.
        TimestampIntervals,
        /// One grant, one command and one report stand for all idle dataflows of a CLUSTER.
        CommonFrontiers,
        /// The keep-alives of the control lane stand for those of the Raft, peek and bulk lanes.
        QuietLanes,
        /// Procedures, triggers, and functions that are not one query in SQL.
        Routines,
        /// Privileges on single columns.
        ColumnPrivileges,
        /// Views WITH CHECK OPTION.
        CheckOptions,
        /// The options of METHOD JWT that release 0.4.0 lacks, and certificates as its keys.
        JwtRuleOptions,
        /// Text search, and indexes of trigrams.
        TextSearch,
        /// Ranges, multiranges and EXCLUDE constraints.
        Ranges,
        /// Collations other than by bytes.
        Collations,
        /// `extract(epoch from now())` in the comparisons of maintained views.
        EpochComparisons,
    }
}
