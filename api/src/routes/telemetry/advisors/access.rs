//! Lists the production-readiness issues about access that was probably granted by accident.

use aerodb_ddl::{SchemaAdvisor, SchemaFinding};
use aerodb_engine::StateView;

use aerodb_api_core::readiness::{ReadinessIssue, ReadinessKind};
use aerodb_api_http::error::Problem;

/// The maximum length of the list of objects in an issue's title. The suggested SQL statement in
/// its detail still names all of them.
const NAMES_BYTES_MAX: usize = 80;

pub(super) fn list_issues(
    view: &StateView,
    advisor: &SchemaAdvisor<'_>,
) -> Result<Vec<ReadinessIssue>, Problem> {
    let open_objects = advisor.list_open_objects().map_err(Problem::internal)?;
    let mut issues: Vec<_> = open_objects.into_iter().map(describe_open_objects).collect();
    for user in aerodb_api_auth::list_logins_exceeding_roles(view)? {
        issues.push(ReadinessIssue::new(
            ReadinessKind::LoginRoles,
            format!("The login {user} has more rights than the SQL role {user}"),
            "The role's privileges and policies do not restrict its connections. Revoke its key, \
             create a login with another name, and use SET ROLE.",
        ));
    }
    Ok(issues)
}

fn describe_open_objects(finding: SchemaFinding) -> ReadinessIssue {
    let mut names = finding.object;
    if names.len() > NAMES_BYTES_MAX {
        names.truncate(names.floor_char_boundary(NAMES_BYTES_MAX));
        names.push('…');
    }
    ReadinessIssue::new(
        ReadinessKind::OpenObjects,
        format!("Anonymous callers can use {names}"),
        format!(
            "No row-level security applies, and the HTTP API needs no key. Unless clients need \
             this access, run `{};`",
            finding.sql.unwrap_or_default()
        ),
    )
}
