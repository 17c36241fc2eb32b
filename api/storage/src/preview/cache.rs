//! Previews that were made lately.

use std::collections::HashMap;

use bytes::Bytes;
use parking_lot::Mutex;

use aerodb_api_blobs::UploadId;
use aerodb_images::{PreviewFormat, PreviewRequest};

/// Bytes of all previews that a node keeps.
const BYTES_MAX: usize = 32 << 20;

/// An image as it was asked for. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Preview {
    pub(super) bytes: Bytes,
    pub(super) format: PreviewFormat,
}

/// Content never changes, so its previews do not either.
type PreviewKey = (UploadId, PreviewRequest);

/// Previews by what they show. The one that was not asked for longest goes first.
#[derive(Default)]
pub(super) struct PreviewCache(Mutex<CachedPreviews>);

#[derive(Default)]
struct CachedPreviews {
    previews: HashMap<PreviewKey, (Preview, u64)>,
    bytes: usize,
    /// Counts questions: their order.
    now: u64,
}

impl PreviewCache {
    pub(super) fn get(&self, key: &PreviewKey) -> Option<Preview> {
        let mut kept = self.0.lock();
        kept.now += 1;
        let now = kept.now;
        let (preview, asked) = kept.previews.get_mut(key)?;
        *asked = now;
        Some(preview.clone())
    }

    pub(super) fn put(&self, key: PreviewKey, preview: Preview) {
        let mut kept = self.0.lock();
        // One that would push out most others is not kept.
        if preview.bytes.len() > BYTES_MAX / 8 {
            return;
        }
        kept.now += 1;
        let now = kept.now;
        kept.bytes += preview.bytes.len();
        if let Some((old, _)) = kept.previews.insert(key, (preview, now)) {
            kept.bytes -= old.bytes.len();
        }
        while kept.bytes > BYTES_MAX {
            let oldest =
                kept.previews.iter().min_by_key(|(_, (_, asked))| *asked).map(|(key, _)| *key);
            let Some((gone, _)) = oldest.and_then(|oldest| kept.previews.remove(&oldest)) else {
                return;
            };
            kept.bytes -= gone.bytes.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use aerodb_images::PreviewFit;

    #[test]
    fn preview_cache_evicts_the_least_recently_used() {
        let cache = PreviewCache::default();
        let key = |width| {
            let wanted = PreviewRequest {
                width: Some(width),
                height: None,
                fit: PreviewFit::Cover,
                quality: 80,
                format: None,
            };
            (UploadId { revision: 1, document: Uuid::from_u128(1) }, wanted)
        };
        let preview =
            |bytes: usize| Preview { bytes: vec![0; bytes].into(), format: PreviewFormat::Png };
        for width in 0..8 {
            cache.put(key(width), preview(BYTES_MAX / 8));
        }
        assert!(cache.get(&key(0)).is_some());
        cache.put(key(8), preview(1));
        let kept: Vec<u32> = (0..9).filter(|width| cache.get(&key(*width)).is_some()).collect();
        assert_eq!(kept, [0, 2, 3, 4, 5, 6, 7, 8]);
        cache.put(key(9), preview(BYTES_MAX));
        assert!(cache.get(&key(9)).is_none() && cache.get(&key(8)).is_some());
    }
}
