//! Builds the entries of `pg_type`: built-in and extension types, the app's enums and domains, the
//! row types of relations, and the array types of all these.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use aerodb_sql::{FullName, QualifiedName, SqlType};

use super::{ObjectDirectory, SearchPath, derive_oid, list_search_schemas};
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::model::{ElementType, ObjectName};
use crate::rendering::render_type;
use crate::syntax::names::truncate_name;
use crate::system_catalog::declarations::{Oid, PG_CATALOG};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The types of extensions, which SQL can name in any schema. Each has the name of its extension,
/// except that `lquery` belongs to `ltree`.
pub(super) const EXTENSION_TYPES: [&str; 5] = ["citext", "hstore", "lquery", "ltree", "vector"];
pub(super) const DEFAULT_COLLATION_OID: Oid = 100;
pub(super) const C_COLLATION_OID: Oid = 950;

/// A type with its length or precision.
#[derive(Clone, Copy)]
pub(crate) struct TypeUse {
    pub(crate) oid: Oid,
    /// The value of `atttypmod`, which is -1 if there is none.
    pub(crate) modifier: i32,
}

/// The fields are the columns of `pg_type`. An OID is 0 where there is no such object.
#[derive(Clone)]
pub(crate) struct TypeEntry {
    pub(crate) oid: Oid,
    pub(crate) key: FullName,
    /// `typarray`: the type of arrays of this type.
    pub(crate) array: Oid,
    /// `typelem`: the element type, if this is an array type.
    pub(crate) element: Oid,
    /// `typrelid`: the relation that has the fields of a composite type.
    pub(crate) relation: Oid,
    /// `typlen`: the size in bytes, or -1 if it varies.
    pub(crate) length: i32,
    /// `typtype`, such as `b` (base), `c` (composite), `d` (domain), `e` (enum) or `r` (range).
    pub(crate) kind: &'static str,
    /// `typcategory`, such as `A` (array), `C` (composite), `E` (enum), `S` (string) or `U` (user).
    pub(crate) category: &'static str,
    /// `typstorage`, such as `p` (plain) or `x` (extended).
    pub(crate) storage: &'static str,
    pub(crate) collation: Oid,
    /// `typinput`: the name of PostgreSQL's input function.
    pub(crate) input: &'static str,
    /// `typalign`: `c`, `s`, `i` or `d` for 1, 2, 4 or 8 bytes.
    pub(crate) alignment: &'static str,
}

impl TypeEntry {
    /// A base type of variable length.
    fn new(oid: Oid, key: FullName, input: &'static str) -> Self {
        Self {
            oid,
            key,
            array: oid + 1,
            element: 0,
            relation: 0,
            length: -1,
            kind: "b",
            category: "U",
            storage: "x",
            collation: 0,
            input,
            alignment: "i",
        }
    }

    /// `typbyval`: whether a value is one aligned machine word.
    pub(crate) fn is_by_value(&self) -> bool {
        matches!((self.length, self.alignment), (1 | 2 | 4, _) | (8, "d"))
    }

    /// Parses a line of `built_in_types.txt`. Returns `None` for a comment.
    fn parse(line: &'static str) -> Option<Self> {
        let mut words = line.split(' ');
        Some(Self {
            oid: words.next()?.parse().ok()?,
            key: FullName::new(PG_CATALOG, words.next()?),
            array: words.next()?.parse().ok()?,
            element: 0,
            relation: 0,
            length: words.next()?.parse().ok()?,
            kind: words.next()?,
            category: words.next()?,
            storage: words.next()?,
            collation: words.next()?.parse().ok()?,
            input: words.next()?,
            alignment: words.next()?,
        })
    }

    /// Returns the array type of this type, and adds its name to `taken`. The array of `mood` is
    /// `_mood`, or `_mood_1` and so on if that name is taken.
    fn describe_array(&self, taken: &mut BTreeSet<FullName>) -> Self {
        let FullName { schema, name } = &self.key;
        let mut key = FullName::new(schema.clone(), format!("_{}", truncate_name(name, 1)));
        let mut number = 0_u32;
        while !taken.insert(key.clone()) {
            number += 1;
            let suffix = format!("_{number}");
            key.name = format!("_{}{suffix}", truncate_name(name, 1 + suffix.len()));
        }
        Self {
            array: 0,
            element: self.oid,
            category: "A",
            collation: self.collation,
            alignment: if self.alignment == "d" { "d" } else { "i" },
            ..Self::new(self.array, key, "array_in")
        }
    }
}

static BUILT_IN_TYPES: LazyLock<Vec<TypeEntry>> = LazyLock::new(|| {
    include_str!("built_in_types.txt").lines().filter_map(TypeEntry::parse).collect()
});

/// Lists `entries`, followed by their array types.
fn list_with_arrays(mut entries: Vec<TypeEntry>) -> ObjectDirectory<TypeEntry> {
    let elements = entries.iter().filter(|entry| entry.array != 0);
    let mut taken: BTreeSet<_> = entries.iter().map(|entry| entry.key.clone()).collect();
    let mut arrays: Vec<_> = elements.map(|entry| entry.describe_array(&mut taken)).collect();
    entries.append(&mut arrays);
    ObjectDirectory::new(entries, |entry| (entry.oid, &entry.key))
}

/// The types of `pg_catalog`.
static BUILT_IN_DIRECTORY: LazyLock<ObjectDirectory<TypeEntry>> =
    LazyLock::new(|| list_with_arrays(BUILT_IN_TYPES.to_vec()));

