//! Why a pod does not run, in one line for SHOW CLUSTER REPLICAS.

use crate::api::Connection;
use crate::object::{Kind, Object, items, text};
use serde_json::Value;

pub fn of_pod(pod: &Object) -> Option<String> {
    let status = &pod.0["status"];
    let unscheduled = items(&status["conditions"])
        .find(|condition| condition["type"] == "PodScheduled" && condition["status"] == "False");
    let problem = match unscheduled {
        Some(condition) => format!("cannot be scheduled: {}", text(&condition["message"])),
        None if status["phase"] == "Failed" && status["message"].is_string() => {
            format!("has failed: {}", text(&status["message"]))
        }
        None => items(&status["containerStatuses"]).find_map(of_container)?,
    };
    Some(format!("pod {} {problem}", pod.name()))
}

/// Only an event tells that a quota or an admission rule refuses the pod.
pub async fn of_missing_pod(api: &mut Connection, set: &Object) -> Option<String> {
    let query = format!(
        "fieldSelector=type=Warning,involvedObject.uid={}",
        set.uid()
    );
    match api.list(Kind::Event, &query).await {
        Ok(events) => {
            let last = events
                .iter()
                .max_by_key(|event| text(&event.0["lastTimestamp"]))?;
            Some(text(&last.0["message"]).to_owned())
        }
        Err(error) => Some(format!("{} has no pod; {error}", set.name())),
    }
}

fn of_container(status: &Value) -> Option<String> {
    if status["ready"] == true {
        return None;
    }
    let waiting = &status["state"]["waiting"];
    let reason = text(&waiting["reason"]);
    if !matches!(
        reason,
        "" | "ContainerCreating" | "PodInitializing" | "CrashLoopBackOff"
    ) {
        return Some(format!(
            "cannot start: {reason}: {}",
            text(&waiting["message"])
        ));
    }
    let exit = ["state", "lastState"]
        .iter()
        .find_map(|state| status[state].get("terminated"))?;
    if exit["reason"] == "OOMKilled" {
        return Some("ran out of memory".to_owned());
    }
    // Not the exit's message: every role can read this, and a log may contain data.
    Some(format!(
        "exited with status {}; see its log",
        exit["exitCode"]
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_crash_is_reported_until_the_container_is_ready_again() {
        let mut status = json!({"state": {"waiting": {"reason": "ContainerCreating"}}});
        assert_eq!(of_container(&status), None);
        status["state"]["waiting"]["reason"] = "CrashLoopBackOff".into();
        status["lastState"] = json!({"terminated": {"reason": "Error", "exitCode": 1}});
        assert_eq!(
            of_container(&status).unwrap(),
            "exited with status 1; see its log"
        );
        status["lastState"]["terminated"]["reason"] = "OOMKilled".into();
        assert_eq!(of_container(&status).unwrap(), "ran out of memory");
        status["ready"] = true.into();
        assert_eq!(of_container(&status), None);
    }
}
