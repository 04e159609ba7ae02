//! Cuts a join of many inputs into a join of two sides, each a join of some of the inputs.
//!
//! ```text
//! Filter o.total > s.mean, o.total > c.credit      Filter o.total > s.mean
//!   Join on o.customer = c.id (o, c, s)       ->     Join
//!                                                      Filter o.total > c.credit
//!                                                        Join on o.customer = c.id (o, c)
//!                                                      s
//! ```
//!
//! Inner joins commute and associate, so any cut gives the same rows. A condition over one side
//! moves into it. An equivalence class with members on both sides gives them a key.

use crate::mir_mfp::MirMfp;
use crate::transform::comparisons::is_of_row;
use crate::transform::equivalences::{input_of, offsets};
use crate::transform::inline_views::JOINED_MAX;
use crate::transform::join_fusion::join;
use plan::mir::JoinImplementation;
use plan::{Mir, ScalarExpr};
use planner::mir::expr;
use repr::ColumnType;

/// Inputs of a join, one bit for each.
pub type InputSet = u64;

/// A join whose implementation is not chosen.
pub struct UnsplitJoin<'a> {
    inputs: &'a [Mir],
    equivalences: &'a [Vec<ScalarExpr>],
    offsets: Vec<usize>,
}

/// A block over the join of two sides.
#[derive(Clone)]
pub struct SplitJoin {
    pub sides: [Mir; 2],
    /// Equal expressions, each over the columns of its own side.
    pub keys: Vec<[ScalarExpr; 2]>,
    /// Over the columns of the left side, then those of the right one.
    pub block: MirMfp,
}

impl<'a> UnsplitJoin<'a> {
    pub fn of(node: &'a Mir) -> Option<UnsplitJoin<'a>> {
        let Mir::Join {
            inputs,
            equivalences,
            implementation: JoinImplementation::Unimplemented,
        } = node
        else {
            return None;
        };
        (2..=JOINED_MAX)
            .contains(&inputs.len())
            .then(|| UnsplitJoin {
                inputs,
                equivalences,
                offsets: offsets(inputs),
            })
    }

    pub fn all(&self) -> InputSet {
        InputSet::MAX >> (InputSet::BITS as usize - self.inputs.len())
    }

    /// The inputs that these expressions over the join's columns read.
    pub fn read_by<'e>(&self, exprs: impl IntoIterator<Item = &'e ScalarExpr>) -> InputSet {
        let columns = exprs.into_iter().flat_map(ScalarExpr::support);
        columns.fold(0, |set, c| set | 1 << input_of(&self.offsets, c))
    }

    /// For each equivalence class, the inputs that it connects.
    pub fn edges(&self) -> Vec<InputSet> {
        let classes = self.equivalences.iter();
        classes.map(|class| self.read_by(class)).collect()
    }

    /// The side that has the inputs `own` and not `other`: `own`, and the inputs that equalities
    /// connect to `other` only through `own`. `None` if the two overlap.
    pub fn side_of(&self, own: InputSet, other: InputSet) -> Option<InputSet> {
        let edges = self.edges();
        let taken = reachable(other, self.all() & !own, &edges);
        (own & other == 0).then(|| reachable(own, self.all() & !taken, &edges))
    }

