//! Files as people save them: COPY names what is wrong with them, and reads them with DETECT.

use harness::wire::{Raw, cstr};

use crate::support::node::Node;

const ROWS: &str = "1|Ann, A|2024-02-13|1.50 2|Bob|2024-03-01|";

struct Client {
    raw: Raw,
    _node: Node,
}

impl Client {
    fn start() -> Client {
        let node = Node::start();
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        let table = "create table t (id int, name text, day date, unit_price numeric(8, 2))";
        raw.query(table).expect("a table");
        Client { raw, _node: node }
    }

    /// What the server says to data that arrives in pieces.
    fn send(&mut self, options: &str, data: &[u8]) -> String {
        let raw = &mut self.raw;
        raw.query("truncate t").expect("an answer");
        let statement = format!("copy t from stdin ({options})");
        raw.send(b'Q', &cstr(&statement)).expect("sent");
        for piece in data.chunks(if data.len() < 1000 { 2 } else { 4001 }) {
            raw.send(b'd', piece).expect("sent");
        }
        raw.send(b'c', &[]).expect("sent");
        let messages = raw.until(b'Z').expect("an answer");
        let messages = messages.iter().filter(|m| matches!(m.tag, b'E' | b'N'));
        let said: Vec<String> = messages
            .flat_map(|m| b"SCMHW".map(|code| m.field(code)))
            .flatten()
            .collect();
        said.join(" ")
    }

    /// The same, and the rows afterwards.
    fn copy(&mut self, options: &str, data: &[u8]) -> (String, String) {
        let said = self.send(options, data);
        let rows = "select coalesce(string_agg(concat(id, '|', name, '|', day, '|', unit_price), ' ' order by id), '') from t";
        let rows = self.raw.query(rows).expect("an answer");
        let row = rows.iter().find(|m| m.tag == b'D').expect("a row");
        (said, String::from_utf8_lossy(&row.body[6..]).into_owned())
    }

    /// `expected`: parts of what the server says, with ` .. ` between them. Empty if it says
    /// nothing.
    fn expect(&mut self, options: &str, data: impl AsRef<[u8]>, expected: &str, rows: &str) {
        let (said, loaded) = self.copy(options, data.as_ref());
        let data = String::from_utf8_lossy(data.as_ref());
        let has_all = expected.split(" .. ").all(|part| said.contains(part));
        assert!(
            has_all && said.is_empty() == expected.is_empty(),
            "({options}) {data:.200}: {said}"
        );
        assert_eq!(loaded, rows, "({options}) {data:.200}");
    }
}

#[test]
fn errors_name_their_likely_cause() {
    let mut client = Client::start();
    let (text, csv, header) = ("format text", "format csv", "format csv, header");
    for (options, data, expected) in [
        (csv, "1;a;2024-01-01;1,5\n", "22P04 .. DELIMITER ';'"),
        (csv, "1\ta\t2024-01-01\t1\n", "DELIMITER E'\\t'"),
        (
            text,
            "1,\"a,b\",2024-01-01,1\n",
            "FORMAT csv with DELIMITER ','",
        ),
        (
            "format csv, header match",
            "id|name|day|unit_price\n",
            "DELIMITER '|'",
        ),
        (csv, "1,a,,\n\n2,b,,\n", "22P04 .. blank .. line 2"),
        (csv, "ID,Name,Day,Unit Price\n", "22P02 .. option HEADER"),
        (csv, "Sales 2024\nid,name,day,unit_price\n", "title"),
        (csv, "Sales 2024,,,\nid,name,day,unit_price\n", "title"),
        (header, "Sales\nid,name,day,unit_price\n", "title .. line 2"),
        (csv, "[{\"id\": 1, \"name\": \"a\"}]", "FORMAT json"),
        (header, "[\n  {\n    \"id\": 1\n  }\n]", "FORMAT json"),
        (csv, "\u{feff}1,a,,\n", "byte order mark"),
        (csv, "1,a,31/01/2024,1\n", "22008 .. 'ISO, DMY'"),
        (csv, "1,a,31.01.2024,1\n", "'ISO, DMY'"),
        (csv, "1,a,45322,1\n", "spreadsheet"),
        (csv, "1,a,,\"1,5\"\n", "decimal comma"),
        (csv, "1,a,,NA\n", "NULL 'NA'"),
        ("format json", "{\n\"id\": 1\n}", "one whole object"),
    ] {
        client.expect(options, data, expected, "");
    }
    client.expect(csv, b"1,M\xfcller,,\n", "22021 .. ENCODING 'WIN1252'", "");
    client.expect("detect", b"\xff\xfei\0d\0\n\0", "UTF-16", "");
    // Nothing suggests a cause here.
    let (said, _) = client.copy(csv, b"1,a,,\n2,b\n");
    assert_eq!(
        said,
        "ERROR 22P04 missing data for column \"day\" COPY t, line 2"
    );
}

