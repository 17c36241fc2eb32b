//! Components and sources on all nodes: compressed, in parts that are documents.

use std::io::{Read, Write};

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::record::FunctionVersion;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;

pub(crate) const PARTS: SystemCollection =
    SystemCollection { name: "_function_parts", indexes: &[], history_seconds: 0 };
/// Bytes of a part, which is a third longer as text: a document has at most 1 MiB.
const PART_BYTES: usize = 700 << 10;

#[derive(Serialize, Deserialize)]
struct ComponentPart {
    /// Base64.
    data: String,
}

fn id(content: &str, part: u32) -> String {
    format!("{content}.{part}")
}

/// Stores `bytes`, and says how its parts are called and how many there are.
pub(super) async fn store(state: &ApiState, bytes: Bytes) -> Result<(String, u32), Problem> {
    let compressing = panics::spawn_blocking(move || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(&bytes)?;
        encoder.finish()
    });
    let compressed =
        compressing.await.map_err(Problem::from_join_error)?.map_err(Problem::internal)?;
    let (content, mut parts) = (Uuid::now_v7().to_string(), 0);
    for part in compressed.chunks(PART_BYTES) {
        let write = SystemWrite::new().insert(
            &PARTS,
            &id(&content, parts),
            &ComponentPart { data: STANDARD.encode(part) },
        )?;
        if let Err(problem) = state.write_as_service(write, None).await {
            remove(state, &content, parts).await;
            return Err(problem);
        }
        parts += 1;
    }
    Ok((content, parts))
}

/// Removes parts that no version refers to any more. Where that fails, they lie there unused.
pub(super) async fn remove(state: &ApiState, content: &str, parts: u32) {
    for part in 0..parts {
        let Ok(write) = SystemWrite::new().delete(&PARTS, &id(content, part)) else { continue };
        if let Err(problem) = state.write_as_service(write, None).await {
            tracing::warn!(
                content,
                part,
                code = problem.code().name(),
                "failed to remove a function code chunk"
            );
        }
    }
}

/// The component or source of `version`, which `view` knows.
pub(super) fn read(view: &StateView, version: &FunctionVersion) -> Result<Bytes, Problem> {
    let missing = || Problem::internal(format!("a code chunk of {} is missing", version.content));
    let collection = view.system_collection(PARTS.name).ok_or_else(missing)?;
    let mut compressed = Vec::new();
    for part in 0..version.parts {
        let found = view.get(&collection, &id(&version.content, part))?.ok_or_else(missing)?;
        let part: ComponentPart = serde_json::from_slice(&found.body).map_err(Problem::internal)?;
        compressed.extend(STANDARD.decode(part.data).map_err(Problem::internal)?);
    }
    let mut bytes = Vec::with_capacity(usize::try_from(version.size).unwrap_or_default());
    GzDecoder::new(&*compressed).read_to_end(&mut bytes).map_err(Problem::internal)?;
    match blake3::hash(&bytes).to_hex().as_str() == version.digest {
        true => Ok(bytes.into()),
        false => {
            Err(Problem::internal(format!("the code chunks of {} are corrupt", version.content)))
        }
    }
}
