//! Assignment to a part of a value: a field, an element or slice of an array, or a subscript of
//! `jsonb`. Values are immutable, so an assignment builds a new value for the whole.

use std::ops::RangeInclusive;

use super::dimensions::{check_dimension_count, count_elements};
use crate::base::limits::check_value_depth;
use crate::base::{SqlResult, sqlstate};
use crate::value::{JsonValue, SqlMeter, SqlType, SqlValue};

/// One step on the path from a value to its part: `items[2].price` has an index and a field. `T`
/// represents a subscript, as an expression before evaluation and as a value afterwards.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PartStep<T> {
    Field(String),
    Index(T),
    /// An omitted bound is that of the array.
    Slice {
        lower: Option<T>,
        upper: Option<T>,
    },
}

impl<T> PartStep<T> {
    pub(crate) fn map_subscripts<U>(
        &self,
        mut map: impl FnMut(&T) -> SqlResult<U>,
    ) -> SqlResult<PartStep<U>> {
        Ok(match self {
            Self::Field(name) => PartStep::Field(name.clone()),
            Self::Index(index) => PartStep::Index(map(index)?),
            Self::Slice { lower, upper } => PartStep::Slice {
                lower: lower.as_ref().map(&mut map).transpose()?,
                upper: upper.as_ref().map(&mut map).transpose()?,
            },
        })
    }

    pub(crate) fn list_subscripts(&self) -> impl Iterator<Item = &T> {
        let subscripts = match self {
            Self::Field(_) => [None, None],
            Self::Index(index) => [Some(index), None],
            Self::Slice { lower, upper } => [lower.as_ref(), upper.as_ref()],
        };
        subscripts.into_iter().flatten()
    }
}

/// Splits off the leading subscripts, which address the dimensions of one array.
fn split_subscripts<T>(steps: &[PartStep<T>]) -> (&[PartStep<T>], &[PartStep<T>]) {
    steps.split_at(steps.iter().take_while(|it| !matches!(it, PartStep::Field(_))).count())
}

fn has_slice<T>(steps: &[PartStep<T>]) -> bool {
    steps.iter().any(|step| matches!(step, PartStep::Slice { .. }))
}

impl SqlType {
    /// The type of the part that `steps` lead to.
    pub(crate) fn find_part<T>(&self, steps: &[PartStep<T>]) -> SqlResult<&Self> {
        check_value_depth(steps.len())?;
        let (subscripts, rest) = split_subscripts(steps);
        match (steps.first(), self) {
            (None, _) => Ok(self),
            (Some(PartStep::Field(name)), Self::Row(row)) => match row.find(name) {
                Some(at) => row.fields[at].1.find_part(&steps[1..]),
                None => bail!(sqlstate::UNDEFINED_COLUMN, "the record has no field \"{name}\""),
            },
            (Some(PartStep::Field(name)), _) => {
                bail!(
                    sqlstate::DATATYPE_MISMATCH,
                    "cannot assign to the field \"{name}\" of the type {self}"
                )
            }
            (_, Self::Array(_)) if has_slice(subscripts) => self.find_part(rest),
            (_, Self::Array(element)) => element.find_part(rest),
            (_, Self::Jsonb | Self::Dynamic) if !has_slice(subscripts) => self.find_part(rest),
            (_, Self::Structured(crate::value::StructuredType::Point)) => {
                refuse!("assigning to a coordinate of a point", "Assign point(x, y).")
            }
            _ => bail!(
                sqlstate::DATATYPE_MISMATCH,
                "the type {self} does not support this subscript"
            ),
        }
    }
}

