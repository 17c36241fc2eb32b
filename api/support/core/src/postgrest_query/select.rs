//! Parses selections: `select=id,due:due_at,data->a->>b,author:users(name),amount.sum()`.

use aerodb_engine::sql::interpreter::ScalarExpression;

use super::{QuerySyntaxError, TableSchema, path, scan};

/// Maximum nesting depth of embedded collections.
const DEPTH_MAX: usize = 5;
/// The aggregate that can be written without parentheses if nothing else is selected.
const COUNT: &str = "count";

/// An item in a selection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SelectItem {
    /// `*`
    Everything,
    /// A column of the row.
    Column(SelectedColumn),
    /// An aggregate over all rows, grouped by the other selected columns.
    Aggregate(SelectedAggregate),
    /// Rows embedded from another collection.
    Embedded(EmbeddedResource),
}

impl SelectItem {
    /// Rejects a cast that only SQL can perform.
    pub fn check_document_casts(&self) -> Result<(), QuerySyntaxError> {
        let (cast, expected) = match self {
            Self::Column(column) => {
                let cast = column.conversion.cast.as_deref();
                let cast = cast.filter(|it| !matches!(*it, "text" | "varchar" | "json" | "jsonb"));
                (cast, "a cast to text, json or jsonb")
            }
            Self::Aggregate(aggregate) => {
                let casts = aggregate.input.cast.iter().chain(&aggregate.cast);
                let cast =
                    casts.map(String::as_str).find(|it| AggregateCast::from_name(it).is_none());
                (cast, "a cast to text or to a number")
            }
            Self::Everything | Self::Embedded(_) => return Ok(()),
        };
        cast.map_or(Ok(()), |cast| Err(QuerySyntaxError::new(cast, expected).within("select")))
    }
}

impl SelectedColumn {
    /// The value at `path`, without conversion.
    pub fn new(name: String, path: String) -> Self {
        Self { name, path, as_text: false, conversion: ValueConversion::default() }
    }

    /// Whether this selects a top-level field without conversion.
    pub fn is_member(&self) -> bool {
        !self.as_text && !self.path.contains('.')
    }
}

/// A column of the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelectedColumn {
    /// The column name in the response.
    pub name: String,
    /// The path in the document.
    pub path: String,
    /// Whether the value is cast to text, by `->>` or `::text`.
    pub as_text: bool,
    /// The full conversion, for SQL generation.
    pub conversion: ValueConversion,
}

/// How a selection converts a value, as in `data->>n::int`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValueConversion {
    /// Whether the path has `->>`.
    pub extracts_text: bool,
    /// The name of a type. It has only letters, digits and underscores, so it is safe in SQL.
    pub cast: Option<String>,
}

/// `total:amount.sum()::int`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelectedAggregate {
    /// The aggregate's name in the response.
    pub name: String,
    /// The aggregate function.
    pub function: AggregateFunction,
    /// The document path to aggregate. Without one, rows are counted.
    pub path: Option<String>,
    /// The conversion of its input. It has no effect on documents.
    pub input: ValueConversion,
    /// The type that the result is cast to, in the form of [`ValueConversion::cast`].
    pub cast: Option<String>,
    /// Whether this is `count` without parentheses, which refers to a column of that name if one
    /// exists.
    pub is_bare: bool,
}

/// Aggregate functions. They ignore nulls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AggregateFunction {
    /// The number of values.
    Count,
    /// The sum of numbers.
    Sum,
    /// The mean of numbers.
    Avg,
    /// The minimum value.
    Min,
    /// The maximum value.
    Max,
}

/// The type that an aggregate's result is cast to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AggregateCast {
    /// `::text`
    Text,
    /// `::int`: rounded.
    Integer,
    /// `::numeric`: unchanged.
    Number,
}

impl AggregateFunction {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            COUNT => Self::Count,
            "sum" => Self::Sum,
            "avg" => Self::Avg,
            "min" => Self::Min,
            "max" => Self::Max,
            _ => return None,
        })
    }
}

