//! A deferrable primary key is a unique index, unless it was created below feature level 10.

use super::apply;
use super::stored_records::remove_typed_records;
use crate::planning::table_changes::CollectionOrigins;
use crate::planning::upgrade::plan_upgrade;
use crate::planning::{
    DefinitionPlan, SqlFile, StoredCatalog, apply_plan, plan_earlier_files, plan_files,
};
use crate::rendering::render_table_file;

const SEATS: &str = "create table seats (guest text unique, id int primary key initially deferred)";

fn push(stored: &StoredCatalog, content: &str) -> DefinitionPlan {
    plan_files(stored, &[SqlFile { name: "seats", content }]).unwrap()
}

/// The file that a pull writes, and from which a backup is restored.
fn pull(stored: &StoredCatalog) -> String {
    render_table_file(stored.collections.iter().next().unwrap().table.as_ref().unwrap())
}

fn has_warning(plan: &DefinitionPlan) -> bool {
    plan.notices.iter().any(|notice| notice.message.contains("cannot be deferred"))
}

#[track_caller]
fn assert_key_is_document_id(stored: &StoredCatalog) {
    let table = stored.collections.iter().next().unwrap().table.as_ref().unwrap();
    assert_eq!(table.primary_key, ["id"]);
    assert!(table.deferrable.is_empty());
}

#[test]
fn a_key_from_below_level_10_stays_the_document_id() {
    let mut stored = StoredCatalog::default();
    // Those releases ignored the clause.
    apply(&mut stored, &SEATS.replace(" initially deferred", ""));
    let mut stored = remove_typed_records(&stored);
    let pulled = pull(&stored);
    assert_key_is_document_id(&apply_plan(&stored, &push(&stored, SEATS)));

    let mut upgrade = plan_upgrade(&stored).unwrap();
    stored.collections.iter_mut().next().unwrap().table = Some(upgrade.tables.remove(0).0);
    stored.definitions = upgrade.definitions.into();
    assert_key_is_document_id(&stored);

    assert!(has_warning(&push(&stored, SEATS)));
    for content in [SEATS, pulled.as_str()] {
        let plan = push(&stored, content);
        assert!(plan.collections.iter().all(|it| !it.is_recreated && it.requires_empty.is_none()));
        assert_key_is_document_id(&apply_plan(&stored, &plan));
    }
    apply(&mut stored, "alter table seats add note text");
    assert_key_is_document_id(&stored);

    let empty = StoredCatalog::default();
    assert_key_is_document_id(&apply_plan(&empty, &push(&empty, &pulled)));
}

#[test]
fn a_new_key_stays_deferrable_in_a_push_and_a_revert() {
    let mut stored = StoredCatalog::default();
    assert!(!has_warning(&apply(&mut stored, SEATS)));
    let pulled = pull(&stored);
    assert!(pulled.contains("initially deferred"), "{pulled}");
    assert_eq!(pull(&apply_plan(&stored, &push(&stored, &pulled))), pulled);

    apply(&mut stored, "drop table seats; create table seats (id int primary key)");
    let files = [SqlFile { name: "seats", content: &pulled }];
    let revert = plan_earlier_files(&stored, &files, &CollectionOrigins::new()).unwrap();
    assert_eq!(pull(&apply_plan(&stored, &revert)), pulled);
}
