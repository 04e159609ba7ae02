//! The parser, templates, dictionaries and configurations of text search. All are built in.

use crate::object::SYSTEM_OWNER;
use crate::table::Table;
use planner::builtin::schema_oid;
use planner::session::PG_CATALOG;
use repr::Datum;
use text_search::parser::{PARSER_OID, TokenKind};
use text_search::{Configuration, Dictionary};

const SIMPLE_TEMPLATE: u32 = 3727;
const SNOWBALL_TEMPLATE: u32 = 13150;

pub(super) fn fill(name: &str, table: &mut Table) {
    let (schema, owner) = (
        Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
        Datum::Oid(SYSTEM_OWNER),
    );
    match name {
        "pg_ts_parser" => table.add(&[
            ("oid", Datum::Oid(PARSER_OID)),
            ("prsname", "default".into()),
            ("prsnamespace", schema),
        ]),
        "pg_ts_template" => {
            for (oid, name) in [(SIMPLE_TEMPLATE, "simple"), (SNOWBALL_TEMPLATE, "snowball")] {
                table.add(&[
                    ("oid", Datum::Oid(oid)),
                    ("tmplname", name.into()),
                    ("tmplnamespace", schema),
                ]);
            }
        }
        "pg_ts_dict" => {
            for dictionary in Dictionary::all() {
                let options =
                    dictionary
                        .language()
                        .map(|language| match dictionary.has_stop_words() {
                            true => format!("language = '{language}', stopwords = '{language}'"),
                            false => format!("language = '{language}'"),
                        });
                let template = dictionary
                    .language()
                    .map_or(SIMPLE_TEMPLATE, |_| SNOWBALL_TEMPLATE);
                table.add(&[
                    ("oid", Datum::Oid(dictionary.oid())),
                    ("dictname", Datum::String(&dictionary.name())),
                    ("dictnamespace", schema),
                    ("dictowner", owner),
                    ("dicttemplate", Datum::Oid(template)),
                    ("dictinitoption", options.as_deref().into()),
                ]);
            }
        }
        "pg_ts_config" => {
            for configuration in Configuration::all() {
                table.add(&[
                    ("oid", Datum::Oid(configuration.oid())),
                    ("cfgname", configuration.name().into()),
                    ("cfgnamespace", schema),
                    ("cfgowner", owner),
                    ("cfgparser", Datum::Oid(PARSER_OID)),
                ]);
            }
        }
        "pg_ts_config_map" => {
            for (configuration, kind) in
                Configuration::all().flat_map(|of| TokenKind::all().map(move |kind| (of, kind)))
            {
                if let Some(dictionary) = configuration.dictionary(kind) {
                    table.add(&[
                        ("mapcfg", Datum::Oid(configuration.oid())),
                        ("maptokentype", kind.number().into()),
                        ("mapseqno", Datum::Int32(1)),
                        ("mapdict", Datum::Oid(dictionary.oid())),
                    ]);
                }
            }
        }
        _ => {}
    }
}
