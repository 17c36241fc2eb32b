//! Password-based OpenPGP encryption (RFC 4880), as in `pgp_sym_encrypt` and `pgp_sym_decrypt` of
//! `pgcrypto`. Only AES with a modification detection code (MDC) is supported.
//!
//! A message has two packets. The key packet says how to derive the key from the password
//! (string-to-key, S2K). The protected packet is encrypted, and contains a random prefix, an
//! optionally compressed literal packet with the plaintext, and the MDC, a SHA-1 hash of both.

use std::io::Read;

use aes::cipher::{Block, BlockCipherEncrypt, KeyInit};
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder, ZlibDecoder, ZlibEncoder};
use sha1::{Digest, Sha1};

use super::{CallContext, FunctionBody, FunctionRegistry};
use crate::base::limits::BYTES_PER_UNIT;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::{SqlMeter, SqlValue};

const KEY_TAG: u8 = 3;
const COMPRESSED_TAG: u8 = 8;
const UNPROTECTED_TAG: u8 = 9;
const LITERAL_TAG: u8 = 11;
const PROTECTED_TAG: u8 = 18;
const MDC_HEADER: [u8; 2] = [0xd3, 20];
const MD5_ID: u8 = 1;
const SHA1_ID: u8 = 2;
const AES_128_ID: u8 = 7;
const AES_192_ID: u8 = 8;
const AES_256_ID: u8 = 9;
const ZIP_ID: u8 = 1;
const ZLIB_ID: u8 = 2;
/// The random block that starts the encrypted data, and a copy of its last two bytes.
const PREFIX_BYTES: usize = 18;
/// The fixed cost of a call in work units.
const CALL_UNITS: usize = 200;
/// The bytes that are encrypted and hashed in one work unit.
const CIPHER_BYTES_PER_UNIT: usize = 4;
/// The fixed cost of compressing or decompressing. Each byte costs a work unit besides.
const CODEC_UNITS: usize = 2_000;
/// The bytes that are hashed or decompressed at a time.
const CHUNK_BYTES: usize = 4_096;

fn report_corruption() -> SqlError {
    error!(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Wrong key or corrupt data")
}

fn report_illegal_argument() -> SqlError {
    error!(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Illegal argument to function")
}

struct PgpOptions {
    cipher: u8,
    compression: u8,
    compression_level: u32,
    digest: u8,
    /// 0 is simple, 1 is salted, and 3 is salted and iterated.
    s2k_mode: u8,
    /// The S2K iteration count in its one-byte encoding (see [`decode_count`]).
    coded_count: Option<u8>,
    is_unicode: bool,
}

impl PgpOptions {
    fn parse(list: &str) -> SqlResult<Self> {
        let mut options = Self {
            cipher: AES_128_ID,
            compression: 0,
            compression_level: 6,
            digest: SHA1_ID,
            s2k_mode: 3,
            coded_count: None,
            is_unicode: false,
        };
        for option in list.to_ascii_lowercase().split_terminator(',') {
            let (name, value) = option.split_once('=').ok_or_else(report_illegal_argument)?;
            let (name, value) = (name.trim(), value.trim());
            match (name, value, value.parse::<u32>().ok()) {
                ("cipher-algo", "aes" | "aes128", _) => options.cipher = AES_128_ID,
                ("cipher-algo", "aes192", _) => options.cipher = AES_192_ID,
                ("cipher-algo", "aes256", _) => options.cipher = AES_256_ID,
                ("compress-algo", _, Some(id @ 0..=2)) => options.compression = id as u8,
                ("compress-level", _, Some(level @ 0..=9)) => options.compression_level = level,
                ("s2k-digest-algo", "md5", _) => options.digest = MD5_ID,
                ("s2k-digest-algo", "sha1", _) => options.digest = SHA1_ID,
                ("s2k-mode", _, Some(mode @ (0 | 1 | 3))) => options.s2k_mode = mode as u8,
                ("s2k-count", _, Some(count @ 1_024..=65_011_712)) => {
                    options.coded_count =
                        (0..=u8::MAX).find(|code| decode_count(*code) >= count as usize);
                }
                ("unicode-mode", "0" | "1", _) => options.is_unicode = value == "1",
                ("convert-crlf" | "disable-mdc" | "sess-key", "0", _) => {}
                _ => refuse!(
                    format!("the PGP option \"{name}={value}\""),
                    "Use an AES cipher-algo, and leave out other options."
                ),
            }
        }
        Ok(options)
    }
}

/// Decodes the one-byte iteration count into the number of bytes that S2K hashes.
fn decode_count(code: u8) -> usize {
    (16 + usize::from(code & 15)) << ((code >> 4) + 6)
}

fn take_bytes<'a>(input: &mut &'a [u8], count: usize) -> SqlResult<&'a [u8]> {
    let (taken, rest) = input.split_at_checked(count).ok_or_else(report_corruption)?;
    *input = rest;
    Ok(taken)
}

