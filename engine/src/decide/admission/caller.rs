//! Authenticates and authorizes a command's caller. The check reads the overlay, so it sees every
//! earlier revocation, even one that is not applied yet.

use aerodb_proto as proto;
use proto::command::Op;
use proto::operation::Action;
use proto::sql_transaction_step::Action as StepAction;
use proto::{Command, Refusal};

use crate::catalog::API_KEYS;
use crate::catalog::credential::{AccessOperation, Principal, SERVICE_KEYS, identify};
use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;
use crate::storage::error::Error;

/// Returns the authorized caller (`None` for the nodes' own commands), or a refusal. Row-level
/// policies are checked later, for each document. `now_ms` is the leader's clock.
pub(in crate::decide) fn check(
    overlay: &Overlay,
    command: &Command,
    now_ms: u64,
) -> Result<Result<Option<Principal>, Refusal>, Error> {
    let internal = matches!(
        command.op,
        Some(
            Op::Bootstrap(_)
                | Op::OpenSession(_)
                | Op::AdvanceWatermarks(_)
                | Op::CollectGarbage(_)
                | Op::BuildIndex(_)
                | Op::Expire(_)
                | Op::CheckSchema(_)
                | Op::RaiseFeatureLevel(_)
                | Op::RestoreBatch(_)
                | Op::EndRestore(_)
                | Op::PurgeCollection(_)
                | Op::EraseDroppedValues(_)
                | Op::ReserveRevision(_)
        )
    );
    // A service writes either for itself or on behalf of a caller, who is then checked as usual.
    let by_service = command.caller.is_none()
        && match &command.op {
            Some(Op::System(_) | Op::NoteBackup(_)) => true,
            Some(Op::RunSql(_)) => command.cron_run.is_some(),
            Some(Op::ChangeSettings(change)) => is_index_upkeep(change),
            _ => false,
        };
    if internal || by_service {
        return Ok(Ok(None));
    }
    let anonymous = proto::Caller::default();
    let caller = command.caller.as_ref().unwrap_or(&anonymous);
    let find = |collection: &str, id: &str| {
        let collection = if collection == SERVICE_KEYS.name {
            Some(API_KEYS)
        } else {
            overlay.catalog().get(collection).map(|found| found.id)
        };
        let Some(collection) = collection else { return Ok::<_, Error>(None) };
        Ok(overlay.document(collection, id)?.map(|document| document.body.into_json()))
    };
    Ok(match identify(caller, now_ms, overlay.catalog().sql_definitions(), find)? {
        Err(invalid) => Err(refusal(invalid.code(), invalid.detail())),
        Ok(principal) if principal.is_owner() || inspects_sequence(command) => Ok(Some(principal)),
        Ok(principal) if principal.is_read_only_key() => {
            Err(refusal("forbidden", "a read-only API key cannot write"))
        }
        Ok(principal) if command.skips_triggers && !principal.is_developer() => Err(refusal(
            "forbidden",
            "skipping triggers requires the service key or the `developer` role",
        )),
        Ok(principal)
            if principal.is_bound_by_policies() && accesses_only_documents(caller, command) =>
        {
            Ok(Some(principal))
        }
        Ok(principal)
            if !principal.is_bound_by_policies() && is_allowed(&principal, caller, command) =>
        {
            Ok(Some(principal))
        }
        Ok(Principal::Anonymous) => Err(refusal(
            "unauthorized",
            "authentication required: send an API key or an access token",
        )),
        Ok(_) => Err(refusal(
            "forbidden",
            "this API key or user does not have permission for this operation",
        )),
    })
}

/// Whether the command only fetches a sequence for a read, which has checked the privileges.
fn inspects_sequence(command: &Command) -> bool {
    matches!(&command.op, Some(Op::RunSql(run)) if !run.inspected_sequence.is_empty())
}

/// Whether a settings change only requests index rebuilds. Nodes submit these without a caller, for
/// new centroids, missing entries, or keys in the format of an older version.
fn is_index_upkeep(change: &proto::ChangeSettings) -> bool {
    let upkeep = proto::ChangeSettings {
        collection: change.collection.clone(),
        lacking_indexes: change.lacking_indexes.clone(),
        trained_index: change.trained_index.clone(),
        converts_keys: change.converts_keys,
        ..proto::ChangeSettings::default()
    };
    *change == upkeep
}

/// Whether the command only accesses documents, so that policies can authorize it.
fn accesses_only_documents(caller: &proto::Caller, command: &Command) -> bool {
    match &command.op {
        // The service that built the command has authorized the request. `operates` marks a request
        // that needs an operator.
        Some(Op::System(_)) => !caller.operates,
        Some(
            Op::Insert(_)
            | Op::Upsert(_)
            | Op::Put(_)
            | Op::Patch(_)
            | Op::PatchOrCreate(_)
            | Op::Delete(_)
            | Op::Bulk(_)
            | Op::Transaction(_),
        ) => true,
        Some(Op::RunSql(run)) => run.call.is_some() || run.is_generated,
        _ => false,
    }
}

