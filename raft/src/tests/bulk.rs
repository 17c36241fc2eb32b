//! Bulk commands beside small ones.

use aerodb_proto as proto;
use futures::future::join_all;
use proto::command::Op;

use super::group::RaftGroup;
use super::{create, insert};

const BATCHES: usize = 5;

fn batch(number: usize) -> Op {
    let document = |n| proto::NewDocument { id: format!("{number}-{n}"), fields: "{}".into() };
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
    // They reach the leader in this order.
    let batches = (0..BATCHES).map(batch);
    let writes = [insert("first")].into_iter().chain(batches).chain([insert("last")]);
    let outcomes = join_all(writes.map(|op| node.write(op))).await;
    let [_, batches @ .., small] = &outcomes[..] else { panic!("{outcomes:?}") };
    let later = batches.iter().filter(|batch| batch.revision > small.revision).count();
    assert!(later > 0, "the small write waited for all batches");
    assert!(batches.is_sorted_by_key(|batch| batch.revision), "batches keep their order");
}
