//! Finds fields that one policy bases access on and that another policy lets the caller write, such
//! as `role` in a profile that its user may update.

use aerodb_engine::field_access::ALL_FIELDS;
use aerodb_engine::json::{self, Value};
use aerodb_engine::policy::{ANON, AUTHENTICATED, BUILT_IN_ROLES};
use aerodb_proto::{Policy, PolicyOperation};

/// Alternatives of a filter that are examined; `$or` within `$and` multiplies them.
const ALTERNATIVES_MAX: usize = 64;

/// A field or variable with its test.
type Condition<'f> = (&'f str, &'f Value);

/// A policy with its filters parsed.
pub(super) struct ParsedPolicy<'p> {
    pub(super) policy: &'p Policy,
    pub(super) using: Value,
    /// Equal to `using` if the policy has no `check`.
    pub(super) check: Value,
}

/// A subquery of a policy: `{"$from": …, "field": …, "where": …}`.
pub(super) struct Lookup<'f> {
    pub(super) collection: &'f str,
    field: &'f str,
    pub(super) filter: &'f Value,
}

impl<'p> ParsedPolicy<'p> {
    /// `None`: the policy is stored in a form that this version cannot read.
    pub(super) fn parse(policy: &'p Policy) -> Option<Self> {
        let parse = |bytes: &[u8]| json::parse(bytes, &json::STORED).ok();
        let using = parse(&policy.using)?;
        let check = if policy.check.is_empty() { using.clone() } else { parse(&policy.check)? };
        Some(Self { policy, using, check })
    }

    /// All lookups, including nested ones.
    pub(super) fn lookups(&self) -> Vec<Lookup<'_>> {
        [&self.using, &self.check].into_iter().flat_map(find_lookups).collect()
    }

    fn covers(&self, operation: PolicyOperation) -> bool {
        !self.policy.disabled
            && [operation, PolicyOperation::All].contains(&self.policy.operation())
    }

    fn applies_to(&self, role: &str) -> bool {
        let roles = &self.policy.roles;
        roles.iter().any(|own| own == role || (own == AUTHENTICATED && role != ANON))
    }
}

fn find_lookups(value: &Value) -> Vec<Lookup<'_>> {
    let text = |name: &str| value.get(name).and_then(Value::as_str);
    match (value, text("$from"), value.get("where")) {
        (_, Some(collection), Some(filter)) => {
            let lookup = Lookup { collection, field: text("field").unwrap_or("id"), filter };
            std::iter::once(lookup).chain(find_lookups(filter)).collect()
        }
        (Value::Array(items), ..) => items.iter().flat_map(find_lookups).collect(),
        (Value::Object(entries), ..) => entries.iter().flat_map(|it| find_lookups(&it.1)).collect(),
        _ => Vec::new(),
    }
}

/// Whether a key or a string in `value` starts with `prefix`.
pub(super) fn mentions(value: &Value, prefix: &str) -> bool {
    match value {
        Value::String(text) => text.starts_with(prefix),
        Value::Array(items) => items.iter().any(|item| mentions(item, prefix)),
        Value::Object(entries) => {
            entries.iter().any(|(key, value)| key.starts_with(prefix) || mentions(value, prefix))
        }
        _ => false,
    }
}

/// The fields of `collection` that `trusting` looks up and that `writer` lets its callers choose.
/// `siblings` are all policies of `collection`.
pub(super) fn writable_fields<'t>(
    trusting: &'t ParsedPolicy<'_>,
    collection: &str,
    writer: &ParsedPolicy<'_>,
    siblings: &[ParsedPolicy<'_>],
) -> Vec<&'t str> {
    let mut fields = Vec::new();
    // A role that only writes is more privileged than the roles that the lookup decides about.
    let roles = writer.policy.roles.iter().filter(|role| {
        BUILT_IN_ROLES.contains(&role.as_str()) || trusting.policy.roles.contains(role)
    });
    let mut openings: Vec<(&str, PolicyOperation, Vec<Condition<'_>>)> = Vec::new();
    if trusting.policy.disabled || writer.policy.restrictive {
        return fields;
    }
    let lookups = trusting.lookups();
    // A lookup that does not depend on the caller selects documents, and grants nobody a right.
    let lookups: Vec<_> = lookups
        .iter()
        .filter(|it| it.collection == collection && mentions(it.filter, "$auth."))
        .collect();
    if lookups.is_empty() {
        return fields;
    }
    for role in roles {
        for operation in [PolicyOperation::Insert, PolicyOperation::Update] {
            let writes = unprivileged_writes(writer, operation, role, siblings).into_iter();
            openings.extend(writes.map(|written| (role.as_str(), operation, written)));
        }
    }
    for lookup in lookups {
        let tested = alternatives(lookup.filter).into_iter().flatten();
        let tested = tested.map(|(field, test)| (field, mentions(test, "$auth.")));
        for (field, names_caller) in tested.chain([(lookup.field, false)]) {
            let is_free = |(role, operation, written): &(&str, _, Vec<Condition<'_>>)| {
                // The owner of a document may name others in it: that is sharing.
                let is_bound = written.iter().any(|(other, _)| *other == field)
                    || (names_caller && is_own_document(written));
                !is_bound && may_write_field(siblings, role, *operation, field)
            };
            let is_field = field != "id" && !field.starts_with(['$', '_']);
            if is_field && !fields.contains(&field) && openings.iter().any(is_free) {
                fields.push(field);
            }
        }
    }
    fields
}

