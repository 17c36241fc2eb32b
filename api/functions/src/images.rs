//! The memory images that JavaScript functions start from on this node. A deployment builds the
//! image of its version. An invocation never waits for one: if the image is missing, as after a
//! restart, the invocation runs from source while the image is built in the background.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use aerodb_wasm::{FunctionImage, FunctionRuntime, ImageSource};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::node::ReadyVersion;
use aerodb_api_http::panics;

/// Images on a node.
const IMAGES_MAX: usize = 32;
/// How long an image must be unused before another can replace it. Without this, more active
/// functions than images would rebuild them all the time.
const IDLE_TIME_MIN: Duration = Duration::from_secs(60);
/// How long after a failed build the next one can start.
const RETRY_DELAY: Duration = Duration::from_secs(300);

/// The result of a build, once it has finished. `None` if it has failed.
type ImageSlot = Arc<OnceLock<Option<FunctionImage>>>;

/// The images of this node.
#[derive(Default)]
pub(super) struct ImageCache(Mutex<Vec<ImageEntry>>);

struct ImageEntry {
    /// The function's name, which the image contains for stack traces.
    name: String,
    /// The digest of the source.
    digest: String,
    slot: ImageSlot,
    created: Instant,
    /// The time of the last invocation.
    used: Option<Instant>,
}

impl ImageEntry {
    fn is_due_for_retry(&self, now: Instant) -> bool {
        matches!(self.slot.get(), Some(None)) && now.duration_since(self.created) >= RETRY_DELAY
    }

    fn is_idle(&self, now: Instant) -> bool {
        self.used.is_none_or(|used| now.duration_since(used) >= IDLE_TIME_MIN)
    }
}

enum SlotLookup {
    Existing(ImageSlot),
    /// The caller must build the image.
    Created(ImageSlot),
    /// All images are in use.
    Full,
}

impl ImageCache {
    /// Returns the image for an invocation, or starts to build it.
    pub(super) fn image_for_call(
        &self,
        runtime: &FunctionRuntime,
        name: &str,
        digest: &str,
        ready: &ReadyVersion,
    ) -> Option<FunctionImage> {
        let code = ready.source.as_ref()?;
        match self.claim_slot(name, digest, Instant::now(), true) {
            SlotLookup::Existing(slot) => slot.get()?.clone(),
            SlotLookup::Created(slot) => {
                drop(spawn_build(runtime, name, code, ready, slot));
                None
            }
            SlotLookup::Full => None,
        }
    }

    /// Builds the image of a version that is being deployed.
    pub(super) async fn build_ahead(
        &self,
        runtime: &FunctionRuntime,
        name: &str,
        digest: &str,
        ready: &ReadyVersion,
    ) {
        let Some(code) = &ready.source else { return };
        if let SlotLookup::Created(slot) = self.claim_slot(name, digest, Instant::now(), false) {
            // The build logs its own failure, and the function works without an image.
            drop(spawn_build(runtime, name, code, ready, slot).await);
        }
    }

    fn claim_slot(&self, name: &str, digest: &str, now: Instant, is_call: bool) -> SlotLookup {
        let used = is_call.then_some(now);
        let mut entries = self.0.lock();
        let same = entries.iter().position(|entry| entry.name == name && entry.digest == digest);
        let replaced = match same {
            Some(index) if entries[index].is_due_for_retry(now) => Some(index),
            Some(index) => {
                let entry = &mut entries[index];
                entry.used = used.or(entry.used);
                return SlotLookup::Existing(entry.slot.clone());
            }
            None => find_replaceable(&entries, name, now),
        };
        if replaced.is_none() && entries.len() >= IMAGES_MAX {
            return SlotLookup::Full;
        }
        let slot = ImageSlot::default();
        let removed = replaced.map(|index| entries.swap_remove(index));
        let (name, digest) = (name.to_owned(), digest.to_owned());
        entries.push(ImageEntry { name, digest, slot: slot.clone(), created: now, used });
        // Unmapping an image is too slow to do under the lock.
        drop(entries);
        drop(removed);
        SlotLookup::Created(slot)
    }
}

/// The entry that a new version of the function `name` replaces. A function keeps two images,
/// because the previous version serves requests while the next one is deployed.
fn find_replaceable(entries: &[ImageEntry], name: &str, now: Instant) -> Option<usize> {
    let has_two = entries.iter().filter(|entry| entry.name == name).count() >= 2;
    let is_full = entries.len() >= IMAGES_MAX;
    let is_candidate = |entry: &ImageEntry| {
        if has_two { entry.name == name } else { is_full && entry.is_idle(now) }
    };
    entries
        .iter()
        .enumerate()
        .filter(|(_, entry)| is_candidate(entry))
        .min_by_key(|(_, entry)| (entry.used, entry.created))
        .map(|(index, _)| index)
}

fn spawn_build(
    runtime: &FunctionRuntime,
    name: &str,
    code: &Arc<str>,
    ready: &ReadyVersion,
    slot: ImageSlot,
) -> JoinHandle<()> {
    let source = ImageSource { code: code.clone(), file_name: format!("{name}.js") };
    let (threads, runtime) = (runtime.threads(), runtime.clone());
    let (engine, name) = (ready.function.clone(), name.to_owned());
    panics::spawn_on(&threads, async move {
        let built = runtime.build_image(&engine, &source).await;
        if let Err(error) = &built {
            tracing::warn!(
                function = name,
                %error,
                "failed to build a function's memory image; its invocations will start more slowly"
            );
        }
        slot.get_or_init(|| built.ok());
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(cache: &ImageCache, name: &str, digest: &str, now: Instant) -> &'static str {
        match cache.claim_slot(name, digest, now, true) {
            SlotLookup::Existing(_) => "existing",
            SlotLookup::Created(_) => "created",
            SlotLookup::Full => "full",
        }
    }

    #[test]
    fn images_in_use_are_not_replaced() {
        let (cache, start) = (ImageCache::default(), Instant::now());
        for number in 0..IMAGES_MAX {
            assert_eq!(claim(&cache, &format!("f{number}"), "a", start), "created");
        }
        assert_eq!(claim(&cache, "new", "a", start), "full");
        let later = start + IDLE_TIME_MIN;
        for number in 1..IMAGES_MAX {
            assert_eq!(claim(&cache, &format!("f{number}"), "a", later), "existing");
        }
        assert_eq!(claim(&cache, "new", "a", later), "created");
        assert_eq!(claim(&cache, "f0", "a", later), "full");
    }

    #[test]
    fn deployments_keep_the_image_of_the_active_version() {
        let (cache, now) = (ImageCache::default(), Instant::now());
        assert_eq!(claim(&cache, "f", "active", now), "created");
        for digest in ["a", "b", "c"] {
            assert!(matches!(cache.claim_slot("f", digest, now, false), SlotLookup::Created(_)));
        }
        assert_eq!(cache.0.lock().len(), 2);
        assert_eq!(claim(&cache, "f", "active", now), "existing");
        assert_eq!(claim(&cache, "g", "active", now), "created", "images belong to one function");
    }

    #[test]
    fn failed_builds_are_retried_after_a_delay() {
        let (cache, now) = (ImageCache::default(), Instant::now());
        assert_eq!(claim(&cache, "f", "a", now), "created");
        cache.0.lock()[0].slot.set(None).unwrap();
        assert_eq!(claim(&cache, "f", "a", now), "existing");
        assert_eq!(claim(&cache, "f", "a", now + RETRY_DELAY), "created");
    }
}
