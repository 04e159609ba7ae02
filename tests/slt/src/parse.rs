//! The part of the sqllogictest format that the files use, with two additions for files of our own:
//! `statement error` may name the SQLSTATE, and a `query` without types expects a row on each line,
//! its values divided by `|`.

use std::ops::Range;

use anyhow::{Context, Result, bail};

/// Which `skipif` and `onlyif` lines apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// Goes by `postgresql` and `clusterd`.
    Clusterd,
    Postgres,
}

impl Server {
    fn is_called(self, name: &str) -> bool {
        name == "postgresql" || (name == "clusterd" && self == Server::Clusterd)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sort {
    None,
    Rows,
    Values,
}

#[derive(Clone, Debug)]
pub enum Action {
    Succeeds,
    /// With this SQLSTATE, where one is given.
    Fails(Option<String>),
    /// Must give these values, or this many values with this hash; without types these rows.
    Query {
        types: Option<Vec<u8>>,
        sort: Sort,
        expected: Vec<String>,
    },
}

#[derive(Clone, Debug)]
pub struct Record {
    /// Line of the SQL, counted from 1.
    pub line: usize,
    /// The lines of what is expected, counted from 0.
    pub answer: Range<usize>,
    /// Is for this server only: no other can say what is right.
    pub own: bool,
    pub sql: String,
    pub action: Action,
}

/// The records of a file that concern this server, up to a `halt`.
pub fn records(text: &str, server: Server) -> Result<Vec<Record>> {
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    let mut records = Vec::new();
    let mut at = 0;
    while at < lines.len() {
        let end = (at..lines.len())
            .find(|n| lines[*n].is_empty())
            .unwrap_or(lines.len());
        if lines[at..end]
            .iter()
            .any(|l| l.split_whitespace().next() == Some("halt"))
            && applies(&lines[at..end], server)
        {
            break;
        }
        if let Some(record) =
            record(&lines[at..end], at, server).with_context(|| format!("line {}", at + 1))?
        {
            records.push(record);
        }
        at = end + 1;
    }
    Ok(records)
}

fn applies(block: &[&str], server: Server) -> bool {
    block.iter().all(|line| {
        let words: Vec<&str> = line.split_whitespace().take(2).collect();
        match words[..] {
            ["skipif", who] => !server.is_called(who),
            ["onlyif", who] => server.is_called(who),
            _ => true,
        }
    })
}

fn record(block: &[&str], first: usize, server: Server) -> Result<Option<Record>> {
    if !applies(block, server) {
        return Ok(None);
    }
    let is_prefix = |l: &str| {
        l.starts_with('#')
            || l.starts_with("skipif")
            || l.starts_with("onlyif")
            || l.starts_with("hash-threshold")
    };
    let Some(head) = block.iter().position(|l| !is_prefix(l)) else {
        return Ok(None);
    };
    let words: Vec<&str> = block[head].split_whitespace().collect();
    let body = &block[head + 1..];
    let divider = body.iter().position(|l| *l == "----").unwrap_or(body.len());
    let sql = body[..divider].join("\n");
    let action = match words[..] {
        ["statement", "ok", ..] => Action::Succeeds,
        ["statement", "error"] => Action::Fails(None),
        ["statement", "error", state, ..] => Action::Fails(Some(state.to_owned())),
        ["query", ref rest @ ..] => Action::Query {
            types: rest
                .first()
                .filter(|w| w.bytes().all(|b| b.is_ascii_uppercase()))
                .map(|types| types.bytes().collect()),
            sort: match rest {
                [.., "rowsort"] | [_, "rowsort", ..] => Sort::Rows,
                [_, "valuesort", ..] => Sort::Values,
                _ => Sort::None,
            },
            expected: body
                .get(divider + 1..)
                .unwrap_or_default()
                .iter()
                .map(|l| (*l).to_owned())
                .collect(),
        },
        _ => bail!("unknown record: {}", block[head]),
    };
    Ok(Some(Record {
        line: first + head + 2,
        answer: first + (head + divider + 2).min(block.len())..first + block.len(),
        own: block.contains(&"onlyif clusterd"),
        sql,
        action,
    }))
}
