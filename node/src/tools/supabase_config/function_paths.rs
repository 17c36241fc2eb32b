//! The keys of `config.toml` that say which files a function is built from.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::values::ConfigValues;
use crate::shared::dev_project::find_config_file;
use crate::tools::commands::sql::read_text_file;

#[derive(Default)]
pub(crate) struct FunctionPaths {
    pub(crate) entrypoint: Option<PathBuf>,
    pub(crate) import_map: Option<PathBuf>,
}

/// The paths for the functions in `directory`, by lowercase name. A missing or invalid
/// `config.toml` has none; [`super::SupabaseConfig::read`] reports it.
pub(crate) fn read_function_paths(directory: &Path) -> BTreeMap<String, FunctionPaths> {
    let root = directory.parent().filter(|_| directory.ends_with("functions"));
    let read = |root: &Path| {
        let file_name = find_config_file(root)?;
        let text = read_text_file(&root.join(file_name)).ok()?;
        let values = ConfigValues::parse(file_name, &text, BTreeMap::new()).ok()?;
        let functions = values.list_tables("functions").into_iter().map(|name| {
            let get = |key: &str| {
                let path = values.get(&format!("functions.{name}.{key}"));
                path.filter(|it| !it.is_empty()).map(|it| root.join(it.trim_start_matches("./")))
            };
            let (entrypoint, import_map) = (get("entrypoint"), get("import_map"));
            (name.to_owned(), FunctionPaths { entrypoint, import_map })
        });
        Some(functions.collect())
    };
    root.and_then(read).unwrap_or_default()
}
