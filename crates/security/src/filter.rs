//! The filters with which DescribeAcls and DeleteAcls select entries.

use thiserror::Error;

use crate::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// Selects entries; a field that is `None` matches all. The default selects every entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    pub kind: Option<ResourceType>,
    /// Name of the resource; `pattern` says how it is compared.
    pub name: Option<String>,
    /// Which patterns are compared with `name`, and how.
    pub pattern: PatternFilter,
    /// The principal as the entry names it: `User:alice` does not find entries for `User:*`.
    pub principal: Option<String>,
    /// The host as the entry names it.
    pub host: Option<String>,
    pub operation: Option<Operation>,
    /// Whether the entry allows or denies.
    pub permission: Option<Permission>,
}

/// How a filter compares the name of a resource with patterns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of every type with exactly this name.
    #[default]
    Any,
    /// Patterns that apply to the resource of this name: literal, prefixed and `*`.
    Match,
    /// Patterns of one type with exactly this name.
    Only(PatternType),
}

/// The fields of a filter as requests carry them.
#[derive(Debug, Clone, Copy)]
pub struct FilterFields<'a> {
    pub resource_type: i8,
    pub resource_name: Option<&'a str>,
    pub pattern_type: i8,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: i8,
    pub permission_type: i8,
}

impl FilterFields<'static> {
    /// Matches every entry. In a filter, the code 1 means ANY.
    pub const ALL: Self = Self {
        resource_type: 1,
        resource_name: None,
        pattern_type: 1,
        principal: None,
        host: None,
        operation: 1,
        permission_type: 1,
    };
}

/// A filter with a code that this release does not know. The code for clients is INVALID_REQUEST.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InvalidFilter {
    #[error("Unknown patternFilter.")]
    Pattern,
    #[error("Unknown entryFilter.")]
    Entry,
}

/// The code that matches all values.
const ANY: i8 = 1;

/// Reads a code that may also be "any".
fn any_or<T>(
    code: i8,
    read: impl Fn(i8) -> Option<T>,
    unknown: InvalidFilter,
) -> Result<Option<T>, InvalidFilter> {
    if code == ANY { Ok(None) } else { read(code).map(Some).ok_or(unknown) }
}

impl AclFilter {
    /// The filter with these fields.
    pub fn new(fields: FilterFields<'_>) -> Result<Self, InvalidFilter> {
        let pattern = match fields.pattern_type {
            ANY => PatternFilter::Any,
            2 => PatternFilter::Match,
            code => PatternFilter::Only(PatternType::from_code(code).ok_or(InvalidFilter::Pattern)?),
        };
        Ok(Self {
            kind: any_or(fields.resource_type, ResourceType::from_code, InvalidFilter::Pattern)?,
            name: fields.resource_name.map(str::to_owned),
            pattern,
            principal: fields.principal.map(str::to_owned),
            host: fields.host.map(str::to_owned),
            operation: any_or(fields.operation, Operation::from_code, InvalidFilter::Entry)?,
            permission: any_or(fields.permission_type, Permission::from_code, InvalidFilter::Entry)?,
        })
    }

    /// Whether the filter matches the entry.
    pub fn matches(&self, acl: &Acl) -> bool {
        fn fits<T: PartialEq + ?Sized>(wanted: Option<&T>, found: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == found)
        }
        fits(self.kind.as_ref(), &acl.resource.kind)
            && self.matches_name(acl)
            && fits(self.principal.as_deref(), acl.principal.as_str())
            && fits(self.host.as_deref(), acl.host.as_str())
            && fits(self.operation.as_ref(), &acl.operation)
            && fits(self.permission.as_ref(), &acl.permission)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        let (pattern, found) = (acl.resource.pattern, &*acl.resource.name);
        if matches!(self.pattern, PatternFilter::Only(only) if only != pattern) {
            return false;
        }
        let Some(name) = &self.name else { return true };
        match (self.pattern, pattern) {
            (PatternFilter::Match, PatternType::Literal) => name == found || found == WILDCARD,
            (PatternFilter::Match, PatternType::Prefixed) => name.starts_with(found),
            _ => name == found,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AclFields;

    fn acl(pattern_type: i8, resource_name: &str) -> Acl {
        let entry = AclFields {
            resource_type: 2,
            resource_name,
            pattern_type,
            principal: "User:alice",
            host: "*",
            operation: 3,
            permission_type: 3,
        };
        Acl::new(entry).unwrap()
    }

    #[test]
    fn a_filter_compares_names_as_its_pattern_type_says() {
        let entries =
            [acl(3, "orders"), acl(3, "*"), acl(4, "ord"), acl(4, "orders"), acl(3, "ord"), acl(4, "x")];
        for (pattern_type, name, want) in [
            (1, None, vec![0, 1, 2, 3, 4, 5]),
            (1, Some("orders"), vec![0, 3]),
            (2, Some("orders"), vec![0, 1, 2, 3]),
            (2, None, vec![0, 1, 2, 3, 4, 5]),
            (3, Some("orders"), vec![0]),
            (3, Some("*"), vec![1]),
            (4, Some("ord"), vec![2]),
            (4, None, vec![2, 3, 5]),
        ] {
            let filter =
                AclFilter::new(FilterFields { pattern_type, resource_name: name, ..FilterFields::ALL })
                    .unwrap();
            let found: Vec<_> = (0..entries.len()).filter(|at| filter.matches(&entries[*at])).collect();
            assert_eq!(found, want, "{pattern_type} {name:?}");
        }
    }

    #[test]
    fn other_fields_are_compared_exactly() {
        let entry = acl(3, "orders");
        for (fields, want) in [
            (FilterFields::ALL, true),
            (FilterFields { resource_type: 2, operation: 3, permission_type: 3, ..FilterFields::ALL }, true),
            (FilterFields { resource_type: 3, ..FilterFields::ALL }, false),
            (FilterFields { operation: 8, ..FilterFields::ALL }, false),
            (FilterFields { permission_type: 2, ..FilterFields::ALL }, false),
            (FilterFields { principal: Some("User:*"), ..FilterFields::ALL }, false),
            (FilterFields { host: Some("10.0.0.1"), ..FilterFields::ALL }, false),
        ] {
            assert_eq!(AclFilter::new(fields).unwrap().matches(&entry), want, "{fields:?}");
        }
    }

    #[test]
    fn unknown_codes_are_refused() {
        for (fields, want) in [
            (FilterFields { resource_type: 0, ..FilterFields::ALL }, InvalidFilter::Pattern),
            (FilterFields { pattern_type: 9, ..FilterFields::ALL }, InvalidFilter::Pattern),
            (FilterFields { operation: 0, ..FilterFields::ALL }, InvalidFilter::Entry),
            (FilterFields { permission_type: 7, ..FilterFields::ALL }, InvalidFilter::Entry),
        ] {
            assert_eq!(AclFilter::new(fields), Err(want), "{fields:?}");
        }
    }
}
