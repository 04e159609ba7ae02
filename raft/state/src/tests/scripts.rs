//! Scripts, one per property, in `tests/scripts`: log entries, their outcomes, and what can be read
//! afterwards.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::sync::Arc;

use goldenscript::{ArgumentConsumer, Context};
use repr::{ClusterId, GlobalId, NodeId, ReplicaId, Row, SchemaId, ShardId, Timestamp};

use super::build::{
    admit, batch, cluster, foreign_key, gateway, in_schema, index, init, key, row, sequence, table,
    temporary_schema, txn, write,
};
use crate::command::{CatalogOp, Check, Command, NodeOp, Outcome, Token, Txn, Write};
use crate::keys::{KeyOp, Keys, NodeKeys, SealedAuthority};
use crate::lock::{
    AdvisoryKey, IfLocked, LockObject, LockRequest, LockScope, LockTarget, Notification, ReadRow,
    Unlock,
};
use crate::node::{Authority, Leaving, Node, NodeStatus, Placement};
use crate::state::{DEFAULT_DATABASE, SequenceValue, Signal, State};
use catalog::SequencePosition;
use catalog::external::Sealed;
use catalog::lock_mode::RowLockMode;
use catalog::session::{Gateway, Session};
use catalog::temporary::OnCommit;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Executes the commands of a script. The index of an entry is printed before its outcomes.
struct Runner {
    state: State,
    txns: Vec<Txn>,
}

fn parse<T: std::str::FromStr<Err: Error + 'static>>(text: Option<&str>) -> Result<T> {
    Ok(text.ok_or("an argument is missing")?.parse()?)
}

/// SESSION/SEQ of gateway node 1, incarnation 1, or NODE.INCARNATION.SESSION/SEQ.
fn token(text: &str, base: u64) -> Result<Token> {
    let (session_text, seq) = text.split_once('/').ok_or("SESSION/SEQ")?;
    Ok(Token {
        session: session(session_text)?,
        seq: seq.parse()?,
        base,
    })
}

fn session(text: &str) -> Result<Session> {
    let parts = text
        .split('.')
        .map(str::parse)
        .collect::<std::result::Result<Vec<u64>, _>>()?;
    match parts[..] {
        [number] => Ok(Session {
            gateway: gateway(1, 1),
            number,
        }),
        [node, incarnation, number] => Ok(Session {
            gateway: gateway(node, incarnation),
            number,
        }),
        _ => Err("SESSION or NODE.INCARNATION.SESSION".into()),
    }
}

fn gateway_of(text: Option<&str>) -> Result<Gateway> {
    let (node, incarnation) = text
        .and_then(|text| text.split_once('.'))
        .ok_or("NODE.INCARNATION")?;
    Ok(gateway(node.parse()?, incarnation.parse()?))
}

fn keys(text: &str) -> Result<Vec<Vec<usize>>> {
    let columns = |key: &str| key.split('-').map(|c| Ok(c.parse()?)).collect();
    text.split('/')
        .filter(|key| !key.is_empty())
        .map(columns)
        .collect()
}

fn parse_row(a: Option<&str>, b: Option<&str>) -> Result<Row> {
    let b = if b == Some("null") {
        None
    } else {
        Some(parse(b)?)
    };
    Ok(row(parse(a)?, b))
}

impl Runner {
    fn new() -> Runner {
        Runner {
            state: State::new(),
            txns: vec![],
        }
    }

    fn apply(&mut self, command: &Command) -> String {
        let index = self.state.applied() + 1;
        let applied = self.state.apply(index, command);
        let mut output = format!("#{index}");
        applied
            .outcomes
            .iter()
            .for_each(|outcome| write!(output, " {}", show(outcome)).expect("a string takes all"));
        if applied.changes.nodes_changed {
            output += " nodes-changed";
        }
        for signal in &applied.changes.signals {
            output += &match signal {
                Signal::Notified(sent) => format!(" notified({} {})", sent.channel, sent.payload),
                Signal::Locked(session) => format!(" locked({})", show_session(session)),
                Signal::LocksLost(session) => format!(" lost({})", show_session(session)),
            };
        }
        output + "\n"
    }

