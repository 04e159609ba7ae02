use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness::s3::{Request, Scripted};
use objects::Error;
use objects::s3::Folder;
use objects::s3::{Bucket, Export, KEYS_MAX, Layout, Login, Object, Selection};

const MODIFIED: &str = "Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";

fn login(server: &Scripted) -> Login {
    Login {
        access_key_id: Some("id".to_owned()),
        secret_access_key: Some("hidden-key".to_owned()),
        session_token: Some("hidden-token".to_owned()),
        endpoint: Some(format!("http://{}", server.address)),
        ..Login::default()
    }
}

fn layout() -> Layout {
    let format = "csv".to_owned();
    Layout {
        format,
        header: false,
    }
}

async fn select(login: &Login, url: &str) -> Result<(Bucket, Vec<Object>), Error> {
    let bucket = Bucket::open(login, url).await?;
    let selection = Selection {
        files: &[],
        pattern: None,
        layout: &layout(),
    };
    let objects = bucket.select(&selection).await?;
    Ok((bucket, objects))
}

async fn refusal(login: &Login, url: &str) -> Error {
    select(login, url).await.err().expect(url)
}

/// Answers with pages of a thousand keys. The token is the number of the page.
fn page(request: &Request, pages: usize) -> (u16, String, String) {
    let token = request.target.split("continuation-token=").nth(1);
    let number: usize = token.map_or(0, |rest| {
        rest.split('&')
            .next()
            .and_then(|n| n.parse().ok())
            .expect("a token")
    });
    let mut body = "<ListBucketResult>".to_owned();
    for key in number * 1000..(number + 1) * 1000 {
        body += &format!(
            "<Contents><Key>p/{key:07}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        );
    }
    if number + 1 < pages {
        body += &format!(
            "<NextContinuationToken>{}</NextContinuationToken>",
            number + 1
        );
    }
    (200, String::new(), body + "</ListBucketResult>")
}

#[tokio::test]
async fn a_listing_is_read_page_by_page_up_to_its_limit() {
    let server = Scripted::start(|request| page(request, 3));
    let (_, objects) = select(&login(&server), "s3://b/p/").await.expect("objects");
    assert_eq!(
        (objects.len(), &*objects[2999].url),
        (3000, "s3://b/p/0002999")
    );

    let asked = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&asked);
    let server = Scripted::start(move |request| {
        counter.fetch_add(1, Ordering::SeqCst);
        page(request, 1000)
    });
    let error = refusal(&login(&server), "s3://b/p/").await;
    assert_eq!(
        error.to_string(),
        "\"s3://b/p/\" has more than 100000 objects"
    );
    assert_eq!(asked.load(Ordering::SeqCst), KEYS_MAX / 1000 + 1);
}

#[tokio::test]
async fn another_version_is_an_error_even_if_the_server_ignores_the_condition() {
    for is_checked in [true, false] {
        let server = Scripted::start(move |request| match request.method.as_str() {
            "HEAD" => (
                200,
                format!("{MODIFIED}ETag: \"old\"\r\n"),
                "abcd".to_owned(),
            ),
            _ if is_checked && request.headers.contains("if-match: \"old\"") => {
                (412, String::new(), String::new())
            }
            _ => {
                let headers = format!("{MODIFIED}ETag: \"new\"\r\nContent-Range: bytes 0-3/4\r\n");
                (206, headers, "efgh".to_owned())
            }
        });
        let (bucket, objects) = select(&login(&server), "s3://b/k")
            .await
            .expect("an object");
        let read = bucket.read(&objects[0], 0..4).await;
        assert!(matches!(read, Err(Error::Changed { .. })), "{read:?}");
    }
}