/// Whether a scoped key, a login role, or an operator who is not an owner, may run the command.
fn is_allowed(principal: &Principal, caller: &proto::Caller, command: &Command) -> bool {
    let Some(op) = &command.op else { return false };
    let may = |collection: &str, operations: &[AccessOperation]| {
        operations.iter().all(|operation| principal.may(*operation, collection))
    };
    // The response contains the changed document, so the caller must be allowed to read it.
    let update: &[_] = if command.minimal {
        &[AccessOperation::Update]
    } else {
        &[AccessOperation::Update, AccessOperation::Select]
    };
    let upsert = &[AccessOperation::Insert, AccessOperation::Update];
    let patch_or_create = || [&[AccessOperation::Insert], update].concat();
    match op {
        // The service that built the command has checked the caller's request.
        Op::System(_) => !caller.operates || principal.operator().is_some(),
        Op::CreateCollection(_)
        | Op::DropCollection(_)
        | Op::CreateIndex(_)
        | Op::DropIndex(_)
        | Op::ChangeSettings(_)
        | Op::ChangePolicies(_)
        | Op::CreateSnapshot(_)
        | Op::BeginRestore(_)
        | Op::RestoreDocuments(_) => principal.is_developer(),
        Op::CommitTransaction(_) => principal.can_run_transactions(),
        Op::Insert(insert) => may(&insert.collection, &[AccessOperation::Insert]),
        Op::Upsert(insert) => may(&insert.collection, upsert),
        Op::Put(put) => may(&put.collection, upsert),
        Op::Patch(patch) => may(&patch.collection, update),
        Op::PatchOrCreate(patch) => may(&patch.collection, &patch_or_create()),
        Op::Delete(delete) => may(&delete.collection, &[AccessOperation::Delete]),
        Op::Bulk(bulk)
            if bulk.listed.is_some() && !may(&bulk.collection, &[AccessOperation::Select]) =>
        {
            false
        }
        Op::Bulk(bulk) => match &bulk.action {
            Some(proto::bulk_write::Action::Patch(_)) => {
                may(&bulk.collection, &[AccessOperation::Update])
            }
            Some(proto::bulk_write::Action::Delete(_)) => {
                may(&bulk.collection, &[AccessOperation::Delete])
            }
            None => false,
        },
        Op::Transaction(transaction) => transaction.operations.iter().all(|operation| {
            let name = &operation.collection;
            match &operation.action {
                Some(Action::Insert(_)) => may(name, &[AccessOperation::Insert]),
                Some(Action::Put(_)) => may(name, upsert),
                Some(Action::Patch(_)) => may(name, update),
                Some(Action::PatchOrCreate(_)) => may(name, &patch_or_create()),
                Some(Action::Delete(_)) => may(name, &[AccessOperation::Delete]),
                Some(Action::Get(_)) => may(name, &[AccessOperation::Select]),
                None => false,
            }
        }),
        // Grants, and the caller's rights on each table, are checked while the SQL runs.
        Op::RunSql(run) => {
            run.call.is_some() || run.is_generated || principal.can_run_transactions()
        }
        Op::ChangeCatalog(change) => principal.is_developer() && is_sql_change(change),
        // The planner has checked that a login role owns what its definitions change.
        Op::SqlTransaction(transaction) => {
            principal.can_run_transactions()
                && transaction.steps.iter().all(|step| match &step.action {
                    Some(StepAction::Define(change)) => is_sql_change(change),
                    Some(StepAction::Run(_) | StepAction::Truncate(_)) => true,
                    None => false,
                })
        }
        Op::ApplyMigration(apply) => {
            principal.is_developer() && apply.catalog.as_ref().is_some_and(is_sql_change)
        }
        _ => false,
    }
}

/// Whether the catalog change is a SQL migration, which developers may run. It must write no
/// documents except migration progress, because other system documents hold settings that only
/// owners may change.
fn is_sql_change(change: &proto::ChangeCatalog) -> bool {
    let last = change.changes.last().and_then(|last| last.change.as_ref());
    let transactions = change.documents.iter().flat_map(|write| &write.transaction);
    let mut operations = transactions.flat_map(|transaction| &transaction.operations);
    matches!(last, Some(proto::catalog_change::Change::ChangeSql(_)))
        && operations.all(|operation| operation.collection == crate::catalog::sql::MIGRATIONS.name)
}