impl AggregateCast {
    /// The cast to the type `name`, if documents support it.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "text" | "varchar" => Self::Text,
            "int" | "int2" | "int4" | "int8" | "integer" | "smallint" | "bigint" => Self::Integer,
            "numeric" | "decimal" | "real" | "float4" | "float8" => Self::Number,
            _ => return None,
        })
    }
}

/// Rows of another collection that are related through a reference in either direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmbeddedResource {
    /// The field name in the response.
    pub name: String,
    /// The collection, or the foreign key column.
    pub target: String,
    /// The foreign key column, to disambiguate between several references.
    pub hint: Option<String>,
    /// Whether a related row must exist (`!inner`, `users=not.is.null`) or must not
    /// (`users=is.null`).
    pub required: Option<bool>,
    /// Whether its columns are flattened into the parent row, as in `...users(name)`.
    pub spread: bool,
    /// The selection for the embedded rows.
    pub items: Vec<SelectItem>,
}

impl EmbeddedResource {
    /// Whether it appears in the response. An empty embed such as `users()` is used only for
    /// filtering.
    pub fn is_shown(&self) -> bool {
        let is_shown = |item: &SelectItem| match item {
            SelectItem::Embedded(inner) => inner.is_shown(),
            SelectItem::Everything | SelectItem::Column(_) | SelectItem::Aggregate(_) => true,
        };
        self.items.iter().any(is_shown)
    }

    /// The explicitly selected columns that a spread adds to the parent row.
    pub fn column_names(&self) -> Vec<&str> {
        let names = self.items.iter().flat_map(|item| match item {
            SelectItem::Everything => Vec::new(),
            SelectItem::Column(column) => vec![column.name.as_str()],
            SelectItem::Aggregate(aggregate) => vec![aggregate.name.as_str()],
            SelectItem::Embedded(inner) if !inner.is_shown() => Vec::new(),
            SelectItem::Embedded(inner) if inner.spread => inner.column_names(),
            SelectItem::Embedded(inner) => vec![inner.name.as_str()],
        });
        names.collect()
    }
}

/// Parses a selection. An empty selection means `*`.
pub fn items(text: &str) -> Result<Vec<SelectItem>, QuerySyntaxError> {
    parse_level(text, 0)
}

/// Whether a selection has aggregates and therefore returns groups. Aggregates in a spread apply to
/// the parent rows.
pub fn has_aggregates(items: &[SelectItem]) -> bool {
    items.iter().any(|item| match item {
        SelectItem::Aggregate(_) => true,
        SelectItem::Embedded(inner) => inner.spread && has_aggregates(&inner.items),
        SelectItem::Everything | SelectItem::Column(_) => false,
    })
}

/// Resolves a bare `count` to a column if the schema has one with that name.
pub fn with_own_count(items: Vec<SelectItem>, types: &TableSchema) -> Vec<SelectItem> {
    let is_column = |aggregate: &SelectedAggregate| {
        aggregate.is_bare && types.columns().any(|column| column == COUNT)
    };
    let resolved = items.into_iter().map(|item| match item {
        SelectItem::Aggregate(aggregate) if is_column(&aggregate) => aggregate.into_column(),
        other => other,
    });
    resolved.collect()
}

impl SelectedAggregate {
    /// Converts a bare `count` into a selection of the column named `count`.
    pub fn into_column(self) -> SelectItem {
        SelectItem::Column(SelectedColumn::new(self.name, COUNT.to_owned()))
    }
}

fn parse_level(text: &str, depth: usize) -> Result<Vec<SelectItem>, QuerySyntaxError> {
    let mut items: Vec<SelectItem> = scan::names(text)?
        .into_iter()
        .map(|item| parse_item(item.trim(), depth))
        .collect::<Result<_, _>>()?;
    check_embedded_names(&items)?;
    if let [SelectItem::Column(column)] = &items[..]
        && column.path == COUNT
        && column.conversion.cast.is_none()
    {
        items = vec![SelectItem::Aggregate(SelectedAggregate {
            name: column.name.clone(),
            function: AggregateFunction::Count,
            path: None,
            input: ValueConversion::default(),
            cast: None,
            is_bare: true,
        })];
    }
    // An embedded collection may have no columns.
    Ok(if items.is_empty() && depth == 0 { vec![SelectItem::Everything] } else { items })
}

