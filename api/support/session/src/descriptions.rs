//! Determines the parameter and column types of queries (their *description*), where possible
//! without the round trip of a linearizable read.
//!
//! A follower's catalog can lack DDL that has just committed. In a transaction that has written,
//! the follower still describes an unnamed statement from its own catalog. That description is
//! *unconfirmed* until the statement runs, because the leader's response to each request of the
//! transaction includes its catalog revision. If the description turns out to be wrong, the
//! statement fails with a retryable error.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use aerodb_engine::sql::check_columns;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{DeclaredType, PreparedStatement, SqlError, SqlResult, SqlType};

use crate::{DatabaseSession, SessionStatement, StatementDescription};

/// How long a client relies on a description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DescriptionUse {
    /// Until its next statement, as for the unnamed statement of `Parse`.
    Immediate,
    /// Indefinitely, as for a named prepared statement.
    Lasting,
}

/// A statement that was described with a catalog that may have been outdated.
pub(crate) struct UnconfirmedDescription {
    catalog_revision: u64,
    text: String,
    types: Vec<SqlType>,
    details: Vec<DeclaredType>,
    prepared: Arc<PreparedStatement>,
}

fn refuse_outdated_description() -> SqlError {
    let message = "could not serialize access due to concurrent change of definitions";
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, message)
}

impl DatabaseSession {
    /// Returns the parameter and column types of a query under the current schema.
    pub(crate) async fn describe_query(
        &mut self,
        text: &str,
        declared: &[Option<SqlType>],
        details: &[DeclaredType],
        usage: DescriptionUse,
    ) -> SqlResult<StatementDescription> {
        let types = declared.iter().map(|it| it.clone().unwrap_or(SqlType::Unknown));
        let types: Vec<_> = types.collect();
        let prepared = self.prepare_description(text, &types, details, usage).await?;
        let columns = prepared.describe()?;
        let declared_parameters = (0..prepared.parameter_types().len()).map(|index| {
            let is_declared = declared.get(index).is_some_and(Option::is_some);
            let source = if is_declared { details } else { prepared.declared_parameters() };
            source.get(index).cloned().unwrap_or_default()
        });
        Ok(StatementDescription {
            columns,
            parameters: prepared.parameter_types().to_vec(),
            declared_parameters: declared_parameters.collect(),
        })
    }

    /// Resolves the name of a parameter's type on the search path. Returns `None` for `unknown`.
    pub async fn resolve_type(
        &mut self,
        written: &str,
    ) -> SqlResult<Option<(SqlType, DeclaredType)>> {
        if written.eq_ignore_ascii_case("unknown") {
            return Ok(None);
        }
        let cast = format!("select cast(null as {written})");
        let columns = self.describe_query(&cast, &[], &[], DescriptionUse::Lasting).await?.columns;
        Ok(columns.and_then(|columns| {
            let detail = columns.declared_types().first().cloned().unwrap_or_default();
            Some((columns.fields().first()?.1.base(), detail))
        }))
    }

    /// Records the catalog revision at which the columns of `statement` were described, so that
    /// later DDL can be detected.
    pub(crate) fn record_description(&self, statement: &SessionStatement) -> SqlResult<()> {
        statement.described_revision.store(self.view()?.catalog_revision(), Relaxed);
        Ok(())
    }

    /// Whether this node has seen DDL since it described the columns of `statement`.
    pub fn has_newer_definitions(&self, statement: &SessionStatement) -> bool {
        let described = statement.described_revision.load(Relaxed);
        // `u64::MAX` means that no client keeps a description of the statement.
        described != u64::MAX && self.view().is_ok_and(|view| view.catalog_revision() > described)
    }

    /// Fails if `statement` no longer returns the columns of `description`. Its execution checks
    /// this too, but drivers that pipeline statements expect the error before `BindComplete`.
    pub async fn revalidate_description(
        &mut self,
        statement: &SessionStatement,
        description: &StatementDescription,
    ) -> SqlResult<()> {
        let StatementDescription { parameters, declared_parameters, columns } = description;
        let usage = DescriptionUse::Lasting;
        let prepared = self
            .prepare_description(statement.text(), parameters, declared_parameters, usage)
            .await?;
        check_columns(columns.clone(), prepared.describe()?)?;
        self.record_description(statement)
    }

    /// Prepares a statement in order to describe it. The local catalog is used if the statement
    /// binds against it, and it is either known to be current or can be confirmed later. Otherwise
    /// this node does a linearizable read first, which the execution need not repeat.
    async fn prepare_description(
        &mut self,
        text: &str,
        types: &[SqlType],
        details: &[DeclaredType],
        usage: DescriptionUse,
    ) -> SqlResult<Arc<PreparedStatement>> {
        let is_current = self.is_caught_up
            || self.transaction.view().is_some()
            || self.leader.is_on_recent_leader();
        let view = self.view()?;
        let catalog_revision = view.catalog_revision();
        // A description can be confirmed later if it is used only once, no other one is waiting for
        // confirmation, and the local catalog is as new as the leader has last reported.
        let can_confirm_later = usage == DescriptionUse::Immediate
            && self.transaction.unconfirmed.is_none()
            && self.leader.find_catalog_revision().is_some_and(|it| it <= catalog_revision);
        if (is_current || can_confirm_later)
            && let Ok(prepared) = self.prepare(&view, text, types, details).await
            && prepared.describe().is_ok()
        {
            if !is_current {
                self.transaction.unconfirmed = Some(UnconfirmedDescription {
                    catalog_revision,
                    text: text.to_owned(),
                    types: types.to_vec(),
                    details: details.to_vec(),
                    prepared: prepared.clone(),
                });
            }
            return Ok(prepared);
        }
        drop(view);
        let view = Box::pin(self.read_session_view()).await?;
        self.is_caught_up = true;
        self.prepare(&view, text, types, details).await
    }

    /// Checks the unconfirmed description, if any, after its statement has run on the leader. Fails
    /// if concurrent DDL has changed the parameter types, because the values may then have been
    /// converted to the wrong types and rounded.
    pub(crate) async fn confirm_description(&mut self) -> SqlResult<()> {
        let Some(described) = self.transaction.unconfirmed.take() else { return Ok(()) };
        let UnconfirmedDescription { catalog_revision, text, types, details, prepared } = described;
        if self.leader.find_catalog_revision().is_some_and(|it| it <= catalog_revision) {
            return Ok(());
        }
        let view = Box::pin(self.read_session_view()).await?;
        let current = self.prepare(&view, &text, &types, &details).await?;
        if current.parameter_types() == prepared.parameter_types() {
            Ok(())
        } else {
            Err(refuse_outdated_description())
        }
    }

    /// Replaces the error "cached plan must not change result type" with a retryable serialization
    /// failure if the statement's description was unconfirmed. Other errors are returned unchanged.
    pub(crate) fn blame_description(&mut self, error: SqlError) -> SqlError {
        let was_unconfirmed = self.transaction.unconfirmed.take().is_some();
        let mut names = error.object_names.iter();
        if was_unconfirmed && names.any(|(_, name)| name == "RevalidateCachedQuery") {
            return refuse_outdated_description();
        }
        error
    }
}
