//! Records which indexes, references and policies of a collection were generated from SQL.
//!
//! Users can add their own through the admin API, and DDL must leave those alone. So each table's
//! catalog record stores the generated set, its *translation*, and the next change replaces exactly
//! that set. It cannot be recomputed from the old SQL, because releases translate differently.
//!
//! If this release cannot translate a stored policy, the earlier release's translation is *kept*
//! until a change may affect the policy's meaning.
//!
//! A record from below feature level 10 gets its first translation from the
//! [upgrade](super::upgrade).
//!
//! The *derived* translation is what this release generates, and the *recorded* one is what is
//! stored. A *finding* is a note that the upgrade has left in the recorded one, for example that it
//! kept a policy. *File policies* are those of `storage.objects`.

use std::collections::BTreeMap;

use aerodb_proto::{
    Index, NativeTable, Policy, SqlDefinitions, SqlTableSchema, SqlTranslation, SqlUpgradeFinding,
    SqlUpgradeOutcome,
};
use aerodb_sql::{FullName, SqlResult};

use super::rebound_calls::list_rebound;
use super::stored_state::StoredState;
use super::table_changes::CollectionOrigins;
use super::upgrade::repeat_row_checks;
use crate::derivation::CatalogDerivation;
use crate::derivation::codec::{decode_translation, encode_translation};
use crate::derivation::row_constraints::list_triggered;
use crate::derivation::typed_records::RecordEncoder;
use crate::model::grants::GrantObject;
use crate::model::names::free_name;
use crate::model::plan::{NoteKind, NoteSubject, PlanNote};
use crate::model::table_parts::PolicyStatement;
use crate::model::{DefinitionModel, ModelTable};
use crate::translation::policies::name_policy;

/// The system collection that holds the policies of `storage.objects`.
pub(super) const OBJECTS: &str = "_objects";

/// The SQL-generated indexes, references and policies before and after a change.
pub(crate) struct OwnedDefinitions {
    /// The recorded translations, by stored collection. Older records have none.
    pub(crate) before: BTreeMap<String, NativeTable>,
    /// The translations to install instead of the derived ones, because they keep the policies of
    /// an earlier release or avoid the names of a user's policies.
    pub(crate) overrides: BTreeMap<String, NativeTable>,
    pub(crate) warnings: Vec<String>,
    pub(crate) file_policies_before: Vec<Policy>,
    pub(crate) file_policies_after: Vec<Policy>,
}

/// A change from the stored definitions to the `wanted` ones.
pub(crate) struct RecordedChange<'c> {
    pub(crate) old: &'c StoredState<'c>,
    pub(crate) wanted: &'c CatalogDerivation,
    /// Maps the new collection name of each renamed table to its stored name.
    pub(crate) origins: &'c CollectionOrigins,
}

