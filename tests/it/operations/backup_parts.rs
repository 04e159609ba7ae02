//! Backups of tables in parts: to a file, and to a repository.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use harness::{Launch, Server, Sql};

use crate::support::command::{back_up, clusterd, failure, join_token, printed};
use crate::support::node::{Node, all, binary, column, run};
use crate::support::part_checks::{assert_loaded, files_in, flip, load, small_parts, text};
use crate::support::small_disk::required_namespace;
use crate::support::wait::until;

async fn started(launch: Launch) -> (Server, Sql) {
    let server = small_parts(launch).start().expect("ready");
    let sql = server.target().connect().await.expect("a session");
    (server, sql)
}

#[track_caller]
fn fails(args: &[&str], words: &str) {
    let error = failure(&clusterd(args));
    assert!(error.contains(words), "{error}");
}

#[track_caller]
fn is_refused(backup: &Path, words: &str) {
    let dir = backup.with_file_name("refused");
    fails(&["restore", text(backup), "--verify"], words);
    fails(&["restore", text(backup), "--data-dir", text(&dir)], words);
    assert!(!dir.exists());
}

#[test]
fn a_file_has_intact_parts_which_spread_in_the_restored_environment() {
    run(async {
        let node = Node::start_with(small_parts);
        load(&node.sql().await, "t").await;
        let (file, dir) = (node.beside("backup"), node.beside("new"));
        back_up(&node.server, &file);
        flip(&file);
        is_refused(&file, "is damaged at byte");
        flip(&file);
        printed(&["restore", text(&file), "--data-dir", text(&dir)]);
        let at = harness::ports::free_udp_addr();
        let (first, sql) = started(Launch::new(binary(), &dir).mesh_addr(at)).await;
        assert_loaded(&sql, "t").await;
        assert_eq!(sql.state("insert into t values (7)").await, "23505");

        let join = [
            "--join",
            &at.to_string(),
            "--join-token",
            &join_token(&first, &[]),
        ];
        let (second, there) =
            started(Launch::new(binary(), node.beside("second")).args(&join)).await;
        let part = files_in(&dir.join("parts")).remove(0);
        let copy = second
            .data_dir()
            .join(part.strip_prefix(&dir).expect("a name"));
        until("the new node has a copy", async || copy.exists()).await;
        flip(&copy);
        back_up(&second, &file);
        assert!(printed(&["restore", text(&file), "--verify"]).contains("1 parts are intact"));

        // At first only the voter has these parts.
        load(&sql, "u").await;
        all(&there, &["drop node 1"]).await;
        drop(first);
        assert_loaded(&there, "u").await;
    });
}

#[test]
fn a_repository_gets_only_what_it_lacks_and_keeps_the_last_backups() {
    run(async {
        let node = Node::start_with(small_parts);
        let (sql, addr) = (node.sql().await, node.server.sql_addr().to_string());
        let repository = node.beside("repository");
        let files = |folder| files_in(&repository.join(folder));
        let backup = [
            "backup",
            "--sql-addr",
            &addr,
            "--to",
            text(&repository),
            "--keep",
            "2",
        ];
        let copies = |words: &str| {
            let said = printed(&backup);
            assert!(said.contains(words), "{said}");
        };
        load(&sql, "t").await;
        load(&sql, "u").await;

        // It fails at the second part, and continues there.
        let last = files_in(&node.server.data_dir().join("parts"))
            .pop()
            .expect("a part");
        flip(&last);
        fails(&backup, "an intact copy of a part of clusterd.public.u");
        assert_eq!((files("backups").len(), files("data").len()), (0, 1));
        is_refused(&repository, "there is no complete backup");
        flip(&last);
        let part = files("data").remove(0);
        fs::write(part.with_extension("part.0123.partial"), "killed").expect("a file");
        copies("1 of 2 parts");
        copies("0 of 2 parts");
        assert_eq!(files("data").len(), 2);
        is_refused(&files("backups")[0], "name the repository instead");

        flip(&part);
        is_refused(&repository, ".part is damaged");
        fs::remove_file(&part).expect("a file");
        is_refused(&repository, ".part: No such file");
        fs::write(&part, "truncated").expect("a file");
        copies("1 of 2 parts");

        all(&sql, &["truncate t"]).await;
        copies("0 of 1 parts");
        let (older, dir) = (files("backups").remove(0), node.beside("new"));
        let name = older.file_name().expect("a name").to_string_lossy();
        printed(&[
            "restore",
            text(&repository),
            "--backup",
            &name,
            "--data-dir",
            text(&dir),
        ]);
        let (new, there) = started(Launch::new(binary(), &dir)).await;
        assert_loaded(&there, "t").await;
        assert_eq!(column(&sql, "select count(*) from t").await, "0");

        // A schedule outlasts failures.
        let lock = fs::File::open(repository.join("lock")).expect("a file");
        lock.lock().expect("the lock");
        let log = node.beside("log");
        let mut schedule = Command::new(binary())
            .args(backup)
            .args(["--every", "50ms"])
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log).expect("a file"))
            .spawn()
            .expect("the binary runs");
        until("a backup is refused", async || {
            fs::read_to_string(&log).is_ok_and(|log| log.contains("another backup"))
        })
        .await;
        drop(lock);
        until("the unused part is removed", async || !part.exists()).await;
        schedule.kill().expect("a signal");
        schedule.wait().expect("it ends");
        copies("0 of 1 parts");
        assert_eq!((files("backups").len(), files("data").len()), (2, 1));

        let other = new.sql_addr().to_string();
        printed(&[
            "backup",
            "--sql-addr",
            &other,
            "--to",
            text(&repository),
            "--keep",
            "1",
        ]);
        assert_eq!(files("backups").len(), 3);
        is_refused(&repository, "several environments");
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_disk_is_an_error() {
    run(async {
        let node = Node::start_with(small_parts);
        load(&node.sql().await, "t").await;
        let backup = [
            "backup",
            "--sql-addr",
            &node.server.sql_addr().to_string(),
            "--to",
        ];

        let Some(unshare) = required_namespace() else {
            return;
        };
        let script = r#"mkdir "$0" && mount -t tmpfs -o size=64k none "$0" && "$@" "$0"; s=$?; cd "$0" && find . -type f; exit $s"#;
        let output = Command::new(unshare[0])
            .args(&unshare[1..])
            .args(["sh", "-c", script])
            .args([node.beside("small"), binary()])
            .args(backup)
            .output()
            .expect("a shell");
        let error = failure(&output);
        assert!(error.contains(".part: No space left"), "{error}");
        assert_eq!(output.stdout, b"./lock\n");
    });
}
