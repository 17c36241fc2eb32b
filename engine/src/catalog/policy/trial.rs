//! Dry runs of policies, which report the outcome of an operation on a document and the deciding
//! clause. A dry run uses the same checks as real writes, and also records the result of each
//! policy.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::variables::{CLAIMS, CUSTOM_CLAIMS};
use super::{
    CollectionPolicies, DocumentAccess, MembershipLookup, PolicyResult, PolicySide, add_values,
    check_document, check_values, check_variable_name,
};
use crate::catalog::credential::{
    ADMIN, AccessOperation, OperatorRole, Principal, SecondFactor, SessionUser,
};
use crate::document::filter::{MembershipQuery, PredicateOutcome};
use crate::document::json::Value;

/// The input of a dry run: a caller, an operation and a document.
#[derive(Clone, Copy, Debug)]
pub struct PolicyTrial<'a> {
    /// The caller.
    pub who: &'a Principal,
    /// The operation to test.
    pub operation: AccessOperation,
    /// The existing document, or null for an insert.
    pub before: &'a Value,
    /// The new document of an insert or update.
    pub after: &'a Value,
    /// The time, for `$now`.
    pub now_ms: u64,
}

/// Whether the policies allow an operation, and how a denial is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyOutcome {
    /// The operation is allowed.
    Allowed,
    /// No policy allows the operation for the caller's role: 403, or 401 for anonymous callers.
    Closed,
    /// The caller cannot read the document: lists omit it, and a direct read returns 404.
    Hidden,
    /// The caller can read the document, but cannot make this change: 403.
    Refused,
}

/// The outcome of an operation and its reason.
#[derive(Clone, Debug, PartialEq)]
pub struct TrialVerdict {
    /// The outcome.
    pub outcome: PolicyOutcome,
    /// Whether `using` or `check` decided the outcome.
    pub side: PolicySide,
    /// The results of the policies that were evaluated.
    pub findings: Vec<PolicyResult>,
}

/// Test documents for `$from` lookups, by collection.
pub type TrialDocuments = BTreeMap<String, Vec<Value>>;

impl TrialVerdict {
    /// Whether the operation is allowed.
    pub fn is_allowed(&self) -> bool {
        self.outcome == PolicyOutcome::Allowed
    }

    /// The deciding results: the policy that allows the operation, or all that deny it.
    pub fn deciding(&self) -> Vec<&PolicyResult> {
        // If a permissive policy passes, a denial comes from the failing restrictive policies.
        // Otherwise it comes from the permissive ones.
        let has_permissive_match =
            self.findings.iter().any(|finding| !finding.restrictive && finding.holds);
        match self.is_allowed() {
            true => self
                .findings
                .iter()
                .find(|finding| !finding.restrictive && finding.holds)
                .into_iter()
                .collect(),
            false => self
                .findings
                .iter()
                .filter(|one| !one.holds && one.restrictive == has_permissive_match)
                .collect(),
        }
    }
}

impl fmt::Display for TrialVerdict {
    /// The reason in a sentence.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let deciding = self.deciding();
        match self.outcome {
            PolicyOutcome::Allowed => {
                return match deciding.first() {
                    Some(finding) => write!(f, "allowed by policy {:?}", finding.policy),
                    None if self.side == PolicySide::After => {
                        f.write_str("no policy rejects the write")
                    }
                    None => f.write_str("policies do not apply to this caller"),
                };
            }
            PolicyOutcome::Closed => {
                return f.write_str("no policy allows this operation for this caller");
            }
            PolicyOutcome::Hidden if deciding.is_empty() => {
                return f.write_str("no policy allows this caller to read documents");
            }
            PolicyOutcome::Hidden => f.write_str("the caller cannot read the document: ")?,
            PolicyOutcome::Refused if self.side == PolicySide::After => {
                f.write_str("the new document violates a policy: ")?
            }
            PolicyOutcome::Refused => f.write_str("the caller cannot modify the document: ")?,
        }
        for (at, finding) in deciding.iter().enumerate() {
            let comma = if at == 0 { "" } else { "; " };
            if let Some(sql) = &finding.sql {
                write!(f, "{comma}{:?} requires {sql}", finding.policy)?;
                continue;
            }
            match (&finding.clause, &finding.unmet) {
                (_, Some(unmet)) => write!(f, "{comma}{:?}: {unmet}", finding.policy)?,
                (Some(clause), None) => write!(f, "{comma}{:?} requires {clause}", finding.policy)?,
                (None, None) => write!(f, "{comma}{:?}", finding.policy)?,
            }
        }
        Ok(())
    }
}

