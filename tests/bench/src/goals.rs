//! What a run must reach.

use anyhow::{Result, ensure};

/// Judges figures, and remembers those that miss their goals.
#[derive(Default)]
pub struct Goals {
    missed: Vec<String>,
}

impl Goals {
    /// A figure that must reach `goal`. Returns what a table says about it.
    pub fn at_least(&mut self, what: &str, figure: f64, goal: f64, unit: &str) -> String {
        self.judge(what, figure, figure >= goal, format!("{goal}{unit}"), unit)
    }

    /// A figure that must not go beyond `goal`. Returns what a table says about it.
    pub fn at_most(&mut self, what: &str, figure: f64, goal: f64, unit: &str) -> String {
        let wanted = format!("at most {goal}{unit}");
        self.judge(what, figure, figure <= goal, wanted, unit)
    }

    /// A goal that is no figure. Returns what a table says about it.
    pub fn holds(&mut self, wanted: &str, met: bool) -> String {
        if met {
            return wanted.to_owned();
        }
        self.missed.push(format!("wanted {wanted}"));
        format!("{wanted} MISSED")
    }

    // A figure that is NaN misses every goal.
    fn judge(&mut self, what: &str, figure: f64, met: bool, wanted: String, unit: &str) -> String {
        if met {
            return wanted;
        }
        self.missed
            .push(format!("{what}: {figure:.2}{unit}, wanted {wanted}"));
        format!("{wanted} MISSED")
    }

    /// Ends a run.
    ///
    /// # Errors
    /// If a goal was missed; names each.
    pub fn finish(self) -> Result<()> {
        let Goals { missed } = self;
        ensure!(
            missed.is_empty(),
            "{} goal(s) missed: {}",
            missed.len(),
            missed.join("; ")
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missed_goal_ends_the_run_with_an_error() {
        let mut goals = Goals::default();
        assert_eq!(goals.at_least("writes", 2.0, 2.0, "x"), "2x");
        assert_eq!(goals.at_most("p99", 1.9, 2.0, "x"), "at most 2x");
        assert!(Goals::default().finish().is_ok());
        assert_eq!(goals.at_least("reads", 1.5, 2.0, "x"), "2x MISSED");
        assert!(goals.at_most("gap", f64::NAN, 0.5, "x").ends_with("MISSED"));
        let error = goals.finish().unwrap_err().to_string();
        assert!(error.starts_with("2 goal(s) missed: reads: 1.50x, wanted 2x; gap"));
    }
}
