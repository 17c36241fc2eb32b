//! Writes by internal services, to both system and user collections.

use aerodb_proto as proto;
use proto::command::Op;
use proto::operation::Action;
use proto::precondition::Kind as Condition;
use proto::{Caller, Command, Operation, Precondition};
use serde::Serialize;

use super::{Error, InputErrorKind, SYSTEM_FIELDS, body, object};
use crate::base::limits::Limits;
use crate::document::json::Value;

/// A collection that belongs to the system. A service declares one as a constant and names it in
/// its writes, the first of which creates it.
#[derive(Clone, Copy, Debug)]
pub struct SystemCollection {
    /// Begins with `_`.
    pub name: &'static str,
    /// Index definitions in the format of `POST /admin/collections/{c}/indexes`, such as
    /// `{"name":"email","fields":["email"],"unique":true}`. An index that a later version adds is
    /// built online like any other. To change an index, give it a new name.
    pub indexes: &'static [&'static str],
    /// How long earlier versions and events are kept, where 0 means one second. It can raise the
    /// retention of an existing collection, but never lowers it.
    pub history_seconds: u64,
}

/// The collection of an operation: a [`SystemCollection`], or the name of an existing user
/// collection.
#[derive(Clone, Copy, Debug)]
pub enum WriteTarget<'a> {
    /// A system collection.
    System(&'a SystemCollection),
    /// A user collection, by name.
    User(&'a str),
}

impl<'a> From<&'a SystemCollection> for WriteTarget<'a> {
    fn from(collection: &'a SystemCollection) -> Self {
        Self::System(collection)
    }
}

impl<'a> From<&'a str> for WriteTarget<'a> {
    fn from(name: &'a str) -> Self {
        Self::User(name)
    }
}

/// An atomic write, like a transaction, in which each operation sees the earlier ones. The outcome
/// of the command is `Transacted`, and a refusal names the operation.
///
/// A document is anything that serializes to a JSON object. Its `id` and system fields are ignored.
#[derive(Clone, Debug, Default)]
pub struct SystemWrite {
    write: proto::SystemWrite,
    operations: Vec<Operation>,
    read_revision: u64,
}

impl SystemWrite {
    /// A write without operations.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a collection and its indexes, if they are missing.
    ///
    /// # Errors
    /// If its declaration is invalid.
    pub fn create(mut self, collection: &SystemCollection) -> Result<Self, Error> {
        self.declare(collection)?;
        Ok(self)
    }

    /// Inserts a document, which must not exist.
    ///
    /// # Errors
    /// If `document` is not a JSON object, or the collection's declaration is invalid.
    pub fn insert<'a>(
        self,
        to: impl Into<WriteTarget<'a>>,
        id: &str,
        document: &impl Serialize,
    ) -> Result<Self, Error> {
        let fields = serialize_fields(document)?;
        self.add_operation(to.into(), id, Action::Insert(fields.into()))
    }

    /// Creates or replaces a document.
    ///
    /// # Errors
    /// As [`SystemWrite::insert`].
    pub fn put<'a>(
        self,
        to: impl Into<WriteTarget<'a>>,
        id: &str,
        document: &impl Serialize,
    ) -> Result<Self, Error> {
        let fields = serialize_fields(document)?;
        self.add_operation(to.into(), id, Action::Put(fields.into()))
    }

    /// Changes a document by a merge patch or by update operators (`{"$inc":{"n":1}}`).
    ///
    /// # Errors
    /// As [`SystemWrite::insert`].
    pub fn patch<'a>(
        self,
        to: impl Into<WriteTarget<'a>>,
        id: &str,
        patch: &impl Serialize,
    ) -> Result<Self, Error> {
        let patch = serialize_fields(patch)?;
        self.add_operation(to.into(), id, Action::Patch(patch.into()))
    }

    /// Deletes a document, which must exist.
    ///
    /// # Errors
    /// As [`SystemWrite::insert`].
    pub fn delete<'a>(self, to: impl Into<WriteTarget<'a>>, id: &str) -> Result<Self, Error> {
        self.add_operation(to.into(), id, Action::Delete(true))
    }

    /// Reads a document. The outcome has its state at this point among the operations.
    ///
    /// # Errors
    /// As [`SystemWrite::insert`].
    pub fn get<'a>(self, to: impl Into<WriteTarget<'a>>, id: &str) -> Result<Self, Error> {
        self.add_operation(to.into(), id, Action::Get(true))
    }

    /// Adds a precondition to the last operation. If it fails, the write is rejected with
    /// `conflict`.
    #[must_use]
    pub fn when(mut self, condition: Condition) -> Self {
        if let Some(last) = self.operations.last_mut() {
            last.preconditions.push(Precondition { kind: Some(condition) });
        }
        self
    }

    /// Refuses the write as `conflict` when a document that it names has changed since this
    /// revision.
    #[must_use]
    pub fn read_at(mut self, revision: u64) -> Self {
        self.read_revision = revision;
        self
    }

    /// Enforces the caller's policies on this system collection. They do not apply to a write
    /// without a caller.
    #[must_use]
    pub fn under_policies_of(mut self, collection: &SystemCollection) -> Self {
        self.write.under_policies.push(collection.name.to_owned());
        self
    }

    /// Builds the command. Decide rechecks the permissions of `caller`, which is `None` if a
    /// service acts for itself.
    pub fn command(self, caller: Option<Caller>) -> Command {
        Command { caller, op: Some(Op::System(self.message())), ..Command::default() }
    }

    /// The write as commands carry it.
    pub fn message(self) -> proto::SystemWrite {
        let transaction = proto::Transaction {
            operations: self.operations,
            read_revision: self.read_revision,
            ..proto::Transaction::default()
        };
        proto::SystemWrite { transaction: Some(transaction), ..self.write }
    }

    fn add_operation(
        mut self,
        to: WriteTarget<'_>,
        id: &str,
        action: Action,
    ) -> Result<Self, Error> {
        let collection = match to {
            WriteTarget::System(collection) => {
                self.declare(collection)?;
                collection.name
            }
            WriteTarget::User(name) => name,
        };
        let (collection, id) = (collection.to_owned(), id.to_owned());
        self.operations.push(Operation {
            collection,
            id,
            preconditions: Vec::new(),
            action: Some(action),
        });
        Ok(self)
    }

    fn declare(&mut self, collection: &SystemCollection) -> Result<(), Error> {
        if self.write.collections.iter().any(|declared| declared.name == collection.name) {
            return Ok(());
        }
        let index = |definition: &&str| super::index(definition.as_bytes(), &Limits::default());
        self.write.collections.push(proto::SystemCollection {
            name: collection.name.to_owned(),
            indexes: collection.indexes.iter().map(index).collect::<Result<_, _>>()?,
            history_retention_seconds: collection.history_seconds,
        });
        Ok(())
    }
}

fn serialize_fields(document: &impl Serialize) -> Result<Vec<u8>, Error> {
    let bytes = serde_json::to_vec(document);
    let bytes = bytes.map_err(|error| {
        Error::new(InputErrorKind::Malformed, "invalid_json", "", error.to_string())
    })?;
    let mut fields = object(body(&bytes, &Limits::default())?)?;
    fields.retain(|(name, _)| name != "id" && !SYSTEM_FIELDS.contains(&name.as_str()));
    Ok(Value::Object(fields).to_bytes())
}
