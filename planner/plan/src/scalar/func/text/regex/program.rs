//! Automata of patterns: at which places of a text do matches begin and end.

use super::parse::{Condition, Look, Node};
use super::syntax;
use crate::effort::effort;
use ::regex::{Regex, RegexBuilder};
use repr::SqlError;
use std::cell::OnceCell;

/// Steps of all programs of a pattern.
pub(super) const STEPS_MAX: usize = 200_000;

/// Characters of one place of a pattern.
pub(super) struct Set {
    /// A bit for each of the first 128 characters.
    ascii: u128,
    /// Matches the non-ASCII members, if there are any.
    others: Option<Regex>,
}

impl Set {
    /// `text` is as crate `regex` reads it.
    pub(super) fn new(text: &str, ignore_case: bool) -> Result<Set, SqlError> {
        let mut chars = text.chars();
        let only = match (chars.next(), chars.next(), chars.next()) {
            (Some(c), None, _) => Some(c),
            (Some('\\'), Some(c), None) if c.is_ascii_punctuation() => Some(c),
            _ => None,
        };
        if let Some(c) = only.filter(|c| c.is_ascii() && !ignore_case) {
            return Ok(Set {
                ascii: 1 << (c as u32),
                others: None,
            });
        }
        let regex = RegexBuilder::new(&format!("\\A{text}\\z"))
            .case_insensitive(ignore_case)
            .build()
            .map_err(|e| syntax::invalid(syntax::reason(&e.to_string())))?;
        let mut ascii = 0;
        let mut buffer = [0; 4];
        for code in 0..128u8 {
            if regex.is_match(char::from(code).encode_utf8(&mut buffer)) {
                ascii |= 1 << code;
            }
        }
        Ok(Set {
            ascii,
            others: Some(regex),
        })
    }

    /// Whether the sets are known to have no character in common.
    pub(super) fn has_none_of(&self, other: &Set) -> bool {
        self.ascii & other.ascii == 0 && (self.others.is_none() || other.others.is_none())
    }

    #[inline]
    pub(super) fn has(&self, c: char) -> bool {
        if c.is_ascii() {
            self.ascii >> (c as u32) & 1 == 1
        } else {
            self.others.as_ref().is_some_and(|regex| {
                let mut buffer = [0; 4];
                regex.is_match(c.encode_utf8(&mut buffer))
            })
        }
    }
}

#[derive(Clone, Copy)]
enum Step {
    /// Takes a character of this set.
    Take(usize, usize),
    Either(usize, usize),
    If(Condition, usize),
    /// Where a part ends.
    Edge(usize),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Forward,
    /// From the end of a match to its begin.
    Backward,
}

/// Where a part of a pattern begins and ends in a program.
#[derive(Clone, Copy, Default)]
pub(super) struct Span {
    pub(super) first: usize,
    pub(super) last: usize,
}

/// An automaton for a pattern. Parts of it can be run alone.
pub(super) struct Program {
    steps: Vec<Step>,
    way: Way,
}

impl Program {
    pub(super) fn new(way: Way) -> Program {
        Program {
            // Where everything ends.
            steps: vec![Step::Edge(0)],
            way,
        }
    }

    /// A program for one node.
    pub(super) fn of(node: &Node, way: Way, groups: &[Node]) -> Result<(Program, Span), SqlError> {
        let mut program = Program::new(way);
        let first = program.add(node, 0, groups)?;
        Ok((program, Span { first, last: 0 }))
    }

    pub(super) fn is_forward(&self) -> bool {
        self.way == Way::Forward
    }

    fn push(&mut self, step: Step) -> Result<usize, SqlError> {
        if self.steps.len() >= STEPS_MAX {
            return Err(syntax::too_complex());
        }
        self.steps.push(step);
        Ok(self.steps.len() - 1)
    }

    pub(super) fn add_edge(&mut self, next: usize) -> Result<usize, SqlError> {
        self.push(Step::Edge(next))
    }

    pub(super) fn add_either(&mut self, a: usize, b: usize) -> Result<usize, SqlError> {
        self.push(Step::Either(a, b))
    }