impl RecordedChange<'_> {
    /// Adds declarations, identities and translations to the new catalog records `tables` and
    /// `definitions`. Returns the translations to replace and to keep.
    pub(super) fn complete_records(
        &self,
        tables: &mut BTreeMap<String, (FullName, SqlTableSchema)>,
        definitions: &mut SqlDefinitions,
    ) -> SqlResult<OwnedDefinitions> {
        let Self { old, wanted, origins } = *self;
        let mut owned = OwnedDefinitions {
            before: BTreeMap::new(),
            overrides: BTreeMap::new(),
            warnings: self.list_pre_upgrade_warnings(),
            file_policies_before: old.files.native.policies.clone(),
            file_policies_after: wanted.files.native.policies.clone(),
        };
        let keys = tables.values().map(|(key, _)| key);
        let encoder = RecordEncoder::new(&wanted.model, wanted.compiled.catalog(), keys);
        for (name, (key, record)) in tables {
            encoder.complete_table(key, record)?;
            let Some(derived) = wanted.tables.get(&*key) else { continue };
            let stored_name = origins.get(name).unwrap_or(name);
            let stored = old.find_record(stored_name);
            let recorded = stored.and_then(|it| it.translation.as_deref());
            // An older record stays without a translation, so that the upgrade still finds it.
            if stored.is_none() || recorded.is_some() {
                let kept = self.list_superseded_indexes(key, stored_name, recorded);
                record.translation = Some(self.update_translation(
                    &derived.translation.native,
                    kept,
                    stored_name,
                    recorded,
                    &mut owned,
                ));
            }
            if let Some(translation) = &mut record.translation
                && let Some(table) = wanted.model.tables().get(&*key)
            {
                repeat_row_checks(&wanted.model, table, &mut translation.findings);
            }
        }
        encoder.complete_definitions(definitions)?;

        // Do the same for the file policies, unless they still await their upgrade.
        let recorded = old.stored.definitions.file_translation.as_deref();
        if recorded.is_some() || !old.stored.definitions.has_objects() {
            let derived = wanted.files.native.clone();
            let translation =
                self.update_translation(&derived, Vec::new(), OBJECTS, recorded, &mut owned);
            definitions.file_translation = definitions.has_objects().then_some(translation);
            // `update_translation` has listed them like a table, but they have their own fields.
            owned.file_policies_before = owned.before.remove(OBJECTS).unwrap_or_default().policies;
            owned.file_policies_after = owned.overrides.remove(OBJECTS).unwrap_or(derived).policies;
        }
        Ok(owned)
    }

    /// Warns of the changed tables that await their upgrade and have an untranslatable policy. They
    /// have no recorded translation that could be kept.
    fn list_pre_upgrade_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        // A table has an `origin` only if one of the statements being planned changes it.
        let edited = self.wanted.model.list_edited_tables(&self.old.model);
        for (key, table) in edited.into_iter().filter(|(_, it)| it.origin.is_some()) {
            if let Some(derived) = self.wanted.tables.get(key)
                && table.policies.iter().any(|it| is_untranslated(it, &derived.translation.notes))
                && self
                    .old
                    .find_record(&derived.collection.name)
                    .is_some_and(|it| it.translation.is_none())
            {
                warnings.push(format_untranslated_warning(&derived.collection.name));
            }
        }
        warnings
    }

    /// Whether the change cannot affect what the policies of `collection` mean.
    fn can_keep_policies(&self, collection: &str) -> bool {
        let table = self.old.find_table(collection);

        // A translation is shared between two derivations only if none of its inputs has changed.
        table.is_some_and(|(key, _)| self.old.shares_table(self.wanted, key))
            || has_same_access(&self.old.model, &self.wanted.model)
    }

    /// The native indexes that a release up to 0.4.0 built for unique keys which a trigger now
    /// enforces. They miss duplicates but report no false ones, and stay while their key is
    /// unchanged, so that the project files of that release still match the cluster.
    fn list_superseded_indexes(
        &self,
        key: &FullName,
        stored_name: &str,
        recorded: Option<&SqlTranslation>,
    ) -> Vec<Index> {
        let translation = &self.wanted.tables[key].translation;
        if translation.row_constraints.is_empty() {
            return Vec::new();
        }
        let before =
            self.old.find_table(stored_name).and_then(|(key, _)| self.old.model.tables().get(key));
        let Some((recorded, before)) = recorded.zip(before) else { return Vec::new() };
        let mut names = Vec::new();
        for constraint in list_triggered(key, self.wanted.model.tables().expect(key), translation) {
            if constraint.is_declared_by(before) {
                let name = free_name(&constraint.index.name, |_| false);
                names.extend([format!("{name}_lookup"), name]);
            }
        }
        names.retain(|name| translation.native.indexes.iter().all(|it| it.name != *name));
        let mut indexes = decode_translation(stored_name, recorded).indexes;
        indexes.retain(|it| names.contains(&it.name));
        indexes
    }

    /// Returns the translation to store in place of `recorded`, and adds the change to `owned`. It
    /// is `derived` with `kept_indexes`, except that policies may be kept or renamed.
    fn update_translation(
        &self,
        derived: &NativeTable,
        kept_indexes: Vec<Index>,
        stored_name: &str,
        recorded: Option<&SqlTranslation>,
        owned: &mut OwnedDefinitions,
    ) -> Box<SqlTranslation> {
        let Some(recorded) = recorded else {
            return Box::new(encode_translation(derived, Vec::new()));
        };
        let before = decode_translation(stored_name, recorded);
        let mut findings = recorded.findings.clone();
        let mut after = derived.clone();
        after.indexes.extend(kept_indexes);
        if has_kept_policies(recorded) && self.can_keep_policies(stored_name) {
            after.policies.clone_from(&before.policies);
        } else {
            if has_kept_policies(recorded) {
                owned.warnings.push(format_untranslated_warning(stored_name));
            }
            // A policy of ambiguous origin may be the user's, so its name must not be reused.
            let ambiguous =
                findings.iter().filter(|it| it.outcome() == SqlUpgradeOutcome::Ambiguous);
            let user_policies: Vec<_> = ambiguous.map(|it| it.policy.clone()).collect();
            avoid_names(&mut after.policies, &user_policies);
            self.remove_outdated_findings(&mut findings, &before, &after);
        }
        let translation = encode_translation(&after, findings);
        owned.before.insert(stored_name.to_owned(), before);
        if after != *derived {
            owned.overrides.insert(derived.name.clone(), after);
        }
        Box::new(translation)
    }

    /// Removes the findings that no longer apply once the translation `after` replaces `before`.
    fn remove_outdated_findings(
        &self,
        findings: &mut Vec<SqlUpgradeFinding>,
        before: &NativeTable,
        after: &NativeTable,
    ) {
        // The calls that resolve to a different function since feature level 10. A `Rebound`
        // finding describes such a call in its field `policy`.
        let rebound = std::cell::LazyCell::new(|| list_rebound(self.wanted));
        // An upgrade's finding stays only while what it describes is unchanged.
        findings.retain(|finding| match finding.outcome() {
            SqlUpgradeOutcome::Changed => before.policies == after.policies,
            SqlUpgradeOutcome::Rebuilt | SqlUpgradeOutcome::RebuildRefused => before == after,
            SqlUpgradeOutcome::Rebound => {
                rebound.get(&after.name).is_some_and(|all| all.contains(&finding.policy))
            }
            SqlUpgradeOutcome::Kept => false,
            SqlUpgradeOutcome::Ambiguous => true,
            // Only the leader, which reads the rows, can resolve these.
            SqlUpgradeOutcome::KeysPending
            | SqlUpgradeOutcome::KeysKept
            | SqlUpgradeOutcome::ValuesPending
            | SqlUpgradeOutcome::ValuesStale => true,
        });
    }
}

