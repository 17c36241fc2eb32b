//! Persistent topics as project files.

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemWrite, check_id};
use aerodb_engine::view::ListQuery;
use serde::Deserialize;
use serde_json::Value;

use crate::admin::topics::TopicSettings;
use crate::hub::{TOPICS, TOPICS_MAX};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::project::{
    FileSchema, PlannedFile, ProjectFiles, ProjectPart, ProjectSecrets, PushContext, file_of,
    read_file,
};
use aerodb_api_http::error::Problem;

/// The realtime service's part of a project.
pub struct TopicsProject;

const KIND: &str = "topics";

/// A persistent topic with its name.
#[derive(Deserialize)]
struct NamedTopic {
    id: String,
    keep_seconds: u64,
}

impl ProjectPart for TopicsProject {
    fn has_file(&self, kind: &str, _: &str) -> bool {
        kind == KIND
    }

    fn describe_files(&self) -> Vec<FileSchema> {
        vec![FileSchema::of::<TopicSettings>(KIND)]
    }

    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem> {
        let topics: Vec<NamedTopic> = TOPICS.list(view, &ListQuery::of(TOPICS_MAX))?;
        let named = |NamedTopic { id, keep_seconds }| {
            Ok((format!("{KIND}/{id}"), file_of(&TopicSettings { keep_seconds })?))
        };
        topics.into_iter().map(named).collect()
    }

    fn plan(
        &self,
        _: &PushContext,
        (_, name): (&str, &str),
        wanted: Value,
        _: &mut ProjectSecrets,
    ) -> Result<PlannedFile, Problem> {
        check_id(name)?;
        let settings: TopicSettings = read_file(wanted)?;
        settings.check()?;
        let name = name.to_owned();
        Ok(PlannedFile {
            file: file_of(&settings)?,
            has_new_secret: false,
            write: Box::new(move |write: SystemWrite| Ok(write.put(&TOPICS, &name, &settings)?)),
        })
    }

    fn remove(
        &self,
        _: &PushContext,
        (_, name): (&str, &str),
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        Ok(write.delete(&TOPICS, name)?)
    }
}
