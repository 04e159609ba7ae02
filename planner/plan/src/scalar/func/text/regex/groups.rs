//! Which part of a match belongs to which group: PostgreSQL's rules (its manual, 9.7.3.5).
//!
//! Each part of a pattern prefers the longest or the shortest text. Parts that come first choose
//! first, as long as the rest still matches.

use super::parse::{Node, Parsed};
use super::program::{Places, Program, Span, Subject, Way};
use repr::SqlError;

/// The properties of a subpattern that decide how its match is split into groups.
#[derive(Clone, Copy, Default)]
struct Traits {
    /// Whether the subpattern prefers the longest text; `None` without a preference.
    longest: Option<bool>,
    /// Parts of it prefer otherwise.
    mixed: bool,
    has_groups: bool,
    has_references: bool,
}

impl Traits {
    fn and(self, other: Traits) -> Traits {
        let clash = matches!((self.longest, other.longest), (Some(a), Some(b)) if a != b);
        Traits {
            longest: self.longest.or(other.longest),
            mixed: self.mixed || other.mixed || clash,
            has_groups: self.has_groups || other.has_groups,
            has_references: self.has_references || other.has_references,
        }
    }

    /// Whether nothing in the part prefers otherwise.
    fn agrees_with(self, longest: bool) -> bool {
        !self.mixed && self.longest.is_none_or(|own| own == longest)
    }

    fn is_plain(self) -> bool {
        !(self.mixed || self.has_groups || self.has_references)
    }
}

enum Kind {
    /// Nothing in it needs to be told apart.
    Plain(Node),
    Group(usize, usize),
    Sequence(Vec<usize>),
    Any(Vec<usize>),
    /// Rounds of a part. The node is the part's.
    Rounds {
        part: usize,
        node: Node,
        min: u32,
        max: Option<u32>,
    },
    Same {
        group: usize,
        min: u32,
        max: Option<u32>,
    },
}

struct Part {
    kind: Kind,
    traits: Traits,
    forward: Span,
    backward: Span,
}

/// A pattern in parts, each with its place in two automata.
pub(super) struct Parts {
    parts: Vec<Part>,
    root: usize,
    forward: Program,
    backward: Program,
}

/// Where groups have matched.
pub(super) type Groups = Vec<Option<(usize, usize)>>;

impl Parts {
    pub(super) fn new(parsed: &Parsed) -> Result<Parts, SqlError> {
        let mut parts = Parts {
            parts: vec![],
            root: 0,
            forward: Program::new(Way::Forward),
            backward: Program::new(Way::Backward),
        };
        parts.root = parts.part(&parsed.node, &parsed.groups);
        let mut forward = Program::new(Way::Forward);
        parts.compile(parts.root, 0, &mut forward, &parsed.groups)?;
        let mut backward = Program::new(Way::Backward);
        parts.compile(parts.root, 0, &mut backward, &parsed.groups)?;
        parts.forward = forward;
        parts.backward = backward;
        Ok(parts)
    }

    fn push(&mut self, kind: Kind, traits: Traits) -> usize {
        self.parts.push(Part {
            kind,
            traits,
            forward: Span::default(),
            backward: Span::default(),
        });
        self.parts.len() - 1
    }

    fn part(&mut self, node: &Node, groups: &[Node]) -> usize {
        match node {
            Node::One(_) | Node::Always(_) => {
                self.push(Kind::Plain(node.clone()), Traits::default())
            }
            Node::Group(number) => {
                let inner = self.part(&groups[*number], groups);
                let traits = Traits {
                    has_groups: true,
                    ..self.parts[inner].traits
                };
                self.push(Kind::Group(*number, inner), traits)
            }
            Node::Any(nodes) => {
                let mut traits = Traits {
                    longest: Some(true),
                    ..Traits::default()
                };
                let mut branches = vec![];
                for node in nodes {
                    let branch = self.part(node, groups);
                    traits = traits.and(self.parts[branch].traits);
                    branches.push(branch);
                }
                self.push(Kind::Any(branches), traits)
            }
            Node::All(nodes) => self.sequence(nodes, groups),
            Node::Same(_) | Node::Repeat { .. } => {
                self.sequence(std::slice::from_ref(node), groups)
            }
        }
    }

