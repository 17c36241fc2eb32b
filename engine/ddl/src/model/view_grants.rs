//! The privileges on a view. Its record lists the roles with `SELECT` in `grantees`, and the other
//! privileges in `write_grants`, as strings such as `"insert anon"`.

use aerodb_proto::SqlViewSource;

/// Grants or revokes `grants`, which are pairs of a role and an operation.
pub(crate) fn change_grants(
    view: &mut SqlViewSource,
    grants: &[(String, &'static str)],
    is_granted: bool,
) {
    for (role, operation) in grants {
        let (entries, entry) = if *operation == "select" {
            (&mut view.grantees, role.clone())
        } else {
            (&mut view.write_grants, format!("{operation} {role}"))
        };
        entries.retain(|known| *known != entry);
        entries.extend(is_granted.then_some(entry));
        entries.sort();
    }
}

/// All privileges on a view, as pairs of a role and an operation.
pub(crate) fn list_view_grants(view: &SqlViewSource) -> Vec<(String, &'static str)> {
    let mut grants: Vec<_> = view.grantees.iter().map(|role| (role.clone(), "select")).collect();
    for (written, role) in view.write_grants.iter().filter_map(|entry| entry.split_once(' ')) {
        let operation = super::table_parts::ROW_OPERATIONS.into_iter().find(|it| *it == written);
        grants.extend(operation.map(|it| (role.to_owned(), it)));
    }
    grants
}
