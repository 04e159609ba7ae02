//! Functions of the system's schemas that PostgreSQL defines in SQL, too: mostly those by which
//! information_schema reads `pg_attribute`.

use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::params::ParamTypes;
use crate::query::expr::operands::{Operands, binds_operands};
use crate::query::expr::plan_expr;
use crate::query::{Ctx, Env, QueryContext};
use crate::scope::{Scope, ScopeColumn};
use crate::types::cast::{CastContext, cast_context};
use crate::types::coerce::Typed;
use repr::{Feature, SqlError, SqlType};

/// A function: its name, the names and types of its arguments (a row has none), the type of its
/// value, its definition.
struct Definition {
    name: &'static str,
    args: &'static [(&'static str, &'static str)],
    returns: &'static str,
    body: &'static str,
}

const TYPE: &[(&str, &str)] = &[("typid", "oid"), ("typmod", "int4")];
const RELATION: &[(&str, &str)] = &[("relation", "regclass")];
const ROWS: &[(&str, &str)] = &[("a", ""), ("t", "")];

const DEFINITIONS: &[Definition] = &[
    Definition {
        name: "_pg_truetypid",
        args: ROWS,
        returns: "oid",
        body: "case when (t).typtype = 'd' then (t).typbasetype else (a).atttypid end",
    },
    Definition {
        name: "_pg_truetypmod",
        args: ROWS,
        returns: "int4",
        body: "case when (t).typtype = 'd' then (t).typtypmod else (a).atttypmod end",
    },
    Definition {
        name: "_pg_char_max_length",
        args: TYPE,
        returns: "int4",
        body: "case when typmod <> -1 and typid in (1042, 1043) then typmod - 4 end",
    },
    Definition {
        name: "_pg_char_octet_length",
        args: TYPE,
        returns: "int4",
        body: "case when typid in (25, 1042, 1043) then case when typmod = -1 then 1073741824 else (typmod - 4) * 4 end end",
    },
    Definition {
        name: "_pg_numeric_precision",
        args: TYPE,
        returns: "int4",
        body: "case when typid = 21 then 16 when typid = 23 then 32 when typid = 20 then 64 when typid = 700 then 24
            when typid = 701 then 53 when typid = 1700 and typmod <> -1 then ((typmod - 4) >> 16) & 65535 end",
    },
    Definition {
        name: "_pg_numeric_precision_radix",
        args: TYPE,
        returns: "int4",
        body: "case when typid in (20, 21, 23, 700, 701) then 2 when typid = 1700 then 10 end",
    },
    Definition {
        name: "_pg_numeric_scale",
        args: TYPE,
        returns: "int4",
        body: "case when typid in (20, 21, 23) then 0 when typid = 1700 and typmod <> -1 then (typmod - 4) & 65535 end",
    },
    Definition {
        name: "_pg_datetime_precision",
        args: TYPE,
        returns: "int4",
        body: "case when typid = 1082 then 0 when typid in (1083, 1114, 1184, 1266) then case when typmod < 0 then 6 else typmod end
            when typid = 1186 then case when typmod < 0 or typmod & 65535 = 65535 then 6 else typmod & 65535 end end",
    },
    Definition {
        name: "_pg_index_position",
        args: &[("index", "oid"), ("attribute", "int2")],
        returns: "int4",
        body: "(select (keys.k).n from (select information_schema._pg_expandarray(indkey) as k from pg_catalog.pg_index where indexrelid = index) keys
            where (keys.k).x = attribute)",
    },
    Definition {
        name: "pg_relation_size",
        args: RELATION,
        returns: "int8",
        body: "(select s.bytes from mz_internal.mz_relation_sizes s where s.oid = relation)",
    },
    Definition {
        name: "pg_relation_size",
        args: &[("relation", "regclass"), ("fork", "text")],
        returns: "int8",
        body: "pg_relation_size(relation) * (fork = 'main')::int4",
    },
    Definition {
        name: "pg_table_size",
        args: RELATION,
        returns: "int8",
        body: "pg_relation_size(relation)",
    },
    Definition {
        name: "pg_indexes_size",
        args: RELATION,
        returns: "int8",
        body: "(select s.index_bytes from mz_internal.mz_relation_sizes s where s.oid = relation)",
    },
    Definition {
        name: "pg_total_relation_size",
        args: RELATION,
        returns: "int8",
        body: "(select s.bytes + s.index_bytes from mz_internal.mz_relation_sizes s where s.oid = relation)",
    },
    Definition {
        name: "pg_database_size",
        args: &[("wanted", "name")],
        returns: "int8",
        body: "(select pg_database_size(d.oid) from pg_catalog.pg_database d where d.datname = wanted)",
    },
    Definition {
        name: "pg_database_size",
        args: &[("wanted", "oid")],
        returns: "int8",
        body: "(select coalesce(sum(s.bytes), 0) from pg_catalog.pg_database d
               left join mz_internal.mz_relation_sizes s on s.database_id = d.oid where d.oid = wanted group by d.oid)",
    },
    Definition {
        name: "pg_tablespace_size",
        args: &[("wanted", "name")],
        returns: "int8",
        body: "(select pg_tablespace_size(t.oid) from pg_catalog.pg_tablespace t where t.spcname = wanted)",
    },
    Definition {
        name: "pg_tablespace_size",
        args: &[("wanted", "oid")],
        returns: "int8",
        body: "case wanted when 1663 then (select sum(s.bytes) from mz_internal.mz_relation_sizes s) when 1664 then 0 end",
    },
    // The bits of the commands: 4 for UPDATE, 8 for INSERT, 16 for DELETE.
    Definition {
        name: "pg_relation_is_updatable",
        args: &[("relation", "regclass"), ("include_triggers", "bool")],
        returns: "int4",
        body: "(select case when c.relkind = 'r' then 28 when v.is_updatable = 'YES' then 28
                when include_triggers and c.relkind = 'v' then (v.is_trigger_updatable = 'YES')::int4 * 4
                    + (v.is_trigger_insertable_into = 'YES')::int4 * 8 + (v.is_trigger_deletable = 'YES')::int4 * 16
                else 0 end
            from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
            left join information_schema.views v on v.table_schema = n.nspname and v.table_name = c.relname where c.oid = relation)",
    },
    Definition {
        name: "pg_column_is_updatable",
        args: &[
            ("relation", "regclass"),
            ("attribute", "int2"),
            ("include_triggers", "bool"),
        ],
        returns: "bool",
        body: "(select c.is_updatable = 'YES' or include_triggers and exists (select from information_schema.views v
                where v.table_schema = n.nspname and v.table_name = r.relname
                and v.is_trigger_updatable = 'YES' and v.is_trigger_deletable = 'YES')
            from pg_catalog.pg_attribute a join pg_catalog.pg_class r on r.oid = a.attrelid
            join pg_catalog.pg_namespace n on n.oid = r.relnamespace
            join information_schema.columns c on c.table_schema = n.nspname and c.table_name = r.relname and c.column_name = a.attname
            where a.attrelid = relation and a.attnum = attribute)",
    },
    Definition {
        name: "oidvectortypes",
        args: &[("types", "oidvector")],
        returns: "text",
        body: "(select coalesce(string_agg(pg_catalog.format_type(u.ty, null), ', ' order by u.n), '')
            from pg_catalog.unnest(types) with ordinality u (ty, n) having types is not null)",
    },
    // The bits of `indoption`: 1 for DESC, 2 for NULLS FIRST.
    Definition {
        name: "pg_index_column_has_property",
        args: &[("index", "regclass"), ("attribute", "int4"), ("property", "text")],
        returns: "bool",
        body: "(select case lower(property)
                when 'asc' then is_btree and options & 1 = 0 when 'desc' then is_btree and options & 1 = 1
                when 'nulls_first' then is_btree and options & 2 = 2 when 'nulls_last' then is_btree and options & 2 = 0
                when 'orderable' then is_btree and is_key when 'distance_orderable' then false when 'returnable' then is_btree
                when 'search_array' then case when is_key then is_btree end when 'search_nulls' then case when is_key then is_btree end end
            from (select m.amname = 'btree' as is_btree, attribute <= i.indnkeyatts as is_key, i.indoption[attribute - 1]::int4 as options
                from pg_catalog.pg_index i join pg_catalog.pg_class c on c.oid = i.indexrelid join pg_catalog.pg_am m on m.oid = c.relam
                where i.indexrelid = index and attribute between 1 and i.indnatts) described)",
    },
    Definition { name: "row_security_active", args: RELATION, returns: "bool",
        body: "exists (select from pg_catalog.pg_class c, pg_catalog.pg_roles r
            where c.oid = relation and r.rolname = current_user
            and c.relrowsecurity and not r.rolsuper and not r.rolbypassrls
            and (c.relforcerowsecurity or not pg_catalog.pg_has_role(c.relowner, 'usage')))", },
