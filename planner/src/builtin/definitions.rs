//! Columns of the built-in relations.
//!
//! A relation is a line `oid kind name` (kind as in `pg_class.relkind`) followed by indented lines
//! of `column type`; `?` after the type allows NULL. Relations and columns of `pg_catalog` and
//! `information_schema` are those of PostgreSQL 15, their order and OIDs included, with types we
//! have instead of those that only PostgreSQL has (`text` for `pg_node_tree`, for example).
//! Relations whose OID PostgreSQL does not fix have one from 12000 on. `since N` after the name is
//! the feature level from which all nodes have the relation.

pub(super) const PG_CATALOG: &str = "
2601 r pg_am
    oid oid, amname name, amhandler regproc, amtype char
2602 r pg_amop
    oid oid, amopfamily oid, amoplefttype oid, amoprighttype oid, amopstrategy int2, amoppurpose char, amopopr oid,
    amopmethod oid, amopsortfamily oid
2603 r pg_amproc
    oid oid, amprocfamily oid, amproclefttype oid, amprocrighttype oid, amprocnum int2, amproc regproc
2604 r pg_attrdef
    oid oid, adrelid oid, adnum int2, adbin text
1249 r pg_attribute
    attrelid oid, attname name, atttypid oid, attstattarget int4, attlen int2, attnum int2, attndims int4, attcacheoff int4,
    atttypmod int4, attbyval bool, attalign char, attstorage char, attcompression char, attnotnull bool, atthasdef bool,
    atthasmissing bool, attidentity char, attgenerated char, attisdropped bool, attislocal bool, attinhcount int4,
    attcollation oid, attacl _text?, attoptions _text?, attfdwoptions _text?, attmissingval text?
1260 r pg_authid since 1
    oid oid, rolname name, rolsuper bool, rolinherit bool, rolcreaterole bool, rolcreatedb bool, rolcanlogin bool,
    rolreplication bool, rolbypassrls bool, rolconnlimit int4, rolpassword text?, rolvaliduntil timestamptz?
1261 r pg_auth_members
    roleid oid, member oid, grantor oid, admin_option bool
2605 r pg_cast
    oid oid, castsource oid, casttarget oid, castfunc oid, castcontext char, castmethod char
1259 r pg_class
    oid oid, relname name, relnamespace oid, reltype oid, reloftype oid, relowner oid, relam oid, relfilenode oid,
    reltablespace oid, relpages int4, reltuples float4, relallvisible int4, reltoastrelid oid, relhasindex bool, relisshared bool,
    relpersistence char, relkind char, relnatts int2, relchecks int2, relhasrules bool, relhastriggers bool, relhassubclass bool,
    relrowsecurity bool, relforcerowsecurity bool, relispopulated bool, relreplident char, relispartition bool, relrewrite oid,
    relfrozenxid xid, relminmxid xid, relacl _text?, reloptions _text?, relpartbound text?
3456 r pg_collation
    oid oid, collname name, collnamespace oid, collowner oid, collprovider char, collisdeterministic bool, collencoding int4,
    collcollate text?, collctype text?, colliculocale text?, collversion text?
2606 r pg_constraint
    oid oid, conname name, connamespace oid, contype char, condeferrable bool, condeferred bool, convalidated bool, conrelid oid,
    contypid oid, conindid oid, conparentid oid, confrelid oid, confupdtype char, confdeltype char, confmatchtype char,
    conislocal bool, coninhcount int4, connoinherit bool, conkey _int2?, confkey _int2?, conpfeqop _oid?, conppeqop _oid?,
    conffeqop _oid?, confdelsetcols _int2?, conexclop _oid?, conbin text?
2607 r pg_conversion
    oid oid, conname name, connamespace oid, conowner oid, conforencoding int4, contoencoding int4, conproc regproc,
    condefault bool
1262 r pg_database
    oid oid, datname name, datdba oid, encoding int4, datlocprovider char, datistemplate bool, datallowconn bool,
    datconnlimit int4, datfrozenxid xid, datminmxid xid, dattablespace oid, datcollate text, datctype text, daticulocale text?,
    datcollversion text?, datacl _text?
2964 r pg_db_role_setting
    setdatabase oid, setrole oid, setconfig _text?
826 r pg_default_acl
    oid oid, defaclrole oid, defaclnamespace oid, defaclobjtype char, defaclacl _text
2608 r pg_depend
    classid oid, objid oid, objsubid int4, refclassid oid, refobjid oid, refobjsubid int4, deptype char
2609 r pg_description
    objoid oid, classoid oid, objsubid int4, description text
3501 r pg_enum
    oid oid, enumtypid oid, enumsortorder float4, enumlabel name
3466 r pg_event_trigger
    oid oid, evtname name, evtevent name, evtowner oid, evtfoid oid, evtenabled char, evttags _text?
3079 r pg_extension
    oid oid, extname name, extowner oid, extnamespace oid, extrelocatable bool, extversion text, extconfig _oid?,
    extcondition _text?
2328 r pg_foreign_data_wrapper
    oid oid, fdwname name, fdwowner oid, fdwhandler oid, fdwvalidator oid, fdwacl _text?, fdwoptions _text?
1417 r pg_foreign_server
    oid oid, srvname name, srvowner oid, srvfdw oid, srvtype text?, srvversion text?, srvacl _text?, srvoptions _text?
3118 r pg_foreign_table
    ftrelid oid, ftserver oid, ftoptions _text?
2610 r pg_index
    indexrelid oid, indrelid oid, indnatts int2, indnkeyatts int2, indisunique bool, indnullsnotdistinct bool, indisprimary bool,
    indisexclusion bool, indimmediate bool, indisclustered bool, indisvalid bool, indcheckxmin bool, indisready bool,
    indislive bool, indisreplident bool, indkey int2vector, indcollation oidvector, indclass oidvector, indoption int2vector,
    indexprs text?, indpred text?
