//! Translates row-level security into *native* policies, which are those of collections and have
//! JSON filters as conditions. `USING (owner = auth.uid())` becomes `{"owner": "$auth.uid"}`.
//!
//! Each SQL policy is translated once for each of its roles. For `anon`, `auth.uid()` is null, so
//! the example admits nothing and needs no policy. Roles with equal results share a policy.
//!
//! A condition that no filter expresses exactly becomes a *predicate*, which the SQL interpreter
//! evaluates for each row. If that is impossible too, the translation fails closed: a permissive
//! policy admits nothing, and a restrictive one denies everything.

mod binding;
mod cache;
mod claims;
mod closed_access;
mod column_grants;
mod decide;
mod denials;
mod facts;
mod fields;
mod formula;
mod grants;
mod joins;
mod lookup;
mod operators;
mod partial_indexes;
mod predicates;
mod recursion;
mod restrictions;
mod subqueries;
mod translator;
mod updates;
mod values;
mod visibility;

use std::collections::BTreeSet;

use aerodb_engine::policy::READABLE_POLICY;
use aerodb_proto::{Policy, PolicyOperation};

pub(crate) use closed_access::list_closed_access;
pub(crate) use facts::{DatabaseFacts, UnknownFunction, list_inherited_roles};
pub(crate) use grants::TableAccess;
pub(super) use partial_indexes::translate_index_condition;
pub(crate) use restrictions::{AccessRestriction, restrict_access};
pub(crate) use translator::FilterUse;

use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::table_parts::{PolicyStatement, ROW_OPERATIONS};
use crate::translation::layout::TableLayout;
use facts::{CallerClass, Refusal};
use formula::{Formula, about_roles};
use predicates::PolicyTranslation;
use updates::readable_updates;
use visibility::is_for;

/// What to do about a statement of a migration file that is skipped.
pub(crate) const USE_DUMP: &str =
    "run the migrations in PostgreSQL, then migrate from a dump of that database or from its URL";
/// The maximum length of a native policy's name.
const NAME_BYTES_MAX: usize = 64;
/// The maximum number of policies on a collection.
const POLICIES_MAX: usize = 64;

/// Roles that bypass policies, or that no user signs in with.
pub(crate) const SERVICE_ROLES: [&str; 8] = [
    "service_role",
    "postgres",
    "supabase_admin",
    "supabase_auth_admin",
    "supabase_storage_admin",
    "authenticator",
    "dashboard_user",
    "supabase_read_only_user",
];

/// All native policies of a table: for its rows, its columns and its schema.
pub(crate) fn translate_access(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    access: &TableAccess,
    notes: &mut Vec<PlanNote>,
) -> Vec<Policy> {
    let mut policies = if table.has_row_security {
        translate_policies(facts, table, access, notes)
    } else {
        let (policies, note) = grants::open_table(table, access);
        notes.push(note);
        policies
    };
    column_grants::add_field_policies(table, access, &mut policies);
    closed_access::hide_unexposed(access, &mut policies);
    policies
}

