//! `POST /faults`, available only with `--fault-injection`. Each line is a command for
//! [`mesh::Faults::execute`] or for this node's clock: `clock ahead_ms=3600000`, `clock
//! drift_ppm=-500` (see [`host::SkewedClock`]). `clear` removes all faults. The response contains
//! the answer to each line.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use host::{Host, SkewedClock};
use mesh::Faults;
use std::sync::Arc;

/// The objects that inject faults. Clones share them.
#[derive(Clone)]
pub struct FaultInjectors {
    pub mesh: Arc<Faults>,
    clock: Arc<SkewedClock>,
}

impl FaultInjectors {
    /// Replaces the host's clock by one with configurable errors. No fault is active yet.
    pub fn inject(host: &mut Host) -> FaultInjectors {
        let clock = Arc::new(SkewedClock::new(Arc::clone(&host.clock)));
        host.clock = clock.clone();
        FaultInjectors {
            mesh: Arc::new(Faults::new()),
            clock,
        }
    }

    fn execute(&self, line: &str) -> Result<String, String> {
        if let Some(order) = line.trim().strip_prefix("clock ") {
            let done = self.clock.execute(order);
            return done
                .map(|()| String::new())
                .map_err(|error| error.to_string());
        }
        if line.trim() == "clear" {
            self.clock.set_drift(0);
            self.clock.set_ahead(0);
        }
        self.mesh.execute(line).map_err(|error| error.to_string())
    }
}

pub fn router(injected: FaultInjectors) -> Router {
    Router::new()
        .route("/faults", post(execute))
        .with_state(injected)
}

/// Returns 400 with the reason at the first invalid line; the lines before it stay in effect.
async fn execute(State(injected): State<FaultInjectors>, body: String) -> (StatusCode, String) {
    let mut answers = String::new();
    for line in body.lines().filter(|line| !line.trim().is_empty()) {
        match injected.execute(line) {
            Ok(answer) => {
                answers.push_str(&answer);
                answers.push('\n');
            }
            Err(error) => return (StatusCode::BAD_REQUEST, format!("{line}: {error}\n")),
        }
    }
    (StatusCode::OK, answers)
}
