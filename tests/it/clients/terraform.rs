//! How Materialize's Terraform provider connects. Its statements are in `tests/sql/terraform.slt`.

use harness::wire::{Raw, startup};

use crate::support::node::Node;

#[test]
fn only_the_provider_gets_ids_as_text() {
    let node = Node::start();
    // The sessions must not share a cached plan.
    for (application, expected) in [
        ("psql", "bigint"),
        ("terraform-provider-materialize v1", "text"),
        ("psql", "bigint"),
    ] {
        let mut raw = Raw::open(node.server.sql_addr()).expect("a connection");
        let packet = startup(&[
            ("user", "clusterd"),
            ("application_name", application),
            ("options", r"--transaction_isolation=strict\ serializable"),
        ]);
        raw.bytes(&packet).expect("sent");
        let greeting = raw.until(b'Z').expect("a session");
        assert!(greeting.iter().all(|message| message.tag != b'N'));
        let query = "select pg_typeof(id)::text from mz_clusters where name = 'quickstart'";
        let answer = raw.query(query).expect("an answer");
        let row = answer.iter().find(|message| message.tag == b'D');
        assert_eq!(&row.expect("a row").body[6..], expected.as_bytes());
        let columns = raw
            .query("select mz_columns.default from mz_columns")
            .expect("an answer");
        assert_eq!(
            columns.iter().any(|message| message.tag == b'E'),
            expected == "text"
        );
    }
}