/// Translates a table's SQL policies. Each one that cannot be translated adds to `notes`.
fn translate_policies(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    access: &TableAccess,
    notes: &mut Vec<PlanNote>,
) -> Vec<Policy> {
    let mut native_policies = Vec::new();
    for policy in &table.policies {
        let rules = translate_for_each_role(facts, table, access, policy, notes);
        for (roles, rules) in rules {
            for rule in rules {
                let native = Policy { restrictive: policy.restrictive, ..rule.permit(&roles) };
                add_policy(&mut native_policies, &policy.name, native);
            }
        }
    }
    // An updated row must also satisfy the read policies.
    for (role, rule) in readable_updates(facts, table, access) {
        add_policy(&mut native_policies, READABLE_POLICY, rule.require(&[role]));
    }
    if !access.is_granted()
        && table.policies.iter().any(|policy| !policy.restrictive)
        && native_policies.iter().all(|policy| policy.restrictive)
    {
        notes.push(PlanNote {
            kind: NoteKind::Differs,
            cause: NoteCause::Informational,
            subject: NoteSubject::Policies(table.key.name.clone()),
            place: table.place.clone(),
            text: "the app's callers have no privileges on the table, so its policies allow no \
                 access"
                .to_owned(),
            advice: "write policies for the collection if users need access".to_owned(),
        });
    }
    if native_policies.len() > POLICIES_MAX {
        let text = format!(
            "{} policies exceed the limit of {POLICIES_MAX} per collection, so none are created",
            native_policies.len()
        );
        notes.push(PlanNote {
            kind: NoteKind::Missing,
            cause: NoteCause::Other,
            subject: NoteSubject::Policies(table.key.name.clone()),
            place: table.place.clone(),
            text,
            advice: "merge policies for the same operation".to_owned(),
        });
        native_policies.clear();
    }
    native_policies
}

/// Translates `policy` for each of its roles. Returns each distinct result with its roles.
fn translate_for_each_role(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    access: &TableAccess,
    policy: &PolicyStatement,
    notes: &mut Vec<PlanNote>,
) -> Vec<(Vec<String>, Vec<PolicyRule>)> {
    let mut rules: Vec<(Vec<String>, Vec<PolicyRule>)> = Vec::new();
    let mut refused: Vec<(Refusal, Vec<String>)> = Vec::new();
    for caller in list_callers(policy, notes) {
        let role = caller.role().to_owned();
        let translated = match translate_policy(facts, table, policy, &caller) {
            Ok(translated) if policy.restrictive => translated,
            Ok(translated) => limit_to_grants(facts, access, policy, &role, translated),
            Err(refusal) => {
                // No note is needed if the role is denied before the policy is evaluated.
                if !facts.has_interpreter() || can_reach_policy(access, policy, &role) {
                    // Roles that fail for the same reason share one note.
                    match refused.iter_mut().find(|(known, _)| known.text == refusal.text) {
                        Some((_, roles)) => roles.push(role.clone()),
                        None => refused.push((refusal, vec![role.clone()])),
                    }
                }
                // Fail closed: a restrictive policy denies all rows, a permissive one adds none.
                let rule = PolicyRule::new(&policy.operation, Formula::NEVER);
                if policy.restrictive { vec![rule] } else { Vec::new() }
            }
        };
        match rules.iter_mut().find(|(_, known)| *known == translated) {
            Some((roles, _)) => roles.push(role),
            None => rules.push((vec![role], translated)),
        }
    }
    notes.extend(refused.iter().map(|(refusal, roles)| {
        if facts.has_interpreter() {
            build_policy_note(policy, &refusal.text, &refusal.advice)
        } else {
            report_untranslated(policy, refusal, roles)
        }
    }));
    rules
}

/// Whether `role` is granted an operation to which `policy` applies.
fn can_reach_policy(access: &TableAccess, policy: &PolicyStatement, role: &str) -> bool {
    ROW_OPERATIONS.iter().any(|operation| {
        ["all", *operation].contains(&policy.operation.as_str()) && access.allows(role, operation)
    })
}

/// Limits the `rules` of a permissive `policy` to the operations that `role` is granted, because
/// collections have no grants of their own.
fn limit_to_grants(
    facts: &DatabaseFacts<'_>,
    access: &TableAccess,
    policy: &PolicyStatement,
    role: &str,
    rules: Vec<PolicyRule>,
) -> Vec<PolicyRule> {
    // On a plain collection, a policy for `authenticated` applies to all users, but in PostgreSQL
    // it excludes those who have a custom role.
    let role_condition = if role == "authenticated" && !facts.has_interpreter() {
        let other_roles = facts.user_roles.iter().filter(|it| !is_for(policy, it));
        let is_wanted = false;
        about_roles(other_roles, is_wanted)
    } else {
        Formula::ALWAYS
    };
    let granted = rules.into_iter().flat_map(|rule| access.bound(rule, role));
    granted.map(|rule| rule.restrict_to(&role_condition)).collect()
}

