//! The function runtime. It runs JavaScript, and WebAssembly components that target
//! `wasi:http/proxy` 0.2, with a new instance for each invocation. It does not depend on documents,
//! credentials or the cluster.
//!
//! - [`FunctionRuntime`] compiles a component once and caches the result on disk.
//! - [`FunctionRuntime::build_images`] loads JavaScript source once, ahead of its invocations.
//! - [`LoadedFunction::run`] handles one request within [`Limits`] and a [`CallerShare`].
//! - [`RequestSender`] sends a function's outgoing requests. Guests have no socket or file access.
//!
//! Guests run on dedicated threads at a lower priority than the rest of the process, and yield to
//! each other every 10 ms.

// This crate stands outside of what replicas decide: it measures time.
#![allow(clippy::disallowed_methods)]

mod artifacts;
mod body;
mod builtins;
mod call;
mod callers;
mod compile;
mod component;
mod cpu;
mod drained;
mod engine;
mod host;
mod image;
mod image_variables;
mod memory;
mod output;
mod private_pages;
mod request_body;
mod requests;
mod runtime;
mod script;

pub use artifacts::Compiler;
pub use body::{BoxError, BoxedBody, body};
pub use call::{CallFailure, CallReport, FunctionCall, Limit, Limits, LoadedFunction, TaskSpawner};
pub use callers::CallerShare;
pub use compile::{InvalidComponent, compile_file, precompile};
pub use image::{
    FunctionImage, FunctionImages, ImageError, ImageStage, ScriptEngine, VariableImage,
};
pub use image_variables::{ImageVariables, VariableReads};
pub use output::{LineSink, StandardStream};
pub use requests::{PendingResponse, RequestSender, SendFailure};
pub use runtime::{FunctionRuntime, LoadError, Options};
pub use script::ScriptSource;
/// Why an outgoing request failed, as a component sees it.
pub use wasmtime_wasi_http::Error as SendError;
