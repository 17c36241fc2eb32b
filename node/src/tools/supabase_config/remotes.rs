//! Selects the `[remotes.*]` section that describes a cluster.
//!
//! In a Supabase configuration file, `[remotes.staging]` overrides the top-level keys for one
//! deployment. A section is chosen by `--remote`, or else by the cluster's URL.

use std::path::Path;

use clap::Args;
use reqwest::Url;

use super::other_project::ProjectTraits;
use super::unenforced::is_unenforced;
use super::values::ConfigValues;
use super::{AUTH_SETTINGS, SupabaseConfig, auth, describe_invalid, keys, read_environment};
use crate::shared::client::{ClusterClient, Error};
use crate::shared::exit::UserError;
use crate::shared::local_node::StateDirectory;
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::read_optional;

/// The keys with the public URL of a cluster.
pub(super) const URL_KEYS: [&str; 2] = ["api.external_url", "auth.external_url"];
const REMOTE_VARIABLE: &str = "AERODB_REMOTE";
/// The value of `--remote` that selects no section.
const NO_REMOTE: &str = "none";
/// The section that needs no URL if it is the only one.
const DEFAULT_REMOTE: &str = "production";

/// Names the section of a cluster.
#[derive(Debug, Args)]
pub(crate) struct RemoteArgs {
    /// Name or project_id of the section in `remotes` to apply, or none [default: the section whose
    /// api.external_url is the cluster's]
    #[arg(long, alias = "project-ref", env = REMOTE_VARIABLE, value_name = "NAME")]
    remote: Option<String>,
}

impl RemoteArgs {
    /// For a command without the flag.
    pub(crate) fn from_environment() -> Self {
        Self { remote: std::env::var(REMOTE_VARIABLE).ok() }
    }
}

struct RemoteSection {
    name: String,
    values: ConfigValues,
}

impl RemoteSection {
    fn list_urls(&self) -> impl Iterator<Item = &str> {
        URL_KEYS.into_iter().filter_map(|key| self.values.get(key)).filter(|url| !url.is_empty())
    }

    fn has_url(&self, url: &str) -> bool {
        let Ok(url) = Url::parse(url) else { return false };
        self.list_urls().any(|own| Url::parse(own).is_ok_and(|own| own.origin() == url.origin()))
    }

    /// Returns a key that may restrict access, which makes it unsafe to skip this section silently.
    fn find_restriction(&self) -> Option<&str> {
        let rules = auth::read_rules(&self.values).unwrap_or_default();
        let is_permissive = |key: &str| rules.iter().any(|it| it.key == key && it.is_permissive());
        self.values.list_keys().find(|key| {
            (keys::can_restrict(key) && !is_permissive(key)) || is_unenforced(key, &self.values)
        })
    }
}

