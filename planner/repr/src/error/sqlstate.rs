//! SQLSTATE codes, with the names that PostgreSQL gives their conditions (PostgreSQL 15, appendix
//! A).

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// Five digits or capital letters. The first two are the class.
///
/// Any such code can occur, not only those with a name here: RAISE and newer nodes choose their
/// own.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SqlState([u8; 5]);

macro_rules! conditions {
    ($($name:ident = $code:literal,)*) => {
        impl SqlState {
            $(
                #[doc = $code]
                pub const $name: SqlState = SqlState::parse($code).expect("a valid code");
            )*
        }

        const CONDITIONS: &[(&str, SqlState)] = &[$((stringify!($name), SqlState::$name),)*];
    };
}

impl SqlState {
    /// `None` if the text is not a code.
    pub const fn parse(code: &str) -> Option<SqlState> {
        let &[a, b, c, d, e] = code.as_bytes() else {
            return None;
        };
        let bytes = [a, b, c, d, e];
        let mut at = 0;
        while at < bytes.len() {
            if !matches!(bytes[at], b'0'..=b'9' | b'A'..=b'Z') {
                return None;
            }
            at += 1;
        }
        Some(SqlState(bytes))
    }

    /// The code of an error condition as PL/pgSQL names it, in lower case.
    pub fn of_condition(name: &str) -> Option<SqlState> {
        let is_named = |constant: &str| {
            let lower = constant.bytes().map(|byte| byte.to_ascii_lowercase());
            lower.eq(name.bytes())
        };
        let (_, code) = CONDITIONS.iter().find(|(constant, _)| is_named(constant))?;
        let is_error =
            ![SqlState::SUCCESSFUL_COMPLETION, SqlState::WARNING].contains(&code.class());
        is_error.then_some(*code)
    }

    /// The code that stands for the whole class: 22000 for 22012.
    pub fn class(self) -> SqlState {
        let SqlState([a, b, ..]) = self;
        SqlState([a, b, b'0', b'0', b'0'])
    }

    /// The five characters.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("`parse` admits only ASCII")
    }
}

impl fmt::Display for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

/// Stored and sent as text.
impl Serialize for SqlState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for SqlState {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SqlState, D::Error> {
        let code = String::deserialize(deserializer)?;
        SqlState::parse(&code).ok_or_else(|| serde::de::Error::custom("not an SQLSTATE"))
    }
}