12001 v pg_indexes
    schemaname name?, tablename name?, indexname name?, tablespace name?, indexdef text?
2611 r pg_inherits
    inhrelid oid, inhparent oid, inhseqno int4, inhdetachpending bool
3394 r pg_init_privs
    objoid oid, classoid oid, objsubid int4, privtype char, initprivs _text
2612 r pg_language
    oid oid, lanname name, lanowner oid, lanispl bool, lanpltrusted bool, lanplcallfoid oid, laninline oid, lanvalidator oid,
    lanacl _text?
2995 r pg_largeobject_metadata
    oid oid, lomowner oid, lomacl _text?
12002 v pg_matviews
    schemaname name?, matviewname name?, matviewowner name?, tablespace name?, hasindexes bool?, ispopulated bool?,
    definition text?
2615 r pg_namespace
    oid oid, nspname name, nspowner oid, nspacl _text?
2616 r pg_opclass
    oid oid, opcmethod oid, opcname name, opcnamespace oid, opcowner oid, opcfamily oid, opcintype oid, opcdefault bool,
    opckeytype oid
2617 r pg_operator
    oid oid, oprname name, oprnamespace oid, oprowner oid, oprkind char, oprcanmerge bool, oprcanhash bool, oprleft oid,
    oprright oid, oprresult oid, oprcom oid, oprnegate oid, oprcode regproc, oprrest regproc, oprjoin regproc
2753 r pg_opfamily
    oid oid, opfmethod oid, opfname name, opfnamespace oid, opfowner oid
6243 r pg_parameter_acl
    oid oid, parname text, paracl _text?
3350 r pg_partitioned_table
    partrelid oid, partstrat char, partnatts int2, partdefid oid, partattrs int2vector, partclass oidvector,
    partcollation oidvector, partexprs text?
12003 v pg_policies
    schemaname name?, tablename name?, policyname name?, permissive text?, roles _name?, cmd text?, qual text?, with_check text?
3256 r pg_policy
    oid oid, polname name, polrelid oid, polcmd char, polpermissive bool, polroles _oid, polqual text?, polwithcheck text?
2600 r pg_aggregate since 2
    aggfnoid regproc, aggkind char, aggnumdirectargs int2, aggtransfn regproc, aggfinalfn regproc, aggcombinefn regproc,
    aggserialfn regproc, aggdeserialfn regproc, aggmtransfn regproc, aggminvtransfn regproc, aggmfinalfn regproc,
    aggfinalextra bool, aggmfinalextra bool, aggfinalmodify char, aggmfinalmodify char, aggsortop oid, aggtranstype oid,
    aggtransspace int4, aggmtranstype oid, aggmtransspace int4, agginitval text?, aggminitval text?
1255 r pg_proc
    oid oid, proname name, pronamespace oid, proowner oid, prolang oid, procost float4, prorows float4, provariadic oid,
    prosupport regproc, prokind char, prosecdef bool, proleakproof bool, proisstrict bool, proretset bool, provolatile char,
    proparallel char, pronargs int2, pronargdefaults int2, prorettype oid, proargtypes oidvector, proallargtypes _oid?,
    proargmodes _char?, proargnames _text?, proargdefaults text?, protrftypes _oid?, prosrc text, probin text?, prosqlbody text?,
    proconfig _text?, proacl _text?
6104 r pg_publication
    oid oid, pubname name, pubowner oid, puballtables bool, pubinsert bool, pubupdate bool, pubdelete bool, pubtruncate bool,
    pubviaroot bool
6237 r pg_publication_namespace
    oid oid, pnpubid oid, pnnspid oid
6106 r pg_publication_rel
    oid oid, prpubid oid, prrelid oid, prqual text?, prattrs int2vector?
3541 r pg_range
    rngtypid oid, rngsubtype oid, rngmultitypid oid, rngcollation oid, rngsubopc oid, rngcanonical regproc, rngsubdiff regproc
2618 r pg_rewrite
    oid oid, rulename name, ev_class oid, ev_type char, ev_enabled char, is_instead bool, ev_qual text, ev_action text
12004 v pg_roles
    rolname name?, rolsuper bool?, rolinherit bool?, rolcreaterole bool?, rolcreatedb bool?, rolcanlogin bool?,
    rolreplication bool?, rolconnlimit int4?, rolpassword text?, rolvaliduntil timestamptz?, rolbypassrls bool?, rolconfig _text?,
    oid oid?
12005 v pg_rules
    schemaname name?, tablename name?, rulename name?, definition text?
3596 r pg_seclabel
    objoid oid, classoid oid, objsubid int4, provider text, label text
12006 v pg_seclabels
    objoid oid?, classoid oid?, objsubid int4?, objtype text?, objnamespace oid?, objname text?, provider text?, label text?
2224 r pg_sequence
    seqrelid oid, seqtypid oid, seqstart int8, seqincrement int8, seqmax int8, seqmin int8, seqcache int8, seqcycle bool
12007 v pg_sequences
    schemaname name?, sequencename name?, sequenceowner name?, data_type regtype?, start_value int8?, min_value int8?,
    max_value int8?, increment_by int8?, cycle bool?, cache_size int8?, last_value int8?
12008 v pg_settings
    name text?, setting text?, unit text?, category text?, short_desc text?, extra_desc text?, context text?, vartype text?,
    source text?, min_val text?, max_val text?, enumvals _text?, boot_val text?, reset_val text?, sourcefile text?,
    sourceline int4?, pending_restart bool?
1214 r pg_shdepend
    dbid oid, classid oid, objid oid, objsubid int4, refclassid oid, refobjid oid, deptype char
2396 r pg_shdescription
    objoid oid, classoid oid, description text
3592 r pg_shseclabel
    objoid oid, classoid oid, provider text, label text
