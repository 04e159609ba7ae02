//! A history in the forms that other checkers read.
//!
//! - Elle gets transactions of micro-operations. A compare-and-set is a read, followed by a write
//!   if it matched. The initial value of a register is `nil`.
//! - Knossos and Porcupine check one register at a time. For Knossos a read of `nil` fits every
//!   state, and Porcupine cannot parse a compare with `nil`. So process 0 first writes the initial
//!   value, as the setup did.
//! - To Porcupine, `:fail` means that a compare did not match. Operations that failed with an error
//!   had no effect, and are left out.

use serde_json::{Value, json};

use super::{History, INITIAL, Model, Numbered, Operation, Outcome, Time, Transaction};

/// Paths and contents.
pub fn files(history: &History) -> Vec<(String, String)> {
    let mut files = Vec::new();
    for model in Model::ALL {
        let events = events(&history.of(model));
        if !events.is_empty() {
            files.push((format!("elle/{}.edn", model.name()), elle(history, &events)));
        }
    }
    for (key, mut transactions) in history.registers() {
        let setup = Transaction {
            process: 0,
            node: "setup".to_owned(),
            start: 0,
            end: 0,
            outcome: Outcome::Ok,
            operations: vec![Operation::Write {
                key,
                value: INITIAL,
            }],
            error: None,
        };
        transactions.insert(0, (0, &setup));
        let events = events(&transactions);
        files.push((format!("knossos/{key:04}.edn"), knossos(&events)));
        files.push((format!("porcupine/{key:04}.txt"), porcupine(&events)));
    }
    files
}

/// The start or the end of a transaction.
pub struct Event<'a> {
    pub number: usize,
    pub txn: &'a Transaction,
    pub time: Time,
    is_end: bool,
}

/// In the order of time.
pub fn events<'a>(transactions: &[Numbered<'a>]) -> Vec<Event<'a>> {
    let both = |&(number, txn): &Numbered<'a>| {
        [(txn.start, false), (txn.end, true)].map(|(time, is_end)| Event {
            number,
            txn,
            time,
            is_end,
        })
    };
    let mut events: Vec<_> = transactions.iter().flat_map(both).collect();
    events.sort_by_key(|event| event.time);
    events
}

impl Event<'_> {
    /// Jepsen's `:type`.
    pub fn kind(&self) -> &'static str {
        match (self.is_end, self.txn.outcome) {
            (false, _) => "invoke",
            (true, Outcome::Ok) => "ok",
            (true, Outcome::Fail) => "fail",
            (true, Outcome::Unknown) => "info",
        }
    }

    /// Elle's `[function, key, value]` triples, which adya reads too.
    pub fn micro_operations(&self) -> Value {
        let mut triples = Vec::new();
        for operation in &self.txn.operations {
            let (key, written) = (operation.key(), operation.written());
            let observed = operation.observed().filter(|_| self.is_end);
            let (write, read) = match operation.model() {
                Model::Append => ("append", json!(observed)),
                Model::Register => (
                    "w",
                    json!(
                        observed
                            .map(|value| value[0])
                            .filter(|value| *value != INITIAL)
                    ),
                ),
            };
            if written.is_none() || operation.observed().is_some() {
                triples.push(json!(["r", key, read]));
            }
            triples.extend(written.map(|value| json!([write, key, value])));
        }
        triples.into()
    }

    /// `:type`, `:f` and `:value` for the model of one register.
    fn register_fields(&self) -> (&'static str, &'static str, String) {
        let (kind, operation) = (self.kind(), &self.txn.operations[0]);
        match *operation {
            Operation::Write { value, .. } => (kind, "write", value.to_string()),
            Operation::Read { result, .. } => {
                (kind, "read", edn(&json!(result.filter(|_| self.is_end))))
            }
            Operation::Cas {
                expected, value, ..
            } => {
                let differed = self.is_end && operation.written().is_none();
                (
                    if differed { "fail" } else { kind },
                    "cas",
                    format!("[{expected} {value}]"),
                )
            }
            Operation::Append { .. } | Operation::ReadList { .. } => {
                unreachable!("a list is no register")
            }
        }
    }

    fn edn_entries(&self, kind: &str, function: &str, value: &str) -> (Time, String) {
        let (process, node) = (self.txn.process, edn_string(&self.txn.node));
        let mut entries = format!(
            ":type :{kind}, :process {process}, :f :{function}, :value {value}, :node {node}"
        );
        if let Some(error) = self.txn.error.as_ref().filter(|_| self.is_end) {
            entries += &format!(", :error {}", edn_string(error));
        }
        (self.time, entries)
    }
}

fn elle(history: &History, events: &[Event]) -> String {
    let entries =
        |event: &Event| event.edn_entries(event.kind(), "txn", &edn(&event.micro_operations()));
    let mut maps: Vec<_> = events.iter().map(entries).collect();
    for fault in &history.faults {
        let name = edn_string(&fault.name);
        // Jepsen pairs the entries of its nemesis as invocation and completion.
        for (time, function) in [(fault.start, "start"), (fault.end, "stop")] {
            let entries = format!(":type :info, :process :nemesis, :f :{function}, :value {name}");
            maps.extend([(time, entries.clone()), (time, entries)]);
        }
    }
    maps.sort_by_key(|(time, _)| *time);
    edn_maps(maps.into_iter())
}

/// In a vector, which every version of Knossos reads.
fn knossos(events: &[Event]) -> String {
    let maps = edn_maps(events.iter().map(|event| {
        let (kind, function, value) = event.register_fields();
        event.edn_entries(kind, function, &value)
    }));
    format!("[\n{maps}]\n")
}

fn porcupine(events: &[Event]) -> String {
    let line = |event: &Event| {
        let (kind, function, value) = event.register_fields();
        format!(
            "INFO  jepsen.util - {}\t:{kind}\t:{function}\t{value}\n",
            event.txn.process
        )
    };
    events
        .iter()
        .filter(|event| event.txn.outcome != Outcome::Fail)
        .map(line)
        .collect()
}

fn edn_maps(maps: impl Iterator<Item = (Time, String)>) -> String {
    let line = |(index, (time, entries))| format!("{{:index {index}, :time {time}, {entries}}}\n");
    maps.enumerate().map(line).collect()
}

/// For micro-operations, whose only strings are the names of functions.
fn edn(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::String(function) => format!(":{function}"),
        Value::Array(items) => format!("[{}]", items.iter().map(edn).collect::<Vec<_>>().join(" ")),
        number => number.to_string(),
    }
}

/// Clojure's reader knows all escapes that serde_json writes.
fn edn_string(text: &str) -> String {
    json!(text).to_string()
}
