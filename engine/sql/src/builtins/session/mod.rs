//! The signatures of the functions that use the session, the catalog or the host's services. The
//! file with the same name in `run/session_functions` has their bodies.

pub(crate) mod connections;
pub(crate) mod context;
pub(crate) mod cron;
pub(crate) mod identity;
pub(crate) mod jobs;
pub(crate) mod json_schemas;
pub(crate) mod locks;
pub(crate) mod realtime;
pub(crate) mod relations;
pub(crate) mod sequences;
pub(crate) mod server;
pub(crate) mod settings;
pub(crate) mod vault;

use super::{FunctionBody, FunctionRegistry};

/// Identifies a built-in function whose body is in `run/session_functions`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SessionFunction {
    Connection(connections::ConnectionFunction),
    Context(context::ContextFunction),
    Cron(cron::CronFunction),
    Identity(identity::IdentityFunction),
    Job(jobs::JobFunction),
    JsonSchema(json_schemas::JsonSchemaFunction),
    Lock(locks::LockFunction),
    Realtime(realtime::RealtimeFunction),
    Relation(relations::RelationFunction),
    Sequence(sequences::SequenceFunction),
    Server(server::ServerFunction),
    Setting(settings::SettingFunction),
    Vault(vault::VaultFunction),
}

/// These register a `SessionFunction`, as the `add` methods register a function with its body.
impl FunctionRegistry {
    fn declare(&mut self, names: &str, signatures: &'static str, body: SessionFunction) {
        self.register(names, signatures, FunctionBody::Session(body), |_| {});
    }

    fn declare_non_strict(&mut self, names: &str, signatures: &'static str, body: SessionFunction) {
        self.register(names, signatures, FunctionBody::Session(body), |it| it.is_strict = false);
    }

    fn declare_volatile(&mut self, names: &str, signatures: &'static str, body: SessionFunction) {
        self.register(names, signatures, FunctionBody::Session(body), |it| it.is_volatile = true);
    }

    fn declare_extension(&mut self, names: &str, signatures: &'static str, body: SessionFunction) {
        self.register(names, signatures, FunctionBody::Session(body), |it| it.is_extension = true);
    }

    /// Registers a function that PostgreSQL 15 lacks. An app's own function with the same signature
    /// takes precedence.
    fn declare_recent(&mut self, names: &str, signatures: &'static str, body: SessionFunction) {
        self.register(names, signatures, FunctionBody::Session(body), |it| it.is_recent = true);
    }
}

pub(super) fn register(registry: &mut FunctionRegistry) {
    connections::register(registry);
    context::register(registry);
    cron::register(registry);
    identity::register(registry);
    jobs::register(registry);
    json_schemas::register(registry);
    locks::register(registry);
    realtime::register(registry);
    relations::register(registry);
    sequences::register(registry);
    server::register(registry);
    settings::register(registry);
    vault::register(registry);
}
