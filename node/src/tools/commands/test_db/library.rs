//! The functions in the schema `tap`, which stand for pgTAP's.

use aerodb_ddl::TestLibrary;
use aerodb_engine::sql::{quote_always, quote_string};
use serde_json::Value;

/// The functions of the extension `supabase_test_helpers`.
const HELPERS: &str = include_str!("helpers.sql");
/// The functions that tests do not call.
const RUNTIME: &str = concat!(include_str!("runtime.sql"), include_str!("arguments.sql"));
const ASSERTIONS: &str = include_str!("assertions.sql");
/// The assertions that pgTAP defines for any type. They are repeated for each `$type`.
const COMPARISONS: &str = include_str!("comparisons.sql");
const CATALOG_ASSERTIONS: &str = include_str!("catalog_assertions.txt");
const COMPARED_TYPES: &str = "text citext boolean integer bigint numeric float8 uuid jsonb bytea \
    date time timestamp timestamptz interval text[] integer[] bigint[] uuid[]";

/// An entry of `catalog_assertions.txt`.
struct CatalogAssertion {
    /// The name, and that of the opposite assertion.
    names: Vec<&'static str>,
    /// The words of its parameters.
    parameters: Vec<&'static str>,
    condition: &'static str,
}

fn list_catalog_assertions() -> impl Iterator<Item = CatalogAssertion> {
    let entries = CATALOG_ASSERTIONS.split("\n\n").filter(|entry| !entry.starts_with('#'));
    entries.filter_map(|entry| {
        let (head, condition) = entry.split_once('\n')?;
        let (names, parameters) = head.split_once(": ")?;
        let (names, parameters) = (names.split(' ').collect(), parameters.split(' ').collect());
        Some(CatalogAssertion { names, parameters, condition })
    })
}

impl CatalogAssertion {
    fn render(&self) -> impl Iterator<Item = String> {
        let parameters = quote_string(&self.parameters.join(" "));
        let (condition, count) = (self.condition, self.parameters.len());
        self.names.iter().zip(["", "not "]).map(move |(name, negation)| {
            format!(
                "create function tap.{name}(kinds text, variadic given text[]) returns text
                 language plpgsql security definer as $$
                 declare
                   a text[] := tap.complete_arguments('{name}', {parameters}, kinds, given);
                   doubt text := tap.find_doubt('{name}', a);
                 begin
                   return tap.report(doubt is null and {negation}coalesce(({condition}), false),
                     coalesce(a[{}], '{name} ' || array_to_string(a[1:{count}], ' ')), doubt);
                 end $$;\n",
                count + 1
            )
        })
    }
}

pub(super) fn describe_library() -> TestLibrary {
    let heads = [ASSERTIONS, COMPARISONS].into_iter();
    let heads = heads.flat_map(|script| script.split("create function tap.").skip(1));
    let functions = heads.filter_map(|head| Some(head.split_once('(')?.0.replace('"', "")));
    let catalog_functions = list_catalog_assertions().flat_map(|it| it.names).map(str::to_owned);
    TestLibrary {
        functions: functions.collect(),
        catalog_functions: catalog_functions.collect(),
        helpers: HELPERS,
    }
}

/// The script that creates the schema. `definitions` lists the enums that tests can compare.
pub(super) fn render_script(definitions: &Value) -> String {
    let quote = |name: &Value| quote_always(name.as_str().unwrap_or_default());
    let enums = definitions["enums"].as_array().into_iter().flatten();
    let enums = enums.map(|it| format!("{}.{}", quote(&it["schema"]), quote(&it["name"])));
    let mut script = [RUNTIME, ASSERTIONS].concat();
    for name in COMPARED_TYPES.split(' ').map(str::to_owned).chain(enums) {
        script += &COMPARISONS.replace("$type", &name);
    }
    for assertion in list_catalog_assertions() {
        script.extend(assertion.render());
    }
    script + "grant execute on all functions in schema tap to public;\n"
}
