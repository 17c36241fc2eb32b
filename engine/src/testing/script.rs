//! Test scenarios as text. Each line is a step, with its expected result after `=>`. Arguments
//! cannot contain spaces.
//!
//! ```text
//! insert C BODY             put C ID BODY         patch C ID BODY        delete C ID
//! upsert C BODY             replaces existing documents
//! upsert C ID BODY          a patch that creates a missing document
//! transact BODY
//! change C FILTER BODY      remove C FILTER       … max=COUNT           searches the applied state
//! index C BODY              unindex C NAME        build [COUNT]          one build batch
//! schema C JSON|none [warn|off]        validation C warn
//! check [COUNT]             one batch of a schema check, of COUNT documents
//! schemas C                 the active schema and the next one
//! expire                    deletes the expired documents of the applied state
//! indexes C                 their states
//! list C FILTER [ORDER]     the ids that a reader finds, and through which index
//! create C [REFERENCES]     relate C REFERENCES   sets the references
//! number C                  creates a collection with integer ids
//! drop C                    session NODE           bootstrap
//! policy C BODY             unpolicy C NAME       defaults C BODY
//! user ID ROLE [METADATA]   a signed-in user; METADATA is what admins write
//!     … if=REVISION any=R/R exists absent key=KEY scope=SCOPE as=SESSION.NUMBER again by=SECRET
//!     … by=@ID by=@         the user, or an anonymous caller
//! ack SESSION FIRST LAST
//! append                    appends the entry under construction to the log
//! lose                      discards it, as if Raft had rejected it
//! apply [COUNT]             the next entries, or all
//! grant SECRET              adds an API key, as a pending command would
//! revoke SECRET             removes it
//! clock MS                  what the leader's clock shows, counted from the start
//! epoch                     a new epoch of the same term
//! term                      a new term
//! get C ID                  the document that a reader sees
//! times C ID                when it was created and written, counted from the start
//! state                     the counters
//! mark C REVISION           raises a watermark
//! collect                   collects all garbage below the watermarks
//! ```

use std::fmt::Write;

use aerodb_proto as proto;
use proto::command::Op;
use proto::precondition::Kind as Condition;
use proto::{Command, outcome::Result as Answer};

use super::{
    START_MS, TestLeader, ack, bootstrap, command, create, create_index, create_with, delete, drop,
    drop_index, drop_policy, insert, keyed, patch, patch_or_create, policy, put, relate,
    set_schema, sign_in, transact, upsert, user_caller, when,
};
use crate::base::limits::Limits;
use crate::decide::{CommandNumber, CommandVerdict};
use crate::document::filter::Filter;
use crate::document::json::{self, Value};
use crate::document::order::SortOrder;
use crate::prepare::fields_of;
use crate::query::view::{AccessPath, IndexInfo, ListQuery};

/// Plays `script` and compares every `=>`.
#[track_caller]
pub(crate) fn check(script: &str) -> TestLeader {
    check_with(Limits::default(), script)
}

#[track_caller]
pub(crate) fn check_with(limits: Limits, script: &str) -> TestLeader {
    check_on(TestLeader::with(limits), script)
}

#[track_caller]
pub(crate) fn check_on(mut leader: TestLeader, script: &str) -> TestLeader {
    let (mut expected, mut found) = (String::new(), String::new());
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (step, result) = line
            .split_once("=>")
            .map_or((line, None), |(step, result)| (step, Some(result.trim())));
        let words: Vec<&str> = step.split_whitespace().collect();
        let came = play(&mut leader, &words);
        let step = words.join(" ");
        let _ = writeln!(expected, "{step} => {}", result.unwrap_or(&came));
        let _ = writeln!(found, "{step} => {came}");
    }
    assert_eq!(found, expected, "found:\n{found}");
    leader
}

