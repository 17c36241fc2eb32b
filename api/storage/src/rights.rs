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
}

/// Access to objects by policies.
struct ObjectPolicies {
    read: DocumentAccess,
    insert: DocumentAccess,
    /// An object as it is before a change.
    change: DocumentAccess,
    /// As it is after it.
    changed: DocumentAccess,
    delete: DocumentAccess,
}

impl ObjectPolicies {
    /// Policies with one access for all operations.
    fn same(access: &DocumentAccess) -> Self {
        let access = || access.clone();
        Self {
            read: access(),
            insert: access(),
            change: access(),
            changed: access(),
            delete: access(),
        }
    }

    fn of(view: &StateView, who: &Principal, now_ms: u64) -> StorageResult<Self, QueryError> {
        let Some(objects) = view.system_collection(OBJECTS.name) else {
            return Ok(Self::same(&DocumentAccess::Closed));
        };
        let access = |operation, side| view.access(&objects, who, operation, side, now_ms);
        Ok(Self {
            read: access(AccessOperation::Select, PolicySide::Before)?,
            insert: access(AccessOperation::Insert, PolicySide::After)?,
            change: access(AccessOperation::Update, PolicySide::Before)?,
            changed: access(AccessOperation::Update, PolicySide::After)?,
            delete: access(AccessOperation::Delete, PolicySide::Before)?,
        })
    }
}

/// Which objects the caller may read.
pub(super) struct ReadableObjects(Arc<ObjectPolicies>);

impl ReadableObjects {
    /// Whether an object is among them, given as it is stored.
    pub(super) fn has(&self, stored: &[u8]) -> StorageResult<bool> {
        Ok(self.0.read.admits(stored)?)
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
            let (view, who, now_ms) = (view.clone(), who.clone(), state.now_ms());
            match view
                .system_collection(OBJECTS.name)
                .is_some_and(|objects| view.policies_look_elsewhere(&objects))
            {
                true => state.fetching(move || ObjectPolicies::of(&view, &who, now_ms)).await?,
                false => ObjectPolicies::of(&view, &who, now_ms)?,
            }
        };
        Ok(Self { who, objects: Arc::new(objects) })
    }

    /// Everything.
    pub(super) fn all() -> Self {
        Self {
            who: Principal::Service,
            objects: Arc::new(ObjectPolicies::same(&DocumentAccess::Open)),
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
    pub(super) fn readable(&self) -> ReadableObjects {
        ReadableObjects(self.objects.clone())
    }

    /// Whether the caller may read an object of `bucket`.
    pub(super) fn reads(&self, bucket: &Bucket, object: &StoredObject) -> StorageResult<bool> {
        Ok(bucket.public || admits(&self.objects.read, object)?)
    }

    /// Refuses a new object that the caller may not write.
    pub(super) fn check_insert(&self, new: &StoredObject) -> StorageResult<()> {
        allowed(admits(&self.objects.insert, new)?)
    }

    /// Refuses a change from `old` to `new` that the caller may not make.
    pub(super) fn check_update(&self, old: &StoredObject, new: &StoredObject) -> StorageResult<()> {
        allowed(admits(&self.objects.change, old)? && admits(&self.objects.changed, new)?)
    }

    /// Whether the caller may delete an object.
    pub(super) fn deletes(&self, old: &StoredObject) -> StorageResult<bool> {
        admits(&self.objects.delete, old)
    }
}

fn admits(access: &DocumentAccess, object: &StoredObject) -> StorageResult<bool> {
    Ok(access.admits(&object.body()?)?)
}

fn allowed(allowed: bool) -> StorageResult<()> {
    if allowed { Ok(()) } else { Err(StorageFailure::denied()) }
}
