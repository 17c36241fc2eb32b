//! Copies and moves of objects.

use aerodb_engine::prepare::SystemWrite;
use futures::StreamExt;
use serde_json::json;

use super::error::{StorageFailure, StorageResult};
use super::files::{
    ContentSource, FileAccess, ReplacementRules, bucket_in, change_of_usage, check_rights,
    contended, object_in,
};
use super::object::{StoredObject, check_name, new_id};
use super::upload::{ObjectProperties, UploadStage, UploadTarget};
use aerodb_api_blobs::{ContentRef, UploadId};
use aerodb_api_http::error::{Code, Problem};

/// Attempts of a copy or move whose source changes meanwhile.
const ATTEMPTS_MAX: usize = 5;

/// Refuses a source that is not as the request has it.
pub(crate) type SourceCheck<'a> = &'a (dyn Fn(&StoredObject) -> StorageResult<()> + Sync);

impl FileAccess {
    /// Copies an object as it is when the write is decided, if `check` takes it. Both share their
    /// content, if their buckets have the same store. `properties` replace those of the source.
    pub(crate) async fn copy(
        &self,
        from: (&str, &str),
        to: (&str, &str),
        properties: Option<&ObjectProperties>,
        rules: &ReplacementRules,
        check: SourceCheck<'_>,
    ) -> StorageResult<StoredObject> {
        check_name(to.1)?;
        for _ in 0..ATTEMPTS_MAX {
            let source = self.find(from.0, from.1).await?;
            check(&source)?;
            match self.copy_found(&source, to, properties, rules).await {
                Err(failure) if failure.is_source_change() => {}
                copied => return copied,
            }
        }
        Err(contended().into())
    }

    async fn copy_found(
        &self,
        source: &StoredObject,
        to: (&str, &str),
        properties: Option<&ObjectProperties>,
        rules: &ReplacementRules,
    ) -> StorageResult<StoredObject> {
        let mut new = source.renamed_to(to.0, to.1);
        new.object_id = new_id();
        let (_, rights) = self.read().await?;
        rights.check_sql_select(source).await?;
        if rights.is_bound_by_sql() {
            // As in Supabase. Otherwise, a caller could create objects in another user's name.
            new.owner = self.owner(&rights);
        }
        if let Some(properties) = properties {
            properties.check()?;
            properties.apply(&mut new);
        }
        // The leader sends the notifications of the destination's policies, if the write commits.
        let mut writer = self.clone();
        if let Some(caller) = &mut writer.caller {
            caller.notifications = None;
        }
        match writer.transfer(&new, rules.upsert, ContentSource::Copied(source)).await? {
            None => writer.place(new, rules, ContentSource::Copied(source)).await,
            Some((content, upload)) => {
                let new = StoredObject { content, ..new };
                writer.place_or_abandon(new, rules, ContentSource::Upload(upload), upload).await
            }
        }
    }

    /// Gives an object another name, or another bucket.
    pub(crate) async fn rename(
        &self,
        from: (&str, &str),
        to: (&str, &str),
    ) -> StorageResult<StoredObject> {
        check_name(to.1)?;
        for _ in 0..ATTEMPTS_MAX {
            let source = self.find(from.0, from.1).await?;
            if (&*source.bucket_id, &*source.name) == to {
                return Err(StorageFailure::object_exists());
            }
            match self.rename_found(&source, to).await {
                Err(failure) if failure.is_source_change() => {}
                moved => return moved,
            }
        }
        Err(contended().into())
    }

    async fn rename_found(
        &self,
        source: &StoredObject,
        to: (&str, &str),
    ) -> StorageResult<StoredObject> {
        let (new, rules) = (source.renamed_to(to.0, to.1), ReplacementRules::default());
        match self.transfer(&new, false, ContentSource::Moved(source, None)).await? {
            None => self.place(new, &rules, ContentSource::Moved(source, None)).await,
            Some((content, upload)) => {
                let moved = ContentSource::Moved(source, Some(upload));
                self.place_or_abandon(StoredObject { content, ..new }, &rules, moved, upload).await
            }
        }
    }

    /// Copies the content of `new` if its bucket keeps files in another store than the source. The
    /// upload is to end with the new object.
    async fn transfer(
        &self,
        new: &StoredObject,
        upsert: bool,
        source: ContentSource<'_>,
    ) -> StorageResult<Option<(ContentRef, UploadId)>> {
        let (view, rights) = self.read().await?;
        let bucket = bucket_in(&view, &new.bucket_id)?;
        if new.content.place.is_in(bucket.store.as_deref()) {
            return Ok(None);
        }
        // Refused before the bytes are copied, as far as that is known.
        bucket.check(new)?;
        let existing = object_in(&view, &new.bucket_id, &new.name)?;
        check_rights(&rights, new, existing.as_ref(), upsert, source.moved()).await?;
        change_of_usage(new, existing.as_ref(), source).write(SystemWrite::new(), &view)?;
        let contents = self.state.content();
        let place = contents.place(bucket.store.as_deref());
        // What is moved counts already.
        let bytes = if let ContentSource::Moved(..) = source { 0 } else { new.size() };
        let admitted_at = view.revision();
        let counted = json!({
            "bucket_id": new.bucket_id,
            "owner": new.owner,
            "arriving_bytes": bytes,
            "admitted_at": admitted_at,
        });
        let upload = contents.begin(counted, self.whole_lifetime()).await?;
        let target = UploadTarget {
            upload,
            bucket: &new.bucket_id,
            name: &new.name,
            owner: new.owner.as_deref(),
        };
        let stage = UploadStage::Begun { admitted_at, bytes };
        if bytes > 0
            && let Err(failure) = self.check_quotas(&target, stage, upload.revision).await
        {
            self.abandon(upload).await;
            return Err(failure);
        }
        let copying = async {
            let mut bytes = std::pin::pin!(contents.open(&new.content, 0..new.size()).await?);
            let mut writing = contents.write(upload, &place, new.size());
            while let Some(part) = bytes.next().await {
                writing
                    .push(part.map_err(|error| {
                        Problem::new(Code::ContentUnavailable, error.to_string())
                    })?)
                    .await?;
            }
            contents.seal(upload, &place, writing.finish().await?).await
        };
        let copied = tokio::select! {
            copied = copying => copied,
            never = self.extend(upload) => match never {},
        };
        match copied {
            Ok(content) => Ok(Some((content, upload))),
            Err(problem) => {
                self.abandon(upload).await;
                Err(problem.into())
            }
        }
    }

    async fn place_or_abandon(
        &self,
        new: StoredObject,
        rules: &ReplacementRules,
        source: ContentSource<'_>,
        upload: UploadId,
    ) -> StorageResult<StoredObject> {
        let placed = self.place(new, rules, source).await;
        if placed.is_err() {
            self.abandon(upload).await;
        }
        placed
    }

    /// Gives up an upload. If that fails too, it ends when its time is over.
    async fn abandon(&self, upload: UploadId) {
        if let Err(problem) = self.state.content().abandon(upload).await {
            tracing::debug!(%upload, code = problem.code().name(), "failed to abort an upload");
        }
    }
}
