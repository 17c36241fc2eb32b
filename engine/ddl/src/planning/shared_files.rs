//! Reads the partitioned tables in files of feature level 11 and below. They are converted like the
//! stored ones, so such files still match a cluster after its upgrade.

use std::collections::BTreeSet;

use aerodb_sql::{FullName, SqlResult};

use super::FileOrigin;
use super::load::FileStatement;
use crate::commands::reader::DefinitionReader;
use crate::commands::shared_partitions::render_partition_conversion;
use crate::model::DefinitionModel;
use crate::model::partitions::BOUNDS_CHECK;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// The tables that `statements` define in that form. Later releases render no `PARTITION OF`, but
/// users write it.
pub(super) fn list_shared_tables(
    statements: &[FileStatement<'_>],
    origin: FileOrigin,
) -> BTreeSet<FullName> {
    let bounds_check = format!("constraint \"{BOUNDS_CHECK}\" check");
    let find_table = |text: &str| {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        cursor.eat_any(&["create table", "create unlogged table"])?;
        let key = cursor.read_key().ok()?;
        if cursor.eat("partition of") {
            return cursor.read_key().ok().filter(|_| origin != FileOrigin::Project);
        }
        text.contains(&bounds_check).then_some(key)
    };
    statements.iter().filter_map(|(_, statement)| find_table(statement.text)).collect()
}

/// Converts the shared tables of `reader`, except those that are still shared in `old`.
pub(super) fn convert_tables(
    reader: &mut DefinitionReader,
    old: &DefinitionModel,
) -> SqlResult<()> {
    for parent in reader.shared_tables.clone() {
        let is_shared =
            |model: &DefinitionModel| model.tables().get(&parent).is_some_and(|it| it.is_shared());
        if is_shared(old) || !is_shared(&reader.model) {
            continue;
        }
        let partitions = reader.model.tables().expect(&parent).list_shared_partitions();
        let partitions: Vec<_> = partitions.cloned().collect();
        reader.apply(&render_partition_conversion(&parent))?;
        // The files omit the indexes of partitions, which had no effect.
        for key in &partitions {
            let tables = reader.model.objects.tables_mut();
            let Some((table, stored)) = tables.get_mut(key).zip(old.tables().get(key)) else {
                continue;
            };
            let inherited = old.tables().get(&parent).map(|it| stored.match_indexes(it));
            let inherited: Vec<_> = inherited.into_iter().flatten().filter_map(|it| it.1).collect();
            for index in stored.indexes.iter().filter(|it| !inherited.contains(&it.name)) {
                if table.indexes.iter().all(|it| it.name != index.name) {
                    table.indexes.push(index.clone());
                }
            }
            table.indexes.sort_by_key(|index| {
                stored.indexes.iter().position(|it| it.name == index.name).unwrap_or(usize::MAX)
            });
        }
    }
    Ok(())
}