    /// `block` is over this join, and has its predicates as conjuncts. `None` if a member of an
    /// equivalence class reads both sides.
    pub fn cut(&self, block: &MirMfp, right: InputSet) -> Option<SplitJoin> {
        let side_of = |e: &ScalarExpr| match self.read_by([e]) {
            read if read & right == 0 => Some(0),
            read if read & !right == 0 => Some(1),
            _ => None,
        };
        let (mut inputs, mut arities) = ([vec![], vec![]], [0, 0]);
        // For each column of the join, its side and its place there.
        let mut places = vec![];
        for (i, input) in self.inputs.iter().enumerate() {
            let side = usize::from(right & 1 << i != 0);
            places.extend((0..input.arity()).map(|c| (side, arities[side] + c)));
            arities[side] += input.arity();
            inputs[side].push(input.clone());
        }
        let localized = |e: &ScalarExpr| {
            let mut e = e.clone();
            e.permute(&|c| places[c].1);
            e
        };

        let (mut keys, mut classes) = (vec![], [vec![], vec![]]);
        for class in self.equivalences {
            let mut members = [vec![], vec![]];
            for member in class {
                members[side_of(member)?].push(localized(member));
            }
            if let (Some(left), Some(right)) = (members[0].first(), members[1].first()) {
                keys.push([left.clone(), right.clone()]);
            }
            for (side, members) in members.into_iter().enumerate() {
                if members.len() > 1 || members.len() == class.len() {
                    classes[side].push(members);
                }
            }
        }

        let (mut above, mut filters) = (block.clone(), [vec![], vec![]]);
        above.predicates.retain(|predicate| {
            let side = Some(predicate).filter(|p| is_of_row(p, places.len()));
            let side = side.and_then(side_of);
            side.inspect(|side| filters[*side].push(localized(predicate)))
                .is_none()
        });
        let mut reordered = MirMfp::identity(places.len());
        let columns: Vec<usize> = places
            .iter()
            .map(|(side, c)| side * arities[0] + c)
            .collect();
        reordered.project(&columns);
        let sides = [0, 1].map(|side| {
            let joined = match (inputs[side].as_mut_slice(), classes[side].as_slice()) {
                ([only], []) => only.take(),
                _ => join(
                    std::mem::take(&mut inputs[side]),
                    std::mem::take(&mut classes[side]),
                ),
            };
            expr::filtered(joined, std::mem::take(&mut filters[side]))
        });
        Some(SplitJoin {
            sides,
            keys,
            block: reordered.then(above),
        })
    }
}

/// The number of connected components among the inputs.
pub fn components(mut inputs: InputSet, edges: &[InputSet]) -> usize {
    let mut count = 0;
    while inputs != 0 {
        inputs &= !reachable(1 << inputs.trailing_zeros(), inputs, edges);
        count += 1;
    }
    count
}

/// `from`, and the inputs among `within` that the edges connect to it.
fn reachable(from: InputSet, within: InputSet, edges: &[InputSet]) -> InputSet {
    let mut set = from;
    while let Some(edge) = edges
        .iter()
        .find(|e| *e & set != 0 && *e & within & !set != 0)
    {
        set |= edge & within;
    }
    set
}

impl SplitJoin {
    pub fn types(&self) -> Vec<ColumnType> {
        self.sides.iter().flat_map(Mir::types).collect()
    }

    /// Whether no two rows of the side agree in these expressions over its columns.
    pub fn is_unique<'e>(&self, side: usize, by: impl IntoIterator<Item = &'e ScalarExpr>) -> bool {
        let by: Vec<&ScalarExpr> = by.into_iter().collect();
        let is_given = |c: &usize| by.contains(&&ScalarExpr::Column(*c));
        self.sides[side]
            .keys()
            .iter()
            .any(|key| key.iter().all(is_given))
    }

    /// Whether a row of the other side has at most one partner in this one.
    pub fn has_unique_key(&self, side: usize) -> bool {
        self.is_unique(side, self.keys.iter().map(|key| &key[side]))
    }

    /// The rows of the left side whose key occurs in the right one. The block is ignored.
    pub fn into_semijoin(mut self) -> Mir {
        let (arity, width) = (self.sides[0].arity(), self.keys.len());
        let keys = self.keys.iter_mut().enumerate();
        let keys = keys.map(|(c, [_, key])| std::mem::replace(key, ScalarExpr::Column(c)));
        self.sides[1] = Mir::Reduce {
            input: Box::new(self.sides[1].take()),
            group_key: keys.collect(),
            aggregates: vec![],
        };
        self.block = MirMfp::identity(arity + width);
        self.block.projection.truncate(arity);
        self.into_mir(JoinImplementation::Unimplemented)
    }

    /// Each equivalence class of the join has the left side's member, then the right side's.
    pub fn into_mir(self, implementation: JoinImplementation) -> Mir {
        let left_arity = self.sides[0].arity();
        let classes = self.keys.into_iter().map(|[left, mut right]| {
            right.permute(&|c| c + left_arity);
            vec![left, right]
        });
        self.block.into_mir(Mir::Join {
            inputs: self.sides.into(),
            equivalences: classes.collect(),
            implementation,
        })
    }
}
