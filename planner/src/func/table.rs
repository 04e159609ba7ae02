//! All functions of SQL, with their signatures and what they do. Calls, `pg_proc` and
//! docs/reference/functions.md come from these tables.
//!
//! A line `name(type, type) result implementation` is a signature, with the names of PostgreSQL's
//! catalog. A line that begins with `:` describes the signatures since the last such line, and one
//! with `#` begins a section of the documentation.

/// Ordinary functions. A call is planned from these lines alone, and the last word names the
/// [`plan::Func`] that evaluates it.
pub(crate) const FUNCTIONS: &str = "
# Numbers
abs(int2) int2 int2abs
abs(int4) int4 int4abs
abs(int8) int8 int8abs
abs(float4) float4 float4abs
abs(float8) float8 float8abs
abs(numeric) numeric numeric_abs
: The absolute value.
ceil(float8) float8 dceil
ceil(numeric) numeric decimal_ceil
ceiling(float8) float8 dceil
ceiling(numeric) numeric decimal_ceil
: Rounds up to an integer.
floor(float8) float8 dfloor
floor(numeric) numeric decimal_floor
: Rounds down to an integer.
round(float8) float8 dround
round(numeric) numeric decimal_round
round(numeric,int4) numeric decimal_round
: Rounds to an integer, or to a number of decimal places.
trunc(float8) float8 dtrunc
trunc(numeric) numeric decimal_trunc
trunc(numeric,int4) numeric decimal_trunc
: Cuts off the fraction, or all but a number of decimal places.
sign(float8) float8 dsign
sign(numeric) numeric numeric_sign
: -1, 0 or 1.
sqrt(float8) float8 dsqrt
sqrt(numeric) numeric decimal_sqrt
: The square root.
cbrt(float8) float8 dcbrt
: The cube root.
power(float8,float8) float8 dpow
power(numeric,numeric) numeric decimal_power
pow(float8,float8) float8 dpow
pow(numeric,numeric) numeric decimal_power
: The first argument to the power of the second.
exp(float8) float8 dexp
exp(numeric) numeric decimal_exp
: e to the power of the argument.
ln(float8) float8 dlog1
ln(numeric) numeric decimal_ln
: The natural logarithm.
log(float8) float8 dlog10
log(numeric) numeric decimal_log10
log(numeric,numeric) numeric decimal_log
log10(float8) float8 dlog10
log10(numeric) numeric decimal_log10
: The logarithm to base 10, or to the base that the first of two arguments gives.
factorial(int8) numeric decimal_fac
: The factorial.
pi() float8 dpi
: The number pi.
sin(float8) float8 dsin
cos(float8) float8 dcos
tan(float8) float8 dtan
cot(float8) float8 dcot
: Trigonometric functions of an angle in radians.
asin(float8) float8 dasin
acos(float8) float8 dacos
atan(float8) float8 datan
atan2(float8,float8) float8 datan2
: Their inverses, in radians.
sind(float8) float8 dsind
cosd(float8) float8 dcosd
tand(float8) float8 dtand
cotd(float8) float8 dcotd
: Trigonometric functions of an angle in degrees.
asind(float8) float8 dasind
acosd(float8) float8 dacosd
atand(float8) float8 datand
atan2d(float8,float8) float8 datan2d
: Their inverses, in degrees.
sinh(float8) float8 dsinh
cosh(float8) float8 dcosh
tanh(float8) float8 dtanh
asinh(float8) float8 dasinh
acosh(float8) float8 dacosh
atanh(float8) float8 datanh
: Hyperbolic functions and their inverses.
degrees(float8) float8 degrees
radians(float8) float8 radians
: Converts an angle to this unit from the other one.
mod(int2,int2) int2 int2mod
mod(int4,int4) int4 int4mod
mod(int8,int8) int8 int8mod
mod(numeric,numeric) numeric decimal_mod
: The remainder of a division.
div(numeric,numeric) numeric decimal_div_trunc
: The quotient, cut off towards zero.
width_bucket(float8,float8,float8,int4) int4 width_bucket_float8
width_bucket(numeric,numeric,numeric,int4) int4 width_bucket_decimal
width_bucket(anyelement,anyarray) int4 width_bucket_array
: The number of the bucket into which a value falls: among equal ones between two bounds, or among those whose lower bounds an array lists.
gcd(int4,int4) int4 int4gcd
gcd(int8,int8) int8 int8gcd
gcd(numeric,numeric) numeric decimal_gcd
: The greatest common divisor.
lcm(int4,int4) int4 int4lcm
lcm(int8,int8) int8 int8lcm
lcm(numeric,numeric) numeric decimal_lcm
: The least common multiple.
scale(numeric) int4 numeric_scale
: The number of digits after the point.
min_scale(numeric) int4 numeric_min_scale
: The number of digits after the point, without trailing zeros.
trim_scale(numeric) numeric numeric_trim_scale
: The number without trailing zeros after the point.

# Text and bytes
lower(text) text lower
upper(text) text upper
: The text in lower or upper case.
initcap(text) text initcap
: Begins each word with an upper-case letter.
length(text) int4 textlen
length(bpchar) int4 bpcharlen
length(bytea) int4 byteaoctetlen
char_length(text) int4 textlen
char_length(bpchar) int4 bpcharlen
character_length(text) int4 textlen
character_length(bpchar) int4 bpcharlen
: The number of characters, or of the bytes of a bytea.
octet_length(text) int4 textoctetlen
octet_length(bpchar) int4 textoctetlen
octet_length(bytea) int4 byteaoctetlen
: The number of bytes.
bit_length(text) int4 bit_length
: The number of bits.
substr(text,int4) text text_substr_no_len
substr(text,int4,int4) text text_substr
substr(bytea,int4) bytea bytea_substr_no_len
substr(bytea,int4,int4) bytea bytea_substr
substring(text,int4) text text_substr_no_len
substring(text,int4,int4) text text_substr
substring(text,text) text regex_substring
substring(text,text,text) text textsimilarsubstr
substring(bytea,int4) bytea bytea_substr_no_len
substring(bytea,int4,int4) bytea bytea_substr
: The part from a position on, up to a length. With a pattern, the part that matches it.
overlay(text,text,int4) text textoverlay
overlay(text,text,int4,int4) text textoverlay
overlay(bytea,bytea,int4) bytea byteaoverlay
overlay(bytea,bytea,int4,int4) bytea byteaoverlay
: Replaces the part at a position.
position(text,text) int4 textpos
position(bytea,bytea) int4 byteapos
strpos(text,text) int4 textpos
: Where a part occurs first, counted from 1; 0 if it does not.
replace(text,text,text) text replace_text
: Replaces each occurrence of a part.
left(text,int4) text text_left
right(text,int4) text text_right
: The first or last n characters; with a negative n, all but so many.
repeat(text,int4) text repeat
: The text n times.
reverse(text) text text_reverse
: The characters from last to first.
split_part(text,text,int4) text split_part
: The nth field between delimiters.
starts_with(text,text) bool text_starts_with
: Whether the text has this prefix.
ascii(text) int4 ascii
: The code point of the first character.
chr(int4) text chr
: The character with this code point.
unaccent(text) text unaccent
unaccent(text,text) text unaccent_dict
unaccent(regdictionary,text) text unaccent_dict
: Removes diacritics. A first of two arguments names the dictionary, `unaccent`. From unaccent.
translate(text,text,text) text translate
: Replaces each character of one list by that of another.
to_hex(int4) text to_hex32
to_hex(int8) text to_hex64
: The number in hexadecimal digits.
btrim(text) text btrim1
btrim(text,text) text btrim
btrim(bytea,bytea) bytea byteatrim
ltrim(text) text ltrim1
ltrim(text,text) text ltrim
ltrim(bytea,bytea) bytea bytealtrim
rtrim(text) text rtrim1
rtrim(text,text) text rtrim
rtrim(bytea,bytea) bytea byteartrim
: Removes blanks, or the given characters, from both ends, the start or the end.
lpad(text,int4) text lpad
lpad(text,int4,text) text lpad
rpad(text,int4) text rpad
rpad(text,int4,text) text rpad
: Fills or cuts the text to a length.
concat(variadic any) text text_concat
concat_ws(text,variadic any) text text_concat_ws
: Joins the texts of values and leaves out NULL. concat_ws takes a separator first.
format(text) text text_format
format(text,variadic any) text text_format
: Puts values into a template with `%s`, `%I` and `%L`.
parse_ident(text) _text parse_ident
parse_ident(text,bool) _text parse_ident
: Splits a qualified name into its parts.
unistr(text) text unistr
: Replaces Unicode escapes by their characters.
normalize(text) text unicode_normalize
normalize(text,text) text unicode_normalize
is_normalized(text) bool unicode_is_normalized
is_normalized(text,text) bool unicode_is_normalized
: Converts to a Unicode normal form, or tests for it; NFC by default.
quote_ident(text) text quote_ident
quote_literal(text) text quote_literal
quote_nullable(text) text quote_nullable
: Quotes a name or a value for use in a statement.
encode(bytea,text) text bytes_encode
decode(text,text) bytea text_decode
: Converts bytes to and from `base64`, `hex` or `escape`.
convert_from(bytea,name) text convert_from_encoding
convert_to(text,name) bytea convert_to_encoding
convert(bytea,name,name) bytea pg_convert
: Converts between character sets.
get_byte(bytea,int4) int4 byteaGetByte
get_bit(bytea,int8) int4 byteaGetBit
: Reads a byte or a bit, counted from 0.
set_byte(bytea,int4,int4) bytea byteaSetByte
set_bit(bytea,int8,int4) bytea byteaSetBit
: Replaces a byte or a bit, counted from 0.
bit_count(bytea) int8 bytea_bit_count
: The number of bits that are set.

