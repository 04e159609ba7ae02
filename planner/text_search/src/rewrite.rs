//! `ts_rewrite`: replaces a subquery.
//!
//! Chains of AND and of OR become single nodes with sorted children. So the order of operands does not matter,
//! and a target can be a subset of a chain:
//!
//! ```text
//! a & b & c     with   c & a -> x     becomes     b & x
//! ```

use repr::search::{Operand, Operator, QueryBuilder, QueryNode, TsQuery, TsQueryRef};
use repr::{SqlError, SqlState};
use std::cmp::{Ordering, Reverse};

/// The functions of this file are recursive.
const DEPTH_MAX: usize = 256;

#[derive(Debug)]
enum Tree<'a> {
    Operand(Operand<'a>),
    /// The children are in order from right to left.
    Operator(Operator, Vec<Tree<'a>>),
    /// The place of the substitute, which is not searched.
    Substitute(&'a Tree<'a>),
}

/// Replaces each occurrence of `target`. An empty substitute removes it.
///
/// # Errors
/// 54001 if a query nests too deeply, and those of [`QueryBuilder::push`].
pub fn rewrite(
    query: TsQueryRef<'_>,
    target: TsQueryRef<'_>,
    substitute: TsQueryRef<'_>,
) -> Result<TsQuery, SqlError> {
    let mut rewritten = QueryBuilder::default();
    match (Tree::normalized(query)?, Tree::normalized(target)?) {
        (Some(tree), Some(target)) => {
            crate::spend(query.as_bytes().len() * DEPTH_MAX)?;
            let (written, mut sorted) =
                (Tree::of(substitute, false)?, Tree::of(substitute, false)?);
            sorted.iter_mut().for_each(|tree| tree.visit(&Tree::sort));
            if let Some(tree) = tree.replace(&target, written.as_ref(), sorted.as_ref()) {
                tree.pack(&mut rewritten)?;
            }
        }
        (_, _) => query.nodes().try_for_each(|node| rewritten.push(node))?,
    }
    Ok(rewritten.finish())
}

impl<'a> Tree<'a> {
    /// `None` for the empty query.
    fn of(query: TsQueryRef<'a>, joins_chains: bool) -> Result<Option<Tree<'a>>, SqlError> {
        // Until the end, children are in order from left to right, so that a chain grows at its end.
        let mut pending: Vec<(Tree<'a>, usize)> = vec![];
        for node in query.nodes() {
            let operator = match node {
                QueryNode::Operator(operator) => operator,
                QueryNode::Operand(operand) => {
                    pending.push((Tree::Operand(operand), 1));
                    continue;
                }
            };
            let is_chain = joins_chains && matches!(operator, Operator::And | Operator::Or);
            let (mut children, mut depth) = (vec![], 0);
            for (side, of_side) in
                pending.drain(pending.len() - if operator == Operator::Not { 1 } else { 2 }..)
            {
                match side {
                    Tree::Operator(own, chain) if is_chain && own == operator => {
                        depth = depth.max(of_side);
                        if children.is_empty() {
                            children = chain
                        } else {
                            children.extend(chain)
                        }
                    }
                    side => {
                        depth = depth.max(of_side + 1);
                        children.push(side);
                    }
                }
            }
            if depth > DEPTH_MAX {
                let message = format!(
                    "ts_rewrite cannot handle a query that is more than {DEPTH_MAX} levels deep"
                );
                return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
            }
            pending.push((Tree::Operator(operator, children), depth));
        }
        let mut tree = pending.pop().map(|(tree, _)| tree);
        tree.iter_mut()
            .for_each(|tree| tree.visit(&|_, children| children.reverse()));
        Ok(tree)
    }

    fn normalized(query: TsQueryRef<'a>) -> Result<Option<Tree<'a>>, SqlError> {
        let mut tree = Tree::of(query, true)?;
        tree.iter_mut().for_each(|tree| tree.visit(&Tree::sort));
        Ok(tree)
    }

    fn sort(operator: Operator, children: &mut [Tree<'a>]) {
        if !operator.is_phrase() {
            children.sort_by(Tree::compare);
        }
    }

    /// Calls `change` with the children of each operator, from the leaves up.
    fn visit(&mut self, change: &dyn Fn(Operator, &mut [Tree<'a>])) {
        if let Tree::Operator(operator, children) = self {
            children.iter_mut().for_each(|child| child.visit(change));
            change(*operator, children);
        }
    }

    /// PostgreSQL's order, which ignores weights and prefix marks.
    fn compare(&self, other: &Tree<'_>) -> Ordering {
        match (self, other) {
            (Tree::Substitute(own), other) => own.compare(other),
            (own, Tree::Substitute(other)) => own.compare(other),
            (Tree::Operand(a), Tree::Operand(b)) => {
                (a.order_rank(), a.bytes()).cmp(&(b.order_rank(), b.bytes()))
            }
            (Tree::Operator(..), Tree::Operand(_)) => Ordering::Less,
            (Tree::Operand(_), Tree::Operator(..)) => Ordering::Greater,
            (Tree::Operator(a, own), Tree::Operator(b, others)) => {
                let shape =
                    |operator: &Operator, children: usize| Reverse((operator.code(), children));
                let mut children = own.iter().zip(others).map(|(a, b)| a.compare(b));
                (shape(a, own.len()).cmp(&shape(b, others.len())))
                    .then_with(|| {
                        children
                            .find(|order| order.is_ne())
                            .unwrap_or(Ordering::Equal)
                    })
                    .then_with(|| match (a, b) {
                        (Operator::Phrase(a), Operator::Phrase(b)) => b.cmp(a),
                        (_, _) => Ordering::Equal,
                    })
            }
        }
    }

    /// `None` if nothing remains. Within a chain, PostgreSQL uses the `sorted` form of the substitute.
    fn replace(
        self,
        target: &Tree<'_>,
        substitute: Option<&'a Tree<'a>>,
        sorted: Option<&'a Tree<'a>>,
    ) -> Option<Tree<'a>> {
        if !matches!(self, Tree::Substitute(_)) && self.compare(target).is_eq() {
            return substitute.map(Tree::Substitute);
        }
        let Tree::Operator(operator, mut children) = self else {
            return Some(self);
        };
        if let Tree::Operator(wanted, subset) = target
            && *wanted == operator
            && subset.len() < children.len()
            && remove_subset(&mut children, subset)
        {
            children.extend(sorted.map(Tree::Substitute));
            Tree::sort(operator, &mut children);
        }
        let mut children = Vec::from_iter(
            children
                .into_iter()
                .filter_map(|child| child.replace(target, substitute, sorted)),
        );
        match children.len() > usize::from(operator != Operator::Not) {
            true => Some(Tree::Operator(operator, children)),
            false => children.pop(),
        }
    }

    /// PostgreSQL folds a chain from its first two children, and then takes the others from the end.
    fn pack(&self, query: &mut QueryBuilder) -> Result<(), SqlError> {
        match self {
            Tree::Operand(operand) => query.push(QueryNode::Operand(*operand)),
            Tree::Substitute(tree) => tree.pack(query),
            Tree::Operator(operator, children) => {
                let (first_two, others) = children.split_at(children.len().min(2));
                others
                    .iter()
                    .chain(first_two.iter().rev())
                    .try_for_each(|child| child.pack(query))?;
                (0..=others.len()).try_for_each(|_| query.push_operator(*operator))
            }
        }
    }
}

/// Removes the trees of `subset`, if all are there. Both lists are sorted.
fn remove_subset(children: &mut Vec<Tree<'_>>, subset: &[Tree<'_>]) -> bool {
    let mut wanted = subset.iter().peekable();
    let is_found = children
        .iter()
        .map(|child| wanted.next_if(|next| child.compare(next).is_eq()).is_some());
    let mut is_found = Vec::from_iter(is_found).into_iter();
    let has_all = wanted.peek().is_none();
    children.retain(|_| !has_all || is_found.next() == Some(false));
    has_all
}
