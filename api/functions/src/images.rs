//! The memory images that JavaScript functions start from on this node. A deployment and the start
//! of the node build them, and `startup.rs` chooses among them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_wasm::{FunctionImages, VariableImage};
use parking_lot::Mutex;

use super::call_keys::GatewaySecrets;

/// The versions that have images on a node.
const IMAGES_MAX: usize = 32;
/// How long an image must be unused before another can replace it. Without this, more active
/// functions than images would rebuild them all the time.
const IDLE_TIME_MIN: Duration = Duration::from_secs(60);
/// How long after a failed build the next one can start.
const RETRY_DELAY: Duration = Duration::from_secs(300);
/// How long an image that contains a temporary key is used.
const SECRET_AGE_MAX: Duration = Duration::from_secs(3_600);

/// The images of one version.
pub(super) struct BuiltImages {
    pub(super) images: FunctionImages,
    /// What the top-level code was given as its keys.
    pub(super) secrets: GatewaySecrets,
    expires: Option<Instant>,
}

impl BuiltImages {
    pub(super) fn new(images: FunctionImages, secrets: GatewaySecrets) -> Self {
        let lifetime = match &images.with_variables {
            VariableImage::Built(_, reads) if secrets.list().iter().any(|it| reads.contain(it)) => {
                Some(SECRET_AGE_MAX)
            }
            VariableImage::LacksMemory => Some(IDLE_TIME_MIN),
            VariableImage::Built(..) | VariableImage::Absent => None,
        };
        Self { images, secrets, expires: lifetime.map(|lifetime| Instant::now() + lifetime) }
    }

    pub(super) fn is_expired(&self, now: Instant) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }

    /// What remains usable until the images are rebuilt, which is then due.
    fn without_variables(&self) -> Self {
        let general = self.images.general.clone();
        let images = FunctionImages { general, with_variables: VariableImage::Absent };
        Self { images, secrets: self.secrets.clone(), expires: Some(Instant::now()) }
    }
}

/// Identifies one deployment of one function.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ImageKey {
    pub(super) name: String,
    /// The ID of the stored source.
    pub(super) content: String,
}

/// The images of this node. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct ImageCache(Arc<Mutex<Vec<ImageEntry>>>);

struct ImageEntry {
    key: ImageKey,
    built: Option<Arc<BuiltImages>>,
    /// The start of a build that has not succeeded, because it is running or has failed.
    attempted: Option<Instant>,
    created: Instant,
    /// The time of the last invocation.
    used: Option<Instant>,
}

impl ImageEntry {
    fn variable_image(&self) -> Option<&VariableImage> {
        Some(&self.built.as_ref()?.images.with_variables)
    }

    /// Keeps only the general image, and returns the former ones.
    fn take_variable_image(&mut self) -> Option<Arc<BuiltImages>> {
        let remaining = Arc::new(self.built.as_ref()?.without_variables());
        self.built.replace(remaining)
    }

    fn is_idle(&self, now: Instant) -> bool {
        self.used.is_none_or(|used| now.duration_since(used) >= IDLE_TIME_MIN)
    }
}

/// The right to build the images of a version. Dropping it counts as a failure.
pub(super) struct ImageBuild {
    cache: ImageCache,
    key: ImageKey,
}

impl ImageBuild {
    pub(super) fn finish(self, built: Arc<BuiltImages>) {
        let mut entries = self.cache.0.lock();
        let Some(entry) = entries.iter_mut().find(|entry| entry.key == self.key) else { return };
        entry.attempted = None;
        let replaced = entry.built.replace(built);
        // Unmapping an image is too slow to do under the lock.
        drop(entries);
        drop(replaced);
    }
}

impl ImageCache {
    /// The images for an invocation.
    pub(super) fn find(&self, key: &ImageKey, now: Instant) -> Option<Arc<BuiltImages>> {
        let mut entries = self.0.lock();
        let entry = entries.iter_mut().find(|entry| entry.key == *key)?;
        entry.used = Some(now);
        entry.built.clone()
    }