impl SupabaseConfig {
    /// Prints and returns the name of the section for the cluster of `client`.
    pub(crate) async fn choose_remote(
        &self,
        args: &RemoteArgs,
        migrations: &Path,
        client: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<Option<String>> {
        let requested_name = args.remote.as_deref().filter(|name| !name.is_empty());
        // No section applies to a local node, such as the one that `aerodb start` runs.
        let started = StateDirectory::of(&self.directory).read_running();
        if requested_name == Some(NO_REMOTE)
            || started.is_some_and(|it| client.urls().contains(&it.url))
            || (requested_name.is_none() && self.values.remotes.is_empty())
            || is_development_node(client).await?
        {
            return Ok(None);
        }

        let sections = self.values.remotes.keys().map(|name| self.read_section(name, output));
        let sections = sections.collect::<Result<Vec<_>, _>>()?;
        let matching = match (requested_name, &sections[..]) {
            (Some(name), _) => {
                let is_named = |it: &&RemoteSection| {
                    it.name == name || it.values.get("project_id") == Some(name)
                };
                sections.iter().filter(is_named).collect()
            }
            (None, [only]) if only.name == DEFAULT_REMOTE && only.list_urls().next().is_none() => {
                self.confirm_default(only, migrations, client, output).await?;
                vec![only]
            }
            (None, _) => match_sections(&sections, client).await?,
        };

        let file = self.file_name;
        let names = sections.iter().map(|it| it.name.as_str()).chain([NO_REMOTE]);
        let names = names.collect::<Vec<_>>().join(", ");
        let remedy = format!("set --remote or {REMOTE_VARIABLE} to one of {names}");
        let error = match (&matching[..], requested_name) {
            ([section], _) => {
                output.note(format!("{file}: using [remotes.{}]", section.name));
                return Ok(Some(section.name.clone()));
            }
            ([], Some(name)) => UserError::usage(format!("{file} has no [remotes.{name}]")),
            // Continue without a section only if none of them could restrict access.
            ([], None) => {
                let what = format!("{file}: no [remotes.*] section has the URL of this cluster");
                let found = sections.iter().find_map(|it| Some((&it.name, it.find_restriction()?)));
                let Some((name, key)) = found else {
                    output.note(format!("warning: {what}; {remedy}"));
                    return Ok(None);
                };
                UserError::usage(what)
                    .why(format!("remotes.{name}.{key} may be meant to protect it"))
            }
            _ => {
                UserError::usage(format!("{file}: several [remotes.*] sections match this cluster"))
            }
        };
        Err(error.remedy(remedy).into())
    }

    /// The configuration with the section for the cluster of `client`, for a project whose
    /// migrations are next to the file.
    pub(crate) async fn select_remote(
        self,
        args: &RemoteArgs,
        client: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        let migrations = self.directory.join("migrations");
        let name = self.choose_remote(args, &migrations, client, output).await?;
        Ok(self.with_remote(name.as_deref(), output)?)
    }

    /// Asks before a section without a URL is applied to the cluster of another project.
    async fn confirm_default(
        &self,
        section: &RemoteSection,
        migrations: &Path,
        client: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<()> {
        let site_url = section.values.get("auth.site_url");
        let project = ProjectTraits { root: &self.directory, migrations, site_url };
        let Some(found) = project.find_other_project(client).await? else { return Ok(()) };
        let why = format!("the cluster seems to have another project, with {found}");
        if output.confirm(&format!("warning: {why}. Apply [remotes.{DEFAULT_REMOTE}] to it?"))? {
            return Ok(());
        }
        let what = format!("{}: [remotes.{DEFAULT_REMOTE}] has no URL", self.file_name);
        let remedy = format!(
            "add api.external_url to it, or set --remote or {REMOTE_VARIABLE} to {DEFAULT_REMOTE} \
             or {NO_REMOTE}"
        );
        Err(UserError::usage(what).why(why).remedy(remedy).into())
    }

    /// The configuration of the cluster with the section `name`, or of one without a section.
    pub(crate) fn with_remote(
        self,
        name: Option<&str>,
        output: CommandOutput,
    ) -> Result<Self, UserError> {
        let section = name.map(|name| self.read_section(name, output)).transpose()?;
        let Self { mut values, file_name, directory, .. } = self;
        values.overlay(section.map(|it| it.values).unwrap_or_default());
        let config = Self::from_values(values)
            .map_err(|why| describe_invalid(&directory.join(file_name), why))?;
        Ok(Self { file_name, directory, ..config })
    }

    /// Whether the selected section has `key`.
    pub(crate) fn is_remote(&self, key: &str) -> bool {
        self.values.is_remote(&key.to_lowercase())
    }

    /// Whether any section configures the function `name`.
    pub(crate) fn has_remote_function(&self, name: &str) -> bool {
        let table = format!(".functions.{}.", name.to_lowercase());
        self.values.list_keys().any(|key| key.starts_with("remotes.") && key.contains(&table))
    }

    fn read_section(&self, name: &str, output: CommandOutput) -> Result<RemoteSection, UserError> {
        // The other `.env` files have the values for development.
        let files = [format!(".env.{name}.local"), format!(".env.{name}")];
        let variables = read_environment(&self.directory, &files, output);
        let values = self.values.read_section(name, variables);
        let values = values.map_err(|why| self.describe_invalid(why))?;
        Ok(RemoteSection { name: name.to_owned(), values })
    }
}

/// Only a development node has a directory for new migrations.
async fn is_development_node(client: &ClusterClient) -> Result<bool, Error> {
    Ok(read_optional(client, "/admin/sql/migrations").await?["directory"].is_string())
}

/// Finds the sections with the cluster's URL. The URL that the client connects to is tried before
/// `public_url`, which a restored copy inherits from its source.
async fn match_sections<'s>(
    sections: &'s [RemoteSection],
    client: &ClusterClient,
) -> Result<Vec<&'s RemoteSection>, Error> {
    let is_connected = |it: &&RemoteSection| client.urls().iter().any(|url| it.has_url(url));
    let connected: Vec<_> = sections.iter().filter(is_connected).collect();
    if !connected.is_empty() {
        return Ok(connected);
    }
    let settings = read_optional(client, AUTH_SETTINGS).await?;
    let public_url = settings["public_url"].as_str().unwrap_or_default();
    Ok(sections.iter().filter(|it| it.has_url(public_url)).collect())
}
