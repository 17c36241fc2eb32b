//! The rows that describe types.

use std::collections::BTreeMap;

use aerodb_sql::{FullName, IcuCollation, SqlValue, TextOrder};

use crate::model::AnnotationKind;
use crate::model::collations::{ColumnCollation, NamedCollation};
use crate::rendering::render_type;
use crate::system_catalog::declarations::{Oid, PG_CATALOG};
use crate::system_catalog::objects::{
    OWNER, TypeEntry, TypeUse, derive_collation_oid, derive_oid, name_internal_function,
    print_owned_acl,
};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::RowSet;
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The prefix of each range type's name, and the type of its bounds.
const RANGES: [(&str, &str); 6] = [
    ("int4", "int4"),
    ("int8", "int8"),
    ("num", "numeric"),
    ("date", "date"),
    ("ts", "timestamp"),
    ("tstz", "timestamptz"),
];
/// The OID, name and provider of each collation that has the default order or that of `C`.
const COLLATIONS: [(Oid, &str, &str); 7] = [
    (100, "default", "d"),
    (950, "C", "c"),
    (951, "POSIX", "c"),
    (962, "ucs_basic", "c"),
    (13_001, "und-x-icu", "i"),
    (13_002, "en-x-icu", "i"),
    (13_003, "en-US-x-icu", "i"),
];
/// What PostgreSQL reports as the size of a string without a length.
const UNBOUNDED_STRING_BYTES: i32 = 1 << 30;
/// The types that overload resolution prefers within their categories.
const PREFERRED_TYPES: [&str; 8] =
    ["bool", "float8", "inet", "interval", "oid", "text", "timestamptz", "varbit"];
/// The types that take a length or a precision.
const MODIFIABLE_TYPES: &str =
    "bit bpchar interval numeric time timestamp timestamptz timetz varbit varchar";

/// The name of a type in `pg_catalog`, or an empty string for any other.
fn name_built_in(entry: &TypeEntry) -> &str {
    if entry.key.schema == PG_CATALOG { &entry.key.name } else { "" }
}

/// Sets the functions that read and write a type, by whose names some drivers choose a codec. A
/// domain is written like its `base` type.
fn set_conversions(entry: &TypeEntry, base: &TypeEntry, rows: &mut RowSet) {
    let name = |prefix: &str, suffix: &str| name_internal_function(&format!("{prefix}{suffix}"));
    let reader = entry.input.strip_suffix("in").unwrap_or_default();
    let writer = base.input.strip_suffix("in").unwrap_or_default();
    set_columns!(rows, { typinput: name(reader, "in"), typoutput: name(writer, "out") });
    let has_binary_format = match name_built_in(entry) {
        "aclitem" => false,
        "anyarray" | "cstring" | "record" | "unknown" | "void" => true,
        _ => entry.kind != "p",
    };
    if has_binary_format {
        set_columns!(rows, { typreceive: name(reader, "recv"), typsend: name(writer, "send") });
    }
    let element = name_built_in(entry).trim_start_matches('_');
    if MODIFIABLE_TYPES.split(' ').any(|it| it == element) {
        set_columns!(rows, {
            typmodin: name(element, "typmodin"),
            typmodout: name(element, "typmodout"),
        });
    }
}

/// Sets the element type, which some types besides arrays have, such as `int2vector`.
fn set_subscripting(entry: &TypeEntry, rows: &mut RowSet) {
    let (element, handler): (Oid, &str) = match name_built_in(entry) {
        _ if entry.element != 0 => (entry.element, "array"),
        "int2vector" => (21, "array"),
        "oidvector" => (26, "array"),
        "name" => (18, "raw_array"),
        "box" | "lseg" => (600, "raw_array"),
        "line" | "point" => (701, "raw_array"),
        "jsonb" => (0, "jsonb"),
        _ => return,
    };
    let handler = name_internal_function(&format!("{handler}_subscript_handler"));
    set_columns!(rows, { typelem: element, typsubscript: handler });
}

