//! Writes that a follower forwards to the leader.

use aerodb_proto as proto;
use futures::StreamExt;
use proto::command::Op;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::group::RaftGroup;
use super::{Outcome, PATIENCE, create};
use crate::network::PeerHandler;
use crate::peer_handler::Handler;

fn upsert(ids: &[&str], fields: &'static [u8]) -> Op {
    let document = |id: &&str| proto::NewDocument { id: (*id).to_owned(), fields: fields.into() };
    let documents = ids.iter().map(document).collect();
    Op::Upsert(proto::InsertDocuments {
        collection: "notes".to_owned(),
        documents,
        many: true,
        ..Default::default()
    })
}

/// The leader sends a repeated document only once, but the client receives every occurrence.
#[tokio::test(flavor = "multi_thread")]
async fn forwarded_answers_have_repeated_documents_whole() {
    let group = RaftGroup::start(3, |_| ()).await;
    let leader = group.leader().await.leader.unwrap();
    let through = group.node(group.others(leader)[0]);
    through.write(create()).await;
    let written = through.write(upsert(&["a", "b", "a", "a"], br#"{"n":1}"#)).await;
    let Some(Outcome::Documents(written)) = written.result else { panic!("{written:?}") };
    let bodies: Vec<_> = written.documents.iter().map(|document| &document.body).collect();
    assert!(
        bodies[0].starts_with(br#"{"id":"a""#) && bodies[1].starts_with(br#"{"id":"b""#),
        "{bodies:?}"
    );
    assert_eq!((bodies[2], bodies[3]), (bodies[0], bodies[0]));
}

/// When the response stream ends, the request stream must be closed too.
#[tokio::test(flavor = "multi_thread")]
async fn forwarded_commands_end_with_the_answers() {
    let group = RaftGroup::start(1, |_| ()).await;
    let node = group.node(1).node.clone();
    let handler = Handler::new(
        proto::StatusResponse::default(),
        node.network.identity.clone(),
        Default::default(),
    );
    handler.attach(node);
    let (commands, sent) = mpsc::unbounded_channel();
    let answers = handler.forward(UnboundedReceiverStream::new(sent).boxed());
    drop(answers);
    tokio::time::timeout(PATIENCE, commands.closed())
        .await
        .expect("the leader takes no more commands");
}
