//! One figure of two configurations, measured in several rounds, as a row of a table.

use crate::goals::Goals;
use crate::measure::{median, percentile};

/// The limit for the ratio of a figure to its baseline.
#[derive(Clone, Copy)]
pub enum RatioGoal {
    AtMost(f64),
    AtLeast(f64),
}

/// The samples of the baseline and of the subject, one pair per round.
#[derive(Default)]
pub struct Comparison([Vec<f64>; 2]);

impl Comparison {
    pub fn print_header(what: &str, baseline: &str, subject: &str) {
        println!("| {what} | {baseline} | {subject} | ratio | range of the rounds | goal |");
        println!("|---|---|---|---|---|---|");
    }

    /// Adds a sample of the baseline (side 0) or of the subject (side 1).
    pub fn add(&mut self, side: usize, sample: f64) {
        self.0[side].push(sample);
    }

    /// Prints the medians, and judges the median ratio of the rounds. The samples of one round are
    /// close in time, so a change in the machine's speed affects both.
    pub fn print(mut self, what: &str, unit: &str, goal: RatioGoal, goals: &mut Goals) {
        let mut ratios = self.ratios();
        let ratio = median(&mut ratios);
        let [low, high] = [0, 100].map(|percent| percentile(&mut ratios, percent));
        let goal = match goal {
            RatioGoal::AtMost(limit) => goals.at_most(what, ratio, limit, "x"),
            RatioGoal::AtLeast(limit) => goals.at_least(what, ratio, limit, "x"),
        };
        let [baseline, subject] = self.0.each_mut().map(|samples| median(samples));
        println!(
            "| {what} | {baseline:.2} {unit} | {subject:.2} {unit} | {ratio:.2}x | {low:.2} to {high:.2} | {goal} |"
        );
    }

    /// Subtracting the idle cost can leave a sample that is not positive. Its ratio is NaN, which
    /// misses every goal.
    fn ratios(&self) -> Vec<f64> {
        let [baseline, subject] = &self.0;
        let ratio = |(baseline, subject): (&f64, &f64)| match *baseline > 0.0 && *subject > 0.0 {
            true => subject / baseline,
            false => f64::NAN,
        };
        baseline.iter().zip(subject).map(ratio).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meets(rounds: &[[f64; 2]], goal: RatioGoal) -> bool {
        let (mut comparison, mut goals) = (Comparison::default(), Goals::default());
        for [baseline, subject] in rounds {
            comparison.add(0, *baseline);
            comparison.add(1, *subject);
        }
        comparison.print("time", "ms", goal, &mut goals);
        goals.finish().is_ok()
    }

    #[test]
    fn the_median_ratio_of_the_rounds_is_judged() {
        let rounds = [[1.0, 9.0], [2.0, 3.0], [4.0, 4.0]];
        assert!(meets(&rounds, RatioGoal::AtMost(1.5)));
        assert!(!meets(&rounds, RatioGoal::AtMost(1.4)));
        assert!(!meets(&rounds, RatioGoal::AtLeast(1.6)));
    }

    #[test]
    fn a_sample_below_the_idle_cost_meets_no_goal() {
        assert!(!meets(&[[-1.0, 5.0]], RatioGoal::AtMost(2.0)));
    }
}