fn take_byte(input: &mut &[u8]) -> SqlResult<u8> {
    Ok(take_bytes(input, 1)?[0])
}

fn take_number(input: &mut &[u8], bytes: usize) -> SqlResult<usize> {
    Ok(take_bytes(input, bytes)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
}

/// Returns the tag and the body of the next packet.
fn take_packet(input: &mut &[u8]) -> SqlResult<(u8, Vec<u8>)> {
    let header = take_byte(input)?;
    if header < 0x80 {
        return Err(report_corruption());
    }
    // The old packet format has the size of the length field in the header. In the new format, a
    // body can consist of several parts, each with its own length.
    if header < 0xc0 {
        let length = match header & 3 {
            3 => input.len(),
            size => take_number(input, 1 << size)?,
        };
        return Ok(((header >> 2) & 15, take_bytes(input, length)?.to_vec()));
    }
    let mut body = Vec::new();
    loop {
        // The first byte selects the length encoding (RFC 4880, section 4.2.2).
        let first = take_number(input, 1)?;
        let (length, is_last) = match first {
            0..=191 => (first, true),
            192..=223 => (((first - 192) << 8) + take_number(input, 1)? + 192, true),
            224..=254 => (1 << (first & 31), false),
            _ => (take_number(input, 4)?, true),
        };
        body.extend_from_slice(take_bytes(input, length)?);
        if is_last {
            return Ok((header & 63, body));
        }
    }
}

fn build_packet(tag: u8, head: &[u8], data: &[u8]) -> Vec<u8> {
    let mut packet = vec![0xc0 | tag];
    match head.len() + data.len() {
        length @ 0..=191 => packet.push(length as u8),
        length @ 192..=8_383 => packet.extend((0xc000 + (length - 192) as u16).to_be_bytes()),
        length => {
            packet.push(0xff);
            packet.extend((length as u32).to_be_bytes());
        }
    }
    [packet.as_slice(), head, data].concat()
}

/// Derives a key by hashing `seed`, repeated to `count` bytes. If one digest is shorter than
/// `key_bytes`, further digests are appended, each computed with one more leading zero byte.
fn stretch_key<D: Digest>(
    context: &mut CallContext<'_, '_>,
    seed: &[u8],
    count: usize,
    key_bytes: usize,
) -> SqlResult<Vec<u8>> {
    let (count, session) = (count.max(seed.len()), &mut *context.session);
    let chunk = seed.repeat(CHUNK_BYTES.div_ceil(seed.len()));
    let (mut key, mut padding) = (Vec::<u8>::new(), Vec::<u8>::new());
    while key.len() < key_bytes {
        session.check_interrupt()?;
        session.meter().spend(count / BYTES_PER_UNIT)?;
        let mut hasher = D::new_with_prefix(&padding);
        for start in (0..count).step_by(chunk.len()) {
            hasher.update(&chunk[..chunk.len().min(count - start)]);
        }
        key.extend_from_slice(&hasher.finalize());
        padding.push(0);
    }
    key.truncate(key_bytes);
    Ok(key)
}

fn count_key_bytes(cipher: u8) -> SqlResult<usize> {
    Ok(match cipher {
        AES_128_ID => 16,
        AES_192_ID => 24,
        AES_256_ID => 32,
        _ => refuse!("a PGP cipher other than AES", "Encrypt the value again in PostgreSQL."),
    })
}

/// Derives the message key from `password` and the S2K parameters in the key packet's body.
fn derive_key(
    context: &mut CallContext<'_, '_>,
    mut packet: &[u8],
    password: &[u8],
) -> SqlResult<Vec<u8>> {
    if password.is_empty() {
        return Err(report_illegal_argument());
    }
    // The packet starts with its version, which must be 4.
    let &[4, cipher, mode @ (0 | 1 | 3), digest] = take_bytes(&mut packet, 4)? else {
        return Err(report_corruption());
    };
    let seed = [take_bytes(&mut packet, if mode == 0 { 0 } else { 8 })?, password].concat();
    let count = if mode == 3 { decode_count(take_byte(&mut packet)?) } else { 0 };
    let key_bytes = count_key_bytes(cipher)?;
    let key = match digest {
        MD5_ID => stretch_key::<md5::Md5>(context, &seed, count, key_bytes)?,
        SHA1_ID => stretch_key::<Sha1>(context, &seed, count, key_bytes)?,
        _ => refuse!("an S2K digest other than MD5 and SHA-1", "Encrypt the value with SHA-1."),
    };
    if packet.is_empty() {
        return Ok(key);
    }
    // The rest of the packet is encrypted with `key`, and holds a cipher ID and a session key.
    let mut session_key = packet.to_vec();
    apply_cipher(&key, &mut session_key, CipherDirection::Decrypt)?;
    if count_key_bytes(session_key.remove(0)).ok() != Some(session_key.len()) {
        return Err(report_corruption());
    }
    Ok(session_key)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CipherDirection {
    Encrypt,
    Decrypt,
}

/// AES in CFB mode. The IV is zero, because the data starts with a random block.
fn apply_cipher(key: &[u8], data: &mut [u8], direction: CipherDirection) -> SqlResult<()> {
    fn apply<C: KeyInit + BlockCipherEncrypt>(
        key: &[u8],
        data: &mut [u8],
        direction: CipherDirection,
    ) -> SqlResult<()> {
        let cipher = C::new_from_slice(key).map_err(|_| report_corruption())?;
        let mut feedback = Block::<C>::default();
        for block in data.chunks_mut(16) {
            cipher.encrypt_block(&mut feedback);
            for (byte, mask) in block.iter_mut().zip(feedback.iter_mut()) {
                let input = *byte;
                *byte ^= *mask;
                *mask = if direction == CipherDirection::Encrypt { *byte } else { input };
            }
        }
        Ok(())
    }
    match key.len() {
        16 => apply::<aes::Aes128>(key, data, direction),
        24 => apply::<aes::Aes192>(key, data, direction),
        _ => apply::<aes::Aes256>(key, data, direction),
    }
}

/// Reads the output of a compressor or decompressor, and charges for it as it grows.
fn drain_codec(mut codec: impl Read, meter: &mut SqlMeter) -> SqlResult<Vec<u8>> {
    let (mut output, mut chunk) = (Vec::new(), [0; CHUNK_BYTES]);
    loop {
        let count = codec.read(&mut chunk).map_err(|_| report_corruption())?;
        if count == 0 {
            return Ok(output);
        }
        meter.spend(count)?;
        meter.check_memory(2 * (output.len() + count))?;
        output.extend_from_slice(&chunk[..count]);
    }
}

/// Counts the work and memory (a few copies of the message) against the call's limits, and parses
/// the options. `a` is `[message, password, options]`.
fn begin_call(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<PgpOptions> {
    let bytes = a[0].bytes().len();
    context.meter().check_memory(4 * bytes)?;
    context.meter().spend(CALL_UNITS + bytes / CIPHER_BYTES_PER_UNIT + a[2].str().len())?;
    PgpOptions::parse(a[2].str())
}

fn encrypt_message(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let options = begin_call(context, a)?;
    // 16 bytes for the prefix, 8 for the salt and 1 for the iteration count.
    let mut random = [0; 25];
    context.session.fill_random(&mut random);
    let mut key_packet = vec![4, options.cipher, options.s2k_mode, options.digest];
    if options.s2k_mode != 0 {
        key_packet.extend_from_slice(&random[16..24]);
    }
    if options.s2k_mode == 3 {
        // PostgreSQL's default: 65,536 to 253,952 bytes.
        key_packet.push(options.coded_count.unwrap_or(96 + (random[24] & 31)));
    }
    let key = derive_key(context, &key_packet, a[1].bytes())?;

    let format = match &a[0] {
        SqlValue::Bytes(_) => b'b',
        _ if options.is_unicode => b'u',
        _ => b't',
    };
    // The format is followed by an empty file name and no date.
    let mut content = build_packet(LITERAL_TAG, &[format, 0, 0, 0, 0, 0], a[0].bytes());
    if options.compression != 0 && options.compression_level != 0 {
        let (level, meter) = (Compression::new(options.compression_level), context.meter());
        meter.spend(CODEC_UNITS + content.len() * options.compression_level as usize)?;
        let compressed = if options.compression == ZIP_ID {
            drain_codec(DeflateEncoder::new(content.as_slice(), level), meter)?
        } else {
            drain_codec(ZlibEncoder::new(content.as_slice(), level), meter)?
        };
        content = build_packet(COMPRESSED_TAG, &[options.compression], &compressed);
    }
    let mut data = [&random[..16], &random[14..16], &content[..], &MDC_HEADER[..]].concat();
    let code = Sha1::digest(&data);
    data.extend_from_slice(&code);
    apply_cipher(&key, &mut data, CipherDirection::Encrypt)?;
    let mut message = build_packet(KEY_TAG, &key_packet, &[]);
    message.extend(build_packet(PROTECTED_TAG, &[1], &data));
    Ok(SqlValue::Bytes(message.into()))
}

/// Returns the format and the bytes of the plaintext. Nothing that is decrypted is parsed before
/// the MDC is verified, so that errors reveal nothing about it.
fn decrypt_message(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<(u8, Vec<u8>)> {
    begin_call(context, a)?;
    let mut input = a[0].bytes();
    let (KEY_TAG, key_packet) = take_packet(&mut input)? else { return Err(report_corruption()) };
    let (tag, mut packet) = take_packet(&mut input)?;
    if tag == UNPROTECTED_TAG {
        refuse!("a PGP message without an MDC", "Encrypt the value again without disable-mdc.");
    }
    let (PROTECTED_TAG, [1, data @ ..], true) = (tag, packet.as_mut_slice(), input.is_empty())
    else {
        return Err(report_corruption());
    };
    let key = derive_key(context, &key_packet, a[1].bytes())?;
    apply_cipher(&key, data, CipherDirection::Decrypt)?;
    let (covered, code) = data.split_last_chunk::<20>().ok_or_else(report_corruption)?;
    let expected = Sha1::digest(covered);
    // Compare in constant time.
    if expected.iter().zip(code).fold(0, |difference, (x, y)| difference | (x ^ y)) != 0 {
        return Err(report_corruption());
    }
    let mut content = covered.strip_suffix(&MDC_HEADER).ok_or_else(report_corruption)?;
    take_bytes(&mut content, PREFIX_BYTES)?;
    let (mut tag, mut body) = take_packet(&mut content)?;
    if tag == COMPRESSED_TAG {
        let meter = context.meter();
        meter.spend(CODEC_UNITS + body.len())?;
        let expanded = match body.as_slice() {
            [ZIP_ID, rest @ ..] => drain_codec(DeflateDecoder::new(rest), meter)?,
            [ZLIB_ID, rest @ ..] => drain_codec(ZlibDecoder::new(rest), meter)?,
            _ => {
                return Err(error!(
                    sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                    "Unsupported compression algorithm"
                ));
            }
        };
        (tag, body) = take_packet(&mut expanded.as_slice())?;
    }
    if tag != LITERAL_TAG || !content.is_empty() {
        return Err(report_corruption());
    }
    let mut literal = body.as_slice();
    let (format, name_bytes) = (take_byte(&mut literal)?, take_number(&mut literal, 1)?);
    // Skip the file name and the 4-byte date.
    take_bytes(&mut literal, name_bytes + 4)?;
    Ok((format, literal.to_vec()))
}

fn decrypt_text(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let (format, bytes) = decrypt_message(context, a)?;
    if !matches!(format, b't' | b'u') {
        bail!(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Not text data");
    }
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.map(SqlValue::text).ok_or_else(|| {
        error!(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\"")
    })
}

pub(super) fn register(r: &mut FunctionRegistry) {
    for (name, signature) in [
        ("pgp_sym_encrypt", "text, text, text as options: text = '' -> bytea"),
        ("pgp_sym_encrypt_bytea", "bytea, text, text as options: text = '' -> bytea"),
    ] {
        r.register(name, signature, FunctionBody::Scalar(encrypt_message), |it| {
            (it.is_volatile, it.is_extension) = (true, true);
        });
    }
    r.add_extension(
        "pgp_sym_decrypt",
        "bytea, text, text as options: text = '' -> text",
        decrypt_text,
    );
    r.add_extension(
        "pgp_sym_decrypt_bytea",
        "bytea, text, text as options: text = '' -> bytea",
        |c, a| Ok(SqlValue::Bytes(decrypt_message(c, a)?.1.into())),
    );
}
