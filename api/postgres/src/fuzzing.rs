//! The entry point of the fuzz target, for everything that parses a client's bytes.

use aerodb_sql::syntax::commands::protocol_commands::ProtocolCommand;
use aerodb_sql::value::wire::copy::{CopyDirection, CopyFormat, CopyReader, CopyRow};
use aerodb_sql::{RowType, SqlResult, SqlType};

use crate::wire::messages::{MessageFrame, StartupMessage, tag};

/// Reads `data` as each kind of message, as a command, as `COPY` data and as a value of each type.
pub fn fuzz_protocol(data: &[u8]) {
    let _ = StartupMessage::decode(data);
    for tag in tag::ALL {
        let _ = MessageFrame { tag, body: data.into(), refusal: None }.decode();
    }
    let _ = ProtocolCommand::parse(&String::from_utf8_lossy(data));
    for options in ["", "csv header", "csv escape '\\'", "binary"] {
        let whole = read_copy_data(options, data, data.len().max(1)).ok();
        assert_eq!(whole, read_copy_data(options, data, 1).ok(), "messages can end anywhere");
    }
    aerodb_sql::fuzzing::fuzz_wire_formats(data);
}

/// The fields of all rows, if the data arrives in messages of `message_bytes`.
fn read_copy_data(
    options: &str,
    data: &[u8],
    message_bytes: usize,
) -> SqlResult<Vec<Option<Vec<u8>>>> {
    let command = ProtocolCommand::parse(&format!("copy pairs from stdin {options}"));
    let Ok(ProtocolCommand::CopyFrom { options, .. }) = command else { panic!("{command:?}") };
    let row_type = RowType::new(["a", "b"].map(|name| (name.to_owned(), SqlType::Text)).into())?;
    let format = CopyFormat::new(&options, &row_type, CopyDirection::FromClient)?;
    let mut reader = CopyReader::new(format);
    let mut messages = data.chunks(message_bytes);
    let mut fields = Vec::new();
    let mut row = CopyRow::default();
    while !reader.is_complete() {
        match messages.next() {
            Some(message) => reader.push(message),
            None => reader.mark_complete(),
        }
        while reader.read_row(&mut row)? {
            fields.extend(row.fields().map(|field| field.map(<[u8]>::to_vec)));
        }
    }
    Ok(fields)
}
