use bytes::Bytes;
use objects::Error;
use objects::parquet::{Cell, Reader, TAIL_BYTES, Writer};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use repr::format::{FormatCtx, parse_datum, to_text};
use repr::{ColumnType, Datum, NumericTypmod, RelationDesc, Row, RowArena, SqlType};

const TYPES: &[u8] = include_bytes!("types.parquet");
const PAGES: [&[u8]; 2] = [
    include_bytes!("pages_1.parquet"),
    include_bytes!("pages_2.parquet"),
];

fn desc(columns: &[(&str, SqlType)]) -> RelationDesc {
    let column = |(name, ty): &(&str, SqlType)| {
        let (ty, nullable) = (ty.clone(), true);
        ((*name).to_owned(), ColumnType { ty, nullable })
    };
    RelationDesc::from_columns(columns.iter().map(column))
}

/// Each row with its values joined by `|`.
fn read(file: &[u8], desc: &RelationDesc) -> Result<Vec<String>, Error> {
    let size = file.len() as u64;
    let part = |range: std::ops::Range<u64>| &file[range.start as usize..range.end as usize];
    let footer = Reader::footer(part(size.saturating_sub(TAIL_BYTES)..size), size)?;
    let (reader, mut lines) = (Reader::new(part(footer), size, desc)?, vec![]);
    for group in 0..reader.groups() {
        let ranges = reader.ranges(group)?.into_iter();
        let chunks = ranges.map(|range| Bytes::copy_from_slice(part(range)));
        let mut rows = reader.rows(group, chunks.collect())?;
        while let Some(cells) = rows.next_row()? {
            let shown = cells.into_iter().map(|cell| match cell {
                Cell::Null => "NULL".to_owned(),
                Cell::Text(text) | Cell::Json(text) => text,
            });
            lines.push(shown.collect::<Vec<_>>().join("|"));
        }
    }
    Ok(lines)
}

