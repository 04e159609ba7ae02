//! `testdata/history.jsonl` is a small valid history with every kind of operation and outcome.

use super::check::{Verdict, analyze};
use super::*;

const SAMPLE: &str = include_str!("../../testdata/history.jsonl");

fn sample() -> History {
    file::decode(SAMPLE).expect("a history")
}

fn edited(from: &str, to: &str) -> String {
    assert!(SAMPLE.contains(from), "{from}");
    SAMPLE.replacen(from, to, 1)
}

#[test]
fn exports_equal_the_golden_files() -> Result<()> {
    let mut stale = sample();
    for model in Model::ALL {
        plant::stale_read(&mut stale, model)?;
    }
    for (history, verdict) in [(sample(), Verdict::Valid), (stale, Verdict::Invalid)] {
        assert_eq!(analyze(&history).verdict(), verdict);
        let files = export::files(&history);
        assert_eq!(files.len(), 4);
        for (name, text) in files {
            let path =
                Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("testdata/{verdict}/{name}"));
            if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
                std::fs::create_dir_all(path.parent().expect("a directory"))?;
                std::fs::write(&path, &text)?;
            }
            assert_eq!(text, std::fs::read_to_string(path)?, "{verdict}/{name}");
        }
    }
    Ok(())
}

#[test]
fn planted_read_is_explained_by_its_transaction_and_the_missed_write() -> Result<()> {
    for (model, reader) in [(Model::Append, 7), (Model::Register, 12)] {
        let mut history = sample();
        plant::stale_read(&mut history, model)?;
        let anomalies = analyze(&file::decode(&file::encode(&history))?).anomalies;
        assert_eq!(anomalies.len(), 1);
        assert!(anomalies[0].title.starts_with("Stale read"));
        assert_eq!(anomalies[0].transactions[1..], [reader]);
        assert!(plant::stale_read(&mut History::default(), model).is_err());
    }
    Ok(())
}

#[test]
fn wrong_answers_are_anomalies_with_transactions() -> Result<()> {
    for (from, to, title) in [
        (r#"0,"result":2"#, r#"0,"result":1"#, "Stale read"),
        (r#"0,"result":2"#, r#"0,"result":99"#, "Garbage read"),
        (r#"3,"result":2"#, r#"3,"result":0"#, "Stale read"),
        (
            r#"1,"value":3,"result":2"#,
            r#"0,"value":3,"result":3"#,
            "Lost update",
        ),
        ("[1,3,5]", "[1,3,4]", "Read of an aborted write"),
        ("[1,3,5]", "[1,3,99]", "Garbage read"),
    ] {
        let anomalies = analyze(&file::decode(&edited(from, to))?).anomalies;
        assert!(
            anomalies
                .iter()
                .any(|found| found.title.starts_with(title) && !found.transactions.is_empty()),
            "{to}"
        );
    }
    Ok(())
}

#[test]
fn run_that_shows_nothing_is_not_valid() {
    let verdict = |change: fn(&mut History)| {
        let mut history = sample();
        change(&mut history);
        let analysis = analyze(&history);
        assert!(!report::html(&history, &analysis).contains("NaN"));
        analysis.verdict()
    };
    assert_eq!(verdict(|all| *all = History::default()), Verdict::Unknown);
    assert_eq!(
        verdict(|all| all.transactions.retain(|txn| txn.outcome != Outcome::Ok)),
        Verdict::Unknown
    );
    assert_eq!(
        verdict(|all| all.gaps.push("interrupted".into())),
        Verdict::Unknown
    );
    assert_eq!(
        verdict(|all| all.findings.push("lost".into())),
        Verdict::Invalid
    );
}

#[test]
fn damaged_and_foreign_files_are_refused() {
    assert_eq!(file::encode(&sample()), SAMPLE);
    for length in 0..SAMPLE.trim_end().len() {
        assert!(file::decode(&SAMPLE[..length]).is_err(), "{length}");
    }
    let line = SAMPLE.split_inclusive('\n').nth(5).expect("a line");
    for (text, why) in [
        (r#"{"type":"ok","process":0}"#.to_owned(), "not a history"),
        (SAMPLE.repeat(2), "several histories"),
        (edited(r#""version":1"#, r#""version":2"#), "version 2"),
        (edited(line, ""), "records instead of"),
        (edited(line, "{\n"), "record 6 is damaged"),
        (edited("[1,3]", "null"), "T7 is malformed"),
        (
            edited(r#"{"write":{"key":0,"value":2}}"#, ""),
            "T5 is malformed",
        ),
        (edited(r#""value":3"#, r#""value":1"#), "not new"),
        (edited(r#""process":3"#, r#""process":1"#), "overlaps"),
    ] {
        let error = file::decode(&text).expect_err(why).to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn text_stays_text_in_the_report() -> Result<()> {
    let mut text = SAMPLE.replace(r#""detail":""#, r#""detail":"<b>"#);
    for word in ["db1", "db2", "hung", "2026", "register"] {
        text = text.replace(word, "<b>");
    }
    let mut history = file::decode(&text)?;
    plant::stale_read(&mut history, Model::Append)?;
    for texts in [
        &mut history.findings,
        &mut history.gaps,
        &mut history.run.planted,
    ] {
        texts.push("<b>".to_owned());
    }
    let html = report::html(&history, &analyze(&history));
    assert!(html.contains("&lt;b&gt;&amp;") && !html.contains("<b>"));
    Ok(())
}

#[test]
fn transaction_without_an_answer_is_unknown_and_ends_its_process() -> Result<()> {
    let recorder = Recorder::new(Run::default());
    let mut process = recorder.process();
    let write = |value| vec![Operation::Write { key: 0, value }];
    recorder
        .invoke(&mut process, "", write(1))
        .error(Outcome::Unknown, "hung".into());
    recorder.invoke(&mut process, "", write(2));
    let history = file::decode(&file::encode(&recorder.snapshot()))?;
    assert_eq!(check::outcomes(&history.of(Model::Register)), [0, 0, 2]);
    Ok(())
}
