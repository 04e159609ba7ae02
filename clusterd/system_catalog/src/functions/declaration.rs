//! A user's function as SQL: `pg_get_functiondef` and its parts.

use super::CatalogFunctions;
use crate::user_function::{shown_default, sql_body, type_oid};
use catalog::functions::{Mode, Options, Parallel, Parameter, TypeRef, UserFunction, Volatility};
use plan::scalar::catalog_fns::{FunctionPart, RegKind, display};
use plan::scalar::func::quote_literal;
use planner::builtin::functions::by_name;
use planner::signature::full_name;
use repr::GlobalId;
use syntax::name::quote;

pub(super) struct Declaration<'a> {
    names: &'a CatalogFunctions,
    function: &'a UserFunction,
}

impl<'a> Declaration<'a> {
    pub fn of(names: &'a CatalogFunctions, oid: u32) -> Option<Declaration<'a>> {
        let function = names.catalog.functions.get(GlobalId(oid.into()))?;
        Some(Declaration { names, function })
    }

    /// The text of a `regproc` or a `regprocedure`.
    pub fn reference(&self, kind: RegKind) -> String {
        let Declaration { names, function } = self;
        let mut named = names.catalog.functions.named(&function.name);
        let is_unclear = kind == RegKind::Proc
            && (by_name(&function.name).next().is_some()
                || named.any(|f| f.id != function.id && names.ctx().is_function_visible(f)));
        let name = if names.ctx().is_function_visible(function) && !is_unclear {
            quote(&function.name)
        } else {
            full_name(&names.catalog, function)
        };
        if kind == RegKind::Proc {
            return name;
        }
        let types: Vec<String> = function
            .input_types()
            .map(|ty| self.type_name(ty))
            .collect();
        format!("{name}({})", types.join(","))
    }

    pub fn part(&self, part: FunctionPart) -> Option<String> {
        match part {
            FunctionPart::Arguments => Some(self.arguments(true)),
            FunctionPart::IdentityArguments => Some(self.arguments(false)),
            FunctionPart::Result => (!self.function.is_procedure()).then(|| self.result()),
            FunctionPart::Definition => self
                .function
                .as_aggregate()
                .is_none()
                .then(|| self.definition()),
            FunctionPart::SqlBody => sql_body(self.function),
            FunctionPart::Default(number) => self.default(
                self.function
                    .parameters
                    .get(usize::try_from(number).ok()?.checked_sub(1)?)?,
            ),
        }
    }

    fn type_name(&self, ty: &TypeRef) -> String {
        display(self.names, RegKind::Type, type_oid(&self.names.catalog, ty))
    }

    fn default(&self, parameter: &Parameter) -> Option<String> {
        shown_default(&self.names.ctx(), parameter)
    }

    fn parameter(&self, parameter: &Parameter, with_default: bool) -> String {
        let mode = match parameter.mode {
            Mode::In if self.function.is_procedure() => "IN ",
            Mode::In | Mode::Table => "",
            Mode::Out => "OUT ",
            Mode::InOut => "INOUT ",
            Mode::Variadic => "VARIADIC ",
        };
        let mut words = vec![];
        words.extend((!parameter.name.is_empty()).then(|| quote(&parameter.name)));
        words.push(self.type_name(&parameter.ty));
        words.extend(
            self.default(parameter)
                .filter(|_| with_default)
                .map(|sql| format!("DEFAULT {sql}")),
        );
        format!("{mode}{}", words.join(" "))
    }

    fn arguments(&self, with_defaults: bool) -> String {
        let listed = self
            .function
            .parameters
            .iter()
            .filter(|p| p.mode != Mode::Table);
        listed
            .map(|p| self.parameter(p, with_defaults))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn result(&self) -> String {
        let columns = self.function.outputs().filter(|p| p.mode == Mode::Table);
        let columns: Vec<String> = columns.map(|p| self.parameter(p, false)).collect();
        if !columns.is_empty() {
            return format!("TABLE({})", columns.join(", "));
        }
        let set = if self.function.returns_set {
            "SETOF "
        } else {
            ""
        };
        format!("{set}{}", self.type_name(&self.function.returns))
    }

    fn definition(&self) -> String {
        let name = full_name(&self.names.catalog, self.function);
        let (kind, language) = (self.function.kind.name(), self.function.language.name());
        let (keyword, arguments) = (kind.to_uppercase(), self.arguments(true));
        let result = self
            .part(FunctionPart::Result)
            .map_or_else(String::new, |ty| format!(" RETURNS {ty}\n"));
        let options = option_lines(&self.function.options);
        let body = sql_body(self.function).unwrap_or_else(|| {
            let (sql, mut tag) = (&self.function.body.sql, format!("${kind}"));
            while sql.contains(&tag) {
                tag.push('x');
            }
            format!("AS {tag}${sql}{tag}$")
        });
        format!(
            "CREATE OR REPLACE {keyword} {name}({arguments})\n{result} LANGUAGE {language}\n{options}{body}\n"
        )
    }
}

fn option_lines(options: &Options) -> String {
    let Options {
        is_strict,
        search_path,
        volatility,
        parallel,
        is_leakproof,
        cost,
        rows,
        is_definer,
        settings,
    } = options;
    let mut text = [
        match volatility {
            Volatility::Immutable => " IMMUTABLE",
            Volatility::Stable => " STABLE",
            Volatility::Volatile => "",
        },
        match parallel {
            Parallel::Safe => " PARALLEL SAFE",
            Parallel::Restricted => " PARALLEL RESTRICTED",
            Parallel::Unsafe => "",
        },
        if *is_strict { " STRICT" } else { "" },
        if *is_definer { " SECURITY DEFINER" } else { "" },
        if *is_leakproof { " LEAKPROOF" } else { "" },
    ]
    .concat();
    text.extend(cost.map(|cost| format!(" COST {cost}")));
    text.extend(rows.map(|rows| format!(" ROWS {rows}")));
    if !text.is_empty() {
        text.push('\n');
    }
    if let Some(path) = search_path {
        let path: Vec<String> = path.iter().map(|schema| quote_literal(schema)).collect();
        text.push_str(&format!(" SET search_path TO {}\n", path.join(", ")));
    }
    text.extend(
        settings
            .iter()
            .map(|(name, value)| format!(" SET {} TO {}\n", quote(name), quote_literal(value))),
    );
    text
}