    /// Begins a build. `called` is the time of an invocation that has found the images missing or
    /// outdated; without it, existing images stay. Returns `None` if all images are in use.
    pub(super) fn claim_build(
        &self,
        key: ImageKey,
        now: Instant,
        called: Option<Instant>,
    ) -> Option<ImageBuild> {
        let mut entries = self.0.lock();
        let replaced = if let Some(entry) = entries.iter_mut().find(|entry| entry.key == key) {
            let is_due = match entry.attempted {
                Some(attempted) => now.duration_since(attempted) >= RETRY_DELAY,
                None => called.is_some(),
            };
            if !is_due {
                return None;
            }
            entry.attempted = Some(now);
            let lacked_memory = matches!(entry.variable_image(), Some(VariableImage::LacksMemory));
            let mut replaced = Vec::from_iter(entry.take_variable_image());
            if lacked_memory {
                // These include former versions and deleted functions.
                let idle = entries.iter_mut().filter(|entry| {
                    entry.is_idle(now)
                        && matches!(entry.variable_image(), Some(VariableImage::Built(..)))
                });
                replaced.extend(idle.filter_map(ImageEntry::take_variable_image));
            }
            replaced
        } else {
            let position = find_replaceable(&entries, &key.name, now);
            if position.is_none() && entries.len() >= IMAGES_MAX {
                return None;
            }
            let removed = position.map(|position| entries.swap_remove(position));
            let key = key.clone();
            let attempted = Some(now);
            entries.push(ImageEntry { key, built: None, attempted, created: now, used: called });
            Vec::from_iter(removed.and_then(|entry| entry.built))
        };
        // Unmapping an image is too slow to do under the lock.
        drop(entries);
        drop(replaced);
        Some(ImageBuild { cache: self.clone(), key })
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.lock().len() >= IMAGES_MAX
    }
}

/// The entry that a new version of the function `name` replaces. A function keeps two images,
/// because the previous version serves requests while the next one is deployed.
fn find_replaceable(entries: &[ImageEntry], name: &str, now: Instant) -> Option<usize> {
    let has_two = entries.iter().filter(|entry| entry.key.name == name).count() >= 2;
    let is_full = entries.len() >= IMAGES_MAX;
    let is_candidate = |entry: &ImageEntry| {
        if has_two { entry.key.name == name } else { is_full && entry.is_idle(now) }
    };
    entries
        .iter()
        .enumerate()
        .filter(|(_, entry)| is_candidate(entry))
        .min_by_key(|(_, entry)| (entry.used, entry.created))
        .map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_key(name: &str, content: &str) -> ImageKey {
        ImageKey { name: name.to_owned(), content: content.to_owned() }
    }

    /// Whether an invocation starts a build, which then never finishes.
    fn call(cache: &ImageCache, name: &str, content: &str, now: Instant) -> bool {
        let key = create_key(name, content);
        cache.find(&key, now).is_none() && cache.claim_build(key, now, Some(now)).is_some()
    }

    #[test]
    fn images_in_use_are_not_replaced() {
        let (cache, start) = (ImageCache::default(), Instant::now());
        for number in 0..IMAGES_MAX {
            assert!(call(&cache, &format!("f{number}"), "a", start));
        }
        assert!(!call(&cache, "new", "a", start));
        let later = start + IDLE_TIME_MIN;
        for number in 1..IMAGES_MAX {
            assert!(!call(&cache, &format!("f{number}"), "a", later));
        }
        assert!(call(&cache, "new", "a", later));
        assert!(!call(&cache, "f0", "a", later));
    }

    #[test]
    fn deployments_keep_the_image_of_the_active_version() {
        let (cache, now) = (ImageCache::default(), Instant::now());
        assert!(call(&cache, "f", "active", now));
        for content in ["a", "b", "c"] {
            assert!(cache.claim_build(create_key("f", content), now, None).is_some());
        }
        assert_eq!(cache.0.lock().len(), 2);
        assert!(!call(&cache, "f", "active", now));
        assert!(call(&cache, "g", "active", now), "images belong to one function");
    }

    #[test]
    fn failed_builds_are_retried_after_a_delay() {
        let (cache, now) = (ImageCache::default(), Instant::now());
        assert!(call(&cache, "f", "a", now));
        assert!(!call(&cache, "f", "a", now));
        assert!(call(&cache, "f", "a", now + RETRY_DELAY));
    }
}
