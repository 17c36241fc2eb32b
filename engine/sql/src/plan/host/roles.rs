//! [`RoleHost`], the host capability for switching roles, and its fallback for the hosts that
//! implement `WithoutRoles`.

use crate::base::SqlResult;
use crate::catalog::SqlTable;
use crate::plan::host::SqlCaller;

/// Runs code as a role other than the caller.
pub trait RoleHost {
    /// Whether the running code has only the privileges of `service_role`. This is false in a
    /// script that is sent with the service key, which has the database owner's rights.
    fn is_service_request(&self) -> bool;

    /// Whether the caller can read redacted definitions without having the owner's rights.
    fn can_list_definitions(&self) -> bool;

    /// The custom role whose privileges and policies replace the caller's, because one of its
    /// `security definer` functions is running. [`super::SqlHost::set_definer`] takes precedence.
    fn function_owner(&self) -> Option<&str>;

    /// The roles whose privileges apply while the code runs as a function's owner, or as a role
    /// that no API client can have. Otherwise `None`.
    fn list_role_grantees(&self) -> Option<&[String]>;

    /// Whether row-level security limits [`Self::function_owner`] on `table`.
    fn has_role_policies(&self, table: &SqlTable) -> bool;

    /// Changes [`Self::function_owner`].
    fn set_function_owner(&mut self, role: Option<&str>) -> SqlResult<()>;

    /// Switches to the role and JWT claims of `caller`. `None` restores the original caller.
    fn assume_caller(&mut self, caller: Option<&SqlCaller>) -> SqlResult<()>;
}

/// A host that has only its caller, and refuses to switch roles.
pub trait WithoutRoles {}

impl<Host: WithoutRoles> RoleHost for Host {
    fn is_service_request(&self) -> bool {
        false
    }

    fn can_list_definitions(&self) -> bool {
        false
    }

    fn function_owner(&self) -> Option<&str> {
        None
    }

    fn list_role_grantees(&self) -> Option<&[String]> {
        None
    }

    fn has_role_policies(&self, _: &SqlTable) -> bool {
        false
    }

    fn set_function_owner(&mut self, _: Option<&str>) -> SqlResult<()> {
        refuse!(
            "calling a security definer function of a custom role while definitions are planned",
            "Call it in a separate statement."
        )
    }

    fn assume_caller(&mut self, caller: Option<&SqlCaller>) -> SqlResult<()> {
        if caller.is_some() {
            refuse!("setting the role in this context", "Set it in a statement of its own.");
        }
        Ok(())
    }
}
