//! Values as drivers read and write them, in binary.

use crate::support::node::{Node, run};

/// tokio-postgres and others ask for `attidentity` and its like when they look at a table.
#[test]
fn a_driver_reads_and_writes_characters_of_one_byte() {
    let node = Node::start();
    run(async {
        let sql = node.sql_after("create table t (id int, c \"char\")").await;
        let client = sql.client();
        let query = "select attidentity, attgenerated from pg_attribute
            where attrelid = 't'::regclass and attname = 'c'";
        let row = client.query_one(query, &[]).await.expect("the catalog");
        assert_eq!((row.get::<_, i8>(0), row.get::<_, i8>(1)), (0, 0));
        let query = "select typtype, array[typcategory] from pg_type where typname = 'int4'";
        let row = client.query_one(query, &[]).await.expect("the catalog");
        let numbers = vec![b'N' as i8];
        assert_eq!(row.get::<_, i8>(0), b'b' as i8);
        assert_eq!(row.get::<_, Vec<i8>>(1), numbers);
        for (id, value) in [(0, 0), (1, b'x' as i8), (2, -1)] {
            let insert = "insert into t values ($1, $2)";
            let inserted = client.execute(insert, &[&id, &value]).await;
            assert_eq!(inserted.expect("a row"), 1);
            let query = "select c from t where id = $1 and c = $2";
            let row = client.query_one(query, &[&id, &value]).await;
            assert_eq!(row.expect("the row").get::<_, i8>(0), value);
        }
        assert_eq!(
            crate::support::node::column(&sql, "select c::text from t order by id").await,
            " x \\377"
        );
    });
}