    fn shard(&self, name: Option<&str>) -> Result<ShardId> {
        let name = name.ok_or("a table is missing")?;
        match name.parse() {
            Ok(id) => Ok(ShardId(id)),
            Err(_) => {
                let item = self
                    .state
                    .catalog()
                    .items
                    .values()
                    .find(|item| item.name == name);
                Ok(item
                    .and_then(|item| item.shard())
                    .ok_or("there is no such table")?)
            }
        }
    }

    /// One part of a transaction.
    fn op(&self, txn: &mut Txn, text: &str) -> Result<()> {
        let mut words = text.split(' ');
        let verb = words.next().unwrap_or_default();
        match verb {
            "insert" | "delete" => {
                let shard = self.shard(words.next())?;
                let diff = if verb == "insert" { 1 } else { -1 };
                txn.writes.push(write(
                    shard,
                    vec![(parse_row(words.next(), words.next())?, diff)],
                ));
            }
            "truncate" => txn.writes.push(Write {
                truncate: true,
                ..write(self.shard(words.next())?, vec![])
            }),
            "unchanged" => txn.checks.push(Check::ShardUnchanged {
                shard: self.shard(words.next())?,
                since: parse(words.next())?,
            }),
            "key" => txn.checks.push(Check::KeyUnchanged {
                shard: self.shard(words.next())?,
                space: parse(words.next())?,
                key: key(parse(words.next())?),
                since: parse(words.next())?,
            }),
            // A foreign key refers to a key, or the key is removed; `*` for many keys.
            "refers-to" | "removes" => {
                let shard = self.shard(words.next())?;
                let constraint = GlobalId(parse(words.next())?);
                let key = match words.next() {
                    Some("*") => None,
                    text => Some(key(parse(text)?)),
                };
                let since = parse(words.next())?;
                txn.checks.push(match verb {
                    "removes" => Check::KeyRemoved {
                        shard,
                        constraint,
                        key,
                        since,
                    },
                    _ => Check::KeyReferenced {
                        shard,
                        constraint,
                        key,
                        since,
                    },
                });
            }
            "catalog" => txn.checks.push(Check::CatalogUnchanged {
                version: parse(words.next())?,
            }),
            "planned" => txn
                .schema
                .push((GlobalId(parse(words.next())?), parse(words.next())?)),
            "table" => {
                let (id, name) = (
                    parse(words.next())?,
                    words.next().ok_or("a name is missing")?,
                );
                let keys = keys(words.next().unwrap_or_default())?;
                let keys: Vec<&[usize]> = keys.iter().map(|key| &key[..]).collect();
                txn.catalog_ops
                    .push(CatalogOp::CreateItem(table(id, name, &keys)));
            }
            "index" => {
                let (id, name) = (
                    parse(words.next())?,
                    words.next().ok_or("a name is missing")?,
                );
                let (on, cluster) = (parse(words.next())?, ClusterId(parse(words.next())?));
                txn.catalog_ops
                    .push(CatalogOp::CreateItem(index(id, name, on, cluster)));
            }
            // temporary ID SESSION: the schema of the session's temporary objects.
            "temporary" => {
                let id = SchemaId(parse(words.next())?);
                let session = session(words.next().ok_or("a session is missing")?)?;
                txn.catalog_ops.push(CatalogOp::CreateTemporarySchema {
                    schema: temporary_schema(id),
                    session,
                });
            }
            // in SCHEMA: the object that was created last is created there.
            "in" => {
                let schema = SchemaId(parse(words.next())?);
                if let Some(CatalogOp::CreateItem(item)) = txn.catalog_ops.last_mut() {
                    *item = in_schema(item, schema);
                }
            }
            "empties" => txn.catalog_ops.push(CatalogOp::OnCommit {
                table: GlobalId(parse(words.next())?),
                action: OnCommit::DeleteRows,
            }),
            // refers ID TABLE REFERENCED KEY; ID 0 removes the foreign keys of the table.
            "refers" => {
                let (id, table) = (parse::<u64>(words.next())?, parse(words.next())?);
                let (references, key) = (parse(words.next())?, parse(words.next())?);
                let rule = foreign_key(id, GlobalId(references), GlobalId(key));
                txn.catalog_ops.push(CatalogOp::SetRules {
                    table: GlobalId(table),
                    rules: if id == 0 { vec![] } else { vec![rule] },
                });
            }
            "drop" => {
                let ids = words
                    .by_ref()
                    .map(|id| Ok(GlobalId(id.parse()?)))
                    .collect::<Result<Vec<_>>>()?;
                txn.catalog_ops.push(CatalogOp::DropItems(ids));
            }
            // retain ID [MICROSECONDS]
            "retain" => txn.catalog_ops.push(CatalogOp::Retain {
                item: GlobalId(parse(words.next())?),
                for_us: words.next().map(str::parse).transpose()?,
            }),
            "rename" => {
                let id = GlobalId(parse(words.next())?);
                txn.catalog_ops.push(CatalogOp::RenameItem {
                    id,
                    name: words.next().ok_or("a name is missing")?.to_owned(),
                });
            }
            // cluster ID REPLICA... creates, resize ID REPLICA... changes.
            "cluster" | "resize" => {
                let id = parse(words.next())?;
                let replicas = words.by_ref().map(|word| Ok(ReplicaId(word.parse()?)));
                let cluster = cluster(id, replicas.collect::<Result<_>>()?);
                txn.catalog_ops.push(if verb == "cluster" {
                    CatalogOp::CreateCluster(cluster)
                } else {
                    CatalogOp::UpdateCluster(cluster)
                });
            }
            "keep" => {
                let id = ClusterId(parse(words.next())?);
                txn.catalog_ops.push(CatalogOp::KeepReplicas(id));
            }
            "processes" => txn.catalog_ops.push(CatalogOp::SetProcesses {
                cluster: ClusterId(parse(words.next())?),
                processes: parse(words.next())?,
            }),
            // allow CLUSTER NODE...
            "allow" => {
                let cluster = ClusterId(parse(words.next())?);
                let nodes = words.by_ref().map(|word| Ok(NodeId(word.parse()?)));
                let nodes = nodes.collect::<Result<_>>()?;
                txn.catalog_ops
                    .push(CatalogOp::AllowNodes { cluster, nodes });
            }
            "drop-cluster" => {
                let id = ClusterId(parse(words.next())?);
                txn.catalog_ops.push(CatalogOp::DropCluster(id));
            }
            // sequence ID NAME [INCREMENT MIN MAX [cycle]]
            "sequence" => {
                let (id, name) = (
                    parse(words.next())?,
                    words.next().ok_or("a name is missing")?,
                );
                let numbers = words.by_ref().take(3).map(|word| Ok(word.parse()?));
                let numbers = numbers.collect::<Result<Vec<i64>>>()?;
                let cycle = words.next() == Some("cycle");
                txn.catalog_ops
                    .push(CatalogOp::CreateItem(sequence(id, name, &numbers, cycle)));
            }
            // set ID [LAST_VALUE [called]]
            "set" => {
                let id = GlobalId(parse(words.next())?);
                let value = words.next().map(str::parse).transpose()?;
                let is_called = words.next() == Some("called");
                let to = value.map(|last_value| SequencePosition {
                    last_value,
                    is_called,
                });
                txn.catalog_ops
                    .push(CatalogOp::SetSequence { sequence: id, to });
            }
            // numbers ID SET_AT: numbers of a reservation were used.
            "numbers" => txn.checks.push(Check::SequenceUnchanged {
                sequence: GlobalId(parse(words.next())?),
                set_at: parse(words.next())?,
            }),
            // lock WAY SCOPE TARGET..., with a way of `wait`, `refuse` or `skip-WANTED-ENOUGH`.
            "lock" => {
                let way = words.next().unwrap_or_default();
                let counts = way.strip_prefix("skip-").and_then(|c| c.split_once('-'));
                let otherwise = match (way, counts) {
                    ("wait", _) => IfLocked::Wait,
                    (_, Some((wanted, enough))) => IfLocked::Skip {
                        wanted: wanted.parse()?,
                        enough: enough.parse()?,
                    },
                    (_, None) => IfLocked::Refuse,
                };
                let scope = match words.next() {
                    Some("session") => LockScope::Session,
                    _ => LockScope::Transaction,
                };
                let choices = words.by_ref().map(|word| Ok(vec![self.target(word)?]));
                txn.catalog_ops.push(CatalogOp::Lock(Box::new(LockRequest {
                    pid: txn.token.session.number as i32,
                    scope,
                    choices: choices.collect::<Result<_>>()?,
                    otherwise,
                })));
            }
            "unlock" => txn.catalog_ops.push(CatalogOp::Unlock(match words.next() {
                Some("transaction") => Unlock::Transaction,
                Some("session") => Unlock::Session,
                Some("request") => Unlock::Request,
                Some(target) => {
                    let LockTarget { object, mode, .. } = self.target(target)?;
                    Unlock::One(object, mode)
                }
                None => return Err("what?".into()),
            })),
            "held" => txn.checks.push(Check::LocksHeld {
                session: txn.token.session,
                since: parse(words.next())?,
            }),
            "notify" => {
                let sent = Notification {
                    database: DEFAULT_DATABASE,
                    channel: words.next().unwrap_or_default().to_owned(),
                    payload: words.next().unwrap_or_default().to_owned(),
                    pid: 1,
                };
                txn.catalog_ops.push(CatalogOp::Notify(Arc::new(sent)));
            }
            "staged" => txn.staged = parse(words.next())?,
            verb => return Err(format!("unknown part {verb}").into()),
        }
        if words.next().is_some() {
            Err(format!("too many words in {text}").into())
        } else {
            Ok(())
        }
    }

