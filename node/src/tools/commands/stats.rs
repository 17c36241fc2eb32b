//! `aerodb collection stats`: how much a collection holds, and the state of each of its indexes.

use aerodb_api::responses::CollectionFigures;
use serde_json::Value;

use super::{index, items};
use crate::shared::client::{ApiRequest, ClusterClient, decode, segment};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// Asks for the figures, and shows them.
pub(super) async fn run(
    client: &ClusterClient,
    collection: &str,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let path = format!("/admin/collections/{}/stats", segment(collection));
    let stats: Value = client.send(&ApiRequest::get(path)).await?.json()?;
    output.try_result(&stats, || render(&stats))
}

fn render(stats: &Value) -> Result<String, UserError> {
    let CollectionFigures { documents, bytes, revision, .. } = decode(stats)?;
    let mut text = format!("{}, {}", units::plural(documents, "document"), units::bytes(bytes));
    if let Some(average) = bytes.checked_div(documents) {
        text.push_str(&format!(" ({} each)", units::bytes(average)));
    }
    text.push_str(&format!(", at revision {revision}"));
    let indexes = items(&stats["indexes"], "indexes");
    if indexes.is_empty() {
        return Ok(format!("{text}\n\nno indexes"));
    }
    Ok(format!("{text}\n\n{}", index::render(indexes)?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn stats_show_figures_and_indexes() {
        let indexes = json!([
            {"name":"by_age","fields":[{"path":"age","order":"desc"}],"unique":false,"state":"ready","entries":1200,
             "bytes":4096,"uses":7,"created_revision":3},
            {"name":"new","fields":[{"path":"a","order":"asc"},{"path":"b.c","order":"asc"}],"unique":true,"filter":{"on":true},
             "state":"building","entries":10,"bytes":0,"uses":0,"built_documents":300,"progress":0.25,"created_revision":4},
        ]);
        let stats = json!({"documents":1200,"bytes":120_000,"revision":9,"indexes":indexes});
        let expected = "\
1,200 documents, 117.2 KiB (100 B each), at revision 9

NAME    FIELDS    KIND             STATE          ENTRIES    BYTES  USES
by_age  age.desc                   ready            1,200  4.0 KiB     7
new     a,b.c     unique, partial  building 25 %       10      0 B     0";
        assert_eq!(render(&stats).unwrap(), expected);
        let none = json!({"documents":0,"bytes":0,"revision":1,"indexes":[]});
        assert_eq!(render(&none).unwrap(), "0 documents, 0 B, at revision 1\n\nno indexes");
    }
}
