//! Entries of the access control lists.

use milena_client::{Client, Error, Target};
use milena_security::{Acl, AclFields, FilterFields};
use milena_wire::create_acls::{AclCreation, CreateAclsRequest};
use milena_wire::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use milena_wire::describe_acls::DescribeAclsRequest;

use super::check;

/// The entries that a filter matches.
pub async fn find(client: &Client, filter: FilterFields<'_>) -> Result<Vec<Acl>, Error> {
    let request = DescribeAclsRequest {
        resource_type_filter: filter.resource_type,
        resource_name_filter: filter.resource_name.map(Into::into),
        pattern_type_filter: filter.pattern_type,
        principal_filter: filter.principal.map(Into::into),
        host_filter: filter.host.map(Into::into),
        operation: filter.operation,
        permission_type: filter.permission_type,
    };
    let what = || "list permissions".to_owned();
    let answer = client.send_to(Target::Any, request).await?;
    check(what, answer.error_code, answer.error_message.as_deref())?;
    let mut found = Vec::new();
    for resource in &answer.resources {
        for acl in &resource.acls {
            let fields = AclFields {
                resource_type: resource.resource_type,
                resource_name: &resource.resource_name,
                pattern_type: resource.pattern_type,
                principal: &acl.principal,
                host: &acl.host,
                operation: acl.operation,
                permission_type: acl.permission_type,
            };
            found
                .push(Acl::new(fields).map_err(|error| Error::refused(what(), -1, Some(error.to_string())))?);
        }
    }
    Ok(found)
}

/// Adds entries; those that exist stay as they are.
pub async fn create(client: &Client, entries: &[Acl]) -> Result<(), Error> {
    let creation = |acl: &Acl| {
        let fields = acl.fields();
        AclCreation {
            resource_type: fields.resource_type,
            resource_name: fields.resource_name.into(),
            resource_pattern_type: fields.pattern_type,
            principal: fields.principal.into(),
            host: fields.host.into(),
            operation: fields.operation,
            permission_type: fields.permission_type,
        }
    };
    let request = CreateAclsRequest { creations: entries.iter().map(creation).collect() };
    let answer = client.send_to(Target::Controller, request).await?;
    let mut results = answer.results.iter();
    results
        .try_for_each(|it| check(|| "add permissions".to_owned(), it.error_code, it.error_message.as_deref()))
}

/// Removes the entries that any of the filters matches.
pub async fn delete(client: &Client, filters: &[FilterFields<'_>]) -> Result<(), Error> {
    let filter = |it: &FilterFields<'_>| DeleteAclsFilter {
        resource_type_filter: it.resource_type,
        resource_name_filter: it.resource_name.map(Into::into),
        pattern_type_filter: it.pattern_type,
        principal_filter: it.principal.map(Into::into),
        host_filter: it.host.map(Into::into),
        operation: it.operation,
        permission_type: it.permission_type,
    };
    let request = DeleteAclsRequest { filters: filters.iter().map(filter).collect() };
    let answer = client.send_to(Target::Controller, request).await?;
    let mut results = answer.filter_results.iter();
    results.try_for_each(|it| {
        check(|| "remove permissions".to_owned(), it.error_code, it.error_message.as_deref())
    })
}