    /// `7` and `7s` are an advisory lock and its shared form, `t:5@2000` is the row with key 5 as
    /// it was at 2000.
    fn target(&self, text: &str) -> Result<LockTarget> {
        let (text, mode) = match text.strip_suffix('s') {
            Some(text) => (text, RowLockMode::Share),
            None => (text, RowLockMode::Update),
        };
        let Some((table, row)) = text.split_once(':') else {
            let key = AdvisoryKey::One(text.parse()?);
            return Ok(LockTarget {
                object: LockObject::Advisory {
                    database: DEFAULT_DATABASE,
                    key,
                },
                mode,
                read: None,
            });
        };
        let (row, since) = row.split_once('@').ok_or("TABLE:KEY@TIME")?;
        let (shard, key) = (self.shard(Some(table))?, key(row.parse()?));
        let object = LockObject::Row {
            shard,
            space: 0,
            key: key.hash64(),
        };
        let since = since.parse()?;
        Ok(LockTarget {
            object,
            mode,
            read: Some(ReadRow { key, since }),
        })
    }

    fn locks(&self) -> String {
        let entries = self.state.locks().entries();
        let lines = entries.map(|entry| {
            let what = match entry.object {
                LockObject::Advisory { key, .. } => format!("{key:?}"),
                LockObject::Row { shard, .. } => format!("row of {shard}"),
                LockObject::Table { shard } => format!("all rows of {shard}"),
                LockObject::Sequence { .. }
                | LockObject::CommitGate { .. }
                | LockObject::Turn { .. } => unreachable!("only the lock manager has these"),
            };
            let (session, mode) = (show_session(&entry.session), entry.mode);
            let verb = if entry.granted { "has" } else { "wants" };
            format!("{session} {verb} {what} {mode:?}\n")
        });
        lines.collect()
    }