12009 v pg_stat_activity
    datid oid?, datname name?, pid int4?, leader_pid int4?, usesysid oid?, usename name?, application_name text?,
    client_addr text?, client_hostname text?, client_port int4?, backend_start timestamptz?, xact_start timestamptz?,
    query_start timestamptz?, state_change timestamptz?, wait_event_type text?, wait_event text?, state text?, backend_xid xid?,
    backend_xmin xid?, query_id int8?, query text?, backend_type text?
12071 v pg_stat_statements since 2
    userid oid, dbid oid, toplevel bool, queryid int8?, query text, plans int8, total_plan_time float8, min_plan_time float8,
    max_plan_time float8, mean_plan_time float8, stddev_plan_time float8, calls int8, total_exec_time float8, min_exec_time float8,
    max_exec_time float8, mean_exec_time float8, stddev_exec_time float8, rows int8, shared_blks_hit int8, shared_blks_read int8,
    shared_blks_dirtied int8, shared_blks_written int8, local_blks_hit int8, local_blks_read int8, local_blks_dirtied int8,
    local_blks_written int8, temp_blks_read int8, temp_blks_written int8, blk_read_time float8, blk_write_time float8,
    temp_blk_read_time float8, temp_blk_write_time float8, wal_records int8, wal_fpi int8, wal_bytes numeric?, jit_functions int8,
    jit_generation_time float8, jit_inlining_count int8, jit_inlining_time float8, jit_optimization_count int8,
    jit_optimization_time float8, jit_emission_count int8, jit_emission_time float8
12010 v pg_stat_user_indexes
    relid oid?, indexrelid oid?, schemaname name?, relname name?, indexrelname name?, idx_scan int8?, idx_tup_read int8?,
    idx_tup_fetch int8?
12133 v pg_statio_all_tables since 1
    relid oid?, schemaname name?, relname name?, heap_blks_read int8?, heap_blks_hit int8?, idx_blks_read int8?, idx_blks_hit int8?,
    toast_blks_read int8?, toast_blks_hit int8?, tidx_blks_read int8?, tidx_blks_hit int8?
3381 r pg_statistic_ext
    oid oid, stxrelid oid, stxname name, stxnamespace oid, stxowner oid, stxstattarget int4, stxkeys int2vector, stxkind _char,
    stxexprs text?
6100 r pg_subscription
    oid oid, subdbid oid, subskiplsn text, subname name, subowner oid, subenabled bool, subbinary bool, substream bool,
    subtwophasestate char, subdisableonerr bool, subconninfo text, subslotname name?, subsynccommit text, subpublications _text
6102 r pg_subscription_rel
    srsubid oid, srrelid oid, srsubstate char, srsublsn text?
12011 v pg_tables
    schemaname name?, tablename name?, tableowner name?, tablespace name?, hasindexes bool?, hasrules bool?, hastriggers bool?,
    rowsecurity bool?
1213 r pg_tablespace
    oid oid, spcname name, spcowner oid, spcacl _text?, spcoptions _text?
3576 r pg_transform
    oid oid, trftype oid, trflang oid, trffromsql regproc, trftosql regproc
2620 r pg_trigger
    oid oid, tgrelid oid, tgparentid oid, tgname name, tgfoid oid, tgtype int2, tgenabled char, tgisinternal bool,
    tgconstrrelid oid, tgconstrindid oid, tgconstraint oid, tgdeferrable bool, tginitdeferred bool, tgnargs int2,
    tgattr int2vector, tgargs bytea, tgqual text?, tgoldtable name?, tgnewtable name?
3603 r pg_ts_config_map since 1
    mapcfg oid, maptokentype int4, mapseqno int4, mapdict oid
3602 r pg_ts_config
    oid oid, cfgname name, cfgnamespace oid, cfgowner oid, cfgparser oid
3600 r pg_ts_dict
    oid oid, dictname name, dictnamespace oid, dictowner oid, dicttemplate oid, dictinitoption text?
3601 r pg_ts_parser
    oid oid, prsname name, prsnamespace oid, prsstart regproc, prstoken regproc, prsend regproc, prsheadline regproc,
    prslextype regproc
3764 r pg_ts_template
    oid oid, tmplname name, tmplnamespace oid, tmplinit regproc, tmpllexize regproc
1247 r pg_type
    oid oid, typname name, typnamespace oid, typowner oid, typlen int2, typbyval bool, typtype char, typcategory char,
    typispreferred bool, typisdefined bool, typdelim char, typrelid oid, typsubscript regproc, typelem oid, typarray oid,
    typinput regproc, typoutput regproc, typreceive regproc, typsend regproc, typmodin regproc, typmodout regproc,
    typanalyze regproc, typalign char, typstorage char, typnotnull bool, typbasetype oid, typtypmod int4, typndims int4,
    typcollation oid, typdefaultbin text?, typdefault text?, typacl _text?
12012 v pg_user
    usename name?, usesysid oid?, usecreatedb bool?, usesuper bool?, userepl bool?, usebypassrls bool?, passwd text?,
    valuntil timestamptz?, useconfig _text?
1418 r pg_user_mapping
    oid oid, umuser oid, umserver oid, umoptions _text?
12014 v pg_user_mappings
    umid oid?, srvid oid?, srvname name?, umuser oid?, usename name?, umoptions _text?
12015 v pg_timezone_names since 1
    name text?, abbrev text?, utc_offset interval?, is_dst bool?
12016 v pg_timezone_abbrevs since 1
    abbrev text?, utc_offset interval?, is_dst bool?
12017 v pg_available_extensions since 1
    name name?, default_version text?, installed_version text?, comment text?
12018 v pg_available_extension_versions since 1
    name name?, version text?, installed bool?, superuser bool?, trusted bool?, relocatable bool?, schema name?, requires _name?,
    comment text?
12019 v pg_locks since 1
    locktype text?, database oid?, relation oid?, page int4?, tuple int2?, virtualxid text?, transactionid xid?, classid oid?,
    objid oid?, objsubid int2?, virtualtransaction text?, pid int4?, mode text?, granted bool?, fastpath bool?, waitstart timestamptz?
