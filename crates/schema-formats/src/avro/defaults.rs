//! The defaults of fields: which are valid, and how they are normalized.

use super::model::{Field, Indexed, Kind, Model, TypeId};
use crate::Invalid;
use crate::budget::{BYTES_PER_STEP, Budget, Stop, shortened};
use crate::tree::{Json, MAX_NESTING, number};

/// For all defaults of a schema. Nested unions of records can take exponentially many.
const MAX_STEPS: usize = 4_000_000;

/// Checks the defaults in the types from `first` on.
pub(super) fn check(model: &Model, first: TypeId) -> Result<(), Invalid> {
    let mut checker = Checker { model, budget: Budget::new(MAX_STEPS, MAX_NESTING) };
    for record in &model.types[first..] {
        let Kind::Record(fields) = &record.kind else { continue };
        for field in fields.iter() {
            let subject =
                || format!("field `{}` of `{}`: the default", shortened(&field.name), record.label());
            if field.default.is_some()
                && !checker.has_valid_default(field, 0).map_err(|it| it.refusal(&subject()))?
            {
                return Err(Invalid(format!(
                    "{} is not of the type `{}`",
                    subject(),
                    model[field.type_id].label()
                )));
            }
        }
    }
    Ok(())
}

/// The default of a `float` or `double` field may be a string, which is how NaN is written.
pub(super) fn quoted_float(value: &Json) -> Option<f64> {
    let text = value.as_str()?.trim();
    match text.trim_start_matches(['+', '-']) {
        "NaN" | "Infinity" => text.parse().ok(),
        word if word.starts_with(char::is_alphabetic) => None,
        _ => text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text).parse().ok(),
    }
}

/// A default with the numbers that its type holds. As in Confluent's registry, a union counts as its first branch, and
/// a number or a string that does not suit that branch gives `None`.
pub(super) fn normalized(model: &Model, id: TypeId, value: &Json) -> Option<Json> {
    let part = |id: Option<TypeId>, value: &Json| {
        id.and_then(|id| normalized(model, id, value)).unwrap_or_else(|| value.clone())
    };
    let object = |members: &[(String, Json)], type_of: &dyn Fn(&str) -> Option<TypeId>| {
        Json::Object(members.iter().map(|(key, value)| (key.clone(), part(type_of(key), value))).collect())
    };
    Some(match (&model[id].kind, value) {
        (Kind::Union(branches), _) => return normalized(model, *branches.first()?, value),
        (Kind::Double, Json::Number(_)) => number::double(value.as_number()?),
        (Kind::Float, Json::Number(_)) => {
            number::double((value.as_number::<f64>()? as f32).to_string().parse().ok()?)
        }
        (Kind::Int | Kind::Long, Json::Number(_)) if value.as_number::<i64>().is_some() => value.clone(),
        (Kind::Float | Kind::Double, Json::Text(_)) if is_non_finite(value) => value.clone(),
        (Kind::Text | Kind::Enum { .. } | Kind::Bytes | Kind::Fixed(_), Json::Text(_)) => value.clone(),
        (_, Json::Number(_) | Json::Text(_)) => return None,
        (Kind::Array(item), Json::Array(items)) => {
            Json::Array(items.iter().map(|it| part(Some(*item), it)).collect())
        }
        (Kind::Map(item), Json::Object(members)) => object(members, &|_| Some(*item)),
        (Kind::Record(fields), Json::Object(members)) => {
            object(members, &|key| Some(fields.named(key)?.type_id))
        }
        _ => value.clone(),
    })
}

/// Whether a value is the string that stands for NaN or an infinity.
pub(super) fn is_non_finite(value: &Json) -> bool {
    value.as_str().is_some_and(|it| number::NON_FINITE.contains(&it))
}

/// The steps that it takes to find the fields of a record in an object.
pub(super) fn lookup_steps(fields: &[Field], members: &[(String, Json)]) -> usize {
    fields.len() + members.iter().map(|it| 1 + it.0.len() / BYTES_PER_STEP).sum::<usize>()
}

/// It accepts more than the encoder does, as Java's library does: any string is a symbol, or a fixed of any size.
struct Checker<'a> {
    model: &'a Model,
    budget: Budget,
}

impl Checker<'_> {
    fn has_valid_default(&mut self, field: &Field, depth: usize) -> Result<bool, Stop> {
        match (&self.model[field.type_id].kind, &field.default) {
            (Kind::Float | Kind::Double, Some(default)) if is_non_finite(default) => Ok(true),
            (_, Some(default)) => self.fits(field.type_id, default, depth),
            (_, None) => Ok(false),
        }
    }

    fn fits(&mut self, id: TypeId, value: &Json, depth: usize) -> Result<bool, Stop> {
        self.budget.enter(depth)?;
        match (&self.model[id].kind, value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Float | Kind::Double, Json::Number(_))
            | (Kind::Text | Kind::Bytes | Kind::Fixed(_) | Kind::Enum { .. }, Json::Text(_)) => Ok(true),
            (Kind::Int, _) => Ok(value.as_number::<i32>().is_some()),
            (Kind::Long, _) => Ok(value.as_number::<i64>().is_some()),
            (Kind::Array(item), Json::Array(_)) | (Kind::Map(item), Json::Object(_)) => {
                value.children().try_fold(true, |all, it| Ok(all & self.fits(*item, it, depth + 1)?))
            }
            (Kind::Union(branches), _) => {
                for branch in branches {
                    if self.fits(*branch, value, depth + 1)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            (Kind::Record(fields), Json::Object(members)) => self.record_fits(fields, members, depth + 1),
            _ => Ok(false),
        }
    }

    fn record_fits(
        &mut self,
        fields: &Indexed<Field>,
        members: &[(String, Json)],
        depth: usize,
    ) -> Result<bool, Stop> {
        self.budget.spend(lookup_steps(fields, members))?;
        for (field, value) in fields.iter().zip(fields.values(members)) {
            let fits = match value {
                Some(value) => self.fits(field.type_id, value, depth)?,
                None => self.has_valid_default(field, depth)?,
            };
            if !fits {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
