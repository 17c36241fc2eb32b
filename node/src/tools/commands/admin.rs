//! `aerodb admin create | reset-password | rotate-keys | new-service-key`: admins, the keys of
//! everybody's tokens, and a new service key.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::service_key::{self, NewServiceKeyArgs};
use crate::shared::accounts::{USERS, generated, given_password, new_admin, with_words};
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, segment};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::secret::Secret;

/// Commands for admins.
#[derive(Debug, Subcommand)]
pub(crate) enum AdminCommand {
    /// Create an admin account
    Create(NewAdminArgs),
    /// Reset a user's password and revoke all their sessions
    ResetPassword(AdminArgs),
    /// Rotate the keys that sign tokens, email links and signed URLs
    RotateKeys(RotateKeysArgs),
    /// Create a service key without authenticating, for example after losing all keys. Run this
    /// command as root on a node's host
    NewServiceKey(NewServiceKeyArgs),
}

/// A new admin.
#[derive(Debug, Args)]
pub(crate) struct NewAdminArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Operator role: owner, developer, support or viewer
    #[arg(long, value_name = "ROLE", default_value = "owner")]
    role: String,
}

/// How keys are replaced.
#[derive(Debug, Args)]
pub(crate) struct RotateKeysArgs {
    /// Also revoke all sessions, email links and signed URLs, for example after a leak
    #[arg(long)]
    revoke: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The admin.
#[derive(Debug, Args)]
pub(crate) struct AdminArgs {
    /// Email address of the account
    email: String,
    /// File that contains the password [default: AERODB_ADMIN_PASSWORD, or a generated password
    /// that is shown once]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    connect: ConnectArgs,
}

async fn rotate_keys(args: &RotateKeysArgs, output: CommandOutput) -> anyhow::Result<()> {
    let client = args.connect.client()?;
    client.send(&ApiRequest::post("/admin/signing-keys")).await?;
    let secret = ApiRequest::post("/admin/token-secret").json(&json!({ "revoke": args.revoke }))?;
    client.send(&secret).await?;
    Ok(output.result(&json!({ "revoked": args.revoke }), || {
        match args.revoke {
            true => {
                "rotated the keys: email links and signed URLs are now invalid, and all sessions \
                 expire within an hour"
            }
            false => {
                "rotated the keys; existing sessions, email links and signed URLs remain valid"
            }
        }
        .to_owned()
    })?)
}

/// Does what was asked.
pub(crate) async fn run(command: AdminCommand, output: CommandOutput) -> anyhow::Result<()> {
    let (args, role) = match &command {
        AdminCommand::Create(args) => (&args.admin, Some(args.role.as_str())),
        AdminCommand::ResetPassword(args) => (args, None),
        AdminCommand::RotateKeys(args) => return rotate_keys(args, output).await,
        AdminCommand::NewServiceKey(args) => return service_key::create(args, output).await,
    };
    let client = args.connect.client()?;
    let given = match &args.password_file {
        Some(path) => Some(Secret::from_file(path)?),
        None => given_password(),
    };
    let password = given.clone().unwrap_or_else(generated);
    let call = match role {
        Some(role) => new_admin(&args.email, &password, role)?,
        None => {
            let id = find(&client, &args.email).await?;
            ApiRequest::put(format!("{USERS}/{}", segment(&id)))
                .json(&json!({ "password": password.expose() }))?
        }
    };
    let user: Value = client.send(&with_words(call)).await?.json()?;
    for warning in user["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        output.note(format!("warning: {warning}"));
    }
    let mut result = json!({ "id": user["id"], "email": user["email"], "role": user["role"] });
    if given.is_none() {
        result["password"] = password.expose().into();
    }
    Ok(output.result(&result, || {
        let done = if role.is_some() { "created the admin" } else { "changed the password of" };
        let shown = match given {
            Some(_) => String::new(),
            None => format!("\npassword: {}\nIt will not be shown again.", password.expose()),
        };
        format!("{done} {}{shown}", args.email)
    })?)
}

/// The id of the user with this address.
async fn find(client: &ClusterClient, email: &str) -> anyhow::Result<String> {
    let wanted = email.trim().to_lowercase();
    let call = ApiRequest::get(USERS).query("filter", wanted.as_str()).query("per_page", "1000");
    let found: Value = client.send(&with_words(call)).await?.json()?;
    let users = found["users"].as_array().into_iter().flatten();
    let user = { users }.find(|user| user["email"] == wanted.as_str());
    let id = user.and_then(|user| user["id"].as_str()).map(str::to_owned);
    Ok(id.ok_or_else(|| {
        UserError::failed(format!("no user has the email address {email}"))
            .remedy("create an admin with `aerodb admin create`")
    })?)
}