/// The columns of `types.parquet`, with their first and their last value.
const EXPECTED: &[(&str, &str, &str)] = &[
    ("flag", "true", "false"),
    ("big", "18446744073709551615", "0"),
    ("half", "1.5", "-0.25"),
    ("real", "0.1", "NaN"),
    ("price", "12.34", "-0.05"),
    (
        "wide",
        "1000000000000000000000000000000000000000000000",
        "-256",
    ),
    ("name", "é \"q\" \\", ""),
    ("day", "2024-02-29", "1969-12-31"),
    ("clock", "12:34:56.789012", "00:00:00"),
    (
        "local",
        "2024-02-29 12:34:56.789012",
        "1969-12-31 23:59:59.999",
    ),
    (
        "instant",
        "2024-02-29 12:34:56+00",
        "1969-12-31 23:59:59.999+00",
    ),
    (
        "uid",
        "00000000-0000-0000-0000-000000000001",
        "ffffffff-ffff-ffff-ffff-ffffffffffff",
    ),
    ("doc", r#"{"a": [1]}"#, r#""s""#),
    ("numbers", "[1,null,3]", "[]"),
    ("grid", "[[1,2],[3,4]]", "[[5]]"),
    (
        "points",
        r#"[{"x":1,"tags":["a",null]},null,{"x":null,"tags":[]}]"#,
        "[]",
    ),
    ("counts", r#"{"1":"a","2":null}"#, "{}"),
];

fn texts(names: &[&str]) -> RelationDesc {
    desc(
        &names
            .iter()
            .map(|name| (*name, SqlType::Text))
            .collect::<Vec<_>>(),
    )
}

#[test]
fn every_type_of_pyarrow_is_read() {
    for (name, first, last) in EXPECTED {
        let rows = read(TYPES, &texts(&[name])).expect(name);
        assert_eq!(rows, [*first, "NULL", *last], "{name}");
    }
    let others = [
        ("blob", SqlType::Bytea),
        ("id", SqlType::Int32),
        ("day", SqlType::Jsonb),
    ];
    let rows = read(TYPES, &desc(&others)).expect("rows");
    assert_eq!(
        rows,
        [
            r#"\x00ff|1|"2024-02-29""#,
            "NULL|2|NULL",
            r#"\x|3|"1969-12-31""#
        ]
    );
    let error = read(TYPES, &texts(&["blob"])).expect_err("bytes as text");
    assert_eq!(
        error.to_string(),
        "invalid value in column \"blob\": a text is not UTF-8"
    );
    let error = read(TYPES, &texts(&["nope"])).expect_err("no such column");
    assert!(error.hint().expect("a hint").contains("ID, flag, big"));
}

#[test]
fn int96_and_delta_encodings_are_read_from_both_kinds_of_pages() {
    let times = [
        "2024-02-29 12:34:56.789012+00",
        "1969-12-31 23:59:59.999+00",
        "NULL",
    ];
    let row = |n: usize| match n % 7 {
        0 => format!("{}|NULL|[null,\"x\"]", times[n % 3]),
        _ => format!("{}|word {n}|[\"word {n}\",\"x\"]", times[n % 3]),
    };
    for file in PAGES {
        let rows = read(file, &texts(&["at", "word", "words"])).expect("rows");
        assert_eq!(rows, (0..300).map(row).collect::<Vec<_>>());
    }
}

#[test]
fn damaged_files_give_errors_or_all_their_rows() {
    let all: Vec<&str> = EXPECTED.iter().map(|(name, ..)| *name).collect();
    let files = [
        (TYPES, texts(&all), 3),
        (PAGES[1], texts(&["at", "word", "words"]), 300),
    ];
    for (file, desc, count) in files {
        let mut refused = 0;
        for seed in 0..600 {
            let (mut random, mut file) = (StdRng::seed_from_u64(seed), file.to_vec());
            let at = random.random_range(0..file.len() - 5);
            match seed % 4 {
                0 => file[at] ^= 1 << random.random_range(0..8),
                1 => file[at] = random.random(),
                // A large number where a count may be.
                2 => file[at..at + 5].copy_from_slice(&[0xfe, 0xff, 0xff, 0xff, 0x07]),
                _ => drop(file.drain(at / 2..at)),
            }
            match read(&file, &desc) {
                Ok(rows) => assert_eq!(rows.len(), count, "seed {seed}"),
                Err(_) => refused += 1,
            }
        }
        assert!(refused > 200, "{refused}");
    }
    for file in [
        &b""[..],
        b"PAR1",
        b"\xff\xff\xff\x7fPAR1",
        b"a,b\n1,2\n3,4\n",
    ] {
        assert!(matches!(read(file, &texts(&["a"])), Err(Error::Damaged(_))));
    }
}

#[test]
fn a_schema_that_would_overflow_the_stack_is_refused() {
    // The version, and a schema of 2^20 groups with one child each.
    let mut footer = vec![0x15, 0x02, 0x19, 0xfc, 0x80, 0x80, 0x40];
    footer.extend([0x35, 0x00, 0x18, 0x01, b'g', 0x15, 0x02, 0x00].repeat(1 << 20));
    let error = Reader::new(&footer, 1 << 30, &texts(&["g"])).err();
    assert!(matches!(error, Some(Error::TooLarge { .. })), "{error:?}");
}

fn write(ty: &SqlType, values: &[&str]) -> Result<Vec<u8>, Error> {
    let (format, arena, mut file) = (FormatCtx::default(), RowArena::new(), vec![]);
    let mut writer = Writer::new(&desc(&[("v", ty.clone())]))?;
    for text in values {
        let datum = match *text {
            "NULL" => Datum::Null,
            text => parse_datum(ty, text, &format, &arena).expect(text),
        };
        let text = |ty: &SqlType, datum: Datum<'_>| to_text(ty, datum, &format);
        writer.row(&Row::pack_slice(&[datum]), &text, &mut file)?;
    }
    writer.finish(&mut file).map(|()| file)
}

#[test]
fn a_file_of_several_row_groups_is_read_back() {
    let values: Vec<String> = (0..40)
        .map(|n| format!("{n}{}", "x".repeat(1 << 20)))
        .collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let file = write(&SqlType::Text, &values).expect("a file");
    assert!(read(&file, &texts(&["v"])).expect("rows") == values);
    let lists = write(
        &SqlType::Int32.array_of(),
        &["{1,NULL}", "NULL", "{}"].repeat(2000),
    );
    let rows = read(&lists.expect("a file"), &texts(&["v"])).expect("rows");
    assert_eq!(rows, ["[1,null]", "NULL", "[]"].repeat(2000));
}

#[test]
fn values_that_parquet_cannot_store_are_refused() {
    let numeric = NumericTypmod {
        precision: 5,
        scale: 2,
    };
    for (ty, value) in [
        (SqlType::Numeric(Some(numeric)), "NaN"),
        (SqlType::Date, "-infinity"),
        (SqlType::TimestampTz(None), "-infinity"),
        (SqlType::Int32.array_of(), "{{1},{2}}"),
        (SqlType::Int32.array_of(), "[0:0]={1}"),
    ] {
        let error = write(&ty, &[value]).err();
        assert!(matches!(error, Some(Error::Unwritable { .. })), "{value}");
    }
}

#[test]
fn a_page_that_unpacks_beyond_its_size_is_refused_before_it_is_kept() {
    use parquet::basic::Compression;
    use parquet::data_type::ByteArrayType;
    use parquet::file::properties::WriterProperties;
    use parquet::file::writer::SerializedFileWriter;

    let schema =
        parquet::schema::parser::parse_message_type("message m { required binary v (UTF8); }");
    let gzip = WriterProperties::builder().set_compression(Compression::GZIP(Default::default()));
    let properties = gzip.set_dictionary_enabled(false).build();
    let (value, mut file) = ("x".repeat(4 << 20), vec![]);
    let mut writer =
        SerializedFileWriter::new(&mut file, schema.unwrap().into(), properties.into()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    column
        .typed::<ByteArrayType>()
        .write_batch(&[value.as_str().into()], None, None)
        .unwrap();
    column.close().unwrap();
    group.close().unwrap();
    writer.close().unwrap();
    assert!(read(&file, &texts(&["v"])).expect("a row") == [value]);
    // The highest digit of the unpacked size, in the header of the first page.
    assert_eq!(file[4..11], [0x15, 0, 0x15, 0x88, 0x80, 0x80, 4]);
    file[10] = 1;
    let error = read(&file, &texts(&["v"])).expect_err("a lie").to_string();
    assert!(error.contains("larger than it says"), "{error}");
}

const DURATIONS: &[u8] = include_bytes!("durations.parquet");

#[test]
fn durations_have_the_unit_of_the_arrow_schema() {
    for unit in ["s", "ms", "us", "ns"] {
        let rows = read(DURATIONS, &desc(&[(unit, SqlType::Interval)]));
        assert_eq!(rows.expect(unit), ["00:01:30", "NULL", "-48:00:00"]);
    }
    let columns = [
        ("list", SqlType::Array(SqlType::Interval.into())),
        ("ms", SqlType::Int64),
        ("number", SqlType::Interval),
    ];
    let rows = read(DURATIONS, &desc(&columns)).expect("rows");
    assert_eq!(rows[0], r#"["00:01:30",null,"-48:00:00"]|90000|90"#);
    // This file has no Arrow schema.
    let error = read(TYPES, &desc(&[("id", SqlType::Interval)])).expect_err("no unit");
    assert!(error.to_string().contains("which unit of time"), "{error}");
}

#[test]
fn a_total_of_zero_rows_is_not_believed() {
    // In the footer, the field for three rows stands before the list of one row group.
    let total = [0x16, 6, 0x19, 0x1c];
    let at = DURATIONS.windows(4).rposition(|part| part == total);
    let (mut file, at) = (DURATIONS.to_vec(), at.expect("the total") + 1);
    let columns = desc(&[("number", SqlType::Int64)]);
    file[at] = 0;
    assert_eq!(read(&file, &columns).expect("rows"), ["90", "NULL", "-1"]);
    file[at] = 8;
    assert!(matches!(read(&file, &columns), Err(Error::Damaged(_))));
}

/// DuckDB has written the file, from `infinity` and `-infinity` cast to each of its types.
#[test]
fn the_infinities_of_duckdb_stay_infinite() {
    for name in ["day", "micros", "instant", "millis", "nanos"] {
        let rows = read(include_bytes!("infinity.parquet"), &texts(&[name]));
        assert_eq!(rows.expect(name), ["infinity", "-infinity"], "{name}");
    }
}