    /// Adds what matches the node and goes on at `next`; where that begins.
    pub(super) fn add(
        &mut self,
        node: &Node,
        next: usize,
        groups: &[Node],
    ) -> Result<usize, SqlError> {
        match node {
            Node::One(set) => self.push(Step::Take(*set, next)),
            Node::Always(condition) => self.push(Step::If(*condition, next)),
            // A back reference matches its group's pattern. Equality of the texts is checked later.
            Node::Group(number) | Node::Same(number) => self.add(&groups[*number], next, groups),
            Node::All(nodes) => {
                let (mut next, way) = (next, self.way);
                let mut each = |node| {
                    next = self.add(node, next, groups)?;
                    Ok::<(), SqlError>(())
                };
                match way {
                    Way::Forward => nodes.iter().rev().try_for_each(&mut each)?,
                    Way::Backward => nodes.iter().try_for_each(&mut each)?,
                }
                Ok(next)
            }
            Node::Any(nodes) => {
                let mut first = None;
                for node in nodes {
                    let branch = self.add(node, next, groups)?;
                    first = Some(match first {
                        None => branch,
                        Some(others) => self.push(Step::Either(branch, others))?,
                    });
                }
                Ok(first.unwrap_or(next))
            }
            Node::Repeat { node, min, max, .. } => {
                let mut first = next;
                match max {
                    None => {
                        first = self.push(Step::Either(next, next))?;
                        let body = self.add(node, first, groups)?;
                        self.steps[first] = Step::Either(body, next);
                    }
                    Some(max) => {
                        for _ in *min..*max {
                            let body = self.add(node, first, groups)?;
                            first = self.push(Step::Either(body, next))?;
                        }
                    }
                }
                for _ in 0..*min {
                    first = self.add(node, first, groups)?;
                }
                Ok(first)
            }
        }
    }
}

/// Places of a text from one on.
pub(super) struct Places {
    base: usize,
    bits: Vec<u64>,
}

impl Places {
    pub(super) fn new(from: usize, to: usize) -> Places {
        Places {
            base: from,
            bits: vec![0; (to - from) / 64 + 1],
        }
    }

    pub(super) fn add(&mut self, at: usize) {
        let at = at - self.base;
        self.bits[at / 64] |= 1 << (at % 64);
    }

    pub(super) fn has(&self, at: usize) -> bool {
        let at = at - self.base;
        self.bits[at / 64] >> (at % 64) & 1 == 1
    }

    /// The first place from here on.
    pub(super) fn next(&self, from: usize) -> Option<usize> {
        let from = from - self.base;
        let mut word = from / 64;
        let mut bits = self.bits.get(word)? & (u64::MAX << (from % 64));
        while bits == 0 {
            word += 1;
            bits = *self.bits.get(word)?;
        }
        Some(self.base + word * 64 + bits.trailing_zeros() as usize)
    }
}

/// Data shared by all automata of a pattern.
pub(super) struct Shared {
    pub(super) sets: Vec<Set>,
    pub(super) word: Set,
    pub(super) looks: Vec<Look>,
    pub(super) groups: Vec<Node>,
}

/// A text that is searched, and what is known of it.
pub(super) struct Subject<'r, 't> {
    pub(super) text: &'t str,
    shared: &'r Shared,
    /// Where the constraints match.
    looks: Vec<OnceCell<Places>>,
}

/// States in which an automaton is, each once.
#[derive(Default)]
struct States {
    list: Vec<usize>,
    /// Where in the list a step is, if it is there.
    index: Vec<usize>,
    seen: Vec<usize>,
}

impl States {
    fn new(steps: usize) -> States {
        States {
            list: vec![],
            index: vec![0; steps],
            seen: vec![],
        }
    }

    fn clear(&mut self) {
        self.list.clear();
        self.seen.clear();
    }

    /// Whether the step was not there.
    fn see(&mut self, step: usize) -> bool {
        let at = self.index[step];
        if self.seen.get(at) == Some(&step) {
            return false;
        }
        self.index[step] = self.seen.len();
        self.seen.push(step);
        true
    }
}

impl<'r, 't> Subject<'r, 't> {
    pub(super) fn new(text: &'t str, shared: &'r Shared) -> Self {
        Subject {
            text,
            shared,
            looks: shared.looks.iter().map(|_| OnceCell::new()).collect(),
        }
    }

