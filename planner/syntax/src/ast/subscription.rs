//! Derives SUBSCRIBE statements from others.
//!
//! These functions clone syntax trees. In another crate, each would compile `clone` of sqlparser's whole
//! tree again, with optimization.

use super::{QueryStatement, Statement, Subscribe, SubscribeRelation, WithOption};
use std::sync::Arc;

impl Statement {
    /// The SUBSCRIBE to a query without AS OF. A SUBSCRIBE without clauses is its own.
    #[inline(never)]
    pub fn plain_subscription(&self) -> Option<Arc<Statement>> {
        let relation = match self {
            Statement::Query(QueryStatement { query, as_of: None }) => {
                SubscribeRelation::Query(query.clone())
            }
            Statement::Subscribe(Subscribe {
                relation,
                envelope: None,
                options,
                as_of: None,
                up_to: None,
            }) if options.is_empty() => relation.clone(),
            _ => return None,
        };
        let subscribe = Subscribe {
            relation,
            envelope: None,
            options: vec![],
            as_of: None,
            up_to: None,
        };
        Some(Statement::Subscribe(subscribe).into_shared())
    }
}

impl Subscribe {
    /// This statement with further options after its own.
    #[inline(never)]
    pub fn with_options(&self, options: Vec<WithOption>) -> Arc<Statement> {
        let mut subscribe = self.clone();
        subscribe.options.extend(options);
        Statement::Subscribe(subscribe).into_shared()
    }
}