# Bit strings
length(bit) int4 textoctetlen
bit_length(bit) int4 textoctetlen
octet_length(bit) int4 bits_octet_length
: The number of bits, or of the bytes that they fill.
bit_count(bit) int8 bits_count
: The number of bits that are set.
get_bit(bit,int4) int4 bits_get
set_bit(bit,int4,int4) bit bits_set
: Reads or replaces a bit, counted from 0 at the left.
substring(bit,int4) bit text_substr_no_len
substring(bit,int4,int4) bit text_substr
overlay(bit,bit,int4) bit textoverlay
overlay(bit,bit,int4,int4) bit textoverlay
position(bit,bit) int4 bits_position
: As for text.

# Regular expressions
regexp_replace(text,text,text) text regex_replace
regexp_replace(text,text,text,text) text regex_replace
regexp_replace(text,text,text,int4) text regex_replace_from
regexp_replace(text,text,text,int4,int4) text regex_replace_from
regexp_replace(text,text,text,int4,int4,text) text regex_replace_from
: Replaces the first match, the nth, or with the flag `g` all.
regexp_match(text,text) _text regex_groups
regexp_match(text,text,text) _text regex_groups
: The groups of the first match.
regexp_split_to_array(text,text) _text regex_split
regexp_split_to_array(text,text,text) _text regex_split
: The parts between the matches.
regexp_like(text,text) bool regex_like
regexp_like(text,text,text) bool regex_like
: Whether there is a match.
regexp_count(text,text) int4 regex_count
regexp_count(text,text,int4) int4 regex_count
regexp_count(text,text,int4,text) int4 regex_count
: The number of matches.
regexp_instr(text,text) int4 regex_instr
regexp_instr(text,text,int4) int4 regex_instr
regexp_instr(text,text,int4,int4) int4 regex_instr
regexp_instr(text,text,int4,int4,int4) int4 regex_instr
regexp_instr(text,text,int4,int4,int4,text) int4 regex_instr
regexp_instr(text,text,int4,int4,int4,text,int4) int4 regex_instr
: The position of the nth match.
regexp_substr(text,text) text regex_substr
regexp_substr(text,text,int4) text regex_substr
regexp_substr(text,text,int4,int4) text regex_substr
regexp_substr(text,text,int4,int4,text) text regex_substr
regexp_substr(text,text,int4,int4,text,int4) text regex_substr
: The text of the nth match.
similar_to_escape(text) text similar_to_escape
similar_to_escape(text,text) text similar_to_escape
: The regular expression for a pattern of SIMILAR TO.

# Hashes and UUIDs
md5(text) text md5_text
md5(bytea) text md5_bytea
: The MD5 hash in hexadecimal digits.
sha224(bytea) bytea sha224_bytea
sha256(bytea) bytea sha256_bytea
sha384(bytea) bytea sha384_bytea
sha512(bytea) bytea sha512_bytea
: The SHA-2 hash.
digest(text,text) bytea pg_digest
digest(bytea,text) bytea pg_digest
hmac(text,text,text) bytea pg_hmac
hmac(bytea,bytea,text) bytea pg_hmac
: A hash, or one with a key, by the algorithm that the last argument names. From pgcrypto.
crypt(text,text) text pg_crypt
: The hash of a password with a salt from `gen_salt`, or with that of another hash. From pgcrypto.
constant_time_eq(text,text) bool constant_time_eq
constant_time_eq(bytea,bytea) bool constant_time_eq
: Whether both are equal, in a time that does not tell where they differ. For signatures.
hashtext(text) int4 hashtext
hashtextextended(text,int8) int8 hashtextextended
: PostgreSQL's hash of a text, often used as the key of an advisory lock.
uuid_generate_v3(uuid,text) uuid uuid_generate_v3
uuid_generate_v5(uuid,text) uuid uuid_generate_v5
: The UUID of a name in a namespace. From uuid-ossp.
uuid_nil() uuid uuid_nil
uuid_ns_dns() uuid uuid_ns_dns
uuid_ns_url() uuid uuid_ns_url
uuid_ns_oid() uuid uuid_ns_oid
uuid_ns_x500() uuid uuid_ns_x500
: The nil UUID and the standard namespaces. From uuid-ossp.

# Dates and times
date_part(text,time) float8 time_part
date_part(text,timetz) float8 timetz_part
date_part(text,timestamp) float8 timestamp_part
date_part(text,timestamptz) float8 timestamptz_part
date_part(text,interval) float8 interval_part
date_part(text,date) float8 date_part_date
extract(text,date) numeric extract_date
extract(text,time) numeric extract_time
extract(text,timetz) numeric extract_timetz
extract(text,timestamp) numeric extract_timestamp
extract(text,timestamptz) numeric extract_timestamptz
extract(text,interval) numeric extract_interval
: A field such as `year` or `epoch`.
date_trunc(text,timestamp) timestamp timestamp_trunc
date_trunc(text,timestamptz) timestamptz timestamptz_trunc
date_trunc(text,timestamptz,text) timestamptz timestamptz_trunc_in_zone
date_trunc(text,interval) interval interval_trunc
: Cuts off what is smaller than a field, in the session's or the given time zone.
date_bin(interval,timestamp,timestamp) timestamp timestamp_bin
date_bin(interval,timestamptz,timestamptz) timestamptz timestamptz_bin
: The start of the interval into which a time falls, counted from an origin.
overlaps(time,time,time,time) bool overlaps
overlaps(time,time,time,interval) bool overlaps
overlaps(time,interval,time,time) bool overlaps
overlaps(time,interval,time,interval) bool overlaps
overlaps(timetz,timetz,timetz,timetz) bool overlaps
overlaps(timestamp,timestamp,timestamp,timestamp) bool overlaps
overlaps(timestamp,timestamp,timestamp,interval) bool overlaps
overlaps(timestamp,interval,timestamp,timestamp) bool overlaps
overlaps(timestamp,interval,timestamp,interval) bool overlaps
overlaps(timestamptz,timestamptz,timestamptz,timestamptz) bool overlaps
overlaps(timestamptz,timestamptz,timestamptz,interval) bool overlaps
overlaps(timestamptz,interval,timestamptz,timestamptz) bool overlaps
overlaps(timestamptz,interval,timestamptz,interval) bool overlaps
: Whether two periods overlap.
age(timestamp,timestamp) interval timestamp_age
age(timestamptz,timestamptz) interval timestamptz_age
: The difference in years, months and days. With one argument, from that time until today.
isfinite(date) bool date_finite
isfinite(timestamp) bool timestamp_finite
isfinite(timestamptz) bool timestamptz_finite
isfinite(interval) bool interval_finite
: Whether the value is not infinity.
make_date(int4,int4,int4) date make_date
make_time(int4,int4,float8) time make_time
make_timestamp(int4,int4,int4,int4,int4,float8) timestamp make_timestamp
make_timestamptz(int4,int4,int4,int4,int4,float8) timestamptz make_timestamptz
make_timestamptz(int4,int4,int4,int4,int4,float8,text) timestamptz make_timestamptz_in_zone
make_interval(int4,int4,int4,int4,int4,int4,float8) interval make_interval
: Builds a value from its fields.
justify_days(interval) interval interval_justify_days
justify_hours(interval) interval interval_justify_hours
justify_interval(interval) interval interval_justify_interval
: Writes 30 days as a month, 24 hours as a day, or both.
timezone(text,timestamp) timestamptz timestamp_at_zone
timezone(text,timestamptz) timestamp timestamptz_at_zone
timezone(interval,timestamp) timestamptz timestamp_izone
timezone(interval,timestamptz) timestamp timestamptz_izone
timezone(text,timetz) timetz timetz_zone
timezone(interval,timetz) timetz timetz_izone
: The same as AT TIME ZONE.