/// Whether the field policies among `policies` let `role` write the field at `path`.
fn may_write_field(
    policies: &[ParsedPolicy<'_>],
    role: &str,
    operation: PolicyOperation,
    path: &str,
) -> bool {
    let top = path.split('.').next().unwrap_or(path);
    let lists =
        || policies.iter().filter(|it| !it.policy.fields.is_empty() && it.covers(operation));
    let mut allowed = lists().filter(|it| it.applies_to(role)).flat_map(|it| &it.policy.fields);
    lists().next().is_none() || allowed.any(|name| [top, path, ALL_FIELDS].contains(&name.as_str()))
}

/// The conditions that a written document must meet, for each way in which `writer` allows the
/// operation to callers without a special right.
fn unprivileged_writes<'f>(
    writer: &'f ParsedPolicy<'_>,
    operation: PolicyOperation,
    role: &str,
    siblings: &'f [ParsedPolicy<'_>],
) -> Vec<Vec<Condition<'f>>> {
    let binds = |policy: &&ParsedPolicy<'_>| {
        policy.policy.restrictive && policy.covers(operation) && policy.applies_to(role)
    };
    let policies = || std::iter::once(writer).chain(siblings.iter().filter(binds));
    let unprivileged = |filters: Vec<&'f Value>| {
        let mut ways = filters.into_iter().map(alternatives).fold(vec![Vec::new()], combine);
        ways.retain(|way| !requires_right(way));
        ways
    };
    let finds_nothing = operation == PolicyOperation::Update
        && unprivileged(policies().map(|policy| &policy.using).collect()).is_empty();
    if !writer.covers(operation) || finds_nothing {
        return Vec::new();
    }
    unprivileged(policies().map(|policy| &policy.check).collect())
}

