//! Files that `pg_dump`, `pg_dumpall` and `supabase db dump` write.

mod content;
mod encoding;
mod input;
mod script;
mod settings;

pub(crate) use aerodb_ddl::{InsertStart, attached_partition, copy_target, insert_start};
pub(crate) use content::{DumpContent, choose_database};
pub(crate) use encoding::DumpEncoding;
pub(crate) use input::{FileKind, InputFile};
pub(crate) use script::{ScriptReader, split_statements};
