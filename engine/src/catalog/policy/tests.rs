//! Table-driven tests of policy results.

use std::collections::HashMap;

use bytes::Bytes;

use super::*;
use crate::base::limits::Limits;
use crate::catalog::credential::{ADMIN, OperatorRole, SecondFactor, SessionUser};
use crate::document::json::tests::value;
use crate::prepare;

const NOW_MS: u64 = 1_700_000_000_000;

/// Documents of other collections, as `collection.field`.
#[derive(Default)]
struct FakeLookup(HashMap<String, Vec<Value>>);

impl MembershipLookup for FakeLookup {
    type Error = ();

    fn values(&self, of: &MembershipQuery) -> Result<Option<Vec<Value>>, ()> {
        Ok(self.0.get(&format!("{}.{}", of.collection, of.field)).cloned())
    }
}

fn user(id: &str, role: &str) -> Principal {
    let document = format!(
        r#"{{"id":"{id}","email":"{id}@x.no","email_confirmed_ms":1,"role":"{role}",
            "app_metadata":{{"teams":["red","blue"],"team":"red","none":null,"evil":{{"$ne":1}},"empty":""}}}}"#
    );
    Principal::User(SessionUser {
        id: id.into(),
        session_id: "s".into(),
        role: role.into(),
        operator: (role == ADMIN).then_some(OperatorRole::Owner),
        factor: SecondFactor::Absent,
        user: Bytes::from(document),
        session: Bytes::from_static(br#"{"aal":"aal2","amr":[{"method":"password"}]}"#),
        function_owner: None,
        assumed: None,
    })
}

