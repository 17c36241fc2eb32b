//! Deploys each directory of `supabase/functions`, as `aerodb function deploy` does.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::result::{MoveResult, one_line};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::commands::function::deploy_source;
use crate::tools::supabase_config::{FunctionConfig, SupabaseConfig};

/// Where the Supabase CLI keeps functions.
const FUNCTIONS: &str = "supabase/functions";

/// A function of a project.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ProjectFunction {
    pub(super) name: String,
    folder: PathBuf,
    /// `None` if the project has no `config.toml`.
    config: Option<FunctionConfig>,
}

impl ProjectFunction {
    pub(super) fn is_enabled(&self) -> bool {
        self.config.is_none_or(|config| !config.is_disabled)
    }
}

/// Lists the functions in the directory `named`, or else in one next to the source.
pub(super) fn find_functions(
    named: Option<&Path>,
    beside: &[PathBuf],
    config: Option<&SupabaseConfig>,
) -> Result<Vec<ProjectFunction>, UserError> {
    let folder = match named {
        Some(folder) if !folder.is_dir() => {
            return Err(UserError::usage(format!("{} is not a directory", folder.display())));
        }
        Some(folder) => Some(folder.to_owned()),
        // A dump is often in the `supabase` directory itself.
        None => beside
            .iter()
            .map(|place| match place.ends_with("supabase") {
                true => place.join("functions"),
                false => place.join(FUNCTIONS),
            })
            .find(|folder| folder.is_dir()),
    };
    let Some(folder) = folder else { return Ok(Vec::new()) };
    let unreadable = |error: std::io::Error| {
        UserError::failed(format!("cannot read {}", folder.display())).why(error.to_string())
    };
    let mut functions = Vec::new();
    for entry in std::fs::read_dir(&folder).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Directories such as `_shared` hold code that functions import.
        if entry.path().is_dir() && !name.starts_with(['_', '.']) && name != "node_modules" {
            let config = config.map(|config| config.get_function(&name));
            functions.push(ProjectFunction { name, folder: entry.path(), config });
        }
    }
    functions.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(functions)
}

/// Deploys the functions that the cluster lacks. With `replaces`, also redeploys existing ones.
pub(super) async fn deploy_functions(
    functions: &[ProjectFunction],
    client: &ClusterClient,
    replaces: bool,
    output: CommandOutput,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    if functions.is_empty() {
        return Ok(());
    }
    let known: Value = client.send(&ApiRequest::get("/admin/functions")).await?.json()?;
    let known = known
        .as_array()
        .or_else(|| known["items"].as_array())
        .or_else(|| known["functions"].as_array());
    for function @ ProjectFunction { name, folder, config } in functions {
        let deployed = known.into_iter().flatten().find(|it| it["name"] == name.as_str());
        if !function.is_enabled() {
            if deployed.is_some() {
                let why =
                    "config.toml disables it, but it is deployed: run `aerodb function delete`";
                result.refuse(format!("function {name}"), why);
            } else {
                result.remark(format!("function {name} is skipped: config.toml disables it"));
            }
            continue;
        }
        let current = deployed.map_or(&Value::Null, |it| &it["access"]);
        let access = config.and_then(|config| config.choose_access(current));
        // Restrict access first, even if the new code then fails to build.
        if access == Some("key") && (replaces || config.is_some_and(|it| it.verifies_jwt.is_some()))
        {
            let request = ApiRequest::patch(format!("/admin/functions/{}", segment(name)));
            client.send(&request.json(&json!({ "access": access }))?).await?;
            result.remark(format!("function {name} is no longer public, as config.toml requires"));
        } else if access == Some("key") {
            result
                .remark(format!("function {name} is public, unlike in config.toml: use --replace"));
        }
        if deployed.is_some() && !replaces {
            result.remark(format!(
                "function {name} already exists: update it with `aerodb function deploy {}`",
                folder.display()
            ));
            continue;
        }
        output.hint(format!("deploying function {name} …"));
        match deploy_source(folder, access, client, output).await {
            Ok(name) => result.functions.push(name),
            Err(error) => {
                result.refuse(format!("function {name}"), one_line(&format!("{error:#}")))
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_are_found_beside_a_dump() {
        let project = tempfile::tempdir().unwrap();
        let folder = project.path().join(FUNCTIONS);
        for name in ["hello", "hook", "_shared"] {
            std::fs::create_dir_all(folder.join(name)).unwrap();
        }
        let config = "[functions.hook]\nverify_jwt = false\n";
        let config = SupabaseConfig::parse(config, Default::default()).unwrap();
        let found = find_functions(None, &[project.path().to_owned()], Some(&config)).unwrap();
        let found: Vec<_> =
            found.iter().map(|one| (one.name.as_str(), one.config.unwrap().verifies_jwt)).collect();
        assert_eq!(found, [("hello", None), ("hook", Some(false))]);
        assert!(find_functions(None, &[folder.join("hello")], None).unwrap().is_empty());
        assert!(find_functions(Some(&folder.join("missing")), &[], None).is_err());
    }
}
