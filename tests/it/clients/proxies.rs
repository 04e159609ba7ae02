//! Load balancers that tell the addresses of their clients by the PROXY protocol.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};

use harness::{Target, sqlstate};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio_postgres::{Client, NoTls};

use crate::support::node::{Node, column, run};
use crate::support::wait::said;

/// Where the load balancer is.
pub(crate) const PROXY: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

pub(crate) async fn connection(source: Ipv4Addr, to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket
        .bind(SocketAddr::from((source, 0)))
        .expect("an address");
    socket.connect(to).await.expect("a connection")
}

/// What a load balancer sends for this client.
pub(crate) fn header(client: Ipv4Addr) -> Vec<u8> {
    let mut header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c".to_vec();
    header.extend(client.octets());
    header.extend([10, 0, 0, 1]);
    header.extend([0x30, 0x39, 0x1a, 0xdb]);
    header
}

async fn enter(stream: TcpStream, at: SocketAddr, password: &str) -> Result<Client, String> {
    let mut config = Target::clusterd(at).config();
    let entered = config.password(password).connect_raw(stream, NoTls).await;
    let (client, connection) = entered.map_err(|error| sqlstate(&error))?;
    drop(tokio::spawn(connection));
    Ok(client)
}

#[test]
#[cfg(target_os = "linux")]
fn clients_have_their_own_addresses_behind_a_load_balancer() {
    run(async {
        let flags = ["--proxy-protocol-from", "127.0.0.9/32", "--insecure"];
        let node = Node::start_with(|launch| launch.args(&flags));
        let (sql, at) = (node.sql().await, node.server.sql_addr());
        let client = Ipv4Addr::new(192, 0, 2, 7);
        let through = async |client| {
            let mut stream = connection(PROXY, at).await;
            stream.write_all(&header(client)).await.expect("sent");
            stream
        };
        let session = enter(through(client).await, at, "x").await.expect("in");
        let port = session.query_one("select inet_server_port()", &[]).await;
        assert_eq!(port.expect("a row").get::<_, i32>(0), 6875);
        let clients =
            "select client_addr, client_port from pg_stat_activity where client_port = 12345";
        assert_eq!(column(&sql, clients).await, "192.0.2.7|12345");
        let own = "select client_addr from pg_stat_activity where pid = pg_backend_pid()";
        assert_eq!(column(&sql, own).await, "127.0.0.1");

        // The load balancer itself has to send a header, and nobody else may.
        let refused = enter(connection(PROXY, at).await, at, "x").await.err();
        assert_eq!(refused.as_deref(), Some("connection"));
        let mut other = connection(Ipv4Addr::LOCALHOST, at).await;
        other.write_all(&header(client)).await.expect("sent");
        let refused = enter(other, at, "x").await.err();
        assert!(refused.is_some());

        // Failed logins are counted for the client.
        sql.run("alter role clusterd password 'x'")
            .await
            .expect("a password");
        for _ in 0..11 {
            let refused = enter(through(client).await, at, "wrong").await.err();
            assert_eq!(refused.as_deref(), Some("28P01"));
        }
        said(&node.server, "from=192.0.2.7");
        let many = (0..20).map(|_| async { enter(through(client).await, at, "wrong").await });
        let others = async {
            for _ in 0..11 {
                let other = Ipv4Addr::new(192, 0, 2, 8);
                assert!(enter(through(other).await, at, "x").await.is_ok());
            }
        };
        tokio::select! {
            _ = futures::future::join_all(many) => panic!("they take turns"),
            () = others => {}
        }
    });
}

#[test]
#[cfg(target_os = "linux")]
fn the_http_port_takes_the_same_header() {
    run(async {
        let flags = ["--proxy-protocol-from", "127.0.0.9/32", "--insecure"];
        let node = Node::start_with(|launch| launch.args(&flags));
        let get = async |bytes: &[u8]| {
            let stream = connection(PROXY, node.server.http_addr()).await;
            let mut stream = stream.into_std().expect("a socket");
            stream.set_nonblocking(false).expect("a socket");
            let request = b"GET /livez HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
            stream
                .write_all(&[bytes, request].concat())
                .expect("a request");
            let mut answer = String::new();
            let _ = stream.read_to_string(&mut answer);
            answer
        };
        let answer = get(&header(Ipv4Addr::new(192, 0, 2, 7))).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        assert_eq!(get(b"").await, "");
    });
}
