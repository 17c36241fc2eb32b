//! The function runtime. It runs WebAssembly components that target `wasi:http/proxy` 0.2, with a
//! new instance for each invocation. It does not depend on documents, callers or the cluster.
//!
//! - [`FunctionRuntime`] compiles a component once and caches the result on disk.
//! - [`FunctionRuntime::build_image`] loads JavaScript source once, ahead of its invocations.
//! - [`LoadedFunction::run`] handles one request within [`Limits`].
//! - [`RequestSender`] sends a function's outgoing requests. Guests have no socket or file access.
//!
//! Guests run on dedicated threads at a lower priority than the rest of the process, and yield to
//! each other every 10 ms.

// This crate stands outside of what replicas decide: it measures time.
#![allow(clippy::disallowed_methods)]

mod artifacts;
mod body;
mod call;
mod compile;
mod cpu;
mod drained;
mod engine;
mod host;
mod image;
mod keys;
mod memory;
mod output;
mod progress;
mod request_body;
mod runtime;
mod system;

pub use artifacts::Compiler;
pub use body::{BoxError, BoxedBody, body};
pub use call::{CallFailure, CallReport, FunctionCall, Limit, Limits, LoadedFunction, TaskSpawner};
pub use compile::{InvalidComponent, compile_file, precompile};
pub use host::RequestSender;
pub use image::{FunctionImage, ImageError, ImageSource, ImageStage};
pub use output::{LineSink, StandardStream};
pub use runtime::{FunctionRuntime, LoadError, Options};
/// Why an outgoing request failed, as a function sees it.
pub use wasmtime_wasi_http::Error as SendError;
