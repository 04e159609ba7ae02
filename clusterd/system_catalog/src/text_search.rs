//! The parser, templates, dictionaries and configurations of text search.

use crate::BuiltinCtx;
use crate::object::{SYSTEM_OWNER, oid};
use crate::table::Table;
use planner::builtin::schema_oid;
use planner::session::PG_CATALOG;
use repr::Datum;
use text_search::parser::{PARSER_OID, TokenKind};
use text_search::{BuiltInConfiguration, Dictionary, UNACCENT};

const SIMPLE_TEMPLATE: u32 = 3727;
const SNOWBALL_TEMPLATE: u32 = 13150;
const UNACCENT_TEMPLATE: u32 = 13206;

pub(super) fn fill(ctx: &BuiltinCtx<'_>, name: &str, table: &mut Table) {
    let (schema, owner) = (
        Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
        Datum::Oid(SYSTEM_OWNER),
    );
    let of_users = ctx
        .catalog
        .text_objects_in(ctx.database)
        .filter_map(|(_, of)| Some((of, of.as_configuration()?)));
    match name {
        "pg_ts_parser" => table.add(&[
            ("oid", Datum::Oid(PARSER_OID)),
            ("prsname", "default".into()),
            ("prsnamespace", schema),
        ]),
        "pg_ts_template" => {
            for (oid, name) in [
                (SIMPLE_TEMPLATE, "simple"),
                (SNOWBALL_TEMPLATE, "snowball"),
                (UNACCENT_TEMPLATE, UNACCENT.1),
            ] {
                table.add(&[
                    ("oid", Datum::Oid(oid)),
                    ("tmplname", name.into()),
                    ("tmplnamespace", schema),
                ]);
            }
        }
        "pg_ts_dict" => {
            // A dump takes the name of each mapped dictionary from here.
            table.add(&[
                ("oid", Datum::Oid(UNACCENT.0)),
                ("dictname", UNACCENT.1.into()),
                ("dictnamespace", schema),
                ("dictowner", owner),
                ("dicttemplate", Datum::Oid(UNACCENT_TEMPLATE)),
            ]);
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
            for (object, _) in of_users {
                table.add(&[
                    ("oid", Datum::Oid(object.id.oid())),
                    ("cfgname", Datum::String(&object.name)),
                    ("cfgnamespace", Datum::Oid(oid(object.schema.0))),
                    ("cfgowner", Datum::Oid(oid(object.owner.0))),
                    ("cfgparser", Datum::Oid(PARSER_OID)),
                ]);
            }
            for configuration in BuiltInConfiguration::all() {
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
            let mut add = |configuration: u32, kind: i32, dictionaries: &[u32]| {
                for (dictionary, number) in dictionaries.iter().zip(1..) {
                    table.add(&[
                        ("mapcfg", Datum::Oid(configuration)),
                        ("maptokentype", Datum::Int32(kind)),
                        ("mapseqno", Datum::Int32(number)),
                        ("mapdict", Datum::Oid(*dictionary)),
                    ]);
                }
            };
            for built_in in BuiltInConfiguration::all() {
                for kind in TokenKind::all() {
                    add(
                        built_in.oid(),
                        kind.number(),
                        built_in.dictionary(kind).map(Dictionary::oid).as_slice(),
                    );
                }
            }
            for (object, mapping) in of_users {
                mapping
                    .iter()
                    .for_each(|(kind, dictionaries)| add(object.id.oid(), *kind, dictionaries));
            }
        }
        _ => {}
    }
}