#[tokio::test]
async fn neither_a_redirect_nor_the_address_of_a_node_is_followed() {
    let asked = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&asked);
    let other = Scripted::start(move |request| {
        counter.fetch_add(1, Ordering::SeqCst);
        page(request, 1)
    });
    let location = format!("Location: http://{}/b\r\n", other.address);
    let server = Scripted::start(move |_| (307, location.clone(), String::new()));
    let error = refusal(&login(&server), "s3://b/p/").await;
    assert!(matches!(error, Error::Redirected { .. }), "{error}");

    let mut to_node = login(&other);
    to_node.guard.own = vec![("127.0.0.1".to_owned(), other.address.port())];
    assert!(matches!(
        refusal(&to_node, "s3://b/p/").await,
        Error::Address(_)
    ));
    assert!(matches!(to_node.check().await, Err(Error::Address(_))));
    assert_eq!(asked.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn errors_do_not_repeat_what_was_sent() {
    let server = Scripted::start(|request| {
        let body = format!(
            "<Error><Code>ExpiredToken</Code><Token>{}</Token></Error>",
            request.headers
        );
        (400, String::new(), body)
    });
    let error = refusal(&login(&server), "s3://b/p/").await;
    assert_eq!(
        error.to_string(),
        "the request for \"s3://b/p/\" failed: ExpiredToken"
    );
    let error = login(&server).check().await.expect_err("an expired token");
    assert!(!format!("{error:?}").contains("hidden"), "{error:?}");

    let server = Scripted::start(|_| (200, String::new(), " ".repeat(17 << 20)));
    let error = refusal(&login(&server), "s3://b/p/").await;
    assert!(
        error.to_string().ends_with("the answer is too long"),
        "{error}"
    );
}

#[tokio::test]
async fn what_cannot_stand_in_a_request_is_refused() {
    let server = Scripted::start(|_| (500, String::new(), String::new()));
    let long = format!("s3://b/{}", "k".repeat(2000));
    for url in [
        "s3://",
        "s3://../k",
        "s3://b?x/k",
        "s3://b/a/../k",
        "s3://b//k",
        &long,
    ] {
        assert!(
            matches!(refusal(&login(&server), url).await, Error::Url { .. }),
            "{url}"
        );
    }
    let changes: [fn(&mut Login); 4] = [
        |login| login.session_token = Some("token\n".to_owned()),
        |login| login.secret_access_key = None,
        |login| login.region = Some("a/b".to_owned()),
        |login| login.endpoint = login.endpoint.take().map(|url| url + "/?x"),
    ];
    for change in changes {
        let mut login = login(&server);
        change(&mut login);
        assert!(matches!(
            refusal(&login, "s3://b/k").await,
            Error::Settings(_)
        ));
    }
}

/// Exports one file to a server that answers the manifest with `status`, and then has `found`.
/// Returns also whether the file was deleted.
async fn export(status: u16, found: fn(&str) -> Option<String>) -> (Result<(), Error>, bool) {
    let (sent, deleted) = (Mutex::new(None), Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&deleted);
    let server = Scripted::start(move |request| {
        let (mut sent, tag) = (
            sent.lock().expect("a lock"),
            format!("{MODIFIED}ETag: \"1\"\r\n"),
        );
        match request.method.as_str() {
            "PUT" if request.headers.contains("if-none-match: *") => {
                *sent = Some(String::from_utf8_lossy(&request.body).into_owned());
                (status, tag, String::new())
            }
            "PUT" => (200, tag, String::new()),
            "DELETE" => {
                counter.fetch_add(1, Ordering::SeqCst);
                (204, tag, String::new())
            }
            method => match sent.as_deref().and_then(found) {
                None => (404, tag, String::new()),
                Some(body) if method == "HEAD" => (200, tag, body),
                Some(body) => {
                    let range = format!(
                        "Content-Range: bytes 0-{}/{}\r\n",
                        body.len() - 1,
                        body.len()
                    );
                    (206, tag + &range, body)
                }
            },
        }
    });
    let login = Login {
        timeout: Some(Duration::from_secs(5)),
        ..login(&server)
    };
    let bucket = Bucket::open(&login, "s3://b/p").await.expect("a bucket");
    let export = Export::begin(bucket, layout(), &host::Host::real()).await;
    let mut export = export.expect("an export");
    export.write(b"1\n").await.expect("a row");
    export.end_file().await.expect("a file");
    let done = export.finish(1).await;
    export.abandon().await;
    (done, deleted.load(Ordering::SeqCst) == 1)
}

#[tokio::test]
async fn files_are_removed_only_if_no_manifest_can_name_them() {
    let ours: fn(&str) -> Option<String> = |sent| Some(sent.to_owned());
    let others = |sent: &str| Some(sent.replace("-00001", "-00002"));
    assert!(matches!(export(200, ours).await, (Ok(()), false)));
    // The answer to the first attempt was lost.
    assert!(matches!(export(412, ours).await, (Ok(()), false)));
    assert!(matches!(
        export(412, others).await,
        (Err(Error::Exported { .. }), true)
    ));
    assert!(matches!(
        export(403, |_| None).await,
        (Err(Error::Denied { .. }), true)
    ));
    assert!(matches!(
        export(500, |_| None).await,
        (Err(Error::Undecided { .. }), false)
    ));
}

#[tokio::test]
async fn the_marker_of_a_folder_does_not_hide_an_object_of_its_name() {
    let server = Scripted::start(|_| {
        let object = |key, size| {
            format!(
                "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            )
        };
        let objects = object("p/x", 1) + &object("p/x/", 0) + &object("p/y", 1);
        (
            200,
            String::new(),
            format!("<ListBucketResult>{objects}</ListBucketResult>"),
        )
    });
    let (_, objects) = select(&login(&server), "s3://b/p/").await.expect("objects");
    assert_eq!(objects.len(), 2);
}

/// A server whose bucket has these keys below `_p/`.
fn with_keys(keys: &'static [&str]) -> Scripted {
    Scripted::start(move |_| {
        let mut body = "<ListBucketResult>".to_owned();
        for key in keys {
            body += &format!(
                "<Contents><Key>_p/{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            );
        }
        (200, String::new(), body + "</ListBucketResult>")
    })
}

#[tokio::test]
async fn what_other_programs_keep_beside_their_data_is_not_loaded() {
    let server = with_keys(&[
        ".a.crc",
        ".spark-staging-1/a",
        "_SUCCESS",
        "_day=1/_committed_7",
        "_day=1/b",
        "_draft.csv",
        "_temporary/0/_day=1/b",
        "a",
    ]);
    let (_, objects) = select(&login(&server), "s3://b/_p/")
        .await
        .expect("objects");
    let urls = Vec::from_iter(objects.iter().map(|object| &object.url));
    assert_eq!(
        urls,
        ["s3://b/_p/_day=1/b", "s3://b/_p/_draft.csv", "s3://b/_p/a"]
    );

    let server = with_keys(&["_delta_log/0.json", "a"]);
    let error = refusal(&login(&server), "s3://b/_p/").await;
    assert!(matches!(error, Error::LakeTable { .. }), "{error}");
}

#[tokio::test]
async fn an_upload_has_a_checksum_and_outlasts_a_stall_and_throttling() {
    let attempts = AtomicUsize::new(0);
    let repeated = std::sync::Barrier::new(2);
    let server = Scripted::start(move |request| {
        let error = |status, code| {
            (
                status,
                String::new(),
                format!("<Error><Code>{code}</Code></Error>"),
            )
        };
        if !request.headers.contains("x-amz-checksum-sha256") {
            return error(400, "InvalidRequest");
        }
        match attempts.fetch_add(1, Ordering::SeqCst) {
            0 | 1 => {
                repeated.wait();
                error(400, "RequestTimeout")
            }
            2..=5 => error(503, "SlowDown"),
            _ => (200, "ETag: \"1\"\r\n".to_owned(), String::new()),
        }
    });
    let timeout = Duration::from_secs(20);
    let login = Login {
        timeout: Some(timeout),
        ..login(&server)
    };
    let bucket = Bucket::open(&login, "s3://b/p").await.expect("a bucket");
    let folder = Folder {
        bucket,
        clock: host::Host::real().clock,
        timeout,
    };
    let mut upload = folder.upload("file").expect("a name");
    upload.write(b"data").await.expect("a buffer");
    upload.finish().await.expect("an object");
}
