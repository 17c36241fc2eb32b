//! Prints the signatures and definitions of functions as PostgreSQL does.

use aerodb_sql::split_script;

use super::schema::describe_signature;
use super::{CatalogPrinter, EMPTY_PATH};
use crate::rendering::quote_string;
use crate::syntax::tokens::tokenize;
use crate::system_catalog::objects::{
    ParameterMode, RoutineEntry, RoutineHeader, SearchPath, print_name,
};
use crate::system_catalog::quoting::{quote_key, quote_name};
use crate::system_catalog::snapshot::CatalogSnapshot;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ArgumentList {
    /// The parameters without their defaults.
    Identity,
    WithDefaults,
    /// The columns of `RETURNS TABLE`.
    Columns,
}

impl RoutineHeader {
    /// The value of `proconfig`.
    pub(crate) fn print_settings(&self) -> Vec<String> {
        let print = |(name, values): &(String, Vec<String>)| {
            let mut values = values.clone();
            if name == "search_path" {
                values = values.iter().map(|schema| quote_name(schema)).collect();
            }
            format!("{name}={}", values.join(", "))
        };
        self.settings.iter().map(print).collect()
    }

    /// Prints the options that differ from PostgreSQL's defaults, which include `VOLATILE`,
    /// `PARALLEL UNSAFE`, `COST 100` and `ROWS 1000`.
    fn print_options(&self) -> String {
        let mut text = String::new();
        if self.volatility != "volatile" {
            text += &format!(" {}", self.volatility.to_uppercase());
        }
        if self.parallelism != "unsafe" {
            text += &format!(" PARALLEL {}", self.parallelism.to_uppercase());
        }
        text.extend(self.is_strict.then_some(" STRICT"));
        text.extend(self.is_definer.then_some(" SECURITY DEFINER"));
        text.extend(self.is_leakproof.then_some(" LEAKPROOF"));
        text.extend(self.cost.iter().filter(|it| *it != "100").map(|it| format!(" COST {it}")));
        text.extend(self.rows.iter().filter(|it| *it != "1000").map(|it| format!(" ROWS {it}")));
        if !text.is_empty() {
            text.push('\n');
        }
        for (name, values) in &self.settings {
            let values: Vec<_> = values.iter().map(|value| quote_string(value)).collect();
            text += &format!(" SET {name} TO {}\n", values.join(", "));
        }
        text
    }
}

impl CatalogSnapshot {
    /// The text form of `regprocedure`.
    pub(crate) fn print_signature(&self, routine: &RoutineEntry, path: SearchPath<'_>) -> String {
        let inputs = self.read_header(routine).list_input_types().into_iter();
        let types: Vec<_> = inputs.map(|oid| self.print_type(oid, path)).collect();
        let name = print_name(&routine.key, self.is_routine_visible(routine, path));
        format!("{name}({})", types.join(","))
    }
}

impl CatalogPrinter<'_> {
    pub(crate) fn print_arguments(&mut self, routine: &RoutineEntry, list: ArgumentList) -> String {
        let header = self.catalog.read_header(routine);
        let mut arguments = Vec::new();
        for parameter in &header.parameters {
            // The columns of `RETURNS TABLE` are stored as parameters, but printed separately.
            if (parameter.mode == ParameterMode::Table) != (list == ArgumentList::Columns) {
                continue;
            }
            let mut text = String::from(match parameter.mode {
                ParameterMode::In if header.is_procedure() => "IN ",
                ParameterMode::In | ParameterMode::Table => "",
                ParameterMode::Out => "OUT ",
                ParameterMode::InOut => "INOUT ",
                ParameterMode::Variadic => "VARIADIC ",
            });
            if !parameter.name.is_empty() {
                text += &format!("{} ", quote_name(&parameter.name));
            }
            text += &self.catalog.print_type(parameter.type_oid, self.path);
            if list == ArgumentList::WithDefaults
                && let Some(default) = &parameter.default
            {
                let type_name = self.catalog.print_type(parameter.type_oid, EMPTY_PATH);
                text += &format!(" DEFAULT {}", self.sql.print_inline_default(default, &type_name));
            }
            arguments.push(text);
        }
        arguments.join(", ")
    }

    /// What follows `RETURNS`. A procedure has none.
    pub(crate) fn print_result(&mut self, routine: &RoutineEntry) -> Option<String> {
        let header = self.catalog.read_header(routine);
        if header.is_procedure() {
            return None;
        }
        if header.parameters.iter().any(|parameter| parameter.mode == ParameterMode::Table) {
            let columns = self.print_arguments(routine, ArgumentList::Columns);
            return Some(format!("TABLE({columns})"));
        }
        let set = if header.returns_set { "SETOF " } else { "" };
        Some(format!("{set}{}", self.catalog.print_type(header.result, self.path)))
    }

    /// Prints a body that starts with `RETURN` or `BEGIN ATOMIC`.
    pub(crate) fn print_standard_body(&mut self, routine: &RoutineEntry, body: &str) -> String {
        let signature = describe_signature(self.catalog, routine);
        if let [begin, atomic, .., end] = &tokenize(body)[..]
            && begin.is("begin")
        {
            let mut text = "BEGIN ATOMIC\n".to_owned();
            let script = &body[atomic.end..end.offset];
            for statement in split_script(script).unwrap_or_else(|_| vec![script]) {
                text += &format!("{};\n", self.sql.print_statement(statement, &signature));
            }
            return text + "END";
        }
        let expression = body["return".len()..].trim_end_matches(';');
        format!("RETURN {}", self.sql.print_returned(expression, &signature))
    }

    /// PostgreSQL's `pg_get_functiondef`.
    pub(crate) fn print_routine(&mut self, routine: &RoutineEntry) -> String {
        let header = self.catalog.read_header(routine);
        let kind = if header.is_procedure() { "PROCEDURE" } else { "FUNCTION" };
        let arguments = self.print_arguments(routine, ArgumentList::WithDefaults);
        let name = quote_key(&routine.key);
        let mut text = format!("CREATE OR REPLACE {kind} {name}({arguments})\n");
        if let Some(result) = self.print_result(routine) {
            text += &format!(" RETURNS {result}\n");
        }
        text += &format!(" LANGUAGE {}\n{}", header.language, header.print_options());
        if let Some(body) = &header.standard_body {
            return format!("{text}{}\n", self.print_standard_body(routine, body));
        }

        // Quote the body with `$function$` or `$procedure$`, extended until the body lacks the tag.
        let mut tag = format!("${}", kind.to_lowercase());
        while header.body.contains(&tag) {
            tag.push('x');
        }
        format!("{text}AS {tag}${}{tag}$\n", header.body)
    }
}
