//! The bodies of the built-in functions that use the session, the catalog or the host's services.
//! `builtins/session` has their signatures. In each `call`, `c` is the context and `a` holds the
//! arguments.

mod clock;
mod connections;
mod context;
mod cron;
mod environment;
pub(crate) mod identity;
mod jobs;
mod json_schemas;
pub(crate) mod locks;
mod realtime;
mod relations;
mod sequences;
mod server;
mod settings;
mod vault;

pub use identity::is_identity_setting;
pub(crate) use sequences::SequenceValues;
pub use settings::STORAGE_OPERATION_SETTING;
pub(crate) use settings::SessionSettings;

use crate::base::SqlResult;
use crate::builtins::CallContext;
use crate::builtins::session::SessionFunction;
use crate::catalog::SearchPath;
use crate::run::SqlSession;
use crate::value::{SqlMeter, SqlType, SqlValue};

/// What a session function can access besides its arguments.
pub(crate) struct SessionCall<'c, 'a> {
    pub(crate) session: &'c mut SqlSession<'a>,
    /// The result type of the call.
    pub(crate) result: &'c SqlType,
    pub(crate) path: SearchPath<'c>,
}

impl<'a> SessionCall<'_, 'a> {
    fn meter(&mut self) -> &mut SqlMeter {
        &mut self.session.meter
    }

    /// Returns the more limited context that ordinary built-in functions receive.
    fn narrow(&mut self) -> CallContext<'_, 'a> {
        CallContext { session: &mut *self.session, result: self.result, has_ascii_rules: false }
    }

    pub(crate) fn run(
        &mut self,
        function: SessionFunction,
        arguments: &[SqlValue],
    ) -> SqlResult<SqlValue> {
        match function {
            SessionFunction::Connection(it) => connections::call(it, self, arguments),
            SessionFunction::Context(it) => context::call(it, self, arguments),
            SessionFunction::Cron(it) => cron::call(it, self, arguments),
            SessionFunction::Identity(it) => identity::call(it, self, arguments),
            SessionFunction::Job(it) => jobs::call(it, self, arguments),
            SessionFunction::JsonSchema(it) => json_schemas::call(it, self, arguments),
            SessionFunction::Lock(it) => locks::call(it, self, arguments),
            SessionFunction::Realtime(it) => realtime::call(it, self, arguments),
            SessionFunction::Relation(it) => relations::call(it, self, arguments),
            SessionFunction::Sequence(it) => sequences::call(it, self, arguments),
            SessionFunction::Server(it) => server::call(it, self, arguments),
            SessionFunction::Setting(it) => settings::call(it, self, arguments),
            SessionFunction::Vault(it) => vault::call(it, self, arguments),
        }
    }
}
