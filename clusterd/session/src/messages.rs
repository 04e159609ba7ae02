//! Messages to the client besides results: notices, and settings that have changed. They are sent
//! with the next result or error.

use crate::settings::Settings;
use plan::memory::Charge;
use repr::Notice;

#[derive(Default)]
pub struct Messages {
    notices: Vec<Notice>,
    memory: Vec<Charge>,
    parameter_changes: Vec<(&'static str, String)>,
}

impl Messages {
    pub fn notice(&mut self, notice: Notice) {
        self.notices.push(notice);
    }

    /// Adds a notice unless the same one is waiting to be sent.
    pub fn notice_once(&mut self, notice: Notice) {
        let is_same = |other: &Notice| other.message == notice.message;
        if !self.notices.iter().any(is_same) {
            self.notices.push(notice);
        }
    }

    /// Keeps the charge for a notice: a block may raise any number of them.
    pub fn hold_until_sent(&mut self, memory: Charge) {
        self.memory.push(memory);
    }

    /// Adds the notices of a plan.
    pub fn planner_notices(&mut self, notices: &[Notice]) {
        self.notices.extend_from_slice(notices);
    }

    pub fn notice_count(&self) -> usize {
        self.notices.len()
    }

    /// The text of all notices after the first `count`.
    pub fn notices_since(&self, count: usize) -> Vec<String> {
        let new = self.notices.get(count..).unwrap_or_default().iter();
        new.map(|notice| format!("{}: {}", notice.severity, notice.message))
            .collect()
    }

    /// Discards the notices of a failed attempt: all but the first `keep`.
    pub fn forget_notices(&mut self, keep: usize) {
        self.notices.truncate(keep);
    }

    /// Takes the notices that pass `client_min_messages`. INFO always passes.
    pub fn take_notices(&mut self, settings: &Settings) -> Vec<Notice> {
        self.memory = vec![];
        self.notices.retain(|notice| {
            !matches!(
                (notice.severity, settings.known("client_min_messages")),
                ("NOTICE", "warning" | "error") | ("WARNING", "error")
            )
        });
        std::mem::take(&mut self.notices)
    }

    /// Adds a ParameterStatus for every reported setting whose value has changed.
    pub fn report_changes(
        &mut self,
        before: &[(&'static str, String)],
        after: &[(&'static str, String)],
    ) {
        let changed = after.iter().zip(before).filter(|(new, old)| new != old);
        self.parameter_changes
            .extend(changed.map(|(new, _)| new.clone()));
    }

    pub fn take_parameter_changes(&mut self) -> Vec<(&'static str, String)> {
        std::mem::take(&mut self.parameter_changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_min_messages_hides_lower_levels_except_info() {
        for (level, sent) in [
            ("log", "INFO NOTICE WARNING"),
            ("warning", "INFO WARNING"),
            ("error", "INFO"),
        ] {
            let (mut messages, mut settings) = (Messages::default(), Settings::new("role"));
            settings.set("client_min_messages", level, false).unwrap();
            for severity in ["INFO", "NOTICE", "WARNING"] {
                messages.notice(Notice {
                    severity,
                    ..Notice::plain(String::new())
                });
            }
            let taken = messages.take_notices(&settings);
            assert_eq!(
                Vec::from_iter(taken.iter().map(|notice| notice.severity)).join(" "),
                sent
            );
        }
    }
}
