//! The project's functions: each folder of `supabase/functions` is deployed as
//! `aerodb function deploy` does it.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::result::{MoveResult, one_line};
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::commands::function::deploy_source;

/// Where the tools of Supabase keep functions.
const FUNCTIONS: &str = "supabase/functions";
/// Their settings, beside the folder.
const CONFIG: &str = "config.toml";

/// A function of a project.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ProjectFunction {
    pub(super) name: String,
    folder: PathBuf,
    /// It takes calls without a key.
    is_public: bool,
}

/// The functions in the folder that was named, or else in one beside the source.
pub(super) fn find_functions(
    named: Option<&Path>,
    beside: &[PathBuf],
) -> Result<Vec<ProjectFunction>, UserError> {
    let folder = match named {
        Some(folder) if !folder.is_dir() => {
            return Err(UserError::usage(format!("{} is not a directory", folder.display())));
        }
        Some(folder) => Some(folder.to_owned()),
        // A dump often lies in the folder `supabase` itself.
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
    let config = folder.join("..").join(CONFIG);
    let config = std::fs::read_to_string(config).unwrap_or_default();
    let config: toml::Table = config.parse().unwrap_or_default();
    let is_public = |name: &str| {
        let function = config.get("functions").and_then(|functions| functions.get(name));
        let verifies = function.and_then(|function| function.get("verify_jwt")?.as_bool());
        verifies == Some(false)
    };
    let mut functions = Vec::new();
    for entry in std::fs::read_dir(&folder).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // `_shared` is for the others.
        if entry.path().is_dir() && !name.starts_with(['_', '.']) && name != "node_modules" {
            let is_public = is_public(&name);
            functions.push(ProjectFunction { name, folder: entry.path(), is_public });
        }
    }
    functions.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(functions)
}

/// Deploys the functions that the cluster does not have. `replaces`: those that it has, too.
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
    let is_known =
        |name: &str| known.into_iter().flatten().any(|function| function["name"] == name);
    for ProjectFunction { name, folder, is_public } in functions {
        if is_known(name) && !replaces {
            result.remark(format!(
                "function {name} already exists: update it with `aerodb function deploy {}`",
                folder.display()
            ));
            continue;
        }
        output.hint(format!("deploying function {name} …"));
        let access = is_public.then_some("public");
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
        std::fs::write(project.path().join("supabase").join(CONFIG), config).unwrap();
        let found = find_functions(None, &[project.path().to_owned()]).unwrap();
        let found: Vec<_> = found.iter().map(|one| (one.name.as_str(), one.is_public)).collect();
        assert_eq!(found, [("hello", false), ("hook", true)]);
        assert!(find_functions(None, &[folder.join("hello")]).unwrap().is_empty());
        assert!(find_functions(Some(&folder.join("missing")), &[]).is_err());
    }
}
