//! The component that runs JavaScript source. It is part of the program, and so is what was
//! compiled of it: the first function answers at once.

use std::io::Read;

use aerodb_wasm::{FunctionRuntime, LoadError, ScriptEngine};
use bytes::Bytes;
use flate2::read::GzDecoder;
use rust_embed::{Embed, EmbeddedFile};

use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// The output of `deploy/functions`; empty without it.
#[derive(Embed)]
#[folder = "../support/wasm/dist"]
struct BuiltFiles;

/// The component.
const ENGINE: &str = "engine.wasm.gz";
/// What was compiled of it, for every machine of this architecture.
const COMPILED: &str = "engine.cwasm.gz";

/// The id of the component among the loaded ones.
pub(super) fn engine_id() -> Result<String, Problem> {
    let built = BuiltFiles::get(ENGINE).ok_or_else(|| {
        let detail = "this binary was built without the JavaScript engine: run deploy/functions and \
            rebuild, or deploy a WebAssembly component";
        Problem::new(Code::InvalidFunction, detail)
    })?;
    let digest = hex::encode(built.metadata.sha256_hash());
    Ok(format!("javascript-{}", &digest[..32]))
}

/// Loads it, as `id`.
pub(super) async fn load(runtime: &FunctionRuntime, id: &str) -> Result<ScriptEngine, LoadError> {
    if let Some(compiled) = BuiltFiles::get(COMPILED) {
        runtime.install(id, unpacked(Some(compiled))).await?;
    }
    // Only a program whose parts are not of one build compiles it.
    runtime.load_engine(id, unpacked(BuiltFiles::get(ENGINE))).await
}

async fn unpacked(file: Option<EmbeddedFile>) -> Result<Bytes, LoadError> {
    let unpacking = panics::spawn_blocking(move || {
        let packed = file.map(|file| file.data).unwrap_or_default();
        let mut whole = Vec::new();
        GzDecoder::new(&*packed).read_to_end(&mut whole).map(|_| Bytes::from(whole))
    });
    let unpacked = unpacking.await.map_err(|error| LoadError::Missing(error.to_string()))?;
    unpacked.map_err(|error| LoadError::Missing(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use aerodb_wasm::{Compiler, Options};

    use super::*;

    /// The first function has to wait for no compiler, on no machine.
    #[tokio::test]
    async fn javascript_engine_comes_compiled() {
        let dir = std::env::temp_dir().join(format!("aerodb-javascript-{}", std::process::id()));
        let compiler = Compiler::Process(PathBuf::from("/nonexistent"), Vec::new());
        let options = Options { dir: dir.clone(), compiler, threads: 1, memory_bytes_max: 2 << 20 };
        let runtime = FunctionRuntime::start(options).unwrap();
        let loaded = load(&runtime, &engine_id().unwrap()).await;
        std::fs::remove_dir_all(&dir).unwrap();
        assert!(loaded.is_ok(), "{}", loaded.err().unwrap());
    }
}