# Formatting
to_char(timestamp,text) text timestamp_to_char
to_char(timestamptz,text) text timestamptz_to_char
to_char(interval,text) text interval_to_char
to_char(int4,text) text int4_by_template
to_char(int8,text) text int8_by_template
to_char(float4,text) text float4_by_template
to_char(float8,text) text float8_by_template
to_char(numeric,text) text decimal_by_template
: Writes a value by a template.
to_number(text,text) numeric to_number_decimal
to_date(text,text) date date_by_template
: Reads a value by a template.
to_timestamp(float8) timestamptz float8_timestamptz
to_timestamp(text,text) timestamptz timestamptz_by_template
: Reads a time by a template, or converts seconds since 1970.

# Arrays
array_length(anyarray,int4) int4 array_length
array_lower(anyarray,int4) int4 array_lower
array_upper(anyarray,int4) int4 array_upper
: The length and the bounds of a dimension.
array_ndims(anyarray) int4 array_ndims
array_dims(anyarray) text array_dims
: The number of dimensions; their bounds as text.
cardinality(anyarray) int4 array_cardinality
: The number of elements.
array_append(anyarray,anyelement) anyarray array_append
array_prepend(anyelement,anyarray) anyarray array_prepend
: Adds an element at the end or the start.
array_cat(anyarray,anyarray) anyarray array_cat
: Joins two arrays.
array_position(anyarray,anyelement) int4 array_position
array_position(anyarray,anyelement,int4) int4 array_position
array_positions(anyarray,anyelement) _int4 array_positions
: Where an element occurs first; all such places.
array_remove(anyarray,anyelement) anyarray array_remove
array_replace(anyarray,anyelement,anyelement) anyarray array_replace
: Removes or replaces each occurrence of an element.
trim_array(anyarray,int4) anyarray array_trim
: The array without its last n elements.
array_fill(anyelement,_int4) anyarray array_fill
array_fill(anyelement,_int4,_int4) anyarray array_fill
: An array of the given lengths and lower bounds, filled with one value.
array_to_string(anyarray,text) text array_to_text
array_to_string(anyarray,text,text) text array_to_text_null
string_to_array(text,text) _text text_to_array
string_to_array(text,text,text) _text text_to_array_null
: Joins or splits at a delimiter. The third argument stands for NULL.
num_nulls(variadic any) int4 num_nulls
num_nonnulls(variadic any) int4 num_nonnulls
: How many arguments are NULL, or are not.

# JSON
to_json(anyelement) json to_json
to_jsonb(anyelement) jsonb to_jsonb
row_to_json(record) json to_json
row_to_json(record,bool) json to_json_pretty
array_to_json(anyarray) json to_json
array_to_json(anyarray,bool) json to_json_pretty
: Converts a value to JSON. `true` adds line breaks.
json_build_array() json json_build_array
json_build_array(variadic any) json json_build_array
jsonb_build_array() jsonb jsonb_build_array
jsonb_build_array(variadic any) jsonb jsonb_build_array
: An array of the arguments.
json_build_object() json json_build_object
json_build_object(variadic any) json json_build_object
jsonb_build_object() jsonb jsonb_build_object
jsonb_build_object(variadic any) jsonb jsonb_build_object
: An object of alternating keys and values.
json_object(_text) json json_object
json_object(_text,_text) json json_object
jsonb_object(_text) jsonb jsonb_object
jsonb_object(_text,_text) jsonb jsonb_object
: An object from one array of keys and values, or from two arrays.
json_typeof(json) text json_typeof
jsonb_typeof(jsonb) text jsonb_typeof
: The kind of the outermost value.
json_array_length(json) int4 json_array_length
jsonb_array_length(jsonb) int4 jsonb_array_length
: The number of elements.
json_extract_path(json,variadic text) json json_extract_path
jsonb_extract_path(jsonb,variadic text) jsonb jsonb_extract_path
json_extract_path_text(json,variadic text) text json_extract_path_text
jsonb_extract_path_text(jsonb,variadic text) text jsonb_extract_path_text
: The value at a path, like `#>` and `#>>`.
json_object_field(json,text) json json_object_field
jsonb_object_field(jsonb,text) jsonb jsonb_object_field
json_object_field_text(json,text) text json_object_field_text
jsonb_object_field_text(jsonb,text) text jsonb_object_field_text
: The value of a key, like `->` and `->>`.
json_array_element(json,int4) json json_array_element
jsonb_array_element(jsonb,int4) jsonb jsonb_array_element
json_array_element_text(json,int4) text json_array_element_text
jsonb_array_element_text(jsonb,int4) text jsonb_array_element_text
: An element, like `->` and `->>`.
json_strip_nulls(json) json json_strip_nulls
jsonb_strip_nulls(jsonb) jsonb jsonb_strip_nulls
: Removes the keys whose value is null, at any depth.
jsonb_pretty(jsonb) text jsonb_pretty
: The text with indentation.
jsonb_set(jsonb,_text,jsonb) jsonb jsonb_set
jsonb_set(jsonb,_text,jsonb,bool) jsonb jsonb_set
jsonb_set_lax(jsonb,_text,jsonb) jsonb jsonb_set_lax
jsonb_set_lax(jsonb,_text,jsonb,bool) jsonb jsonb_set_lax
jsonb_set_lax(jsonb,_text,jsonb,bool,text) jsonb jsonb_set_lax
: Replaces or adds the value at a path. The last argument of jsonb_set_lax says what a NULL does.
jsonb_insert(jsonb,_text,jsonb) jsonb jsonb_insert
jsonb_insert(jsonb,_text,jsonb,bool) jsonb jsonb_insert
: Inserts a value before or after the one at a path.
jsonb_concat(jsonb,jsonb) jsonb jsonb_concat
: The same as the concatenation operator.
jsonb_contains(jsonb,jsonb) bool jsonb_contains
jsonb_contained(jsonb,jsonb) bool jsonb_contained
: The same as `@>` and `<@`.
jsonb_exists(jsonb,text) bool jsonb_exists
jsonb_exists_any(jsonb,_text) bool jsonb_exists_any
jsonb_exists_all(jsonb,_text) bool jsonb_exists_all
: Whether it has this key, any of these, or all of them.
jsonb_delete(jsonb,text) jsonb jsonb_delete
jsonb_delete(jsonb,int4) jsonb jsonb_delete_idx
jsonb_delete(jsonb,_text) jsonb jsonb_delete_array
jsonb_delete_path(jsonb,_text) jsonb jsonb_delete_path
: The same as `-` and `#-`.
jsonb_path_exists(jsonb,jsonpath) bool jsonb_path_exists
jsonb_path_exists(jsonb,jsonpath,jsonb) bool jsonb_path_exists
jsonb_path_exists(jsonb,jsonpath,jsonb,bool) bool jsonb_path_exists
jsonb_path_match(jsonb,jsonpath) bool jsonb_path_match
jsonb_path_match(jsonb,jsonpath,jsonb) bool jsonb_path_match
jsonb_path_match(jsonb,jsonpath,jsonb,bool) bool jsonb_path_match
: Whether a path finds something; the result of a path that is a condition.
jsonb_path_query_array(jsonb,jsonpath) jsonb jsonb_path_query_array
jsonb_path_query_array(jsonb,jsonpath,jsonb) jsonb jsonb_path_query_array
jsonb_path_query_array(jsonb,jsonpath,jsonb,bool) jsonb jsonb_path_query_array
jsonb_path_query_first(jsonb,jsonpath) jsonb jsonb_path_query_first
jsonb_path_query_first(jsonb,jsonpath,jsonb) jsonb jsonb_path_query_first
jsonb_path_query_first(jsonb,jsonpath,jsonb,bool) jsonb jsonb_path_query_first
: All that a path finds, as an array; the first of it.

