//! Applies `config.toml` to a function that is deployed from the `functions` directory next to it.

use serde_json::Value;

use super::path;
use super::source::SourceFile;
use crate::shared::client::{ClusterClient, Error};
use crate::shared::dev_project::find_config_file;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::read_json;
use crate::tools::supabase_config::{RemoteArgs, SupabaseConfig};

/// Refuses a disabled function, and returns the access that `verify_jwt` gives the function `name`
/// if that is a change.
pub(super) async fn apply_config(
    file: &SourceFile,
    name: &str,
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<Option<&'static str>> {
    let source = std::fs::canonicalize(&file.origin).unwrap_or_else(|_| file.origin.clone());
    let located = source.ancestors().find_map(|own| {
        let root = own.parent().filter(|it| it.ends_with("functions"))?.parent()?;
        find_config_file(root)?;
        Some((root, own.file_stem()?.to_string_lossy()))
    });
    let Some((root, listed)) = located else { return Ok(None) };
    let Some(config) = SupabaseConfig::read(root, output)? else { return Ok(None) };
    let config = if config.has_remote_function(&listed) {
        config.select_remote(&RemoteArgs::from_environment(), client, output).await?
    } else {
        config.with_remote(None, output)?
    };
    let function = config.get_function(&listed);
    if function.is_disabled {
        let error =
            UserError::usage(format!("{} disables the function {listed}", config.file_name));
        return Err(error
            .remedy(format!("remove `enabled = false` from [functions.{listed}]"))
            .into());
    }
    let prefix = format!("functions.{}.", listed.to_lowercase());
    for (key, reason) in config.unapplied.significant.iter().filter(|it| it.0.starts_with(&prefix))
    {
        output.note(format!("warning: {}: {key}: {reason}", config.file_name));
    }
    let current = match read_json(client, &path(name)).await {
        Err(Error::Problem(problem)) if problem.status == 404 => Value::Null,
        result => result?,
    };
    Ok(function.choose_access(&current["access"]))
}
