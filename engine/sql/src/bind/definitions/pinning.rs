//! Records how a name can be written so that no later column or overload captures it. For example,
//! `select * from t` can become `select "t"."a", "t"."b" from t`.

use super::recorder::RecordedSource;
use crate::base::quoting::{quote_always, quote_name};
use crate::base::{SourcePosition, SqlResult};
use crate::bind::QueryBinder;
use crate::catalog::names::{NamePin, quote_key};
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::tree::SyntaxExpr;
use crate::value::SqlType;

impl QueryBinder<'_> {
    /// Finds the relation for which `relation.name` resolves to `column`, and returns its quoted
    /// name.
    fn find_qualifier(&self, name: &str, column: &BoundExpr) -> Option<String> {
        // A column that `USING` merges can be wider than the integer column that it reads. It
        // then stays unqualified, unless it comes from `*` and its name alone is ambiguous.
        let is_ambiguous = || self.find_in_scopes(&[name.to_owned()]).is_err();
        let is_same = |it: BoundExpr| {
            it == *column && (it.result.base() == column.result.base() || is_ambiguous())
        };
        let mut relations = self.scopes.iter().flat_map(|scope| &scope.relations);
        let relation = relations.find(|relation| {
            let found = self.find_in_scopes(&[relation.name.clone(), name.to_owned()]);
            !relation.name.is_empty() && found.is_ok_and(|found| found.is_some_and(is_same))
        })?;
        Some(quote_always(&relation.name))
    }

    pub(in crate::bind) fn add_pin(&mut self, position: SourcePosition, pin: NamePin) {
        if let Some(recorder) = &mut self.recorder {
            recorder.names.pins.push((position, pin));
        }
    }

    pub(in crate::bind) fn pin_name(
        &mut self,
        path: &[String],
        bound: &BoundExpr,
        at: SourcePosition,
    ) {
        if let Some(parameter) = self.write_parameter(bound) {
            return self.add_pin(at, NamePin::Replace(parameter));
        }
        let [name] = path else { return };
        if let Some(relation) = self.find_qualifier(name, bound) {
            let count: usize = self.scopes.iter().map(|scope| scope.relations.len()).sum();
            self.add_pin(at, NamePin::Qualify { relation, has_rivals: count > 1 });
        }
    }

    /// A parameter, or a field of it, by its number.
    fn write_parameter(&self, bound: &BoundExpr) -> Option<String> {
        match (&bound.kind, &bound.operands[..]) {
            (ExprKind::Variable(variable), _) => {
                let index = self.program.positional.iter().position(|it| it == variable)?;
                Some(format!("${}", index + 1))
            }
            (ExprKind::Field(index), [row]) => {
                let SqlType::Row(row_type) = &row.result else { return None };
                let field = quote_name(&row_type.fields[*index].0);
                Some(format!("({}).{field}", self.write_parameter(row)?))
            }
            _ => None,
        }
    }

    /// The name of `target` for a cast, if a cast to that name gives exactly this type.
    pub(in crate::bind) fn write_type(&self, target: &SqlType) -> Option<String> {
        let written = match (target.element(), self.catalog.find_type_key(target)) {
            (Some(element), _) => format!("{}[]", self.write_type(element)?),
            (None, Some(key)) => quote_key(key),
            (None, None) => target.to_string(),
        };
        (self.catalog.parse_type(&written).ok()? == *target).then_some(written)
    }

    /// Records that `*` or `row.*` stands for `columns`.
    pub(in crate::bind) fn pin_star(
        &mut self,
        row: Option<&SyntaxExpr>,
        columns: &[(String, BoundExpr)],
        at: SourcePosition,
    ) -> SqlResult<()> {
        if self.recorder.is_none() {
            return Ok(());
        }
        let names = columns.iter().map(|(name, _)| quote_always(name));
        let list = match row {
            Some(SyntaxExpr::Name(path, _)) => {
                let row: Vec<_> = path.iter().map(|part| quote_always(part)).collect();
                // The source already has `row.` before the first name.
                names.collect::<Vec<_>>().join(&format!(", {}.", row.join(".")))
            }
            Some(_) if self.is_recording(RecordedSource::NewView) => {
                refuse!("* after an expression in a view", "List the fields.")
            }
            Some(_) => return Ok(()),
            None => {
                let qualified = names.zip(columns).map(|(quoted, (name, column))| {
                    let relation = self.find_qualifier(name, column);
                    relation.map(|relation| relation + ".").unwrap_or_default() + &quoted
                });
                qualified.collect::<Vec<_>>().join(", ")
            }
        };
        self.add_pin(at, NamePin::Expand(list));
        Ok(())
    }
}