/// What a policy allows one class of callers.
#[derive(Clone, Debug, PartialEq)]
struct PolicyRule {
    operation: String,
    /// The condition on existing rows. An insert has none.
    using: Option<Formula>,
    /// The condition on new rows. If it is `None`, `using` applies to them.
    check: Option<Formula>,
}

impl PolicyRule {
    /// Adds `condition` to both conditions of the rule.
    fn restrict_to(self, condition: &Formula) -> Self {
        let add_condition = |rule: Option<Formula>| Some(Formula::all([rule?, condition.clone()]));
        Self { using: add_condition(self.using), check: add_condition(self.check), ..self }
    }

    fn new(operation: &str, using: Formula) -> Self {
        Self { operation: operation.to_owned(), using: Some(using), check: None }
    }

    /// The rule as a permissive policy without a name.
    fn permit(&self, roles: &[impl AsRef<str>]) -> Policy {
        let operation = match self.operation.as_str() {
            "select" => PolicyOperation::Select,
            "insert" => PolicyOperation::Insert,
            "update" => PolicyOperation::Update,
            "delete" => PolicyOperation::Delete,
            _ => PolicyOperation::All,
        };
        let encode = |rule: Option<&Formula>| {
            rule.map(|rule| rule.to_filter().to_string()).unwrap_or_default()
        };
        Policy {
            operation: operation.into(),
            roles: roles.iter().map(|role| role.as_ref().to_owned()).collect(),
            using: encode(self.using.as_ref().or(self.check.as_ref())).into(),
            check: encode(self.check.as_ref()).into(),
            ..Policy::default()
        }
    }

    /// The rule as a restrictive policy without a name.
    fn require(&self, roles: &[&str]) -> Policy {
        Policy { restrictive: true, ..self.permit(roles) }
    }
}

/// Whether `role` is valid as the custom role of a user.
pub(crate) fn is_user_role(role: &str) -> bool {
    role.len() <= NAME_BYTES_MAX
        && role.starts_with(|character: char| character.is_ascii_lowercase())
        && role.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'))
        && !SERVICE_ROLES.contains(&role)
        && !matches!(role, "public" | "anon" | "authenticated" | "admin" | "service")
}

/// Whether a native policy can name this custom role.
pub(crate) fn is_policy_role(role: &str) -> bool {
    let reserved = ["users", "all", "everyone", "anonymous", "authenticated_user"];
    is_user_role(role) && !reserved.contains(&role)
}

/// The roles that `policies` name and that users can have, besides `authenticated`.
pub(crate) fn list_user_roles<'p>(
    policies: impl Iterator<Item = &'p PolicyStatement>,
) -> BTreeSet<String> {
    let named = policies.flat_map(|policy| &policy.roles);
    named.filter(|role| *role != "authenticated" && is_user_role(role)).cloned().collect()
}

/// The note for a custom role, in the plan for plain collections.
pub(crate) fn describe_user_role(role: &str) -> PlanNote {
    let text = "policies for `authenticated` do not apply to them";
    PlanNote::new(NoteKind::Differs, NoteSubject::RoleUsers(role.to_owned()), text).advise(
        "if the role is a member of `authenticated` in the source, remove `$auth.role` from \
         these policies",
    )
}