/// Whether conditions hold only for some callers, or for no document: they test a claim, or look
/// the caller up for a document that is not their own.
fn requires_right(conditions: &[Condition<'_>]) -> bool {
    conditions.iter().any(|(key, test)| {
        let tests_caller = key.starts_with("$auth.")
            && !["$auth.aal", "$auth.claims.is_anonymous"].contains(key)
            && !key.starts_with("$auth.claims.user_metadata")
            && test.get("$nin").or(test.get("$ne")).is_none();
        let listed = test.get("$in");
        tests_caller
            || *key == "$sql"
            || listed.and_then(Value::as_array).is_some_and(<[_]>::is_empty)
            || (listed.is_some_and(|it| it.get("$from").is_some()) && !is_own_document(conditions))
    })
}

fn is_own_document(conditions: &[Condition<'_>]) -> bool {
    conditions.iter().any(|(_, test)| {
        matches!(test.get("$eq").unwrap_or(test).as_str(), Some("$auth.uid" | "$auth.email"))
    })
}

/// A filter in disjunctive normal form. A negation counts as a condition on each of its fields.
fn alternatives(filter: &Value) -> Vec<Vec<Condition<'_>>> {
    let entries = filter.as_object().unwrap_or_default().iter().map(|(key, value)| {
        let items = value.as_array().unwrap_or(std::slice::from_ref(value)).iter();
        match key.as_str() {
            "$or" => items.flat_map(alternatives).collect(),
            "$and" => items.map(alternatives).fold(vec![Vec::new()], combine),
            "$not" | "$nor" => vec![items.flat_map(alternatives).flatten().collect()],
            key => vec![vec![(key, value)]],
        }
    });
    entries.fold(vec![Vec::new()], combine)
}

fn combine<'f>(
    left: Vec<Vec<Condition<'f>>>,
    right: Vec<Vec<Condition<'f>>>,
) -> Vec<Vec<Condition<'f>>> {
    let pairs =
        left.iter().flat_map(|one| right.iter().map(move |other| [&one[..], other].concat()));
    pairs.take(ALTERNATIVES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use aerodb_engine::{Limits, prepare};
    use serde_json::json;

    use super::*;

    fn policy(mut body: serde_json::Value) -> Policy {
        body["name"] = "p".into();
        prepare::policy(body.to_string().as_bytes(), &Limits::default()).unwrap()
    }

    /// The fields that a policy with `using` trusts and that the first of `writers` leaves open.
    fn writable(using: &serde_json::Value, writers: serde_json::Value) -> Vec<String> {
        let trusting = policy(json!({ "operation": "select", "using": using }));
        let trusting = ParsedPolicy::parse(&trusting).unwrap();
        let writers: Vec<_> = writers.as_array().unwrap().iter().cloned().map(policy).collect();
        let writers: Vec<_> = writers.iter().filter_map(ParsedPolicy::parse).collect();
        let fields = writable_fields(&trusting, "c", &writers[0], &writers);
        fields.into_iter().map(str::to_owned).collect()
    }

    fn lookup(field: &str, filter: serde_json::Value) -> serde_json::Value {
        json!({ "$in": { "$from": "c", "field": field, "where": filter } })
    }

    #[test]
    fn role_in_a_profile_is_writable_unless_something_pins_it() {
        let own = json!({ "id": "$auth.uid" });
        let admins =
            json!({ "$auth.uid": lookup("id", json!({ "id": "$auth.uid", "role": "boss" })) });
        let pinned = json!({ "id": "$auth.uid", "role": lookup("role", own.clone()) });
        let update = json!({ "operation": "update", "using": own });
        let pin =
            json!({ "operation": "update", "kind": "restrictive", "using": {}, "check": pinned });
        let other_pin = json!({ "id": "$auth.uid", "team": lookup("team", own.clone()) });
        for (writers, is_writable) in [
            (json!([update]), true),
            (json!([{ "operation": "insert", "check": own }]), true),
            (json!([{ "operation": "all", "using": { "$or": [admins, own] } }]), true),
            (json!([{ "operation": "update", "using": own, "check": other_pin }]), true),
            (json!([{ "operation": "all", "using": own }, pin]), true),
            (json!([update, pin]), false),
            (json!([update, { "operation": "update", "fields": ["name"] }]), false),
            (json!([update, { "operation": "update", "fields": ["name", "role"] }]), true),
            (json!([update, { "operation": "insert", "fields": ["name"] }]), true),
            (json!([{ "operation": "update", "using": own, "check": pinned }]), false),
            (
                json!([{ "operation": "insert", "check": { "id": "$auth.uid", "role": "hand" } }]),
                false,
            ),
            (json!([{ "operation": "select", "using": {} }]), false),
            (json!([{ "operation": "all", "using": admins }]), false),
            (json!([{ "operation": "update", "using": admins, "check": {} }]), false),
            (json!([{ "operation": "all", "using": {}, "roles": ["editor"] }]), false),
            (json!([{ "operation": "update", "using": own, "enabled": false }]), false),
        ] {
            let expected: &[&str] = if is_writable { &["role"] } else { &[] };
            assert_eq!(writable(&admins, writers.clone()), expected, "{writers}");
        }
    }

    #[test]
    fn joining_a_team_is_reported_and_sharing_is_not() {
        let teams = json!({ "team": lookup("team", json!({ "user": "$auth.uid" })) });
        let write = |filter: serde_json::Value| json!([{ "operation": "all", "using": filter }]);
        assert_eq!(writable(&teams, write(json!({ "user": "$auth.uid" }))), ["team"]);
        assert_eq!(writable(&teams, write(json!({}))), ["user", "team"]);
        assert!(writable(&teams, write(teams.clone())).is_empty());
        let shared = json!({ "project": lookup("id", json!({ "editors": "$auth.uid" })) });
        assert!(writable(&shared, write(json!({ "owner": "$auth.uid" }))).is_empty());
        let published = json!({ "post": lookup("id", json!({ "published": true })) });
        assert!(writable(&published, write(json!({ "owner": "$auth.uid" }))).is_empty());
    }
}