fn play(leader: &mut TestLeader, words: &[&str]) -> String {
    let number =
        |at: usize| words[at].parse::<u64>().unwrap_or_else(|_| panic!("no number in {words:?}"));
    match words {
        ["ack", ..] => {
            leader.decider.acknowledge(number(1), &ack(number(2), number(3))).unwrap();
            "noted".into()
        }
        ["append"] => leader.append().map_or("nothing".into(), |seq| format!("seq {seq}")),
        ["lose"] => {
            leader.lose();
            "lost".into()
        }
        ["apply"] => format!("{:?}", leader.apply()),
        ["apply", _] => format!("{:?}", leader.apply_some(number(1))),
        ["clock", _] => {
            leader.clock_ms = START_MS + number(1);
            "set".into()
        }
        ["epoch"] => {
            leader.new_epoch();
            "begun".into()
        }
        ["term"] => {
            leader.new_term();
            "begun".into()
        }
        ["get", name, id] => get(leader, name, id).map_or("none".into(), |(revision, body)| {
            format!("@{revision} {}", fields_of(json::tests::value(&body)))
        }),
        ["build"] => {
            leader.build_batch(usize::MAX).map_or("nothing".into(), |verdict| show(&verdict))
        }
        ["build", _] => leader
            .build_batch(number(1) as usize)
            .map_or("nothing".into(), |verdict| show(&verdict)),
        ["check"] => {
            leader.schema_batch(u64::MAX).map_or("nothing".into(), |verdict| show(&verdict))
        }
        ["check", _] => {
            leader.schema_batch(number(1)).map_or("nothing".into(), |verdict| show(&verdict))
        }
        ["schemas", name] => schemas(leader, name),
        ["expire"] => leader.expire(usize::MAX).map_or("nothing".into(), |verdict| show(&verdict)),
        ["indexes", name] => indexes(leader, name),
        ["list", name, filter] => list(leader, name, filter, ""),
        ["list", name, filter, order] => list(leader, name, filter, order),
        ["times", name, id] => times(leader, name, id),
        ["state"] => {
            let meta = leader.node.engine().meta();
            format!(
                "index {} seq {} revision {}",
                leader.node.applied_index(),
                meta.seq,
                meta.revision
            )
        }
        ["collect"] => {
            while leader.node.engine().collect_batch().unwrap() {}
            "done".into()
        }
        ["grant", secret] => {
            leader.decider.note_key(secret, true);
            "noted".into()
        }
        ["revoke", secret] => {
            leader.decider.note_key(secret, false);
            "noted".into()
        }
        _ => decide(leader, words),
    }
}

fn get(leader: &TestLeader, name: &str, id: &str) -> Option<(u64, String)> {
    let view = leader.node.view();
    let stored = view.get(&*view.collection(name)?, id).unwrap()?;
    Some((stored.revision, String::from_utf8(stored.body.to_vec()).unwrap()))
}

fn indexes(leader: &TestLeader, name: &str) -> String {
    let view = leader.node.view();
    let indexes = view.indexes(&view.collection(name).expect("the collection exists")).unwrap();
    let state = |info: &IndexInfo| {
        let state = format!("{:?}", info.definition.state()).to_lowercase();
        let failure = if info.definition.failure.is_empty() { "" } else { ": " };
        format!("{state} {}{failure}{}", info.entries, info.definition.failure)
    };
    let text = |info: &IndexInfo| {
        let replacement = info.replacement.iter().map(|next| format!(", then {}", state(next)));
        format!("{} {}{}", info.definition.name, state(info), replacement.collect::<String>())
    };
    indexes.iter().map(text).collect::<Vec<_>>().join("; ")
}

fn schemas(leader: &TestLeader, name: &str) -> String {
    let collection = leader.node.view().collection(name).expect("the collection exists");
    let text = |schema: &proto::Schema| String::from_utf8(schema.json.to_vec()).unwrap();
    let offenders = |schema: &proto::Schema| -> String {
        let offender = |offender: &proto::Offender| {
            let violation = offender.violation.clone().unwrap_or_default();
            format!(" {}{} {}", offender.id, violation.path, violation.keyword)
        };
        schema.offenders.iter().map(offender).collect()
    };
    let current = collection.schema.as_ref().map_or("none".into(), |schema| {
        let checked = schema.checked_documents.map_or(String::new(), |documents| {
            format!(", {} of {documents} do not fit:{}", schema.offending, offenders(schema))
        });
        format!("{} {}{checked}", text(schema), format!("{:?}", schema.validation()).to_lowercase())
    });
    let next = collection.next_schema.as_ref().map_or(String::new(), |next| {
        format!(
            ", {} {}{}",
            if next.failed { "failed" } else { "checking" },
            text(next),
            offenders(next)
        )
    });
    format!("{current}{next}")
}

