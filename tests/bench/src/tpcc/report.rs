//! The tables of results, and the goals.

use super::SERVERS;
use super::input::TransactionType;
use super::terminal::{Attempts, RunTotals};
use crate::goals::Goals;
use crate::measure::median;

/// The warehouses and clients with which 40001 must be rare, whatever PostgreSQL's share is.
const LOW_CONTENTION: (i32, i32) = (10, 8);
const LOW_CONTENTION_PERCENT_MAX: f64 = 3.0;

/// The runs of both servers with one number of warehouses and clients.
pub struct Comparison {
    pub warehouses: i32,
    pub clients: i32,
    /// In the order of [`SERVERS`].
    pub runs: [Vec<RunTotals>; 2],
}

/// Rates are medians of the rounds, and shares count the attempts of all rounds.
pub fn print(comparisons: &[Comparison]) -> Goals {
    let mut goals = Goals::default();
    let [peer, subject] = SERVERS;
    println!(
        "\n| run | {peer}: commits | 40001 | {subject}: commits | 40001 | ratio of commits | goal | ratio of 40001 | goal |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    for comparison in comparisons {
        comparison.print_totals(&mut goals);
    }
    println!(
        "\n| run | transaction | {peer}: attempts | 40001 | 40P01 | {subject}: attempts | 40001 | 40P01 |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for comparison in comparisons {
        for transaction in TransactionType::ALL {
            comparison.print_attempts(transaction.name(), |run| run.of(transaction));
        }
        comparison.print_attempts("all", RunTotals::all);
    }
    goals
}

impl Comparison {
    fn name(&self) -> String {
        format!("{} warehouses, {} clients", self.warehouses, self.clients)
    }

    fn attempts(&self, select: impl Fn(&RunTotals) -> Attempts) -> [Attempts; 2] {
        let sum = |runs: &Vec<RunTotals>| runs.iter().map(&select).sum();
        self.runs.each_ref().map(sum)
    }

    fn print_totals(&self, goals: &mut Goals) {
        let name = self.name();
        let [their_rate, our_rate] = self.runs.each_ref().map(|runs| {
            median(&mut Vec::from_iter(
                runs.iter().map(RunTotals::commits_per_second),
            ))
        });
        let rate_ratio = our_rate / their_rate;
        let rate_goal = goals.at_least(&format!("{name}, commits"), rate_ratio, 1.0, "x");
        let attempts = self.attempts(RunTotals::all);
        let [theirs, ours] = attempts.map(|all| percent(all.serialization_failures, all));
        // No failure at all meets the goal, even if PostgreSQL has none either.
        let share_ratio = if ours == 0.0 { 0.0 } else { ours / theirs };
        let what = format!("{name}, share of 40001");
        let mut share_goals = vec![goals.at_most(&what, share_ratio, 0.5, "x")];
        if (self.warehouses, self.clients) == LOW_CONTENTION {
            share_goals.push(goals.at_most(&what, ours, LOW_CONTENTION_PERCENT_MAX, " %"));
        }
        println!(
            "| {name} | {their_rate:.0}/s | {theirs:.2} % | {our_rate:.0}/s | {ours:.2} % | {rate_ratio:.2}x | {rate_goal} | {share_ratio:.2}x | {} |",
            share_goals.join(", ")
        );
    }

    fn print_attempts(&self, transaction: &str, select: impl Fn(&RunTotals) -> Attempts) {
        let [theirs, ours] = self.attempts(select).map(|all| {
            format!(
                "{} | {:.2} % | {:.2} %",
                all.count(),
                percent(all.serialization_failures, all),
                percent(all.deadlocks, all)
            )
        });
        println!("| {} | {transaction} | {theirs} | {ours} |", self.name());
    }
}

fn percent(part: u64, all: Attempts) -> f64 {
    100.0 * part as f64 / all.count().max(1) as f64
}