/// Rejects different embeds with the same name, which would collide in the response and make
/// filters ambiguous.
fn check_embedded_names(items: &[SelectItem]) -> Result<(), QuerySyntaxError> {
    let embedded = items.iter().filter_map(|item| match item {
        SelectItem::Embedded(embedded) => Some(embedded),
        _ => None,
    });
    let all: Vec<&EmbeddedResource> = embedded.collect();
    for (at, one) in all.iter().enumerate() {
        if all[..at].iter().any(|other| other.name == one.name && other != one) {
            let EmbeddedResource { name, target, .. } = one;
            return Err(QuerySyntaxError {
                code: "42712",
                at: super::shortened(name),
                message: format!(
                    "`{name}` is embedded twice: give one of them an alias, such as `other:{target}(..)`"
                ),
                hint: None,
            });
        }
    }
    Ok(())
}

fn parse_item(item: &str, depth: usize) -> Result<SelectItem, QuerySyntaxError> {
    if item == "*" {
        return Ok(SelectItem::Everything);
    }
    if let Some(aggregate) = parse_aggregate(item)? {
        return Ok(SelectItem::Aggregate(aggregate));
    }
    let (spread, item) = item.strip_prefix("...").map_or((false, item), |item| (true, item));
    match item.strip_suffix(')').and_then(|item| item.split_once('(')) {
        Some((head, inner)) => parse_embedded(item, head, inner, depth, spread),
        None if spread => {
            Err(QuerySyntaxError::new(item, "a collection after `...`, such as `...users(name)`"))
        }
        None => column(item),
    }
}

/// Splits `due:due_at`. Two colons are a cast.
fn split_alias(text: &str) -> (Option<&str>, &str) {
    match text.split_once(':') {
        Some((alias, rest)) if !rest.starts_with(':') => (Some(alias), rest),
        _ => (None, text),
    }
}

/// Parses `total:amount.sum()::int` or `count()`. Returns `None` if the item is not an aggregate.
fn parse_aggregate(item: &str) -> Result<Option<SelectedAggregate>, QuerySyntaxError> {
    let (call, cast) = match item.rsplit_once("::") {
        Some((call, cast)) if call.ends_with("()") && !cast.ends_with(')') => (call, Some(cast)),
        _ => (item, None),
    };
    let Some(call) = call.strip_suffix("()") else { return Ok(None) };
    let (alias, call) = split_alias(call);
    let (column, name) =
        call.rsplit_once('.').map_or((None, call), |(column, name)| (Some(column), name));
    let function = match (AggregateFunction::from_name(name), column) {
        (Some(function), Some(_)) | (Some(function @ AggregateFunction::Count), None) => function,
        // A collection without columns.
        (_, None) => return Ok(None),
        (None, Some(_)) => {
            return Err(QuerySyntaxError::new(
                item,
                "`avg`, `count`, `max`, `min` or `sum` after a column",
            ));
        }
    };
    let (column, input) = column.map(split_conversion).transpose()?.unzip();
    Ok(Some(SelectedAggregate {
        name: alias.unwrap_or(name).to_owned(),
        function,
        path: column.map(path).transpose()?,
        input: input.unwrap_or_default(),
        cast: cast.map(parse_type_name).transpose()?,
        is_bare: false,
    }))
}

/// Returns a column's name in the response: the last path segment that is not an array index. For
/// example, `data->tags->0` is named `tags`.
fn last_name(column: &str) -> &str {
    let is_position = |step: &str| {
        let digits = step.strip_prefix('-').unwrap_or(step);
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    };
    let mut names = column.rsplit("->").map(|step| step.trim_start_matches('>'));
    let last = names.find(|step| !is_position(step));
    last.or(column.split("->").next()).unwrap_or(column).trim().trim_matches('"')
}