/// Fills `pg_type`.
pub(super) fn add_types(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for entry in catalog.types().iter() {
        // A domain is stored like its base type. The modifier -1 means that there is none.
        let resolved = catalog.resolve_domain(TypeUse { oid: entry.oid, modifier: -1 });
        let base = catalog.describe_type(resolved.oid);
        // A `box` value contains commas, so its arrays (`_box`) use another delimiter.
        let is_box = entry.key.schema == PG_CATALOG && entry.key.name.ends_with("box");
        add_row!(rows, {
            oid: entry.oid,
            typname: &entry.key.name,
            typnamespace: catalog.find_schema_oid(catalog.find_listed_schema(&entry.key)),
            typlen: base.length,
            typtype: entry.kind,
            typcategory: base.category,
            typispreferred: PREFERRED_TYPES.contains(&name_built_in(entry)),
            typdelim: if is_box { ";" } else { "," },
            typrelid: entry.relation,
            typbyval: base.is_by_value(),
            typalign: base.alignment,
            typarray: entry.array,
            typstorage: base.storage,
            typcollation: base.collation,
        });
        set_conversions(entry, base, rows);
        set_subscripting(entry, rows);
        if let Some(object) = catalog.model.find_type_object(&entry.key) {
            let owner = catalog.find_named_owner(&entry.key);
            // The record names `postgres` in the owner's entry, even if another role owns the type.
            let recorded = catalog.list_annotated_grants(&object, AnnotationKind::TypePrivileges);
            let grants = recorded.into_iter().map(|(role, privilege)| {
                (if role == OWNER { owner.to_owned() } else { role }, privilege)
            });
            set_columns!(rows, {
                typacl: print_owned_acl(owner, &grants.collect()),
                typowner: catalog.find_role_oid(owner),
            });
        }
        if let Some(domain) = catalog.model.domains().get(&entry.key) {
            let default = domain.default.is_some().then(|| TextKind::DomainDefault.of(entry.oid));
            set_columns!(rows, {
                typnotnull: domain.is_not_null,
                typbasetype: resolved.oid,
                typtypmod: resolved.modifier,
                typndims: i32::from(base.element != 0),
                typdefaultbin: default,
                typdefault: default,
            });
        }
    }
}

/// Fills `pg_enum`.
pub(super) fn add_labels(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for entry in catalog.types().iter() {
        let labels = catalog.model.enums().get(&entry.key).into_iter().flatten();
        for (label, order) in labels.zip(catalog.model.list_label_orders(&entry.key)) {
            add_row!(rows, {
                oid: derive_oid(&["label", &entry.oid.to_string(), label]),
                enumtypid: entry.oid,
                enumsortorder: SqlValue::Real(order),
                enumlabel: label,
            });
        }
    }
}

/// Fills `pg_range`.
pub(super) fn add_ranges(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (prefix, bound) in RANGES {
        add_row!(rows, {
            rngtypid: catalog.resolve_type(&format!("{prefix}range")).oid,
            rngsubtype: catalog.resolve_type(bound).oid,
            rngmultitypid: catalog.resolve_type(&format!("{prefix}multirange")).oid,
            rngsubdiff: name_internal_function(&format!("{prefix}range_subdiff")),
        });
        if matches!(bound, "int4" | "int8" | "date") {
            let canonical = name_internal_function(&format!("{prefix}range_canonical"));
            set_columns!(rows, { rngcanonical: canonical });
        }
    }
}

/// The other collations. A regional variant of a built-in one is listed only if a table has it.
fn list_named_collations(catalog: &CatalogSnapshot) -> BTreeMap<FullName, NamedCollation> {
    let built_in: Vec<_> = IcuCollation::list_built_in_names()
        .filter_map(|name| ColumnCollation::find_built_in(&name))
        .collect();
    let tables = || catalog.model.tables().values();
    let columns = tables().flat_map(|table| &table.columns).map(|column| &column.collation);
    let keys = tables().flat_map(|table| &table.indexes).flat_map(|index| &index.keys);
    let all = built_in
        .iter()
        .chain(columns)
        .filter_map(ColumnCollation::as_named)
        .chain(keys.filter_map(|key| key.collation.as_ref()))
        .chain(catalog.model.collations().values());
    all.map(|it| (it.key.clone(), it.clone())).collect()
}

