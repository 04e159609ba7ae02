//! What to do in place of a feature that PostgreSQL has, but not this server.
//!
//! These are the hints of features that are refused in several places, or by the parser. Others are given where the feature is refused.

/// How a refused feature begins, and the hint. The first that fits counts.
const INSTEAD: &[(&str, &str)] = &[
    // Statements.
    (
        "CREATE TRIGGER",
        "Foreign keys, CHECK constraints, generated columns and materialized views replace most triggers.",
    ),
    (
        "CREATE CONSTRAINT",
        "Foreign keys and CHECK constraints replace most constraint triggers.",
    ),
    (
        "CREATE EVENT",
        "No statement starts others. Run them from the program that changes the catalog.",
    ),
    (
        "CREATE FUNCTION",
        "Write the expression in the query or a view, or a DO block for statements.",
    ),
    (
        "CREATE PROCEDURE",
        "Send its statements from the program, or as a DO block.",
    ),
    ("CREATE AGGREGATE", "Combine the aggregates that there are."),
    (
        "CREATE OPERATOR",
        "Write the expression that the operator stands for.",
    ),
    (
        "CREATE CAST",
        "Write the conversion as an expression, for example through text.",
    ),
    (
        "CREATE RULE",
        "Use a view, or write the statements that the rule would add.",
    ),
    (
        "CREATE POLICY",
        "Use a view that shows only the rows that its readers may see.",
    ),
    (
        "CREATE STATISTICS",
        "Leave the statement out: queries are planned without statistics.",
    ),
    (
        "CREATE COLLATION",
        "Text compares by bytes. Use COLLATE \"C\", or order by lower(text).",
    ),
    (
        "CREATE TABLESPACE",
        "Leave the statement out: the node has one data directory.",
    ),
    (
        "CREATE TEXT",
        "Use ILIKE or regular expressions in place of text search.",
    ),
    (
        "CREATE PUBLICATION",
        "SUBSCRIBE streams the changes of a table or a view.",
    ),
    (
        "CREATE SUBSCRIPTION",
        "CREATE SOURCE ... FROM POSTGRES follows a publication of another server.",
    ),
    (
        "CREATE FOREIGN",
        "Load the data of other servers with COPY FROM STDIN.",
    ),
    (
        "CREATE SERVER",
        "Load the data of other servers with COPY FROM STDIN.",
    ),
    (
        "CREATE SOURCE FROM",
        "Sources can be made FROM POSTGRES, MYSQL, KAFKA, WEBHOOK and LOAD GENERATOR. Load other data with COPY.",
    ),
    (
        "SHOW SUBSOURCES",
        "SHOW TABLES ON s lists the tables of source s.",
    ),
    (
        "ALTER SOURCE ... REFRESH REFERENCES",
        "Leave the statement out: CREATE TABLE ... FROM SOURCE asks the upstream server each time.",
    ),
    (
        "ALTER CONNECTION ... ROTATE KEYS",
        "There are no SSH tunnels. ALTER SECRET changes a password.",
    ),
    (
        "CREATE INDEX with",
        "Only INCLUDE, NULLS NOT DISTINCT, WITH, TABLESPACE and WHERE can follow the columns.",
    ),
    (
        "CREATE SCHEMA with",
        "Make the objects with statements of their own.",
    ),
    (
        "CREATE ",
        "Leave the statement out: nothing on this server uses such objects.",
    ),
    (
        "DROP ",
        "Leave the statement out: this server has no such objects.",
    ),
    ("ALTER ROLE ALL", "Name the role."),
    (
        "ALTER TABLE ... ENABLE ROW",
        "Use a view that shows only the rows that its readers may see.",
    ),
    (
        "ALTER TABLE ... DISABLE ROW",
        "Leave the action out: tables have no row security.",
    ),
    (
        "ALTER TABLE ... FORCE ROW",
        "Use a view that shows only the rows that its readers may see.",
    ),
    (
        "ALTER TABLE ... NO FORCE",
        "Leave the action out: tables have no row security.",
    ),
    (
        "ALTER TABLE ... ENABLE",
        "Leave the action out: tables have neither triggers nor rules.",
    ),
    (
        "ALTER TABLE ... DISABLE",
        "Leave the action out: tables have neither triggers nor rules.",
    ),
    ("ALTER TABLE ... OF", "Add and drop the columns one by one."),
    (
        "ALTER TABLE ... NOT OF",
        "Leave the action out: tables have no type of their own.",
    ),
    (
        "ALTER TABLE ... ",
        "Use one table in place of partitions and inheritance, or a view with UNION ALL over several.",
    ),
    (
        "ALTER CONSTRAINT",
        "Drop the constraint and add it again, in one transaction.",
    ),
    (
        "ALTER TYPE",
        "Make another type, and drop this one when no column has it.",
    ),
    (
        "ALTER DEFAULT",
        "Give the privileges when an object is made.",
    ),
    (
        "ALTER ",
        "Drop the object and make it again, in one transaction.",
    ),
    ("COMMENT ON ", "Leave the comment out."),
    (
        "CLUSTER",
        "Leave the statement out: ORDER BY uses an index on the columns.",
    ),
    (
        "CALL",
        "There are no procedures. Send the statements, or a DO block.",
    ),
    (
        "LOAD",
        "Leave the statement out: there are no libraries to load.",
    ),
    (
        "REASSIGN",
        "ALTER ... OWNER TO changes the owner of one object.",
    ),
    ("SECURITY", "Leave the statement out."),
    (
        "IMPORT",
        "Load the data of other servers with COPY FROM STDIN.",
    ),
    (
        "REFRESH MATERIALIZED VIEW ... WITH NO DATA",
        "DROP MATERIALIZED VIEW frees its memory.",
    ),
    (
        "EXPLAIN ANALYZE",
        "EXPLAIN shows the plan. \\timing in psql measures the query.",
    ),
    (
        "EXPLAIN of this object",
        "EXPLAIN takes queries, views and indexes.",
    ),
    (
        "SHOW CREATE",
        "SHOW CREATE takes a relation, an index or a type.",
    ),
    // Options.
    (
        "WITH CHECK OPTION",
        "Add a CHECK constraint to the table, or leave the option out.",
    ),
    (
        "an EXCLUDE constraint",
        "A UNIQUE index on expressions excludes equal values.",
    ),
    (
        "the extension citext",
        "Use text, and compare lower(value). A UNIQUE index on lower(column) makes it a key.",
    ),
    ("the extension hstore", "Use jsonb."),
    (
        "the extension",
        "SELECT name FROM pg_available_extensions lists the extensions that there are.",
    ),
    (
        "a partitioned table",
        "Leave PARTITION BY out and use one table, or a view with UNION ALL over several.",
    ),
    (
        "INHERITS",
        "Use LIKE to copy the columns, and a view with UNION ALL to read all tables.",
    ),
    (
        "a database with",
        "Leave the option out: databases start empty, with the encoding UTF8 and the locale C, and take all connections.",
    ),
    (
        "a temporary materialized view",
        "Make a temporary view, or a materialized view and drop it later.",
    ),
    (
        "OR REPLACE of anything but",
        "DROP the object and create it again, in one transaction.",
    ),
    ("a schema in another database", "Connect to that database."),
    (
        "a partial index on anything but a table",
        "Put the condition into a view, and index that.",
    ),
    (
        "a temporary sequence in the default",
        "Use a permanent sequence, or a temporary table.",
    ),
    (
        "RENAME of a schema while",
        "Drop the constraint, rename the schema, and add the constraint again.",
    ),
    (
        "SET DEFAULT for a column whose default calls",
        "Use SET NULL, or a default that is a constant.",
    ),
    // Queries.
    ("TABLESAMPLE", "Use WHERE random() < fraction."),
    ("TABLE in this place", "Write SELECT * FROM the table."),
    (
        "AS OF in CREATE TABLE AS",
        "Create the table, and read with SELECT ... AS OF in the program.",
    ),
    (
        "WITH inside a data-modifying WITH",
        "Put the queries side by side in the outer WITH.",
    ),
    (
        "a WITH query that refers",
        "Write the query as a subquery in its place.",
    ),
    (
        "a view that reads a sequence",
        "Read the sequence in the query itself.",
    ),
    (
        "COPY ... WHERE with a column",
        "Copy into a temporary table, and insert its rows from there.",
    ),
    ("a SCROLL cursor for SUBSCRIBE", "Leave SCROLL out."),
    (
        "IGNORE NULLS",
        "Leave out the rows with NULL by a condition, or use an aggregate with FILTER.",
    ),
    ("FILTER on array_agg", "Put the condition into WHERE."),
    (
        "named arguments",
        "Write the arguments in the order of the function's definition.",
    ),
    (
        "a row as an argument",
        "Name the columns, or use row_to_json(the table's name).",
    ),
    (
        "VARIADIC",
        "Write the elements as arguments, or use array_to_string.",
    ),
    (
        "current_schemas of a value",
        "Write true or false as the argument.",
    ),
    (
        "generate_subscripts with",
        "Write true or false as the third argument.",
    ),
    (
        "a bit string of more",
        "Use bytea, which has functions for single bits.",
    ),
    ("a cast from", "Cast to text or integer first."),
    (
        "type bit",
        "Use integers or bytea, which have functions for single bits.",
    ),
    (
        "type time with time zone",
        "Use timestamptz, or time with another column for the zone.",
    ),
    (
        "text search in JSON",
        "Use ILIKE or regular expressions on the text of a value.",
    ),
    (
        "the function jsonb_path_",
        "Use the function without _tz, and compare timestamps in SQL.",
    ),
    (
        "a comparison of a row",
        "Compare the columns one by one, joined by AND.",
    ),
    ("XOR", "Write <> between the two conditions."),
    (
        "DELETE from several tables",
        "Write one DELETE for each table.",
    ),
    (
        "a qualified column name in INSERT",
        "Write the column's name alone.",
    ),
    // Blocks.
    (
        "SLICE in FOREACH",
        "Loop over generate_subscripts and take the elements by their number.",
    ),
    (
        "GET DIAGNOSTICS",
        "Read SQLERRM and SQLSTATE in the handler; ROW_COUNT counts rows.",
    ),
    (
        "GET STACKED DIAGNOSTICS",
        "Read SQLERRM and SQLSTATE in the handler.",
    ),
    (
        "the type of another variable",
        "Write the type, or the column that has it.",
    ),
    (
        "the option ",
        "RAISE takes MESSAGE, DETAIL, HINT and ERRCODE.",
    ),
    ("CASE in DO", "Use IF ... ELSIF, or a CASE expression."),
    ("COMMIT in DO", "End the transaction after the block."),
    ("ROLLBACK in DO", "Raise an error, which undoes the block."),
    ("ASSERT in DO", "Use IF and RAISE."),
    ("OPEN in DO", "Loop over the query with FOR ... IN."),
    ("FETCH in DO", "Loop over the query with FOR ... IN."),
    ("MOVE in DO", "Loop over the query with FOR ... IN."),
    ("CLOSE in DO", "Loop over the query with FOR ... IN."),
    ("CURSOR in DECLARE", "Loop over the query with FOR ... IN."),
    (
        "REFCURSOR in DECLARE",
        "Loop over the query with FOR ... IN.",
    ),
    ("NO in DECLARE", "Loop over the query with FOR ... IN."),
    ("SCROLL in DECLARE", "Loop over the query with FOR ... IN."),
    ("ALIAS in DECLARE", "Use the variable's own name."),
];

/// What remains is syntax that the parser knows from other systems.
const SYNTAX: &str = "Write it with the syntax of PostgreSQL 15.";

pub(super) fn instead_of(feature: &str) -> &'static str {
    let known = INSTEAD.iter().find(|(begin, _)| feature.starts_with(begin));
    known.map_or(SYNTAX, |(_, hint)| hint)
}
