//! The warnings that statements send.

use std::future::poll_fn;

use tokio_postgres::{AsyncMessage, NoTls};

use super::node::Node;

/// Runs a statement that must succeed in a new session. Returns the messages of its warnings.
pub async fn warnings_of(node: &Node, statement: &str) -> Vec<String> {
    let connected = node.server.target().config().connect(NoTls).await;
    let (client, mut connection) = connected.expect("a session");
    let warnings = tokio::spawn(async move {
        let mut warnings = vec![];
        while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
            if let AsyncMessage::Notice(notice) = message
                && notice.severity() == "WARNING"
            {
                warnings.push(notice.message().to_owned());
            }
        }
        warnings
    });
    client.batch_execute(statement).await.expect(statement);
    drop(client);
    warnings.await.expect("the end of the session")
}
