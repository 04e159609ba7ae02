//! Switches row-level security on and off, and sets the security options of views.

use super::{check_level, check_takes_policies};
use crate::session::SessionView;
use crate::statement::ddl::view::reaches;
use crate::statement::dml::writable::why_not_updatable;
use crate::statement::rights::name_of;
use catalog::security::{CheckOption, RelationSecurity};
use catalog::{Catalog, Item, ItemKind, Subject};
use repr::{Feature, GlobalId, Notice, SqlError, SqlState};
use std::collections::BTreeSet;
use syntax::ast::{AlterAction, WithOption};

/// The settings of a relation after these actions, if they differ.
pub(crate) fn altered_security(
    session: &SessionView<'_>,
    item: &Item,
    actions: &[AlterAction],
    notices: &mut Vec<Notice>,
) -> Result<Option<RelationSecurity>, SqlError> {
    let old = session.catalog.security_of(item.id);
    let mut new = old.clone();
    for action in actions {
        if let AlterAction::EnableRowSecurity(is) = action {
            check_takes_policies(item)?;
            new.is_enabled = *is;
        } else if let AlterAction::ForceRowSecurity(is) = action {
            check_takes_policies(item)?;
            new.is_forced = *is;
        } else if let (AlterAction::Parameters { options, resets }, ItemKind::View(_)) =
            (action, &item.kind)
        {
            set_options(&mut new, item, options, *resets)?;
        }
    }
    if new.is_enabled && !old.is_enabled {
        notices.extend(unprotected_copies(session, item));
    }
    if_changed(session.catalog, item, new)
}

/// The settings of a view or materialized view that is created or replaced, if they are others than
/// before. A materialized view that begins to read protected rows has to be protected, too.
pub(crate) fn view_security(
    catalog: &Catalog,
    item: &Item,
    options: &[WithOption],
) -> Result<Option<RelationSecurity>, SqlError> {
    let mut new = RelationSecurity::default();
    let is_replaced = item.plan().is_some() && catalog.item(item.id).is_some();
    if item.plan().is_some() {
        let before = catalog
            .item(item.id)
            .map(|old| protected_inputs(catalog, old));
        new = catalog.security_of(item.id).clone();
        new.is_enabled |= !protected_inputs(catalog, item).is_subset(&before.unwrap_or_default());
    }
    set_options(&mut new, item, options, false)?;
    match if_changed(catalog, item, new)? {
        Some(_) if is_replaced && options.iter().all(|option| option.name != "row_security") => {
            Err(would_show(item).with_hint(
                "Enable its row-level security first, or say WITH (row_security = false).",
            ))
        }
        Some(_) if is_replaced => Err(SqlError::unsupported(
            "changing row_security with OR REPLACE",
            "Use ALTER MATERIALIZED VIEW ... ENABLE or DISABLE ROW LEVEL SECURITY.",
        )),
        changed => Ok(changed),
    }
}

/// Refuses to replace a view or a function if an unprotected materialized view above it would then
/// begin to read protected rows.
pub(crate) fn check_readers_protected(
    before: &Catalog,
    after: &Catalog,
    replaced_view: Option<GlobalId>,
) -> Result<(), SqlError> {
    let exposed = before.items.maintained().find(|reader| {
        matches!(reader.kind, ItemKind::MaterializedView(_))
            && Some(reader.id) != replaced_view
            && !before.security_of(reader.id).is_enabled
            && after.item(reader.id).is_some_and(|new| {
                !protected_inputs(after, new).is_subset(&protected_inputs(before, reader))
            })
    });
    exposed.map_or(Ok(()), |reader| {
        Err(would_show(reader).with_hint("Enable its row-level security first."))
    })
}

