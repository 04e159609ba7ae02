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
    4 => {
        /// A Raft leader sends its appends to a follower in one stream, without waiting for answers.
        AppendStreams,
        /// Nodes report how well they could lead, and a leader hands over to a better one.
        LeaderHandover,
        /// ENV's state has the zone of each node.
        Zones,
    }
}
