//! A small schema registry with Confluent's HTTP interface, in this process. It checks neither
//! schemas nor their compatibility.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};

/// A registry on loopback. It ends when this is dropped.
pub struct Registry {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    /// The id of a schema is its place, counted from 1.
    schemas: Vec<Value>,
    /// Subjects and ids, in the order of their versions.
    versions: Vec<(String, u32)>,
    authorization: Option<String>,
    forced: Option<(u16, String)>,
    delay: Duration,
    is_stopped: bool,
}

impl Registry {
    pub fn start() -> Registry {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        let serve = move || {
            for stream in listener.incoming().flatten() {
                if lock(&shared).is_stopped {
                    return;
                }
                // A client may go away at any time.
                drop(serve(&stream, &shared));
            }
        };
        let thread = std::thread::Builder::new().name("registry".to_owned());
        Registry {
            address,
            state,
            thread: Some(thread.spawn(serve).expect("a thread")),
        }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Adds a version to a subject, and returns the id of its schema. `kind` is AVRO or PROTOBUF.
    pub fn register(&self, subject: &str, kind: &str, schema: &str) -> u32 {
        self.register_with(subject, kind, schema, &[])
    }

    /// The same with references: each is a name, a subject and a version.
    pub fn register_with(
        &self,
        subject: &str,
        kind: &str,
        schema: &str,
        references: &[(&str, &str, u32)],
    ) -> u32 {
        let reference = |(name, subject, version): &(&str, &str, u32)| json!({ "name": name, "subject": subject, "version": version });
        let references: Vec<Value> = references.iter().map(reference).collect();
        let schema = json!({ "schemaType": kind, "schema": schema, "references": references });
        lock(&self.state).register(subject, schema)
    }

    /// The id and the text of the newest schema of a subject.
    pub fn latest(&self, subject: &str) -> Option<(u32, String)> {
        let found = lock(&self.state).version(subject, "latest")?;
        let id = u32::try_from(found["id"].as_u64()?).ok()?;
        Some((id, found["schema"].as_str()?.to_owned()))
    }

    /// From now on requests need this value of the header `Authorization`.
    pub fn require_authorization(&self, value: &str) {
        lock(&self.state).authorization = Some(value.to_owned());
    }

    /// From now on each answer takes this long.
    pub fn delay_answers(&self, delay: Duration) {
        lock(&self.state).delay = delay;
    }

    /// Gives every request this status and body. `None` ends that.
    pub fn force_answer(&self, answer: Option<(u16, &str)>) {
        lock(&self.state).forced = answer.map(|(status, body)| (status, body.to_owned()));
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        lock(&self.state).is_stopped = true;
        // A connection wakes the thread.
        if let (Ok(_stream), Some(thread)) = (TcpStream::connect(self.address), self.thread.take())
        {
            drop(thread.join());
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("no panic while locked")
}

/// Answers one request.
fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines();
    let head = lines.take_while(|line| !matches!(line.as_deref(), Ok("")));
    let head: Vec<String> = head.collect::<io::Result<_>>()?;
    let header = |wanted: &str| {
        let mut headers = head.iter().filter_map(|line| line.split_once(": "));
        let found = headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found.map(|(_, value)| value)
    };
    let length = header("content-length").and_then(|length| length.parse().ok());
    let mut body = vec![];
    reader.take(length.unwrap_or(0)).read_to_end(&mut body)?;
    let request = head.first().map_or("", String::as_str);
    let (status, body) = lock(state).answer(request, header("authorization"), &body);
    let delay = lock(state).delay;
    std::thread::sleep(delay);
    let length = body.len();
    // The location counts only with a forced status of a redirect.
    let answer = format!(
        "HTTP/1.1 {status} Status\r\nContent-Type: application/vnd.schemaregistry.v1+json\r\nContent-Length: {length}\r\nLocation: /subjects\r\nConnection: close\r\n\r\n{body}"
    );
    stream.write_all(answer.as_bytes())
}

impl State {
    fn answer(&mut self, request: &str, login: Option<&str>, body: &[u8]) -> (u16, String) {
        let error = |status, code: u32, message: &str| {
            let body = json!({ "error_code": code, "message": message });
            (status, body.to_string())
        };
        if let Some(forced) = &self.forced {
            return forced.clone();
        }
        if self.authorization.is_some() && self.authorization.as_deref() != login {
            return error(401, 401, "Unauthorized");
        }
        let mut words = request.split([' ', '?']);
        let (method, path) = (words.next(), words.next().unwrap_or_default());
        let path: Vec<&str> = path.split('/').skip(1).collect();
        let found = match (method, &path[..]) {
            (Some("GET"), ["subjects"]) => {
                let subjects = self.versions.iter().map(|(subject, _)| subject);
                Ok(json!(subjects.collect::<std::collections::BTreeSet<_>>()))
            }
            (Some("GET"), ["schemas", "ids", id]) => {
                let schema = id.parse().ok().and_then(|id| self.schema(id));
                schema.ok_or(error(404, 40403, "Schema not found"))
            }
            (Some("GET"), ["subjects", subject, "versions", version]) => {
                let found = self.version(subject, version);
                found.ok_or(error(404, 40401, "Subject not found"))
            }
            (Some("POST"), ["subjects", subject, "versions"]) => serde_json::from_slice(body)
                .map(|schema| json!({ "id": self.register(subject, schema) }))
                .map_err(|_| error(422, 42201, "Invalid schema")),
            _ => Err(error(404, 404, "Not found")),
        };
        found.map_or_else(|error| error, |value| (200, value.to_string()))
    }

    fn register(&mut self, subject: &str, schema: Value) -> u32 {
        let known = self.schemas.iter().position(|known| *known == schema);
        let at = known.unwrap_or_else(|| {
            self.schemas.push(schema);
            self.schemas.len() - 1
        });
        let version = (subject.to_owned(), at as u32 + 1);
        if !self.versions.contains(&version) {
            self.versions.push(version);
        }
        at as u32 + 1
    }

    fn schema(&self, id: u32) -> Option<Value> {
        self.schemas.get((id as usize).checked_sub(1)?).cloned()
    }

    fn version(&self, subject: &str, version: &str) -> Option<Value> {
        let versions = self.versions.iter().filter(|(known, _)| known == subject);
        let mut versions = (1u32..).zip(versions.map(|(_, id)| *id));
        let (version, id) = match version {
            "latest" => versions.last()?,
            _ => versions.find(|(number, _)| number.to_string() == version)?,
        };
        let mut found = self.schema(id)?;
        (found["subject"], found["version"], found["id"]) =
            (json!(subject), json!(version), json!(id));
        Some(found)
    }
}
