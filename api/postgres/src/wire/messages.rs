//! Decodes the messages of clients. `pgwire` replaces invalid UTF-8 and ignores missing
//! terminators, so strings are checked here.

use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::ByteReader;
use aerodb_sql::{SqlError, SqlResult};
use bytes::BytesMut;
use pgwire::messages::extendedquery::{Bind, Execute, Parse};
use pgwire::messages::{DecodeContext, Message, ProtocolVersion};

use super::errors::{ConnectionError, ConnectionResult, report_violation};

/// The size of a message's length, which includes itself.
pub(crate) const LENGTH_BYTES: usize = 4;
/// The size of a message's tag and length.
pub(crate) const HEADER_BYTES: usize = 1 + LENGTH_BYTES;
/// Version 3.0, with the major version in the upper half.
pub(crate) const PROTOCOL_VERSION: u32 = 3 << 16;
/// The codes that special startup messages carry in place of a protocol version.
const CANCEL_REQUEST: u32 = 80_877_102;
const TLS_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;

/// The first bytes of the messages of clients.
pub(crate) mod tag {
    pub(crate) const BIND: u8 = b'B';
    pub(crate) const CLOSE: u8 = b'C';
    pub(crate) const COPY_DATA: u8 = b'd';
    pub(crate) const COPY_DONE: u8 = b'c';
    pub(crate) const COPY_FAIL: u8 = b'f';
    pub(crate) const DESCRIBE: u8 = b'D';
    pub(crate) const EXECUTE: u8 = b'E';
    pub(crate) const FLUSH: u8 = b'H';
    pub(crate) const FUNCTION_CALL: u8 = b'F';
    pub(crate) const PARSE: u8 = b'P';
    pub(crate) const PASSWORD: u8 = b'p';
    pub(crate) const QUERY: u8 = b'Q';
    pub(crate) const SYNC: u8 = b'S';
    pub(crate) const TERMINATE: u8 = b'X';

    pub(crate) const ALL: [u8; 14] = [
        BIND,
        CLOSE,
        COPY_DATA,
        COPY_DONE,
        COPY_FAIL,
        DESCRIBE,
        EXECUTE,
        FLUSH,
        FUNCTION_CALL,
        PARSE,
        PASSWORD,
        QUERY,
        SYNC,
        TERMINATE,
    ];
}

/// A message that has not been decoded.
pub(crate) struct MessageFrame {
    pub(crate) tag: u8,
    pub(crate) body: BytesMut,
    /// Set if the body was discarded, because it did not fit into the connection's memory.
    pub(crate) refusal: Option<SqlError>,
}

/// What `Describe` or `Close` names.
pub(crate) enum MessageTarget {
    Statement(String),
    Portal(String),
}

/// A message after authentication.
pub(crate) enum ClientMessage {
    Query(String),
    Parse(Parse),
    Bind(Bind),
    Describe(MessageTarget),
    Execute(Execute),
    Close(MessageTarget),
    Flush,
    Sync,
    CopyData(BytesMut),
    CopyDone,
    CopyFail(String),
}

pub(crate) fn reject_tag(tag: u8) -> ConnectionError {
    ConnectionError::Fatal(report_violation(format!("invalid frontend message type {tag}")))
}

fn check_end(rest: &[u8]) -> SqlResult<()> {
    if rest.is_empty() { Ok(()) } else { Err(report_violation("invalid message format")) }
}

fn read_last_string(mut reader: ByteReader<'_>) -> SqlResult<String> {
    let text = reader.read_string()?;
    check_end(reader.0).map(|()| text.to_owned())
}

impl MessageFrame {
    pub(crate) fn decode(self) -> ConnectionResult<ClientMessage> {
        if let Some(error) = self.refusal {
            return Err(error.into());
        }
        Ok(match self.tag {
            tag::QUERY => ClientMessage::Query(read_last_string(ByteReader(&self.body))?),
            tag::PARSE => ClientMessage::Parse(self.decode_body(2)?),
            tag::BIND => ClientMessage::Bind(self.decode_body(2)?),
            tag::DESCRIBE => ClientMessage::Describe(self.read_target()?),
            tag::EXECUTE => ClientMessage::Execute(self.decode_body(1)?),
            tag::CLOSE => ClientMessage::Close(self.read_target()?),
            tag::FLUSH => check_end(&self.body).map(|()| ClientMessage::Flush)?,
            tag::SYNC => check_end(&self.body).map(|()| ClientMessage::Sync)?,
            tag::COPY_DATA => ClientMessage::CopyData(self.body),
            tag::COPY_DONE => ClientMessage::CopyDone,
            tag::COPY_FAIL => ClientMessage::CopyFail(read_last_string(ByteReader(&self.body))?),
            tag::TERMINATE => return Err(ConnectionError::Disconnected),
            tag::FUNCTION_CALL => {
                let message = "fast-path function calls and large objects are not supported";
                let mut error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
                error.hint = Some(aerodb_sql::catalog::absent::LARGE_OBJECT_HINT.to_owned());
                return Err(error.into());
            }
            other => return Err(reject_tag(other)),
        })
    }