    fn sequence(&mut self, nodes: &[Node], groups: &[Node]) -> usize {
        let mut parts = vec![];
        let mut all = Traits::default();
        // Plain nodes that follow each other are one part.
        let (mut plain, mut traits) = (vec![], Traits::default());
        for node in nodes {
            let (atom, min, max, longest) = match node {
                Node::Repeat {
                    node,
                    min,
                    max,
                    longest,
                } => (&**node, *min, *max, *longest),
                node => (node, 1, Some(1), None),
            };
            if max == Some(0) {
                continue;
            }
            let quantifier = Traits {
                longest,
                ..Traits::default()
            };
            let before = self.parts.len();
            let inner = match atom {
                Node::Same(_) => None,
                atom => Some(self.part(atom, groups)),
            };
            let of_atom = inner.map_or(
                Traits {
                    has_references: true,
                    ..Traits::default()
                },
                |inner| self.parts[inner].traits,
            );
            let together = traits.and(quantifier).and(of_atom);
            let of_part = quantifier.and(of_atom);
            all = all.and(of_part);
            if together.is_plain() {
                self.parts.truncate(before);
                plain.push(node.clone());
                traits = together;
                continue;
            }
            if !plain.is_empty() {
                let node = Node::All(std::mem::take(&mut plain));
                parts.push(self.push(Kind::Plain(node), std::mem::take(&mut traits)));
            }
            let part = match (atom, inner) {
                (Node::Same(group), _) => {
                    let group = *group;
                    self.push(Kind::Same { group, min, max }, of_part)
                }
                (_, Some(inner))
                    if (min, max) == (1, Some(1))
                        && longest.is_none_or(|longest| of_atom.agrees_with(longest)) =>
                {
                    inner
                }
                _ if !of_atom.has_groups && !of_atom.has_references => {
                    self.push(Kind::Plain(node.clone()), of_part)
                }
                // Only what the last round matches is kept.
                (atom, Some(inner)) if min > 0 && !of_atom.has_references => {
                    let rounds = Node::Repeat {
                        node: Box::new(atom.clone()),
                        min: min - 1,
                        max: max.map(|max| max - 1),
                        longest: None,
                    };
                    let preference = Traits {
                        longest: of_part.longest,
                        ..Traits::default()
                    };
                    let first = self.push(Kind::Plain(rounds), preference);
                    self.push(Kind::Sequence(vec![first, inner]), of_part)
                }
                (atom, inner) => {
                    let rounds = Kind::Rounds {
                        part: inner.unwrap_or_default(),
                        node: atom.clone(),
                        min,
                        max,
                    };
                    self.push(rounds, of_part)
                }
            };
            parts.push(part);
        }
        if parts.is_empty() {
            return self.push(Kind::Plain(Node::All(plain)), traits);
        }
        if !plain.is_empty() {
            parts.push(self.push(Kind::Plain(Node::All(plain)), traits));
        }
        self.push(Kind::Sequence(parts), all)
    }

    /// Adds a part to a program, before `next`; where it begins.
    fn compile(
        &mut self,
        part: usize,
        next: usize,
        program: &mut Program,
        groups: &[Node],
    ) -> Result<usize, SqlError> {
        let last = program.add_edge(next)?;
        let kind = std::mem::replace(&mut self.parts[part].kind, Kind::Any(vec![]));
        let first = match &kind {
            Kind::Plain(node) => program.add(node, last, groups)?,
            Kind::Group(_, inner) => self.compile(*inner, last, program, groups)?,
            Kind::Sequence(parts) => {
                let (mut next, is_forward) = (last, program.is_forward());
                let mut each = |part: &usize| {
                    next = self.compile(*part, next, program, groups)?;
                    Ok::<(), SqlError>(())
                };
                if is_forward {
                    parts.iter().rev().try_for_each(&mut each)?
                } else {
                    parts.iter().try_for_each(&mut each)?
                }
                next
            }
            Kind::Any(parts) => {
                let mut first = None;
                for part in parts {
                    let branch = self.compile(*part, last, program, groups)?;
                    first = Some(match first {
                        None => branch,
                        Some(others) => program.add_either(branch, others)?,
                    });
                }
                first.unwrap_or(last)
            }
            Kind::Rounds {
                part,
                node,
                min,
                max,
            } => {
                // For one round alone.
                self.compile(*part, 0, program, groups)?;
                program.add(&repeated(node.clone(), *min, *max), last, groups)?
            }
            Kind::Same { group, min, max } => {
                program.add(&repeated(Node::Same(*group), *min, *max), last, groups)?
            }
        };
        let part = &mut self.parts[part];
        part.kind = kind;
        let span = if program.is_forward() {
            &mut part.forward
        } else {
            &mut part.backward
        };
        *span = Span { first, last };
        Ok(first)
    }

