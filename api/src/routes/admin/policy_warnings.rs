//! Warnings about a policy: it is stored, and its author sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::policy::{
    AUTHENTICATED, AUTHENTICATED_ONLY, BUILT_IN_ROLES, SYSTEM_COLLECTIONS, list_unchecked_arrays,
};
use aerodb_engine::view::{IndexAdvice, ListQuery};
use aerodb_proto as proto;
use proto::{Collection, PolicyOperation};
use serde::Serialize;
use utoipa::ToSchema;

use super::trusted_fields::{Lookup, ParsedPolicy, mentions, writable_fields};
use aerodb_api_http::error::Problem;

/// The metadata that users edit themselves.
const OWN_METADATA: &str = "$auth.claims.user_metadata";
/// Warnings `writable_field` about each side of one policy, at most.
const ESCALATIONS_MAX: usize = 3;

/// A potential security or performance problem in a policy.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = PolicyWarning)]
pub(crate) struct PolicyWarning {
    /// `everybody_writes`, `no_index`, `may_be_array`, `own_metadata`, `writable_field`,
    /// `no_variable` or `no_user`; in a policy test, also `sql_not_evaluated`.
    pub(super) code: &'static str,
    /// A description of the problem and how to fix it.
    pub(super) message: String,
}

/// Whether an index leads to the documents of a filter.
#[derive(Debug, PartialEq, Eq)]
enum IndexCoverage {
    Yes,
    /// One that begins with this field would.
    Lacks(String),
    /// None could.
    Never,
}

/// The collections that warnings are based on, as they are or as a change will leave them.
#[derive(Default)]
pub(super) struct PolicyCatalog {
    /// Without those of the system.
    pub(super) collections: BTreeMap<String, Arc<Collection>>,
    /// By the name of their collection.
    pub(super) policies: BTreeMap<String, Vec<proto::Policy>>,
}

impl PolicyCatalog {
    /// The catalog as it is stored.
    pub(super) fn of(view: &StateView) -> Self {
        let mut catalog = Self::default();
        for collection in view.collections().iter() {
            catalog.policies.insert(collection.name.clone(), collection.policies.clone());
            catalog.collections.insert(collection.name.clone(), collection.clone());
        }
        for name in SYSTEM_COLLECTIONS {
            let policies = view.system_collection(name).map(|found| found.policies.clone());
            catalog.policies.insert(name.to_owned(), policies.unwrap_or_default());
        }
        catalog
    }

    /// Parses the policies once, for any number of checks.
    pub(super) fn checker<'c>(&'c self, view: &'c StateView) -> PolicyChecker<'c> {
        let parse =
            |all: &'c Vec<proto::Policy>| all.iter().filter_map(ParsedPolicy::parse).collect();
        let policies: BTreeMap<&str, Vec<_>> =
            self.policies.iter().map(|(name, all)| (name.as_str(), parse(all))).collect();
        let mut readers: BTreeMap<String, Vec<(&str, usize)>> = BTreeMap::new();
        for (name, all) in &policies {
            for (at, policy) in all.iter().enumerate() {
                for lookup in policy.lookups() {
                    let known = readers.entry(lookup.collection.to_owned()).or_default();
                    if known.last() != Some(&(*name, at)) {
                        known.push((*name, at));
                    }
                }
            }
        }
        PolicyChecker { collections: &self.collections, policies, readers, view }
    }
}

/// Finds the warnings about policies.
pub(super) struct PolicyChecker<'c> {
    collections: &'c BTreeMap<String, Arc<Collection>>,
    policies: BTreeMap<&'c str, Vec<ParsedPolicy<'c>>>,
    /// For each collection, the collections and positions of the policies that look it up.
    readers: BTreeMap<String, Vec<(&'c str, usize)>>,
    view: &'c StateView,
}