impl CollectionPolicies {
    /// Runs `trial` without a database. `$from` lookups read the test documents in `given`.
    ///
    /// # Errors
    /// If a `$from` lookup returns too many values.
    pub fn verdict(
        &self,
        trial: &PolicyTrial<'_>,
        given: &TrialDocuments,
    ) -> Result<TrialVerdict, String> {
        self.verdict_in(trial, &TrialLookup(given))
    }

    pub(crate) fn verdict_in<L: MembershipLookup>(
        &self,
        trial: &PolicyTrial<'_>,
        lookup: &L,
    ) -> Result<TrialVerdict, L::Error> {
        let verdict = |outcome, side, findings| Ok(TrialVerdict { outcome, side, findings });
        if !trial.who.is_bound_by_policies() {
            return verdict(PolicyOutcome::Allowed, PolicySide::Before, Vec::new());
        }
        let rules = |operation, side| self.rules(trial.who, operation, side, trial.now_ms, lookup);
        if rules(trial.operation, PolicySide::Before)?.access().is_closed() {
            return verdict(PolicyOutcome::Closed, PolicySide::Before, Vec::new());
        }
        // The side and the policy results of the latest check, which explain the verdict.
        let mut last = (PolicySide::Before, Vec::new());
        for (side, document) in
            [(PolicySide::Before, trial.before), (PolicySide::After, trial.after)]
        {
            let outcome = check_document(trial.operation, side, |operation| {
                let rules = rules(operation, side)?;
                last = (side, rules.findings(document));
                Ok(match rules.access() {
                    DocumentAccess::Closed => false,
                    DocumentAccess::Open => true,
                    DocumentAccess::Where(filter) => filter.matches(document),
                })
            })?;
            if outcome != PolicyOutcome::Allowed {
                return verdict(outcome, last.0, last.1);
            }
        }
        verdict(PolicyOutcome::Allowed, last.0, last.1)
    }
}

/// Runs a `$from` lookup on the `given` documents. Returns `None` if they lack the collection.
pub(crate) fn lookup_test_values(
    query: &MembershipQuery,
    given: &TrialDocuments,
) -> Result<Option<Vec<Value>>, String> {
    let Some(documents) = given.get(&query.collection) else { return Ok(None) };
    let mut values = Vec::new();
    for document in documents.iter().filter(|document| query.filter.matches(document)) {
        add_values(&query.field, document, &mut values);
    }
    check_values(query, values.len())?;
    Ok(Some(values))
}

struct TrialLookup<'a>(&'a TrialDocuments);

impl MembershipLookup for TrialLookup<'_> {
    type Error = String;

    fn values(&self, query: &MembershipQuery) -> Result<Option<Vec<Value>>, String> {
        lookup_test_values(query, self.0)
    }

    fn prepare_predicate(
        &self,
        _: &CollectionPolicies,
        _: (&Principal, u64),
        _: Arc<str>,
    ) -> Result<PredicateOutcome, String> {
        Err("a `$sql` predicate needs the cluster's tables and functions: test this policy on a \
             running cluster"
            .to_owned())
    }
}