# Network addresses
host(inet) text network_host
: The address without its prefix.
masklen(inet) int4 network_masklen
: The length of the prefix.
set_masklen(inet,int4) inet inet_set_masklen
set_masklen(cidr,int4) cidr cidr_set_masklen
: The value with another length of the prefix.
network(inet) cidr network_network
: The network of the address.
broadcast(inet) inet network_broadcast
: The last address of the network.
netmask(inet) inet network_netmask
hostmask(inet) inet network_hostmask
: The address in which the bits of the prefix are set, or all others.
family(inet) int4 network_family
: 4 or 6.
inet_same_family(inet,inet) bool inet_same_family
: Whether both are IPv4, or both IPv6.

# Ranges
int4range(int4,int4) int4range range_constructor
int4range(int4,int4,text) int4range range_constructor
numrange(numeric,numeric) numrange range_constructor
numrange(numeric,numeric,text) numrange range_constructor
tsrange(timestamp,timestamp) tsrange range_constructor
tsrange(timestamp,timestamp,text) tsrange range_constructor
tstzrange(timestamptz,timestamptz) tstzrange range_constructor
tstzrange(timestamptz,timestamptz,text) tstzrange range_constructor
daterange(date,date) daterange range_constructor
daterange(date,date,text) daterange range_constructor
int8range(int8,int8) int8range range_constructor
int8range(int8,int8,text) int8range range_constructor
: The range between two bounds, of which NULL is none. The text, by default `[)`, says which bounds belong to it.
int4multirange() int4multirange multirange_constructor
int4multirange(int4range) int4multirange range_to_multirange
int4multirange(variadic int4range) int4multirange multirange_constructor
nummultirange() nummultirange multirange_constructor
nummultirange(numrange) nummultirange range_to_multirange
nummultirange(variadic numrange) nummultirange multirange_constructor
tsmultirange() tsmultirange multirange_constructor
tsmultirange(tsrange) tsmultirange range_to_multirange
tsmultirange(variadic tsrange) tsmultirange multirange_constructor
tstzmultirange() tstzmultirange multirange_constructor
tstzmultirange(tstzrange) tstzmultirange range_to_multirange
tstzmultirange(variadic tstzrange) tstzmultirange multirange_constructor
datemultirange() datemultirange multirange_constructor
datemultirange(daterange) datemultirange range_to_multirange
datemultirange(variadic daterange) datemultirange multirange_constructor
int8multirange() int8multirange multirange_constructor
int8multirange(int8range) int8multirange range_to_multirange
int8multirange(variadic int8range) int8multirange multirange_constructor
multirange(anyrange) anymultirange range_to_multirange
: The multirange with the values of the ranges.
lower(anyrange) anyelement range_lower
lower(anymultirange) anyelement range_lower
upper(anyrange) anyelement range_upper
upper(anymultirange) anyelement range_upper
: A bound, or NULL if there is none.
isempty(anyrange) bool range_empty
isempty(anymultirange) bool range_empty
: Whether the range has no value.
lower_inc(anyrange) bool range_lower_inc
lower_inc(anymultirange) bool range_lower_inc
upper_inc(anyrange) bool range_upper_inc
upper_inc(anymultirange) bool range_upper_inc
: Whether a bound belongs to the range.
lower_inf(anyrange) bool range_lower_inf
lower_inf(anymultirange) bool range_lower_inf
upper_inf(anyrange) bool range_upper_inf
upper_inf(anymultirange) bool range_upper_inf
: Whether the range lacks a bound.
range_merge(anyrange,anyrange) anyrange range_merge
range_merge(anymultirange) anyrange range_merge
: The smallest range that contains the arguments.
range_contains(anyrange,anyrange) bool range_contains
range_contained_by(anyrange,anyrange) bool range_contained_by
range_overlaps(anyrange,anyrange) bool range_overlaps
range_adjacent(anyrange,anyrange) bool range_adjacent
range_before(anyrange,anyrange) bool range_before
range_after(anyrange,anyrange) bool range_after
range_overleft(anyrange,anyrange) bool range_overleft
range_overright(anyrange,anyrange) bool range_overright
: The operators `@>`, `<@`, `&&`, `-\\|-`, `<<`, `>>`, `&<` and `&>`.
range_union(anyrange,anyrange) anyrange range_union
range_minus(anyrange,anyrange) anyrange range_minus
range_intersect(anyrange,anyrange) anyrange range_intersect
: The operators `+`, `-` and `*`.
# Text search
to_tsvector(text) tsvector to_tsvector
to_tsvector(regconfig,text) tsvector to_tsvector
to_tsvector(json) tsvector json_to_tsvector
to_tsvector(regconfig,json) tsvector json_to_tsvector
to_tsvector(jsonb) tsvector json_to_tsvector
to_tsvector(regconfig,jsonb) tsvector json_to_tsvector
: The lexemes of a text, or of the strings in a JSON value. Without a configuration, all of these functions use `default_text_search_config`.
json_to_tsvector(json,jsonb) tsvector json_to_tsvector
json_to_tsvector(regconfig,json,jsonb) tsvector json_to_tsvector
jsonb_to_tsvector(jsonb,jsonb) tsvector json_to_tsvector
jsonb_to_tsvector(regconfig,jsonb,jsonb) tsvector json_to_tsvector
: The lexemes of the parts that the last argument names: `string`, `numeric`, `boolean`, `key` or `all`.
to_tsquery(text) tsquery to_tsquery
to_tsquery(regconfig,text) tsquery to_tsquery
: A query from words and operators.
plainto_tsquery(text) tsquery plainto_tsquery
plainto_tsquery(regconfig,text) tsquery plainto_tsquery
phraseto_tsquery(text) tsquery phraseto_tsquery
phraseto_tsquery(regconfig,text) tsquery phraseto_tsquery
: A query for all words of a text, in any order or as a phrase.
websearch_to_tsquery(text) tsquery websearch_to_tsquery
websearch_to_tsquery(regconfig,text) tsquery websearch_to_tsquery
: A query from a search box: words, phrases in double quotes, `or`, and `-` before unwanted words.
ts_rank(tsvector,tsquery) float4 ts_rank
ts_rank(tsvector,tsquery,int4) float4 ts_rank
ts_rank(_float4,tsvector,tsquery) float4 ts_rank
ts_rank(_float4,tsvector,tsquery,int4) float4 ts_rank
ts_rank_cd(tsvector,tsquery) float4 ts_rank_cd
ts_rank_cd(tsvector,tsquery,int4) float4 ts_rank_cd
ts_rank_cd(_float4,tsvector,tsquery) float4 ts_rank_cd
ts_rank_cd(_float4,tsvector,tsquery,int4) float4 ts_rank_cd
: The score of a match, by the frequency of its lexemes or by the density of its passages. The array has the values of the weights D to A, and the integer asks for a normalization.
ts_headline(text,tsquery) text ts_headline
ts_headline(regconfig,text,tsquery) text ts_headline
ts_headline(text,tsquery,text) text ts_headline
ts_headline(regconfig,text,tsquery,text) text ts_headline
ts_headline(json,tsquery) json json_ts_headline
ts_headline(regconfig,json,tsquery) json json_ts_headline
ts_headline(json,tsquery,text) json json_ts_headline
ts_headline(regconfig,json,tsquery,text) json json_ts_headline
ts_headline(jsonb,tsquery) jsonb json_ts_headline
ts_headline(regconfig,jsonb,tsquery) jsonb json_ts_headline
ts_headline(jsonb,tsquery,text) jsonb json_ts_headline
ts_headline(regconfig,jsonb,tsquery,text) jsonb json_ts_headline
: An excerpt in which the words of the query are marked. The last text has options.
length(tsvector) int4 tsvector_length
: The number of lexemes.
strip(tsvector) tsvector tsvector_strip
: The lexemes without their positions.
setweight(tsvector,char) tsvector tsvector_setweight
setweight(tsvector,char,_text) tsvector tsvector_setweight
: Gives a weight to all lexemes, or to those of the array.
ts_delete(tsvector,text) tsvector tsvector_delete
ts_delete(tsvector,_text) tsvector tsvector_delete
: Removes lexemes.
ts_filter(tsvector,_char) tsvector tsvector_filter
: Keeps the positions that have these weights.
tsvector_to_array(tsvector) _text tsvector_to_array
array_to_tsvector(_text) tsvector tsvector_of_array
: Converts between a vector and the array of its lexemes.
numnode(tsquery) int4 tsquery_numnode
: The number of lexemes and operators.
querytree(tsquery) text tsquery_tree
: The part of a query that an index can search for; `T` if there is none.
tsquery_phrase(tsquery,tsquery) tsquery tsquery_phrase
tsquery_phrase(tsquery,tsquery,int4) tsquery tsquery_phrase
: The second query at a distance after the first; 1 by default.
ts_rewrite(tsquery,tsquery,tsquery) tsquery tsquery_rewrite
: Replaces the second query by the third within the first.
ts_lexize(regdictionary,text) _text ts_lexize
: The lexeme of a word, or no element for a stop word.
similarity(text,text) float4 trigram_similarity
: The share of trigrams that two texts have in common. From pg_trgm, like the next ones.
word_similarity(text,text) float4 trigram_word_similarity
strict_word_similarity(text,text) float4 trigram_strict_similarity
: The greatest similarity of the first text to a part of the second, or to whole words of it.
show_trgm(text) _text trigram_list
: The trigrams of a text.

