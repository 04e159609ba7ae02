//! PostgreSQL's catalog data for built-in types: storage, I/O functions and operator classes.

use repr::SqlType;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// How PostgreSQL would lay out values of a type.
#[derive(Clone, Copy, Debug)]
pub struct Storage {
    pub align: &'static str,
    pub storage: &'static str,
    pub by_value: bool,
    /// The functions `in`, `out`, `recv` and `send`: name and OID.
    pub io: [(&'static str, u32); 4],
}

/// type, alignment, storage, passed by value, then the functions that read and write it with their
/// OIDs.
const STORAGE: &str = "
bool c p t boolin 1242 boolout 1243 boolrecv 2436 boolsend 2437
bytea i x f byteain 1244 byteaout 31 bytearecv 2412 byteasend 2413
char c p t charin 1245 charout 33 charrecv 2434 charsend 2435
name c p f namein 34 nameout 35 namerecv 2422 namesend 2423
int8 d p t int8in 460 int8out 461 int8recv 2408 int8send 2409
int2 s p t int2in 38 int2out 39 int2recv 2404 int2send 2405
int2vector i p f int2vectorin 40 int2vectorout 41 int2vectorrecv 2410 int2vectorsend 2411
int4 i p t int4in 42 int4out 43 int4recv 2406 int4send 2407
regproc i p t regprocin 44 regprocout 45 regprocrecv 2444 regprocsend 2445
text i x f textin 46 textout 47 textrecv 2414 textsend 2415
oid i p t oidin 1798 oidout 1799 oidrecv 2418 oidsend 2419
xid i p t xidin 50 xidout 51 xidrecv 2440 xidsend 2441
cid i p t cidin 52 cidout 53 cidrecv 2442 cidsend 2443
oidvector i p f oidvectorin 54 oidvectorout 55 oidvectorrecv 2420 oidvectorsend 2421
json i x f json_in 321 json_out 322 json_recv 323 json_send 324
float4 i p t float4in 200 float4out 201 float4recv 2424 float4send 2425
float8 d p t float8in 214 float8out 215 float8recv 2426 float8send 2427
unknown c p f unknownin 109 unknownout 110 unknownrecv 2416 unknownsend 2417
cidr i m f cidr_in 1267 cidr_out 1427 cidr_recv 2498 cidr_send 2499
inet i m f inet_in 910 inet_out 911 inet_recv 2496 inet_send 2497
bpchar i x f bpcharin 1044 bpcharout 1045 bpcharrecv 2430 bpcharsend 2431
varchar i x f varcharin 1046 varcharout 1047 varcharrecv 2432 varcharsend 2433
date i p t date_in 1084 date_out 1085 date_recv 2468 date_send 2469
time d p t time_in 1143 time_out 1144 time_recv 2470 time_send 2471
timestamp d p t timestamp_in 1312 timestamp_out 1313 timestamp_recv 2474 timestamp_send 2475
timestamptz d p t timestamptz_in 1150 timestamptz_out 1151 timestamptz_recv 2476 timestamptz_send 2477
interval d p f interval_in 1160 interval_out 1161 interval_recv 2478 interval_send 2479
timetz d p f timetz_in 1350 timetz_out 1351 timetz_recv 2472 timetz_send 2473
bit i x f bit_in 1564 bit_out 1565 bit_recv 2456 bit_send 2457
varbit i x f varbit_in 1579 varbit_out 1580 varbit_recv 2458 varbit_send 2459
numeric i m f numeric_in 1701 numeric_out 1702 numeric_recv 2460 numeric_send 2461
regprocedure i p t regprocedurein 2212 regprocedureout 2213 regprocedurerecv 2446 regproceduresend 2447
regoper i p t regoperin 2214 regoperout 2215 regoperrecv 2448 regopersend 2449
regoperator i p t regoperatorin 2216 regoperatorout 2217 regoperatorrecv 2450 regoperatorsend 2451
regclass i p t regclassin 2218 regclassout 2219 regclassrecv 2452 regclasssend 2453
regtype i p t regtypein 2220 regtypeout 2221 regtyperecv 2454 regtypesend 2455
record d x f record_in 2290 record_out 2291 record_recv 2402 record_send 2403
any i p t any_in 2294 any_out 2295 - 0 - 0
anyarray d x f anyarray_in 2296 anyarray_out 2297 anyarray_recv 2502 anyarray_send 2503
void i p t void_in 2298 void_out 2299 void_recv 3120 void_send 3121
anyelement i p t anyelement_in 2312 anyelement_out 2313 - 0 - 0
uuid c p f uuid_in 2952 uuid_out 2953 uuid_recv 2961 uuid_send 2962
jsonb i x f jsonb_in 3806 jsonb_out 3804 jsonb_recv 3805 jsonb_send 3803
jsonpath i x f jsonpath_in 4001 jsonpath_out 4003 jsonpath_recv 4002 jsonpath_send 4004
regnamespace i p t regnamespacein 4084 regnamespaceout 4085 regnamespacerecv 4087 regnamespacesend 4088
regrole i p t regrolein 4098 regroleout 4092 regrolerecv 4094 regrolesend 4095
regcollation i p t regcollationin 4193 regcollationout 4194 regcollationrecv 4196 regcollationsend 4197
tsvector i x f tsvectorin 3610 tsvectorout 3611 tsvectorrecv 3639 tsvectorsend 3638
tsquery i p f tsqueryin 3612 tsqueryout 3613 tsqueryrecv 3641 tsquerysend 3640
regconfig i p t regconfigin 3736 regconfigout 3737 regconfigrecv 3738 regconfigsend 3739
regdictionary i p t regdictionaryin 3771 regdictionaryout 3772 regdictionaryrecv 3773 regdictionarysend 3774
int4range i x f range_in 3834 range_out 3835 range_recv 3836 range_send 3837
int4multirange i x f multirange_in 4231 multirange_out 4232 multirange_recv 4233 multirange_send 4234
numrange i x f range_in 3834 range_out 3835 range_recv 3836 range_send 3837
nummultirange i x f multirange_in 4231 multirange_out 4232 multirange_recv 4233 multirange_send 4234
tsrange d x f range_in 3834 range_out 3835 range_recv 3836 range_send 3837
tsmultirange d x f multirange_in 4231 multirange_out 4232 multirange_recv 4233 multirange_send 4234
tstzrange d x f range_in 3834 range_out 3835 range_recv 3836 range_send 3837
tstzmultirange d x f multirange_in 4231 multirange_out 4232 multirange_recv 4233 multirange_send 4234
daterange i x f range_in 3834 range_out 3835 range_recv 3836 range_send 3837
datemultirange i x f multirange_in 4231 multirange_out 4232 multirange_recv 4233 multirange_send 4234
int8range d x f range_in 3834 range_out 3835 range_recv 3836 range_send 3837
int8multirange d x f multirange_in 4231 multirange_out 4232 multirange_recv 4233 multirange_send 4234
mz_timestamp d p t mz_timestamp_in 12501 mz_timestamp_out 12502 mz_timestamp_recv 12503 mz_timestamp_send 12504
citext i x f citextin 12505 citextout 12506 citextrecv 12507 citextsend 12508
";

/// The functions of all array types.
const ARRAY_IO: [(&str, u32); 4] = [
    ("array_in", 750),
    ("array_out", 751),
    ("array_recv", 2400),
    ("array_send", 2401),
];

pub const ARRAY_SUBSCRIPT: (&str, u32) = ("array_subscript_handler", 6179);

pub const JSONB_SUBSCRIPT: (&str, u32) = ("jsonb_subscript_handler", 6098);

fn parse_storage(line: &'static str) -> (&'static str, Storage) {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [name, align, storage, by_value, ref functions @ ..] = words[..] else {
        panic!("bad line in the table of types: {line}");
    };
    let function = |i: usize| {
        let (name, oid) = (functions[2 * i], functions[2 * i + 1].parse().unwrap_or(0));
        (if oid == 0 { "" } else { name }, oid)
    };
    let io = [function(0), function(1), function(2), function(3)];
    let by_value = by_value == "t";
    (
        name,
        Storage {
            align,
            storage,
            by_value,
            io,
        },
    )
}

fn storages() -> &'static BTreeMap<&'static str, Storage> {
    static TABLE: OnceLock<BTreeMap<&'static str, Storage>> = OnceLock::new();
    TABLE.get_or_init(|| {
        STORAGE
            .lines()
            .filter(|l| !l.is_empty())
            .map(parse_storage)
            .collect()
    })
}

pub fn storage(ty: &SqlType) -> Storage {
    match ty {
        SqlType::Enum(_) => ENUM_STORAGE,
        SqlType::Composite(_) => storage(&SqlType::Record(vec![])),
        SqlType::Array(element) => {
            let align = if storage(element).align == "d" {
                "d"
            } else {
                "i"
            };
            Storage {
                align,
                storage: "x",
                by_value: false,
                io: ARRAY_IO,
            }
        }
        other => {
            let name = other.without_typmod().typname();
            *storages()
                .get(name.as_str())
                .unwrap_or_else(|| panic!("type {name} is missing from the table of storage"))
        }
    }
}

/// Functions that read and write values: (name, OID).
pub fn io_functions() -> impl Iterator<Item = (&'static str, u32)> {
    let of_types = storages().values().flat_map(|s| s.io);
    of_types
        .filter(|(_, oid)| *oid != 0)
        .chain(ARRAY_IO)
        .chain([ARRAY_SUBSCRIPT, JSONB_SUBSCRIPT])
        .chain(ENUM_STORAGE.io)
        .chain(DOMAIN_IO)
}

pub(crate) fn is_io_function(name: &str) -> bool {
    io_functions().any(|(known, _)| known == name)
}

/// type, OID, name and family of the operator class by which a btree orders values of the type.
pub const OPERATOR_CLASSES: &str = "
int4 1978 int4_ops 1976
int2 1979 int2_ops 1976
oid 1981 oid_ops 1989
date 3122 date_ops 434
float8 3123 float8_ops 1970
int8 3124 int8_ops 1976
numeric 3125 numeric_ops 1988
text 3126 text_ops 1994
timestamptz 3127 timestamptz_ops 434
timestamp 3128 timestamp_ops 434
anyarray 10000 array_ops 397
bool 10003 bool_ops 424
bpchar 10004 bpchar_ops 426
bytea 10006 bytea_ops 428
char 10007 char_ops 429
float4 10012 float4_ops 1970
inet 10015 inet_ops 1974
interval 10022 interval_ops 1982
name 10028 name_ops 1994
oidvector 10032 oidvector_ops 1991
time 10038 time_ops 1996
timetz 10041 timetz_ops 2000
bit 10002 bit_ops 423
varbit 10043 varbit_ops 2002
citext 12509 citext_ops 12510
uuid 10065 uuid_ops 2968
jsonb 10088 jsonb_ops 4033
tsvector 10071 tsvector_ops 3626
tsquery 10074 tsquery_ops 3683
int4range 10076 range_ops 3901
int4multirange 10080 multirange_ops 4199
record 10034 record_ops 2994
";

pub struct OperatorClass {
    pub ty: SqlType,
    pub oid: u32,
    pub name: &'static str,
    pub family: u32,
}

pub fn operator_classes() -> &'static [OperatorClass] {
    static CLASSES: OnceLock<Vec<OperatorClass>> = OnceLock::new();
    CLASSES.get_or_init(|| {
        let parse = |line: &'static str| {
            let mut words = line.split_whitespace();
            let ty = words.next().and_then(SqlType::from_typname)?;
            let oid = words.next()?.parse().ok()?;
            let name = words.next()?;
            Some(OperatorClass {
                ty,
                oid,
                name,
                family: words.next()?.parse().ok()?,
            })
        };
        OPERATOR_CLASSES.lines().filter_map(parse).collect()
    })
}

/// Whether it is the class of some type.
pub(crate) fn is_operator_class(name: &str) -> bool {
    name == "enum_ops" || operator_classes().iter().any(|class| class.name == name)
}

/// The functions that read values of domains; they are written like those of the base type.
pub const DOMAIN_IO: [(&str, u32); 2] = [("domain_in", 2597), ("domain_recv", 2598)];

pub const ENUM_STORAGE: Storage = Storage {
    align: "i",
    storage: "p",
    by_value: true,
    io: [
        ("enum_in", 3506),
        ("enum_out", 3507),
        ("enum_recv", 3532),
        ("enum_send", 3533),
    ],
};
