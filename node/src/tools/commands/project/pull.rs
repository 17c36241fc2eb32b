//! `aerodb project pull`: writes the cluster's configuration to a directory. The cluster has only
//! the bundle of a function, so local source is never overwritten or removed.

use serde_json::Value;

use super::folder::{FUNCTIONS, FunctionSource, KeptSource, LocalCode, ProjectFolder, is_sql_file};
use super::{ProjectArgs, read_setup};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::output::CommandOutput;

const DIFFERS: &str = "the cluster runs different code";

pub(super) async fn pull(project: &ProjectArgs, output: CommandOutput) -> anyhow::Result<()> {
    let client = project.connect.query_client(None)?;
    let folder = ProjectFolder::prepare(&project.folder)?;
    let mut setup = read_setup(&client).await?;
    if folder.has_migrations {
        setup.retain(|file, _| !is_sql_file(file));
    }
    let (mut sources, mut preserved, mut kept) = (Vec::new(), Vec::new(), Vec::new());
    let mut preserve = |name: &str, local: &LocalCode, mismatch: Option<String>| {
        preserved.push(name.to_owned());
        kept.extend(
            mismatch.map(|reason| KeptSource { file: folder.relative(&local.path), reason }),
        );
    };
    for (file, value) in &setup {
        let Some(name) = file.strip_prefix("functions/") else { continue };
        let digest = &value["code"]["digest"];
        match folder.read_code(name)? {
            Some(local) if local.is_source => {
                let mismatch = find_mismatch(&local, digest).await;
                preserve(name, &local, mismatch);
            }
            Some(local) if *digest == *local.content.digest() => {
                sources.push((name.to_owned(), local.content));
            }
            local => {
                let deployed = download_code(&client, name, &value["code"]).await?;
                match local.filter(|local| local.is_lost_by(&deployed)) {
                    Some(local) => preserve(name, &local, Some(DIFFERS.to_owned())),
                    None => sources.push((name.to_owned(), deployed)),
                }
            }
        }
    }
    for name in folder.list_functions() {
        if !setup.contains_key(&format!("{FUNCTIONS}/{name}"))
            && let Some(local) = folder.read_code(name)?
            && local.is_source
        {
            preserve(name, &local, Some("the cluster does not have this function".to_owned()));
        }
    }
    let mut pulled = folder.write(&setup, &sources, &preserved)?;
    pulled.kept = kept;
    for KeptSource { file, reason } in &pulled.kept {
        output.hint(format!("warning: kept the source in {file}: {reason}"));
    }
    Ok(output.result(&pulled, || pulled.text(&project.folder))?)
}

/// Explains why `local` may not be the source of the code with the digest `deployed`.
async fn find_mismatch(local: &LocalCode, deployed: &Value) -> Option<String> {
    match local.build(deployed).await {
        Ok(built) if *deployed == *built.digest() => None,
        Ok(_) => Some(DIFFERS.to_owned()),
        Err(error) => Some(format!("it was not compared with the deployed code: {error:#}")),
    }
}

async fn download_code(
    client: &ClusterClient,
    name: &str,
    description: &Value,
) -> anyhow::Result<FunctionSource> {
    let path = format!("/admin/functions/{}/source", segment(name));
    let code = client.send(&ApiRequest::get(path)).await?.body;
    Ok(FunctionSource { is_component: description["kind"] == "component", code })
}