    /// All places at which the pattern may match; back-references are not looked at.
    pub(super) fn starts(&self, subject: &Subject<'_, '_>) -> Result<Places, SqlError> {
        subject.places(&self.backward, self.parts[self.root].backward)
    }

    /// The match that begins here, with the groups if they are wanted.
    pub(super) fn match_at(
        &self,
        subject: &Subject<'_, '_>,
        from: usize,
        groups: &mut Groups,
    ) -> Result<Option<usize>, SqlError> {
        let root = &self.parts[self.root];
        let longest = root.traits.longest != Some(false);
        if root.traits.has_references {
            for end in self.ends(subject, self.root, from, subject.text.len(), None)? {
                groups.fill(None);
                if self.take_apart(subject, self.root, from, end, groups)? {
                    return Ok(Some(end));
                }
            }
            return Ok(None);
        }
        let mut end = None;
        let way = (from, subject.text.len());
        subject.run(&self.forward, root.forward, way, false, &mut |at| {
            end = Some(at);
            longest
        })?;
        if let Some(end) = end
            && !groups.is_empty()
        {
            self.take_apart(subject, self.root, from, end, groups)?;
        }
        Ok(end)
    }

    /// Where a part that begins here may end, its favorite first.
    fn ends(
        &self,
        subject: &Subject<'_, '_>,
        part: usize,
        from: usize,
        limit: usize,
        allowed: Option<&Places>,
    ) -> Result<Vec<usize>, SqlError> {
        let part = &self.parts[part];
        let mut ends = vec![];
        subject.run(
            &self.forward,
            part.forward,
            (from, limit),
            false,
            &mut |at| {
                if allowed.is_none_or(|places| places.has(at)) {
                    ends.push(at);
                }
                true
            },
        )?;
        if part.traits.longest != Some(false) {
            ends.reverse();
        }
        Ok(ends)
    }

    /// Finds the groups of a part that matches this text, as far as back-references allow; false if
    /// they do not.
    fn take_apart(
        &self,
        subject: &Subject<'_, '_>,
        part: usize,
        from: usize,
        to: usize,
        groups: &mut Groups,
    ) -> Result<bool, SqlError> {
        if self.parts[part].traits.is_plain() {
            return Ok(true);
        }
        match &self.parts[part].kind {
            Kind::Plain(_) => Ok(true),
            Kind::Group(number, inner) => {
                let fits = self.take_apart(subject, *inner, from, to, groups)?;
                if fits {
                    groups[*number] = Some((from, to));
                }
                Ok(fits)
            }
            Kind::Any(parts) => {
                for part in parts {
                    let mut matches = false;
                    let way = (from, to);
                    let span = self.parts[*part].forward;
                    subject.run(&self.forward, span, way, false, &mut |at| {
                        matches = at == to;
                        true
                    })?;
                    if matches && self.take_apart(subject, *part, from, to, groups)? {
                        return Ok(true);
                    }
                    self.forget(*part, groups);
                }
                Ok(false)
            }
            Kind::Sequence(parts) => self.sequence_apart(subject, parts, from, to, groups),
            Kind::Rounds { part, min, max, .. } => {
                let rounds = (*part, *min, *max);
                self.rounds_apart(subject, rounds, from, to, groups)
            }
            Kind::Same { group, min, max } => {
                let Some((first, last)) = groups[*group] else {
                    return Ok(false);
                };
                let (once, text) = (&subject.text[first..last], &subject.text[from..to]);
                Ok(subject.repeats(once, text, *min, *max))
            }
        }
    }