12013 v pg_views
    schemaname name?, viewname name?, viewowner name?, definition text?
12030 v pg_stat_all_tables since 1
    relid oid?, schemaname name?, relname name?, seq_scan int8?, seq_tup_read int8?, idx_scan int8?, idx_tup_fetch int8?,
    n_tup_ins int8?, n_tup_upd int8?, n_tup_del int8?, n_tup_hot_upd int8?, n_live_tup int8?, n_dead_tup int8?,
    n_mod_since_analyze int8?, n_ins_since_vacuum int8?, last_vacuum timestamptz?, last_autovacuum timestamptz?,
    last_analyze timestamptz?, last_autoanalyze timestamptz?, vacuum_count int8?, autovacuum_count int8?, analyze_count int8?,
    autoanalyze_count int8?
12031 v pg_stat_user_tables since 1
    relid oid?, schemaname name?, relname name?, seq_scan int8?, seq_tup_read int8?, idx_scan int8?, idx_tup_fetch int8?,
    n_tup_ins int8?, n_tup_upd int8?, n_tup_del int8?, n_tup_hot_upd int8?, n_live_tup int8?, n_dead_tup int8?,
    n_mod_since_analyze int8?, n_ins_since_vacuum int8?, last_vacuum timestamptz?, last_autovacuum timestamptz?,
    last_analyze timestamptz?, last_autoanalyze timestamptz?, vacuum_count int8?, autovacuum_count int8?, analyze_count int8?,
    autoanalyze_count int8?
12032 v pg_statio_user_tables since 1
    relid oid?, schemaname name?, relname name?, heap_blks_read int8?, heap_blks_hit int8?, idx_blks_read int8?,
    idx_blks_hit int8?, toast_blks_read int8?, toast_blks_hit int8?, tidx_blks_read int8?, tidx_blks_hit int8?
12033 v pg_stat_all_indexes since 1
    relid oid?, indexrelid oid?, schemaname name?, relname name?, indexrelname name?, idx_scan int8?, idx_tup_read int8?,
    idx_tup_fetch int8?
12034 v pg_statio_all_indexes since 1
    relid oid?, indexrelid oid?, schemaname name?, relname name?, indexrelname name?, idx_blks_read int8?, idx_blks_hit int8?
12035 v pg_statio_user_indexes since 1
    relid oid?, indexrelid oid?, schemaname name?, relname name?, indexrelname name?, idx_blks_read int8?, idx_blks_hit int8?
12036 v pg_stat_database since 1
    datid oid?, datname name?, numbackends int4?, xact_commit int8?, xact_rollback int8?, blks_read int8?, blks_hit int8?,
    tup_returned int8?, tup_fetched int8?, tup_inserted int8?, tup_updated int8?, tup_deleted int8?, conflicts int8?,
    temp_files int8?, temp_bytes int8?, deadlocks int8?, checksum_failures int8?, checksum_last_failure timestamptz?,
    blk_read_time float8?, blk_write_time float8?, session_time float8?, active_time float8?, idle_in_transaction_time float8?,
    sessions int8?, sessions_abandoned int8?, sessions_fatal int8?, sessions_killed int8?, stats_reset timestamptz?
12037 v pg_stat_replication since 1
    pid int4?, usesysid oid?, usename name?, application_name text?, client_addr text?, client_hostname text?, client_port int4?,
    backend_start timestamptz?, backend_xmin xid?, state text?, sent_lsn text?, write_lsn text?, flush_lsn text?,
    replay_lsn text?, write_lag interval?, flush_lag interval?, replay_lag interval?, sync_priority int4?, sync_state text?,
    reply_time timestamptz?
12038 v pg_replication_slots since 1
    slot_name name?, plugin name?, slot_type text?, datoid oid?, database name?, temporary bool?, active bool?, active_pid int4?,
    xmin xid?, catalog_xmin xid?, restart_lsn text?, confirmed_flush_lsn text?, wal_status text?, safe_wal_size int8?,
    two_phase bool?
12039 v pg_stats since 1
    schemaname name?, tablename name?, attname name?, inherited bool?, null_frac float4?, avg_width int4?, n_distinct float4?,
    most_common_vals text?, most_common_freqs _float4?, histogram_bounds text?, correlation float4?, most_common_elems text?,
    most_common_elem_freqs _float4?, elem_count_histogram _float4?
12040 v pg_group since 1
    groname name?, grosysid oid?, grolist _oid?
12041 v pg_shadow since 1
    usename name?, usesysid oid?, usecreatedb bool?, usesuper bool?, userepl bool?, usebypassrls bool?, passwd text?,
    valuntil timestamptz?, useconfig _text?
12042 v pg_prepared_xacts since 1
    transaction xid?, gid text?, prepared timestamptz?, owner name?, database name?
12044 v pg_prepared_statements since 1
    name text?, statement text?, prepare_time timestamptz?, parameter_types _regtype?, from_sql bool?, generic_plans int8?,
    custom_plans int8?
12045 v pg_cursors since 1
    name text?, statement text?, is_holdable bool?, is_binary bool?, is_scrollable bool?, creation_time timestamptz?
12070 v pg_hba_file_rules since 1
    line_number int4?, type text?, database _text?, user_name _text?, address text?, netmask text?, auth_method text?, options _text?, error text?
12046 v pg_stat_ssl since 1
    pid int4?, ssl bool?, version text?, cipher text?, bits int4?, client_dn text?, client_serial numeric?, issuer_dn text?
12047 v pg_stat_gssapi since 1
    pid int4?, gss_authenticated bool?, principal text?, encrypted bool?
12072 v pg_stat_progress_copy since 2
    pid int4?, datid oid?, datname name?, relid oid?, command text?, type text?, bytes_processed int8?, bytes_total int8?,
    tuples_processed int8?, tuples_excluded int8?
