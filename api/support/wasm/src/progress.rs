//! The progress of an answer, as the function reports it through `aerodb:functions/answer`
//! (`javascript/world.wit`). The JavaScript engine ends an answer in the same way whether its
//! stream was complete, has failed or will never go on.

use std::sync::{Arc, Mutex, PoisonError};

use wasmtime::component::{Component, Linker};
use wasmtime::{Engine, Result, StoreContextMut};

use crate::host::GuestHost;

const INTERFACE: &str = "aerodb:functions/answer";

/// The state of an answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum ResponseStage {
    /// The function does not report.
    #[default]
    Unknown,
    /// The function reports, and has no answer yet.
    Waiting,
    /// The answer is a stream that has not ended.
    Streaming,
    /// The answer is complete.
    Complete,
    /// The answer's stream has failed, for this reason.
    Failed(String),
}

/// The progress of one answer. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ResponseProgress(Arc<Mutex<(ResponseStage, bool)>>);

impl ResponseProgress {
    pub(crate) fn new(reports: bool) -> Self {
        let stage = if reports { ResponseStage::Waiting } else { ResponseStage::Unknown };
        Self(Arc::new(Mutex::new((stage, true))))
    }

    fn with<T>(&self, act: impl FnOnce(&mut (ResponseStage, bool)) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The function has no answer although it would have reported one: the engine made it up.
    pub(crate) fn is_missing(&self) -> bool {
        self.with(|(stage, _)| *stage == ResponseStage::Waiting)
    }

    /// Why the answer is incomplete, although it has ended.
    pub(crate) fn fault(&self) -> Option<String> {
        self.with(|(stage, _)| match stage {
            ResponseStage::Streaming => {
                Some("the response stream is waiting for an event that cannot occur".to_owned())
            }
            ResponseStage::Failed(why) => Some(why.clone()),
            _ => None,
        })
    }

    /// Notes that no client reads the answer any more.
    pub(crate) fn abandon(&self) {
        self.with(|(_, is_read)| *is_read = false);
    }
}

/// Whether the component reports its progress.
pub(crate) fn reports(engine: &Engine, component: &Component) -> bool {
    component.component_type().imports(engine).any(|(name, _)| name == INTERFACE)
}

pub(crate) fn add_to_linker(linker: &mut Linker<GuestHost>) -> Result<()> {
    let mut interface = linker.instance(INTERFACE)?;
    interface.func_wrap(
        "start",
        |host: StoreContextMut<'_, GuestHost>, (is_stream,): (bool,)| {
            let stage = if is_stream { ResponseStage::Streaming } else { ResponseStage::Complete };
            host.data().progress.with(|(now, _)| *now = stage);
            Ok(())
        },
    )?;
    interface.func_wrap(
        "finish",
        |host: StoreContextMut<'_, GuestHost>, (error,): (Option<String>,)| {
            let stage = error.map_or(ResponseStage::Complete, |why| {
                ResponseStage::Failed(why.chars().take(2_000).collect())
            });
            host.data().progress.with(|(now, _)| *now = stage);
            Ok(())
        },
    )?;
    interface.func_wrap("is-read", |host: StoreContextMut<'_, GuestHost>, (): ()| {
        Ok((host.data().progress.with(|(_, is_read)| *is_read),))
    })
}
