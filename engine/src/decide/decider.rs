//! The [`Decider`], which takes each command through admission, evaluation and into a log entry.

use std::sync::Arc;

use aerodb_proto as proto;
use prost::Message;
use proto::command::Op;
use proto::{Batch, Command, Effects, Outcome, Refusal};

use super::access::guard::PolicyGuard;
use super::base::error::DecideError;
use super::base::{CommandNumber, CommandVerdict};
use super::base::{CommitStamp, OperationDecision, refusal, without_bodies};
use super::conflicts::journal::WriteJournal;
use super::detached::BatchedRun;
use super::locks::LockWait;
use super::overlay::Overlay;
use super::overlay::disk_demand::estimate_disk_bytes;
use super::work_shares::{CommandDeferral, WorkGrant};
use super::write::target::TargetCollection;
use super::write::writer::{OnMissing, OverlayWriter};
use super::{
    access, admission, base, commands, definitions, locks, maintenance, overlay, sql, work_shares,
    write, xmin,
};
use crate::base::limits::Limits;
use crate::base::work::WorkMeter;
use crate::catalog::Catalog;
use crate::catalog::credential::Principal;
use crate::engine::Engine;
use crate::storage::error::Error;

/// Decides commands during one epoch, which starts when the first entry of a term is applied.
pub struct Decider {
    pub(super) engine: Arc<Engine>,
    term: u64,
    /// The `seq` after the last closed entry is applied.
    pub(super) seq: u64,
    /// The revision after all decided commands.
    pub(super) revision: u64,
    pub(super) times: base::times::CommandClock,
    pub(super) overlay: Overlay,
    pub(super) building: EntryBuilder,
    /// The engine's limits, or those of a large write on the worker.
    pub(super) limits: Arc<Limits>,
    /// While a detached run is in progress, records other commands' writes to detect conflicts.
    pub(super) journal: Option<Box<WriteJournal>>,
    /// That run, while its hidden batches are written.
    pub(super) batched: Option<Box<BatchedRun>>,
    /// The `seq` of the log entry that contains a large write, until that entry is applied.
    pub(super) large_seq: Option<u64>,
    /// Set if the current command has waited for a lock before.
    pub(super) lock_wait: Option<LockWait>,
}

/// The entry under construction.
#[derive(Default)]
pub(super) struct EntryBuilder {
    pub(super) effects: Vec<Effects>,
    acks: Vec<proto::SessionAck>,
    bytes: usize,
    /// An entry can open only one session, because its `seq` is the session's ID.
    opens_session: bool,
}

