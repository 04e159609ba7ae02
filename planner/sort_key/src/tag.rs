//! The first byte of each encoding, in the order of the types. Never renumber a tag.
//!
//! An integer type takes a range of tags, and its constant is the tag of zero. The tags after
//! [`MULTIRANGE`] and before [`crate::NULL`] are free for new types.

/// Ends an array or a record. It is less than every tag, so the shorter sequence comes first.
pub const END: u8 = 0x00;

pub const FALSE: u8 = 0x01;
pub const TRUE: u8 = 0x02;
pub const INT16: u8 = 0x06; // 0x03..=0x08
pub const INT32: u8 = 0x0E; // 0x09..=0x12
pub const INT64: u8 = 0x1C; // 0x13..=0x24
pub const FLOAT32: u8 = 0x25;
pub const FLOAT64: u8 = 0x26;
pub const NUMERIC_NEG_INFINITY: u8 = 0x27;
pub const NUMERIC_NEGATIVE: u8 = 0x28;
pub const NUMERIC_ZERO: u8 = 0x29;
pub const NUMERIC_POSITIVE: u8 = 0x2A;
pub const NUMERIC_INFINITY: u8 = 0x2B;
pub const NUMERIC_NAN: u8 = 0x2C;
pub const STRING: u8 = 0x2D;
pub const BYTES: u8 = 0x2E;
pub const DATE: u8 = 0x34; // 0x2F..=0x38
pub const TIME: u8 = 0x42; // 0x39..=0x4A
pub const TIMESTAMP: u8 = 0x54; // 0x4B..=0x5C
pub const TIMESTAMP_TZ: u8 = 0x66; // 0x5D..=0x6E
pub const INTERVAL: u8 = 0x6F;
pub const UUID: u8 = 0x70;
pub const OID: u8 = 0x71; // 0x71..=0x75
pub const MZ_TIMESTAMP: u8 = 0x76; // 0x76..=0x7E
pub const ARRAY: u8 = 0x7F;
pub const RECORD: u8 = 0x80;
pub const JSONB: u8 = 0x81;
pub const ENUM: u8 = 0x82;
pub const INET_V4: u8 = 0x83;
pub const INET_V6: u8 = 0x84;
pub const TIME_TZ: u8 = 0x85;
pub const CITEXT: u8 = 0x86;
pub const TSVECTOR: u8 = 0x87;
pub const TSQUERY: u8 = 0x88;
pub const RANGE: u8 = 0x89;
pub const MULTIRANGE: u8 = 0x8A;

/// The tag of zero for an integer inside a body. It is never compared with the tags above.
pub const PART: u8 = 0x80;