# Sequences
nextval(regclass) int8 nextval_oid
: Draws the next number.
currval(regclass) int8 currval_oid
lastval() int8 lastval
: The number that this session has drawn last, from this or any sequence.
setval(regclass,int8) int8 setval_oid
setval(regclass,int8,bool) int8 setval3_oid
: Sets the last number, or with `false` the next one.
pg_sequence_last_value(regclass) int8 pg_sequence_last_value
: How far the sequence has come.
pg_get_serial_sequence(text,text) text pg_get_serial_sequence
: The name of the sequence of a table's column.

# The catalog
format_type(oid,int4) text format_type_named
: The name of a type with its modifier.
to_regclass(text) regclass to_regclass
to_regtype(text) regtype to_regtype
to_regproc(text) regproc to_regproc
to_regprocedure(text) regprocedure to_regprocedure
to_regnamespace(text) regnamespace to_regnamespace
to_regrole(text) regrole to_regrole
to_regcollation(text) regcollation to_regcollation
: The object with this name, or NULL.
pg_table_is_visible(oid) bool pg_table_is_visible
pg_type_is_visible(oid) bool pg_type_is_visible
pg_function_is_visible(oid) bool pg_function_is_visible
pg_collation_is_visible(oid) bool pg_collation_is_visible
pg_operator_is_visible(oid) bool pg_operator_is_visible
: Whether `search_path` finds the object by its name alone.
pg_get_triggerdef(oid) text trigger_definition
pg_get_triggerdef(oid,bool) text trigger_definition
: The CREATE statement of a trigger.
pg_get_indexdef(oid) text pg_get_indexdef
pg_get_indexdef(oid,int4,bool) text pg_get_indexdef_ext
pg_get_constraintdef(oid) text pg_get_constraintdef
pg_get_constraintdef(oid,bool) text pg_get_constraintdef
pg_get_viewdef(oid) text pg_get_viewdef
pg_get_viewdef(oid,bool) text pg_get_viewdef
pg_get_viewdef(oid,int4) text pg_get_viewdef
pg_get_viewdef(text) text pg_get_viewdef_name
pg_get_viewdef(text,bool) text pg_get_viewdef_name
pg_get_ruledef(oid) text pg_get_ruledef
pg_get_ruledef(oid,bool) text pg_get_ruledef
: The definition of the object.
pg_get_expr(text,oid) text pg_get_expr
pg_get_expr(text,oid,bool) text pg_get_expr_ext
: The text of an expression in the catalog.
pg_get_function_arguments(oid) text pg_get_function_arguments
pg_get_function_identity_arguments(oid) text function_identity
pg_get_function_result(oid) text pg_get_function_result
: The types of a function's arguments or result.
pg_get_functiondef(oid) text function_definition
pg_get_function_sqlbody(oid) text function_sql_body
pg_get_function_arg_default(oid,int4) text function_default
: The definition of a user's function, its body if that is not a string, or the default of a parameter.
pg_get_userbyid(oid) name pg_get_userbyid
: The name of a role.
obj_description(oid) text comment_on
obj_description(oid,name) text comment_on
shobj_description(oid,name) text comment_on
col_description(oid,int4) text comment_on
: The comment on an object or a column.
current_setting(text) text show_config_by_name
current_setting(text,bool) text show_config_by_name_missing_ok
: The value of a setting. With `true`, NULL if there is no such setting.
pg_client_encoding() name client_encoding
getdatabaseencoding() name client_encoding
: The character set of the session; that of the database.
pg_encoding_to_char(int4) name PG_encoding_to_char
pg_char_to_encoding(name) int4 PG_char_to_encoding
: Converts between the number and the name of a character set.
pg_size_pretty(int8) text pg_size_pretty
pg_size_bytes(text) int8 pg_size_bytes
: Writes or reads a size with a unit.
pg_my_temp_schema() oid no_oid
pg_is_other_temp_schema(oid) bool never
: The session's schema for temporary objects, or 0; whether a schema is that of another session.

# Privileges
has_table_privilege(text,text) bool relation_privilege
has_table_privilege(oid,text) bool relation_privilege
has_table_privilege(name,text,text) bool relation_privilege
has_table_privilege(name,oid,text) bool relation_privilege
has_table_privilege(oid,text,text) bool relation_privilege
has_table_privilege(oid,oid,text) bool relation_privilege
has_sequence_privilege(text,text) bool sequence_privilege
has_sequence_privilege(oid,text) bool sequence_privilege
has_sequence_privilege(name,text,text) bool sequence_privilege
has_sequence_privilege(name,oid,text) bool sequence_privilege
has_sequence_privilege(oid,text,text) bool sequence_privilege
has_sequence_privilege(oid,oid,text) bool sequence_privilege
has_schema_privilege(text,text) bool schema_privilege
has_schema_privilege(oid,text) bool schema_privilege
has_schema_privilege(name,text,text) bool schema_privilege
has_schema_privilege(name,oid,text) bool schema_privilege
has_schema_privilege(oid,text,text) bool schema_privilege
has_schema_privilege(oid,oid,text) bool schema_privilege
has_database_privilege(text,text) bool database_privilege
has_database_privilege(oid,text) bool database_privilege
has_database_privilege(name,text,text) bool database_privilege
has_database_privilege(name,oid,text) bool database_privilege
has_database_privilege(oid,text,text) bool database_privilege
has_database_privilege(oid,oid,text) bool database_privilege
has_type_privilege(text,text) bool type_privilege
has_type_privilege(oid,text) bool type_privilege
has_type_privilege(name,text,text) bool type_privilege
has_type_privilege(name,oid,text) bool type_privilege
has_type_privilege(oid,text,text) bool type_privilege
has_type_privilege(oid,oid,text) bool type_privilege
has_cluster_privilege(text,text) bool cluster_privilege
has_cluster_privilege(name,text,text) bool cluster_privilege
has_cluster_privilege(oid,text,text) bool cluster_privilege
: Whether the current role, or the one that is named first, has a privilege on the object.
has_column_privilege(text,text,text) bool column_privilege
has_column_privilege(oid,text,text) bool column_privilege
has_column_privilege(text,int2,text) bool column_privilege
has_column_privilege(oid,int2,text) bool column_privilege
has_column_privilege(name,text,text,text) bool column_privilege
has_column_privilege(name,oid,text,text) bool column_privilege
has_column_privilege(name,oid,int2,text) bool column_privilege
has_column_privilege(name,text,int2,text) bool column_privilege
has_column_privilege(oid,text,text,text) bool column_privilege
has_column_privilege(oid,text,int2,text) bool column_privilege
has_column_privilege(oid,oid,text,text) bool column_privilege
has_column_privilege(oid,oid,int2,text) bool column_privilege
has_any_column_privilege(text,text) bool any_column_privilege
has_any_column_privilege(oid,text) bool any_column_privilege
has_any_column_privilege(name,text,text) bool any_column_privilege
has_any_column_privilege(name,oid,text) bool any_column_privilege
has_any_column_privilege(oid,text,text) bool any_column_privilege
has_any_column_privilege(oid,oid,text) bool any_column_privilege
: The same for columns, which have the privileges of their table.
has_parameter_privilege(text,text) bool parameter_access
has_parameter_privilege(name,text,text) bool parameter_access
has_parameter_privilege(oid,text,text) bool parameter_access
: The same for settings. Only superusers have these privileges: they cannot be granted.
has_system_privilege(text) bool system_privilege
has_system_privilege(name,text) bool system_privilege
has_system_privilege(oid,text) bool system_privilege
: The same for SYSTEM.
pg_has_role(name,text) bool role_membership
pg_has_role(oid,text) bool role_membership
pg_has_role(name,name,text) bool role_membership
pg_has_role(name,oid,text) bool role_membership
pg_has_role(oid,name,text) bool role_membership
pg_has_role(oid,oid,text) bool role_membership
: Whether a role is a member of another.
has_function_privilege(text,text) bool function_privilege
has_function_privilege(oid,text) bool function_privilege
has_function_privilege(name,text,text) bool function_privilege
has_function_privilege(name,oid,text) bool function_privilege
has_function_privilege(oid,text,text) bool function_privilege
has_function_privilege(oid,oid,text) bool function_privilege
: Whether a role may execute a function.
acldefault(char,oid) _text acldefault
: The privileges that an object of this kind and owner starts with.