    fn read(&self, args: &mut ArgumentConsumer<'_>) -> Result<String> {
        let shard = self.shard(args.next_pos())?;
        let ts: Timestamp = args
            .next_pos()
            .map_or(Ok(self.state.last_ts()), str::parse)?;
        let found = match self.state.readable(shard, ts) {
            Ok(found) => found,
            Err(error) => return Ok(format!("{error}\n")),
        };
        let mut output = format!("at {ts}:");
        found.for_each(ts, |row, diff| {
            let times = if diff == 1 {
                String::new()
            } else {
                format!(" x{diff}")
            };
            write!(
                output,
                " ({}, {}){times}",
                row.column(0).unwrap_int32(),
                show_int(row.column(1))
            )
            .expect("a string takes all");
        });
        Ok(output + "\n")
    }

    fn show(&self) -> String {
        let mut output = format!(
            "last_ts={} catalog={} floor={}\n",
            self.state.last_ts(),
            self.state.catalog().version,
            self.state.read_floor()
        );
        for shard in self.state.shards() {
            let since = self.state.since(shard.id()).expect("it is there");
            writeln!(output, "{} since={since} rows={}", shard.id(), shard.rows())
                .expect("a string takes all");
        }
        for id in self.state.catalog().items.keys() {
            if let Some(value) = self.state.sequence(*id) {
                let SequencePosition {
                    last_value,
                    is_called,
                } = value.position;
                let SequenceValue { set_at, .. } = value;
                writeln!(
                    output,
                    "{id} last_value={last_value} is_called={is_called} set_at={set_at}"
                )
                .expect("a string takes all");
            }
        }
        for (session, schema) in self.state.catalog().temporary.schemas() {
            let Session { gateway, number } = session;
            let Gateway { node, incarnation } = gateway;
            let tables = self.state.catalog().on_commit(&session);
            let tables: Vec<_> = tables.map(|(table, action)| (table.id.0, action)).collect();
            writeln!(
                output,
                "{schema} of session {}.{incarnation}.{number} on commit {tables:?}",
                node.0
            )
            .expect("a string takes all");
        }
        for (cluster, hold) in self.state.holds().inputs() {
            writeln!(
                output,
                "hold {cluster} incarnation={} {:?}",
                hold.incarnation, hold.frontiers
            )
            .expect("a string takes all");
        }
        output
    }

