//! The interface to PostgreSQL's system catalog: `pg_catalog`, `information_schema`, and functions
//! such as `to_regclass`. The interpreter knows none of their content.
//!
//! The [`SystemLibrary`] declares the relations and functions. Like the registry of built-in
//! functions, it is the same for every database. A `SystemCatalog` has the rows for one version
//! of the definitions, and comes from [`crate::CatalogHost::open_system_catalog`].

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use crate::base::SqlResult;
use crate::builtins::system::install_functions;
pub use crate::builtins::system::{PRINT_FUNCTION, SystemFunction};
use crate::catalog::{SearchPath, SqlTable, expand_search_path};
pub use crate::syntax::keywords::IndexOptions;
pub use crate::syntax::keywords::SerialKind;
use crate::syntax::tree::QualifiedName;

/// The schemas of the system relations.
pub const SYSTEM_SCHEMAS: [&str; 2] = ["pg_catalog", "information_schema"];

/// The function that computes `TG_RELID` from the schema and the name of a table.
pub const RELATION_OID_FUNCTION: &str = "pg_catalog.tg_relid";

/// Declares the system relations and functions.
pub trait SystemLibrary: Sync {
    /// The relation with this name. Fails for one that only PostgreSQL has.
    fn find_relation(&self, schema: &str, name: &str) -> SqlResult<Option<&Arc<SqlTable>>>;

    /// All functions.
    fn list_functions(&self) -> Vec<SystemFunction>;

    /// The value of a constant setting, such as `server_version`.
    fn read_setting(&self, name: &str) -> Option<&str>;
}

/// How much of the source text of definitions the running code can read. It can contain secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceAccess {
    /// Nothing.
    Denied,
    /// The text without literals and comments.
    Redacted,
    /// The full text of the objects that the current role owns, and the redacted text of the rest.
    Owned,
    /// Everything.
    Full,
}

/// A row of `pg_settings`.
#[derive(Default)]
pub struct ListedSetting {
    /// The name as PostgreSQL spells it.
    pub name: String,
    /// The current value, as a number of `unit`s if there is a unit.
    pub value: String,
    /// The base unit of a duration or an amount of memory.
    pub unit: Option<&'static str>,
    /// The built-in default, in the form of `value`.
    pub default: String,
    /// `bool`, `enum`, `integer`, `real` or `string`.
    pub type_name: &'static str,
    /// Whether `SET` accepts the parameter.
    pub is_settable: bool,
    /// The least and the greatest value of a number.
    pub bounds: Option<(String, String)>,
    /// The values of an `enum`.
    pub choices: Option<Vec<String>>,
}

/// The name of `pg_temp` in the system catalog. No session sees the tables of another one.
pub const LISTED_TEMPORARY_SCHEMA: &str = "pg_temp_1";

/// A temporary table or view as the system catalog sees it.
pub struct TemporaryRelation {
    /// Its OID, which no permanent relation has.
    pub oid: u32,
    /// Its columns, indexes and checks.
    pub table: Arc<SqlTable>,
    /// The role that has created it.
    pub owner: String,
    /// The columns that a counter fills, by position.
    pub serials: BTreeMap<usize, SerialKind>,
    /// The indexes that belong to no constraint, by name.
    pub standalone_indexes: BTreeMap<String, IndexOptions>,
    /// Set if it is a view.
    pub view: Option<super::temporary_views::TemporaryView>,
}

impl PartialEq for TemporaryRelation {
    fn eq(&self, other: &Self) -> bool {
        self.table.definition == other.table.definition
            && self.owner == other.owner
            && self.serials == other.serials
            && self.standalone_indexes == other.standalone_indexes
            && self.view == other.view
    }
}

/// Identifies one version of the system catalog by the address of its `Arc`. Two values are the
/// same version only if one is a clone of the other.
#[derive(Clone, Default)]
pub struct CatalogVersion(pub(crate) Arc<()>);

static INSTALLED: OnceLock<&'static dyn SystemLibrary> = OnceLock::new();

/// Makes the names of `library` known to all catalogs. Later calls have no effect.
pub fn install_library(library: &'static dyn SystemLibrary) {
    INSTALLED.get_or_init(|| {
        install_functions(library.list_functions());
        library
    });
}

/// The value of a constant setting in the installed library, if there is one.
pub(crate) fn read_setting(name: &str) -> Option<String> {
    INSTALLED.get()?.read_setting(name).map(str::to_owned)
}

/// The system relation `name`. Every search path includes `pg_catalog`.
pub(crate) fn find_relation(
    name: &QualifiedName,
    path: SearchPath<'_>,
) -> SqlResult<Option<&'static Arc<SqlTable>>> {
    let Some(installed) = INSTALLED.get() else { return Ok(None) };
    let implied = name.schema.is_none().then(|| "pg_catalog".to_owned());
    for schema in implied.into_iter().chain(expand_search_path(name, path).map(|key| key.schema)) {
        if SYSTEM_SCHEMAS.contains(&schema.as_str())
            && let Some(table) = installed.find_relation(&schema, &name.name)?
        {
            return Ok(Some(table));
        }
    }
    Ok(None)
}
