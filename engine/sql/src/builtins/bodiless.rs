//! The overloads of PostgreSQL 18 that have no body of their own. The binder never sees them, but
//! they decide which casts and schemas a printed definition has. An overload that gets a body moves
//! from here to its registration.

use super::FunctionRegistry;

/// The binder has its own rules for these, as for comparisons in `bind/expr/comparisons.rs`.
fn register_special_forms(r: &mut FunctionRegistry) {
    r.add_without_body(
        "= <> < <= > >=",
        "T[], T[] -> bool; anyenum, anyenum -> bool; anyrange, anyrange -> bool; \
         record, record -> bool; bool, bool -> bool; bytea, bytea -> bool; inet, inet -> bool; \
         jsonb, jsonb -> bool; oid, oid -> bool; uuid, uuid -> bool; \
         tsquery, tsquery -> bool; tsvector, tsvector -> bool; \
         bpchar, bpchar -> bool; char, char -> bool; citext, citext -> bool; \
         name, name -> bool; name, text -> bool; text, name -> bool; text, text -> bool; \
         int2, int2 -> bool; int2, int4 -> bool; int2, int8 -> bool; \
         int4, int2 -> bool; int4, int4 -> bool; int4, int8 -> bool; \
         int8, int2 -> bool; int8, int4 -> bool; int8, int8 -> bool; \
         float4, float4 -> bool; float4, float8 -> bool; float8, float4 -> bool; \
         float8, float8 -> bool; numeric, numeric -> bool; \
         date, date -> bool; date, timestamp -> bool; date, timestamptz -> bool; \
         timestamp, date -> bool; timestamp, timestamp -> bool; timestamp, timestamptz -> bool; \
         timestamptz, date -> bool; timestamptz, timestamp -> bool; \
         timestamptz, timestamptz -> bool; \
         interval, interval -> bool; time, time -> bool; timetz, timetz -> bool; \
         ltree, ltree -> bool; vector, vector -> bool",
    );
    r.add_without_body("= <>", "hstore, hstore -> bool");
    r.add_without_body(
        "||",
        "anycompatible, anycompatiblearray -> anycompatiblearray; \
         anycompatiblearray, anycompatible -> anycompatiblearray; \
         anycompatiblearray, anycompatiblearray -> anycompatiblearray; \
         anynonarray, text -> text; text, anynonarray -> text; \
         ltree, text -> ltree; text, ltree -> ltree",
    );
    r.add_without_body("@@", "text, text -> bool");
    r.add_without_body("pg_typeof", "any -> regtype");
    r.add_without_body("rank dense_rank", "any... -> int8");
    r.add_without_body("cume_dist percent_rank", "any... -> float8");
}

/// The binder reads a call that names a type as a cast.
fn register_casts(r: &mut FunctionRegistry) {
    r.add_without_body("bytea", "int2 -> bytea; int4 -> bytea; int8 -> bytea");
    r.add_without_body("cidr", "inet -> cidr");
    r.add_without_body("citext", "bool -> citext; bpchar -> citext; inet -> citext");
    r.add_without_body(
        "float8",
        "float4 -> float8; int2 -> float8; int4 -> float8; int8 -> float8; jsonb -> float8; \
         numeric -> float8",
    );
    r.add_without_body(
        "int4",
        "bool -> int4; bytea -> int4; char -> int4; float4 -> int4; float8 -> int4; \
         int2 -> int4; int8 -> int4; jsonb -> int4; numeric -> int4",
    );
    r.add_without_body(
        "int8",
        "bytea -> int8; float4 -> int8; float8 -> int8; int2 -> int8; int4 -> int8; \
         jsonb -> int8; numeric -> int8; oid -> int8",
    );
    r.add_without_body("oid", "int8 -> oid");
    r.add_without_body(
        "text",
        "bool -> text; bpchar -> text; char -> text; inet -> text; name -> text",
    );
    r.add_without_body("timestamptz", "date -> timestamptz; timestamp -> timestamptz");
    r.add_without_body("timetz", "time -> timetz; timestamptz -> timetz");
}

/// The binder converts the arguments for another overload, where PostgreSQL needs no cast.
fn register_conversions(r: &mut FunctionRegistry) {
    r.add_without_body(
        "+ - * /",
        "int2, int4 -> int4; int2, int8 -> int8; int4, int2 -> int4; int4, int8 -> int8; \
         int8, int2 -> int8; int8, int4 -> int8",
    );
    r.add_without_body(
        "avg stddev stddev_pop stddev_samp var_pop var_samp variance",
        "float4 -> float8",
    );
    r.add_without_body("length char_length character_length", "bpchar -> int4");
    r.add_without_body(
        "~ !~ ~* !~* ~~ !~~ ~~* !~~*",
        "bpchar, text -> bool; name, text -> bool; citext, citext -> bool; citext, text -> bool",
    );
    r.add_without_body(
        "regexp_match regexp_matches regexp_split_to_array",
        "string: citext, pattern: citext, flags: text = '' -> text[]",
    );
    r.add_without_body(
        "regexp_replace",
        "string: citext, pattern: citext, replacement: text, flags: text = '' -> text",
    );
    r.add_without_body(
        "regexp_split_to_table",
        "string: citext, pattern: citext, flags: text = '' -> text",
    );
    r.add_without_body("replace", "citext, citext, citext -> text");
    r.add_without_body("split_part", "citext, citext, int4 -> text");
    r.add_without_body("strpos", "citext, citext -> int4");
    r.add_without_body("translate", "citext, citext, text -> text");
    r.add_without_body("format quote_nullable", "text -> text");
    r.add_without_body("json*_build_array json*_build_object", "-> jsonb");
}

