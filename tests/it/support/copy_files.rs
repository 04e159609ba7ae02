//! A node that may COPY from and to files.

use std::path::{Path, PathBuf};

use harness::Sql;
use tempfile::TempDir;

use crate::support::copy_checks::copied;
use crate::support::node::{Node, column};

/// A node with a directory for files.
pub struct Place {
    pub node: Node,
    pub dir: TempDir,
}

impl Place {
    pub fn start() -> Place {
        let dir = tempfile::tempdir().expect("a directory");
        let node = Node::start_with(|launch| launch.args(&["--files-dir", &shown(dir.path())]));
        Place { node, dir }
    }

    pub fn write(&self, name: &str, data: impl AsRef<[u8]>) -> PathBuf {
        let path = self.dir.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(&path, data).expect("a file");
        path
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(name)).expect(name)
    }
}

pub fn shown(path: &Path) -> String {
    path.display().to_string()
}

const EVERY_TYPE: &str = r#"create type mood as enum ('sad', 'ok');
    create type pair as (n int, words text[]);
    create table every (k int primary key, b bool, s smallint, l bigint, r real, d float8, n numeric(12,3), free numeric, t text, bytes bytea,
        day date, clock time, local timestamp, instant timestamptz, span interval, u uuid, j json, jb jsonb, ints int[], texts text[], docs jsonb[],
        m mood, moods mood[], p pair, ip inet, class regclass, o oid);
    insert into every values
        (1, true, -32768, 9223372036854775807, 0.1, 1e300, -123456789.125, 1e40, e'a,"b"\n\\.\té', '\x00ff', '2024-02-29', '23:59:59.999999',
            '0044-03-15 12:00 BC', '2024-02-29 12:34:56.789+05:30', '1 year -2 days 3 s', '00000000-0000-0000-0000-000000000001', '{"a":  [1]}',
            '{"a": [1.50, null]}', '{1,NULL}', array['a,"b"\', 'NULL', null], array['[1]'::jsonb, '"s"'], 'ok', '{sad,ok}', '(1,"{x,""y z""}")',
            '10.0.0.0/8', 'pg_class', 4294967295),
        (2, false, 0, 0, 'NaN', '-Infinity', 0, 'NaN', '', '', '1969-12-31', '00:00', '1970-01-01', '1969-12-31 23:59:59.999999+00', '0',
            null, '"s"', '"s"', '{}', '{}', '{}', null, '{}', '(,)', null, null, 0);
    insert into every (k) values (3);
    create table again (like every)"#;

/// Values of every type come back from a file of each format. Returns a session; they are in its table
/// `every`.
pub async fn check_every_type(place: &Place, formats: &[&str]) -> Sql {
    let sql = place.node.sql_after(EVERY_TYPE).await;
    sql.run("set timezone = 'Asia/Kolkata'")
        .await
        .expect("a zone");
    let rows = column(&sql, "select * from every order by k").await;
    for format in formats {
        let path = shown(&place.dir.path().join("every"));
        assert_eq!(
            copied(&sql, &format!("copy every to '{path}' (format {format})")).await,
            3
        );
        let load = format!("copy into again from 'every' with (format {format})");
        assert_eq!(copied(&sql, &load).await, 3);
        assert_eq!(
            column(&sql, "select * from again order by k").await,
            rows,
            "{format}"
        );
        sql.run("truncate again").await.expect("no rows");
        let none = format!("copy (select * from again) to 'none' (format {format})");
        assert_eq!(copied(&sql, &none).await, 0);
        assert_eq!(copied(&sql, &load.replace("every", "none")).await, 0);
    }
    sql
}
