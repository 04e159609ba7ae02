//! Private servers that speak S3: SeaweedFS, and one whose answers a test makes up.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::ports::free_addr;

pub const ACCESS_KEY: &str = "tester";
pub const SECRET_KEY: &str = "secret-of-the-tester";
/// This bucket exists when [`S3::start`] returns.
pub const BUCKET: &str = "data";

const INSTALL: &str = "These tests need SeaweedFS: run them with tests/servers/run, which installs it, or put weed on PATH or name it in WEED_BIN.";
const READY_WITHIN: Duration = Duration::from_secs(120);

/// SeaweedFS on loopback. It ends when this is dropped. Its methods go to the filer, which needs no
/// signatures.
pub struct S3 {
    child: Child,
    pub address: SocketAddr,
    filer: SocketAddr,
    folder: TempDir,
    /// Socket files that the server creates. It has no flag for their location.
    sockets: [String; 4],
}

impl S3 {
    pub fn start() -> S3 {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = folder.path().display();
        let identities = format!(
            r#"{{"identities":[{{"name":"tester","credentials":[{{"accessKey":"{ACCESS_KEY}","secretKey":"{SECRET_KEY}"}}],"actions":["Admin","Read","Write","List"]}}]}}"#
        );
        std::fs::write(folder.path().join("s3.json"), identities).expect("a file");
        let log = File::create(folder.path().join("log")).expect("a file");
        let (address, filer, master) = (free_addr(), free_addr(), free_addr());
        let mut command = Command::new(std::env::var_os("WEED_BIN").unwrap_or("weed".into()));
        command
            .args([
                "server",
                "-ip=127.0.0.1",
                "-ip.bind=127.0.0.1",
                "-master.telemetry=false",
            ])
            // Without peers there is no election to wait for.
            .args([
                "-master.peers=none",
                "-master.volumeSizeLimitMB=256",
                "-volume.max=32",
            ])
            .args(["-volume.minFreeSpace=0", "-s3", "-s3.port.iceberg=0"])
            .arg(format!("-dir={dir}"))
            .arg(format!("-s3.config={dir}/s3.json"))
            .arg(format!("-s3.localSocket={dir}/s3.sock"))
            .arg(format!("-filer.localSocket={dir}/filer.sock"))
            .arg(format!("-s3.port={}", address.port()))
            .arg(format!("-filer.port={}", filer.port()))
            .arg(format!("-master.port={}", master.port()))
            .arg(format!("-volume.port={}", free_addr().port()))
            .env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1");
        let sockets = ["master", "volume", "filer", "s3"].map(|part| {
            let port = free_addr().port();
            command.arg(format!("-{part}.port.grpc={port}"));
            format!("/tmp/seaweedfs-{part}-grpc-{port}.sock")
        });
        command
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let child = command.spawn().unwrap_or_else(|e| panic!("{e}. {INSTALL}"));
        let mut server = S3 {
            child,
            address,
            filer,
            folder,
            sockets,
        };
        server.wait_ready(master);
        server
    }

    fn wait_ready(&mut self, master: SocketAddr) {
        let deadline = Instant::now() + READY_WITHIN;
        let (filer, s3) = (self.filer, self.address);
        let is_ok = |answer: Option<(u16, String)>| answer.is_some_and(|(status, _)| status < 300);
        let steps: [&dyn Fn() -> bool; 3] = [
            &|| TcpStream::connect(s3).is_ok(),
            // This makes the bucket and its first volume.
            &|| is_ok(ask(filer, "PUT", &path("ready"), &"x".repeat(4096))),
            // Once it has a volume, a new master refuses writes for a while.
            &|| {
                is_ok(ask(
                    master,
                    "GET",
                    &format!("/dir/assign?collection={BUCKET}"),
                    "",
                ))
            },
        ];
        for is_done in steps {
            while !is_done() {
                let has_ended = self.child.try_wait().is_ok_and(|ended| ended.is_some());
                if has_ended || Instant::now() > deadline {
                    let log = std::fs::read_to_string(self.folder.path().join("log"));
                    panic!("SeaweedFS did not start:\n{}", log.unwrap_or_default());
                }
                std::thread::sleep(Duration::from_millis(50));
            }
        }
    }

    pub fn put(&self, key: &str, text: &str) {
        self.ask("PUT", key, text).expect("a stored object");
    }