fn parse_type_name(text: &str) -> Result<String, QuerySyntaxError> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Err(QuerySyntaxError::new(text, "the name of a type after `::`"));
    }
    // A cast to a type such as `regclass` would let a client list the names of all objects.
    if ScalarExpression::parse_type(text).is_ok_and(|target| target.is_object_name()) {
        return Err(QuerySyntaxError::new(text, "a type that does not read the system catalog"));
    }
    Ok(text.to_owned())
}

/// Splits `data->>n::int` into the column with its path, and the conversion.
fn split_conversion(text: &str) -> Result<(&str, ValueConversion), QuerySyntaxError> {
    let (column, cast) = text.split_once("::").unzip();
    let (column, cast) = (column.unwrap_or(text), cast.map(parse_type_name).transpose()?);
    Ok((column, ValueConversion { extracts_text: column.contains("->>"), cast }))
}

fn column(item: &str) -> Result<SelectItem, QuerySyntaxError> {
    let (alias, item) = split_alias(item);
    let (column, conversion) = split_conversion(item)?;
    let as_text =
        conversion.extracts_text || matches!(conversion.cast.as_deref(), Some("text" | "varchar"));
    Ok(SelectItem::Column(SelectedColumn {
        name: alias.unwrap_or(last_name(column)).to_owned(),
        path: path(column)?,
        as_text,
        conversion,
    }))
}

