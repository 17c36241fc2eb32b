//! Bulk commands running concurrently with small ones.

use aerodb_proto as proto;
use futures::future::join_all;
use proto::command::Op;

use super::group::RaftGroup;
use super::{create, insert};

const BATCHES: usize = 8;
const ROUNDS_MAX: usize = 10;

fn batch(name: &str) -> Op {
    let document = |n| proto::NewDocument { id: format!("{name}-{n}"), fields: "{}".into() };
    Op::Insert(proto::InsertDocuments {
        collection: "notes".to_owned(),
        documents: (0..1_000).map(document).collect(),
        many: true,
        ..Default::default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn small_writes_pass_the_batches_of_an_import() {
    let group = RaftGroup::start(1, |_| ()).await;
    let node = group.node(1);
    node.write(create()).await;
    // Retry, because batches are no longer held back if the machine stalls for a second.
    for round in 0..ROUNDS_MAX {
        // They reach the leader in this order.
        let batches = (0..BATCHES).map(|number| batch(&format!("{round}-{number}")));
        let [first, last] = ["first", "last"].map(|id| insert(&format!("{id}-{round}")));
        let writes = [first].into_iter().chain(batches).chain([last]);
        let outcomes = join_all(writes.map(|op| node.write(op))).await;
        let [_, batches @ .., small] = &outcomes[..] else { panic!("{outcomes:?}") };
        assert!(batches.is_sorted_by_key(|batch| batch.revision), "batches keep their order");
        if batches.iter().any(|batch| batch.revision > small.revision) {
            return;
        }
    }
    panic!("the small write waited for all batches");
}
