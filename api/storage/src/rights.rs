//! Access to objects and buckets. Objects have the policies of the collection `_objects`; buckets
//! are for operators.

use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::credential::{AccessOperation, Principal};
use aerodb_engine::policy::{DocumentAccess, PolicySide};
use aerodb_engine::view::QueryError;

use super::bucket::Bucket;
use super::error::{StorageFailure, StorageResult};
use super::object::{OBJECTS, StoredObject};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;

/// The caller's rights, evaluated in one view.
pub(super) struct StorageRights {
    who: Principal,
    objects: Arc<ObjectPolicies>,
    /// Runs the predicates of policies. It is absent for trusted access.
    runner: Option<(ApiState, Caller)>,
}

/// The access for one operation. An error in its policies fails only that operation.
type ObjectAccess = Result<DocumentAccess, QueryError>;

/// Access to objects by policies.
struct ObjectPolicies {
    read: ObjectAccess,
    insert: ObjectAccess,
    /// An object as it is before a change.
    change: ObjectAccess,
    /// As it is after it.
    changed: ObjectAccess,
    delete: ObjectAccess,
    /// SQL defines policies, so a write needs all that its statement needs in PostgreSQL.
    is_defined_in_sql: bool,
}

impl ObjectPolicies {
    /// Policies with one access for all operations.
    fn same(access: &DocumentAccess) -> Self {
        let access = || Ok(access.clone());
        Self {
            read: access(),
            insert: access(),
            change: access(),
            changed: access(),
            delete: access(),
            is_defined_in_sql: false,
        }
    }

    fn of(view: &StateView, who: &Principal, now_ms: u64) -> Self {
        let Some(objects) = view.system_collection(OBJECTS.name) else {
            return Self::same(&DocumentAccess::Closed);
        };
        let access = |operation, side| {
            view.check_privilege(OBJECTS.name, who, operation)?;
            view.access(&objects, who, operation, side, now_ms)
        };
        Self {
            read: access(AccessOperation::Select, PolicySide::Before),
            insert: access(AccessOperation::Insert, PolicySide::After),
            change: access(AccessOperation::Update, PolicySide::Before),
            changed: access(AccessOperation::Update, PolicySide::After),
            delete: access(AccessOperation::Delete, PolicySide::Before),
            is_defined_in_sql: view.has_sql_file_policies(),
        }
    }
}

/// Which objects the caller may read. It is for query threads, because it can run SQL.
pub(super) struct ReadableObjects(DocumentAccess);

impl ReadableObjects {
    /// Whether an object is among them, given as it is stored.
    pub(super) fn has(&self, stored: &[u8]) -> Result<bool, QueryError> {
        self.0.admits(stored)
    }
}

impl StorageRights {
    pub(super) async fn of(
        state: &ApiState,
        caller: &Caller,
        view: &Arc<StateView>,
    ) -> StorageResult<Self> {
        let who = caller.who(view)?;
        let objects = if who.is_developer() {
            ObjectPolicies::same(&DocumentAccess::Open)
        } else if !who.is_bound_by_policies() {
            // Scoped keys are for collections of users.
            ObjectPolicies::same(&DocumentAccess::Closed)
        } else {
            let (view, who, now_ms) = (caller.attach_settings(view), who.clone(), state.now_ms());
            let objects = view.system_collection(OBJECTS.name);
            let runs_sql = objects.as_ref().is_some_and(|it| view.policies_run_sql(it, &who));
            if runs_sql || objects.is_some_and(|it| view.policies_have_lookups(&it)) {
                let resolve = move || Ok(ObjectPolicies::of(&view, &who, now_ms));
                state.run_policies(Some(caller), runs_sql, resolve).await?
            } else {
                ObjectPolicies::of(&view, &who, now_ms)
            }
        };
        Ok(Self { who, objects: Arc::new(objects), runner: Some((state.clone(), caller.clone())) })
    }

    /// Everything.
    pub(super) fn all() -> Self {
        Self {
            who: Principal::Service,
            objects: Arc::new(ObjectPolicies::same(&DocumentAccess::Open)),
            runner: None,
        }
    }

    /// The service key, or an admin who may work with files: nothing is closed to them.
    pub(super) fn is_operator(&self) -> bool {
        self.who.is_developer()
    }

    /// Id of the calling user.
    pub(super) fn user(&self) -> Option<&str> {
        match &self.who {
            Principal::User(user) => Some(&user.id),
            _ => None,
        }
    }

    /// Refuses callers that may not change buckets.
    pub(super) fn check_operator(&self) -> StorageResult<()> {
        allowed(self.is_operator())
    }

    /// Which objects the caller may read.
    pub(super) fn readable(&self) -> StorageResult<ReadableObjects> {
        Ok(ReadableObjects(self.objects.read.clone()?))
    }

    /// Whether the caller may read an object of `bucket`.
    pub(super) async fn reads(
        &self,
        bucket: &Bucket,
        object: &StoredObject,
    ) -> StorageResult<bool> {
        Ok(bucket.public || self.admits(&self.objects.read, object).await?)
    }

    /// Refuses a new object that the caller may not write.
    pub(super) async fn check_insert(&self, new: &StoredObject) -> StorageResult<()> {
        allowed(self.admits(&self.objects.insert, new).await?)
    }

    /// Refuses a change from `old` to `new` that the caller may not make.
    pub(super) async fn check_update(
        &self,
        old: &StoredObject,
        new: &StoredObject,
    ) -> StorageResult<()> {
        self.check_sql_select(old).await?;
        self.check_sql_select(new).await?;
        allowed(self.admits(&self.objects.change, old).await?)?;
        allowed(self.admits(&self.objects.changed, new).await?)
    }

    /// Refuses a write of `new` that replaces `old` if that exists. Under SQL policies, this is
    /// `INSERT ... ON CONFLICT DO UPDATE`, which always checks the insert and select policies.
    pub(super) async fn check_upsert(
        &self,
        old: Option<&StoredObject>,
        new: &StoredObject,
    ) -> StorageResult<()> {
        if old.is_none() || self.is_bound_by_sql() {
            self.check_insert(new).await?;
        }
        match old {
            Some(old) => self.check_update(old, new).await,
            None => self.check_sql_select(new).await,
        }
    }

    /// Whether policies apply to the caller, and SQL defines any of them.
    pub(super) fn is_bound_by_sql(&self) -> bool {
        self.objects.is_defined_in_sql
    }

    /// Under SQL policies, refuses a write that involves a row which the caller cannot select. A
    /// public bucket opens only downloads.
    pub(super) async fn check_sql_select(&self, object: &StoredObject) -> StorageResult<()> {
        allowed(!self.is_bound_by_sql() || self.admits(&self.objects.read, object).await?)
    }

    /// Whether the caller may delete an object.
    pub(super) async fn deletes(&self, old: &StoredObject) -> StorageResult<bool> {
        let is_deletable = self.admits(&self.objects.delete, old).await?;
        if !self.objects.is_defined_in_sql {
            return Ok(is_deletable);
        }
        Ok(self.admits(&self.objects.read, old).await? && is_deletable)
    }

    async fn admits(&self, access: &ObjectAccess, object: &StoredObject) -> StorageResult<bool> {
        let access = access.as_ref().map_err(QueryError::clone)?;
        let body = object.body()?;
        Ok(match &self.runner {
            Some((state, caller)) => state.test_access(Some(caller), access, &body).await?,
            None => access.admits(&body)?,
        })
    }
}

fn allowed(allowed: bool) -> StorageResult<()> {
    if allowed { Ok(()) } else { Err(StorageFailure::denied()) }
}
