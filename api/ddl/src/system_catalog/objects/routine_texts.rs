//! Prints the signatures and definitions of functions as PostgreSQL does.

use super::namespaces::{SearchPath, print_name};
use super::routine_headers::{ParameterMode, RoutineHeader};
use super::routines::RoutineEntry;
use super::types::TypeUse;
use crate::rendering::quote_string;
use crate::system_catalog::quoting::{quote_key, quote_name};
use crate::system_catalog::snapshot::CatalogSnapshot;
use crate::system_catalog::texts::PrintedText;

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

    pub(crate) fn print_arguments(
        &self,
        routine: &RoutineEntry,
        list: ArgumentList,
        path: SearchPath<'_>,
    ) -> PrintedText {
        let header = self.read_header(routine);
        let mut arguments = Vec::new();
        for parameter in &header.parameters {
            if (parameter.mode == ParameterMode::Table) != (list == ArgumentList::Columns) {
                continue;
            }
            let mut printed = PrintedText::exact(match parameter.mode {
                ParameterMode::In if header.is_procedure() => "IN ",
                ParameterMode::In | ParameterMode::Table => "",
                ParameterMode::Out => "OUT ",
                ParameterMode::InOut => "INOUT ",
                ParameterMode::Variadic => "VARIADIC ",
            });
            if !parameter.name.is_empty() {
                printed.text += &format!("{} ", quote_name(&parameter.name));
            }
            printed.text += &self.print_type(parameter.type_oid, path);
            if list == ArgumentList::WithDefaults
                && let Some(default) = &parameter.default
            {
                let target = TypeUse { oid: parameter.type_oid, modifier: -1 };
                printed.append(" DEFAULT ", self.print_default(default, target));
            }
            arguments.push(printed);
        }
        PrintedText::join(arguments)
    }

    /// What follows `RETURNS`. A procedure has none.
    pub(crate) fn print_result(
        &self,
        routine: &RoutineEntry,
        path: SearchPath<'_>,
    ) -> Option<String> {
        let header = self.read_header(routine);
        if header.is_procedure() {
            return None;
        }
        let columns = self.print_arguments(routine, ArgumentList::Columns, path).text;
        if !columns.is_empty() {
            return Some(format!("TABLE({columns})"));
        }
        let set = if header.returns_set { "SETOF " } else { "" };
        Some(format!("{set}{}", self.print_type(header.result, path)))
    }

    /// PostgreSQL's `pg_get_functiondef`. An inexact default does not make it approximate, because
    /// migrations patch the body, which is exact.
    pub(crate) fn print_routine(
        &self,
        routine: &RoutineEntry,
        path: SearchPath<'_>,
    ) -> PrintedText {
        let header = self.read_header(routine);
        let kind = if header.is_procedure() { "PROCEDURE" } else { "FUNCTION" };
        let arguments = self.print_arguments(routine, ArgumentList::WithDefaults, path).text;
        let name = quote_key(&routine.key);
        let mut text = format!("CREATE OR REPLACE {kind} {name}({arguments})\n");
        text.extend(self.print_result(routine, path).map(|result| format!(" RETURNS {result}\n")));
        text += &format!(" LANGUAGE {}\n{}", header.language, header.print_options());
        if let Some(body) = &header.standard_body {
            return self.mark_approximate(&routine.key, format!("{text}{body}\n"));
        }
        let mut tag = format!("${}", kind.to_lowercase());
        while header.body.contains(&tag) {
            tag.push('x');
        }
        PrintedText::exact(format!("{text}AS {tag}${}{tag}$\n", header.body))
    }
}
