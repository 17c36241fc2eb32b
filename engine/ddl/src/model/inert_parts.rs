//! *Inert parts*: extended statistics, and the indexes and policies of shared partitions, which are
//! only read to convert them. They have no effect, so each consists of two annotations for the
//! system catalog. Its SQL is kept apart from its other properties, so that renames and drops can
//! treat all kinds alike.

use aerodb_sql::FullName;
use aerodb_sql::catalog::names::quote_always;

use super::{
    AnnotationKind, DefinitionModel, IndexKey, ModelIndex, ObjectName, ObjectPart, PartKind,
};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// The stored form of an inert part.
pub(crate) struct InertPart {
    pub(crate) part: ObjectPart,
    properties: Vec<String>,
    /// Columns and expressions as SQL. An omitted clause is an empty string.
    pub(crate) expressions: Vec<String>,
}

/// The object of `CREATE STATISTICS`.
pub(crate) struct ExtendedStatistics {
    pub(crate) key: FullName,
    /// The letters of `stxkind`.
    pub(crate) kinds: Vec<String>,
    pub(crate) targets: Vec<IndexKey>,
}

fn encode_key(key: &IndexKey) -> String {
    if key.is_expression { key.source.clone() } else { quote_always(&key.source) }
}

/// Reads the SQL of a column or an expression.
pub(crate) fn decode_key(source: &str) -> IndexKey {
    let tokens = tokenize(source);
    match StatementCursor::new(source, &tokens).read_name() {
        Ok(column) if tokens.len() == 1 => IndexKey { source: column, ..IndexKey::default() },
        _ => IndexKey { source: source.to_owned(), is_expression: true, ..IndexKey::default() },
    }
}

fn decode_clause(source: &str) -> Option<String> {
    (!source.is_empty()).then(|| source.to_owned())
}

/// Statistics need not be in the schema of their table, so the name of the part has the schema.
pub(crate) fn identify_statistics(FullName { schema, name }: &FullName) -> ObjectPart {
    ObjectPart::new(
        PartKind::Statistics,
        &format!("{}.{}", quote_always(schema), quote_always(name)),
    )
}

impl InertPart {
    fn to_index(&self) -> Option<ModelIndex> {
        let [method, is_unique, key_options @ ..] = &self.properties[..] else { return None };
        let (condition, sources) = self.expressions.split_first()?;
        let mut columns = sources.iter().map(|source| decode_key(source));
        let mut keys = Vec::new();
        for [class, is_descending] in key_options.as_chunks::<2>().0 {
            keys.push(IndexKey {
                operator_class: class.clone(),
                is_descending: is_descending == "true",
                ..columns.next()?
            });
        }
        Some(ModelIndex {
            name: self.part.name.clone(),
            keys,
            included: columns.map(|column| column.source).collect(),
            is_unique: is_unique == "true",
            method: method.clone(),
            condition: decode_clause(condition),
            ..ModelIndex::default()
        })
    }

    pub(crate) fn from_statistics(statistics: &ExtendedStatistics) -> Self {
        let ExtendedStatistics { key, kinds, targets } = statistics;
        let mut properties = vec![key.schema.clone(), key.name.clone()];
        properties.extend_from_slice(kinds);
        let expressions = targets.iter().map(encode_key).collect();
        Self { part: identify_statistics(key), properties, expressions }
    }

    fn to_statistics(&self) -> Option<ExtendedStatistics> {
        let [schema, name, kinds @ ..] = &self.properties[..] else { return None };
        Some(ExtendedStatistics {
            key: FullName::new(schema.clone(), name.clone()),
            kinds: kinds.to_vec(),
            targets: self.expressions.iter().map(|source| decode_key(source)).collect(),
        })
    }
}

impl DefinitionModel {
    pub(crate) fn store_inert_part(&mut self, relation: &FullName, inert: InertPart) {
        let identity = self.objects.edit(&ObjectName::Relation(relation.clone()));
        let annotations = &mut identity.parts.entry(inert.part).or_default().annotations;
        annotations.insert(AnnotationKind::Properties, inert.properties);
        annotations.insert(AnnotationKind::Expressions, inert.expressions);
    }

    pub(crate) fn list_inert_parts(&self, relation: &FullName) -> Vec<InertPart> {
        let identity = self.objects.get(&ObjectName::Relation(relation.clone()));
        let parts = identity.into_iter().flat_map(|it| &it.parts).filter_map(|(part, known)| {
            let properties = known.annotations.get(&AnnotationKind::Properties)?.clone();
            let expressions = known.annotations.get(&AnnotationKind::Expressions)?.clone();
            Some(InertPart { part: part.clone(), properties, expressions })
        });
        parts.collect()
    }

    fn decode_inert_parts<T>(
        &self,
        relation: &FullName,
        kind: PartKind,
        decode: fn(&InertPart) -> Option<T>,
    ) -> Vec<T> {
        self.list_inert_parts(relation)
            .iter()
            .filter(|it| it.part.kind == kind)
            .filter_map(decode)
            .collect()
    }

    pub(crate) fn list_inert_indexes(&self, partition: &FullName) -> Vec<ModelIndex> {
        self.decode_inert_parts(partition, PartKind::Index, InertPart::to_index)
    }

    pub(crate) fn list_statistics(&self, relation: &FullName) -> Vec<ExtendedStatistics> {
        self.decode_inert_parts(relation, PartKind::Statistics, InertPart::to_statistics)
    }

    /// The relations that have the inert `part`.
    pub(crate) fn list_holders(&self, part: &ObjectPart) -> Vec<FullName> {
        let holders = self.objects.iter().filter_map(|(object, identity)| {
            let ObjectName::Relation(key) = object else { return None };
            let annotations = &identity.parts.get(part)?.annotations;
            annotations.contains_key(&AnnotationKind::Properties).then(|| key.clone())
        });
        holders.collect()
    }

    /// The objects of a table and its shared partitions.
    fn list_with_partitions(&self, table: &FullName) -> Vec<ObjectName> {
        let partitions =
            self.tables().get(table).into_iter().flat_map(|it| it.list_shared_partitions());
        partitions.chain([table]).cloned().map(ObjectName::Relation).collect()
    }

    /// The SQL of `part` in `table` and in each of its partitions, for rewriting.
    pub(crate) fn edit_inert_sources(
        &mut self,
        table: &FullName,
        part: &ObjectPart,
    ) -> Vec<&mut String> {
        let holders = self.list_with_partitions(table);
        let mut sources = Vec::new();
        for identity in self.objects.edit_each(&holders) {
            if let Some(known) = identity.parts.get_mut(part)
                && let Some(expressions) = known.annotations.get_mut(&AnnotationKind::Expressions)
            {
                sources.extend(expressions.iter_mut());
            }
        }
        sources
    }

    /// Removes `part` from `table` and its partitions, wherever it has the expression `source`.
    pub(crate) fn remove_inert_uses(&mut self, table: &FullName, part: &ObjectPart, source: &str) {
        for object in self.list_with_partitions(table) {
            let sources = self.objects.find_annotation(&object, part, AnnotationKind::Expressions);
            if sources.unwrap_or_default().iter().any(|known| known == source) {
                self.objects.edit(&object).parts.remove(part);
            }
        }
    }
}