# For tools that expect them
has_tablespace_privilege(text,text) bool has_privilege
has_tablespace_privilege(oid,text) bool has_privilege
has_tablespace_privilege(name,text,text) bool has_privilege
has_tablespace_privilege(name,oid,text) bool has_privilege
has_tablespace_privilege(oid,text,text) bool has_privilege
has_tablespace_privilege(oid,oid,text) bool has_privilege
has_language_privilege(text,text) bool has_privilege
has_language_privilege(oid,text) bool has_privilege
has_language_privilege(name,text,text) bool has_privilege
has_language_privilege(name,oid,text) bool has_privilege
has_language_privilege(oid,text,text) bool has_privilege
has_language_privilege(oid,oid,text) bool has_privilege
has_server_privilege(text,text) bool has_privilege
has_server_privilege(oid,text) bool has_privilege
has_server_privilege(name,text,text) bool has_privilege
has_server_privilege(name,oid,text) bool has_privilege
has_server_privilege(oid,text,text) bool has_privilege
has_server_privilege(oid,oid,text) bool has_privilege
has_foreign_data_wrapper_privilege(text,text) bool has_privilege
has_foreign_data_wrapper_privilege(oid,text) bool has_privilege
has_foreign_data_wrapper_privilege(name,text,text) bool has_privilege
has_foreign_data_wrapper_privilege(name,oid,text) bool has_privilege
has_foreign_data_wrapper_privilege(oid,text,text) bool has_privilege
has_foreign_data_wrapper_privilege(oid,oid,text) bool has_privilege
: True: such objects have no privileges.
pg_get_partkeydef(oid) text no_such_object
pg_get_partition_constraintdef(oid) text no_such_object
pg_get_statisticsobjdef(oid) text no_such_object
pg_get_statisticsobjdef_columns(oid) text no_such_object
: NULL: there are no such definitions.
pg_opclass_is_visible(oid) bool no_such_object
pg_opfamily_is_visible(oid) bool no_such_object
pg_conversion_is_visible(oid) bool no_such_object
pg_statistics_obj_is_visible(oid) bool no_such_object
: NULL.
pg_ts_config_is_visible(oid) bool pg_ts_config_is_visible
pg_ts_dict_is_visible(oid) bool ts_object_is_visible
pg_ts_parser_is_visible(oid) bool ts_object_is_visible
pg_ts_template_is_visible(oid) bool ts_object_is_visible
: True: these objects are all in pg_catalog.
inet_server_addr() text no_such_object
inet_client_addr() text no_such_object
inet_client_port() int4 no_such_object
: NULL.
pg_relation_is_publishable(regclass) bool never
pg_is_in_recovery() bool never
: False.
pg_relation_filenode(regclass) oid no_oid
: 0: objects have no files of their own.
pg_tablespace_location(oid) text tablespace_location
: An empty text.
";

/// Functions whose calls `query/` plans, because they depend on the session, act, or return rows.
/// The last word is `pg_proc.prosrc`.
pub(crate) const OF_THE_PLANNER: &str = "
# The session and its statement
now() timestamptz now
transaction_timestamp() timestamptz now
statement_timestamp() timestamptz statement_timestamp
clock_timestamp() timestamptz clock_timestamp
: The time at which the transaction began; in a maintained view, the time as it passes.
mz_now() mz_timestamp mz_now
: The time of the snapshot; in a maintained view, the time as it passes.
random() float8 drandom
: A random number from 0 up to 1.
gen_random_uuid() uuid gen_random_uuid
uuid_generate_v4() uuid uuid_generate_v4
: A random UUID.
gen_random_bytes(int4) bytea gen_random_bytes
: Up to 1,024 random bytes that are fit for secrets. From pgcrypto.
gen_salt(text) text pg_gen_salt
gen_salt(text,int4) text pg_gen_salt_rounds
: A random salt for `crypt`: `bf` (bcrypt) with a cost, by default 6, or `md5`. From pgcrypto.
current_database() name current_database
current_schema() name current_schema
: The session's database; the first schema of `search_path` that exists.
current_schemas(bool) _name current_schemas
: The schemas of `search_path`, with `true` also the implicit ones.
current_user() name current_user
session_user() name session_user
: The role whose privileges count; the one that has logged in.
set_config(text,text,bool) text set_config_by_name
: Changes a setting, with `true` until the transaction ends.
version() text pgsql_version
: The server's version.
pg_backend_pid() int4 pg_backend_pid
: The number of the session.
inet_server_port() int4 inet_server_port
: The port to which the client is connected.
pg_trigger_depth() int4 pg_trigger_depth
: The number of triggers that are running inside each other.
pg_postmaster_start_time() timestamptz pg_postmaster_start_time
pg_conf_load_time() timestamptz pg_conf_load_time
: When this node started.
pg_cancel_backend(int4) bool pg_cancel_backend
pg_terminate_backend(int4) bool pg_terminate_backend
pg_terminate_backend(int4,int8) bool pg_terminate_backend
: Cancels the statement of a session on any node; ends the session.
pg_stat_statements_reset() void pg_stat_statements_reset
: Empties `pg_stat_statements` on all nodes. Only for superusers.
pg_sleep(float8) void pg_sleep
: Waits for this many seconds.
pg_export_snapshot() text pg_export_snapshot
: A name for the transaction's snapshot, for SET TRANSACTION SNAPSHOT.
get_current_ts_config() regconfig get_current_ts_config
show_limit() float4 show_limit
: The settings `default_text_search_config` and `pg_trgm.similarity_threshold`.