/// Fills `pg_collation`.
pub(super) fn add_collations(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (oid, name, provider) in COLLATIONS {
        add_row!(rows, { oid: oid, collname: name, collprovider: provider });
        if provider == "c" {
            let locale = if name == "POSIX" { name } else { "C" };
            set_columns!(rows, { collcollate: locale, collctype: locale });
        } else {
            set_columns!(rows, { colliculocale: name.strip_suffix("-x-icu") });
        }
    }
    for (key, collation) in list_named_collations(catalog) {
        add_row!(rows, {
            oid: derive_collation_oid(&key),
            collname: &key.name,
            collnamespace: catalog.find_schema_oid(&key.schema),
            collisdeterministic: collation.is_deterministic(),
        });
        let locale = collation.locale.as_str();
        if collation.order == TextOrder::Bytes {
            set_columns!(rows, { collprovider: "c", collcollate: locale, collctype: locale });
        } else {
            set_columns!(rows, { collprovider: "i", colliculocale: locale });
        }
    }
}

/// Fills `information_schema.collations`.
pub(super) fn add_standard_collations(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (_, name, _) in COLLATIONS {
        add_row!(rows, { collation_name: name, pad_attribute: "NO PAD" });
    }
    for FullName { schema, name } in list_named_collations(catalog).into_keys() {
        add_row!(rows, { collation_schema: schema, collation_name: name, pad_attribute: "NO PAD" });
    }
}

/// Fills `information_schema.domains`.
pub(super) fn add_domains(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (FullName { schema, name }, domain) in catalog.model.domains() {
        let base = catalog.resolve_type(&render_type(&domain.base));
        let default =
            catalog.types().find(schema, name).map(|it| TextKind::DomainDefault.of(it.oid));
        add_row!(rows, { domain_schema: schema, domain_name: name, domain_default: default });
        set_type_columns(catalog, base, rows);
    }
}

/// The value of `data_type` in `information_schema`.
pub(super) fn name_data_type(catalog: &CatalogSnapshot, entry: &TypeEntry) -> String {
    if entry.element != 0 {
        "ARRAY".to_owned()
    } else if entry.key.schema == PG_CATALOG {
        catalog.print_type(entry.oid, None)
    } else {
        "USER-DEFINED".to_owned()
    }
}

/// Sets the columns with which `information_schema` describes a type.
pub(super) fn set_type_columns(catalog: &CatalogSnapshot, used: TypeUse, rows: &mut RowSet) {
    let base = catalog.resolve_domain(used);
    let entry = catalog.describe_type(base.oid);
    let FullName { schema, name } = &entry.key;
    let data_type = name_data_type(catalog, entry);
    set_columns!(rows, { data_type: data_type, udt_schema: schema, udt_name: name });
    // These are the type's arguments, such as 8 and 2 for `numeric(8, 2)`.
    let numbers = entry.decode_modifier(base.modifier);
    let size = numbers.first().copied();
    match name.as_str() {
        _ if schema != PG_CATALOG => {}
        // A character takes up to 4 bytes in UTF-8.
        "text" | "varchar" | "bpchar" => set_columns!(rows, {
            character_maximum_length: size,
            character_octet_length: size.map_or(UNBOUNDED_STRING_BYTES, |it| it.saturating_mul(4)),
        }),
        "bit" => set_columns!(rows, { character_maximum_length: size }),
        "int2" | "int4" | "int8" => set_columns!(rows, {
            numeric_precision: entry.length * 8,
            numeric_precision_radix: 2,
            numeric_scale: 0,
        }),
        "float4" => set_columns!(rows, { numeric_precision: 24, numeric_precision_radix: 2 }),
        "float8" => set_columns!(rows, { numeric_precision: 53, numeric_precision_radix: 2 }),
        "numeric" => set_columns!(rows, {
            numeric_precision: size,
            numeric_precision_radix: 10,
            numeric_scale: numbers.get(1).copied(),
        }),
        "date" => set_columns!(rows, { datetime_precision: 0 }),
        "time" | "timetz" | "timestamp" | "timestamptz" | "interval" => {
            set_columns!(rows, { datetime_precision: size.unwrap_or(6) });
        }
        _ => {}
    }
}