12048 v pg_stat_bgwriter since 1
    checkpoints_timed int8?, checkpoints_req int8?, checkpoint_write_time float8?, checkpoint_sync_time float8?,
    buffers_checkpoint int8?, buffers_clean int8?, maxwritten_clean int8?, buffers_backend int8?, buffers_backend_fsync int8?,
    buffers_alloc int8?, stats_reset timestamptz?
12043 v pg_publication_tables since 1
    pubname name?, schemaname name?, tablename name?, attnames _name?, rowfilter text?
";

pub(super) const INFORMATION_SCHEMA: &str = "
12101 v check_constraints
    constraint_catalog name?, constraint_schema name?, constraint_name name?, check_clause varchar?
12102 v columns
    table_catalog name?, table_schema name?, table_name name?, column_name name?, ordinal_position int4?, column_default varchar?,
    is_nullable varchar?, data_type varchar?, character_maximum_length int4?, character_octet_length int4?,
    numeric_precision int4?, numeric_precision_radix int4?, numeric_scale int4?, datetime_precision int4?, interval_type varchar?,
    interval_precision int4?, character_set_catalog name?, character_set_schema name?, character_set_name name?,
    collation_catalog name?, collation_schema name?, collation_name name?, domain_catalog name?, domain_schema name?,
    domain_name name?, udt_catalog name?, udt_schema name?, udt_name name?, scope_catalog name?, scope_schema name?,
    scope_name name?, maximum_cardinality int4?, dtd_identifier name?, is_self_referencing varchar?, is_identity varchar?,
    identity_generation varchar?, identity_start varchar?, identity_increment varchar?, identity_maximum varchar?,
    identity_minimum varchar?, identity_cycle varchar?, is_generated varchar?, generation_expression varchar?,
    is_updatable varchar?
12103 v constraint_column_usage
    table_catalog name?, table_schema name?, table_name name?, column_name name?, constraint_catalog name?,
    constraint_schema name?, constraint_name name?
12104 v key_column_usage
    constraint_catalog name?, constraint_schema name?, constraint_name name?, table_catalog name?, table_schema name?,
    table_name name?, column_name name?, ordinal_position int4?, position_in_unique_constraint int4?
12105 v referential_constraints
    constraint_catalog name?, constraint_schema name?, constraint_name name?, unique_constraint_catalog name?,
    unique_constraint_schema name?, unique_constraint_name name?, match_option varchar?, update_rule varchar?,
    delete_rule varchar?
12106 v schemata
    catalog_name name?, schema_name name?, schema_owner name?, default_character_set_catalog name?,
    default_character_set_schema name?, default_character_set_name name?, sql_path varchar?
12107 v sequences
    sequence_catalog name?, sequence_schema name?, sequence_name name?, data_type varchar?, numeric_precision int4?,
    numeric_precision_radix int4?, numeric_scale int4?, start_value varchar?, minimum_value varchar?, maximum_value varchar?,
    increment varchar?, cycle_option varchar?
12108 v table_constraints
    constraint_catalog name?, constraint_schema name?, constraint_name name?, table_catalog name?, table_schema name?,
    table_name name?, constraint_type varchar?, is_deferrable varchar?, initially_deferred varchar?, enforced varchar?,
    nulls_distinct varchar?
12109 v tables
    table_catalog name?, table_schema name?, table_name name?, table_type varchar?, self_referencing_column_name name?,
    reference_generation varchar?, user_defined_type_catalog name?, user_defined_type_schema name?, user_defined_type_name name?,
    is_insertable_into varchar?, is_typed varchar?, commit_action varchar?
12110 v triggers
    trigger_catalog name?, trigger_schema name?, trigger_name name?, event_manipulation varchar?, event_object_catalog name?,
    event_object_schema name?, event_object_table name?, action_order int4?, action_condition varchar?, action_statement varchar?,
    action_orientation varchar?, action_timing varchar?, action_reference_old_table name?, action_reference_new_table name?,
    action_reference_old_row name?, action_reference_new_row name?, created timestamptz?
12130 v domains since 1
    domain_catalog name?, domain_schema name?, domain_name name?, data_type varchar?, character_maximum_length int4?,
    character_octet_length int4?, character_set_catalog name?, character_set_schema name?, character_set_name name?,
    collation_catalog name?, collation_schema name?, collation_name name?, numeric_precision int4?, numeric_precision_radix int4?,
    numeric_scale int4?, datetime_precision int4?, interval_type varchar?, interval_precision int4?, domain_default varchar?,
    udt_catalog name?, udt_schema name?, udt_name name?, scope_catalog name?, scope_schema name?, scope_name name?,
    maximum_cardinality int4?, dtd_identifier name?
12131 v domain_constraints since 1
    constraint_catalog name?, constraint_schema name?, constraint_name name?, domain_catalog name?, domain_schema name?,
    domain_name name?, is_deferrable varchar?, initially_deferred varchar?
12111 v views
    table_catalog name?, table_schema name?, table_name name?, view_definition varchar?, check_option varchar?,
    is_updatable varchar?, is_insertable_into varchar?, is_trigger_updatable varchar?, is_trigger_deletable varchar?,
    is_trigger_insertable_into varchar?
12140 v applicable_roles since 1
    grantee name?, role_name name?, is_grantable varchar?
12141 v attributes since 1
    udt_catalog name?, udt_schema name?, udt_name name?, attribute_name name?, ordinal_position int4?, attribute_default varchar?,
    is_nullable varchar?, data_type varchar?, character_maximum_length int4?, character_octet_length int4?,
    character_set_catalog name?, character_set_schema name?, character_set_name name?, collation_catalog name?,
    collation_schema name?, collation_name name?, numeric_precision int4?, numeric_precision_radix int4?, numeric_scale int4?,
    datetime_precision int4?, interval_type varchar?, interval_precision int4?, attribute_udt_catalog name?,
    attribute_udt_schema name?, attribute_udt_name name?, scope_catalog name?, scope_schema name?, scope_name name?,
    maximum_cardinality int4?, dtd_identifier name?, is_derived_reference_attribute varchar?