/// Renames the derived `policies` that collide with `native`, the names of a user's policies.
pub(super) fn avoid_names(policies: &mut [Policy], native: &[String]) {
    while let Some(position) = policies.iter().position(|it| native.contains(&it.name)) {
        let is_taken = |name: &str| {
            native.iter().chain(policies.iter().map(|it| &it.name)).any(|it| it == name)
        };
        let name = name_policy(&policies[position].name, is_taken);
        policies[position].name = name;
    }
}

/// Whether `translation` keeps an earlier release's policies, which this release cannot translate.
fn has_kept_policies(translation: &SqlTranslation) -> bool {
    translation.findings.iter().any(|finding| finding.outcome() == SqlUpgradeOutcome::Kept)
}

/// Whether the `notes` of its table say that `policy` has no native form.
pub(super) fn is_untranslated(policy: &PolicyStatement, notes: &[PlanNote]) -> bool {
    notes.iter().filter(|note| note.kind == NoteKind::Missing).any(|note| match &note.subject {
        NoteSubject::Policy(name) => *name == policy.name,
        NoteSubject::Policies(_) => true,
        _ => false,
    })
}

fn format_untranslated_warning(collection: &str) -> String {
    format!(
        "the policies of {collection} no longer keep the translation of an earlier release; those \
         that this release cannot translate admit no rows"
    )
}

/// Marks the unchanged, untranslatable policies in project files as already stored, by clearing
/// their `place` (source location), which only new policies have. As new policies they would be
/// refused, and block deploys, restores and reverts.
pub(super) fn accept_kept_policies(old: &StoredState<'_>, model: &mut DefinitionModel) {
    let accept =
        |policies: &mut [PolicyStatement], stored: &[PolicyStatement], notes: &[PlanNote]| {
            for policy in policies {
                if is_untranslated(policy, notes) && stored.contains(&remove_place(policy)) {
                    policy.place.clear();
                }
            }
        };
    for (key, table) in model.objects.tables_mut() {
        if let Some(derived) = old.tables.get(key) {
            accept(
                &mut table.policies,
                old.model.list_policies_on(key),
                &derived.translation.notes,
            );
        }
    }
    accept(&mut model.file_policies, &old.model.file_policies, &old.files.notes);
}

fn remove_place(policy: &PolicyStatement) -> PolicyStatement {
    PolicyStatement { place: String::new(), ..policy.clone() }
}

/// Whether nothing has changed that a policy of `old` could depend on. The dependencies of an
/// untranslatable policy are unknown, so everything that affects access is compared.
fn has_same_access(old: &DefinitionModel, new: &DefinitionModel) -> bool {
    old.exposed_schemas == new.exposed_schemas
        && old.api_settings.hides_public == new.api_settings.hides_public
        && old.roles.has_same_memberships(&new.roles)
        && old.grants.list(GrantObject::Files).eq(new.grants.list(GrantObject::Files))
        && old.list_file_revocations() == new.list_file_revocations()
        && old.grants.list_usage().all(|(schema, role)| new.grants.has_usage(schema, role))
        && has_same_policies(&old.file_policies, &new.file_policies)
        && old.functions.iter().all(|function| new.functions.contains(function))
        && old.views().iter().all(|(key, view)| new.views().get(key) == Some(view))
        && old.tables().iter().all(|(key, table)| {
            new.tables().get(key).is_some_and(|wanted| has_same_table_access(table, wanted))
        })
}

fn has_same_table_access(old: &ModelTable, new: &ModelTable) -> bool {
    old.has_row_security == new.has_row_security
        && old.grants.iter().eq(new.grants.iter())
        && old.primary_key == new.primary_key
        && new.columns.starts_with(&old.columns)
        && has_same_policies(&old.policies, &new.policies)
}

fn has_same_policies(old: &[PolicyStatement], new: &[PolicyStatement]) -> bool {
    old.iter().map(remove_place).eq(new.iter().map(remove_place))
}
