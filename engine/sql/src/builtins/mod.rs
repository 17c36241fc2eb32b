//! The registry of built-in functions, operators and aggregates.
//!
//! A function is registered once, with a signature such as `text, int4 -> text` whose syntax
//! `notation` describes. The binder, `pg_proc` and the printer of definitions all read it.
//!
//! The executor charges each call's work budget for the size of the arguments and the result. A
//! function that can do more work, or build a larger value, must charge for that in advance.
//!
//! Each submodule has a `register` function that adds its functions as a table of names, signatures
//! and bodies. Names are separated by spaces. A body is a [`ScalarBody`], whose parameters are
//! abbreviated in closures as `c` (the context) and `a` (the arguments).

mod aggregates;
mod array_shapes;
mod arrays;
mod bodiless;
mod crypto;
mod declarations;
mod effects;
mod environment;
mod hashids;
mod hstore;
pub(crate) mod http;
mod json;
mod ltree;
mod networks;
mod notation;
mod numbers;
pub(crate) mod partition_hashes;
mod pgp;
pub(crate) mod session;
mod signatures;
mod sizes;
mod structured;
pub(crate) mod system;
mod templates;
pub(crate) mod text;
pub(crate) mod text_search;
mod time;
pub(crate) mod untyped_parameters;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use crypto::HIDDEN_PASSWORD_HASH;
pub(crate) use declarations::list_declared_overloads;
pub(crate) use environment::CallEnvironment;
pub(crate) use notation::WrittenField;
pub(crate) use numbers::math::add_values;
pub(crate) use numbers::random::SeededGenerator;
pub(crate) use numbers::series::{SeriesValues, open_series};
pub(crate) use session::sequences::{READ_SEQUENCE, build_sequence_row_type};
pub use signatures::{BuiltInSignature, list_built_in_signatures};
pub(crate) use sizes::STORED_SIZE_FUNCTION;
pub(crate) use text::regex_calls::RegexCache;
pub(crate) use time::datetime::shift;

use self::declarations::RegisteredOverload;
use self::notation::{TypeSubstitution, WrittenOverload};
use self::system::SystemFunction;
use crate::base::{QualifiedName, SqlResult};
use crate::value::{SessionZone, SqlMeter, SqlType, SqlValue, StringType};

/// What a built-in function can access besides its arguments.
pub(crate) struct CallContext<'c, 'a> {
    pub(crate) session: &'c mut (dyn CallEnvironment + 'a),
    /// The result type of the call.
    pub(crate) result: &'c SqlType,
    /// Whether only ASCII characters have a case or a class, as under the collation `C`.
    pub(crate) has_ascii_rules: bool,
}

impl CallContext<'_, '_> {
    fn meter(&mut self) -> &mut SqlMeter {
        self.session.meter()
    }

    /// Charges for a part of a long computation, and lets a timeout or cancellation stop it.
    pub(crate) fn spend(&mut self, units: usize) -> SqlResult<()> {
        self.session.spend(units)
    }

    fn zone(&self) -> &SessionZone {
        self.session.zone()
    }

    /// The current time in the session's zone.
    fn read_local_clock(&self) -> SqlResult<i64> {
        self.zone().to_local(self.session.now_micros())
    }

    /// Formats `value` as text, and counts that work against the call's limits.
    pub(crate) fn format(&mut self, value: &SqlValue) -> SqlResult<String> {
        crate::value::cast::charge_formatting(value, self.meter())?;
        Ok(value.localize(false, self.meter())?.to_string())
    }

    /// Converts `value` to JSON, and counts that work against the call's limits.
    pub(crate) fn convert_to_json(
        &mut self,
        value: &SqlValue,
    ) -> SqlResult<crate::value::JsonValue> {
        crate::value::cast::convert_to_json(value, self.meter())
    }

    /// Collects `items` into an array, and checks the call's limits after each item.
    fn collect(&mut self, items: impl Iterator<Item = SqlResult<SqlValue>>) -> SqlResult<SqlValue> {
        let (mut all, held) = (Vec::new(), self.meter().statement_bytes);
        for item in items {
            let item = item?;
            self.meter().retain(SqlValue::count_bytes(std::slice::from_ref(&item)))?;
            all.push(item);
        }
        // Release the items' memory, because the finished result is counted as a whole.
        self.meter().statement_bytes = held;
        Ok(SqlValue::array(all))
    }
}