    fn nodes(&self) -> String {
        let state = &self.state;
        let mut lines = vec![];
        for node in state.members().nodes().values() {
            let Node {
                id,
                mesh_addr,
                sql_addr,
                http_addr,
                public_key,
                status,
                incarnation,
                version,
            } = &**node;
            let key = String::from_utf8_lossy(public_key);
            let line = format!(
                "{id} {} incarnation={incarnation} key={key} {mesh_addr} {sql_addr} {http_addr} {version}",
                status.name()
            );
            lines.push(line.trim_end().to_owned());
        }
        for (hash, token) in state.members().tokens() {
            lines.push(format!("token {}.. {token:?}", hash[0]));
        }
        for (cluster, placement) in state.members().placements() {
            let sized = state.members().is_sized_by_user(*cluster);
            let founders = state.members().founders(*cluster);
            lines.push(format!(
                "{cluster} sized_by_user={sized} {placement:?} founders {founders:?}"
            ));
            for (replica, Leaving { node, workers }) in state.members().leaving(*cluster) {
                lines.push(format!("{replica} leaves {node} workers={workers}"));
            }
        }
        let clusters = || state.catalog().clusters.values();
        for cluster in clusters().filter(|cluster| cluster.processes > 1) {
            lines.push(format!(
                "{} has {} processes",
                cluster.id, cluster.processes
            ));
        }
        for (replica, nodes) in state.members().process_nodes() {
            lines.push(format!("{replica} runs on {nodes:?}"));
        }
        for cluster in clusters().filter(|cluster| !cluster.allowed_nodes.is_empty()) {
            lines.push(format!("{} allows {:?}", cluster.id, cluster.allowed_nodes));
        }
        if let Some(authority) = state.members().authority() {
            lines.push(format!("{authority:?}"));
        }
        if let Some(authority) = state.members().server_authority() {
            lines.push(format!("servers: {authority:?}"));
        }
        if *state.members().keys() != Keys::default() {
            let signs = state
                .members()
                .signing_authority()
                .map(|(number, _)| number);
            lines.push(format!("{:?} signs={signs:?}", state.members().keys()));
        }
        lines.push(format!("next {}", state.members().next_node_id()));
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    fn restore(&mut self) -> Result<()> {
        let mut bytes = vec![];
        self.state.write_snapshot(&mut bytes)?;
        self.state = State::read_snapshot(&mut &bytes[..])?;
        Ok(())
    }
}

fn show_session(session: &Session) -> String {
    format!("{}.{}", session.gateway.node.0, session.number)
}

fn show_int(datum: repr::Datum<'_>) -> String {
    if datum.is_null() {
        "null".into()
    } else {
        datum.unwrap_int32().to_string()
    }
}

fn show(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Committed { ts } => format!("committed@{ts}"),
        Outcome::Stale { .. } => "stale".into(),
        Outcome::Conflict { shard } => format!(
            "conflict({})",
            shard.map_or("catalog".into(), |shard| shard.to_string())
        ),
        Outcome::UniqueViolation { shard, space, key } => {
            format!("duplicate({shard} key{space} {})", show_int(key.column(0)))
        }
        Outcome::CatalogMoved => "catalog-moved".into(),
        Outcome::NameTaken { name } => format!("name-taken({name})"),
        Outcome::TokenExpired => "token-expired".into(),
        Outcome::Invalid { reason } => format!("invalid({reason})"),
        Outcome::TooLarge { limit_bytes } => format!("too-large({limit_bytes})"),
        Outcome::NoSpace => "no-space".into(),
        Outcome::Reserved(reserved) => format!(
            "reserved({}..{} set_at={})",
            reserved.first,
            reserved
                .last()
                .map_or("ended".into(), |last| last.to_string()),
            reserved.set_at
        ),
        Outcome::SequenceMoved { sequence } => format!("sequence-moved({sequence})"),
        Outcome::NotLocked(why) => format!("not-locked({why:?})"),
    }
}

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &goldenscript::Command, _: &Context) -> Result<String> {
        let mut args = command.consume_args();
        let output = match command.name.as_str() {
            "init" => self.apply(&init()),
            // txn TOKEN [base=N] PART...: waits for the next batch.
            "txn" => {
                let base = args
                    .take_key("base")
                    .map_or(Ok(self.state.applied()), str::parse)?;
                let mut next = txn(token(args.next_pos().ok_or("a token is missing")?, base)?);
                while let Some(part) = args.next_pos() {
                    self.op(&mut next, part)?;
                }
                self.txns.push(next);
                String::new()
            }
            "batch" => {
                let txns = std::mem::take(&mut self.txns);
                self.apply(&batch(parse(args.next_pos())?, txns))
            }
            "close" => self.apply(&Command::Close {
                wall_us: parse(args.next_pos())?,
            }),
            // stage TOKEN NUMBER PART...
            "stage" => {
                let token = token(
                    args.next_pos().ok_or("a token is missing")?,
                    self.state.applied(),
                )?;
                let number = parse(args.next_pos())?;
                let mut parts = txn(token);
                while let Some(part) = args.next_pos() {
                    self.op(&mut parts, part)?;
                }
                self.apply(&Command::Stage {
                    token,
                    number,
                    writes: parts.writes,
                })
            }
            // end SESSION...
            "end" => {
                let mut sessions = Vec::new();
                while let Some(name) = args.next_pos() {
                    sessions.push(session(name)?);
                }
                self.apply(&match sessions[..] {
                    [session] => Command::EndSession { session },
                    _ => Command::EndSessions { sessions },
                })
            }
            // End more than a thousand sessions, so that the oldest is no longer remembered.
            "end-many" => {
                for number in 0..2000 {
                    self.apply(&Command::EndSession {
                        session: Session {
                            gateway: gateway(1, 1),
                            number: 100_000 + number,
                        },
                    });
                }
                String::new()
            }
            "started" => self.apply(&Command::GatewayStarted {
                gateway: gateway_of(args.next_pos())?,
            }),
            "lease" => {
                let gateway = gateway_of(args.next_pos())?;
                let oldest = args.next_pos().map(str::parse).transpose()?;
                self.apply(&Command::Lease { gateway, oldest })
            }
            "expire" => self.apply(&Command::ExpireLease {
                gateway: gateway_of(args.next_pos())?,
            }),
            "holds" => {
                let incarnation = parse(args.take_key("incarnation"))?;
                let cluster = ClusterId(parse(args.next_pos())?);
                let mut frontiers = BTreeMap::new();
                while let Some((shard, ts)) = args.next_key() {
                    frontiers.insert(ShardId(shard.parse()?), ts.parse()?);
                }
                self.apply(&Command::Holds {
                    cluster,
                    incarnation,
                    frontiers,
                })
            }
            // admit NODE KEY [token=N] [wall=US]
            "admit" => {
                let token = args.take_key("token").map(str::parse).transpose()?;
                let wall_us = args.take_key("wall").map_or(Ok(0), str::parse)?;
                let node = NodeId(parse(args.next_pos())?);
                let key = args.next_pos().ok_or("a key is missing")?;
                self.apply(&admit(node, key, token, wall_us))
            }
            "node-started" => {
                let node = NodeId(parse(args.next_pos())?);
                let incarnation = parse(args.next_pos())?;
                let host = args.next_pos().unwrap_or("host");
                self.apply(&Command::Node(NodeOp::Started {
                    node,
                    incarnation,
                    mesh_addr: format!("{host}:2100"),
                    sql_addr: format!("{host}:6875"),
                    http_addr: format!("{host}:6876"),
                    version: "1".into(),
                }))
            }
            "status" => {
                let node = NodeId(parse(args.next_pos())?);
                let status = match args.next_pos() {
                    Some("active") => NodeStatus::Active,
                    Some("draining") => NodeStatus::Draining,
                    Some("removed") => NodeStatus::Removed,
                    _ => return Err("a status is missing".into()),
                };
                self.apply(&Command::Node(NodeOp::SetStatus { node, status }))
            }
            "token" => {
                let hash = [parse(args.next_pos())?; 32];
                let expires_us = parse(args.next_pos())?;
                self.apply(&Command::Node(NodeOp::Token { hash, expires_us }))
            }
            "authority" => {
                let key_pem = args.next_pos().ok_or("a key is missing")?.to_owned();
                self.apply(&Command::Authority(Authority {
                    certificate: vec![1],
                    key_pem,
                }))
            }
            // key NUMBER NODE
            "key" => {
                let number = parse(args.next_pos())?;
                let node = NodeId(parse(args.next_pos())?);
                let hash = [number as u8; 32];
                self.apply(&Command::Keys(KeyOp::Add { number, hash, node }))
            }
            // has NODE SECRETS TRUSTS CERTIFICATE
            "has" => {
                let node = NodeId(parse(args.next_pos())?);
                let keys = NodeKeys {
                    secrets: parse(args.next_pos())?,
                    trusts: parse(args.next_pos())?,
                    certificate: parse(args.next_pos())?,
                };
                self.apply(&Command::Keys(KeyOp::Has { node, keys }))
            }
            // mesh-authority NUMBER KEY
            "mesh-authority" => {
                let number = parse(args.next_pos())?;
                let key = parse(args.next_pos())?;
                let bytes = vec![1];
                let authority = SealedAuthority {
                    certificate: vec![1, 2],
                    key: Sealed { key, bytes },
                };
                self.apply(&Command::Keys(KeyOp::Authority { number, authority }))
            }
            "renew" => self.apply(&Command::Keys(KeyOp::Renew {
                secrets: true,
                authority: true,
            })),
            "server-authority" => {
                let key_pem = args.next_pos().ok_or("a key is missing")?.to_owned();
                self.apply(&Command::ServerAuthority(Authority {
                    certificate: vec![1, 2],
                    key_pem,
                }))
            }
            // place CLUSTER incarnation=N voters=NODE-NODE [REPLICA=NODE[-NODE]...]...
            "place" => {
                let incarnation = parse(args.take_key("incarnation"))?;
                let voters = args.take_key("voters").unwrap_or_default().split('-');
                let voters = voters.filter(|node| !node.is_empty());
                let voters = voters.map(|node| Ok(NodeId(node.parse()?)));
                let voters = voters.collect::<Result<_>>()?;
                let cluster = ClusterId(parse(args.next_pos())?);
                let mut replicas = BTreeMap::new();
                let mut processes = BTreeMap::new();
                while let Some((replica, nodes)) = args.next_key() {
                    let replica = ReplicaId(replica.parse()?);
                    let nodes = nodes.split('-').map(|node| Ok(NodeId(node.parse()?)));
                    let nodes: Vec<NodeId> = nodes.collect::<Result<_>>()?;
                    replicas.insert(replica, nodes[0]);
                    if nodes.len() > 1 {
                        processes.insert(replica, nodes);
                    }
                }
                let placement = Placement {
                    incarnation,
                    replicas,
                    voters,
                };
                if processes.is_empty() {
                    self.apply(&Command::Place { cluster, placement })
                } else {
                    self.apply(&Command::PlaceProcesses {
                        cluster,
                        placement,
                        processes,
                    })
                }
            }
            // dismiss CLUSTER REPLICA...
            "dismiss" => {
                let cluster = ClusterId(parse(args.next_pos())?);
                let mut replicas = vec![];
                while let Some(replica) = args.next_pos() {
                    replicas.push(ReplicaId(replica.parse()?));
                }
                self.apply(&Command::Dismiss { cluster, replicas })
            }
            "reserve" => self.apply(&Command::ReserveNumbers {
                sequence: GlobalId(parse(args.next_pos())?),
                wanted: parse(args.next_pos())?,
            }),
            // return ID RESERVED_AT LAST_VALUE: the numbers after it.
            "return" => self.apply(&Command::ReturnNumbers {
                sequence: GlobalId(parse(args.next_pos())?),
                reserved_at: parse(args.next_pos())?,
                position: SequencePosition {
                    last_value: parse(args.next_pos())?,
                    is_called: true,
                },
            }),
            "end-locks" => self.apply(&Command::EndLocks {
                gateway: gateway_of(args.next_pos())?,
            }),
            "locks" => self.locks(),
            "nodes" => self.nodes(),
            "restore" => {
                self.restore()?;
                String::new()
            }
            // retained [TIME]: what retains history, and the indexes that lack that time.
            "retained" => {
                let mut output = String::new();
                for id in self.state.catalog().items.keys() {
                    if let Some(from) = self.state.retained_from(*id) {
                        writeln!(output, "{id} from {from}")?;
                    }
                }
                if let Some(ts) = args.next_pos() {
                    let lacking = self.state.indexes_without(ts.parse()?);
                    writeln!(output, "not at {ts}: {lacking:?}")?;
                }
                output
            }
            "read" => self.read(&mut args)?,
            "show" => self.show(),
            name => return Err(format!("unknown command {name}").into()),
        };
        args.reject_next()?;
        Ok(output)
    }
}

/// Where the scripts are.
const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts");

#[test]
fn scripts() -> std::io::Result<()> {
    scripts::run_all(DIR, Runner::new)
}

#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_are_caught() -> std::io::Result<()> {
    let bugs = [
        ("h8", "holds_keep_history_and_never_go_back"),
        ("h12", "ddl_and_writes_exclude_each_other"),
        ("h13", "retries_are_answered_not_executed"),
        ("h22", "phantoms_conflict"),
        ("h31", "phantoms_conflict"),
        ("h32", "batch_of_mixed_outcomes"),
        ("h38", "late_duplicate_of_an_ended_session_is_refused"),
    ];
    scripts::catch(DIR, &bugs, Runner::new)
}
