//! Sends commands to MongoDB as `OP_MSG` messages. A full driver would use more CPU time than the
//! server, and both share the same cores.

use aerodb_load::RequestFailure;
use aerodb_migration::mongodb::{BsonValue, bson_elements};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const OP_MSG: u32 = 2013;
/// Bytes before the document: the length, request ID, response ID, opcode, flags and section kind.
const PREFIX_BYTES: usize = 21;
/// MongoDB's limit on the size of a message.
const MESSAGE_BYTES_MAX: usize = 48_000_000;
const MALFORMED: RequestFailure = RequestFailure::Broken("malformed_response");

/// Encodes a BSON document. Fields keep their order, because the first one names the command.
#[derive(Default)]
pub(super) struct BsonBuilder {
    elements: Vec<u8>,
}

impl BsonBuilder {
    pub(super) fn new() -> Self {
        Self::default()
    }

    fn append(mut self, kind: u8, name: &str, parts: &[&[u8]]) -> Self {
        self.elements.push(kind);
        self.elements.extend_from_slice(name.as_bytes());
        self.elements.push(0);
        for part in parts {
            self.elements.extend_from_slice(part);
        }
        self
    }

    pub(super) fn with_string(self, name: &str, value: &str) -> Self {
        let length = encode_length(value.len() + 1);
        self.append(0x02, name, &[length.as_slice(), value.as_bytes(), [0].as_slice()])
    }

    pub(super) fn with_document(self, name: &str, value: Self) -> Self {
        self.append(0x03, name, &[value.finish().as_slice()])
    }

    pub(super) fn with_array(self, name: &str, items: impl IntoIterator<Item = Self>) -> Self {
        let mut array = Self::new();
        for (index, item) in items.into_iter().enumerate() {
            array = array.with_document(&index.to_string(), item);
        }
        self.append(0x04, name, &[array.finish().as_slice()])
    }

    pub(super) fn with_boolean(self, name: &str, value: bool) -> Self {
        self.append(0x08, name, &[[u8::from(value)].as_slice()])
    }

    pub(super) fn with_integer(self, name: &str, value: i32) -> Self {
        self.append(0x10, name, &[value.to_le_bytes().as_slice()])
    }

    fn finish(self) -> Vec<u8> {
        let length = encode_length(self.elements.len() + 5);
        [length.as_slice(), self.elements.as_slice(), [0].as_slice()].concat()
    }
}

/// Encodes a length. The server rejects the saturated value of one that does not fit.
fn encode_length(bytes: usize) -> [u8; 4] {
    i32::try_from(bytes).unwrap_or(i32::MAX).to_le_bytes()
}

/// Returns the value at a path of field names and array indexes.
pub(super) fn find_field<'a>(document: &'a [u8], path: &[&str]) -> Option<BsonValue<'a>> {
    let mut value = BsonValue::Document(document);
    for wanted in path {
        let (BsonValue::Document(parent) | BsonValue::Array(parent)) = value else { return None };
        value = bson_elements(parent).ok()?.into_iter().find(|(name, _)| name == wanted)?.1;
    }
    Some(value)
}

/// Fails if the command, one of its writes or its write concern failed. MongoDB reports the last
/// two with `ok: 1`.
fn check_reply(reply: &[u8]) -> Result<(), RequestFailure> {
    let fields = bson_elements(reply).map_err(|_| MALFORMED)?;
    let mut is_ok = false;
    for (name, value) in &fields {
        let message: &[&str] = match &**name {
            "errmsg" => &["errmsg"],
            "writeErrors" => &["writeErrors", "0", "errmsg"],
            "writeConcernError" => &["writeConcernError", "errmsg"],
            other => {
                is_ok |= other == "ok" && *value == BsonValue::Double(1.0);
                continue;
            }
        };
        let Some(BsonValue::Text(message)) = find_field(reply, message) else {
            return Err(MALFORMED);
        };
        return Err(RequestFailure::Refused(message.into_owned()));
    }
    if is_ok { Ok(()) } else { Err(MALFORMED) }
}

/// A connection to one server, which is opened by the first command.
pub(super) struct MongoConnection {
    address: String,
    stream: Option<BufReader<TcpStream>>,
}

impl MongoConnection {
    pub(super) fn new(address: String) -> Self {
        Self { address, stream: None }
    }

    pub(super) async fn connect(&mut self) -> Result<&mut BufReader<TcpStream>, RequestFailure> {
        if self.stream.is_none() {
            let stream = TcpStream::connect(self.address.as_str()).await;
            let stream = stream.map_err(|_| RequestFailure::CONNECT)?;
            stream.set_nodelay(true).map_err(|_| RequestFailure::CONNECT)?;
            self.stream = Some(BufReader::new(stream));
        }
        self.stream.as_mut().ok_or(RequestFailure::CONNECT)
    }

    pub(super) fn disconnect(&mut self) {
        self.stream = None;
    }

    /// Runs a command and returns its reply document.
    pub(super) async fn run_command(
        &mut self,
        database: &str,
        command: BsonBuilder,
    ) -> Result<Vec<u8>, RequestFailure> {
        let body = command.with_string("$db", database).finish();
        // The IDs and flags stay zero, as does the section kind, which means a single document.
        let mut message = vec![0; PREFIX_BYTES];
        message[..4].copy_from_slice(&encode_length(PREFIX_BYTES + body.len()));
        message[12..16].copy_from_slice(&OP_MSG.to_le_bytes());
        message.extend_from_slice(&body);
        let stream = self.connect().await?;
        stream.write_all(&message).await.map_err(|_| RequestFailure::LOST)?;

        let mut prefix = [0_u8; PREFIX_BYTES];
        stream.read_exact(&mut prefix).await.map_err(|_| RequestFailure::LOST)?;
        let length = u32::from_le_bytes([prefix[0], prefix[1], prefix[2], prefix[3]]) as usize;
        if !(PREFIX_BYTES..=MESSAGE_BYTES_MAX).contains(&length) {
            return Err(MALFORMED);
        }
        let mut reply = vec![0_u8; length - PREFIX_BYTES];
        stream.read_exact(&mut reply).await.map_err(|_| RequestFailure::LOST)?;
        check_reply(&reply)?;
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_fields_are_read_back() {
        let item = |n| BsonBuilder::new().with_integer("n", n).with_boolean("even", n == 2);
        let document = BsonBuilder::new()
            .with_string("find", "é")
            .with_array("items", [1, 2].map(item))
            .finish();
        let find = |path: &[&str]| find_field(&document, path);
        assert_eq!(find(&["find"]), Some(BsonValue::Text("é".into())));
        assert_eq!(find(&["items", "0", "n"]), Some(BsonValue::Int32(1)));
        assert_eq!(find(&["items", "1", "even"]), Some(BsonValue::Bool(true)));
        assert_eq!(find(&["items", "2"]), None);
    }

    #[test]
    fn failed_writes_are_errors_although_the_command_succeeded() {
        let ok = || BsonBuilder::new().append(0x01, "ok", &[1.0_f64.to_le_bytes().as_slice()]);
        let error = || BsonBuilder::new().with_string("errmsg", "no");
        assert_eq!(check_reply(&ok().finish()), Ok(()));
        assert_eq!(check_reply(&BsonBuilder::new().finish()), Err(MALFORMED));
        for reply in [
            error(),
            ok().with_array("writeErrors", [error()]),
            ok().with_document("writeConcernError", error()),
        ] {
            assert_eq!(check_reply(&reply.finish()), Err(RequestFailure::Refused("no".to_owned())));
        }
    }
}