#[test]
fn a_header_in_another_order_gives_a_warning() {
    let mut client = Client::start();
    let header = "format csv, header";
    let warning = "WARNING 01000 .. field \"Unit_Price\" is loaded into column \"id\"";
    client.expect(
        header,
        "Unit_Price,name,day,id\n1,a,,2\n",
        warning,
        "1|a||2.00",
    );
    client.expect(
        header,
        "name,id,day,unit_price\na,1,,\n",
        "WARNING .. ERROR 22P02",
        "",
    );
    client.expect(header, "ID,name,day,price\n1,a,,2\n", "", "1|a||2.00");
    client.expect(header, "a,b,c,d\n1,a,,2\n", "", "1|a||2.00");
}

#[test]
fn detect_reads_the_same_rows_from_many_forms() {
    let mut client = Client::start();
    for (data, said) in [
        (
            "id,name,day,unit_price\n1,\"Ann, A\",2024-02-13,1.5\n2,Bob,2024-03-01,",
            "",
        ),
        (
            "\u{feff}Unit Price;DAY;Name;Id\r\n1.5;2024-02-13;Ann, A;1\r\n\r\n;2024-03-01;Bob;2\n;;;\n  \n",
            "NOTICE .. blank lines were skipped: COPY t, line 3, 6 .. WARNING .. only empty fields .. line 5",
        ),
        (
            "id, name, day, unit_price,\r1, \"Ann, A\" , 2024-02-13, 1.5,\r2, Bob , 2024-03-01, ,\r",
            "NOTICE .. spaces .. line 2, 3",
        ),
        (
            "Sales of 5\" disks\nname\tall\n\nid\tname\tday\tunit_price\n1\tAnn, A\t2024-02-13\t1.5\nid\tname\tday\tunit_price\n2\tBob\t2024-03-01\t\n",
            "NOTICE .. line 4 .. WARNING .. header were skipped: COPY t, line 6",
        ),
        (
            "sep=|\nid|x|name|day|unit_price\n1|y|Ann, A|2024-02-13|1.5\n2|y|Bob|2024-03-01|\n",
            "WARNING .. ignored: \"x\"",
        ),
        (
            "\n1;Ann, A;2024-02-13;1.5\n2;Bob;2024-03-01;\n",
            "NOTICE .. no header",
        ),
    ] {
        client.expect("detect", data, said, ROWS);
    }
    let text = "name\tid\tday\tunit_price\nAnn, A\t1\t2024-02-13\t1.5\nBob\t2\t2024-03-01\t\\N\n";
    client.expect("format text, detect", text, "", ROWS);
    let wrapped = "id,name,day,\"Unit\nPrice\"\n1,5\" disk,,\n2,3\" disk,,\n";
    client.expect(
        "detect",
        wrapped,
        "WARNING .. quotes",
        "1|5\" disk|| 2|3\" disk||",
    );
    let swapped = "name;id;day;unit_price\n;1;;\n";
    client.expect("detect", swapped, "", "1|||");
    client.expect("detect", "\"1\",\"a\",\"\",\"\"", "no header", "1|a||");
    client.expect(
        "detect",
        "id,name,day,unit_price\n1,a,01/02/2024,\n",
        "WARNING .. month first",
        "1|a|2024-01-02|",
    );
    client.expect("detect, header", "", "", "");
    // More than is looked at.
    let long = format!("id;name;day;unit_price\n{}1;a;;\n", ";;;\n".repeat(100_000));
    client.expect("detect", &long, "and 99980 more", "1|a||");
    client.expect(
        "detect",
        long + "x;a;;\n",
        "22P02 .. line 100003, column id",
        "",
    );
}

