//! Every materialized view of the other workloads equals its definition at the same timestamp. They
//! are compared throughout a run, because the next fault may rebuild a view that was wrong.

use std::sync::Arc;
use std::time::Duration;

use harness::Sql;
use tokio_postgres::Error;

use super::client::{MultiNodeClient, Shared};

/// A definition is computed from scratch, which must leave time for the other clients.
const COMPARE_EVERY: Duration = Duration::from_millis(200);

/// Name and definition.
pub type View = (&'static str, &'static str);

/// The views that these statements create.
pub fn created_by(statements: impl Iterator<Item = &'static str>) -> Vec<View> {
    let views = statements.filter_map(|statement| {
        let view = statement.strip_prefix("create materialized view ")?;
        view.split_once(" as ")
    });
    views.collect()
}

/// Compares views until the run is stopped.
pub async fn run(shared: Arc<Shared>, views: Vec<View>) {
    let mut hopper = MultiNodeClient::new(&shared, 0);
    while shared.is_running() {
        let view = views[rand::random_range(0..views.len())];
        if let Some(sql) = hopper.hop().await {
            let compared = compare(&shared, &sql, view);
            if hopper
                .attempt("comparison of a view", compared)
                .await
                .is_err()
            {
                hopper.leave();
            }
        }
        tokio::time::sleep(COMPARE_EVERY).await;
    }
}

/// Compares each view once.
pub async fn check(shared: &Shared, sql: &Sql, views: &[View]) -> Result<(), Error> {
    for &view in views {
        compare(shared, sql, view).await?;
    }
    Ok(())
}

async fn compare(shared: &Shared, sql: &Sql, (name, definition): View) -> Result<(), Error> {
    sql.run("begin").await?;
    let view = sql.rows(&format!("select * from {name}")).await?;
    if let Some(difference) = view.difference(&sql.rows(definition).await?) {
        shared.finding(format!(
            "{name} (<) is not its definition (>): {difference}"
        ));
    }
    sql.run("commit").await
}