/// The types of a snapshot. Every result set needs built-in ones, so finding those does not list
/// the row types of all tables.
#[derive(Clone, Copy)]
pub(crate) struct TypeDirectory<'s>(&'s CatalogSnapshot);

impl<'s> TypeDirectory<'s> {
    pub(crate) fn iter(self) -> std::slice::Iter<'s, TypeEntry> {
        self.0.list_all_types().iter()
    }

    pub(crate) fn get(self, oid: Oid) -> Option<&'s TypeEntry> {
        BUILT_IN_DIRECTORY.get(oid).or_else(|| self.0.list_all_types().get(oid))
    }

    pub(crate) fn find(self, schema: &str, name: &str) -> Option<&'s TypeEntry> {
        let types =
            if schema == PG_CATALOG { &BUILT_IN_DIRECTORY } else { self.0.list_all_types() };
        types.find(schema, name)
    }

    /// The first type with this name on the search path.
    pub(crate) fn search(self, name: &str, path: SearchPath<'_>) -> Option<&'s TypeEntry> {
        list_search_schemas(path).into_iter().find_map(|schema| self.find(schema, name))
    }

    /// The type that a name in a definition refers to.
    pub(crate) fn resolve(self, name: &QualifiedName) -> Option<&'s TypeEntry> {
        self.0.list_all_types().resolve(name)
    }
}

fn contains_type(used: &SqlType, name: &str) -> bool {
    match used {
        SqlType::Array(element) => contains_type(element, name),
        SqlType::Row(row) => row.fields().iter().any(|(_, field)| contains_type(field, name)),
        SqlType::Citext | SqlType::Structured(_) | SqlType::Vector(_) => used.to_string() == name,
        _ => false,
    }
}

impl CatalogSnapshot {
    pub(crate) fn types(&self) -> TypeDirectory<'_> {
        TypeDirectory(self)
    }

    fn list_all_types(&self) -> &ObjectDirectory<TypeEntry> {
        self.types.get_or_init(|| {
            let mut entries = BUILT_IN_TYPES.to_vec();
            for name in EXTENSION_TYPES.into_iter().filter(|name| self.has_extension_type(name)) {
                let key = FullName::new(EXTENSIONS_SCHEMA, name);
                let oid = derive_oid(&["type", name]);
                entries.push(if name == "citext" {
                    TypeEntry {
                        category: "S",
                        collation: DEFAULT_COLLATION_OID,
                        ..TypeEntry::new(oid, key, "citextin")
                    }
                } else if name == "hstore" {
                    TypeEntry::new(oid, key, "hstore_in")
                } else if name == "lquery" {
                    TypeEntry::new(oid, key, "lquery_in")
                } else if name == "ltree" {
                    TypeEntry::new(oid, key, "ltree_in")
                } else {
                    TypeEntry::new(oid, key, "vector_in")
                });
            }

            let describe = |key: &FullName, input| {
                TypeEntry::new(
                    self.find_stored_oid(&ObjectName::Type(key.clone())),
                    key.clone(),
                    input,
                )
            };
            for key in self.model.enums().keys() {
                entries.push(TypeEntry {
                    length: 4,
                    kind: "e",
                    category: "E",
                    storage: "p",
                    ..describe(key, "enum_in")
                });
            }
            for key in self.model.domains().keys() {
                entries.push(TypeEntry { kind: "d", ..describe(key, "domain_in") });
            }
            for relation in self.relations().iter().filter(|relation| relation.row_type != 0) {
                let entry = TypeEntry::new(relation.row_type, relation.key.clone(), "record_in");
                entries.push(TypeEntry {
                    relation: relation.oid,
                    kind: "c",
                    category: "C",
                    alignment: "d",
                    ..entry
                });
            }
            list_with_arrays(entries)
        })
    }

    /// Whether to list the extension type `name`: either its extension was created, or a column or
    /// function signature uses the type, which AeroDB allows without `CREATE EXTENSION`.
    pub(super) fn has_extension_type(&self, name: &str) -> bool {
        let mut columns = self.model.tables().values().flat_map(|table| &table.columns);
        let mut inputs = self.compiled.functions().flat_map(|function| function.inputs());
        self.model.extensions.contains(name)
            || (name == "lquery" && self.has_extension_type("ltree"))
            || columns.any(|column| {
                let element = &self.model.resolve_type(&column.column_type).element;
                matches!(element, ElementType::BuiltIn(used) if used.starts_with(name))
            })
            || inputs.any(|(_, input, _)| contains_type(input, name))
            || self.compiled.functions().any(|function| contains_type(function.result_type(), name))
    }

    /// The base type of a domain, or any other type itself.
    pub(crate) fn resolve_domain(&self, used: TypeUse) -> TypeUse {
        let domain = self.model.domains().get(&self.describe_type(used.oid).key);
        domain.map_or(used, |domain| self.resolve_type(&render_type(&domain.base)))
    }

    /// Returns the type with this OID. Panics unless the OID comes from this snapshot.
    pub(crate) fn describe_type(&self, oid: Oid) -> &TypeEntry {
        self.types().get(oid).expect("a resolved type")
    }

    /// The type that determines how values are stored and collated.
    pub(crate) fn describe_base_type(&self, used: TypeUse) -> &TypeEntry {
        self.describe_type(self.resolve_domain(used).oid)
    }
}