conditions! {
    SUCCESSFUL_COMPLETION = "00000",
    WARNING = "01000",
    PRIVILEGE_NOT_REVOKED = "01006",
    PRIVILEGE_NOT_GRANTED = "01007",
    CONNECTION_EXCEPTION = "08000",
    SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION = "08001",
    CONNECTION_DOES_NOT_EXIST = "08003",
    CONNECTION_FAILURE = "08006",
    TRANSACTION_RESOLUTION_UNKNOWN = "08007",
    PROTOCOL_VIOLATION = "08P01",
    TRIGGERED_ACTION_EXCEPTION = "09000",
    FEATURE_NOT_SUPPORTED = "0A000",
    INVALID_GRANT_OPERATION = "0LP01",
    STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER = "0Z002",
    CASE_NOT_FOUND = "20000",
    CARDINALITY_VIOLATION = "21000",
    DATA_EXCEPTION = "22000",
    STRING_DATA_RIGHT_TRUNCATION = "22001",
    NULL_VALUE_NO_INDICATOR_PARAMETER = "22002",
    NUMERIC_VALUE_OUT_OF_RANGE = "22003",
    NULL_VALUE_NOT_ALLOWED = "22004",
    ERROR_IN_ASSIGNMENT = "22005",
    INVALID_DATETIME_FORMAT = "22007",
    DATETIME_FIELD_OVERFLOW = "22008",
    INVALID_TIME_ZONE_DISPLACEMENT_VALUE = "22009",
    INVALID_USE_OF_ESCAPE_CHARACTER = "2200C",
    ZERO_LENGTH_CHARACTER_STRING = "2200F",
    SEQUENCE_GENERATOR_LIMIT_EXCEEDED = "2200H",
    SUBSTRING_ERROR = "22011",
    DIVISION_BY_ZERO = "22012",
    INVALID_PRECEDING_OR_FOLLOWING_SIZE = "22013",
    INVALID_ARGUMENT_FOR_NTILE_FUNCTION = "22014",
    INTERVAL_FIELD_OVERFLOW = "22015",
    INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION = "22016",
    INVALID_REGULAR_EXPRESSION = "2201B",
    INVALID_ARGUMENT_FOR_LOGARITHM = "2201E",
    INVALID_ARGUMENT_FOR_POWER_FUNCTION = "2201F",
    INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION = "2201G",
    INVALID_ROW_COUNT_IN_LIMIT_CLAUSE = "2201W",
    INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE = "2201X",
    CHARACTER_NOT_IN_REPERTOIRE = "22021",
    INVALID_PARAMETER_VALUE = "22023",
    INVALID_ESCAPE_SEQUENCE = "22025",
    STRING_DATA_LENGTH_MISMATCH = "22026",
    ARRAY_SUBSCRIPT_ERROR = "2202E",
    INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION = "22031",
    INVALID_SQL_JSON_SUBSCRIPT = "22033",
    NON_NUMERIC_SQL_JSON_ITEM = "22036",
    SINGLETON_SQL_JSON_ITEM_REQUIRED = "22038",
    SQL_JSON_ARRAY_NOT_FOUND = "22039",
    SQL_JSON_MEMBER_NOT_FOUND = "2203A",
    SQL_JSON_NUMBER_NOT_FOUND = "2203B",
    SQL_JSON_OBJECT_NOT_FOUND = "2203C",
    INVALID_TEXT_REPRESENTATION = "22P02",
    INVALID_BINARY_REPRESENTATION = "22P03",
    BAD_COPY_FILE_FORMAT = "22P04",
    UNTRANSLATABLE_CHARACTER = "22P05",
    INTEGRITY_CONSTRAINT_VIOLATION = "23000",
    RESTRICT_VIOLATION = "23001",
    NOT_NULL_VIOLATION = "23502",
    FOREIGN_KEY_VIOLATION = "23503",
    UNIQUE_VIOLATION = "23505",
    CHECK_VIOLATION = "23514",
    EXCLUSION_VIOLATION = "23P01",
    INVALID_CURSOR_STATE = "24000",
    INVALID_TRANSACTION_STATE = "25000",
    ACTIVE_SQL_TRANSACTION = "25001",
    READ_ONLY_SQL_TRANSACTION = "25006",
    NO_ACTIVE_SQL_TRANSACTION = "25P01",
    IN_FAILED_SQL_TRANSACTION = "25P02",
    IDLE_IN_TRANSACTION_SESSION_TIMEOUT = "25P03",
    TRANSACTION_TIMEOUT = "25P04",
    INVALID_SQL_STATEMENT_NAME = "26000",
    TRIGGERED_DATA_CHANGE_VIOLATION = "27000",
    INVALID_AUTHORIZATION_SPECIFICATION = "28000",
    INVALID_PASSWORD = "28P01",
    DEPENDENT_OBJECTS_STILL_EXIST = "2BP01",
    INVALID_TRANSACTION_TERMINATION = "2D000",
    SQL_ROUTINE_EXCEPTION = "2F000",
    MODIFYING_SQL_DATA_NOT_PERMITTED = "2F002",
    FUNCTION_EXECUTED_NO_RETURN_STATEMENT = "2F005",
    INVALID_CURSOR_NAME = "34000",
    EXTERNAL_ROUTINE_EXCEPTION = "38000",
    EXTERNAL_ROUTINE_INVOCATION_EXCEPTION = "39000",
    TRIGGER_PROTOCOL_VIOLATED = "39P01",
    INVALID_SAVEPOINT_SPECIFICATION = "3B001",
    INVALID_CATALOG_NAME = "3D000",
    INVALID_SCHEMA_NAME = "3F000",
    TRANSACTION_ROLLBACK = "40000",
    SERIALIZATION_FAILURE = "40001",
    TRANSACTION_INTEGRITY_CONSTRAINT_VIOLATION = "40002",
    STATEMENT_COMPLETION_UNKNOWN = "40003",
    DEADLOCK_DETECTED = "40P01",
    SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION = "42000",
    INSUFFICIENT_PRIVILEGE = "42501",
    SYNTAX_ERROR = "42601",
    INVALID_NAME = "42602",
    DUPLICATE_COLUMN = "42701",
    AMBIGUOUS_COLUMN = "42702",
    UNDEFINED_COLUMN = "42703",
    UNDEFINED_OBJECT = "42704",
    DUPLICATE_OBJECT = "42710",
    DUPLICATE_ALIAS = "42712",
    DUPLICATE_FUNCTION = "42723",
    AMBIGUOUS_FUNCTION = "42725",
    GROUPING_ERROR = "42803",
    DATATYPE_MISMATCH = "42804",
    WRONG_OBJECT_TYPE = "42809",
    INVALID_FOREIGN_KEY = "42830",
    CANNOT_COERCE = "42846",
    UNDEFINED_FUNCTION = "42883",
    GENERATED_ALWAYS = "428C9",
    RESERVED_NAME = "42939",
    UNDEFINED_TABLE = "42P01",
    UNDEFINED_PARAMETER = "42P02",
    DUPLICATE_CURSOR = "42P03",
    DUPLICATE_DATABASE = "42P04",
    DUPLICATE_PREPARED_STATEMENT = "42P05",
    DUPLICATE_SCHEMA = "42P06",
    DUPLICATE_TABLE = "42P07",
    INVALID_COLUMN_REFERENCE = "42P10",
    INVALID_COLUMN_DEFINITION = "42611",
    NAME_TOO_LONG = "42622",
    AMBIGUOUS_PARAMETER = "42P08",
    INVALID_CURSOR_DEFINITION = "42P11",
    INVALID_FUNCTION_DEFINITION = "42P13",
    COLLATION_MISMATCH = "42P21",
    INDETERMINATE_COLLATION = "42P22",
    INVALID_TABLE_DEFINITION = "42P16",
    INVALID_OBJECT_DEFINITION = "42P17",
    INDETERMINATE_DATATYPE = "42P18",
    INVALID_RECURSION = "42P19",
    WINDOWING_ERROR = "42P20",
    WITH_CHECK_OPTION_VIOLATION = "44000",
    INSUFFICIENT_RESOURCES = "53000",
    DISK_FULL = "53100",
    OUT_OF_MEMORY = "53200",
    TOO_MANY_CONNECTIONS = "53300",
    CONFIGURATION_LIMIT_EXCEEDED = "53400",
    PROGRAM_LIMIT_EXCEEDED = "54000",
    STATEMENT_TOO_COMPLEX = "54001",
    TOO_MANY_COLUMNS = "54011",
    TOO_MANY_ARGUMENTS = "54023",
    OBJECT_NOT_IN_PREREQUISITE_STATE = "55000",
    OBJECT_IN_USE = "55006",
    CANT_CHANGE_RUNTIME_PARAM = "55P02",
    LOCK_NOT_AVAILABLE = "55P03",
    OPERATOR_INTERVENTION = "57000",
    QUERY_CANCELED = "57014",
    ADMIN_SHUTDOWN = "57P01",
    CANNOT_CONNECT_NOW = "57P03",
    IDLE_SESSION_TIMEOUT = "57P05",
    SYSTEM_ERROR = "58000",
    IO_ERROR = "58030",
    UNDEFINED_FILE = "58P01",
    DUPLICATE_FILE = "58P02",
    SNAPSHOT_TOO_OLD = "72000",
    CONFIG_FILE_ERROR = "F0000",
    PLPGSQL_ERROR = "P0000",
    RAISE_EXCEPTION = "P0001",
    NO_DATA_FOUND = "P0002",
    TOO_MANY_ROWS = "P0003",
    ASSERT_FAILURE = "P0004",
    INTERNAL_ERROR = "XX000",
    DATA_CORRUPTED = "XX001",
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_without_a_name_are_kept() {
        let own = SqlState::parse("ZZ12A").unwrap();
        assert_eq!((own.as_str(), own.class().as_str()), ("ZZ12A", "ZZ000"));
        for wrong in ["", "2201", "220123", "22p02", "22\u{e9}1"] {
            assert_eq!(SqlState::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_errors_are_conditions() {
        let named = SqlState::of_condition;
        assert_eq!(named("division_by_zero"), SqlState::parse("22012"));
        assert_eq!(named("DIVISION_BY_ZERO"), None);
        assert_eq!(named("warning"), None);
    }
}