impl PolicyChecker<'_> {
    /// Warnings about `policy` of the collection `name`.
    pub(super) fn check(
        &self,
        policy: &proto::Policy,
        name: &str,
    ) -> Result<Vec<PolicyWarning>, Problem> {
        let parsed = ParsedPolicy::parse(policy)
            .ok_or_else(|| Problem::internal("cannot parse the policy's filters"))?;
        let escalations = self.escalations(&parsed, name).into_iter();
        let mut warnings = own_warnings(&parsed, name, self.collections, self.view)?;
        warnings
            .extend(escalations.map(|message| PolicyWarning { code: "writable_field", message }));
        // `check` often repeats what `using` says.
        let mut seen = Vec::new();
        warnings.retain(|warning| {
            let is_new = !seen.contains(&warning.message);
            seen.push(warning.message.clone());
            is_new
        });
        Ok(warnings)
    }

    /// The ways in which callers can grant themselves access, with `policy` on either side. Either
    /// of the two policies may be created first.
    fn escalations(&self, policy: &ParsedPolicy<'_>, name: &str) -> Vec<String> {
        let policies_of = |name: &str| self.policies.get(name).map_or(&[][..], Vec::as_slice);
        let describe =
            |trusting: &ParsedPolicy<'_>, of: &str, from: &str, writer: &ParsedPolicy<'_>| {
                let fields = writable_fields(trusting, from, writer, policies_of(from));
                let fields: Vec<_> = fields.iter().map(|field| format!("{field:?}")).collect();
                (!fields.is_empty()).then(|| {
                    format!(
                        "callers can grant themselves access: policy {:?} of {of:?} trusts {} in \
                     {from:?}, which policy {:?} lets them write. Restrict the value in the \
                     `check` of that policy, or keep it in a collection that users cannot write",
                        trusting.policy.name,
                        fields.join(" and "),
                        writer.policy.name
                    )
                })
            };
        let sources: BTreeSet<&str> = policy.lookups().iter().map(|it| it.collection).collect();
        let as_trusting = sources.into_iter().flat_map(|from| {
            policies_of(from).iter().filter_map(move |writer| describe(policy, name, from, writer))
        });
        let readers = self.readers.get(name).into_iter().flatten();
        let as_writer =
            readers.filter_map(|(of, at)| describe(policies_of(of).get(*at)?, of, name, policy));
        as_trusting.take(ESCALATIONS_MAX).chain(as_writer.take(ESCALATIONS_MAX)).collect()
    }
}

/// The warnings that do not depend on other policies.
fn own_warnings(
    parsed: &ParsedPolicy<'_>,
    name: &str,
    collections: &BTreeMap<String, Arc<Collection>>,
    view: &StateView,
) -> Result<Vec<PolicyWarning>, Problem> {
    let ParsedPolicy { policy, using, check } = parsed;
    let collection = collections.get(name).map(Arc::as_ref);
    let operation = policy.operation();
    let mut warnings = Vec::new();
    let mut warn = |code, message: String| warnings.push(PolicyWarning { code, message });

    let (writes, reads) =
        (operation != PolicyOperation::Select, operation != PolicyOperation::Insert);
    let decides = if operation == PolicyOperation::Delete { using } else { check };
    let opens = !policy.restrictive && !policy.disabled;
    let has_role = |role: &str| policy.roles.iter().any(|one| one == role);
    let what = match operation {
        PolicyOperation::All => "write",
        PolicyOperation::Insert => "insert",
        PolicyOperation::Update => "update",
        _ => "delete",
    };
    if opens && writes && has_role("anon") && !has_variable(decides) && !mentions(decides, "$sql") {
        let which = if is_empty(decides) { "documents" } else { "matching documents" };
        warn("everybody_writes", format!("anyone can {what} {which} without signing in"));
    } else if opens
        && writes
        && (has_role(AUTHENTICATED) || has_role(AUTHENTICATED_ONLY))
        && is_empty(decides)
    {
        warn(
            "everybody_writes",
            format!("any signed-in user can {what} all documents, including those of other users"),
        );
    }
    let trusts_metadata = |filter: &Value| {
        let reads_claim = |text: &str| text.contains("jwt") && text.contains("user_metadata");
        mentions(filter, OWN_METADATA) || texts(filter).into_iter().any(reads_claim)
    };
    if trusts_metadata(using) || trusts_metadata(check) {
        let message = "the policy trusts `user_metadata`, which users can edit; use \
                       `app_metadata`, which only admins can edit";
        warn("own_metadata", message.to_owned());
    }
    for role in policy.roles.iter().filter(|role| !BUILT_IN_ROLES.contains(&role.as_str())) {
        if !may_have_users(role, view)? {
            let message = format!(
                "no user has the role {role:?} yet; to assign it, set `role` with PUT \
                 /auth/v1/admin/users/ID"
            );
            warn("no_user", message);
        }
    }
    for text in [using, check].into_iter().flat_map(texts).filter(|text| is_meant_as_variable(text))
    {
        let message = format!(
            "{text:?} is compared as a literal string; use `$auth.uid` for the caller's ID. In a \
             shell, put the filter in single quotes"
        );
        warn("no_variable", message);
    }
    if writes && operation != PolicyOperation::Delete && !policy.rejects_arrays {
        // The catalog lacks the system collections, whose names decide which fields they have.
        let unlisted = Collection { name: name.to_owned(), ..Collection::default() };
        for field in list_unchecked_arrays(check, Some(collection.unwrap_or(&unlisted))) {
            let message = format!(
                "{field:?} can contain an array, which matches if any element matches; add \
                 `\"$not\":{{\"$type\":\"array\"}}` to the condition in `check`, or define a \
                 schema"
            );
            warn("may_be_array", message);
        }
    }
    if let Some(collection) = collection.filter(|_| opens && reads)
        && let IndexCoverage::Lacks(field) = served(using, collection)
    {
        let name = &collection.name;
        let message = format!(
            "no index on {name:?} starts with {field:?}, so every request scans the whole \
             collection; {}",
            advise_index(collection, &field, view)
        );
        warn("no_index", message);
    }
    for Lookup { collection: from, filter, .. } in parsed.lookups() {
        if let Some(found) = collections.get(from)
            && let IndexCoverage::Lacks(field) = served(filter, found)
        {
            let message = format!(
                "no index on {from:?} starts with {field:?}, so writes will be rejected once that \
                 collection has more than 1,000 documents; {}",
                advise_index(found, &field, view)
            );
            warn("no_index", message);
        }
    }
    Ok(warnings)
}

