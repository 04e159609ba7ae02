//! Several nodes of the binary under test as one environment.

use harness::mesh::Mesh;
use harness::{Launch, Sql};
use tempfile::TempDir;

use crate::support::node::{binary, patient};

/// Ready nodes and their temporary directory.
pub async fn form(count: usize) -> (Mesh, TempDir) {
    form_with(count, |launch| launch).await
}

pub async fn form_with(count: usize, adjust: fn(Launch) -> Launch) -> (Mesh, TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mesh = Mesh::form_with(&binary(), dir.path(), count, move |launch| {
        adjust(patient(launch))
    })
    .await;
    (mesh.unwrap_or_else(|error| panic!("{error}")), dir)
}

/// A session at each node, by place.
pub async fn sessions(mesh: &Mesh) -> Vec<Sql> {
    let mut sessions = Vec::new();
    for place in 0..mesh.count() {
        sessions.push(mesh.sql(place).await.expect("a session"));
    }
    sessions
}
