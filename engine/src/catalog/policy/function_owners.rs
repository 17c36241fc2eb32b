//! The rights of `SECURITY DEFINER` functions that a custom role owns.
//!
//! Such a function has the role's privileges and row-level security policies, but the caller's JWT
//! claims. A collection's stored policies do not fit this case: they were translated from SQL to
//! document filters, on the assumption that the claims match the role. This module therefore builds
//! separate policies for the role, which evaluate SQL predicates.
//!
//! `SET ROLE` uses them too if no client can have the role, because such a role has no filters.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::{Collection, Policy, PolicyOperation, SqlOwnerGrant, SqlOwnerRole};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlCaller, SqlError, SqlResult, SqlTable};
use bytes::Bytes;
use parking_lot::Mutex;

use super::irregular_claims::ClaimReads;
use super::{CollectionPolicies, ParsedPolicy};
use crate::catalog::Catalog;
use crate::catalog::credential::{AccessOperation, Principal, SecondFactor, SessionUser};
use crate::document::date_time::InCollection;
use crate::document::json::Value;

pub(super) const OPERATIONS: [(AccessOperation, PolicyOperation); 4] = [
    (AccessOperation::Select, PolicyOperation::Select),
    (AccessOperation::Insert, PolicyOperation::Insert),
    (AccessOperation::Update, PolicyOperation::Update),
    (AccessOperation::Delete, PolicyOperation::Delete),
];

/// A role with its policies as SQL conditions, such as a custom role that owns functions.
#[derive(Debug)]
pub(crate) struct OwnerRole {
    pub(crate) stored: SqlOwnerRole,
    /// Its policies by collection ID, built on first use.
    policies: Mutex<BTreeMap<u32, Arc<CollectionPolicies>>>,
    /// How those policies read the claims, also by collection ID.
    pub(super) claim_reads: Mutex<BTreeMap<u32, Arc<ClaimReads>>>,
}

/// The identity of a running function that a custom role owns.
#[derive(Debug, PartialEq)]
pub struct FunctionOwner {
    pub(crate) role: Arc<OwnerRole>,
    /// The request's caller, whose claims the function and the role's policies see.
    pub(crate) caller: SqlCaller,
}

impl PartialEq for OwnerRole {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other) || self.stored == other.stored
    }
}

/// The policy filter for a stored condition.
/// An empty condition gives `{}`, which allows every row.
fn build_template(condition: &str) -> Value {
    if condition.is_empty() {
        return Value::Object(Vec::new());
    }
    Value::Object(vec![("$sql".to_owned(), Value::from(condition))])
}

impl OwnerRole {
    pub(crate) fn new(stored: SqlOwnerRole) -> Self {
        Self { stored, policies: Mutex::default(), claim_reads: Mutex::default() }
    }

    /// The same role with full access to the tables that it owns, and none to any other.
    pub(crate) fn restrict_to_owned(&self) -> Self {
        let mut grants = Vec::new();
        for collection in &self.stored.owned_collections {
            grants.extend(AccessOperation::ALL.map(|operation| SqlOwnerGrant {
                collection: collection.clone(),
                operation: operation.name().to_owned(),
                ..SqlOwnerGrant::default()
            }));
        }
        Self::new(SqlOwnerRole { grants, ..self.stored.clone() })
    }

    /// Its privilege for `operation` on `collection`, if it has one.
    pub(crate) fn find_grant(
        &self,
        collection: &str,
        operation: AccessOperation,
    ) -> Option<&SqlOwnerGrant> {
        let mut grants = self.stored.grants.iter();
        grants.find(|grant| grant.collection == collection && grant.operation == operation.name())
    }