/// How to index `field`. A SQL table needs a migration, or other copies of it would lack the index.
fn advise_index(collection: &Collection, field: &str, view: &StateView) -> String {
    // A push passes a preview, which has neither the ID nor the SQL definition.
    let Some(stored) = view.collection(&collection.name).filter(|it| it.is_sql_table()) else {
        return format!("run `aerodb index create {} --field {field}`", collection.name);
    };
    let advice = IndexAdvice::for_lookup(&collection.name, vec![field.to_owned()]);
    match view.sql_schema().table(stored.id).and_then(|table| advice.render_sql(table)) {
        Some(statement) => format!("add `{statement}` to a migration"),
        None => "create the index in a migration".to_owned(),
    }
}

/// Whether a user may have the role. Many users are not searched: then it is true.
fn may_have_users(role: &str, view: &StateView) -> Result<bool, Problem> {
    let Some(users) = view.system_collection(USERS.name) else { return Ok(false) };
    let filter = Value::Object(vec![("role".to_owned(), Value::from(role))]);
    let filter = Some(Filter::parse(&filter).map_err(Problem::internal)?);
    let found =
        view.list_from_memory::<bytes::Bytes>(&users, &ListQuery { filter, ..ListQuery::of(1) })?;
    Ok(found.is_none_or(|page| !page.items.is_empty()))
}

fn is_empty(filter: &Value) -> bool {
    filter.as_object().is_some_and(<[_]>::is_empty)
}

/// All texts in `value` that are no names.
fn texts(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        Value::Object(entries) => entries.iter().flat_map(|(_, value)| texts(value)).collect(),
        _ => Vec::new(),
    }
}

fn has_variable(value: &Value) -> bool {
    texts(value).into_iter().any(|text| text.starts_with('$') && !text.starts_with("$$"))
}

/// Whether a text looks like a variable of another product, such as `auth.uid()`, or like one whose
/// `$auth` a shell has replaced by nothing.
fn is_meant_as_variable(text: &str) -> bool {
    let name = text.trim_matches(['{', '}', '(', ')', ' ']);
    let name = name.strip_prefix("request.").unwrap_or(name);
    let member = name.strip_prefix("auth").unwrap_or(name);
    matches!(member, ".uid" | ".role" | ".email" | ".aal" | ".jwt")
        || member.starts_with(".claims.")
}

/// Whether an index of `collection` bounds what `filter` matches.
fn served(filter: &Value, collection: &Collection) -> IndexCoverage {
    let entries = filter.as_object().unwrap_or_default();
    if entries.is_empty() {
        return IndexCoverage::Never;
    }
    let all = entries.iter().map(|(key, value)| match key.as_str() {
        "$and" => both(
            value.as_array().unwrap_or_default().iter().map(|filter| served(filter, collection)),
        ),
        "$or" => either(
            value.as_array().unwrap_or_default().iter().map(|filter| served(filter, collection)),
        ),
        key if key.starts_with('$') => IndexCoverage::Never,
        field => {
            let bounds = ["$eq", "$in", "$gt", "$gte", "$lt", "$lte", "$all", "$startsWith"];
            let operators = value
                .as_object()
                .filter(|entries| entries.iter().any(|(key, _)| key.starts_with('$')));
            let is_bounded = operators.is_none_or(|entries| {
                entries.iter().any(|(key, _)| bounds.contains(&key.as_str()))
            });
            match is_bounded {
                true if field == "id" || has_index(collection, field) => IndexCoverage::Yes,
                true => IndexCoverage::Lacks(field.to_owned()),
                false => IndexCoverage::Never,
            }
        }
    });
    both(all)
}