/// The classes of callers that a policy is for.
fn list_callers(policy: &PolicyStatement, notes: &mut Vec<PlanNote>) -> Vec<CallerClass> {
    let mut callers = Vec::new();
    if is_for(policy, "anon") {
        callers.push(CallerClass::Anonymous);
    }
    if is_for(policy, "authenticated") {
        callers.push(CallerClass::User("authenticated".to_owned()));
    }
    let others = policy.roles.iter().map(String::as_str);
    for role in others.filter(|role| !matches!(*role, "public" | "anon" | "authenticated")) {
        if SERVICE_ROLES.contains(&role) {
            // The service key may do everything anyway.
        } else if is_policy_role(role) {
            callers.push(CallerClass::User(role.to_owned()));
        } else {
            let users = CallerClass::User("authenticated".to_owned());
            if policy.restrictive && !callers.contains(&users) {
                // No native policy can name the role, so the restriction applies to all users.
                callers.push(users);
            }
            let text = format!(
                "the policy applies to the role {role:?}, which is not a valid user role in \
                 AeroDB"
            );
            notes.push(build_policy_note(
                policy,
                &text,
                "assign these users another role, and list it in the policy",
            ));
        }
    }
    callers
}

/// Translates one policy for one class of callers.
fn translate_policy(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    policy: &PolicyStatement,
    caller: &CallerClass,
) -> Result<Vec<PolicyRule>, Refusal> {
    if let Some(reason) = &policy.unknown {
        return Err(Refusal { text: reason.clone(), advice: USE_DUMP.to_owned() });
    }
    let translation = PolicyTranslation { facts, table, caller };
    if !sees_own_statement(facts, table, policy) {
        return translation.try_translations(|translate| build_rules(policy, translate));
    }
    // The policy must see the rows that its own statement has written. A filter's lookup sees the
    // state before the statement, so the rules for writes use predicates.
    let mut rules = Vec::new();
    for operation in
        ROW_OPERATIONS.into_iter().filter(|it| ["all", *it].contains(&&*policy.operation))
    {
        let check = policy.check.clone().or_else(|| policy.using.clone());
        let single = PolicyStatement { operation: operation.to_owned(), check, ..policy.clone() };
        rules.extend(if operation == "select" {
            translation.try_translations(|translate| build_rules(&single, translate))?
        } else {
            build_rules(&single, |text| translation.build_predicate(text))?
        });
    }
    Ok(rules)
}

/// Whether the result of a write policy can change while a statement writes rows.
fn sees_own_statement(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    policy: &PolicyStatement,
) -> bool {
    if !facts.has_interpreter() || policy.operation == "select" {
        return false;
    }
    let catalog = facts.catalog;
    let Some(written) = catalog.table(&table.key.schema, &table.key.name) else { return false };
    policy.using.iter().chain(&policy.check).any(|source| {
        catalog.can_see_own_writes(&facts.bind_condition(table, source).uses.functions, written)
    })
}

/// Translates both conditions of `policy`. There are several rules if alternatives must be
/// separated because they use variables that a caller can lack; see [`Formula::branches`].
fn build_rules(
    policy: &PolicyStatement,
    translate: impl Fn(&str) -> Result<Formula, Refusal>,
) -> Result<Vec<PolicyRule>, Refusal> {
    let translate_clause = |text: &Option<String>| text.as_deref().map(&translate).transpose();
    let using = translate_clause(&policy.using)?;
    let check = translate_clause(&policy.check)?;
    // An omitted condition neither admits nor denies anything.
    let neutral = if policy.restrictive { Formula::ALWAYS } else { Formula::NEVER };
    let (using, check) = match policy.operation.as_str() {
        "insert" => (None, Some(check.unwrap_or(neutral))),
        "select" | "delete" => (Some(using.unwrap_or(neutral)), None),
        _ => {
            // A rule without a check applies `USING` to new rows, so an equal check is redundant.
            let check = check.filter(|check| Some(check) != using.as_ref());
            (Some(using.unwrap_or(neutral)), check)
        }
    };

    let too_many = || {
        Refusal::of(
            &policy.name,
            "the policy has too many conditions on optional user attributes, such as metadata",
        )
    };
    let list_alternatives = |condition: Option<Formula>| match condition {
        Some(condition) => condition.branches().ok_or_else(too_many),
        None => Ok(Vec::new()),
    };
    let mut using = list_alternatives(using)?;
    let mut check = list_alternatives(check)?;
    // Restrictive policies are combined with `AND`, so they cannot express alternatives.
    if policy.restrictive && (using.len() > 1 || check.len() > 1) {
        return Err(too_many());
    }

    // The alternatives of `USING` and `WITH CHECK` are paired up. The shorter list is padded with a
    // condition that admits nothing.
    let count = using.len().max(check.len());
    if !using.is_empty() && !check.is_empty() {
        using.resize(count, Formula::NEVER);
        check.resize(count, Formula::NEVER);
    }
    let rules = (0..count).map(|position| PolicyRule {
        operation: policy.operation.clone(),
        using: using.get(position).cloned(),
        check: check.get(position).cloned(),
    });

    // Rules without any effect are omitted.
    let no_effect = if policy.restrictive { Formula::ALWAYS } else { Formula::NEVER };
    let has_no_effect =
        |side: &Option<Formula>| side.as_ref().is_none_or(|side| *side == no_effect);
    Ok(rules.filter(|rule| !(has_no_effect(&rule.using) && has_no_effect(&rule.check))).collect())
}

