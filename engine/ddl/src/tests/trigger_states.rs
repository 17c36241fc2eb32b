//! `ENABLE ALWAYS` and `ENABLE REPLICA` in the stored records.

use aerodb_engine::sql::StoredTrigger;
use aerodb_sql::TriggerState::{self, Always, Replica};

use super::apply;
use super::exports::diff_change;
use crate::planning::{SqlFile, StoredCatalog, plan_files};
use crate::rendering::{render_definitions_file, render_table_file};

const TRIGGERS: &str = "
    create table parcels (id int primary key, weight int);
    create function f() returns trigger language plpgsql as 'begin return new; end';
    create trigger t after update of weight on parcels for each row execute function f();
    create trigger t after insert on auth.users for each row execute function f();";
const ALWAYS: &str = "alter table parcels enable always trigger t;";
const REPLICA: &str = "alter table auth.users enable replica trigger t;";

fn list_states(stored: &StoredCatalog) -> Vec<TriggerState> {
    let mut triggers = StoredTrigger::decode_table(
        stored.collections.iter().next().unwrap().table.as_ref().unwrap(),
    );
    triggers.extend(StoredTrigger::decode_shared(&stored.definitions));
    triggers.iter().map(|trigger| trigger.state).collect()
}

#[test]
fn states_survive_renames_project_files_and_diffs() {
    assert!(diff_change(TRIGGERS, ALWAYS).script.contains("enable always trigger t"));

    let mut stored = StoredCatalog::default();
    for script in [TRIGGERS, ALWAYS, REPLICA] {
        apply(&mut stored, script);
    }
    for rename in [
        "alter trigger t on parcels rename to renamed",
        "alter table parcels rename weight to grams",
        "alter table parcels rename to packets",
        "alter function f rename to g",
    ] {
        apply(&mut stored, rename);
        assert_eq!(list_states(&stored), [Always, Replica], "{rename}");
    }

    // Backups restore tables from the same files.
    let table =
        render_table_file(stored.collections.iter().next().unwrap().table.as_ref().unwrap());
    let shared = render_definitions_file(&stored.definitions);
    let files =
        [SqlFile { name: "packets", content: &table }, SqlFile { name: "_sql", content: &shared }];
    let plan = plan_files(&stored, &files).unwrap();
    assert!(
        plan.collections.iter().flat_map(|it| &it.table).all(|it| it.trigger_states.len() == 1)
    );
    assert!(plan.definitions.is_none_or(|it| it.service_trigger_states.len() == 1));
}