fn list(leader: &TestLeader, name: &str, filter: &str, order: &str) -> String {
    let view = leader.node.view();
    let collection = view.collection(name).expect("the collection exists");
    let query = ListQuery {
        filter: Some(Filter::parse(&json::tests::value(filter)).unwrap()),
        order: SortOrder::parse(order).unwrap(),
        ..ListQuery::of(1_000)
    };
    let page = match view.list(&collection, &query, &|| false) {
        Ok(page) => page,
        Err(error) => return error.to_string(),
    };
    let id = |body: &bytes::Bytes| {
        let body = String::from_utf8(body.to_vec()).unwrap();
        json::tests::value(&body).get("id").and_then(Value::as_str).unwrap().to_owned()
    };
    let explained = view.explain(&collection, &query, false, &|| false).unwrap();
    let chosen = explained.candidates.iter().find(|candidate| candidate.chosen).unwrap();
    let ids = page.items.iter().map(id).collect::<Vec<_>>().join(" ");
    let space = if ids.is_empty() { "" } else { " " };
    let path = match &chosen.path {
        AccessPath::Scan => "scan",
        AccessPath::Ids => "ids",
        AccessPath::Index(name) => name,
        AccessPath::Intersection(_) => "intersection",
        AccessPath::Union(_) => "union",
    };
    format!("{ids}{space}by {path}{}", if explained.ordered { "" } else { " sorted" })
}

fn times(leader: &TestLeader, name: &str, id: &str) -> String {
    let (_, body) = get(leader, name, id).expect("the document exists");
    let body = json::tests::value(&body);
    let time = |field: &str| {
        let time: jiff::Timestamp =
            body.get(field).and_then(Value::as_str).unwrap().parse().unwrap();
        time.as_millisecond() as u64 - START_MS
    };
    format!("created {} updated {}", time("_created_at"), time("_updated_at"))
}

fn decide(leader: &mut TestLeader, words: &[&str]) -> String {
    let is_option = |word: &&str| {
        matches!(*word, "exists" | "absent" | "again")
            || ["if=", "any=", "key=", "scope=", "as=", "by=", "max="]
                .iter()
                .any(|option| word.starts_with(option))
    };
    let options: Vec<&str> = words.iter().copied().filter(is_option).collect();
    let words: Vec<&str> = words.iter().copied().filter(|word| !is_option(word)).collect();
    let mut command = operation(leader, &words);
    let value = |name: &str| options.iter().find_map(|option| option.strip_prefix(name));
    for option in &options {
        command = match option.split_once('=') {
            None if *option == "exists" => when(command, Condition::IfExists(true)),
            None if *option == "absent" => when(command, Condition::IfAbsent(true)),
            Some(("if", revision)) => {
                when(command, Condition::IfRevision(revision.parse().unwrap()))
            }
            Some(("any", list)) => {
                let revisions = list.split('/').map(|revision| revision.parse().unwrap()).collect();
                when(command, Condition::IfAnyRevision(proto::Revisions { revisions }))
            }
            Some(("max", count)) => {
                if let Some(Op::Bulk(bulk)) = &mut command.op {
                    bulk.max_affected = count.parse().unwrap();
                }
                command
            }
            Some(("key", key)) => {
                keyed(command, value("scope=").unwrap_or("POST /"), key, &words.join(" "))
            }
            Some(("by", user)) if user.starts_with('@') => {
                Command { caller: Some(user_caller(&user[1..])), ..command }
            }
            Some(("by", secret)) => Command {
                caller: Some(proto::Caller {
                    key_id: crate::query::view::api_key_id(secret),
                    ..Default::default()
                }),
                ..command
            },
            _ => command,
        };
    }
    let verdict = match value("as=").and_then(|place| place.split_once('.')) {
        Some((session, number)) => {
            let first_attempt = !options.contains(&"again");
            let (session, number) = (session.parse().unwrap(), number.parse().unwrap());
            leader.decide_as(CommandNumber { session, number, first_attempt }, &command)
        }
        None => leader.decide(&command),
    };
    show(&verdict)
}