/// Adds `policy` under `name`, or under a similar name if that one is invalid or taken.
fn add_policy(policies: &mut Vec<Policy>, name: &str, policy: Policy) {
    let name = name_policy(name, |name| policies.iter().any(|known| known.name == name));
    policies.push(Policy { name, ..policy });
}

/// Makes `name` valid for a native policy, and appends a number if it is taken.
pub(crate) fn name_policy(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let allowed = |character: char| {
        if character.is_control() || "/\\?#%".contains(character) { '-' } else { character }
    };
    let name: String = name.chars().map(allowed).collect();
    let truncate = |text: &str, bytes_max: usize| {
        text[..text.floor_char_boundary(bytes_max)].trim().to_owned()
    };
    let mut candidate = truncate(&name, NAME_BYTES_MAX);
    if candidate.is_empty() || matches!(&*candidate, "." | "..") {
        candidate = "policy".to_owned();
    }
    let base = candidate.clone();
    for number in 2.. {
        if !is_taken(&candidate) {
            break;
        }
        let end = format!(" {number}");
        candidate = format!("{}{end}", truncate(&base, NAME_BYTES_MAX - end.len()));
    }
    candidate
}

/// The note that a policy could not be translated, with the consequences for `roles`.
fn report_untranslated(policy: &PolicyStatement, refusal: &Refusal, roles: &[String]) -> PlanNote {
    let callers = roles.iter().map(|role| describe_callers(role));
    let callers = callers.collect::<Vec<_>>().join(" and ");
    let action = match policy.operation.as_str() {
        "select" => "read",
        "insert" => "create",
        "update" => "change",
        "delete" => "delete",
        _ => "read or write",
    };
    let allowed = if policy.restrictive {
        "nothing in this collection"
    } else {
        "only what other policies allow"
    };
    let text = format!("{}. As a result, {callers} can {action} {allowed}", refusal.text);
    let advice = match refusal.advice.as_str() {
        "" => "write an equivalent policy, and test it with `aerodb policy test`",
        advice => advice,
    };
    build_policy_note(policy, &text, advice)
}

/// What the report calls the callers with a role.
fn describe_callers(role: &str) -> String {
    match role {
        "anon" => "unauthenticated callers".to_owned(),
        "authenticated" => "users".to_owned(),
        other => format!("users with the role {other:?}"),
    }
}

fn build_policy_note(policy: &PolicyStatement, text: &str, advice: &str) -> PlanNote {
    PlanNote {
        kind: NoteKind::Missing,
        cause: NoteCause::Other,
        subject: NoteSubject::Policy(policy.name.clone()),
        place: policy.place.clone(),
        text: text.to_owned(),
        advice: advice.to_owned(),
    }
}