/// Policies for `select` and all callers, unless `rest` overrides that.
fn policies(all: &[(&str, &str)]) -> CollectionPolicies {
    let policy = |(at, (using, rest)): (usize, &(&str, &str))| {
        let comma = if rest.is_empty() { "" } else { "," };
        let default =
            if rest.contains("\"roles\"") { "" } else { r#","roles":["anon","authenticated"]"# };
        let body = format!(
            r#"{{"name":"p{at}","operation":"select","using":{using}{default}{comma}{rest}}}"#
        );
        prepare::policy(body.as_bytes(), &Limits::default()).unwrap()
    };
    CollectionPolicies::of(&all.iter().enumerate().map(policy).collect::<Vec<_>>()).unwrap()
}

fn access(policies: &CollectionPolicies, who: &Principal) -> DocumentAccess {
    let others = FakeLookup(HashMap::from([
        ("members.team".to_owned(), vec![value("\"red\""), Value::Null]),
        ("empty.team".to_owned(), Vec::new()),
    ]));
    policies
        .rules(who, AccessOperation::Select, PolicySide::Before, NOW_MS, &others)
        .unwrap()
        .access()
}

/// Whether a single policy admits a document for the user `ann`.
fn admits(using: &str, document: &str) -> bool {
    let access = access(&policies(&[(using, "")]), &user("ann", "editor"));
    assert_ne!(access, DocumentAccess::Closed);
    access.admits(document.as_bytes()).unwrap()
}

#[test]
fn policy_variables_stand_for_the_caller() {
    for (using, document, expected) in [
        (r#"{"owner":"$auth.uid"}"#, r#"{"owner":"ann"}"#, true),
        (r#"{"owner":"$auth.uid"}"#, r#"{"owner":"bob"}"#, false),
        (r#"{"owner":"$auth.uid"}"#, r#"{"owner":"$auth.uid"}"#, false),
        (r#"{"role":"$auth.role"}"#, r#"{"role":"editor"}"#, true),
        (r#"{"to":"$auth.email"}"#, r#"{"to":"ann@x.no"}"#, true),
        (r#"{"level":"$auth.aal"}"#, r#"{"level":"aal2"}"#, true),
        (r#"{"t":"$auth.claims.app_metadata.team"}"#, r#"{"t":"red"}"#, true),
        (r#"{"t":{"$in":"$auth.claims.app_metadata.teams"}}"#, r#"{"t":"blue"}"#, true),
        (r#"{"t":{"$in":"$auth.claims.app_metadata.teams"}}"#, r#"{"t":"green"}"#, false),
        (r#"{"from":{"$lte":"$now"}}"#, r#"{"from":"2023-01-01T00:00:00.000Z"}"#, true),
        (r#"{"from":{"$lte":"$now"}}"#, r#"{"from":"2024-01-01T00:00:00.000Z"}"#, false),
        (
            r#"{"_created_at":{"$lte":"$now"}}"#,
            r#"{"_created_at":"2023-01-01T00:00:00.000Z"}"#,
            true,
        ),
        (r#"{"price":"$$5"}"#, r#"{"price":"$5"}"#, true),
        // A variable's value is never interpreted as an operator.
        (r#"{"t":"$auth.claims.app_metadata.evil"}"#, r#"{"t":7}"#, false),
        (r#"{"t":"$auth.claims.app_metadata.evil"}"#, r#"{"t":{"$ne":1}}"#, true),
    ] {
        assert_eq!(admits(using, document), expected, "{using} {document}");
    }
}

#[test]
fn policies_can_ask_about_the_caller_alone() {
    let member = |team: &str| {
        format!(
            r#"{{"$auth.claims.app_metadata.team":{{"$in":{{"$from":"{team}","field":"team","where":{{}}}}}}}}"#
        )
    };
    for (using, document, expected) in [
        (r#"{"$auth.aal":"aal2"}"#, "{}", true),
        (r#"{"$auth.aal":"aal1"}"#, "{}", false),
        (r#"{"$auth.aal":"aal2","open":true}"#, r#"{"open":true}"#, true),
        (r#"{"$auth.aal":"aal2","open":true}"#, "{}", false),
        (r#"{"$or":[{"$auth.aal":"aal1"},{"open":true}]}"#, r#"{"open":true}"#, true),
        (r#"{"$or":[{"$auth.aal":"aal2"},{"open":true}]}"#, "{}", true),
        (r#"{"$not":{"$auth.aal":"aal2"}}"#, "{}", false),
        (r#"{"$auth.claims.app_metadata.teams":"blue"}"#, "{}", true),
        (r#"{"$auth.claims.app_metadata.teams":{"$in":["green"]}}"#, "{}", false),
        (r#"{"$auth.claims.app_metadata.missing":{"$ne":"x"}}"#, "{}", false),
        (&member("members"), "{}", true),
        (&member("empty"), "{}", false),
    ] {
        assert_eq!(admits(using, document), expected, "{using} {document}");
    }
    let open = access(&policies(&[(r#"{"$auth.aal":"aal2"}"#, "")]), &user("ann", "editor"));
    assert_eq!(open, DocumentAccess::Open);
}

#[test]
fn a_policy_without_the_value_of_a_variable_is_false_as_a_whole() {
    for using in [
        r#"{"t":"$auth.claims.app_metadata.missing"}"#,
        r#"{"t":"$auth.claims.app_metadata.none"}"#,
        r#"{"t":"$auth.claims.app_metadata.empty"}"#,
        r#"{"t":{"$ne":"$auth.claims.app_metadata.missing"}}"#,
        r#"{"$not":{"t":"$auth.claims.app_metadata.missing"}}"#,
        r#"{"$nor":[{"t":{"$in":"$auth.claims.app_metadata.missing"}}]}"#,
        r#"{"$or":[{"open":true},{"t":"$auth.claims.app_metadata.missing"}]}"#,
        r#"{"t":{"$nin":"$auth.claims.app_metadata.team"}}"#,
        // There is no such collection.
        r#"{"t":{"$nin":{"$from":"gone","field":"team","where":{"user":"$auth.uid"}}}}"#,
    ] {
        for document in ["{}", r#"{"t":null,"open":true}"#, r#"{"t":""}"#] {
            assert!(!admits(using, document), "{using} {document}");
        }
    }
    // An anonymous caller: there is no user, and the role is `anon`.
    let anonymous = |using| access(&policies(&[(using, "")]), &Principal::Anonymous);
    for using in [r#"{"owner":"$auth.uid"}"#, r#"{"owner":{"$ne":"$auth.uid"}}"#] {
        assert_eq!(anonymous(using), DocumentAccess::Where(nothing()));
    }
    assert!(anonymous(r#"{"for":"$auth.role"}"#).admits(br#"{"for":"anon"}"#).unwrap());
}

#[test]
fn policy_memberships_are_looked_up() {
    let of = |collection: &str, operator: &str| {
        format!(
            r#"{{"t":{{"{operator}":{{"$from":"{collection}","field":"team","where":{{"user":"$auth.uid"}}}}}}}}"#
        )
    };
    assert!(admits(&of("members", "$in"), r#"{"t":"red"}"#));
    assert!(!admits(&of("members", "$in"), r#"{"t":"blue"}"#));
    assert!(!admits(&of("members", "$in"), "{}"), "null is no member");
    assert!(!admits(&of("empty", "$in"), r#"{"t":"red"}"#));
    assert!(admits(&of("empty", "$nin"), r#"{"t":"red"}"#));
}

#[test]
fn permissive_policies_add_up_and_restrictive_ones_bind() {
    let (mine, open, draft) =
        (r#"{"owner":"$auth.uid"}"#, r#"{"open":true}"#, r#"{"draft":{"$ne":true}}"#);
    let restrictive = r#""kind":"restrictive""#;
    let ann = user("ann", "authenticated");
    let check = |all: &[(&str, &str)], expected: &[&str]| {
        let access = access(&policies(all), &ann);
        let documents = [
            r#"{"owner":"ann"}"#,
            r#"{"open":true}"#,
            r#"{"owner":"ann","draft":true}"#,
            r#"{"owner":"bob"}"#,
        ];
        let seen: Vec<_> =
            documents.into_iter().filter(|one| access.admits(one.as_bytes()).unwrap()).collect();
        assert_eq!(seen, expected, "{all:?}");
    };
    check(&[], &[]);
    check(&[(mine, "")], &[r#"{"owner":"ann"}"#, r#"{"owner":"ann","draft":true}"#]);
    check(
        &[(mine, ""), (open, ""), (draft, restrictive)],
        &[r#"{"owner":"ann"}"#, r#"{"open":true}"#],
    );
    check(&[(draft, restrictive)], &[]);
    check(&[(mine, r#""enabled":false"#)], &[]);
    check(&[("{}", ""), (r#"{"owner":"$auth.claims.app_metadata.missing"}"#, restrictive)], &[]);
    check(&[(mine, r#""roles":["editor"]"#)], &[]);
    assert_eq!(access(&policies(&[(open, r#""roles":["editor"]"#)]), &ann), DocumentAccess::Closed);
    assert_eq!(access(&policies(&[("{}", "")]), &ann), DocumentAccess::Open);
    assert_ne!(
        access(&policies(&[(open, r#""roles":["editor"]"#)]), &user("eve", "editor")),
        DocumentAccess::Closed
    );
}

#[test]
fn policy_conditions_are_flat_for_the_planner() {
    let all = policies(&[
        (r#"{"owner":"$auth.uid","kind":1}"#, ""),
        (r#"{"draft":false}"#, r#""kind":"restrictive""#),
    ]);
    let DocumentAccess::Where(filter) = access(&all, &user("ann", "editor")) else {
        panic!("it is not open")
    };
    assert_eq!(
        filter.to_string(),
        r#"{"owner":{"$eq":"ann"},"kind":{"$eq":1},"draft":{"$eq":false}}"#
    );
}

#[test]
fn policy_result_names_the_clause() {
    let all = policies(&[
        (r#"{"owner":"$auth.uid","kind":1}"#, ""),
        (r#"{"to":"$auth.claims.app_metadata.missing"}"#, ""),
        (r#"{"draft":{"$ne":true}}"#, r#""kind":"restrictive""#),
    ]);
    let ann = user("ann", "editor");
    let rules = all
        .rules(&ann, AccessOperation::Select, PolicySide::Before, NOW_MS, &FakeLookup::default())
        .unwrap();
    let found = rules.findings(&value(r#"{"owner":"ann","kind":2}"#));
    let shown: Vec<_> =
        found.iter().map(|one| (&*one.policy, one.holds, one.clause.as_ref())).collect();
    let clause = Filter::parse(&value(r#"{"kind":1}"#)).unwrap();
    assert_eq!(shown, [("p0", false, Some(&clause)), ("p1", false, None), ("p2", true, None)]);
    assert_eq!(
        found[1].unmet,
        Some(PolicyFailure::Variable("$auth.claims.app_metadata.missing".into()))
    );
    assert!(found[2].restrictive);
}
