//! The privilege matrix: statement × wrapper × role × kind of relation, for any server that speaks
//! PostgreSQL's protocol.
//!
//! `tests/data/privileges/README.md` describes the files. Each case runs in a transaction that is
//! rolled back, so the cases do not depend on each other.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tokio_postgres::Error;

use crate::sql::{Sql, Target, error_text, sqlstate};

/// The verdicts of all roles, one character each, by `relation: statement` or
/// `relation: statement @wrapper`.
pub type Verdicts = BTreeMap<String, String>;

const ALLOWED: char = '+';
const DENIED: char = '-';
const FAILED: char = '?';

/// The definition of a matrix.
pub struct Matrix {
    name: String,
    text: String,
}

/// A statement about one relation.
struct Case {
    key: String,
    /// The statement alone, and then in its wrappers, each with its key.
    forms: Vec<(String, String)>,
}

impl Matrix {
    /// Reads `NAME.matrix`.
    pub fn read(name: &str) -> Matrix {
        Matrix {
            name: name.to_owned(),
            text: read(&file(name, "matrix")),
        }
    }

    /// The verdicts of `NAME.EXTENSION`.
    pub fn recorded(&self, extension: &str) -> Verdicts {
        let text = read(&file(&self.name, extension));
        let pairs = content(&text).filter_map(|line| line.split_once(' '));
        pairs
            .map(|(verdicts, key)| (key.to_owned(), verdicts.to_owned()))
            .collect()
    }

    /// Replaces `NAME.EXTENSION`.
    pub fn record(&self, extension: &str, verdicts: &Verdicts) {
        let roles: Vec<&str> = self.pairs("roles").map(|(name, _)| name).collect();
        let mut text = format!("# Generated. The roles: {}\n", roles.join(" "));
        for (key, verdicts) in verdicts {
            text += &format!("{verdicts} {key}\n");
        }
        std::fs::write(file(&self.name, extension), text).expect("a file of verdicts");
    }

    /// Makes the roles and objects in a new server, and runs the cases that are `wanted`. Leaves
    /// out what fails for all roles, and wrappers that change no verdict.
    pub async fn run(&self, server: &Target, wanted: impl Fn(&str) -> bool) -> Verdicts {
        let sessions = self.set_up(server).await;
        let mut found = Verdicts::new();
        for case in self.cases().iter().filter(|case| wanted(&case.key)) {
            for (key, statement) in &case.forms {
                let mut verdicts = String::new();
                for (session, (role, _)) in sessions.iter().zip(self.pairs("roles")) {
                    verdicts.push(if statement.ends_with("from stdin") {
                        verdict_of_copy(server, role, statement).await
                    } else {
                        verdict(session, statement).await
                    });
                }
                if *key == case.key && verdicts.chars().all(|verdict| verdict == FAILED) {
                    break;
                }
                if found.get(&case.key) != Some(&verdicts) {
                    found.insert(key.clone(), verdicts);
                }
            }
        }
        found
    }

    /// A session for each role.
    async fn set_up(&self, server: &Target) -> Vec<Sql> {
        let admin = server.connect().await.expect("a session");
        let run = async |statement: &str| {
            let done = admin.run(statement).await;
            done.unwrap_or_else(|error| panic!("{statement}: {}", error_text(&error)));
        };
        for (role, _) in self.pairs("roles") {
            run(&format!("create role {role} login")).await;
        }
        for statement in self.section("setup") {
            run(&statement.replace("{database}", &server.dbname)).await;
        }
        let mut sessions = vec![];
        for (role, grants) in self.pairs("roles") {
            run(&grants
                .replace("{role}", role)
                .replace("{database}", &server.dbname))
            .await;
            sessions.push(server.connect_as(role, None).await.expect("a session"));
        }
        sessions
    }

    fn cases(&self) -> Vec<Case> {
        let has = |classes: &str, class: &str| classes.split(' ').any(|one| one == class);
        let mut cases = vec![];
        for (relation, classes) in self.pairs("relations") {
            let statements = self.pairs("statements");
            for (class, statement) in statements.filter(|(class, _)| has(classes, class)) {
                let key = format!("{relation}: {statement}");
                let statement = statement.replace("{r}", relation);
                let mut forms = vec![(key.clone(), statement.clone())];
                for (head, wrapper) in self.pairs("wrappers") {
                    let (name, classes) = head.split_once(' ').expect("a name and classes");
                    if has(classes, class) {
                        forms.push((format!("{key} @{name}"), wrapper.replace("{s}", &statement)));
                    }
                }
                cases.push(Case { key, forms });
            }
        }
        cases
    }

    fn section(&self, name: &str) -> impl Iterator<Item = &str> {
        let head = format!("[{name}]");
        let lines = content(&self.text).skip_while(move |line| *line != head);
        lines.skip(1).take_while(|line| !line.starts_with('['))
    }

    fn pairs(&self, section: &str) -> impl Iterator<Item = (&str, &str)> {
        self.section(section).map(|line| {
            let (head, rest) = line.split_once(':').expect("a line with a colon");
            (head, rest.trim())
        })
    }
}

/// The lines in which two sets of verdicts differ, as `found` has them.
pub fn differences(expected: &Verdicts, found: &Verdicts) -> Vec<String> {
    let missing = expected.keys().filter(|key| !found.contains_key(*key));
    let keys = found.keys().chain(missing);
    let differing = keys.filter(|key| expected.get(*key) != found.get(*key));
    let shown = |verdicts: &Verdicts, key: &str| {
        let plain = key.rsplit_once(" @").map_or(key, |(plain, _)| plain);
        let known = verdicts.get(key).or(verdicts.get(plain));
        known.map_or("fails", String::as_str).to_owned()
    };
    let line = |key: &String| {
        let (expected, found) = (shown(expected, key), shown(found, key));
        (expected != found).then(|| format!("{found} {key}\n{expected} expected"))
    };
    differing.filter_map(line).collect()
}

async fn verdict(session: &Sql, statement: &str) -> char {
    let done = attempt(session, statement).await;
    // Prepared statements outlive their transaction.
    let end = if statement.contains("prepare ") {
        "rollback; deallocate all"
    } else {
        "rollback"
    };
    session.run(end).await.expect("the end of the transaction");
    mark(done)
}

/// In a session of its own: after a COPY FROM that was refused, the driver loses track of the
/// answers.
async fn verdict_of_copy(server: &Target, role: &str, statement: &str) -> char {
    let session = server.connect_as(role, None).await.expect("a session");
    let done = attempt(&session, statement).await;
    if done.is_ok() {
        let ended = session.run("rollback").await;
        ended.expect("the end of the transaction");
    }
    mark(done)
}

fn mark(done: Result<(), Error>) -> char {
    match done {
        Ok(()) => ALLOWED,
        Err(error) if sqlstate(&error) == "42501" => DENIED,
        Err(_) => FAILED,
    }
}

async fn attempt(session: &Sql, statement: &str) -> Result<(), Error> {
    if !statement.starts_with("copy ") {
        return session.run(&format!("begin; {statement}")).await;
    }
    session.run("begin").await?;
    let client = session.client();
    if statement.ends_with("from stdin") {
        client.copy_in::<_, &[u8]>(statement).await.map(drop)
    } else {
        client.copy_out(statement).await.map(drop)
    }
}

fn file(name: &str, extension: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../data/privileges");
    folder.join(format!("{name}.{extension}"))
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn content(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}
