//! The rates on the fastest network, beside those of the last release.

use anyhow::Result;
use harness::mesh::Mesh;

use super::testbed::as_deployed;
use super::{Options, Report};
use crate::etcd::load::{self, Side, Work};
use crate::measure::median;

pub async fn run(options: &Options, report: &mut Report<'_>) -> Result<()> {
    for nodes in [1, 3] {
        let dir = options.scratch()?;
        let mut subjects = Vec::new();
        for (name, binary) in [("new", &options.binary), ("old", options.released()?)] {
            let mesh = Mesh::form_with(binary, &dir.path().join(name), nodes, as_deployed).await?;
            // A single client must use a node of the same role on both sides.
            let mut targets = mesh.targets();
            targets.rotate_left(super::testbed::leader(&mesh).await?);
            let side = Side::Clusterd(targets);
            side.fill().await?;
            subjects.push((side, mesh));
        }
        // Reads come first, while both tables have the same size.
        for (work, name) in [(Work::Get, "reads"), (Work::Put, "writes")] {
            for clients in [1, 64] {
                let mut rates = [vec![], vec![]];
                for _ in 0..options.rounds {
                    for ((side, _), rates) in subjects.iter().zip(&mut rates) {
                        let done = load::run(side, &[], work, clients, options.time()).await?;
                        rates.push(done.per_second);
                    }
                }
                let [new, old] = rates.map(|mut rates| median(&mut rates));
                let what = format!("{name} on loopback, {nodes} node(s), {clients} client(s)");
                let measured = format!("{new:.0}/s, released {old:.0}/s");
                report.ratio_at_least(&what, &measured, new / old, 0.97);
            }
        }
    }
    Ok(())
}
