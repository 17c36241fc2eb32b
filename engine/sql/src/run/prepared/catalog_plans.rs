//! Caches the plans of statements and *programs*, such as function bodies, for one version of a
//! catalog.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use super::cache::StatementCache;
use crate::base::SqlResult;
use crate::catalog::{SearchPath, SqlCatalog};
use crate::plan::{ProgramCache, ProgramUse};
use crate::syntax::program::ProgramSyntax;
use crate::value::SqlType;

/// Identifies the plans of a program by its memory address, the trigger table or collation with
/// which it is used, and the memory address of the search path. The catalog keeps the program and
/// the path alive, so their addresses are not reused.
type ProgramKey = (usize, Option<ProgramUse>, usize);

#[derive(Default)]
pub(super) struct CatalogPlans {
    programs: RwLock<BTreeMap<ProgramKey, Arc<ProgramCache>>>,
    pub(super) statements: StatementCache,
}

impl SqlCatalog {
    pub(super) fn plans(&self) -> &CatalogPlans {
        let plans = self.plan_cache.get_or_init(|| Box::new(CatalogPlans::default()));
        plans.downcast_ref().expect("only this function fills the plan cache")
    }

    /// Returns the plan cache of `program`, and creates it on first use. This catalog must own
    /// `program`, because the cache is keyed by its memory address.
    pub(crate) fn load_program(
        &self,
        program: &ProgramSyntax,
        usage: Option<ProgramUse>,
        parameters: &[SqlType],
        path: SearchPath<'_>,
    ) -> SqlResult<Arc<ProgramCache>> {
        if program.is_transient {
            return Ok(Arc::default());
        }
        let key =
            (std::ptr::from_ref(program).addr(), usage, path.map_or(0, |it| it.as_ptr().addr()));
        if let Some(cache) =
            self.plans().programs.read().unwrap_or_else(PoisonError::into_inner).get(&key)
        {
            return Ok(cache.clone());
        }
        let cache = Arc::new(self.prepare_program(program, parameters, path)?.with_use(usage));
        Ok(self
            .plans()
            .programs
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(key)
            .or_insert(cache)
            .clone())
    }
}