/// The caller that an access token with these claims would identify, for example
/// `{"sub":"ann","role":"editor","app_metadata":{"team":"red"}}`. `null` and `"anon"` mean an
/// anonymous caller.
///
/// # Errors
/// A message for the user if the claims are invalid.
pub fn principal_from_claims(claims: &Value) -> Result<Principal, String> {
    let claims = match claims {
        Value::Null => return Ok(Principal::Anonymous),
        Value::String(role) if role == super::ANON => return Ok(Principal::Anonymous),
        Value::Object(claims) => claims,
        _ => {
            return Err(
                r#"the caller must be `"anon"` or an object of claims, such as `{"sub":"ann","role":"editor"}`"#
                    .to_owned(),
            );
        }
    };
    let mut user = SessionUser {
        id: String::new(),
        session_id: String::new(),
        role: super::AUTHENTICATED.to_owned(),
        operator: None,
        factor: SecondFactor::Absent,
        user: Bytes::new(),
        session: Bytes::new(),
        function_owner: None,
        assumed: None,
    };
    // Build the user and session documents in their stored form.
    let confirmed = ["email_confirmed_ms", "phone_confirmed_ms"];
    let mut account = Vec::from(confirmed.map(|name| (name.to_owned(), Value::from(1_u64))));
    let mut custom = Vec::new();
    let mut session = vec![("aal".to_owned(), Value::from("aal1"))];
    for (name, value) in claims {
        check_variable_name(&format!("$auth.claims.{name}")).map_err(|_| {
            format!(
                "invalid claim {name:?}; expected a name such as sub, role, email, aal or \
                 app_metadata"
            )
        })?;
        let text = || {
            value
                .as_str()
                .map(str::to_owned)
                .ok_or_else(|| format!("claim {name:?} must be a string"))
        };
        match name.as_str() {
            "sub" => user.id = text()?,
            "role" => user.role = text()?,
            "session_id" => user.session_id = text()?,
            "aal" | "amr" => {
                session.retain(|(known, _)| known != name);
                session.push((name.clone(), value.clone()));
            }
            known if CLAIMS.contains(&known) => account.push((name.clone(), value.clone())),
            _ => custom.push((name.clone(), value.clone())),
        }
    }
    session.push((CUSTOM_CLAIMS.to_owned(), Value::Object(custom)));
    if user.id.is_empty() {
        return Err("the `sub` claim (the user ID) is required".to_owned());
    }
    user.operator = (user.role == ADMIN).then_some(OperatorRole::Owner);
    user.user = Value::Object(account).to_bytes().into();
    user.session = Value::Object(session).to_bytes().into();
    Ok(Principal::User(user))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::Limits;
    use crate::document::json::tests::value;
    use crate::prepare;

    fn policies() -> CollectionPolicies {
        let all = [
            r#"{"name":"own","operation":"all","using":{"owner":"$auth.uid"}}"#,
            r#"{"name":"open","operation":"select","roles":["anon","authenticated"],"using":{"open":true}}"#,
            r#"{"name":"team","operation":"update","check":{"title":{"$exists":true}},
                "using":{"team":{"$in":{"$from":"members","field":"team","where":{"user":"$auth.uid"}}}}}"#,
            r#"{"name":"unlocked","operation":"delete","kind":"restrictive","using":{"locked":{"$ne":true}}}"#,
        ];
        let read = |body: &&str| prepare::policy(body.as_bytes(), &Limits::default()).unwrap();
        CollectionPolicies::of(&all.iter().map(read).collect::<Vec<_>>()).unwrap()
    }

    /// The outcome of an operation and its reason.
    fn check(
        who: &str,
        operation: AccessOperation,
        before: &str,
        after: &str,
    ) -> (PolicyOutcome, String) {
        let who = principal_from_claims(&value(who)).unwrap();
        let given = TrialDocuments::from([(
            "members".to_owned(),
            vec![value(r#"{"user":"bob","team":"red"}"#)],
        )]);
        let (before, after) = (value(before), value(after));
        let trial = PolicyTrial { who: &who, operation, before: &before, after: &after, now_ms: 0 };
        let verdict = policies().verdict(&trial, &given).unwrap();
        (verdict.outcome, verdict.to_string())
    }

    #[test]
    fn policy_trial_names_the_deciding_clause() {
        use AccessOperation::{Delete, Insert, Select, Update};
        use PolicyOutcome::{Allowed, Closed, Hidden, Refused};
        let (ann, bob) = (r#"{"sub":"ann"}"#, r#"{"sub":"bob"}"#);
        let (mine, shared) = (r#"{"owner":"ann"}"#, r#"{"open":true,"team":"red"}"#);
        let hidden = r#"the caller cannot read the document: "own" requires {"owner":{"$eq":"bob"}}; "open" requires {"open":{"$eq":true}}"#;
        let wrong = r#"the new document violates a policy: "own" requires {"owner":{"$eq":"bob"}}"#;
        let untitled = format!(r#"{wrong}; "team" requires {{"title":{{"$exists":true}}}}"#);
        let locked =
            r#"the caller cannot modify the document: "unlocked" requires {"locked":{"$ne":true}}"#;
        let closed = "no policy allows this operation for this caller";
        for (who, operation, before, after, outcome, reason) in [
            (ann, Select, mine, "null", Allowed, r#"allowed by policy "own""#),
            (bob, Select, mine, "null", Hidden, hidden),
            ("null", Insert, "null", mine, Closed, closed),
            (ann, Insert, "null", mine, Allowed, r#"allowed by policy "own""#),
            (bob, Insert, "null", mine, Refused, wrong),
            (bob, Update, mine, mine, Hidden, hidden),
            (bob, Update, shared, r#"{"title":"x"}"#, Allowed, r#"allowed by policy "team""#),
            (bob, Update, shared, "{}", Refused, &*untitled),
            (ann, Delete, r#"{"owner":"ann","locked":true}"#, "null", Refused, locked),
            (
                r#"{"sub":"eve","role":"admin"}"#,
                Delete,
                mine,
                "null",
                Allowed,
                "policies do not apply to this caller",
            ),
        ] {
            let found = check(who, operation, before, after);
            assert_eq!(found, (outcome, reason.to_owned()), "{who} {operation:?} {before} {after}");
        }
    }

    #[test]
    fn policy_trial_reads_callers_from_claims() {
        assert_eq!(principal_from_claims(&value("\"anon\"")), Ok(Principal::Anonymous));
        for bad in ["1", "\"ann\"", "{}", r#"{"sub":"a","":"red"}"#, r#"{"sub":1}"#] {
            assert!(principal_from_claims(&value(bad)).is_err(), "{bad}");
        }
    }
}