12142 v column_column_usage since 1
    table_catalog name?, table_schema name?, table_name name?, column_name name?, dependent_column name?
12143 v column_domain_usage since 1
    domain_catalog name?, domain_schema name?, domain_name name?, table_catalog name?, table_schema name?, table_name name?,
    column_name name?
12144 v column_options since 1
    table_catalog name?, table_schema name?, table_name name?, column_name name?, option_name name?, option_value varchar?
12145 v column_privileges since 1
    grantor name?, grantee name?, table_catalog name?, table_schema name?, table_name name?, column_name name?,
    privilege_type varchar?, is_grantable varchar?
12146 v column_udt_usage since 1
    udt_catalog name?, udt_schema name?, udt_name name?, table_catalog name?, table_schema name?, table_name name?,
    column_name name?
12147 v constraint_table_usage since 1
    table_catalog name?, table_schema name?, table_name name?, constraint_catalog name?, constraint_schema name?,
    constraint_name name?
12148 v domain_udt_usage since 1
    udt_catalog name?, udt_schema name?, udt_name name?, domain_catalog name?, domain_schema name?, domain_name name?
12149 v element_types since 1
    object_catalog name?, object_schema name?, object_name name?, object_type varchar?, collection_type_identifier name?,
    data_type varchar?, character_maximum_length int4?, character_octet_length int4?, character_set_catalog name?,
    character_set_schema name?, character_set_name name?, collation_catalog name?, collation_schema name?, collation_name name?,
    numeric_precision int4?, numeric_precision_radix int4?, numeric_scale int4?, datetime_precision int4?, interval_type varchar?,
    interval_precision int4?, domain_default varchar?, udt_catalog name?, udt_schema name?, udt_name name?, scope_catalog name?,
    scope_schema name?, scope_name name?, maximum_cardinality int4?, dtd_identifier name?
12150 v enabled_roles since 1
    role_name name?
12151 v foreign_data_wrappers since 1
    foreign_data_wrapper_catalog name?, foreign_data_wrapper_name name?, authorization_identifier name?, library_name varchar?,
    foreign_data_wrapper_language varchar?
12152 v foreign_servers since 1
    foreign_server_catalog name?, foreign_server_name name?, foreign_data_wrapper_catalog name?, foreign_data_wrapper_name name?,
    foreign_server_type varchar?, foreign_server_version varchar?, authorization_identifier name?
12153 v foreign_tables since 1
    foreign_table_catalog name?, foreign_table_schema name?, foreign_table_name name?, foreign_server_catalog name?,
    foreign_server_name name?
12154 v information_schema_catalog_name since 1
    catalog_name name?
12155 v parameters since 1
    specific_catalog name?, specific_schema name?, specific_name name?, ordinal_position int4?, parameter_mode varchar?,
    is_result varchar?, as_locator varchar?, parameter_name name?, data_type varchar?, character_maximum_length int4?,
    character_octet_length int4?, character_set_catalog name?, character_set_schema name?, character_set_name name?,
    collation_catalog name?, collation_schema name?, collation_name name?, numeric_precision int4?, numeric_precision_radix int4?,
    numeric_scale int4?, datetime_precision int4?, interval_type varchar?, interval_precision int4?, udt_catalog name?,
    udt_schema name?, udt_name name?, scope_catalog name?, scope_schema name?, scope_name name?, maximum_cardinality int4?,
    dtd_identifier name?, parameter_default varchar?
12156 v role_column_grants since 1
    grantor name?, grantee name?, table_catalog name?, table_schema name?, table_name name?, column_name name?,
    privilege_type varchar?, is_grantable varchar?
12157 v role_table_grants since 1
    grantor name?, grantee name?, table_catalog name?, table_schema name?, table_name name?, privilege_type varchar?,
    is_grantable varchar?, with_hierarchy varchar?
12158 v routines since 1
    specific_catalog name?, specific_schema name?, specific_name name?, routine_catalog name?, routine_schema name?,
    routine_name name?, routine_type varchar?, module_catalog name?, module_schema name?, module_name name?, udt_catalog name?,
    udt_schema name?, udt_name name?, data_type varchar?, character_maximum_length int4?, character_octet_length int4?,
    character_set_catalog name?, character_set_schema name?, character_set_name name?, collation_catalog name?,
    collation_schema name?, collation_name name?, numeric_precision int4?, numeric_precision_radix int4?, numeric_scale int4?,
    datetime_precision int4?, interval_type varchar?, interval_precision int4?, type_udt_catalog name?, type_udt_schema name?,
    type_udt_name name?, scope_catalog name?, scope_schema name?, scope_name name?, maximum_cardinality int4?,
    dtd_identifier name?, routine_body varchar?, routine_definition varchar?, external_name varchar?, external_language varchar?,
    parameter_style varchar?, is_deterministic varchar?, sql_data_access varchar?, is_null_call varchar?, sql_path varchar?,
    schema_level_routine varchar?, max_dynamic_result_sets int4?, is_user_defined_cast varchar?, is_implicitly_invocable varchar?,
    security_type varchar?, to_sql_specific_catalog name?, to_sql_specific_schema name?, to_sql_specific_name name?,
    as_locator varchar?, created timestamptz?, last_altered timestamptz?, new_savepoint_level varchar?, is_udt_dependent varchar?,
    result_cast_from_data_type varchar?, result_cast_as_locator varchar?, result_cast_char_max_length int4?,
    result_cast_char_octet_length int4?, result_cast_char_set_catalog name?, result_cast_char_set_schema name?,
    result_cast_char_set_name name?, result_cast_collation_catalog name?, result_cast_collation_schema name?,
    result_cast_collation_name name?, result_cast_numeric_precision int4?, result_cast_numeric_precision_radix int4?,
    result_cast_numeric_scale int4?, result_cast_datetime_precision int4?, result_cast_interval_type varchar?,
    result_cast_interval_precision int4?, result_cast_type_udt_catalog name?, result_cast_type_udt_schema name?,
    result_cast_type_udt_name name?, result_cast_scope_catalog name?, result_cast_scope_schema name?,
    result_cast_scope_name name?, result_cast_maximum_cardinality int4?, result_cast_dtd_identifier name?
