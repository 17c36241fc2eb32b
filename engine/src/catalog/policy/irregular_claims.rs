//! Chooses the policies for a caller with *irregular* JWT claims: claims that differ from those of
//! an AeroDB access token.
//!
//! SQL policies are normally translated into document filters. The translation assumes that a
//! user's `sub` is a canonical UUID, the `role` claim is the caller's role, the other standard
//! claims have their usual types, and `anon` has no claim but `role`. Neither `SET ROLE` nor a
//! third-party issuer guarantees that. If a table's policies read a claim that breaks an
//! assumption, the original SQL conditions are evaluated instead of the filters.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::{Collection, Policy, PolicyOperation};
use aerodb_sql::{JsonValue, RowCondition, SqlType, SqlValue};

use super::function_owners::{OPERATIONS, OwnerRole};
use super::reachable_code::ReachableCode;
use super::variables::PolicyVariables;
use super::{CollectionPolicies, NO_DOCUMENTS, ParsedPolicy, READABLE_POLICY};
use crate::catalog::Catalog;
use crate::catalog::credential::{AccessOperation, Principal, SessionUser};
use crate::catalog::sql::{OBJECTS_COLLECTION, SqlSchema};
use crate::document::json::Value;
use crate::document::sql_values::to_sql_json;

/// The claims besides `sub` and `role` that filters read.
const TYPED_CLAIMS: [&str; 4] = ["email", "phone", "aal", "is_anonymous"];

/// A way in which SQL can read the claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ClaimRead {
    /// `sub` as a UUID, as in `auth.uid()`.
    UserId,
    /// One claim as it was sent.
    Named(&'static str),
    /// Any claim as it was sent.
    Token,
}

/// How the policies of one role on one collection read the claims.
#[derive(Debug)]
pub(super) struct ClaimReads {
    all: BTreeSet<ClaimRead>,
    /// Whether one of the conditions fails to bind as SQL, so that only its filter can evaluate it.
    /// Released versions accepted mistyped conditions, such as
    /// `uuid_column = auth.jwt() ->> 'sub'`.
    needs_filters: bool,
}

/// Lists the ways of reading the claims for which a filter could give another result than SQL.
/// `user` is the user of the caller `who`.
fn list_irregular_reads(who: &Principal, user: &SessionUser) -> Vec<ClaimRead> {
    let mut reads = Vec::new();
    // Only AeroDB's own access tokens have a session, and their claims are regular.
    if !user.session_id.is_empty() {
        return reads;
    }
    let variables = PolicyVariables::of(who, 0);
    // After `SET ROLE`, `assumed` has the claims that the connection has set. Otherwise they come
    // from a third-party token.
    let claims = match &user.assumed {
        Some(assumed) => assumed.claims.clone().unwrap_or(JsonValue::Null),
        None => to_sql_json(&Value::Object(variables.list_claims())),
    };
    let has_own_role = user.assumed.is_none()
        || matches!(claims.get("role"), Some(JsonValue::String(role)) if **role == *user.role);
    if !has_own_role {
        reads.push(ClaimRead::Named("role"));
    }
    // The filters assume that `anon` has no claim but `role`, so any other one is irregular.
    if user.is_assumed_anon() {
        if claims.members().iter().any(|(name, _)| &**name != "role") {
            reads.push(ClaimRead::Token);
        }
        reads.extend(claims.get("sub").map(|_| ClaimRead::UserId));
        return reads;
    }
    match SqlValue::parse(&user.id, &SqlType::Uuid).map(|id| id.to_string()) {
        Ok(id) if id == user.id => {}
        // The ID is not a UUID, so `auth.uid()` fails in SQL.
        Err(_) if !user.id.is_empty() => reads.push(ClaimRead::UserId),
        // The ID is empty, or a UUID that is not spelled canonically.
        _ => reads.extend([ClaimRead::UserId, ClaimRead::Token]),
    }
    // A claim is regular if it is absent or has its usual type, in both the token and the filter's
    // variable. `is_anonymous` is a boolean, and the others are strings.
    for name in TYPED_CLAIMS {
        let variable = variables.value(&format!("$auth.claims.{name}")).ok().flatten();
        let is_flag = name == "is_anonymous";
        let is_regular = match (claims.get(name), variable) {
            (None | Some(JsonValue::Null), None) => true,
            (Some(JsonValue::String(_)), Some(Value::String(_))) => !is_flag,
            (Some(JsonValue::Bool(sent)), Some(Value::Bool(value))) => is_flag && *sent == value,
            _ => false,
        };
        if !is_regular {
            reads.push(ClaimRead::Named(name));
        }
    }
    reads
}

