//! Feature levels (A9), which restrict what can be written while some members run an older binary.

/// The error code for a feature that needs all members to be upgraded.
pub const UPGRADE_UNFINISHED: &str = "upgrade_unfinished";

/// Fails if the cluster's feature level is below `needed`. `what` names the feature at the start of
/// the message.
///
/// # Errors
/// The detail of an [`UPGRADE_UNFINISHED`] refusal.
pub fn check(in_force: u32, needed: u32, what: &str) -> Result<(), String> {
    if in_force >= needed {
        return Ok(());
    }
    Err(format!(
        "{what} requires feature level {needed}, but the cluster is at level {in_force} because a \
         node still runs an older version. Upgrade that node (see GET /cluster), then retry"
    ))
}

/// Fails if `definitions` use a feature that nodes at `level` do not enforce. The node that plans
/// the definitions must call this as well as the leader, because an older leader would drop the
/// fields that it does not know.
///
/// # Errors
/// As [`check`].
pub fn check_definitions(
    level: u32,
    definitions: Option<&aerodb_proto::SqlDefinitions>,
) -> Result<(), String> {
    if definitions.is_some_and(|it| it.functions.iter().any(|function| function.owner.is_some())) {
        check(level, aerodb_proto::FEATURE_LEVEL_10, "A function that a custom role owns")?;
    }
    if definitions.is_some_and(|it| it.login_access.is_some()) {
        check(level, aerodb_proto::FEATURE_LEVEL_11, "A login role or an owner")?;
    }
    if definitions.is_some_and(|it| !it.event_triggers.is_empty()) {
        check(level, aerodb_proto::FEATURE_LEVEL_10, "An event trigger")?;
    }
    if let Some(settings) = definitions.and_then(|it| it.api_settings.as_ref())
        && (settings.exposes_connection_objects.is_some() || !settings.private_logins.is_empty())
    {
        let what = "The setting aerodb.expose_connection_objects";
        check(level, aerodb_proto::FEATURE_LEVEL_11, what)?;
    }
    let has_parameter_defaults = definitions.is_some_and(|it| {
        !it.parameter_defaults.is_empty()
            || !(it.postgres_rules || it.statement_timeouts_ms.is_empty())
    });
    if has_parameter_defaults {
        check(level, aerodb_proto::FEATURE_LEVEL_11, "A default parameter of connections")?;
    }
    let is_on_sessions = |trigger: &String| {
        let name = || aerodb_sql::SqlStatement::parse(trigger).ok()?.created_name();
        level < aerodb_proto::FEATURE_LEVEL_11
            && name().is_some_and(|it| it.schema == "auth" && it.name == "sessions")
    };
    if definitions.is_some_and(|it| it.service_triggers.iter().any(is_on_sessions)) {
        check(level, aerodb_proto::FEATURE_LEVEL_11, "A trigger on auth.sessions")?;
    }
    let sets_time_zone = |function: &aerodb_proto::SqlFunctionSource| {
        level < aerodb_proto::FEATURE_LEVEL_9
            && function.source.to_ascii_lowercase().contains("timezone")
            && aerodb_sql::SqlStatement::parse(&function.source).is_ok_and(|it| it.sets_time_zone())
    };
    let is_on_other_auth_table = |trigger: &String| {
        let name = || aerodb_sql::SqlStatement::parse(trigger).ok()?.created_name();
        level < aerodb_proto::FEATURE_LEVEL_9
            && name().is_some_and(|it| it.schema == "auth" && it.name != "users")
    };
    let what = match definitions {
        Some(it) if it.functions.iter().any(sets_time_zone) => "SET timezone on a function",
        Some(it) if it.service_triggers.iter().any(is_on_other_auth_table) => {
            "A trigger on auth.identities or auth.mfa_factors"
        }
        Some(it) if it.api_settings.is_some() => "This API setting",
        Some(it) if it.postgres_rules => "Changing SQL definitions",
        Some(it) if !it.roles.is_empty() => "Revoking a role from authenticator",
        _ => return Ok(()),
    };
    check(level, aerodb_proto::FEATURE_LEVEL_9, what)
}