#[test]
fn detect_does_not_guess_where_rows_could_be_lost() {
    let mut client = Client::start();
    for (options, data, expected) in [
        (
            "detect",
            "id,name,day\n1,a,\n",
            "42703 .. \"unit_price\" .. (\"id\", \"name\", \"day\")",
        ),
        ("detect", "id,name,day,unit_price,name\n", "42702"),
        (
            "detect",
            "1,a,2024-01-01,1\nid,name,day,unit_price\n",
            "line 1 may be a row",
        ),
        (
            "detect",
            "1,a,,1\nid,name,day,unit_price\n",
            "line 1 may be a row",
        ),
        ("detect", "1,a\n2,b,,\n", "missing data .. line 1"),
        (
            "detect",
            "id,name,day,unit_price\n1,a,,1,5\n",
            "extra data .. line 2",
        ),
        ("detect, header", "a,b,c,d\n1,a,,\n", "names the columns"),
        ("detect, delimiter ','", "1;a;;\n", "missing data"),
        ("detect, format binary", "", "42601"),
        ("detect, header match", "", "42601"),
    ] {
        client.expect(options, data, expected, "");
    }
}

#[test]
fn detect_does_not_guess_between_texts() {
    let mut client = Client::start();
    for (columns, data, expected) in [
        ("word text", "apple\nWord\nplum\n", "line 1 may be a row"),
        ("a text, b text", "Meier, Hans;Bonn\n", "may be ',' or ';'"),
    ] {
        let table = format!("drop table t; create table t ({columns})");
        client.raw.query(&table).expect("a table");
        let said = client.send("detect", data.as_bytes());
        assert!(said.contains(expected), "{data}: {said}");
    }
}

#[test]
fn json_may_be_an_array() {
    let mut client = Client::start();
    let ann = r#"{"id": 1, "name": "Ann, A", "day": "2024-02-13", "unit_price": 1.5, "x": {"}": "\"]\\"}}"#;
    let bob = "{\n  \"ID\": 2,\n  \"name\": \"Bob\",\r\n  \"day\": \"2024-03-01\"\n}";
    for data in [
        format!("[{ann},{bob}]"),
        format!("\u{feff}\n [\n{ann} ,\n{bob}\n]\n"),
        format!("[{ann}]\n[]\n[{bob}]"),
    ] {
        client.expect("format json", data, "", ROWS);
    }
    for (data, expected) in [
        (format!("[{ann},{bob}"), "22P04 .. no end"),
        (format!("[{ann},{{\"id\": "), "22P04 .. no end .. element 2"),
        (format!("[{ann} {bob}]"), "comma is missing"),
        (format!("[{ann}] x"), "after the end"),
        (format!("[{ann}, 1]"), "not an object .. element 2"),
        (format!("[{ann}, {{\"id\": 1 1}}]"), "22P02 .. element 2"),
        (
            format!("[{ann}, {{\"id\": \"x\"}}]"),
            "element 2, column id",
        ),
    ] {
        client.expect("format json", data, expected, "");
    }
}

#[test]
fn no_line_is_changed_in_silence() {
    let mut client = Client::start();
    let shifted = "id,day,unit_price,name\n1,,1,234.50,\n";
    for (options, data, said, rows) in [
        (
            "detect",
            "1,\"a 5\" disk\",,\n",
            "ERROR 22P04 .. closing quote .. line 1",
            "",
        ),
        (
            "detect",
            shifted,
            "WARNING .. too many fields .. line 2",
            "1|234.50||1.00",
        ),
        ("detect", "1,a,\"\",\n", "loaded as NULL .. line 1", "1|a||"),
        (
            "detect",
            "1,a,,\n\\.\n2,b,,\n",
            "ERROR .. end-of-data marker",
            "",
        ),
        ("format csv", "1,a,,\n\\.", "missing data .. line 2", ""),
        (
            "format json",
            r#"{"id": 1, "unitPrice": 2}"#,
            "",
            "1|||2.00",
        ),
        (
            "format json",
            r#"{"ID": 1, "_id": 2, "price": 2}"#,
            "WARNING .. no column .. line 1",
            "1|||",
        ),
    ] {
        client.expect(options, data, said, rows);
    }
    for options in ["detect", "format json", "format csv, encoding 'latin1'"] {
        client.expect(options, b"\x1f\x8b\x08\0\n", "0A000 .. gzip", "");
    }
    client
        .raw
        .query("drop table t; create table t (name text, city text)")
        .expect("a table");
    let said = client.send("detect", b"name,city\na,b\nCity,name\nB,A\n");
    assert!(said.contains("another header"), "{said}");
    let said = client.send("detect", b"[1],\n[2],y\n");
    assert!(!said.contains("ERROR"), "{said}");
    for data in [
        r#"{"name":"a","city":"b"}"#,
        r#"[{"name":"a","city":"b"},"#,
        "[1,2]",
    ] {
        let said = client.send("detect", data.as_bytes());
        assert!(
            said.starts_with("ERROR") && said.contains("FORMAT json"),
            "{data}: {said}"
        );
    }
}