impl Decider {
    /// Begins an epoch of `term`. All entries of earlier terms, and those that this node appended
    /// in this term, must be applied, so that the state is complete.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn begin(engine: Arc<Engine>, term: u64) -> Result<Self, Error> {
        engine.transaction_ids.lock().term = term;
        engine.disk_budget().begin_deciding(term);
        let current = engine.current();
        let decider = Self::begin_at(engine, term, &current.meta, current.catalog.clone());
        decider.revert_abandoned_marks()?;
        Ok(decider)
    }

    pub(super) fn begin_at(
        engine: Arc<Engine>,
        term: u64,
        meta: &proto::StateMeta,
        catalog: Arc<Catalog>,
    ) -> Self {
        Self {
            term,
            seq: meta.seq,
            revision: meta.revision,
            times: base::times::CommandClock::from_meta(meta),
            overlay: Overlay::new(engine.clone(), meta, catalog),
            building: EntryBuilder::default(),
            limits: Arc::new(engine.limits().clone()),
            journal: None,
            batched: None,
            large_seq: None,
            lock_wait: None,
            engine,
        }
    }

    /// Sets the secret from which SQL's random values derive during this epoch. It must be
    /// unpredictable, because applications use those values as tokens. Without one, SQL that needs
    /// randomness fails.
    pub fn set_secret(&mut self, secret: [u8; 32]) {
        self.set_secret_source(move || secret);
    }

    /// Like [`Decider::set_secret`], but draws the secret when SQL first needs it.
    pub fn set_secret_source(&mut self, draw: impl FnOnce() -> [u8; 32] + Send + 'static) {
        self.overlay.sql.set_secret_source(draw);
    }

    /// The term of this epoch.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The `seq` that the entry under construction will have once it is applied.
    pub fn next_seq(&self) -> u64 {
        self.seq + 1
    }

    /// Bytes of the entry under construction.
    pub fn building_bytes(&self) -> usize {
        self.building.bytes
    }

    /// True when there is something to propose.
    pub fn has_work(&self) -> bool {
        !self.building.effects.is_empty() || !self.building.acks.is_empty()
    }

    /// Decides `command` as the next in the order of all writes. `number` is absent for the nodes'
    /// own commands, which are safe to decide twice. `now_ms` is the leader's clock.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn decide(
        &mut self,
        number: Option<CommandNumber>,
        command: &Command,
        now_ms: u64,
    ) -> Result<CommandVerdict, Error> {
        let verdict = self.decide_within(number, command, now_ms, WorkGrant::Whole)?.verdict;
        verdict.map_err(|_| Error::Inconsistent("a command was decided during a hold".into()))
    }

    /// Decides `command` within the work that `grant` allows. It deduplicates the command by its
    /// sequence number, authorizes the caller, checks the idempotency key, evaluates the operation,
    /// and then accepts, refuses or defers it. If policies apply to the caller, `holder` is set to
    /// the name under which its use of the leader's time is counted.
    pub(super) fn try_decide(
        &mut self,
        (number, command): (Option<CommandNumber>, &Command),
        now_ms: u64,
        grant: WorkGrant,
        holder: &mut Option<String>,
    ) -> Result<Result<CommandVerdict, CommandDeferral>, Error> {
        if let Some(number) = number {
            match self.overlay.look_up(number)? {
                admission::sessions::CommandNumberState::New => {}
                admission::sessions::CommandNumberState::Gone => {
                    return Ok(Ok(CommandVerdict::SessionGone));
                }
                admission::sessions::CommandNumberState::Acknowledged => {
                    return Ok(Ok(CommandVerdict::Stale));
                }
                admission::sessions::CommandNumberState::Decided(outcome) => {
                    return Ok(Ok(self.respond_as_read(outcome)));
                }
            }
        }
        if matches!(command.op, Some(Op::OpenSession(_))) && self.building.opens_session {
            return Ok(Ok(CommandVerdict::EntryFull));
        }
        let principal = match admission::caller::check(&self.overlay, command, now_ms)? {
            Ok(principal) => principal,
            Err(refusal) => return Ok(Ok(self.refuse(refusal))),
        };
        if let Err(refusal) = maintenance::levels::check_supported(&self.overlay, command) {
            return Ok(Ok(self.refuse(refusal)));
        }
        let principal = principal.as_ref();
        *holder = work_shares::find_charged_account(command, principal);
        let idempotency_key = match admission::idempotency::look_up(&self.overlay, command)? {
            admission::idempotency::IdempotencyState::Unused => None,
            admission::idempotency::IdempotencyState::New(key) => Some(key),
            admission::idempotency::IdempotencyState::Completed(outcome) => {
                return Ok(Ok(self.respond_as_read(outcome)));
            }
            admission::idempotency::IdempotencyState::Refused(refusal) => {
                return Ok(Ok(self.refuse(refusal)));
            }
        };
        // Raise the feature level only at the start of an entry, so that commands decided at the
        // old level are also applied at it.
        if maintenance::levels::may_raise(&self.overlay, command) {
            if !self.building.effects.is_empty() {
                return Ok(Ok(CommandVerdict::EntryFull));
            }
            if let Some(journal) = &mut self.journal {
                journal.record_barrier(self.revision + 1);
            }
        }
        let time_ms = self.times.command_time_ms(now_ms);
        let steps_max = self.limits.command_steps_max;
        let units = if holder.is_some() { grant.count_units(steps_max) } else { steps_max };
        let may_defer = match grant {
            WorkGrant::Denied(reason) => return Ok(Ok(self.refuse(reason.to_refusal()))),
            WorkGrant::Detached(run) => {
                return self.conclude_run(
                    (number, idempotency_key),
                    (command, principal),
                    run,
                    time_ms,
                );
            }
            WorkGrant::AfterBatches => {
                return Ok(match self.stage_batched_run(command, principal, time_ms) {
                    Ok(Ok(decision)) => {
                        Ok(self.accept_decision(number, idempotency_key, decision, time_ms))
                    }
                    Ok(Err(hold)) => Err(CommandDeferral::Conflict(hold)),
                    Err(DecideError::Refused(refusal)) => Ok(self.refuse(refusal)),
                    Err(DecideError::Failed(error)) => return Err(error),
                });
            }
            WorkGrant::Commit(commit) => {
                return Ok(Ok(match self.stage_commit(command, principal, commit, time_ms) {
                    Ok(decision) => {
                        self.accept_decision(number, idempotency_key, decision, time_ms)
                    }
                    Err(DecideError::Refused(refusal)) => self.refuse(refusal),
                    Err(DecideError::Failed(error)) => return Err(error),
                }));
            }
            WorkGrant::Whole => false,
            WorkGrant::Minimal | WorkGrant::Small | WorkGrant::Large => true,
        };
        // Only a command that can be deferred gets a reduced budget.
        if units < steps_max && work_shares::estimate_units(self.overlay.catalog(), command) > units
        {
            return Ok(Err(work_shares::defer_as_expensive(command, principal)));
        }
        let meter = WorkMeter::with_limit(units);
        let decided = self.evaluate(command, principal, &meter, (time_ms, now_ms));
        // Defer a command that exceeded a reduced budget or the limits of an ordinary write, if it
        // can be retried later with larger limits.
        let is_expensive = (units < steps_max && meter.spent() > units)
            || work_shares::exceeds_ordinary_limits(&decided, principal);
        let is_deferred = is_expensive && may_defer && base::detachable::can_detach(command);
        if !is_deferred {
            self.report_sql(command, principal, &meter);
        }
        // As in PostgreSQL, a connection waits for the transaction that may be causing its error.
        let needs_transaction = locks::is_autocommit(command)
            && (is_deferred || (decided.is_err() && self.overlay.locks.withdraw_if_blocked(0)));
        let deferral = match decided {
            Err(DecideError::Failed(error)) => return Err(error),
            _ if needs_transaction => return Ok(Ok(self.refuse(locks::require_transaction()))),
            _ if is_deferred => work_shares::defer_as_expensive(command, principal),
            Err(DecideError::Refused(refusal)) => return Ok(self.refuse_or_wait(command, refusal)),
            Ok(decision) if self.is_held(command, &decision) => CommandDeferral::Held,
            Ok(decision) => {
                return Ok(self.admit(command, &decision).unwrap_or_else(|| {
                    Ok(self.accept_decision(number, idempotency_key, decision, time_ms))
                }));
            }
        };
        self.overlay.discard();
        Ok(Err(deferral))
    }

    /// Stages the operation of `command` under the policies that apply to `principal`.
    pub(super) fn evaluate(
        &mut self,
        command: &Command,
        principal: Option<&Principal>,
        meter: &WorkMeter<'_>,
        (time_ms, now_ms): (u64, u64),
    ) -> Result<OperationDecision, DecideError> {
        let guard =
            principal.filter(|principal| principal.is_bound_by_policies()).map(|principal| {
                PolicyGuard::new(
                    principal,
                    now_ms,
                    access::guard::policy_collections(command),
                    meter,
                )
            });
        let bytes_max = self.limits.answer_bytes_max;
        self.dispatch_operation(command, (principal, guard.as_ref()), meter, time_ms, now_ms)
            .and_then(|decision| {
                base::response_size::check_response_size(decision, command, bytes_max)
            })
            .map_err(|error| {
                guard.iter().fold(error, |error, guard| guard.hide_other_documents(error))
            })
    }

    /// Dispatches the operation to its module, then checks disk space and quotas, and adds the
    /// audit entry. `guard` enforces the caller's policies, if any apply.
    fn dispatch_operation(
        &mut self,
        command: &Command,
        (principal, guard): (Option<&Principal>, Option<&PolicyGuard<'_>>),
        meter: &WorkMeter<'_>,
        time_ms: u64,
        now_ms: u64,
    ) -> Result<OperationDecision, DecideError> {
        let stamp = CommitStamp { revision: self.revision + 1, time_ms };
        let (overlay, limits) = (&mut self.overlay, &*self.limits);
        let Some(op) = &command.op else {
            return Err(refusal(
                "unknown_operation",
                "this server version does not support the operation",
            )
            .into());
        };
        overlay.check_background_growth(op)?;
        overlay.sql.begin_command(command);
        let mut writer = OverlayWriter {
            overlay,
            stamp,
            limits,
            meter,
            caller: command.caller.as_ref(),
            principal,
            guard,
            snapshot_first: command.snapshot_first,
        };
        let decision = match op {
            Op::Insert(insert) => commands::documents::insert(&mut writer, insert)?,
            Op::Put(put) => commands::documents::put(&mut writer, put)?,
            Op::Patch(patch) => commands::documents::patch(&mut writer, patch, OnMissing::Refuse)?,
            Op::PatchOrCreate(patch) => {
                commands::documents::patch(&mut writer, patch, OnMissing::Create)?
            }
            Op::Upsert(insert) => commands::upsert::upsert(&mut writer, insert)?,
            Op::Delete(delete) => commands::documents::delete(&mut writer, delete)?,
            Op::Transaction(transaction) => {
                commands::transaction::transact(&mut writer, transaction, TargetCollection::find)?
            }
            Op::System(write) => commands::system::write(&mut writer, write)?,
            Op::Bulk(bulk) => commands::bulk::write(&mut writer, bulk)?,
            Op::CreateCollection(create) => {
                definitions::catalog::create(overlay, create, stamp, limits)?
            }
            Op::DropCollection(drop) => definitions::catalog::drop(&mut writer, drop)?,
            Op::ChangeSettings(change) => {
                definitions::partitions::check_settings(writer.overlay, change)?;
                let snapshot = maintenance::snapshots::before_settings(&mut writer, change)?;
                let decision =
                    definitions::schema::change_settings(writer.overlay, change, stamp, limits)?;
                maintenance::snapshots::prepend_effects(&mut writer, snapshot, decision)
            }
            Op::CreateIndex(create) => {
                definitions::partitions::check_index(overlay, create)?;
                definitions::indexes::create(overlay, create, stamp, limits)?
            }
            Op::DropIndex(drop) => definitions::indexes::drop(overlay, drop, stamp)?,
            Op::BuildIndex(batch) => definitions::indexes::build(overlay, batch, stamp, limits)?,
            Op::CheckSchema(batch) => {
                definitions::schema::decide_check_batch(overlay, batch, stamp)?
            }
            Op::Expire(expire) => maintenance::expire::expire(&mut writer, expire, now_ms)?,
            Op::Bootstrap(bootstrap) => definitions::catalog::bootstrap(&mut writer, bootstrap)?,
            Op::OpenSession(open) => admission::sessions::open(overlay, open, self.seq + 1)?,
            Op::AdvanceWatermarks(marks) => {
                maintenance::upkeep::advance_watermarks(overlay, marks, stamp)?
            }
            Op::CollectGarbage(garbage) => {
                maintenance::upkeep::collect_garbage(overlay, garbage, stamp)?
            }
            Op::Release(_) => maintenance::backups::resume_side_effects(),
            Op::ChangePolicies(change) => {
                definitions::policies::change(overlay, change, stamp, |_| false)?
            }
            Op::ChangeCatalog(change) => definitions::catalog_change::change(&mut writer, change)?,
            Op::NoteBackup(backup) => maintenance::backups::record_backup(backup),
            Op::RaiseFeatureLevel(raise) => {
                maintenance::levels::raise(overlay, raise, self.revision)?
            }
            Op::CreateSnapshot(create) => maintenance::snapshots::create(&mut writer, create)?,
            Op::BeginRestore(begin) => maintenance::restore::begin(&mut writer, begin)?,
            Op::RestoreBatch(batch) => maintenance::restore::decide_batch(&mut writer, batch)?,
            Op::EndRestore(end) => maintenance::restore::end(&mut writer, end)?,
            Op::RestoreDocuments(restore) => {
                maintenance::backup_documents::restore_documents(&mut writer, restore)?
            }
            Op::PurgeCollection(id) => maintenance::snapshots::purge(&mut writer, *id)?,
            Op::EraseDroppedValues(batch) => {
                maintenance::vacuum::rewrite_rows(overlay, batch, stamp)?
            }
            Op::RunSql(run) => sql::run(&mut writer, run, command)?,
            Op::ApplyMigration(apply) => {
                definitions::migration::apply(&mut writer, apply, command)?
            }
            Op::ReserveRevision(_) => xmin::reserve_revision(),
            Op::CommitTransaction(_) => return Err(base::error::refuse_lost_transaction().into()),
            Op::SqlTransaction(_) => {
                // This code defers the command to the worker.
                return Err(refusal("too_large", "the transaction needs a detached run").into());
            }
        };
        let decision = overlay.sql.add_catalog_effects(decision);
        // A detached run is checked at its commit.
        if let OperationDecision::Change { effects, .. } = &decision
            && overlay.detached.is_none()
        {
            overlay.check_disk_space(op, effects)?;
            overlay::quota::check_staged_writes(overlay, op)?;
        }
        let mut writer = OverlayWriter {
            overlay,
            stamp,
            limits,
            meter,
            caller: None,
            principal: None,
            guard: None,
            snapshot_first: false,
        };
        write::audit::with_audit_entry(&mut writer, command, decision)
            .map_err(|error| definitions::catalog_change::with_document_index(error, command))
    }

    /// Adds an accepted command to the entry under construction, and makes its staged writes
    /// pending. A no-op without an idempotency key becomes a read instead.
    pub(super) fn accept_decision(
        &mut self,
        number: Option<CommandNumber>,
        idempotency_key: Option<admission::idempotency::IdempotencyDigest>,
        decision: OperationDecision,
        time_ms: u64,
    ) -> CommandVerdict {
        let (effects, result, changed, revision) = match decision {
            OperationDecision::Change { effects, result } => {
                (effects, result, true, self.revision + 1)
            }
            OperationDecision::Internal { effects, result } => {
                (effects, result, false, self.revision)
            }
            // A no-op with an idempotency key must be stored, so it is written to the log (rule 6).
            OperationDecision::Noop { revision, result } if idempotency_key.is_some() => {
                (Vec::new(), result, false, revision)
            }
            OperationDecision::Noop { revision, result } => {
                // Writes that the command has undone are not part of the entry.
                self.overlay.discard();
                return self.respond_as_read(Outcome {
                    may_hide_fields: access::field_checks::may_hide_fields(
                        self.overlay.catalog(),
                        &result,
                    ),
                    revision,
                    time_ms,
                    changed: false,
                    result: Some(result),
                });
            }
        };
        self.building.opens_session |= matches!(result, proto::outcome::Result::Session(_));
        let may_hide_fields =
            access::field_checks::may_hide_fields(self.overlay.catalog(), &result);
        let mut outcome =
            Outcome { revision, time_ms, changed, may_hide_fields, result: Some(result) };
        let record = without_bodies(&outcome);
        let seq = self.next_seq();
        let idempotency = idempotency_key.map(|key| key.record(time_ms, &record));
        if let Some(record) = &idempotency {
            self.overlay.remember_idempotency(seq, record.clone());
        }
        if let Some(number) = number {
            self.overlay.remember_outcome(seq, number, &record);
        }
        let version_bytes = self.overlay.count_version_bytes();
        self.overlay.commit(seq, revision);
        self.record_ranges(&effects, revision);
        if let Some(journal) = &mut self.journal {
            journal.record(&effects, self.revision + 1);
        }
        if changed {
            self.revision = revision;
        }
        self.times.advance_to(time_ms);
        let effects = Effects {
            revision: if changed { revision } else { 0 },
            session: number.map_or(0, |n| n.session),
            number: number.map_or(0, |n| n.number),
            outcome: number.map(|_| record),
            effects,
            idempotency,
        };
        let effect_bytes = effects.encoded_len();
        self.engine.disk_budget().spend(estimate_disk_bytes(effect_bytes, version_bytes));
        self.building.bytes += effect_bytes;
        self.building.effects.push(effects);
        self.overlay.unseal_outcome(&mut outcome);
        CommandVerdict::Proposed(outcome)
    }

    pub(super) fn refuse(&mut self, refusal: Refusal) -> CommandVerdict {
        self.overlay.discard();
        let result = Some(proto::outcome::Result::Refusal(refusal));
        self.respond_as_read(Outcome {
            revision: self.revision,
            time_ms: self.times.clock_ms,
            changed: false,
            may_hide_fields: false,
            result,
        })
    }

    /// Returns a verdict that writes nothing. The response must wait until all commands decided so
    /// far are applied, because it may depend on them.
    pub(super) fn respond_as_read(&self, mut outcome: Outcome) -> CommandVerdict {
        self.overlay.unseal_outcome(&mut outcome);
        let building = !self.building.effects.is_empty();
        CommandVerdict::Read {
            outcome,
            after_seq: if building { self.next_seq() } else { self.seq },
        }
    }

    /// Records that the responses to these sequence numbers have arrived. The next entry deletes
    /// their outcomes.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn acknowledge(
        &mut self,
        session: u64,
        ranges: &[proto::NumberRange],
    ) -> Result<(), Error> {
        let new = if ranges.is_empty() {
            Vec::new()
        } else {
            self.overlay.acknowledge(session, ranges)?
        };
        if !new.is_empty() {
            let ack = proto::SessionAck { session, ranges: new };
            self.building.bytes += ack.encoded_len();
            self.building.acks.push(ack);
        }
        Ok(())
    }

    /// Closes the entry under construction. Returns its `seq` once applied, and the batch for the
    /// log.
    pub fn close(&mut self) -> Option<(u64, Batch)> {
        if !self.has_work() {
            return None;
        }
        let building = std::mem::take(&mut self.building);
        let batch = Batch {
            decided_term: self.term,
            base_seq: self.seq,
            revision: self.revision,
            time_ms: self.times.largest_ms,
            clock_ms: self.times.reset_clock_ms(),
            effects: building.effects,
            acks: building.acks,
            part: None,
            feature_level: self.overlay.feature_level(),
        };
        self.seq += 1;
        Some((self.seq, batch))
    }

    /// Removes the entries up to `seq` from the overlay, because the state now contains them.
    pub fn applied(&mut self, seq: u64) {
        self.overlay.prune(seq);
        self.locks().record_applied(self.engine.meta().revision);
        if self.large_seq.take_if(|large| *large <= seq).is_some() {
            self.overlay.shrink();
        }
    }
}