impl SqlValue {
    /// Returns this value, whose type is `whole`, with one part replaced by `value`. That must have
    /// the type that [`SqlType::find_part`] returned.
    pub(crate) fn with_part(
        &self,
        whole: &SqlType,
        steps: &[PartStep<Self>],
        value: Self,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        if steps.iter().flat_map(PartStep::list_subscripts).any(Self::is_null) {
            bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "subscript in assignment must not be null");
        }
        let (subscripts, rest) = split_subscripts(steps);
        match (steps.first(), whole) {
            (None, _) => Ok(value),
            // A field: `SET address.city = value`. A null row counts as a row of nulls.
            (Some(PartStep::Field(name)), SqlType::Row(row)) if let Some(at) = row.find(name) => {
                meter.spend(row.fields.len())?;
                let mut fields = self.items().to_vec();
                fields.resize(row.fields.len(), Self::Null);
                fields[at] = fields[at].with_part(&row.fields[at].1, &steps[1..], value, meter)?;
                row.declared[at].truncate(&mut fields[at]);
                Ok(Self::row(row, fields))
            }
            // A slice: `SET items[2:3] = value`.
            (_, SqlType::Array(_)) if has_slice(subscripts) => {
                // PostgreSQL ignores a null source, but first turns a null target into `{}`.
                if value.is_null() {
                    return Ok(if self.is_null() { Self::array(Vec::new()) } else { self.clone() });
                }
                let ranges = self.resolve_ranges(subscripts, meter)?;
                let (bytes, _depth) = value.measure();
                meter.reserve(bytes)?;
                self.fill_ranges(&ranges, &mut value.flatten().items().iter(), meter)
            }
            // An element, or a part of one: `SET items[2].price = value`.
            (_, SqlType::Array(element)) => {
                let ranges = self.resolve_ranges(subscripts, meter)?;
                let old = ranges.iter().try_fold(self, |array, it| array.find_item(*it.start()));
                let new = old.unwrap_or(&Self::Null).with_part(element, rest, value, meter)?;
                self.fill_ranges(&ranges, &mut [new].iter(), meter)
            }
            // `find_part` allows no other case than subscripts of `jsonb`.
            _ => self.with_json_part(steps, &value, meter),
        }
    }

    /// Assigns to subscripts of `jsonb`, as in `SET data['tags'][0] = value`. A null becomes an
    /// array if the first subscript is an integer, and otherwise an object.
    fn with_json_part(
        &self,
        steps: &[PartStep<Self>],
        value: &Self,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        let path: Vec<_> = steps.iter().flat_map(PartStep::list_subscripts).collect();
        let root = match (self, &path[..]) {
            (Self::Null, [Self::Int(_), ..]) => JsonValue::array(Vec::new()),
            (Self::Null, _) => JsonValue::object(Vec::new()),
            _ => self.to_json()?,
        };
        let (bytes, _depth) = root.measure();
        meter.reserve(bytes)?;
        set_subscript(Some(&root), &path, value.to_json()?, meter).map(Self::Json)
    }

    /// The subscripts that an assignment covers in each dimension of this array.
    fn resolve_ranges(
        &self,
        subscripts: &[PartStep<Self>],
        meter: &mut SqlMeter,
    ) -> SqlResult<Vec<RangeInclusive<i64>>> {
        check_dimension_count(subscripts.len())?;
        let bounds = self.list_bounds();
        let is_slice = has_slice(subscripts);
        let mut ranges = Vec::new();
        for (at, step) in subscripts.iter().enumerate() {
            let step = step.map_subscripts(|subscript| {
                Ok(subscript.clone().cast(&SqlType::Unknown, &SqlType::Int4, meter)?.int())
            })?;
            ranges.push(match (step, bounds.get(at)) {
                // Next to a slice, an index is a slice from 1: `a[2][3:4]` means `a[1:2][3:4]`.
                (PartStep::Index(upper), _) if is_slice => 1..=upper,
                (PartStep::Index(index), _) => index..=index,
                (PartStep::Slice { lower: Some(lower), upper: Some(upper) }, _) => lower..=upper,
                (PartStep::Slice { lower, upper }, Some(old)) => {
                    lower.unwrap_or(*old.start())..=upper.unwrap_or(*old.end())
                }
                _ => bail!(
                    sqlstate::ARRAY_SUBSCRIPT_ERROR,
                    "array slice subscript must provide both boundaries"
                ),
            });
        }
        if is_slice {
            // A slice covers the whole of each dimension that it does not mention.
            ranges.extend(bounds.iter().skip(subscripts.len()).cloned());
        }
        if !bounds.is_empty() && bounds.len() != ranges.len() {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts");
        }
        if ranges.iter().any(RangeInclusive::is_empty) {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "upper bound cannot be less than lower bound");
        }
        // Only an array with one dimension can grow.
        let mut pairs = ranges.iter().zip(&bounds);
        if bounds.len() > 1
            && pairs.any(|(it, old)| it.start() < old.start() || it.end() > old.end())
        {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array subscript out of range");
        }
        Ok(ranges)
    }

    /// Returns a copy of this array in which the elements within `ranges` come from `source`. There
    /// is one range of subscripts per dimension. If the array grows, gaps are filled with nulls:
    /// assigning 9 to element 4 of `{1,2}` gives `{1,2,NULL,9}`.
    pub(crate) fn fill_ranges<'v>(
        &self,
        ranges: &[RangeInclusive<i64>],
        source: &mut impl Iterator<Item = &'v Self>,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        let Some((range, inner)) = ranges.split_first() else {
            return source
                .next()
                .cloned()
                .ok_or_else(|| error!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "source array too small"));
        };
        let old = self.list_bounds().into_iter().next().unwrap_or_else(|| range.clone());
        let first = *old.start().min(range.start());
        let new_bounds = first..=*old.end().max(range.end());
        meter.reserve(count_elements(std::slice::from_ref(&new_bounds))? * size_of::<Self>())?;
        let items = new_bounds.map(|subscript| {
            let item = self.find_item(subscript).unwrap_or(&Self::Null);
            if range.contains(&subscript) {
                item.fill_ranges(inner, source, meter)
            } else {
                Ok(item.clone())
            }
        });
        Ok(Self::array_from(first, items.collect::<SqlResult<_>>()?))
    }
}

