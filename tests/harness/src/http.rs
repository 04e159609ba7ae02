//! Requests with a JSON body to the HTTP port of a node.

use serde_json::Value;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// In lower case.
    pub head: String,
    /// Null if it is not JSON.
    pub body: Value,
}

impl Response {
    /// The SQLSTATE, or else the rows of the last result, as `1|a, 2|b`.
    pub fn shown(&self) -> String {
        if let Some(code) = self.body["error"]["code"].as_str() {
            return code.to_owned();
        }
        let Some(result) = self.body["results"].as_array().and_then(|all| all.last()) else {
            return self.status.to_string();
        };
        let row = |row: &Value| {
            let values = row.as_array().into_iter().flatten();
            Vec::from_iter(values.map(|value| value.as_str().unwrap_or("NULL"))).join("|")
        };
        Vec::from_iter(result["rows"].as_array().into_iter().flatten().map(row)).join(", ")
    }
}

/// Sends a POST on a connection of its own. `headers` are whole lines.
pub async fn post(
    at: SocketAddr,
    path: &str,
    headers: &[&str],
    body: &Value,
) -> io::Result<Response> {
    post_text(at, path, headers, &body.to_string()).await
}

/// The same with JSON as text.
pub async fn post_text(
    at: SocketAddr,
    path: &str,
    headers: &[&str],
    body: &str,
) -> io::Result<Response> {
    let mut request = format!(
        "POST {path} HTTP/1.1\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}\r\n",
        body.len()
    );
    if !headers.iter().any(|line| line.starts_with("Host:")) {
        request += &format!("Host: {at}\r\n");
    }
    request.extend(headers.iter().flat_map(|line| [line, "\r\n"]));
    let mut stream = TcpStream::connect(at).await?;
    stream.set_nodelay(true)?;
    stream
        .write_all([&request, "\r\n", body].concat().as_bytes())
        .await?;
    let mut text = vec![];
    // A node that refuses a request by its head may reset the connection after its answer.
    let read = stream.read_to_end(&mut text).await;
    let text = String::from_utf8_lossy(&text);
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return Err(read.err().unwrap_or(io::ErrorKind::UnexpectedEof.into()));
    };
    Ok(Response {
        status: head
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok())
            .unwrap_or(0),
        head: head.to_lowercase(),
        body: serde_json::from_str(body).unwrap_or_default(),
    })
}

/// The same with a token.
pub async fn post_as(
    at: SocketAddr,
    path: &str,
    token: &str,
    body: &Value,
) -> io::Result<Response> {
    post(at, path, &[&format!("Authorization: Bearer {token}")], body).await
}