# Types and objects
pg_typeof(any) regtype pg_typeof
: The type of the argument.
enum_first(anyelement) anyelement enum_first
enum_last(anyelement) anyelement enum_last
: The first or last label of the argument's enum type.
enum_range(anyelement) anyarray enum_range_all
enum_range(anyelement,anyelement) anyarray enum_range_bounds
: All labels of an enum type, or those between two.
json_populate_record(anyelement,json,bool) anyelement json_populate_record
jsonb_populate_record(anyelement,jsonb) anyelement jsonb_populate_record
: A row of the first argument's type, filled from an object.
pg_describe_object(oid,oid,int4) text pg_describe_object
: The kind and name of an object.
pg_table_size(regclass) int8 pg_table_size
pg_relation_size(regclass) int8 pg_relation_size
pg_relation_size(regclass,text) int8 pg_relation_size
: The bytes of a table, an index or a materialized view: one copy of its parts on disk, plus what one node or replica has in memory.
pg_indexes_size(regclass) int8 pg_indexes_size
pg_total_relation_size(regclass) int8 pg_total_relation_size
: The bytes of a relation's indexes, or of the relation with them.
pg_database_size(name) int8 pg_database_size_name
pg_database_size(oid) int8 pg_database_size_oid
pg_tablespace_size(name) int8 pg_tablespace_size_name
pg_tablespace_size(oid) int8 pg_tablespace_size_oid
: The bytes of all relations and indexes in it.
pg_relation_is_updatable(regclass,bool) int4 pg_relation_is_updatable
pg_column_is_updatable(regclass,int2,bool) bool pg_column_is_updatable
: Whether it can be written, also through triggers if the last argument says so. For a relation, the sum of 4 for UPDATE, 8 for INSERT and 16 for DELETE.
oidvectortypes(oidvector) text oidvectortypes
: The names of the types, such as those of `proargtypes`.
pg_index_column_has_property(regclass,int4,text) bool pg_index_column_has_property
: Whether a column of an index has a property such as `asc` or `nulls_first`.
row_security_active(regclass) bool row_security_active
: Whether [row-level security](row-security.md) restricts the current user.

# Locks and notifications
pg_advisory_lock(int8) void pg_advisory_lock_int8
pg_advisory_lock(int4,int4) void pg_advisory_lock_int4
pg_advisory_lock_shared(int8) void pg_advisory_lock_shared_int8
pg_advisory_lock_shared(int4,int4) void pg_advisory_lock_shared_int4
: Waits for an advisory lock and holds it for the session.
pg_advisory_xact_lock(int8) void pg_advisory_xact_lock_int8
pg_advisory_xact_lock(int4,int4) void pg_advisory_xact_lock_int4
pg_advisory_xact_lock_shared(int8) void pg_advisory_xact_lock_shared_int8
pg_advisory_xact_lock_shared(int4,int4) void pg_advisory_xact_lock_shared_int4
: Waits for an advisory lock and holds it until the transaction ends.
pg_try_advisory_lock(int8) bool pg_try_advisory_lock_int8
pg_try_advisory_lock(int4,int4) bool pg_try_advisory_lock_int4
pg_try_advisory_lock_shared(int8) bool pg_try_advisory_lock_shared_int8
pg_try_advisory_lock_shared(int4,int4) bool pg_try_advisory_lock_shared_int4
pg_try_advisory_xact_lock(int8) bool pg_try_advisory_xact_lock_int8
pg_try_advisory_xact_lock(int4,int4) bool pg_try_advisory_xact_lock_int4
pg_try_advisory_xact_lock_shared(int8) bool pg_try_advisory_xact_lock_shared_int8
pg_try_advisory_xact_lock_shared(int4,int4) bool pg_try_advisory_xact_lock_shared_int4
: Takes the lock if it is free, and tells whether it was.
pg_advisory_unlock(int8) bool pg_advisory_unlock_int8
pg_advisory_unlock(int4,int4) bool pg_advisory_unlock_int4
pg_advisory_unlock_shared(int8) bool pg_advisory_unlock_shared_int8
pg_advisory_unlock_shared(int4,int4) bool pg_advisory_unlock_shared_int4
: Releases a lock of the session, and tells whether it was held.
pg_advisory_unlock_all() void pg_advisory_unlock_all
: Releases all advisory locks of the session.
pg_blocking_pids(int4) _int4 pg_blocking_pids
: The sessions for whose locks this one waits.
pg_isolation_test_session_is_blocked(int4,_int4) bool pg_isolation_test_session_is_blocked
: Whether a session waits for a lock of one of these sessions.
pg_notify(text,text) void pg_notify
: The same as NOTIFY, with a channel and a payload.
pg_notification_queue_usage() float8 pg_notification_queue_usage
: How full the queue of notifications is, from 0 to 1.

# Functions that return rows
generate_series(int4,int4) int4 generate_series_int4
generate_series(int4,int4,int4) int4 generate_series_step_int4
generate_series(int8,int8) int8 generate_series_int8
generate_series(int8,int8,int8) int8 generate_series_step_int8
generate_series(numeric,numeric) numeric generate_series_numeric
generate_series(numeric,numeric,numeric) numeric generate_series_step_numeric
generate_series(timestamp,timestamp,interval) timestamp generate_series_timestamp
generate_series(timestamptz,timestamptz,interval) timestamptz generate_series_timestamptz
: The values from a start to an end, in steps.
generate_subscripts(anyarray,int4) int4 generate_subscripts_nodir
generate_subscripts(anyarray,int4,bool) int4 generate_subscripts
: The subscripts of a dimension of an array.
unnest(anyarray) anyelement array_unnest
: The elements of an array.
unnest(tsvector) record tsvector_unnest
: The lexemes of a vector, with their positions and weights.
unnest(anymultirange) anyrange multirange_unnest
: The ranges of a multirange.
ts_token_type(text) record ts_token_type_byname
ts_token_type(oid) record ts_token_type_byid
: The kinds of tokens of the parser `default`.
ts_parse(text,text) record ts_parse_byname
ts_parse(oid,text) record ts_parse_byid
: The tokens into which that parser splits a text.
ts_debug(text) record ts_debug
ts_debug(regconfig,text) record ts_debug
: The tokens of a text, with their dictionaries and lexemes.
regexp_matches(text,text) _text regexp_matches_no_flags
regexp_matches(text,text,text) _text regexp_matches
: The groups of the first match, or with the flag `g` of each.
regexp_split_to_table(text,text) text regexp_split_to_table_no_flags
regexp_split_to_table(text,text,text) text regexp_split_to_table
string_to_table(text,text) text text_to_table
string_to_table(text,text,text) text text_to_table_null
: The parts between matches, or between delimiters.
json_array_elements(json) json json_array_elements
jsonb_array_elements(jsonb) jsonb jsonb_array_elements
json_array_elements_text(json) text json_array_elements_text
jsonb_array_elements_text(jsonb) text jsonb_array_elements_text
: The elements of an array.
json_each(json) record json_each
jsonb_each(jsonb) record jsonb_each
json_each_text(json) record json_each_text
jsonb_each_text(jsonb) record jsonb_each_text
: The keys and values of an object.
json_object_keys(json) text json_object_keys
jsonb_object_keys(jsonb) text jsonb_object_keys
: The keys of an object.
json_to_record(json) record json_to_record
jsonb_to_record(jsonb) record jsonb_to_record
json_to_recordset(json) record json_to_recordset
jsonb_to_recordset(jsonb) record jsonb_to_recordset
: An object, or each one of an array, as a row with the columns that AS lists.
json_populate_recordset(anyelement,json,bool) anyelement json_populate_recordset
jsonb_populate_recordset(anyelement,jsonb) anyelement jsonb_populate_recordset
: Each object of an array as a row of the first argument's type.
jsonb_path_query(jsonb,jsonpath,jsonb,bool) jsonb jsonb_path_query
: What a path finds.
aclexplode(_text) record aclexplode
: The single privileges of a list.
pg_options_to_table(_text) record pg_options_to_table
: The names and values of options.
pg_get_keywords() record pg_get_keywords
: The keywords of SQL.
pg_partition_ancestors(regclass) regclass pg_partition_ancestors
: No rows: there are no partitions.
";