12180 v usage_privileges since 1
    grantor name?, grantee name?, object_catalog name?, object_schema name?, object_name name?, object_type varchar?, privilege_type varchar?,
    is_grantable varchar?
12181 v role_usage_grants since 1
    grantor name?, grantee name?, object_catalog name?, object_schema name?, object_name name?, object_type varchar?, privilege_type varchar?,
    is_grantable varchar?
12159 v table_privileges since 1
    grantor name?, grantee name?, table_catalog name?, table_schema name?, table_name name?, privilege_type varchar?,
    is_grantable varchar?, with_hierarchy varchar?
12160 v triggered_update_columns since 1
    trigger_catalog name?, trigger_schema name?, trigger_name name?, event_object_catalog name?, event_object_schema name?,
    event_object_table name?, event_object_column name?
12161 v user_defined_types since 1
    user_defined_type_catalog name?, user_defined_type_schema name?, user_defined_type_name name?,
    user_defined_type_category varchar?, is_instantiable varchar?, is_final varchar?, ordering_form varchar?,
    ordering_category varchar?, ordering_routine_catalog name?, ordering_routine_schema name?, ordering_routine_name name?,
    reference_type varchar?, data_type varchar?, character_maximum_length int4?, character_octet_length int4?,
    character_set_catalog name?, character_set_schema name?, character_set_name name?, collation_catalog name?,
    collation_schema name?, collation_name name?, numeric_precision int4?, numeric_precision_radix int4?, numeric_scale int4?,
    datetime_precision int4?, interval_type varchar?, interval_precision int4?, source_dtd_identifier name?,
    ref_dtd_identifier name?
12162 v user_mappings since 1
    authorization_identifier name?, foreign_server_catalog name?, foreign_server_name name?
12163 v view_column_usage since 1
    view_catalog name?, view_schema name?, view_name name?, table_catalog name?, table_schema name?, table_name name?,
    column_name name?
12164 v view_table_usage since 1
    view_catalog name?, view_schema name?, view_name name?, table_catalog name?, table_schema name?, table_name name?
";

pub(super) const MZ_CATALOG: &str = "
12201 r mz_clusters
    id int8, name text, workers int4, memory_limit_bytes int8?, placement _int8?, processes int4, size text?,
    managed bool, replication_factor int8, owner_id oid, privileges _text
12202 r mz_cluster_replicas
    id int8, cluster_id int8, name text, node_id int8?
12203 r mz_objects
    id text, oid oid, schema_id oid, name text, type text, owner_id oid, cluster_id int8?
12212 r mz_databases since 2
    id oid, oid oid, name text, owner_id oid
12213 r mz_schemas since 2
    id oid, oid oid, database_id oid?, name text, owner_id oid, privileges _text?
12214 r mz_roles since 2
    id oid, oid oid, name text
12215 r mz_relations since 2
    id text, oid oid, schema_id oid, name text, type text, owner_id oid, cluster_id int8?
12216 r mz_tables since 2
    id text, oid oid, schema_id oid, name text, owner_id oid
12217 r mz_views since 2
    id text, oid oid, schema_id oid, name text, definition text?, owner_id oid
12218 r mz_columns since 2
    id text, name text, position int8, nullable bool, type text, default text?, type_oid oid, type_mod int4
12204 r mz_materialized_views
    id text, oid oid, schema_id oid, name text, cluster_id int8, definition text, owner_id oid, create_sql text
12205 r mz_indexes
    id text, oid oid, name text, on_id text, cluster_id int8, owner_id oid, create_sql text
12206 r mz_sources
    id text, oid oid, schema_id oid, name text, type text, cluster_id int8, owner_id oid, create_sql text
12240 r mz_sinks since 1
    id text, oid oid, schema_id oid, name text, type text, from_id text, topic text, cluster_id int8, owner_id oid, create_sql text
12207 r mz_frontiers
    object_id text, cluster_id int8?, read_frontier mz_timestamp?, write_frontier mz_timestamp?
12208 r mz_nodes
    id int8, mesh_addr text, sql_addr text, http_addr text, status text, incarnation int8, version text, kind text
12220 r mz_cluster_replica_sizes since 2
    size text, processes int8, workers int8, cpu_nano_cores int8, memory_bytes int8, disk_bytes int8
12209 r mz_audit_events since 1
    id int8, occurred_at timestamptz?, user name, client_addr text?, event_type text, object_type text, object_name text?, details text?
12230 r mz_access_tokens since 1
    role name, name text, expires_at timestamptz?
12210 r mz_secrets since 1
    id text, oid oid, schema_id oid, name text, owner_id oid, privileges _text?
12211 r mz_connections since 1
    id text, oid oid, schema_id oid, name text, type text, owner_id oid, privileges _text?, create_sql text
";

pub(super) const MZ_INTERNAL: &str = "
12251 r mz_cluster_voters
    cluster_id int8, incarnation int8, node_id int8
12252 r mz_input_holds
    cluster_id int8, incarnation int8, object_id text, frontier mz_timestamp
12266 r mz_history_retention_strategies since 1
    id text, strategy text, value jsonb?
12253 r mz_leases
    node_id int8, incarnation int8, frontier mz_timestamp
12254 r mz_join_tokens
    id text, expires_at timestamptz?, used_by int8?
12255 r mz_node_liveness
    node_id int8, role text, reachable bool, silent_seconds float8?, round_trip_seconds float8?, applied_index int8?
12430 r mz_zones since 4
    zone text?, node_ids _int8, survives_loss bool?, at_risk text?, warning text?
12256 r mz_groups
    name text, cluster_id int8?, incarnation int8?, leader int8?, term int8, voters _int8, members _int8, last_index int8?,
    committed_index int8?, applied_index int8?