    pub fn delete(&self, key: &str) {
        self.ask("DELETE", key, "").expect("a deleted object");
    }

    /// The names in a folder, sorted.
    pub fn names(&self, folder: &str) -> Vec<String> {
        let listing = self.ask("GET", &format!("{folder}/?limit=10000"), "");
        let listing = listing.unwrap_or_default();
        let start = format!("\"FullPath\":\"{}/", path(folder));
        let names = listing.split(&start).skip(1);
        names
            .filter_map(|rest| Some(rest.split_once('"')?.0.to_owned()))
            .collect()
    }

    /// `None` if there is no such key.
    fn ask(&self, method: &str, key: &str, body: &str) -> Option<String> {
        let (status, body) = ask(self.filer, method, &path(key), body).expect("an answer");
        assert!(
            status < 300 || status == 404,
            "{method} {key}: {status} {body}"
        );
        (status != 404).then_some(body)
    }
}

fn path(key: &str) -> String {
    format!("/buckets/{BUCKET}/{key}")
}

/// One request. It does not read to the end of the connection: SeaweedFS takes seconds to close it.
fn ask(address: SocketAddr, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(READY_WITHIN)).ok()?;
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nAccept: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).ok()?;
    let (first, _, body) = message(&stream)?;
    let status = first.split(' ').nth(1)?.parse().ok()?;
    Some((status, String::from_utf8_lossy(&body).into_owned()))
}

/// Reads a message of HTTP/1.1: its first line, its headers in lower case, and its body.
fn message(stream: &TcpStream) -> Option<(String, String, Vec<u8>)> {
    let mut reader = BufReader::new(stream);
    let mut lines = reader.by_ref().lines().map_while(Result::ok);
    let first = lines.next()?;
    let headers: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let headers = headers.join("\n").to_lowercase();
    let length = headers
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(Some(0), |length| length.parse().ok())?];
    reader.read_exact(&mut body).ok()?;
    let mut has_chunks = headers.contains("transfer-encoding: chunked");
    while has_chunks {
        let length = reader.by_ref().lines().next()?.ok()?;
        let length = usize::from_str_radix(&length, 16).ok()?;
        let mut chunk = vec![0; length + "\r\n".len()];
        reader.read_exact(&mut chunk).ok()?;
        body.extend(&chunk[..length]);
        has_chunks = length > 0;
    }
    Some((first, headers, body))
}

impl Drop for S3 {
    fn drop(&mut self) {
        // After SIGTERM it may hang.
        let _ = self.child.kill();
        let _ = self.child.wait();
        for socket in &self.sockets {
            let _ = std::fs::remove_file(socket);
        }
    }
}

/// A request that a [`Scripted`] server received.
pub struct Request {
    pub method: String,
    /// Path and query.
    pub target: String,
    /// In lower case.
    pub headers: String,
    pub body: Vec<u8>,
}

/// A server on loopback that answers each request by a function: status, header lines with their
/// ends, and body.
pub struct Scripted {
    pub address: SocketAddr,
    stop: Arc<AtomicBool>,
}

type Answer = (u16, String, String);

impl Scripted {
    pub fn start(script: impl Fn(&Request) -> Answer + Send + Sync + 'static) -> Scripted {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let (stop, script) = (Arc::new(AtomicBool::new(false)), Arc::new(script));
        let stopped = Arc::clone(&stop);
        std::thread::spawn(move || {
            let streams = listener.incoming().flatten();
            for stream in streams.take_while(|_| !stopped.load(Ordering::SeqCst)) {
                let script = Arc::clone(&script);
                std::thread::spawn(move || serve(&stream, &*script));
            }
        });
        Scripted { address, stop }
    }
}

impl Drop for Scripted {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(mut stream: &TcpStream, script: &dyn Fn(&Request) -> Answer) -> Option<()> {
    let (first, headers, body) = message(stream)?;
    let mut words = first.split(' ').map(str::to_owned);
    let request = Request {
        method: words.next()?,
        target: words.next()?,
        headers,
        body,
    };
    let (status, headers, body) = script(&request);
    let sent = if request.method == "HEAD" { "" } else { &body };
    let length = body.len();
    let answer = format!(
        "HTTP/1.1 {status} -\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{sent}"
    );
    stream.write_all(answer.as_bytes()).ok()
}