fn has_index(collection: &Collection, field: &str) -> bool {
    let mut whole = collection.indexes.iter().filter(|index| index.filter.is_empty());
    whole.any(|index| index.fields.first().is_some_and(|first| first.path == field))
}

/// Of conditions that all hold one that is served is enough.
fn both(all: impl Iterator<Item = IndexCoverage>) -> IndexCoverage {
    all.fold(IndexCoverage::Never, |found, next| match (found, next) {
        (IndexCoverage::Yes, _) | (_, IndexCoverage::Yes) => IndexCoverage::Yes,
        (IndexCoverage::Lacks(field), _) | (_, IndexCoverage::Lacks(field)) => {
            IndexCoverage::Lacks(field)
        }
        _ => IndexCoverage::Never,
    })
}

/// Of alternatives each has to be served.
fn either(all: impl Iterator<Item = IndexCoverage>) -> IndexCoverage {
    all.fold(IndexCoverage::Yes, |found, next| match (found, next) {
        (IndexCoverage::Never, _) | (_, IndexCoverage::Never) => IndexCoverage::Never,
        (IndexCoverage::Lacks(field), _) | (_, IndexCoverage::Lacks(field)) => {
            IndexCoverage::Lacks(field)
        }
        _ => IndexCoverage::Yes,
    })
}

#[cfg(test)]
mod tests {
    use aerodb_engine::json;

    use super::*;

    fn value(text: &str) -> Value {
        json::parse(text.as_bytes(), &json::STORED).unwrap()
    }

    #[test]
    fn policy_indexes_must_cover_every_alternative() {
        let index = |path: &str| proto::Index {
            fields: vec![proto::IndexField { path: path.into(), ..Default::default() }],
            ..Default::default()
        };
        let collection = Collection { indexes: vec![index("owner")], ..Default::default() };
        let lacks = |field: &str| IndexCoverage::Lacks(field.to_owned());
        for (filter, expected) in [
            ("{}", IndexCoverage::Never),
            (r#"{"owner":"$auth.uid"}"#, IndexCoverage::Yes),
            (r#"{"team":"$auth.uid"}"#, lacks("team")),
            (r#"{"team":"x","owner":"$auth.uid"}"#, IndexCoverage::Yes),
            (r#"{"hidden":{"$ne":true}}"#, IndexCoverage::Never),
            (r#"{"$or":[{"owner":"$auth.uid"},{"open":true}]}"#, lacks("open")),
            (
                r#"{"$or":[{"owner":"$auth.uid"},{"hidden":{"$exists":false}}]}"#,
                IndexCoverage::Never,
            ),
            (r#"{"$and":[{"open":true},{"owner":{"$in":["a"]}}]}"#, IndexCoverage::Yes),
        ] {
            assert_eq!(served(&value(filter), &collection), expected, "{filter}");
        }
    }

    #[test]
    fn policy_lists_are_found_within_others() {
        let policy = value(
            r#"{"$or":[{"p":{"$in":{"$from":"projects","field":"id","where":{
                "team":{"$in":{"$from":"members","field":"team","where":{"user":"$auth.uid"}}}}}}}]}"#,
        );
        let stored = proto::Policy::default();
        let policy = ParsedPolicy { policy: &stored, using: policy, check: value("{}") };
        let found: Vec<&str> = policy.lookups().iter().map(|lookup| lookup.collection).collect();
        assert_eq!(found, ["projects", "members"]);
    }

    #[test]
    fn policy_texts_that_look_like_variables_are_recognized() {
        for (text, expected) in [
            ("auth.uid()", true),
            (".uid", true),
            ("{{ request.auth.uid }}", true),
            ("$auth.uid", false),
            ("author", false),
            ("ann@x.example", false),
        ] {
            assert_eq!(is_meant_as_variable(text), expected, "{text}");
        }
    }
}