/// Aggregates, which `aggregate.rs` plans.
pub(crate) const AGGREGATES: &str = "
# Aggregates
count() int8 aggregate_dummy
count(any) int8 aggregate_dummy
: The number of rows, as `count(*)`, or of values that are not NULL.
sum(int2) int8 aggregate_dummy
sum(int4) int8 aggregate_dummy
sum(int8) numeric aggregate_dummy
sum(numeric) numeric aggregate_dummy
sum(float4) float4 aggregate_dummy
sum(float8) float8 aggregate_dummy
sum(interval) interval aggregate_dummy
: The sum.
avg(int2) numeric aggregate_dummy
avg(int4) numeric aggregate_dummy
avg(int8) numeric aggregate_dummy
avg(numeric) numeric aggregate_dummy
avg(float4) float8 aggregate_dummy
avg(float8) float8 aggregate_dummy
avg(interval) interval aggregate_dummy
: The mean.
min(int8) int8 aggregate_dummy
min(int4) int4 aggregate_dummy
min(int2) int2 aggregate_dummy
min(oid) oid aggregate_dummy
min(float4) float4 aggregate_dummy
min(float8) float8 aggregate_dummy
min(date) date aggregate_dummy
min(time) time aggregate_dummy
min(timestamp) timestamp aggregate_dummy
min(timestamptz) timestamptz aggregate_dummy
min(interval) interval aggregate_dummy
min(text) text aggregate_dummy
min(numeric) numeric aggregate_dummy
min(anyarray) anyarray aggregate_dummy
min(bpchar) bpchar aggregate_dummy
min(inet) inet aggregate_dummy
min(timetz) timetz aggregate_dummy
min(citext) citext aggregate_dummy
max(int8) int8 aggregate_dummy
max(int4) int4 aggregate_dummy
max(int2) int2 aggregate_dummy
max(oid) oid aggregate_dummy
max(float4) float4 aggregate_dummy
max(float8) float8 aggregate_dummy
max(date) date aggregate_dummy
max(time) time aggregate_dummy
max(timestamp) timestamp aggregate_dummy
max(timestamptz) timestamptz aggregate_dummy
max(interval) interval aggregate_dummy
max(text) text aggregate_dummy
max(numeric) numeric aggregate_dummy
max(anyarray) anyarray aggregate_dummy
max(bpchar) bpchar aggregate_dummy
max(inet) inet aggregate_dummy
max(timetz) timetz aggregate_dummy
max(citext) citext aggregate_dummy
: The least or greatest value.
min_by(anyelement,any) anyelement aggregate_dummy
max_by(anyelement,any) anyelement aggregate_dummy
: The first argument of the row whose second is least or greatest, and not NULL. Not in PostgreSQL: see [queries.md](queries.md).
bool_and(bool) bool aggregate_dummy
every(bool) bool aggregate_dummy
bool_or(bool) bool aggregate_dummy
: Whether all values are true; for bool_or, whether any is.
range_agg(anyrange) anymultirange range_agg
range_agg(anymultirange) anymultirange range_agg
: The union of the ranges.
range_intersect_agg(anyrange) anyrange range_intersect_agg
range_intersect_agg(anymultirange) anymultirange range_intersect_agg
: Their intersection.
bit_and(int2) int2 aggregate_dummy
bit_and(int4) int4 aggregate_dummy
bit_and(int8) int8 aggregate_dummy
bit_or(int2) int2 aggregate_dummy
bit_or(int4) int4 aggregate_dummy
bit_or(int8) int8 aggregate_dummy
bit_xor(int2) int2 aggregate_dummy
bit_xor(int4) int4 aggregate_dummy
bit_xor(int8) int8 aggregate_dummy
: Combines the bits of all values.
array_agg(anyelement) anyarray aggregate_dummy
array_agg(anyarray) anyarray aggregate_dummy
: An array of all values.
string_agg(text,text) text aggregate_dummy
string_agg(bytea,bytea) bytea aggregate_dummy
: Joins the values with a delimiter.
json_agg(anyelement) json aggregate_dummy
jsonb_agg(anyelement) jsonb aggregate_dummy
: A JSON array of all values.
json_object_agg(any,any) json aggregate_dummy
jsonb_object_agg(any,any) jsonb aggregate_dummy
: A JSON object of keys and values.
stddev(int2) numeric aggregate_dummy
stddev(int4) numeric aggregate_dummy
stddev(int8) numeric aggregate_dummy
stddev(numeric) numeric aggregate_dummy
stddev(float4) float8 aggregate_dummy
stddev(float8) float8 aggregate_dummy
stddev_samp(int2) numeric aggregate_dummy
stddev_samp(int4) numeric aggregate_dummy
stddev_samp(int8) numeric aggregate_dummy
stddev_samp(numeric) numeric aggregate_dummy
stddev_samp(float4) float8 aggregate_dummy
stddev_samp(float8) float8 aggregate_dummy
stddev_pop(int2) numeric aggregate_dummy
stddev_pop(int4) numeric aggregate_dummy
stddev_pop(int8) numeric aggregate_dummy
stddev_pop(numeric) numeric aggregate_dummy
stddev_pop(float4) float8 aggregate_dummy
stddev_pop(float8) float8 aggregate_dummy
: The standard deviation of a sample, or with `_pop` of a population.
variance(int2) numeric aggregate_dummy
variance(int4) numeric aggregate_dummy
variance(int8) numeric aggregate_dummy
variance(numeric) numeric aggregate_dummy
variance(float4) float8 aggregate_dummy
variance(float8) float8 aggregate_dummy
var_samp(int2) numeric aggregate_dummy
var_samp(int4) numeric aggregate_dummy
var_samp(int8) numeric aggregate_dummy
var_samp(numeric) numeric aggregate_dummy
var_samp(float4) float8 aggregate_dummy
var_samp(float8) float8 aggregate_dummy
var_pop(int2) numeric aggregate_dummy
var_pop(int4) numeric aggregate_dummy
var_pop(int8) numeric aggregate_dummy
var_pop(numeric) numeric aggregate_dummy
var_pop(float4) float8 aggregate_dummy
var_pop(float8) float8 aggregate_dummy
: The variance of a sample, or with `_pop` of a population.
corr(float8,float8) float8 aggregate_dummy
covar_pop(float8,float8) float8 aggregate_dummy
covar_samp(float8,float8) float8 aggregate_dummy
: The correlation and the covariance of pairs.
regr_slope(float8,float8) float8 aggregate_dummy
regr_intercept(float8,float8) float8 aggregate_dummy
regr_r2(float8,float8) float8 aggregate_dummy
: The least-squares line through pairs (y, x), and how well it fits.
regr_count(float8,float8) int8 aggregate_dummy
regr_avgx(float8,float8) float8 aggregate_dummy
regr_avgy(float8,float8) float8 aggregate_dummy
regr_sxx(float8,float8) float8 aggregate_dummy
regr_sxy(float8,float8) float8 aggregate_dummy
regr_syy(float8,float8) float8 aggregate_dummy
: The number, means and sums of squares of such pairs.
mode(anyelement) anyelement aggregate_dummy
: The most frequent value. With WITHIN GROUP (ORDER BY value).
percentile_cont(float8,float8) float8 aggregate_dummy
percentile_cont(float8,interval) interval aggregate_dummy
percentile_cont(_float8,float8) _float8 aggregate_dummy
percentile_cont(_float8,interval) _interval aggregate_dummy
percentile_disc(float8,anyelement) anyelement aggregate_dummy
percentile_disc(_float8,anyelement) anyarray aggregate_dummy
: The value at a fraction of the order, interpolated or not. With WITHIN GROUP (ORDER BY value).
";

/// Window functions that are no aggregates, which `window.rs` plans.
pub(crate) const WINDOWS: &str = "
# Window functions
row_number() int8 window_row_number
: The number of the row in its partition.
rank() int8 window_rank
dense_rank() int8 window_dense_rank
: The rank of the row, with or without gaps after ties.
percent_rank() float8 window_percent_rank
cume_dist() float8 window_cume_dist
: The rank as a fraction; the share of rows up to the row's last peer.
ntile(int4) int4 window_ntile
: The number of the row's bucket, of n equal ones.
lag(anyelement) anyelement window_lag
lag(anyelement,int4) anyelement window_lag_with_offset
lag(anyelement,int4,anyelement) anyelement window_lag_with_offset_and_default
lead(anyelement) anyelement window_lead
lead(anyelement,int4) anyelement window_lead_with_offset
lead(anyelement,int4,anyelement) anyelement window_lead_with_offset_and_default
: The value of the row n before or after, 1 by default, or the third argument if there is none.
first_value(anyelement) anyelement window_first_value
last_value(anyelement) anyelement window_last_value
nth_value(anyelement,int4) anyelement window_nth_value
: The value of the first, last or nth row of the frame.
";

/// Constructs of PostgreSQL's grammar that look like functions. `pg_proc` does not list them.
pub(crate) const GRAMMAR: &str = "
# Conditions
coalesce(variadic anyelement) anyelement coalesce
: The first argument that is not NULL.
nullif(anyelement,anyelement) anyelement nullif
: NULL if both are equal, otherwise the first.
greatest(variadic anyelement) anyelement greatest
least(variadic anyelement) anyelement least
: The greatest or least argument that is not NULL.
";
