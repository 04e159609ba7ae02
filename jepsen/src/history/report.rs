//! The report: one HTML file without scripts, which loads nothing else.

mod chart;

use std::collections::BTreeMap;

use super::check::{Analysis, Anomaly, outcomes};
use super::{History, Model, Operation, Outcome, seconds};

/// Further anomalies are folded.
const OPEN_MAX: usize = 3;
/// The SQLSTATEs of transactions that lost against others, which happens without faults too.
const CONFLICTS: [&str; 2] = ["40001", "40P01"];

pub fn html(history: &History, analysis: &Analysis) -> String {
    let (verdict, run) = (analysis.verdict(), &history.run);
    let planted = run
        .planted
        .iter()
        .map(|change| format!("This history was changed by jepsen plant: {change}"));
    let remarks: Vec<_> = planted.chain(analysis.gaps.iter().cloned()).collect();
    let anomalies = analysis.anomalies.iter().enumerate();
    let anomalies = anomalies.map(|(at, found)| anomaly(history, found, at < OPEN_MAX));
    let sections = [
        (
            "Latency of successful requests",
            chart::latency(history, analysis),
        ),
        (
            "Successful requests per second",
            chart::throughput(history, analysis),
        ),
        (
            "Errors per second",
            chart::errors(history, analysis) + &errors(history),
        ),
        ("Anomalies", anomalies.collect()),
        ("Faults", faults(history)),
        ("Recorded transactions", transactions(history)),
    ];
    let section = |(title, body): &(&str, String)| {
        format!(
            "<section id='{}'><h2>{title}</h2>\n{body}</section>\n",
            title.replace(' ', "-")
        )
    };
    let sections: String = sections
        .iter()
        .filter(|(_, body)| !body.is_empty())
        .map(section)
        .collect();
    let mut summary = analysis.summary();
    if !analysis.anomalies.is_empty() {
        summary = format!("<a href='#Anomalies'>{summary}</a>");
    }
    format!(
        include_str!("report/page.html"),
        style = include_str!("report/style.css"),
        verdict = verdict,
        summary = summary,
        remarks = list(&remarks),
        started = escape(&run.started),
        seed = run.seed,
        nodes = escape(&run.nodes.join(", ")),
        workloads = escape(&run.workloads.join(", ")),
        requests = history
            .samples
            .iter()
            .map(|sample| u64::from(sample.ok))
            .sum::<u64>(),
        faults = history.faults.len(),
        sections = sections,
    )
}

fn anomaly(history: &History, anomaly: &Anomaly, is_open: bool) -> String {
    let rows = anomaly.transactions.iter().map(|number| {
        let txn = &history.transactions[*number];
        let operations: Vec<_> = txn.operations.iter().map(Operation::to_string).collect();
        let faults = history
            .faults
            .iter()
            .filter(|fault| fault.start < txn.end && txn.start < fault.end);
        let outcome = match txn.outcome {
            Outcome::Ok => "committed",
            Outcome::Fail => "failed",
            Outcome::Unknown => "unknown",
        };
        [
            format!("T{number}"),
            format!("{:.4}", seconds(txn.start)),
            format!("{:.4}", seconds(txn.end)),
            txn.node.clone(),
            faults
                .map(|fault| fault.name.as_str())
                .collect::<Vec<_>>()
                .join(", "),
            outcome.to_owned(),
            operations.join("\n"),
        ]
    });
    format!(
        "<details{}><summary>{}</summary>{}{}</details>\n",
        if is_open { " open" } else { "" },
        escape(&anomaly.title),
        table(
            [
                "",
                "start, s",
                "end, s",
                "node",
                "fault",
                "outcome",
                "operations"
            ],
            rows
        ),
        list(&anomaly.explanation)
    )
}

fn errors(history: &History) -> String {
    let mut totals = BTreeMap::<&str, u64>::new();
    for (error, count) in history.samples.iter().flat_map(|sample| &sample.errors) {
        *totals.entry(error).or_default() += u64::from(*count);
    }
    let rows = totals.into_iter().map(|(error, count)| {
        let meaning = match error {
            "40001" => "conflict with another transaction",
            "40P01" => "deadlock with another transaction",
            "40003" | "08007" => "the node does not know the outcome",
            "57014" => "cancelled, or over its time limit",
            "57P01" => "the node shuts down",
            "57P03" => "the node cannot serve now",
            "connection" => "the connection broke",
            "login" => "no session could be opened",
            "hung" => "no answer in time",
            _ => "",
        };
        [error.to_owned(), count.to_string(), meaning.to_owned()]
    });
    table(["error", "count", "meaning"], rows)
}

fn faults(history: &History) -> String {
    let rows = history.faults.iter().zip(1_usize..).map(|(fault, number)| {
        let [start, end] = [fault.start, fault.end].map(|time| format!("{:.1}", seconds(time)));
        [
            number.to_string(),
            fault.name.clone(),
            start,
            end,
            fault.detail.clone(),
        ]
    });
    table(["", "fault", "start, s", "end, s", "detail"], rows)
}

fn transactions(history: &History) -> String {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for model in Model::ALL {
        for (number, txn) in history.of(model) {
            groups
                .entry((model.name(), &txn.node))
                .or_default()
                .push((number, txn));
        }
    }
    let rows = groups.into_iter().map(|((workload, node), transactions)| {
        let [ok, failed, unknown] = outcomes(&transactions).map(|count| count.to_string());
        [workload.to_owned(), node.clone(), ok, failed, unknown]
    });
    table(["workload", "node", "committed", "failed", "unknown"], rows)
}

/// Nothing if there are no rows.
fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let row = |cells: [String; N]| format!("<tr>{}</tr>\n", elements("td", &cells));
    let rows: String = rows.map(row).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("<table><tr>{}</tr>\n{rows}</table>", elements("th", &head))
}

fn list(items: &[String]) -> String {
    format!("<ul>{}</ul>", elements("li", items))
}

fn elements(tag: &str, texts: &[impl AsRef<str>]) -> String {
    let element = |text| format!("<{tag}>{}</{tag}>", escape(text));
    texts.iter().map(AsRef::as_ref).map(element).collect()
}

/// For the content of an element. Text of a history never goes into an attribute.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}
