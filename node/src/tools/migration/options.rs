//! Options of `aerodb move`.

use std::path::PathBuf;

use aerodb_migration::ProjectPlan;
use clap::{Args, ValueEnum};

use crate::shared::client::ConnectArgs;
use crate::shared::exit::UserError;
use crate::tools::supabase_config::RemoteArgs;

/// What to do with the records that an earlier run has migrated, and that the source no longer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum DeletedRecords {
    /// Delete them in the cluster too
    Remove,
    /// Keep them, because they came from another source or this one is partial
    Keep,
}

/// Arguments of `aerodb move`.
#[derive(Debug, Args)]
#[command(
    after_help = r#"Prints a report of what migrates unchanged, what changes and what cannot be migrated. Nothing is written until you confirm.
Run the same command again to resume an interrupted migration or to copy later changes from the source.

Examples:
  aerodb move schema.sql data.sql
  aerodb move postgres://postgres:password@db.example:5432/postgres --storage https://PROJECT.supabase.co/storage/v1/s3
  aerodb move pb_data
  aerodb move dump/app --only orders,customers --yes"#
)]
pub(crate) struct MoveCommand {
    /// PostgreSQL dump files, a postgres:// connection string, a PocketBase pb_data directory, or a
    /// mongodump directory or archive
    #[arg(value_name = "SOURCE", required = true)]
    pub(super) sources: Vec<String>,
    /// Location of the project's files, if the source contains only their names: s3://bucket/folder
    /// or the https:// URL of an S3 endpoint. Credentials are read from AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "URL")]
    pub(super) storage: Option<String>,
    /// Directory of the project's functions [default: supabase/functions next to the source]
    #[arg(long, value_name = "DIR")]
    pub(super) functions: Option<PathBuf>,
    /// Migrate only these collections; skip users, files and functions
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "without")]
    pub(super) only: Vec<String>,
    /// Migrate everything except these collections
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(super) without: Vec<String>,
    /// Proceed although these triggers, which restrict account changes, cannot be migrated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(super) allow_lost_trigger: Vec<String>,
    /// Proceed although MFA or other sign-in restrictions of the source cannot be migrated
    #[arg(long)]
    pub(super) allow_weaker_sign_in: bool,
    /// What to do with migrated rows, users and files that the source no longer has [default: list
    /// them and fail]
    #[arg(long, value_name = "ACTION")]
    pub(super) deleted: Option<DeletedRecords>,
    /// Expose these PostgreSQL schemas in addition to `public`, with their grants and policies. By
    /// default, users can access only the schemas that config.toml lists
    #[arg(long, value_name = "SCHEMA", value_delimiter = ',')]
    pub(super) expose_schema: Vec<String>,
    /// Treat the email addresses of PocketBase users as verified if they could sign in without
    /// verifying them. By default, these users must verify their address before they can sign in
    #[arg(long)]
    pub(super) confirm_emails: bool,
    /// Continue integer IDs where the source's sequences stand. By default they skip far ahead, so
    /// that rows which you create while testing do not collide with later rows of the source
    #[arg(long)]
    pub(super) continue_ids: bool,
    /// Print the report and exit without migrating
    #[arg(long, conflicts_with = "yes")]
    pub(super) report: bool,
    /// Migrate without asking for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Allow migrating into collections that already contain documents from another source
    #[arg(long)]
    pub(super) merge: bool,
    /// Overwrite data that was modified in the cluster since an earlier migration, and restore
    /// deleted data. Documents created in the cluster are kept
    #[arg(long)]
    pub(super) replace: bool,
    #[command(flatten)]
    pub(super) remote: RemoteArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

impl MoveCommand {
    /// Whether users, files and functions are migrated too.
    pub(super) fn is_whole(&self) -> bool {
        self.only.is_empty()
    }

    /// Applies `--only` and `--without` to the plan.
    pub(super) fn select(&self, plan: &mut ProjectPlan) -> Result<(), UserError> {
        let names = |name: &str, source: &str, list: &[String]| {
            list.iter().any(|wanted| wanted == name || wanted == source)
        };
        let has = |wanted: &String| {
            plan.collections.iter().any(|one| *wanted == one.name || *wanted == one.source)
        };
        if let Some(unknown) = self.only.iter().chain(&self.without).find(|name| !has(name)) {
            let known: Vec<&str> = plan.collections.iter().map(|one| one.name.as_str()).collect();
            return Err(UserError::usage(format!("the project has no collection {unknown}"))
                .remedy(format!("choose from: {}", known.join(", "))));
        }
        plan.collections.retain(|one| match self.is_whole() {
            true => !names(&one.name, &one.source, &self.without),
            false => names(&one.name, &one.source, &self.only),
        });
        if !self.is_whole() {
            plan.buckets.clear();
            plan.users = Some(0);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use aerodb_migration::CollectionPlan;
    use clap::{Args, FromArgMatches};

    use super::*;

    #[test]
    fn selected_collections_are_named_as_here_or_there() {
        let collection = |name: &str| CollectionPlan {
            name: name.to_owned(),
            source: format!("public.{name}"),
            ..CollectionPlan::default()
        };
        let check = |flag: &str, expected: Option<&[&str]>| {
            let command = MoveCommand::augment_args(clap::Command::new("move"));
            let matches = command.get_matches_from(["move", "dump.sql", flag]);
            let command = MoveCommand::from_arg_matches(&matches).unwrap();
            let mut plan = ProjectPlan {
                collections: vec![collection("todos"), collection("lists")],
                ..ProjectPlan::default()
            };
            let left = command.select(&mut plan).ok().map(|()| plan.collections);
            let left = left.map(|left| left.into_iter().map(|one| one.name).collect::<Vec<_>>());
            let expected: Option<Vec<String>> =
                expected.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
            assert_eq!(left, expected, "{flag}");
        };
        check("--yes", Some(&["todos", "lists"]));
        check("--only=public.lists", Some(&["lists"]));
        check("--without=lists", Some(&["todos"]));
        check("--without=nothing", None);
    }
}
