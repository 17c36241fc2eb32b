//! Tests of indexes that disagree with their documents because different versions have written the
//! same data.

use proto::effect::Kind;

use super::*;
use crate::apply::ApplyPayload;
use crate::testing::{delete, index_upkeep, insert, show};

/// Inserts a document as a binary that does not know its indexes would.
fn insert_without_entries(leader: &mut TestLeader, body: &str) {
    leader.decide(&insert("c", body));
    let (_, mut batch) = leader.decider.close().unwrap();
    for effect in batch.effects.iter_mut().flat_map(|effects| &mut effects.effects) {
        if let Some(Kind::PutDoc(put)) = &mut effect.kind {
            put.indexes.clear();
        }
    }
    leader.push(ApplyPayload::Batch(batch.encode_to_vec().into()));
    leader.apply();
}

/// Enforced by `EffectWriter::mark_inconsistent_indexes` and `index_replacements::settle`.
#[test]
fn index_that_lacks_an_entry_is_made_again() {
    let mut leader = check(
        r#"
        index c {"name":"by_n","fields":["n"]}      => changed 3 collection 2
        insert c {"id":"a","n":1}                   => changed 4 a@4 created
        append                                      => seq 3
        apply                                       => [Effective]
        build                                       => changed 5 collection 2
        append                                      => seq 4
        apply                                       => [Effective]
        "#,
    );
    insert_without_entries(&mut leader, r#"{"id":"b","n":2}"#);
    leader.submit(&delete("c", "b"));
    let view = leader.node.view();
    assert!(view.collection("c").unwrap().indexes[0].lacks_entries, "it serves no query");
    let due = view.find_due_rebuild().unwrap().expect("it has to be made again");
    assert_eq!(due.lacking_indexes, [1]);
    let more = proto::ChangeSettings { drop_schema: true, ..due.clone() };
    assert!(show(&leader.decide(&index_upkeep(more))).contains("unauthorized"));
    leader.submit(&index_upkeep(due));
    leader.build(10);
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let index = &collection.indexes[0];
    assert_eq!((&*index.name, index.id, index.lacks_entries), ("by_n", 2, false));
    assert_eq!(view.indexes(&collection).unwrap()[0].entries, 1);
    assert_eq!(view.find_due_rebuild().unwrap(), None);
}