    fn sequence_apart(
        &self,
        subject: &Subject<'_, '_>,
        parts: &[usize],
        from: usize,
        to: usize,
        groups: &mut Groups,
    ) -> Result<bool, SqlError> {
        let last = parts.len() - 1;
        // For each part that has been taken: where it begins, and where else it could end.
        let mut taken: Vec<(usize, std::vec::IntoIter<usize>)> = vec![];
        let mut at = from;
        loop {
            let n = taken.len();
            let ends = if n == last {
                vec![to]
            } else {
                let rest = Span {
                    first: self.parts[parts[last]].backward.first,
                    last: self.parts[parts[n + 1]].backward.last,
                };
                let mut allowed = Places::new(at, to);
                subject.run(&self.backward, rest, (to, at), false, &mut |at| {
                    allowed.add(at);
                    true
                })?;
                self.ends(subject, parts[n], at, to, Some(&allowed))?
            };
            taken.push((at, ends.into_iter()));
            // The next end of the last part that has one.
            loop {
                let n = taken.len() - 1;
                let Some((begin, ends)) = taken.last_mut() else {
                    return Ok(false);
                };
                let begin = *begin;
                match ends.next() {
                    Some(end) => {
                        if self.take_apart(subject, parts[n], begin, end, groups)? {
                            at = end;
                            break;
                        }
                        self.forget(parts[n], groups);
                    }
                    None => {
                        self.forget(parts[n], groups);
                        taken.pop();
                        if taken.is_empty() {
                            return Ok(false);
                        }
                    }
                }
            }
            if taken.len() == parts.len() {
                return Ok(true);
            }
        }
    }

    fn rounds_apart(
        &self,
        subject: &Subject<'_, '_>,
        (part, min, max): (usize, u32, Option<u32>),
        from: usize,
        to: usize,
        groups: &mut Groups,
    ) -> Result<bool, SqlError> {
        if from == to && min == 0 {
            return Ok(true);
        }
        let min = min.max(1) as usize;
        let max = max.map_or(usize::MAX, |max| max as usize);
        // Combinations of position and round count that cannot reach the end.
        let mut dead = std::collections::HashSet::new();
        let mut taken: Vec<(usize, std::vec::IntoIter<usize>)> = vec![];
        let mut at = from;
        loop {
            let ends = self.ends(subject, part, at, to, None)?;
            taken.push((at, ends.into_iter()));
            loop {
                let n = taken.len();
                let Some((begin, ends)) = taken.last_mut() else {
                    return Ok(false);
                };
                let begin = *begin;
                match ends.next() {
                    Some(end) if end == to && n >= min => {
                        let mut fits = true;
                        let places: Vec<usize> = taken.iter().map(|t| t.0).chain([to]).collect();
                        for round in places.windows(2) {
                            self.forget(part, groups);
                            fits &= self.take_apart(subject, part, round[0], round[1], groups)?;
                        }
                        if fits {
                            return Ok(true);
                        }
                    }
                    // Rounds without text are only taken where there are too few.
                    Some(end) if n < max && (end > begin || n < min) => {
                        let key = (end, if max == usize::MAX { n.min(min) } else { n });
                        if !dead.contains(&key) {
                            at = end;
                            break;
                        }
                    }
                    Some(_) => {}
                    None => {
                        if !self.parts[part].traits.has_references {
                            dead.insert((
                                begin,
                                if max == usize::MAX {
                                    (n - 1).min(min)
                                } else {
                                    n - 1
                                },
                            ));
                        }
                        taken.pop();
                        if taken.is_empty() {
                            return Ok(false);
                        }
                    }
                }
            }
        }
    }

    /// Clears the groups of a part.
    fn forget(&self, part: usize, groups: &mut Groups) {
        match &self.parts[part].kind {
            Kind::Plain(_) | Kind::Same { .. } => {}
            Kind::Group(number, inner) => {
                groups[*number] = None;
                self.forget(*inner, groups);
            }
            Kind::Sequence(parts) | Kind::Any(parts) => {
                parts.iter().for_each(|part| self.forget(*part, groups));
            }
            Kind::Rounds { part, .. } => self.forget(*part, groups),
        }
    }
}

fn repeated(node: Node, min: u32, max: Option<u32>) -> Node {
    Node::Repeat {
        node: Box::new(node),
        min,
        max,
        longest: None,
    }
}
