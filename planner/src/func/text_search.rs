//! The names of the functions of text search and of trigrams, and the arguments that settings give to them.

use super::Signature;
use super::configuration::{add_names, with_mapping};
use crate::hir::HirScalar;
use crate::session::SessionView;
use plan::scalar::Unmaterializable;
use repr::SqlType;

pub(super) fn has_function(name: &str) -> bool {
    const NAMES: &str =
        "numnode querytree setweight show_limit show_trgm strip get_current_ts_config";
    let parts = ["tsvector", "tsquery", "similarity"];
    name.starts_with("ts_")
        || parts.iter().any(|part| name.contains(part))
        || NAMES.split(' ').any(|own| own == name)
}

/// The hint for a maintained view that reads this setting.
pub(crate) fn instead_of_setting(name: &str) -> Option<&'static str> {
    match name {
        "default_text_search_config" => {
            Some("Name the configuration, as in to_tsvector('english', body).")
        }
        _ if name.starts_with("pg_trgm.") => {
            Some("Write the threshold, as in similarity(a, b) >= 0.3.")
        }
        _ => None,
    }
}

fn setting(name: &str, read: &str, ty: SqlType) -> HirScalar {
    let text = HirScalar::Unmaterializable(Unmaterializable::Setting(name.to_owned()));
    HirScalar::call(read, vec![text], ty)
}

pub(crate) fn default_configuration(session: &SessionView<'_>) -> HirScalar {
    let mut read = setting(
        "default_text_search_config",
        "ts_configuration_in",
        SqlType::RegConfig,
    );
    add_names(session, &mut read);
    read
}

/// The threshold of an operator that tests for similarity. `kind` begins the name of its setting.
pub(crate) fn threshold(kind: &str, ty: SqlType) -> HirScalar {
    setting(
        &format!("pg_trgm.{kind}similarity_threshold"),
        "text_to_value",
        ty,
    )
}

/// Turns the arguments of a signature into those of its function.
pub(super) fn complete(
    session: &SessionView<'_>,
    signature: &Signature,
    args: &mut Vec<HirScalar>,
) {
    if signature.func.starts_with("trigram_")
        && matches!(signature.name, "%>" | "%>>" | "<->>" | "<->>>")
    {
        args.reverse();
    }
    match signature.func {
        "to_tsvector"
        | "to_tsquery"
        | "plainto_tsquery"
        | "phraseto_tsquery"
        | "websearch_to_tsquery"
        | "ts_headline"
        | "json_to_tsvector"
        | "json_ts_headline"
            if signature.args[0] != SqlType::RegConfig =>
        {
            args.insert(0, default_configuration(session));
        }
        "ts_match_vq" => {
            let readers = [
                ("to_tsvector", SqlType::TsVector),
                ("plainto_tsquery", SqlType::TsQuery),
            ];
            for ((arg, given), (read, ty)) in args.iter_mut().zip(&signature.args).zip(readers) {
                if *given == SqlType::Text {
                    *arg = with_mapping(
                        session,
                        HirScalar::call(
                            read,
                            vec![default_configuration(session), arg.clone()],
                            ty,
                        ),
                    );
                }
            }
        }
        "unaccent_dict" if signature.args[0] == SqlType::RegDictionary => {
            args[0] = HirScalar::call("ts_dictionary_out", vec![args[0].clone()], SqlType::Text);
        }
        "trigram_similar" => args.push(threshold("", SqlType::Float64)),
        "trigram_word_similar" => args.push(threshold("word_", SqlType::Float64)),
        "trigram_strict_similar" => args.push(threshold("strict_word_", SqlType::Float64)),
        _ => {}
    }
}