Definition {
        name: "pg_trigger_depth",
        args: &[],
        returns: "int4",
        body: "current_setting('pg_trigger_depth')::int4",
    },
    // The session tells the microseconds since 2000.
    Definition {
        name: "pg_postmaster_start_time",
        args: &[],
        returns: "timestamptz",
        body: "timestamptz '2000-01-01 00:00:00+00' + current_setting('pg_postmaster_start_time')::int8 * interval '1 microsecond'",
    },
    // As `SnapshotId` has it.
    Definition {
        name: "pg_export_snapshot",
        args: &[],
        returns: "text",
        body: "lpad(upper(to_hex(pg_backend_pid())), 8, '0') || '-' || mz_now()::text",
    },
    // The configuration is read when the node starts.
    Definition {
        name: "pg_conf_load_time",
        args: &[],
        returns: "timestamptz",
        body: "pg_postmaster_start_time()",
    },
    Definition {
        name: "pg_blocking_pids",
        args: &[("session", "int4")],
        returns: "_int4",
        body: "coalesce((select array_agg(w.blocked_by) from mz_internal.mz_lock_waits w where w.pid = session), '{}'::int4[])",
    },
    Definition {
        name: "pg_isolation_test_session_is_blocked",
        args: &[("session", "int4"), ("others", "_int4")],
        returns: "bool",
        body: "exists (select from mz_internal.mz_lock_waits w where w.pid = session and w.blocked_by = any (others))",
    },
    Definition {
        name: "mz_is_superuser",
        args: &[],
        returns: "bool",
        body: "exists (select from pg_catalog.pg_roles r where r.rolname = current_user and r.rolsuper)",
    },
    // A part of the next one: no definition may call itself.
    Definition {
        name: "_describe_relation",
        args: &[("objid", "oid"), ("objsubid", "int4")],
        returns: "text",
        body: "(select case when objsubid = 0 then '' else 'column ' || a.attname || ' of ' end
                || case c.relkind when 'r' then 'table ' when 'i' then 'index ' when 'S' then 'sequence ' when 'v' then 'view '
                    when 'm' then 'materialized view ' when 'c' then 'composite type ' else 'relation ' end
                || c.oid::regclass::text
                from pg_catalog.pg_class c left join pg_catalog.pg_attribute a on a.attrelid = c.oid and a.attnum = objsubid
                where c.oid = objid)",
    },
    Definition {
        name: "pg_describe_object",
        args: &[("classid", "oid"), ("objid", "oid"), ("objsubid", "int4")],
        returns: "text",
        body: "case classid
            when 1259 then _describe_relation(objid, objsubid)
            when 1247 then (select 'type ' || t.oid::regtype::text from pg_catalog.pg_type t where t.oid = objid)
            when 1255 then (select 'function ' || p.oid::regprocedure::text from pg_catalog.pg_proc p where p.oid = objid)
            when 1260 then (select 'role ' || r.rolname from pg_catalog.pg_roles r where r.oid = objid)
            when 1262 then (select 'database ' || d.datname from pg_catalog.pg_database d where d.oid = objid)
            when 1213 then (select 'tablespace ' || s.spcname from pg_catalog.pg_tablespace s where s.oid = objid)
            when 2601 then (select 'access method ' || m.amname from pg_catalog.pg_am m where m.oid = objid)
            when 2604 then (select 'default value for ' || _describe_relation(d.adrelid, d.adnum::int4)
                from pg_catalog.pg_attrdef d where d.oid = objid)
            when 2605 then (select 'cast from ' || k.castsource::regtype::text || ' to ' || k.casttarget::regtype::text
                from pg_catalog.pg_cast k where k.oid = objid)
            when 2606 then (select 'constraint ' || k.conname
                || case when k.conrelid = 0 then '' else ' on ' || _describe_relation(k.conrelid, 0) end
                from pg_catalog.pg_constraint k where k.oid = objid)
            when 2612 then (select 'language ' || l.lanname from pg_catalog.pg_language l where l.oid = objid)
            when 2615 then (select 'schema ' || n.nspname from pg_catalog.pg_namespace n where n.oid = objid)
            when 2616 then (select 'operator class ' || o.opcname || ' for access method ' || m.amname
                from pg_catalog.pg_opclass o join pg_catalog.pg_am m on m.oid = o.opcmethod where o.oid = objid)
            when 2618 then (select 'rule ' || r.rulename || ' on ' || _describe_relation(r.ev_class, 0)
                from pg_catalog.pg_rewrite r where r.oid = objid)
            when 3079 then (select 'extension ' || e.extname from pg_catalog.pg_extension e where e.oid = objid)
            when 3456 then (select 'collation ' || quote_ident(l.collname) from pg_catalog.pg_collation l where l.oid = objid)
            end",
    },
];

