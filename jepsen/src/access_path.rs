//! The settings that force how a server finds rows. The tables of the checks are so small that it
//! would hardly choose an index by itself.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessPath {
    Cheapest,
    /// An index is used wherever one applies.
    Index,
    /// No index is used.
    Scan,
}

impl AccessPath {
    pub const ALL: [AccessPath; 3] = [AccessPath::Cheapest, AccessPath::Index, AccessPath::Scan];

    /// The statements that make a session use this path, whichever it has used before.
    pub fn settings(self) -> &'static str {
        match self {
            AccessPath::Cheapest => "set enable_seqscan = on; set enable_indexscan = on",
            AccessPath::Index => "set enable_seqscan = off; set enable_indexscan = on",
            AccessPath::Scan => "set enable_seqscan = on; set enable_indexscan = off",
        }
    }
}