/// These cannot be called. They can still make a call ambiguous in PostgreSQL, or hide an app's
/// function, which is then printed with its schema.
fn register_unsupported(r: &mut FunctionRegistry) {
    r.add_without_body("+ - * /", "point, point -> point");
    r.add_without_body("<> << >> <<| |>> <^ >^ ?- ?| ~=", "point, point -> bool");
    r.add_without_body("+ - * ||", "vector, vector -> vector");
    r.add_without_body("<+>", "vector, vector -> float8");
    r.add_without_body("avg sum", "vector -> vector");
    r.add_without_body("vector", "vector, int4, bool -> vector");
    r.add_without_body("%>> <<%", "extension text, text -> bool");
    r.add_without_body("<->> <->>> <<-> <<<->", "extension text, text -> float4");
    r.add_without_body("@@@", "tsquery, tsvector -> bool; tsvector, tsquery -> bool");
    r.add_without_body("gen_random_uuid", "extension -> uuid");
    r.add_without_body("levenshtein", "extension text, text, int4, int4, int4 -> int4");
    r.add_without_body("pgp_pub_decrypt", "extension bytea, bytea, text = '', text = '' -> text");
    r.add_without_body("pgp_pub_encrypt", "extension text, bytea, text = '' -> bytea");
    r.add_without_body(
        "has_foreign_data_wrapper_privilege has_language_privilege has_server_privilege \
         has_tablespace_privilege has_type_privilege",
        "text, text -> bool; oid, text -> bool; name, text, text -> bool; \
         name, oid, text -> bool; oid, text, text -> bool; oid, oid, text -> bool",
    );
    r.add_without_body(
        "has_largeobject_privilege",
        "oid, text -> bool; name, oid, text -> bool; oid, oid, text -> bool",
    );
    r.add_without_body(
        "has_parameter_privilege",
        "text, text -> bool; name, text, text -> bool; oid, text, text -> bool",
    );
    r.add_without_body(
        "json_populate_record json_populate_recordset",
        "base: T, from_json: json, use_json_as_text: bool = false -> T",
    );
    r.add_without_body("json*_send", "jsonb -> bytea");
    r.add_without_body("jsonb_hash", "jsonb -> int4");
    r.add_without_body("jsonb_populate_record_valid", "T, jsonb -> bool");
    r.add_without_body("length", "bytea, name -> int4");
    r.add_without_body(
        "pg_available_extension_versions",
        "-> row name:name version:text superuser:bool trusted:bool relocatable:bool schema:name \
         requires:name[] comment:text",
    );
    r.add_without_body("pg_get_viewdef", "oid, int4 -> text");
    r.add_without_body("pg_terminate_backend", "pid: int4, timeout: int8 = 0 -> bool");
    r.add_without_body(
        "pg_timezone_names",
        "-> row name:text abbrev:text utc_offset:interval is_dst:bool",
    );
    r.add_without_body("timestamptz", "timestamptz, int4 -> timestamptz");
    r.add_without_body("timetz", "timetz, int4 -> timetz");
    r.add_without_body("to_regtypemod", "text -> int4");
    r.add_without_body(
        "ts_debug",
        "document: text -> row alias:text description:text token:text \
         dictionaries:regdictionary[] dictionary:regdictionary lexemes:text[]; \
         config: regconfig, document: text -> row alias:text description:text token:text \
         dictionaries:regdictionary[] dictionary:regdictionary lexemes:text[]",
    );
    r.add_without_body("ts_lexize", "regdictionary, text -> text[]");
    r.add_without_body(
        "ts_parse",
        "parser_name: text, txt: text -> row tokid:int4 token:text; \
         parser_oid: oid, txt: text -> row tokid:int4 token:text",
    );
    r.add_without_body("ts_rewrite", "tsquery, text -> tsquery");
    r.add_without_body(
        "ts_stat",
        "query: text, weights: text = '' -> row word:text ndoc:int4 nentry:int4",
    );
    r.add_without_body(
        "ts_token_type",
        "parser_name: text -> row tokid:int4 alias:text description:text; \
         parser_oid: oid -> row tokid:int4 alias:text description:text",
    );
}

pub(super) fn register(r: &mut FunctionRegistry) {
    register_special_forms(r);
    register_casts(r);
    register_conversions(r);
    register_unsupported(r);
}