/// Sets `path` in `json`, and creates the arrays and objects that are missing on the way.
fn set_subscript(
    json: Option<&JsonValue>,
    path: &[&SqlValue],
    value: JsonValue,
    meter: &mut SqlMeter,
) -> SqlResult<JsonValue> {
    let key = match path.first() {
        None => return Ok(value),
        Some(key @ (SqlValue::Int(_) | SqlValue::Text(_))) => key.to_string(),
        Some(_) => {
            bail!(sqlstate::DATATYPE_MISMATCH, "a subscript of jsonb must be an integer or text")
        }
    };
    match (json, key.parse::<i32>()) {
        (Some(JsonValue::Array(items)), Ok(index)) => {
            set_json_element(items.to_vec(), i64::from(index), &path[1..], value, meter)
        }
        // A new array has no end to count from, so a negative index means its first element.
        (None, Ok(index)) => {
            set_json_element(Vec::new(), i64::from(index.max(0)), &path[1..], value, meter)
        }
        (Some(JsonValue::Array(_)), Err(_)) => {
            bail!(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "the path element \"{key}\" is not an integer"
            )
        }
        (None | Some(JsonValue::Object(_)), _) => {
            let object = json.unwrap_or(&JsonValue::Null);
            let member = set_subscript(object.get(&key), &path[1..], value, meter)?;
            Ok(object.with_member(&key, member))
        }
        _ => bail!(
            sqlstate::INVALID_PARAMETER_VALUE,
            "cannot assign to a subscript of a JSON scalar"
        ),
    }
}

/// Sets `path` within the element `index` of a JSON array. A negative index counts from the end,
/// and an index past the end pads the array with nulls.
fn set_json_element(
    mut items: Vec<JsonValue>,
    index: i64,
    path: &[&SqlValue],
    value: JsonValue,
    meter: &mut SqlMeter,
) -> SqlResult<JsonValue> {
    let Ok(at) = usize::try_from(if index < 0 { index + items.len() as i64 } else { index }) else {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "the path element {index} is out of range")
    };
    meter.retain(at.saturating_sub(items.len()) * size_of::<JsonValue>())?;
    let item = set_subscript(items.get(at), path, value, meter)?;
    items.resize(items.len().max(at + 1), JsonValue::Null);
    items[at] = item;
    Ok(JsonValue::array(items))
}