/// The value of a call, if the function is one of these.
pub(super) fn function_in_sql(
    qcx: &QueryContext<'_>,
    name: &str,
    args: &[Typed],
) -> Result<Option<Typed>, SqlError> {
    let named = DEFINITIONS
        .iter()
        .filter(|d| d.name == name && d.args.len() == args.len());
    let misfits = |definition: &&Definition| {
        let types = definition
            .args
            .iter()
            .map(|(_, ty)| SqlType::from_typname(ty));
        types.zip(args).any(|(ty, arg)| {
            ty.is_some_and(|ty| cast_context(&arg.ty, &ty) != Some(CastContext::Implicit))
        })
    };
    let Some(definition) = named.min_by_key(misfits) else {
        return Ok(None);
    };
    let (mut scope, mut values) = (Scope::default(), vec![]);
    for (i, ((name, ty), arg)) in definition.args.iter().zip(args).enumerate() {
        let ty = SqlType::from_typname(ty).unwrap_or_else(|| arg.ty.clone());
        let coercer = qcx.coercer();
        values.push(coercer.coerce(arg.clone(), &ty, CastContext::Implicit)?);
        if arg.names.are_known() {
            scope.field_names.push((i, arg.names.clone()));
        }
        scope.columns.push(ScopeColumn {
            relation: None,
            name: (*name).to_owned(),
            ty: ty.nullable(true),
            scale: None,
            origin: None,
            hidden: false,
            is_function_result: false,
            collation: arg.collation.as_column(),
        });
    }
    let feature = match name {
        "row_security_active" | "mz_is_superuser" => Some(Feature::AccessFunctions),
        "oidvectortypes" | "pg_trigger_depth" | "pg_index_column_has_property" => {
            Some(Feature::Routines)
        }
        _ => None,
    };
    if feature.is_some_and(|feature| !qcx.session.catalog.level.has(feature)) {
        return Err(SqlError::needs_upgrade(name));
    }
    let body = syntax::parse::parse_expr(definition.body)?;
    // Use a separate planner, so that notes about the definition's text stay out of the
    // statement's.
    let planner = QueryContext::new(qcx.session, ParamTypes::forbidden());
    planner.next_cte.set(qcx.next_cte.get());
    let value = plan_expr(&planner, &Ctx::new(&scope, Env::root(), "SELECT"), &body);
    qcx.next_cte.set(planner.next_cte.get());
    // Places in the definition are none in the statement.
    let value = value.map_err(|error| error.without_position())?;
    let ty = SqlType::from_typname(definition.returns).unwrap_or(SqlType::Text);
    let mut expr = qcx.coercer().coerce(value, &ty, CastContext::Explicit)?;
    if expr.has_subquery() {
        // The definition's subqueries read the arguments as columns of the row that they are
        // evaluated for.
        let width = values.len();
        let values = values.into_iter().map(|value| value.shifted(1)).collect();
        let row = Hir::unit().map(values).map(vec![expr]);
        expr = HirScalar::Subquery(Box::new(row.project(vec![width])), ty.clone());
    } else {
        let mut operands = Operands::default();
        if !binds_operands(&expr) {
            let typed = values.into_iter().zip(&scope.columns);
            values = typed.map(|(v, c)| operands.add(v, &c.ty.ty)).collect();
        }
        put_arguments(&mut expr, &values);
        expr = operands.around(expr, &ty);
    }
    Ok(Some(Typed::new(expr, ty)))
}

fn put_arguments(expr: &mut HirScalar, values: &[HirScalar]) {
    if let HirScalar::Column(ColumnRef { level: 0, index }) = expr {
        *expr = values[*index].clone();
        return;
    }
    for child in expr.children_mut() {
        put_arguments(child, values);
    }
}