    /// A permissive policy for this role with two SQL conditions.
    pub(super) fn build_policy(
        &self,
        operation: PolicyOperation,
        using: &str,
        check: &str,
    ) -> ParsedPolicy {
        ParsedPolicy {
            definition: Policy {
                name: format!("SQL policies for {}", self.stored.name),
                operation: operation.into(),
                roles: vec![self.stored.name.clone()],
                ..Policy::default()
            },
            using: build_template(using),
            check: Some(build_template(check)),
            rejected_arrays: Vec::new(),
            lookup_collections: Vec::new(),
            reads_tables: Default::default(),
            has_predicates: !using.is_empty() || !check.is_empty(),
        }
    }

    pub(super) fn load_policies(&self, collection: &Collection) -> Arc<CollectionPolicies> {
        let build = || Arc::new(self.build_policies(collection));
        self.policies.lock().entry(collection.id).or_insert_with(build).clone()
    }

    fn build_policies(&self, collection: &Collection) -> CollectionPolicies {
        let mut all = Vec::new();
        for (operation, stored_operation) in OPERATIONS {
            let Some(grant) = self.find_grant(&collection.name, operation) else { continue };
            all.push(Arc::new(self.build_policy(stored_operation, &grant.using, &grant.check)));
        }
        CollectionPolicies { all, ..CollectionPolicies::default() }.in_collection(collection)
    }
}

impl Principal {
    /// The principal of a function that `role` owns and `caller` calls.
    pub(crate) fn of_function_owner(
        catalog: &Catalog,
        role: &str,
        caller: &SqlCaller,
    ) -> SqlResult<Self> {
        let compiled = catalog.compile_sql();
        if compiled.schema.catalog().logins.roles.contains_key(role) {
            return Ok(Self::of_custom_role(compiled.load_role(role)?, caller.clone()));
        }
        let Some(known) = compiled.schema.find_owner_role(role) else {
            let message = format!("role \"{role}\" does not exist");
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        };
        Ok(Self::of_custom_role(known.clone(), caller.clone()))
    }

    /// The principal that has the rights of `role`, and the claims of `caller`.
    pub(crate) fn of_custom_role(role: Arc<OwnerRole>, caller: SqlCaller) -> Self {
        let owner = FunctionOwner { role, caller };
        // The role has no account or session, so those fields are empty. Claims come from `owner`.
        Self::User(SessionUser {
            id: String::new(),
            session_id: String::new(),
            role: owner.role.stored.name.clone(),
            operator: None,
            factor: SecondFactor::Absent,
            user: Bytes::new(),
            session: Bytes::new(),
            function_owner: Some(Arc::new(owner)),
            assumed: None,
        })
    }

    /// Set if this is the principal of a function that a custom role owns.
    pub(crate) fn function_owner(&self) -> Option<&FunctionOwner> {
        let Self::User(user) = self else { return None };
        user.function_owner.as_deref()
    }

    /// The grantees whose privileges the role of [`Self::function_owner`] has.
    pub(crate) fn list_role_grantees(&self) -> Option<&[String]> {
        self.function_owner().map(|owner| owner.role.stored.grantees.as_slice())
    }

    /// Whether row-level security limits the role of [`Self::function_owner`] on `table`.
    pub(crate) fn has_role_policies(&self, catalog: &Catalog, table: &SqlTable) -> bool {
        let Some((owner, collection)) =
            self.function_owner().zip(catalog.by_id(table.definition.id))
        else {
            return false;
        };
        let mut grants = owner.role.stored.grants.iter();
        grants.any(|grant| grant.collection == collection.name && !grant.using.is_empty())
    }

    /// The name of the role of [`Self::function_owner`].
    pub(crate) fn function_owner_name(&self) -> Option<&str> {
        self.function_owner().map(|owner| owner.role.stored.name.as_str())
    }
}

impl Catalog {
    /// The policies that decide the access of `who` to a collection.
    pub(crate) fn find_policies(
        &self,
        collection: u32,
        who: &Principal,
    ) -> Option<Arc<CollectionPolicies>> {
        match who.function_owner() {
            Some(owner) => Some(owner.role.load_policies(self.by_id(collection)?)),
            None => self.find_client_policies(collection, who),
        }
    }
}