    /// Runs from one place to the limit; `found` is told where matches end, and says whether to go
    /// on. With `anywhere` matches begin at all places on the way.
    pub(super) fn run(
        &self,
        program: &Program,
        span: Span,
        (from, limit): (usize, usize),
        anywhere: bool,
        found: &mut dyn FnMut(usize) -> bool,
    ) -> Result<(), SqlError> {
        let mut states = States::new(program.steps.len());
        let mut after = States::new(program.steps.len());
        let mut pending = vec![];
        let mut at = from;
        let mut done = self.enter(program, span, span.first, at, &mut states, &mut pending)?;
        loop {
            effort(8 + 4 * states.seen.len())?;
            if done && !found(at) {
                return Ok(());
            }
            let next = match program.way {
                _ if at == limit => None,
                Way::Forward => self.text[at..].chars().next(),
                Way::Backward => self.text[..at].chars().next_back(),
            };
            let Some(c) = next else { return Ok(()) };
            if states.list.is_empty() && !anywhere {
                return Ok(());
            }
            at = match program.way {
                Way::Forward => at + c.len_utf8(),
                Way::Backward => at - c.len_utf8(),
            };
            done = false;
            after.clear();
            for step in &states.list {
                if let Step::Take(set, next) = program.steps[*step]
                    && self.shared.sets[set].has(c)
                {
                    done |= self.enter(program, span, next, at, &mut after, &mut pending)?;
                }
            }
            if anywhere {
                done |= self.enter(program, span, span.first, at, &mut after, &mut pending)?;
            }
            std::mem::swap(&mut states, &mut after);
        }
    }

    /// Adds a step with all that follow it without a character; whether the end is among them.
    fn enter(
        &self,
        program: &Program,
        span: Span,
        step: usize,
        at: usize,
        states: &mut States,
        pending: &mut Vec<usize>,
    ) -> Result<bool, SqlError> {
        let mut done = false;
        pending.push(step);
        while let Some(step) = pending.pop() {
            if !states.see(step) {
                continue;
            }
            match program.steps[step] {
                Step::Take(..) => states.list.push(step),
                Step::Either(a, b) => pending.extend([b, a]),
                Step::If(condition, next) => {
                    if self.holds(condition, at)? {
                        pending.push(next);
                    }
                }
                Step::Edge(_) if step == span.last => done = true,
                Step::Edge(next) => pending.push(next),
            }
        }
        Ok(done)
    }

    fn holds(&self, condition: Condition, at: usize) -> Result<bool, SqlError> {
        let before = || self.text[..at].chars().next_back();
        let after = || self.text[at..].chars().next();
        let is_word = |c: Option<char>| c.is_some_and(|c| self.shared.word.has(c));
        Ok(match condition {
            Condition::TextStart => at == 0,
            Condition::TextEnd => at == self.text.len(),
            Condition::LineStart => before().is_none_or(|c| c == '\n'),
            Condition::LineEnd => after().is_none_or(|c| c == '\n'),
            Condition::WordStart => !is_word(before()) && is_word(after()),
            Condition::WordEnd => is_word(before()) && !is_word(after()),
            Condition::WordEdge => is_word(before()) != is_word(after()),
            Condition::NoWordEdge => is_word(before()) == is_word(after()),
            Condition::Look(number, positive) => {
                let places = &self.looks[number];
                if places.get().is_none() {
                    let look = &self.shared.looks[number];
                    let way = if look.behind {
                        Way::Forward
                    } else {
                        Way::Backward
                    };
                    let (program, span) = Program::of(&look.node, way, &self.shared.groups)?;
                    let _ = places.set(self.places(&program, span)?);
                }
                places.get().is_some_and(|places| places.has(at)) == positive
            }
        })
    }

    /// All places at which matches end, or begin if the program runs backward.
    pub(super) fn places(&self, program: &Program, span: Span) -> Result<Places, SqlError> {
        let mut places = Places::new(0, self.text.len());
        let way = match program.way {
            Way::Forward => (0, self.text.len()),
            Way::Backward => (self.text.len(), 0),
        };
        self.run(program, span, way, true, &mut |at| {
            places.add(at);
            true
        })?;
        Ok(places)
    }
}

impl Subject<'_, '_> {
    /// Whether the text is another one, repeated so often.
    pub(super) fn repeats(&self, once: &str, text: &str, min: u32, max: Option<u32>) -> bool {
        if once.is_empty() || text.is_empty() {
            return text.is_empty() && (once.is_empty() || min == 0);
        }
        let times = text.len() / once.len();
        text.len().is_multiple_of(once.len())
            && times >= min as usize
            && max.is_none_or(|max| times <= max as usize)
            && text
                .as_bytes()
                .chunks(once.len())
                .all(|part| part == once.as_bytes())
    }
}
