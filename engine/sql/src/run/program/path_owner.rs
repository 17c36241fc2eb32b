//! The search path that a function inherits, and the function's plans for that path.
//!
//! A function without `SET search_path` resolves names by the path of its caller, so it needs
//! separate plans for each path. Connections can choose any number of paths, so a catalog interns a
//! limited number of them, and caches plans only for those.

use std::sync::{Arc, PoisonError};

use crate::base::SqlResult;
use crate::catalog::SqlCatalog;
use crate::plan::{ProgramCache, ProgramUse};
use crate::syntax::commands::definitions::FunctionSyntax;
use crate::syntax::program::ProgramSyntax;
use crate::value::SqlType;

/// The maximum number of search paths of connections for which a catalog caches plans.
const CACHED_PATHS_MAX: usize = 64;

/// What has set the search path.
#[derive(Clone)]
pub(crate) enum PathOwner {
    /// A running function with `SET search_path`.
    Function(Arc<FunctionSyntax>),
    /// A connection, whose path lives as long as the catalog.
    Connection(Arc<[String]>),
    /// A connection with a path beyond [`CACHED_PATHS_MAX`].
    Uncached(Arc<[String]>),
}

impl PathOwner {
    pub(crate) fn path(&self) -> Option<&[String]> {
        match self {
            Self::Function(function) => function.options.search_path.as_deref(),
            Self::Connection(path) | Self::Uncached(path) => Some(path),
        }
    }
}

impl SqlCatalog {
    /// Returns the catalog's shared copy of a connection's `path`, and adds it if there is space.
    pub(crate) fn intern_path(&self, path: Vec<String>) -> PathOwner {
        let mut known = self.connection_paths.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(shared) = known.get(path.as_slice()) {
            return PathOwner::Connection(shared.clone());
        }
        let path = Arc::<[String]>::from(path);
        if known.len() >= CACHED_PATHS_MAX {
            return PathOwner::Uncached(path);
        }
        known.insert(path.clone());
        PathOwner::Connection(path)
    }

    /// The plan cache of a function body under the path of `owner`.
    pub(in crate::run) fn load_function(
        &self,
        program: &ProgramSyntax,
        usage: Option<ProgramUse>,
        parameters: &[SqlType],
        owner: Option<&PathOwner>,
    ) -> SqlResult<Arc<ProgramCache>> {
        let path = owner.and_then(PathOwner::path);
        if let Some(PathOwner::Uncached(_)) = owner {
            return Ok(Arc::new(self.prepare_program(program, parameters, path)?.with_use(usage)));
        }
        self.load_program(program, usage, parameters, path)
    }
}
