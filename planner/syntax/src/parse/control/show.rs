//! SHOW.

use crate::ast::{Show, ShowFilter, ShowKind, ShowObjects, Statement};
use crate::parse::control::set::variable_name;
use crate::parse::{Parse, StatementParser, object_kind, unsupported_after};

pub(crate) fn show(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("SHOW")?;
    if parser.accept(&["CREATE"]) {
        let Some(kind) = object_kind(parser) else {
            return unsupported_after(parser, "SHOW CREATE");
        };
        let name = parser.object_name()?;
        return Ok(Statement::Show(Show::Create { kind, name }));
    }
    let settings: [(&[&str], &str); 3] = [
        (&["TIME", "ZONE"], "timezone"),
        (
            &["TRANSACTION", "ISOLATION", "LEVEL"],
            "transaction_isolation",
        ),
        (&["SESSION", "AUTHORIZATION"], "session_authorization"),
    ];
    for (words, name) in settings {
        if parser.accept(words) {
            return Ok(Statement::Show(Show::Variable(name.to_owned())));
        }
    }
    if parser.accept(&["ALL"]) {
        return Ok(Statement::Show(Show::All));
    }
    if parser.peek_words(&["SUBSOURCES"]) {
        return unsupported_after(parser, "SHOW");
    }
    match show_kind(parser) {
        Some(kind) => Ok(Statement::Show(Show::Objects(show_objects(parser, kind)?))),
        None => Ok(Statement::Show(Show::Variable(variable_name(parser)?))),
    }
}

fn show_kind(parser: &mut StatementParser<'_>) -> Option<ShowKind> {
    let kinds: [(&[&str], ShowKind); 17] = [
        (&["TABLES"], ShowKind::Tables),
        (&["VIEWS"], ShowKind::Views),
        (&["MATERIALIZED", "VIEWS"], ShowKind::MaterializedViews),
        (&["INDEXES"], ShowKind::Indexes),
        (&["INDICES"], ShowKind::Indexes),
        (&["COLUMNS"], ShowKind::Columns),
        (&["SCHEMAS"], ShowKind::Schemas),
        (&["DATABASES"], ShowKind::Databases),
        (&["CLUSTERS"], ShowKind::Clusters),
        (&["CLUSTER", "REPLICAS"], ShowKind::ClusterReplicas),
        (&["NODES"], ShowKind::Nodes),
        (&["SOURCES"], ShowKind::Sources),
        (&["SINKS"], ShowKind::Sinks),
        (&["OBJECTS"], ShowKind::Objects),
        (&["ROLES"], ShowKind::Roles),
        (&["SECRETS"], ShowKind::Secrets),
        (&["CONNECTIONS"], ShowKind::Connections),
    ];
    kinds
        .into_iter()
        .find(|(words, _)| parser.accept(words))
        .map(|(_, kind)| kind)
}

fn show_objects(parser: &mut StatementParser<'_>, kind: ShowKind) -> Parse<ShowObjects> {
    let mut show = ShowObjects {
        kind,
        from: None,
        in_cluster: None,
        filter: None,
    };
    loop {
        if parser.accept(&["IN", "CLUSTER"]) {
            show.in_cluster = Some(parser.ident()?);
        } else if parser.accept(&["FROM"]) || parser.accept(&["ON"]) || parser.accept(&["IN"]) {
            show.from = Some(parser.object_name()?);
        } else if parser.accept(&["LIKE"]) {
            show.filter = Some(ShowFilter::Like(parser.string()?));
        } else if parser.accept(&["WHERE"]) {
            show.filter = Some(ShowFilter::Where(parser.expr()?));
        } else {
            break;
        }
    }
    if kind == ShowKind::Columns && show.from.is_none() {
        return Err(parser.unexpected());
    }
    Ok(show)
}