fn operation(leader: &TestLeader, words: &[&str]) -> Command {
    match *words {
        ["insert", name, body] => insert(name, body),
        ["put", name, id, body] => put(name, id, body),
        ["patch", name, id, body] => patch(name, id, body),
        ["upsert", name, body] => upsert(name, body),
        ["upsert", name, id, body] => patch_or_create(name, id, body),
        ["delete", name, id] => delete(name, id),
        ["transact", body] => transact(body),
        ["change", name, filter, body] => leader.bulk(name, filter, Some(body)),
        ["remove", name, filter] => leader.bulk(name, filter, None),
        ["index", name, body] => create_index(name, body),
        ["unindex", name, index] => drop_index(name, index),
        ["schema", name, json] => set_schema(name, json, proto::Validation::Strict),
        ["schema", name, json, "warn"] => set_schema(name, json, proto::Validation::Warn),
        ["schema", name, json, "off"] => set_schema(name, json, proto::Validation::Off),
        ["validation", name, "warn"] => command(Op::ChangeSettings(proto::ChangeSettings {
            collection: name.into(),
            validation: Some(proto::Validation::Warn.into()),
            ..Default::default()
        })),
        ["policy", name, body] => policy(name, body),
        ["unpolicy", name, policy] => drop_policy(name, policy),
        ["defaults", name, body] => command(Op::ChangeSettings(proto::ChangeSettings {
            collection: name.into(),
            defaults: Some(crate::prepare::defaults(body.as_bytes(), &Limits::default()).unwrap()),
            ..Default::default()
        })),
        ["user", id, role] => sign_in(id, role, "{}"),
        ["user", id, role, metadata] => sign_in(id, role, metadata),
        ["create", name] => create(name),
        ["create", name, references] => create_with(name, references),
        ["number", name] => command(Op::CreateCollection(proto::CreateCollection {
            name: name.into(),
            integer_ids: true,
            ..Default::default()
        })),
        ["relate", name, references] => relate(name, references),
        ["drop", name] => drop(name),
        ["bootstrap"] => bootstrap(proto::FEATURE_LEVEL),
        ["session", node] => {
            command(Op::OpenSession(proto::OpenSession { node_id: node.parse().unwrap() }))
        }
        ["mark", name, revision] => {
            let collection_id =
                leader.node.view().collection(name).expect("the collection is applied").id;
            let watermark = proto::Watermark { collection_id, revision: revision.parse().unwrap() };
            command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks: vec![watermark] }))
        }
        _ => panic!("no such step: {words:?}"),
    }
}

/// A verdict as a line.
pub(crate) fn show(verdict: &CommandVerdict) -> String {
    match verdict {
        CommandVerdict::Proposed(outcome) => show_outcome(outcome),
        CommandVerdict::Read { outcome, after_seq } => {
            format!("{} after {after_seq}", show_outcome(outcome))
        }
        CommandVerdict::Stale => "stale".into(),
        CommandVerdict::SessionGone => "session gone".into(),
        CommandVerdict::EntryFull => "entry full".into(),
    }
}

fn show_outcome(outcome: &proto::Outcome) -> String {
    let changed = if outcome.changed { "changed" } else { "unchanged" };
    let mut text = format!("{changed} {}", outcome.revision);
    match outcome.result.as_ref().expect("an outcome has a result") {
        Answer::Refusal(refusal) => {
            text = refusal.code.clone();
            if let Some(index) = refusal.index {
                let _ = write!(text, " [{index}]");
            }
            if !refusal.document_id.is_empty() {
                let _ = write!(text, " {}", refusal.document_id);
            }
        }
        Answer::Documents(documents) => {
            for document in &documents.documents {
                let _ = write!(text, " {}@{}", document.id, document.revision);
            }
            text.push_str(if documents.created { " created" } else { "" });
        }
        Answer::Transacted(transacted) => {
            for operated in &transacted.operations {
                match &operated.document {
                    Some(document) => {
                        let _ = write!(text, " {}@{}", document.id, document.revision);
                    }
                    None => text.push_str(" -"),
                }
                text.push_str(if operated.created { "+" } else { "" });
            }
        }
        Answer::Sql(sql) => {
            for result in &sql.results {
                let _ = write!(text, " {}", String::from_utf8_lossy(&result.json));
            }
        }
        Answer::Affected(affected) => {
            let _ = write!(text, " matched {} modified {}", affected.matched, affected.modified);
        }
        Answer::Collection(info) => {
            let _ = write!(
                text,
                " collection {}",
                info.collection.as_ref().map_or(0, |found| found.id)
            );
        }
        Answer::Session(opened) => {
            let _ = write!(text, " session {}", opened.session);
        }
        Answer::Done(done) if !done.kept.is_empty() => {
            let _ = write!(text, " kept {}", done.kept.join(" "));
        }
        Answer::Deleted(_) | Answer::Done(_) => {}
    }
    text
}
