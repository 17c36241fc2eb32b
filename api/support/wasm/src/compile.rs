//! Compiles a component, and checks first that it can be a function.

use std::path::Path;

use wasmtime::Engine;
use wasmtime::component::Component;
use wasmtime_wasi_http::p2::bindings::ProxyPre;

use crate::engine::{engine, linker, portable_engine};
use crate::host::GuestHost;
use crate::image::BASE_IMAGE_EXPORT;

/// The priority of compiling: below everything else, and still a tenth of a core on a machine that
/// is busy all the time. With the lowest priority a new function would not be ready for hours
/// there.
const NICE: i32 = 10;

/// Why a component cannot be a function, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidComponent(pub String);

/// The first bytes of every module and component, and the ones behind them.
const MAGIC: &[u8] = b"\0asm";
const CORE_MODULE: [u8; 4] = [1, 0, 0, 0];

/// `component` in the form that this machine runs.
pub(crate) fn compile(engine: &Engine, component: &[u8]) -> Result<Vec<u8>, InvalidComponent> {
    if !component.starts_with(MAGIC) {
        return Err(InvalidComponent(
            "the file is not WebAssembly: it does not start with \\0asm".to_owned(),
        ));
    }
    if component.get(4..8) == Some(&CORE_MODULE) {
        let advice = "the file is a core module, but a function must be a component; convert it with \
                      `wasm-tools component new` or `jco new`";
        return Err(InvalidComponent(advice.to_owned()));
    }
    let compiled = Component::new(engine, component);
    let compiled = compiled.map_err(|error| {
        InvalidComponent(format!("the component cannot be compiled: {error:#}"))
    })?;
    // A function that poses as the JavaScript engine is refused when it is loaded.
    if compiled.get_export_index(None, BASE_IMAGE_EXPORT).is_none() {
        link_component(&compiled)?;
    }
    compiled.serialize().map_err(|error| InvalidComponent(format!("{error:#}")))
}

/// Links a component that can be a function.
pub(crate) fn link_component(
    compiled: &Component,
) -> Result<ProxyPre<GuestHost>, InvalidComponent> {
    let linker =
        linker(compiled.engine()).map_err(|error| InvalidComponent(format!("{error:#}")))?;
    let linked = linker.instantiate_pre(compiled).map_err(|error| {
        InvalidComponent(format!(
            "the component has an unsupported import (functions can import all of WASI 0.2): {error:#}"
        ))
    })?;
    ProxyPre::new(linked).map_err(|error| {
        let advice = "the component does not export `wasi:http/incoming-handler` 0.2; build it for \
                      the `wasi:http/proxy` world";
        InvalidComponent(format!("{advice} ({error:#})"))
    })
}

/// Compiles the component in the file `from` into the file `to`: the work of a process of its own,
/// which lowers its priority.
///
/// # Errors
/// When the component cannot be a function, or a file fails.
pub fn compile_file(from: &Path, to: &Path) -> Result<(), InvalidComponent> {
    // It also compiles if one of them fails.
    let _ = rustix::process::setpriority_process(None, NICE);
    let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
    let file = |error: std::io::Error| InvalidComponent(error.to_string());
    let component = std::fs::read(from).map_err(file)?;
    let engine = engine().map_err(|error| InvalidComponent(format!("{error:#}")))?;
    std::fs::write(to, compile(&engine, &component)?).map_err(file)
}

/// `component` in the form that every machine of this architecture runs, for
/// [`FunctionRuntime::install`](crate::FunctionRuntime::install).
///
/// # Errors
/// When the component cannot be a function.
pub fn precompile(component: &[u8]) -> Result<Vec<u8>, InvalidComponent> {
    let engine = portable_engine().map_err(|error| InvalidComponent(format!("{error:#}")))?;
    compile(&engine, component)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_component_is_refused_with_advice() {
        let engine = engine().unwrap();
        for (component, advice) in [
            (&b"hello"[..], "not WebAssembly"),
            (b"\0asm\x01\0\0\0", "wasm-tools component new"),
            (b"\0asm\x0d\0\x01\0", "wasi:http/incoming-handler"),
            (b"\0asm\x0d\0\x01\0x", "cannot be compiled"),
        ] {
            let refused = compile(&engine, component).unwrap_err().to_string();
            assert!(refused.contains(advice), "{refused}");
        }
    }
}
