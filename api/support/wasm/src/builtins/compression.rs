//! Streaming compression: `aerodb:functions/compression`.

use std::collections::HashMap;
use std::sync::Arc;

use compression_codecs::core::Level;
use compression_codecs::core::util::{PartialBuffer, WriteBuffer};
use compression_codecs::{
    BrotliDecoder, DecodeV2, DeflateDecoder, DeflateEncoder, EncodeV2, GzipDecoder, GzipEncoder,
    ZlibDecoder, ZlibEncoder,
};
use wasmtime::component::Linker;
use wasmtime::{Result, StoreContextMut};

use super::BuiltinResult;
use crate::host::GuestHost;
use crate::memory::{HeldBytes, MemoryAccount};

/// The output of one step, so that a small input cannot expand outside of the guest's memory.
const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// The memory of an encoder, and of a decoder without its window.
const ENCODER_BYTES: usize = 320 << 10;
const DECODER_BYTES: usize = 48 << 10;

enum CodecKind {
    Encoder(Box<dyn EncodeV2 + Send>),
    Decoder(Box<dyn DecodeV2 + Send>),
}

struct Codec {
    kind: CodecKind,
    held: Vec<HeldBytes>,
    /// Whether this is a Brotli decoder that has not yet read the size of its window.
    awaits_window: bool,
}

/// The open codecs of an invocation.
#[derive(Default)]
pub(crate) struct Codecs {
    open: HashMap<u32, Codec>,
    last_id: u32,
}

/// What one step does.
enum CodecStep<'a, 'b> {
    Feed(&'a mut PartialBuffer<&'b [u8]>),
    Flush,
    Finish,
}

/// An upper bound of the window that a Brotli stream declares in its first byte (RFC 7932, 9.1).
/// The decoder can fill it before it returns any output.
fn measure_brotli_window(first: u8) -> usize {
    if first & 1 == 0 { 1 << 16 } else { 1 << (17 + (first >> 1 & 7)) }
}

impl Codecs {
    fn open(
        &mut self,
        account: &Arc<MemoryAccount>,
        format: &str,
        level: Option<u32>,
    ) -> BuiltinResult<u32> {
        let bytes = if level.is_some() { ENCODER_BYTES } else { DECODER_BYTES };
        let held = account.hold(bytes).map_err(|limit| limit.to_string())?;
        let level = level.map(|level| Level::Precise(level.min(9) as i32).into());
        let kind = match (format, level) {
            ("gzip", Some(level)) => CodecKind::Encoder(Box::new(GzipEncoder::new(level))),
            ("deflate", Some(level)) => CodecKind::Encoder(Box::new(ZlibEncoder::new(level))),
            ("deflate-raw", Some(level)) => {
                CodecKind::Encoder(Box::new(DeflateEncoder::new(level)))
            }
            ("gzip", None) => CodecKind::Decoder(Box::new(GzipDecoder::new())),
            ("deflate", None) => CodecKind::Decoder(Box::new(ZlibDecoder::new())),
            ("deflate-raw", None) => CodecKind::Decoder(Box::new(DeflateDecoder::new())),
            ("brotli", None) => CodecKind::Decoder(Box::new(BrotliDecoder::new())),
            _ => return Err(format!("the compression format {format:?} is not supported")),
        };
        let awaits_window = format == "brotli";
        self.last_id = self.last_id.wrapping_add(1);
        self.open.insert(self.last_id, Codec { kind, held: vec![held], awaits_window });
        Ok(self.last_id)
    }

    /// Returns the output, and whether the step or the compressed data is complete.
    fn step(
        &mut self,
        account: &Arc<MemoryAccount>,
        id: u32,
        step: CodecStep<'_, '_>,
    ) -> BuiltinResult<(Vec<u8>, bool)> {
        let codec = self.open.get_mut(&id).ok_or("the compression stream is closed")?;
        if let CodecStep::Feed(input) = &step
            && let Some(first) = input.unwritten().first()
            && codec.awaits_window
        {
            let held = account.hold(measure_brotli_window(*first));
            codec.held.push(held.map_err(|limit| limit.to_string())?);
            codec.awaits_window = false;
        }
        let mut bytes = vec![0; OUTPUT_BYTES_MAX];
        let output = &mut WriteBuffer::new_initialized(&mut bytes);
        let is_complete = match (&mut codec.kind, step) {
            (CodecKind::Encoder(_), CodecStep::Feed(input)) if input.unwritten().is_empty() => {
                Ok(false)
            }
            (CodecKind::Encoder(it), CodecStep::Feed(input)) => {
                it.encode(input, output).map(|()| false)
            }
            (CodecKind::Encoder(it), CodecStep::Flush) => it.flush(output),
            (CodecKind::Encoder(it), CodecStep::Finish) => it.finish(output),
            (CodecKind::Decoder(it), CodecStep::Feed(input)) => it.decode(input, output),
            (CodecKind::Decoder(_), CodecStep::Flush) => Ok(true),
            (CodecKind::Decoder(it), CodecStep::Finish) => it.finish(output),
        };
        let length = output.written_len();
        bytes.truncate(length);
        Ok((bytes, is_complete.map_err(|error| error.to_string())?))
    }
}

pub(super) fn add_to_linker(linker: &mut Linker<GuestHost>) -> Result<()> {
    type Host<'a> = StoreContextMut<'a, GuestHost>;
    let mut interface = linker.instance("aerodb:functions/compression")?;
    interface.func_wrap(
        "open-codec",
        |mut host: Host<'_>, (format, level): (String, Option<u32>)| {
            let GuestHost { codecs, memory, .. } = host.data_mut();
            Ok((codecs.open(&memory.account, &format, level),))
        },
    )?;
    interface.func_wrap("feed-codec", |mut host: Host<'_>, (id, input): (u32, Vec<u8>)| {
        let GuestHost { codecs, memory, .. } = host.data_mut();
        let mut input = PartialBuffer::new(&input[..]);
        let result = codecs.step(&memory.account, id, CodecStep::Feed(&mut input));
        Ok((result.map(|(output, has_ended)| (input.written_len() as u32, output, has_ended)),))
    })?;
    interface.func_wrap("drain-codec", |mut host: Host<'_>, (id, finishes): (u32, bool)| {
        let GuestHost { codecs, memory, .. } = host.data_mut();
        let step = if finishes { CodecStep::Finish } else { CodecStep::Flush };
        Ok((codecs.step(&memory.account, id, step),))
    })?;
    interface.func_wrap("close-codec", |mut host: Host<'_>, (id,): (u32,)| {
        host.data_mut().codecs.open.remove(&id);
        Ok(())
    })
}