impl ClaimReads {
    /// Finds how the policies of `role` on `collection` read the claims, including the policies of
    /// the tables that they query.
    fn trace(schema: &SqlSchema, role: &OwnerRole, collection: &Collection) -> Self {
        let grants = role.stored.grants.iter().filter(|grant| grant.collection == collection.name);
        let mut pending: Vec<&String> = grants.flat_map(|it| [&it.using, &it.check]).collect();
        let own_table = schema.table(collection.id).map(|it| &*it.table);
        let needs_filters = pending.iter().any(|source| {
            !source.is_empty()
                && RowCondition::bind(schema.catalog(), own_table, source.as_str()).is_err()
        });
        let mut seen = BTreeSet::new();
        let mut all = BTreeSet::new();
        while let Some(source) = pending.pop() {
            if source.is_empty() || !seen.insert(source) {
                continue;
            }
            let code = ReachableCode::of(schema, source);
            all.extend(code.reads_token().then_some(ClaimRead::Token));
            all.extend(code.reads_user_id().then_some(ClaimRead::UserId));
            let names = TYPED_CLAIMS.into_iter().chain(["role"]);
            all.extend(names.filter(|name| code.reads_claim(name)).map(ClaimRead::Named));
            for id in schema.catalog().find_condition_inputs(source).tables {
                let Some(table) = schema.table(id) else { continue };
                let grant = role.find_grant(&table.collection, AccessOperation::Select);
                pending.extend(grant.map(|grant| &grant.using));
            }
        }
        Self { all, needs_filters }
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
        let collection = self.by_id(id)?;
        let Some(translated) = self.list_translated_policies(collection) else {
            return Some(stored.clone());
        };
        let irregular = list_irregular_reads(who, user);
        if irregular.is_empty() {
            return Some(stored.clone());
        }
        let role = self.compile_sql().load_role(&user.role).ok()?;
        let trace = || Arc::new(ClaimReads::trace(self.sql(), &role, collection));
        let reads = role.claim_reads.lock().entry(id).or_insert_with(trace).clone();
        // Mistyped conditions keep their filters, except for a user without an ID, who would
        // wrongly pass the filter for `auth.uid() is not null`. That user gets the SQL conditions,
        // and so their type error.
        let keeps_filters = reads.needs_filters && (!user.id.is_empty() || user.is_assumed_anon());
        if keeps_filters || !irregular.iter().any(|read| reads.all.contains(read)) {
            return Some(stored.clone());
        }
        Some(Arc::new(stored.replace_translated(translated, &role, collection, who)))
    }

    /// The policies of `collection` that were translated from SQL into filters, or `None` if it has
    /// no translation. That of the storage objects is kept with the shared SQL definitions.
    fn list_translated_policies<'c>(&'c self, collection: &'c Collection) -> Option<&'c [Policy]> {
        let translation = if collection.name == OBJECTS_COLLECTION {
            self.sql_definitions()?.file_translation.as_deref()?
        } else {
            collection.sql_table.as_ref()?.translation.as_deref()?
        };
        Some(translation.table.as_ref()?.policies.as_slice())
    }
}

impl CollectionPolicies {
    /// Replaces the `translated` policies with the SQL conditions of `role`. Native policies, which
    /// were not defined in SQL, are kept.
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
        // Keep a translated restrictive policy if it must limit a permissive native policy, or if
        // it denies all access to the table.
        all.retain(|it| {
            let is_needed = has_native_grant || it.definition.using[..] == *NO_DOCUMENTS;
            !is_translated(it) || (it.definition.restrictive && is_needed)
        });
        let conditions = role.load_policies(collection);
        for (operation, _) in OPERATIONS {
            // Add the conditions only if a translated policy permits the operation, because the
            // translation can deny it for reasons that the conditions do not show.
            let is_open = self.all.iter().any(|it| {
                !it.definition.restrictive && it.applies_to(operation, who) && is_translated(it)
            });
            if is_open {
                let own = conditions.all.iter().filter(|it| it.applies_to(operation, who));
                all.extend(own.cloned());
            }
        }
        // Require that an updated row still passes the `SELECT` condition.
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