12257 r mz_mesh_links
    node_id int8, lane text, connected bool, via_node_id int8?, round_trip_seconds float8?, bytes_sent int8, bytes_received int8, requests_sent int8,
    requests_failed int8, requests_received int8, connects int8, in_flight int8, queued_bytes int8, last_error text?
12258 r mz_cluster_leaders
    cluster_id int8, node_id int8, incarnation int8, term int8
12259 r mz_replica_statuses
    replica_id int8, cluster_id int8, node_id int8, ready bool, hydrated bool?, dataflows int8?, hydrated_dataflows int8?, workers int8?, leaves bool
12298 r mz_pooled_replicas since 3
    replica_id int8, size text
12420 r mz_expiry_statuses since 3
    id text, name text, ttl text, ttl_column text, rows_deleted int8, checked_at timestamptz?, error text?
12432 r mz_cluster_write_statistics since 4
    cluster_id int8?, cluster text?, bytes_per_second float8, log_share float8?, apply_busy float8, requests_per_second float8, wait_ms float8?, waiting int8
12421 r mz_cluster_schedules since 3
    cluster_id int8, type text, refresh_hydration_time_estimate interval?
12422 r mz_show_default_privileges since 3
    object_owner text, database text, schema text?, object_type text, grantee text, privilege_type text
12423 r mz_show_my_database_privileges since 3
    grantor text, grantee text, name text, privilege_type text
12424 r mz_cluster_replica_status_history since 3
    replica_id int8, process_id int8, status text, reason text?, occurred_at timestamptz
12425 r mz_wallclock_global_lag since 3
    object_id text, lag interval?
12260 r mz_hydration_statuses since 1
    object_id text, cluster_id int8, replica_id int8, hydrated bool, read_percent int4, bytes int8
12267 r mz_cluster_replica_processes since 2
    cluster text, replica text, process int8, node int8?, status text, reason text?, arrangement_bytes int8?, resident_bytes int8?, busy_ns int8?, sent_bytes int8?, received_bytes int8?, restarts int8?, replica_id int8
12280 r mz_source_statuses since 1
    id text, name text, type text, source_id text, status text, error text?, hint text?, node_id int8?, slot text?, position text?
12281 r mz_source_statistics since 1
    id text, name text, rows int8, bytes int8, rows_per_second int8?, bytes_per_second int8?, lag_bytes int8, lag_seconds float8
12290 r mz_sink_statuses since 1
    id text, name text, type text, status text, error text?, hint text?, node_id int8?, position text?
12291 r mz_sink_statistics since 1
    id text, name text, rows int8, bytes int8, rows_per_second int8?, bytes_per_second int8?, lag_bytes int8, lag_seconds float8
12261 r mz_sequence_values since 1
    sequence_id oid, last_value int8, log_cnt int8, is_called bool
12262 r mz_server_authority since 1
    certificate text, is_used bool
12265 r mz_node_keys since 1
    node_id int8, secrets_key int8, trusted_authority int8, certificate_authority int8
12297 r mz_view_errors since 3
    object_id text, name text, sqlstate text, message text
12263 r mz_lock_waits since 1
    pid int4, blocked_by int4
12270 r mz_dataflow_operators since 2
    object_id text, operator_id int4, parent_id int4?, operator text, warning text?
12271 r mz_dataflow_operator_statistics since 2
    object_id text, operator_id int4, replica_id int8, worker_id int4, rows int8?, arranged_rows int8, busy_seconds float8, bytes int8
12295 r mz_comments since 2
    id text, object_type text, object_sub_id int4?, comment text
12296 r mz_relation_sizes since 2
    oid oid, database_id oid?, bytes int8, index_bytes int8
12272 r mz_object_dependencies since 2
    object_id text, referenced_object_id text
12273 r mz_compute_dependencies since 2
    object_id text, dependency_id text
12274 r mz_metrics_history since 2
    node_id int8, occurred_at timestamptz, statements_per_second float8, errors_per_second float8, latency_p50_seconds float8?,
    latency_p99_seconds float8?, lag_seconds float8?, cpu_cores float8?, cpu_seconds float8?, resident_bytes int8?,
    memory_limit_bytes int8?, disk_free_bytes int8?
12275 r mz_events since 2
    occurred_at timestamptz, node_id int8?, kind text, message text
12276 r mz_node_round_trips since 2
    node_id int8, peer_id int8, round_trip_seconds float8?
12431 r mz_slow_links since 4
    node_id int8, peer_id int8, round_trip_seconds float8, remedy text
12433 r mz_view_usage since 4
    object_id text, name text, uses int8, failures int8
12434 r mz_view_advice since 4
    userid oid, queryid int8, advice text, rows_per_group float8, notices text?
12277 r mz_session_activity since 2
    pid int4, node_id int8, waiting_for text?
12278 r mz_object_lag since 2
    object_id text, lag_seconds float8?
12282 r mz_table_storage since 2
    object_id text, tail_bytes int8, disk_bytes int8, trees int8, runs int8, parts int8, min_copies int8?,
    under_replicated_parts int8, pending_merge_bytes int8, pending_trees int8
12283 r mz_parts since 2
    id text, object_id text?, tree int8?, sorted_by text?, run int8?, bytes int8, entries int8, copies int8, node_ids _int8,
    damaged_node_ids _int8
12284 r mz_node_storage since 2
    node_id int8, parts int8, part_bytes int8, damaged_parts int8, cache_bytes int8, cache_limit_bytes int8, cache_hits int8,
    disk_reads int8, remote_reads int8
12299 r mz_view_storage since 3
    object_id text, replica_id int8, node_id int8, memory_bytes int8, disk_bytes int8, checkpoint_age_seconds float8?,
    resumed bool, rebuild_reason text?
12285 r mz_load_progress since 2
    pid int4, node_id int8, relid oid?, phase text?, rows_written int8?
";