    /// Decodes a message with `pgwire`, after validating its first `string_count` fields as
    /// strings. For example, `Parse` starts with two: the name and the query.
    pub(crate) fn decode_body<M: Message>(mut self, string_count: usize) -> SqlResult<M> {
        let mut reader = ByteReader(&self.body);
        for _ in 0..string_count {
            reader.read_string()?;
        }
        let length = LENGTH_BYTES + self.body.len();
        let context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        let message = M::decode_body(&mut self.body, length, &context)
            .map_err(|error| report_violation(format!("invalid message format: {error}")))?;
        check_end(&self.body).map(|()| message)
    }

    fn read_target(&self) -> SqlResult<MessageTarget> {
        let mut reader = ByteReader(&self.body);
        match reader.read_u8()? {
            b'S' => read_last_string(reader).map(MessageTarget::Statement),
            b'P' => read_last_string(reader).map(MessageTarget::Portal),
            other => Err(report_violation(format!("invalid message subtype {other}"))),
        }
    }
}

/// The first message of a connection, which has no tag.
pub(crate) enum StartupMessage {
    TlsRequest,
    GssRequest,
    Cancel { process_id: i32, secret: i32 },
    Start(StartupParameters),
}

#[derive(Default)]
pub(crate) struct StartupParameters {
    pub(crate) version: u32,
    pub(crate) user: String,
    pub(crate) database: String,
    /// The initial settings. A later one overrides an earlier one.
    pub(crate) settings: Vec<(String, String)>,
    /// The requested extensions of the protocol, none of which is supported.
    pub(crate) extensions: Vec<String>,
}

impl StartupMessage {
    pub(crate) fn decode(body: &[u8]) -> SqlResult<Self> {
        let mut reader = ByteReader(body);
        let message = match reader.read_u32()? {
            TLS_REQUEST => Self::TlsRequest,
            GSS_REQUEST => Self::GssRequest,
            CANCEL_REQUEST => {
                Self::Cancel { process_id: reader.read_i32()?, secret: reader.read_i32()? }
            }
            version if version >> 16 == PROTOCOL_VERSION >> 16 => {
                Self::Start(StartupParameters { version, ..read_parameters(&mut reader)? })
            }
            version => {
                let message = format!("unsupported frontend protocol {}: use 3.0", version >> 16);
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        };
        check_end(reader.0).map(|()| message)
    }
}

fn read_parameters(reader: &mut ByteReader<'_>) -> SqlResult<StartupParameters> {
    let mut parameters = StartupParameters::default();
    loop {
        let name = reader.read_string()?;
        if name.is_empty() {
            return Ok(parameters);
        }
        let value = reader.read_string()?.to_owned();
        match name {
            "user" => parameters.user = value,
            "database" => parameters.database = value,
            "options" => {
                parameters.settings = [parse_options(&value)?, parameters.settings].concat()
            }
            "replication" if matches!(value.as_str(), "false" | "off" | "no" | "0") => {}
            "replication" => {
                let message = "replication connections are not supported: use the change feed";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            _ if name.starts_with("_pq_.") => parameters.extensions.push(name.to_owned()),
            _ => parameters.settings.push((name.to_owned(), value)),
        }
    }
}

/// Reads settings in the forms `-c name=value` and `--name=value`.
fn parse_options(options: &str) -> SqlResult<Vec<(String, String)>> {
    let mut words = split_words(options).into_iter();
    let mut settings = Vec::new();
    while let Some(mut word) = words.next() {
        if word == "-c" {
            word.extend(words.next());
        }
        let assignment = word.strip_prefix("-c").or_else(|| word.strip_prefix("--"));
        let Some((name, value)) = assignment.and_then(|text| text.split_once('=')) else {
            let message = format!("invalid connection option \"{word}\": expected -c name=value");
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        };
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

/// Splits at white space that no backslash escapes.
fn split_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            _ if character.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(character),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}
