//! The registered overloads as PostgreSQL declares them. The printer of definitions chooses among
//! these, to show the casts that PostgreSQL would add.

use super::notation::{OverloadMark, WrittenField, WrittenOverload};
use super::{FunctionRegistry, REGISTRY, system};

/// An overload of a function or an operator in PostgreSQL's `pg_proc` or `pg_operator`.
pub(crate) struct DeclaredOverload {
    pub(crate) name: &'static str,
    /// Whether it was registered as the member of an extension.
    pub(crate) is_extension: bool,
    pub(crate) inputs: Vec<WrittenField>,
    /// The fields of a row, or else the result.
    pub(crate) outputs: Vec<WrittenField>,
}

/// An overload as it was registered. It is parsed only when a definition is printed.
pub(super) struct RegisteredOverload {
    pub(super) name: String,
    pub(super) written: WrittenOverload,
    pub(super) is_extension: bool,
}

impl RegisteredOverload {
    fn list_declarations(&'static self) -> Vec<DeclaredOverload> {
        let mark = self.written.mark;
        // Skip the binder's own operators, such as `[]` and `is null`, and functions with a schema,
        // which the printer finds in the catalog.
        if mark == Some(OverloadMark::Unprinted) || self.name.contains(['[', '$', ' ', '.']) {
            return Vec::new();
        }
        let mut inputs = self.written.list_declared_parameters();
        // PostgreSQL's variadic parameter takes at least one argument, which `any, any...` spells.
        if let [.., first, rest] = inputs[..]
            && rest.is_variadic
            && first.type_name == rest.type_name
        {
            inputs.remove(inputs.len() - 2);
        }
        let result = self.written.read_result();
        let declare = |inputs| DeclaredOverload {
            name: &self.name,
            is_extension: self.is_extension || mark == Some(OverloadMark::Extension),
            inputs,
            outputs: result.list_row_fields().unwrap_or_else(|| vec![result]),
        };
        if mark != Some(OverloadMark::Overloaded) {
            return vec![declare(inputs)];
        }
        let count_min = inputs.iter().take_while(|input| input.default.is_none()).count();
        for input in &mut inputs {
            input.default = None;
        }
        (count_min..=inputs.len()).map(|count| declare(inputs[..count].to_vec())).collect()
    }
}

impl FunctionRegistry {
    /// Registers overloads that only the printer uses.
    pub(super) fn add_without_body(&mut self, names: &str, signatures: &'static str) {
        for (name, written) in super::expand_registration(names, signatures) {
            self.registered.push(RegisteredOverload { name, written, is_extension: false });
        }
    }
}

pub(crate) fn list_declared_overloads() -> impl Iterator<Item = DeclaredOverload> {
    let registries = [&*REGISTRY].into_iter().chain(system::find_registry());
    registries.flat_map(|it| &it.registered).flat_map(RegisteredOverload::list_declarations)
}