fn parse_embedded(
    item: &str,
    head: &str,
    inner: &str,
    depth: usize,
    spread: bool,
) -> Result<SelectItem, QuerySyntaxError> {
    if depth + 1 > DEPTH_MAX {
        return Err(QuerySyntaxError::new(
            item,
            format!("at most {DEPTH_MAX} levels of embedded collections"),
        ));
    }
    let (alias, head) =
        head.split_once(':').map_or((None, head), |(alias, head)| (Some(alias), head));
    let mut parts = head.split('!');
    let target = parts.next().unwrap_or_default();
    if target.is_empty() || target.contains('.') || target.contains("->") {
        return Err(QuerySyntaxError::new(
            item,
            "a collection, a foreign key column or a constraint name",
        ));
    }
    let (mut hint, mut inner_join) = (None, false);
    for part in parts {
        match part {
            "inner" => inner_join = true,
            "left" => {}
            other => hint = Some(other.to_owned()),
        }
    }
    Ok(SelectItem::Embedded(EmbeddedResource {
        name: alias.unwrap_or(target).to_owned(),
        target: target.to_owned(),
        hint,
        required: inner_join.then_some(true),
        spread,
        items: parse_level(inner, depth + 1)?,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(name: &str, path: &str, as_text: bool) -> SelectItem {
        let extracts_text = as_text && path.contains('.');
        let cast = (as_text && !extracts_text).then(|| "text".to_owned());
        let conversion = ValueConversion { extracts_text, cast };
        SelectItem::Column(SelectedColumn {
            name: name.into(),
            path: path.into(),
            as_text,
            conversion,
        })
    }

    #[test]
    fn select_reads_column_names_paths_and_casts() {
        let read = items("id,due:due_at,data->a->>b,x:data->c,n::text,*").unwrap();
        let expected = [
            column("id", "id", false),
            column("due", "due_at", false),
            column("b", "data.a.b", true),
            column("x", "data.c", false),
            column("n", "n", true),
            SelectItem::Everything,
        ];
        assert_eq!(read, expected);
        assert_eq!(items("").unwrap(), [SelectItem::Everything]);
        for (text, name) in [
            ("tags->0", "tags"),
            ("data->1->mycol->>2", "mycol"),
            ("data->a->0->b", "b"),
            ("0->1", "0"),
            ("x:tags->0", "x"),
        ] {
            let read = items(text).unwrap();
            let SelectItem::Column(column) = &read[0] else { panic!("{read:?}") };
            assert_eq!(column.name, name, "{text}");
        }
    }

    #[test]
    fn select_reads_embedded_collections() {
        let read = items("id,author:users!author_id!inner(name,teams(*)),comments(count)").unwrap();
        let SelectItem::Embedded(author) = &read[1] else { panic!("{read:?}") };
        assert_eq!((author.name.as_str(), author.target.as_str()), ("author", "users"));
        assert_eq!(
            (author.hint.as_deref(), author.required, author.items.len()),
            (Some("author_id"), Some(true), 2)
        );
        let SelectItem::Embedded(comments) = &read[2] else { panic!("{read:?}") };
        assert!(matches!(&comments.items[..], [SelectItem::Aggregate(_)]) && !comments.spread);
        assert!(
            matches!(&items("...users(name)").unwrap()[0], SelectItem::Embedded(users) if users.spread)
        );
        for wrong in ["a(", "...name", "n::a b", "a.b(c)", "a->b(c)", "a(b(c(d(e(f(g))))))"] {
            assert!(items(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn select_reads_aggregates() {
        use AggregateFunction::{Avg, Count, Max, Sum};
        for (text, name, function, path, cast) in [
            ("amount.sum()", "sum", Sum, Some("amount"), None),
            ("total:amount.sum()", "total", Sum, Some("amount"), None),
            ("n.avg()::int", "avg", Avg, Some("n"), Some("int")),
            ("data->>n::numeric.max()", "max", Max, Some("data.n"), None),
            ("x:data->n::int.sum()::text", "x", Sum, Some("data.n"), Some("text")),
            ("id.count()", "count", Count, Some("id"), None),
            ("count()", "count", Count, None, None),
            ("all:count()", "all", Count, None, None),
            ("count", "count", Count, None, None),
            ("all:count", "all", Count, None, None),
        ] {
            let read = items(text).unwrap();
            let [SelectItem::Aggregate(aggregate)] = &read[..] else { panic!("{text}: {read:?}") };
            let found = (aggregate.name.as_str(), aggregate.function, aggregate.path.as_deref());
            assert_eq!(
                (found, aggregate.cast.as_deref()),
                ((name, function, path), cast),
                "{text}"
            );
            assert_eq!(aggregate.is_bare, !text.contains('('), "{text}");
        }
        for wrong in ["n.median()", "n.sum()::date", "n::date.sum()", ".sum()", "n::int"] {
            assert!(items(wrong).and_then(|it| it[0].check_document_casts()).is_err(), "{wrong}");
        }
        // Alongside other columns, `count` is a column.
        assert_eq!(items("count,id").unwrap()[0], column("count", "count", false));
        let types = TableSchema::for_tests(Some(r#"{"properties":{"count":{}}}"#), &[]);
        let own = with_own_count(items("count").unwrap(), &types);
        assert_eq!(own, [column("count", "count", false)]);
        assert!(has_aggregates(&items("id,...a(n.sum())").unwrap()));
        assert!(!has_aggregates(&items("id,a(n.sum())").unwrap()));
    }

    #[test]
    fn embedded_collections_without_columns_are_not_shown() {
        for (selection, expected) in [
            ("users()", false),
            ("users( )", false),
            ("users(teams())", false),
            ("users(teams(id))", true),
            ("users(count)", true),
            ("users(*)", true),
        ] {
            let read = items(selection).unwrap();
            let SelectItem::Embedded(users) = &read[0] else { panic!("{read:?}") };
            assert_eq!(users.is_shown(), expected, "{selection}");
        }
    }

    #[test]
    fn embedded_collections_have_names_of_their_own() {
        let refused = items("id,a(b(x),b(y))").unwrap_err();
        assert!(refused.message.contains("alias, such as `other:b(..)`"), "{refused:?}");
        for wrong in ["users!a(name),users!b(name)", "c(count),c(id)", "x:a(*),x:b(*)"] {
            assert_eq!(items(wrong).unwrap_err().code, "42712", "{wrong}");
        }
        for right in ["users!a(name),b:users!b(name)", "c(id),c(id)", "a(b(x)),c(b(y))"] {
            assert!(items(right).is_ok(), "{right}");
        }
    }
}