/// The protected relations below a view. Those that it reads without another materialized view
/// in between are also listed with `true`, since such a view may have published only a summary.
fn protected_inputs(catalog: &Catalog, view: &Item) -> BTreeSet<(GlobalId, bool)> {
    let (mut found, mut waiting) = (BTreeSet::new(), vec![(view, true), (view, false)]);
    while let Some((reader, is_direct)) = waiting.pop() {
        for input in reader.depends_on.iter().filter_map(|id| catalog.item(*id)) {
            if found.insert((input.id, is_direct)) && !(is_direct && input.plan().is_some()) {
                waiting.push((input, is_direct));
            }
        }
    }
    found.retain(|(id, _)| catalog.security_of(*id).is_enabled);
    found
}

fn would_show(view: &Item) -> SqlError {
    let message = format!("\"{}\" would show rows that policies protect", view.name);
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

fn if_changed(
    catalog: &Catalog,
    item: &Item,
    new: RelationSecurity,
) -> Result<Option<RelationSecurity>, SqlError> {
    if new == *catalog.security_of(item.id) {
        return Ok(None);
    }
    if new.check_option.is_some() && !catalog.level.has(Feature::CheckOptions) {
        return Err(SqlError::needs_upgrade("WITH CHECK OPTION"));
    }
    check_level(catalog).map(|()| Some(new))
}

fn set_options(
    security: &mut RelationSecurity,
    view: &Item,
    options: &[WithOption],
    resets: bool,
) -> Result<(), SqlError> {
    let invalid = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let is_materialized = view.plan().is_some();
    for option in options {
        let (name, value) = (
            option.name.as_str(),
            if resets {
                Some(false)
            } else {
                option.as_bool()
            },
        );
        let flag = match (name, is_materialized) {
            ("security_barrier", false) => &mut security.is_barrier,
            ("security_invoker", false) => &mut security.is_invoker,
            ("row_security", true) => &mut security.is_enabled,
            ("check_option", false) => {
                // Release 0.4.0 accepts false for no option.
                security.check_option = (value != Some(false))
                    .then(|| check_option(view, option))
                    .transpose()?;
                continue;
            }
            ("assert not null", true) => {
                return Err(SqlError::unsupported(
                    "ASSERT NOT NULL",
                    "Leave it out, or filter the rows with IS NOT NULL.",
                ));
            }
            (_, _) => return Err(invalid(format!("unrecognized parameter \"{name}\""))),
        };
        *flag =
            value.ok_or_else(|| invalid(format!("invalid value for boolean option \"{name}\"")))?;
    }
    Ok(())
}

fn check_option(view: &Item, option: &WithOption) -> Result<CheckOption, SqlError> {
    let value = option
        .value
        .as_ref()
        .and_then(|value| value.as_str())
        .unwrap_or("true");
    let found = match value.to_lowercase().as_str() {
        "local" => CheckOption::Local,
        "cascaded" => CheckOption::Cascaded,
        _ => {
            let message = format!("invalid value for enum option \"check_option\": {value}");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_detail("Valid values are \"local\" and \"cascaded\"."));
        }
    };
    match why_not_updatable(view)? {
        None => Ok(found),
        Some(why) => {
            let message = "WITH CHECK OPTION is supported only on automatically updatable views";
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(why))
        }
    }
}

/// A warning for each materialized view without row-level security, and for each sink, that reads
/// the relation.
fn unprotected_copies(session: &SessionView<'_>, relation: &Item) -> Vec<Notice> {
    let catalog = session.catalog;
    let copies = catalog.items.values().filter(|item| {
        matches!(item.kind, ItemKind::MaterializedView(_) | ItemKind::Sink(_))
            && !catalog.security_of(item.id).is_enabled
            && reaches(session, &item.depends_on, relation.id)
    });
    let warning = |name| {
        let message = format!("{name} reads \"{}\" without its policies", relation.name);
        Notice::warning(SqlState::WARNING, message)
    };
    copies
        .map(|item| warning(name_of(catalog, &Subject::Item(item.id))))
        .collect()
}
