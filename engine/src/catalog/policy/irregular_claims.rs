//! The policies of callers whose claims differ from those of an AeroDB access token.
//!
//! The filters that SQL policies are translated into rely on three facts: a user's `sub` is a
//! canonical UUID, the `role` claim is the caller's role, and `anon` has no other claims. Neither
//! `SET ROLE` nor a third-party issuer guarantees them. If a table's policies read a claim for
//! which they do not hold, the original SQL conditions replace the filters.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::{Collection, Policy, PolicyOperation};
use aerodb_sql::{CodeFacts, JsonValue, SqlType, SqlValue};

use super::function_owners::{OPERATIONS, OwnerRole};
use super::{CollectionPolicies, NO_DOCUMENTS, ParsedPolicy, READABLE_POLICY};
use crate::catalog::Catalog;
use crate::catalog::credential::{AccessOperation, Principal, SessionUser};
use crate::catalog::sql::{OBJECTS_COLLECTION, SqlSchema};

/// A set of ways in which SQL can read the claims.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ClaimReads {
    /// `sub` as a UUID, as in `auth.uid()`.
    user_id: bool,
    /// Any claim as it was sent, as in `auth.role()` or `auth.jwt()`.
    token: bool,
}

impl ClaimReads {
    /// The reads that filters can get wrong for `user`.
    fn find_irregular(user: &SessionUser, has_postgres_rules: bool) -> Self {
        if !user.session_id.is_empty() {
            return Self::default();
        }
        let claims = user.assumed.as_ref().and_then(|caller| caller.claims.as_ref());
        let role = claims.and_then(|claims| claims.get("role"));
        let has_own_role = user.assumed.is_none()
            || matches!(role, Some(JsonValue::String(role)) if **role == *user.role);
        if user.is_assumed_anon() {
            let has_others = matches!(claims, Some(JsonValue::Object(all)) if all.len() > 1);
            let has_subject = claims.is_some_and(|claims| claims.get("sub").is_some());
            return Self { user_id: has_subject, token: has_others || !has_own_role };
        }
        let canonical = SqlValue::parse(&user.id, &SqlType::Uuid).map(|id| id.to_string());
        match canonical {
            Ok(id) if id == user.id => Self { user_id: false, token: !has_own_role },
            // Without `postgres_rules`, filters compare a third party's other IDs as strings.
            Err(_) if !user.id.is_empty() => {
                Self { user_id: has_postgres_rules || user.assumed.is_some(), token: !has_own_role }
            }
            _ => Self { user_id: true, token: true },
        }
    }

    /// The reads of the policies of `role` on `collection`, and on the tables that they query.
    fn trace(schema: &SqlSchema, role: &OwnerRole, collection: &str) -> Self {
        let grants = role.stored.grants.iter().filter(|grant| grant.collection == collection);
        let mut pending: Vec<&String> = grants.flat_map(|it| [&it.using, &it.check]).collect();
        let mut seen = BTreeSet::new();
        let mut reads = Self::default();
        while let Some(source) = pending.pop() {
            if source.is_empty() || !seen.insert(source) {
                continue;
            }
            let mut facts = CodeFacts::of_expression(source);
            schema.catalog().add_reachable_code(&mut facts);
            let calls = |name: &str| facts.calls.iter().any(|call| call.name == name);
            let reads_token =
                calls("jwt") || calls("role") || calls("email") || !facts.read_settings.is_empty();
            reads.token |= reads_token;
            reads.user_id |= calls("uid");
            for id in schema.catalog().find_condition_inputs(source).tables {
                let Some(table) = schema.table(id) else { continue };
                let grant = role.find_grant(&table.collection, AccessOperation::Select);
                pending.extend(grant.map(|grant| &grant.using));
            }
        }
        reads
    }

    fn overlaps(self, other: Self) -> bool {
        (self.user_id && other.user_id) || (self.token && other.token)
    }
}

impl Catalog {
    /// The stored policies of a collection, or their SQL form if the claims of `who` require it.
    /// `None` denies all access.
    pub(super) fn find_client_policies(
        &self,
        id: u32,
        who: &Principal,
    ) -> Option<Arc<CollectionPolicies>> {
        let stored = self.policies(id)?;
        let Principal::User(user) = who else { return Some(stored.clone()) };
        let irregular = ClaimReads::find_irregular(user, self.has_postgres_rules());
        if irregular == ClaimReads::default() {
            return Some(stored.clone());
        }
        let collection = self.by_id(id)?;
        let Some(translated) = self.list_translated_policies(collection, user) else {
            return Some(stored.clone());
        };
        let role = self.compile_sql().load_role(&user.role).ok()?;
        let trace = || ClaimReads::trace(self.sql(), &role, &collection.name);
        let reads = *role.claim_reads.lock().entry(id).or_insert_with(trace);
        if !reads.overlaps(irregular) {
            return Some(stored.clone());
        }
        Some(Arc::new(stored.replace_translated(translated, &role, collection, who)))
    }

    fn list_translated_policies<'c>(
        &'c self,
        collection: &'c Collection,
        user: &SessionUser,
    ) -> Option<&'c [Policy]> {
        // A role has SQL conditions only for reading files, which is all that SQL can do.
        let translation = if collection.name == OBJECTS_COLLECTION && user.assumed.is_some() {
            self.sql_definitions()?.file_translation.as_deref()?
        } else {
            collection.sql_table.as_ref()?.translation.as_deref()?
        };
        Some(translation.table.as_ref()?.policies.as_slice())
    }
}

impl CollectionPolicies {
    /// Replaces the `translated` policies with the SQL conditions of `role`. Native policies stay.
    fn replace_translated(
        &self,
        translated: &[Policy],
        role: &OwnerRole,
        collection: &Collection,
        who: &Principal,
    ) -> Self {
        let is_translated =
            |policy: &ParsedPolicy| translated.iter().any(|it| it.name == policy.definition.name);
        let has_native_grant =
            self.all.iter().any(|it| !it.definition.restrictive && !is_translated(it));
        let mut all = self.all.clone();
        // A restrictive filter stays if it must limit a native policy, or if it closes the table.
        all.retain(|it| {
            let is_needed = has_native_grant || it.definition.using[..] == *NO_DOCUMENTS;
            !is_translated(it) || (it.definition.restrictive && is_needed)
        });
        let conditions = role.load_policies(collection);
        for (operation, _) in OPERATIONS {
            // The translation can deny an operation for reasons that the conditions do not show.
            let is_open = self.all.iter().any(|it| {
                !it.definition.restrictive && it.applies_to(operation, who) && is_translated(it)
            });
            if is_open {
                let own = conditions.all.iter().filter(|it| it.applies_to(operation, who));
                all.extend(own.cloned());
            }
        }
        if !has_native_grant
            && let Some(read) = role.find_grant(&collection.name, AccessOperation::Select)
        {
            let mut readable = role.build_policy(PolicyOperation::Update, "", &read.using);
            READABLE_POLICY.clone_into(&mut readable.definition.name);
            readable.definition.restrictive = true;
            all.push(Arc::new(readable));
        }
        Self { all, ..Self::clone(&conditions) }
    }
}
