//! A node under a supervisor waits instead of exiting, and reports the reason.

use harness::{Launch, Server};

use crate::support::node::{Node, all, binary, column, patient, run};
use crate::support::wait::until;

async fn is_unready_because(server: &Server, words: &str) {
    until(words, async || {
        server
            .http("/readyz")
            .is_ok_and(|(status, text)| status == 503 && text.contains(words))
    })
    .await;
    assert_eq!(server.http("/livez").unwrap().0, 200);
}

#[test]
fn a_node_waits_for_its_token_and_after_its_removal() {
    run(async {
        let first = Node::start_with(patient);
        let (sql, file) = (first.sql().await, first.beside("token"));
        let join = format!(
            "--join={}",
            column(&sql, "select mesh_addr from mz_nodes").await
        );
        let launch = patient(Launch::new(binary(), first.beside("second")))
            .arg(format!("--join-token-file={}", file.display()))
            .args(&[&join, "--bootstrap-expect=3", "--on-removal=wait"]);
        let mut second = launch.spawn().unwrap();
        is_unready_because(&second, "waiting for a token").await;
        std::fs::write(
            &file,
            column(&sql, "create join token valid for '1ms'").await,
        )
        .unwrap();
        is_unready_because(&second, "expired").await;
        std::fs::write(&file, column(&sql, "create join token").await).unwrap();
        second.wait_ready().unwrap();

        all(&sql, &["drop node 2"]).await;
        is_unready_because(&second, "no longer part of its environment").await;
        assert!(second.terminate().is_some_and(|status| status.success()));
        is_unready_because(
            &second.spawn_again().unwrap(),
            "no longer part of its environment",
        )
        .await;

        // One that has been told to stop does not begin to wait.
        std::fs::write(&file, column(&sql, "create join token").await).unwrap();
        let mut third = launch
            .over(first.beside("third"))
            .arg("--drain-seconds=600")
            .start()
            .unwrap();
        third.signal(libc::SIGTERM);
        is_unready_because(&third, "draining").await;
        all(&sql, &["drop node 3"]).await;
        until("it exits", async || !third.is_alive()).await;
    });
}