/// The implementation of a function. The arguments have the types of its signature, with defaults
/// filled in. A set is returned as an array.
pub(crate) type ScalarBody = fn(&mut CallContext<'_, '_>, &[SqlValue]) -> SqlResult<SqlValue>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum FunctionBody {
    Scalar(ScalarBody),
    Session(session::SessionFunction),
    /// A function of the system catalog, by its name.
    System(&'static str),
    Aggregate(AggregateKind),
    Window(WindowKind),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum AggregateKind {
    Count,
    Sum,
    Average,
    /// The minimum (`Less`) or the maximum (`Greater`).
    Extreme(Ordering),
    /// Builds the result from the arguments of all rows.
    Collect(ScalarBody),
    /// Like `Collect`, for a small result. The arguments can then be in a temporary file.
    Summarize(SummaryBody),
}

pub(crate) type SummaryBody =
    fn(&mut CallContext<'_, '_>, CollectedValues<'_>) -> SqlResult<SqlValue>;

/// The arguments of all rows of an aggregate, one after the other.
#[derive(Clone, Copy)]
pub(crate) struct CollectedValues<'v> {
    pub(crate) count: usize,
    pub(crate) read: &'v dyn Fn(usize) -> SqlResult<SqlValue>,
}

impl CollectedValues<'_> {
    fn get(self, index: usize) -> SqlResult<SqlValue> {
        (self.read)(index)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum WindowKind {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumulativeShare,
    /// `lag` is -1 and `lead` is 1.
    Shift(i64),
    /// `ntile`.
    Tile,
    Nth,
    First,
    Last,
}

/// A type in a signature: a concrete type, `T`, `T[]` or `any`.
#[derive(Clone, Debug)]
pub(crate) enum TypePattern {
    Exact(SqlType),
    Element,
    Array,
    Any,
}

#[derive(Clone, Debug)]
pub(crate) struct BuiltInParameter {
    pub(crate) name: &'static str,
    pub(crate) pattern: TypePattern,
    pub(crate) default: Option<SqlValue>,
}

/// One overload of a function, operator or aggregate.
#[derive(Clone, Debug)]
pub(crate) struct BuiltInFunction {
    pub(crate) parameters: Vec<BuiltInParameter>,
    pub(crate) result: TypePattern,
    /// The name of the column for a scalar result in `FROM`. Empty if the function's name is used.
    pub(crate) result_name: &'static str,
    /// The string type of the result or of its elements, unless that is `text`.
    pub(crate) result_string_type: Option<StringType>,
    pub(crate) body: FunctionBody,
    pub(crate) is_variadic: bool,
    pub(crate) returns_set: bool,
    /// Whether a null argument gives null. An aggregate then skips the row.
    pub(crate) is_strict: bool,
    pub(crate) is_volatile: bool,
    is_writing: bool,
    /// Whether the function belongs to an extension, so that a user-defined function can override
    /// it.
    pub(crate) is_extension: bool,
    /// Whether PostgreSQL 15 lacks it, so that an app can have its own, which takes precedence.
    pub(crate) is_recent: bool,
    /// The overload is skipped if all arguments are untyped, because it would make such calls
    /// ambiguous.
    pub(crate) needs_typed_argument: bool,
    /// False if the work does not depend on the size of the arguments.
    pub(crate) reads_arguments: bool,
    /// The fixed cost of a call.
    pub(crate) units: usize,
    /// The form that is called under the collation `C`, if the result depends on that.
    pub(crate) ascii_form: Option<Box<Self>>,
    /// Whether this is the `ascii_form` of another function.
    pub(crate) has_ascii_rules: bool,
}

impl PartialEq for BuiltInFunction {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl BuiltInFunction {
    fn new(name: &str, written: &WrittenOverload, body: FunctionBody) -> Self {
        let parameters = written.list_bound_parameters();
        let result = written.read_result();
        Self {
            parameters: parameters.iter().map(|it| it.to_parameter()).collect(),
            result: result.to_pattern(),
            result_name: result.name,
            result_string_type: matches!(result.type_name, "name" | "name[]")
                .then_some(StringType::Name),
            body,
            is_variadic: parameters.iter().any(|it| it.is_variadic),
            returns_set: written.returns_set(),
            is_strict: true,
            is_volatile: false,
            is_writing: false,
            is_extension: false,
            is_recent: false,
            needs_typed_argument: false,
            reads_arguments: true,
            // A named function costs more than an operator.
            units: if name.starts_with(char::is_alphabetic) { 6 } else { 1 },
            ascii_form: None,
            has_ascii_rules: false,
        }
    }

    /// Whether it is an aggregate or a window function.
    pub(crate) fn combines_rows(&self) -> bool {
        matches!(self.body, FunctionBody::Aggregate(_) | FunctionBody::Window(_))
    }

    /// Returns the declared result type, against which an integer result is range-checked.
    pub(crate) fn integer_result(&self) -> Option<&SqlType> {
        if let TypePattern::Exact(result) = &self.result { Some(result) } else { None }
    }
}

/// Pairs each of the space-separated `names` with each overload in `signatures`.
///
/// A name with `json*` is registered for `jsonb` and for `json`, with the types in its signatures
/// changed to match. A name such as `is_null` stands for the operator `is null`.
fn expand_registration(names: &str, signatures: &'static str) -> Vec<(String, WrittenOverload)> {
    const JSON_VARIANTS: [(&str, TypeSubstitution); 2] =
        [("jsonb", &[]), ("json", &[("jsonb", "json")])];
    let mut overloads = Vec::new();
    for name in names.split(' ') {
        let name = if name.starts_with("is_") { name.replace('_', " ") } else { name.to_owned() };
        let variant_count = if name.contains("json*") { 2 } else { 1 };
        for (variant, substitution) in &JSON_VARIANTS[..variant_count] {
            for signature in signatures.split("; ") {
                let written = WrittenOverload::parse(signature, substitution);
                overloads.push((name.replace("json*", variant), written));
            }
        }
    }
    overloads
}

#[derive(Default)]
pub(crate) struct FunctionRegistry {
    /// The overloads that the binder chooses from, by name.
    functions: BTreeMap<String, Vec<BuiltInFunction>>,
    /// The signatures that those were built from, and the ones without a body.
    registered: Vec<RegisteredOverload>,
}

impl FunctionRegistry {
    pub(crate) fn from_system_functions(functions: &[SystemFunction]) -> Self {
        let mut registry = Self::default();
        for function in functions {
            let body = FunctionBody::System(function.name);
            registry.register(function.name, function.signatures, body, |_| {});
            for overload in registry.functions.get_mut(function.name).into_iter().flatten() {
                overload.is_strict = function.is_strict;
                overload.is_extension = true;
            }
        }
        registry
    }

    pub(crate) fn list(&self) -> impl Iterator<Item = (&str, &BuiltInFunction)> {
        self.functions.iter().flat_map(|(name, all)| all.iter().map(move |it| (name.as_str(), it)))
    }

    pub(crate) fn find(&self, name: &str) -> Option<&[BuiltInFunction]> {
        self.functions.get(name).map(Vec::as_slice)
    }

    /// Registers each signature under each name. `adjust` overrides the default properties.
    fn register(
        &mut self,
        names: &str,
        signatures: &'static str,
        body: FunctionBody,
        adjust: fn(&mut BuiltInFunction),
    ) {
        for (name, written) in expand_registration(names, signatures) {
            let mut is_extension = false;
            for instance in written.list_instances() {
                let mut function = BuiltInFunction::new(&name, &instance, body);
                adjust(&mut function);
                is_extension = function.is_extension;
                self.functions.entry(name.clone()).or_default().push(function);
            }
            self.registered.push(RegisteredOverload { name, written, is_extension });
        }
    }

    /// Registers a strict function, which returns null if any argument is null.
    fn add(&mut self, names: &str, signatures: &'static str, body: ScalarBody) {
        self.register(names, signatures, FunctionBody::Scalar(body), |_| {});
    }

    /// Registers a function that handles null arguments itself.
    fn add_non_strict(&mut self, names: &str, signatures: &'static str, body: ScalarBody) {
        self.register(names, signatures, FunctionBody::Scalar(body), |it| it.is_strict = false);
    }

    /// Registers a function whose calls can differ within a statement.
    fn add_volatile(&mut self, names: &str, signatures: &'static str, body: ScalarBody) {
        self.register(names, signatures, FunctionBody::Scalar(body), |it| it.is_volatile = true);
    }

    /// Registers a function of an extension. A user-defined function with the same signature takes
    /// precedence.
    fn add_extension(&mut self, names: &str, signatures: &'static str, body: ScalarBody) {
        self.register(names, signatures, FunctionBody::Scalar(body), |it| it.is_extension = true);
    }

    /// Registers a function that PostgreSQL 15 lacks.
    fn add_recent(&mut self, names: &str, signatures: &'static str, body: ScalarBody) {
        self.register(names, signatures, FunctionBody::Scalar(body), |it| it.is_recent = true);
    }

    /// Registers an overload that is skipped if all arguments are untyped.
    fn add_typed(&mut self, names: &str, signatures: &'static str, body: ScalarBody) {
        self.register(names, signatures, FunctionBody::Scalar(body), |it| {
            (it.needs_typed_argument, it.units) = (true, 8);
        });
    }

    /// Registers a function that reads one part of a large value, and is not charged for the whole.
    fn add_accessor(&mut self, names: &str, signatures: &'static str, body: ScalarBody) {
        self.register(names, signatures, FunctionBody::Scalar(body), |it| {
            (it.reads_arguments, it.units) = (false, 4)
        });
    }

    fn add_aggregate(&mut self, names: &str, signatures: &'static str, kind: AggregateKind) {
        self.register(names, signatures, FunctionBody::Aggregate(kind), |_| {});
    }

    /// Registers an aggregate whose `build` receives the arguments of all rows, including nulls.
    fn add_collector(&mut self, names: &str, signatures: &'static str, build: ScalarBody) {
        self.register(
            names,
            signatures,
            FunctionBody::Aggregate(AggregateKind::Collect(build)),
            |it| it.is_strict = false,
        );
    }
}

static REGISTRY: LazyLock<FunctionRegistry> = LazyLock::new(|| {
    let mut registry = FunctionRegistry::default();
    let modules = [
        array_shapes::register,
        arrays::register,
        bodiless::register,
        time::clock::register,
        text::binary_strings::register,
        text::collation_keys::register,
        crypto::register,
        time::datetime::register,
        numbers::discrete_math::register,
        text::fuzzy::register,
        hashids::register,
        hstore::register,
        json::register,
        json::build::register,
        json::path::register,
        json::read::register,
        ltree::register,
        numbers::math::register,
        networks::register,
        aggregates::ordered_sets::register,
        partition_hashes::register,
        text::patterns::register,
        time::periods::register,
        pgp::register,
        numbers::random::register,
        text::regex_functions::register,
        aggregates::regression::register,
        numbers::series::register,
        session::register,
        numbers::size_units::register,
        sizes::register,
        json::sql_json::register,
        aggregates::statistics::register,
        text::strings::register,
        structured::register,
        templates::register,
        text_search::register,
        time::time_fields::register,
        numbers::transcendental::register,
        text::unicode::register,
        untyped_parameters::register,
    ];
    modules.iter().for_each(|register| register(&mut registry));
    registry.add_ascii_forms();
    registry
});

/// Every overload, with its name.
pub(crate) fn list_overloads() -> impl Iterator<Item = (&'static str, &'static BuiltInFunction)> {
    REGISTRY.list()
}

pub(crate) fn find_overloads(name: &str) -> &'static [BuiltInFunction] {
    REGISTRY.find(name).or_else(|| system::find_overloads(name)).unwrap_or_default()
}

/// The overloads of a possibly qualified name. Extensions are installed in `extensions` or
/// `public`, so those schemas are treated like `pg_catalog`.
pub(crate) fn find_function(name: &QualifiedName) -> &'static [BuiltInFunction] {
    match name.schema.as_deref() {
        None | Some("pg_catalog" | "extensions" | "public") if name.name.contains('.') => &[],
        None | Some("pg_catalog" | "extensions" | "public") => find_overloads(&name.name),
        Some(_) => find_overloads(&name.to_string()),
    }
}

pub(crate) fn is_writing(name: &QualifiedName) -> bool {
    find_function(name).iter().any(|function| function.is_writing)
}

pub(crate) fn is_operator(symbol: &str) -> bool {
    matches!(symbol, "=" | "<>" | "<" | "<=" | ">" | ">=") || !find_overloads(symbol).is_empty()
}

/// Whether the extension `hstore` or `ltree` has a function called `name`. Apps could define these
/// names before they were built in.
pub(crate) fn is_replaceable_function(name: &str) -> bool {
    const NAMES: &str = "akeys avals defined delete each exist hstore hstore_to_json \
        hstore_to_jsonb index lca ltree2text nlevel skeys slice subltree subpath svals text2ltree";
    NAMES.split(' ').any(|known| known == name)
}

/// Whether a function belongs to TimescaleDB, which is not installed.
pub(crate) fn is_timescale_function(name: &QualifiedName) -> bool {
    const NAMES: &str = "add_compression_policy add_continuous_aggregate_policy \
        add_retention_policy create_hypertable drop_chunks time_bucket time_bucket_gapfill";
    NAMES.split(' ').any(|known| known == name.name)
}

/// Whether a table or function belongs to pgsodium, which is not installed.
pub(crate) fn is_pgsodium_object(name: &QualifiedName) -> bool {
    matches!(name.schema.as_deref(), Some("pgsodium"))
}

/// Rejects a pgsodium name with an error that SQL cannot catch. The object exists in Supabase, so
/// an exception block must not treat it as undefined.
pub(crate) fn refuse_pgsodium_object(name: &QualifiedName) -> SqlResult<()> {
    if is_pgsodium_object(name) {
        refuse!(name, "Handle secrets in a JavaScript function.");
    }
    Ok(())
}

/// Rejects PostgreSQL functions that are known to be unsupported, so that code that uses them fails
/// when it is defined instead of when it first runs.
pub(crate) fn reject_unsupported_function(name: &QualifiedName) -> SqlResult<()> {
    let alternative = match (name.schema.as_deref(), name.name.as_str()) {
        (Some("pgsodium"), _) | (_, "pgp_pub_encrypt" | "pgp_pub_decrypt") => {
            "Handle secrets in a JavaScript function."
        }
        _ => return Ok(()),
    };
    refuse!(format!("the function {name}"), alternative)
}
