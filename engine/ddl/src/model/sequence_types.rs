//! The type and the range of a sequence. Annotations record its `AS type` and `MINVALUE`. Version
//! 0.2.0 and pulled project files omit the type, which is then inferred.

use std::ops::RangeInclusive;

use aerodb_sql::FullName;

use super::{
    AnnotationKind, DefinitionModel, ElementType, ModelColumn, ObjectName, ObjectPart, ValueSource,
};

impl DefinitionModel {
    fn find_sequence_clause(&self, key: &FullName, kind: AnnotationKind) -> Option<&[String]> {
        let object = ObjectName::Relation(key.clone());
        self.objects.find_annotation(&object, &ObjectPart::WHOLE, kind)
    }

    /// The `serial` or identity column from which the sequence `key` takes its type.
    pub(crate) fn find_typing_column(&self, key: &FullName) -> Option<&ModelColumn> {
        let (table, name) = self.sequences().get(key)?.owner.as_ref()?;
        let column = self.tables().get(table)?.find_column(name)?;
        let stated = self.find_sequence_clause(key, AnnotationKind::SequenceType);
        let has_column_type = match (stated, &column.source) {
            (Some(stated), _) => stated.is_empty(),
            (None, ValueSource::Identity { sequence, .. }) => sequence == key,
            // Only its generated name tells a `serial` from an owned `bigint` sequence.
            (None, source) => {
                source.sequence() == Some(key) && key.name.contains(&format!("_{name}_seq"))
            }
        };
        (has_column_type && column.column_type.is_integer()).then_some(column)
    }

    /// Returns `smallint`, `integer` or `bigint`.
    pub(crate) fn find_sequence_type(&self, key: &FullName) -> &str {
        if let Some(column) = self.find_typing_column(key)
            && let ElementType::BuiltIn(name) = &column.column_type.element
        {
            return name;
        }
        let stated = self.find_sequence_clause(key, AnnotationKind::SequenceType);
        stated.unwrap_or_default().first().map_or("bigint", String::as_str)
    }

    /// The values of the sequence's type.
    pub(crate) fn find_sequence_type_range(&self, key: &FullName) -> RangeInclusive<i64> {
        match self.find_sequence_type(key) {
            "smallint" => i64::from(i16::MIN)..=i64::from(i16::MAX),
            "integer" => i64::from(i32::MIN)..=i64::from(i32::MAX),
            _ => i64::MIN..=i64::MAX,
        }
    }

    /// The values from `MINVALUE` to `MAXVALUE`. They always include the start.
    pub(crate) fn find_sequence_range(&self, key: &FullName) -> RangeInclusive<i64> {
        let sequence = self.sequences().get(key);
        if let Some(bounds) = sequence.and_then(|it| it.bounds) {
            return bounds.minimum..=bounds.maximum;
        }
        let start = sequence.map_or(1, |it| it.start);
        let stated = self.find_sequence_clause(key, AnnotationKind::SequenceMinimum);
        let minimum = stated.and_then(|it| it.first()?.parse::<i64>().ok()).unwrap_or(1);
        start.min(minimum)..=start.max(*self.find_sequence_type_range(key).end())
    }

    /// Whether [`Self::find_sequence_range`] was declared, and is not merely inferred.
    pub(crate) fn has_declared_range(&self, key: &FullName) -> bool {
        self.sequences().get(key).is_some_and(|it| it.bounds.is_some())
            || self.find_sequence_clause(key, AnnotationKind::SequenceType).is_some()
    }

    /// Records the inferred types of the sequences that project files add to `stored`.
    pub(crate) fn record_new_sequence_types(&mut self, stored: &Self) {
        let added = self.sequences().keys().filter(|key| !stored.sequences().contains_key(key));
        let added: Vec<FullName> = added.cloned().collect();
        for key in added {
            let values = if self.find_typing_column(&key).is_some() {
                Vec::new()
            } else {
                vec![self.find_sequence_type(&key).to_owned()]
            };
            let object = ObjectName::Relation(key);
            let whole = self.objects.edit(&object).parts.entry(ObjectPart::WHOLE).or_default();
            whole.annotations.insert(AnnotationKind::SequenceType, values);
        }
    }
}
