//! Writes of the system's own services, to system collections and to those of users.

use aerodb_proto as proto;
use proto::command::Op;
use proto::operation::Action;
use proto::precondition::Kind as Condition;
use proto::{Caller, Command, Operation, Precondition};
use serde::Serialize;

use super::{Error, InputErrorKind, SYSTEM_FIELDS, body, object};
use crate::json::Value;
use crate::limits::Limits;

/// A collection that belongs to the system. A service declares one as a constant and names it in
/// its writes, the first of which creates it.
#[derive(Clone, Copy, Debug)]
pub struct SystemCollection {
    /// Begins with `_`.
    pub name: &'static str,
    /// Each as the body of `POST /admin/collections/{c}/indexes`:
    /// `{"name":"email","fields":["email"],"unique":true}`. One that a later version adds is built
    /// as users' indexes are; one that is to change gets a new name.
    pub indexes: &'static [&'static str],
    /// How long earlier versions and events are kept; 0: for a second. Counts when the collection
    /// is created.
    pub history_seconds: u64,
}

/// The collection of an operation: a [`SystemCollection`], or the name of a user's, which must be
/// there.
#[derive(Clone, Copy, Debug)]
pub enum WriteTarget<'a> {
    /// A collection of the system.
    System(&'a SystemCollection),
    /// A collection of users, by name.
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

/// A write that is all or nothing, as a transaction is: each operation sees what those before it
/// did. The outcome of the command is `Transacted`; a refusal names the operation.
///
/// Documents are whatever serializes to a JSON object. Their system fields are passed over, and so
/// is `id`.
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

    /// Creates a collection, or indexes of it, where they are missing.
    ///
    /// # Errors
    /// When it is not declared well.
    pub fn create(mut self, collection: &SystemCollection) -> Result<Self, Error> {
        self.declare(collection)?;
        Ok(self)
    }

    /// Inserts a document, which must not be there.
    ///
    /// # Errors
    /// When `document` is no JSON object, or the collection is not declared well. So do the others.
    pub fn insert<'a>(
        self,
        to: impl Into<WriteTarget<'a>>,
        id: &str,
        document: &impl Serialize,
    ) -> Result<Self, Error> {
        let fields = fields(document)?;
        self.operation(to.into(), id, Action::Insert(fields.into()))
    }

    /// Writes a document, whether it is there or not.
    ///
    /// # Errors
    /// As [`SystemWrite::insert`].
    pub fn put<'a>(
        self,
        to: impl Into<WriteTarget<'a>>,
        id: &str,
        document: &impl Serialize,
    ) -> Result<Self, Error> {
        let fields = fields(document)?;
        self.operation(to.into(), id, Action::Put(fields.into()))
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
        let patch = fields(patch)?;
        self.operation(to.into(), id, Action::Patch(patch.into()))
    }

    /// Deletes a document, which must be there.
    ///
    /// # Errors
    /// As [`SystemWrite::insert`].
    pub fn delete<'a>(self, to: impl Into<WriteTarget<'a>>, id: &str) -> Result<Self, Error> {
        self.operation(to.into(), id, Action::Delete(true))
    }

    /// Reads a document: the outcome has it as it is between the other operations.
    ///
    /// # Errors
    /// As [`SystemWrite::insert`].
    pub fn get<'a>(self, to: impl Into<WriteTarget<'a>>, id: &str) -> Result<Self, Error> {
        self.operation(to.into(), id, Action::Get(true))
    }

    /// A condition of the last operation. Where it does not hold the write is refused as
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

    /// The caller's policies for this system collection bind what the write does there. They do not
    /// bind a write without a caller.
    #[must_use]
    pub fn under_policies_of(mut self, collection: &SystemCollection) -> Self {
        self.write.under_policies.push(collection.name.to_owned());
        self
    }

    /// The command. `caller` caused it, and its rights are checked again when it is decided; `None`
    /// where a service acts by itself.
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

    fn operation(mut self, to: WriteTarget<'_>, id: &str, action: Action) -> Result<Self, Error> {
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

fn fields(document: &impl Serialize) -> Result<Vec<u8>, Error> {
    let bytes = serde_json::to_vec(document);
    let bytes = bytes.map_err(|error| {
        Error::new(InputErrorKind::Malformed, "invalid_json", "", error.to_string())
    })?;
    let mut fields = object(body(&bytes, &Limits::default())?)?;
    fields.retain(|(name, _)| name != "id" && !SYSTEM_FIELDS.contains(&name.as_str()));
    Ok(Value::Object(fields).to_bytes())
}
