//! The parameter `form`, with which lists and inserts exchange the rows of a SQL table instead of
//! the documents that store them.

use aerodb_engine::Limits;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::json::{FieldPath, Value};
use aerodb_engine::prepare::{self, InsertBody};
use aerodb_engine::sql::interpreter::SqlError;
use aerodb_engine::sql::{RowCodec, RowForm, RowInput, to_failure};
use aerodb_file_formats::{SqlFileColumn, cell};
use aerodb_proto::NewDocument;
use bytes::Bytes;

use super::user_addresses::user_fields;
use aerodb_api_core::access::{DocumentReader, ListRequest, find_granted_fields, new_id};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::sql::wait_for_definitions;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Takes the parameter. `None` stands for documents.
pub(super) fn take_form(params: &mut QueryParams) -> Result<Option<RowForm>, Problem> {
    match params.take("form").as_deref() {
        None | Some("document") => Ok(None),
        Some("row") => Ok(Some(RowForm::Json)),
        Some("text") => Ok(Some(RowForm::Text)),
        Some(_) => Err(Problem::parameter("form", "expected one of: document, row, text")),
    }
}

fn find_codec(state: &ApiState, collection: &str) -> Result<RowCodec, Problem> {
    RowCodec::find(&state.catalog(), collection).ok_or_else(|| {
        Problem::parameter("form", format!("{collection:?} is not a SQL table; omit the form"))
    })
}

fn convert_error(error: SqlError) -> Problem {
    to_failure(&error).into()
}

pub(super) fn describe_columns(codec: &RowCodec) -> Vec<SqlFileColumn> {
    let columns = codec.columns().map(|column| SqlFileColumn {
        name: column.name.clone(),
        sql_type: column.column_type.to_string(),
        not_null: column.is_not_null || codec.is_key(&column.name),
    });
    columns.collect()
}

/// Renders the documents of a list as rows.
#[derive(Clone)]
pub(super) struct RowExporter {
    codec: RowCodec,
    form: RowForm,
}

impl RowExporter {
    /// Takes over the selection of `request`, which then reads whole documents.
    pub(super) async fn open(
        state: &ApiState,
        caller: &Caller,
        collection: &str,
        request: &mut ListRequest,
        form: RowForm,
    ) -> Result<Self, Problem> {
        if request.query.grouping.is_some() {
            return Err(Problem::parameter("form", "groups are not rows; omit the form"));
        }
        // This authorizes the caller, and brings the catalog up to date.
        DocumentReader::open(state, caller, request.freshness, collection).await?;
        let mut codec = find_codec(state, collection)?;
        if caller.is_bound_by_policies() {
            let readable = find_granted_fields(state, caller, collection, AccessOperation::Select)?;
            codec.retain_fields(|field| readable.allows(field));
        }
        if let Some(selected) = request.query.select.take() {
            codec
                .select(selected.paths().iter().map(FieldPath::to_string))
                .map_err(convert_error)?;
        } else if form == RowForm::Text {
            // As in `COPY`, which could not import generated columns again.
            codec.omit_generated();
        }
        Ok(Self { codec, form })
    }

    pub(super) fn render_json(&self, document: &[u8]) -> Result<Bytes, Problem> {
        self.codec.render(document, self.form).map(Bytes::from).map_err(convert_error)
    }

    pub(super) fn render_csv_header(&self) -> Vec<u8> {
        let mut header = Vec::new();
        cell::write_copy_row(self.codec.columns().map(|it| Some(it.name.as_str())), &mut header);
        header
    }

    pub(super) fn write_csv(&self, document: &[u8], out: &mut Vec<u8>) -> Result<(), Problem> {
        let cells = self.codec.render_cells(document).map_err(convert_error)?;
        cell::write_copy_row(cells.iter().map(Option::as_deref), out);
        Ok(())
    }

    /// Adds the member `columns` to the JSON object `page`.
    pub(super) fn add_columns(&self, page: &[u8]) -> Result<Bytes, Problem> {
        let columns =
            serde_json::to_vec(&describe_columns(&self.codec)).map_err(Problem::internal)?;
        // `page[1..]` is the object without its opening brace.
        Ok([&b"{\"columns\":"[..], &columns, b",", &page[1..]].concat().into())
    }
}

/// Converts the rows of an insert to documents.
#[derive(Clone)]
pub(super) struct RowImporter {
    codec: RowCodec,
    pub(super) input: RowInput,
    limits: Limits,
}

impl RowImporter {
    pub(super) async fn open(
        state: &ApiState,
        caller: &Caller,
        collection: &str,
        form: RowForm,
    ) -> Result<Self, Problem> {
        wait_for_definitions(state).await?;
        let user_fields = state.catalog().get(collection).map(|it| user_fields(caller, it));
        let user_fields = user_fields.ok_or_else(|| Problem::collection_not_found(collection))?;
        let zone = state.catalog().sql().catalog().default_zone().clone();
        Ok(Self {
            codec: find_codec(state, collection)?,
            input: RowInput { form, now_ms: state.now_ms(), zone, user_fields },
            limits: state.limits().with_any_nested_names(),
        })
    }

    /// Converts the JSON of a row, or of an array of rows.
    pub(super) fn prepare(&self, json: &[u8]) -> Result<InsertBody, Problem> {
        prepare::check_document_count(json, self.limits.insert_documents_max)?;
        let body = prepare::body(json, &self.limits)?;
        let many = body.as_array().is_some();
        let mut inserts = InsertBody { documents: Vec::new(), many, generated_ids: Vec::new() };
        let mut bytes = 0;
        for (index, row) in (0..).zip(body.as_array().unwrap_or(std::slice::from_ref(&body))) {
            let (document, is_id_generated) = self
                .prepare_row(row)
                .map_err(|problem| if many { problem.with("index", index) } else { problem })?;
            bytes += document.fields.len();
            if bytes > self.limits.command_bytes_max {
                return Err(Problem::new(
                    Code::TooLarge,
                    "the rows exceed command_bytes_max; send fewer",
                ));
            }
            inserts.documents.push(document);
            if is_id_generated {
                inserts.generated_ids.push(index);
            }
        }
        Ok(inserts)
    }

    /// The document, and whether its ID was generated.
    fn prepare_row(&self, row: &Value) -> Result<(NewDocument, bool), Problem> {
        let Some(members) = row.as_object() else {
            return Err(Problem::new(Code::NotAnObject, "each row must be a JSON object"));
        };
        let parsed = self.codec.parse(members, &self.input).map_err(convert_error)?;
        let id = parsed.id.clone().unwrap_or_else(new_id);
        Ok((self.codec.prepare(&id, &parsed, &self.limits)?, parsed.id.is_none()))
    }

    /// The JSON of the document that a row becomes, without a generated ID.
    pub(super) fn preview_document(&self, json: &[u8]) -> Result<Vec<u8>, Problem> {
        let (document, is_id_generated) = self.prepare_row(&prepare::body(json, &self.limits)?)?;
        let mut fields = prepare::body(&document.fields, &self.limits)?;
        if !is_id_generated && let Value::Object(members) = &mut fields {
            members.insert(0, ("id".to_owned(), Value::String(document.id)));
        }
        Ok(fields.to_bytes())
    }

    /// Renders a result of [`Self::preview_document`] as a row, without the columns that it omits.
    pub(super) fn preview_row(&self, document: &[u8]) -> Result<Vec<u8>, Problem> {
        let fields = prepare::body(document, &self.limits)?;
        let mut codec = self.codec.clone();
        codec.retain_fields(|field| fields.get(field).is_some());
        codec.render(document, RowForm::Json).map_err(convert_error)
    }
}
