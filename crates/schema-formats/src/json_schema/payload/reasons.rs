//! Words why a payload is refused. boon's own messages quote values, which must not reach a log.

use boon::{ErrorKind, InstanceToken, ValidationError};

use crate::Invalid;
use crate::budget::{Stop, listed};

/// The limit of `serde_json`, which it does not export.
const MAX_PAYLOAD_NESTING: usize = 127;

pub(super) fn syntax(error: &serde_json::Error) -> Invalid {
    match error.to_string() {
        text if text.starts_with("recursion limit") => Stop::Depth(MAX_PAYLOAD_NESTING).refusal("the value"),
        text => Invalid(format!("invalid JSON: {text}")),
    }
}

pub(super) fn mismatch(error: &ValidationError<'_, '_>) -> Invalid {
    let cause = cause(error);
    let within = |stop: Stop, token: &InstanceToken<'_>| match token {
        InstanceToken::Prop(name) => stop.in_field(name),
        InstanceToken::Item(position) => stop.in_item(*position),
    };
    cause
        .instance_location
        .tokens
        .iter()
        .rfold(Stop::mismatch(reason(&cause.kind)), within)
        .refusal("the value")
}

/// The fault with the lowest path. Of several branches, the one that got furthest is most likely the intended one.
fn cause<'e, 's, 'v>(error: &'e ValidationError<'s, 'v>) -> &'e ValidationError<'s, 'v> {
    let depth = |it: &ValidationError<'_, '_>| it.instance_location.tokens.len();
    let causes = error.causes.iter().map(cause);
    let inner = match error.kind {
        ErrorKind::Group | ErrorKind::Schema { .. } | ErrorKind::Reference { .. } | ErrorKind::AllOf => {
            causes.min_by_key(|it| it.instance_location.to_string())
        }
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => causes
            .filter(|it| {
                depth(it) > depth(error)
                    || !matches!(it.kind, ErrorKind::Type { .. } | ErrorKind::Const { .. })
            })
            .rev()
            .max_by_key(|it| depth(it)),
        _ => None,
    };
    inner.unwrap_or(error)
}

fn reason(kind: &ErrorKind<'_, '_>) -> String {
    match kind {
        ErrorKind::Type { got, want } => {
            let types: Vec<_> = want.iter().map(|it| it.to_string()).collect();
            format!("expected {}, found {got}", types.join(" or "))
        }
        ErrorKind::Enum { want } => {
            format!("expected one of {}", listed(want.iter().map(ToString::to_string)))
        }
        ErrorKind::Const { want } => format!("expected {}", listed([want.to_string()])),
        ErrorKind::Required { want: missing } | ErrorKind::DependentRequired { missing, .. } => {
            format!("it lacks {}", listed(missing))
        }
        ErrorKind::AdditionalProperties { got } => format!("the schema does not allow {}", listed(got)),
        ErrorKind::Pattern { .. } => "it does not match the `pattern`".to_owned(),
        ErrorKind::Minimum { want, .. } => format!("expected at least {want}"),
        ErrorKind::Maximum { want, .. } => format!("expected at most {want}"),
        ErrorKind::ExclusiveMinimum { want, .. } => format!("expected more than {want}"),
        ErrorKind::ExclusiveMaximum { want, .. } => format!("expected less than {want}"),
        ErrorKind::MultipleOf { want, .. } => format!("expected a multiple of {want}"),
        ErrorKind::Format { want, .. } => format!("expected at most {want} digits after the point"),
        ErrorKind::MinLength { want, .. } => format!("expected at least {want} characters"),
        ErrorKind::MaxLength { want, .. } => format!("expected at most {want} characters"),
        ErrorKind::MinItems { want, .. } => format!("expected at least {want} items"),
        ErrorKind::MaxItems { want, .. } => format!("expected at most {want} items"),
        ErrorKind::MinProperties { want, .. } => format!("expected at least {want} properties"),
        ErrorKind::MaxProperties { want, .. } => format!("expected at most {want} properties"),
        ErrorKind::UniqueItems { got: [first, second] } => {
            format!("the items {first} and {second} are equal")
        }
        ErrorKind::Contains | ErrorKind::MinContains { .. } => "too few items fit `contains`".to_owned(),
        ErrorKind::MaxContains { .. } => "too many items fit `contains`".to_owned(),
        ErrorKind::PropertyName { .. } => "a key does not fit `propertyNames`".to_owned(),
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => "it fits none of the branches".to_owned(),
        ErrorKind::OneOf(Some(_)) => "it fits more than one branch of `oneOf`".to_owned(),
        _ => "the schema does not allow it".to_owned(),
    }
}
