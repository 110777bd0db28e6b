//! DescribeAcls (29), CreateAcls (30) and DeleteAcls (31), versions 1 to 3. Without an authorizer each is refused with
//! SECURITY_DISABLED, as by Apache Kafka: MirrorMaker and consoles handle this error.

use std::sync::Arc;

use milena_cluster::{Cluster, Explained};
use milena_metadata::decide::acls;
use milena_security::{Acl, AclFields, AclFilter, FilterFields};
use milena_wire::create_acls::{AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse};
use milena_wire::delete_acls::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
};
use milena_wire::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use milena_wire::{ErrorCode, Text};

use crate::api::context::Context;

/// Longest wait until other brokers have applied a change. The request has no time-out.
const TIMEOUT_MS: i32 = 30_000;

fn without_authorizer() -> Explained {
    Explained::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")
}

pub(crate) fn describe(context: Context<Arc<Cluster>>, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let refused = |error: Explained| DescribeAclsResponse {
        error_code: error.code.code(),
        error_message: Some(error.message.into()),
        ..Default::default()
    };
    if !context.session.access.has_rules() {
        return refused(Explained::new(
            ErrorCode::SecurityDisabled,
            "No Authorizer is configured on the broker",
        ));
    }
    let fields = FilterFields {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let filter = match AclFilter::new(fields) {
        Ok(filter) => filter,
        Err(error) => return refused(Explained::new(ErrorCode::InvalidRequest, error.to_string())),
    };
    let image = context.parts.view.image();
    let mut resources: Vec<DescribeAclsResource> = Vec::new();
    for acl in image.acls().find(&filter) {
        let fields = acl.fields();
        let described = AclDescription {
            principal: fields.principal.into(),
            host: fields.host.into(),
            operation: fields.operation,
            permission_type: fields.permission_type,
        };
        let is_of = |it: &&mut DescribeAclsResource| {
            (it.resource_type, &*it.resource_name, it.pattern_type)
                == (fields.resource_type, fields.resource_name, fields.pattern_type)
        };
        // The entries of one resource follow each other.
        match resources.last_mut().filter(is_of) {
            Some(resource) => resource.acls.push(described),
            None => resources.push(DescribeAclsResource {
                resource_type: fields.resource_type,
                resource_name: fields.resource_name.into(),
                pattern_type: fields.pattern_type,
                acls: vec![described],
            }),
        }
    }
    DescribeAclsResponse { resources, ..Default::default() }
}

/// Adds the entries that are right, and answers for each.
pub(crate) async fn create(context: Context<Arc<Cluster>>, request: CreateAclsRequest) -> CreateAclsResponse {
    let read = |it: &AclCreation| {
        let fields = AclFields {
            resource_type: it.resource_type,
            resource_name: &it.resource_name,
            pattern_type: it.resource_pattern_type,
            principal: &it.principal,
            host: &it.host,
            operation: it.operation,
            permission_type: it.permission_type,
        };
        let invalid = |why: String| Explained::new(ErrorCode::InvalidRequest, why);
        let acl = Acl::new(fields).map_err(|error| invalid(error.to_string()))?;
        acl.host.check().map_err(|error| invalid(error.to_string()))?;
        Ok(acl)
    };
    let asked: Vec<Result<Acl, Explained>> = match context.session.access.has_rules() {
        true => request.creations.iter().map(read).collect(),
        false => request.creations.iter().map(|_| Err(without_authorizer())).collect(),
    };
    let entries: Vec<Acl> = asked.iter().flatten().cloned().collect();
    let changed = match entries.is_empty() {
        true => Ok(()),
        false => context.parts.change(TIMEOUT_MS, |image| Ok(acls::create(image, &entries))).await,
    };
    let results = asked.into_iter().map(|asked| {
        let error = asked.err().or_else(|| changed.clone().err());
        AclCreationResult {
            error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
            error_message: error.map(|error| error.message.into()),
        }
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}

/// Removes what the filters choose, and names it.
pub(crate) async fn delete(context: Context<Arc<Cluster>>, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let filters = request.filters.iter().map(|it| {
        if !context.session.access.has_rules() {
            return Err(without_authorizer());
        }
        let fields = FilterFields {
            resource_type: it.resource_type_filter,
            resource_name: it.resource_name_filter.as_deref(),
            pattern_type: it.pattern_type_filter,
            principal: it.principal_filter.as_deref(),
            host: it.host_filter.as_deref(),
            operation: it.operation,
            permission_type: it.permission_type,
        };
        AclFilter::new(fields).map_err(|error| Explained::new(ErrorCode::InvalidRequest, error.to_string()))
    });
    let asked: Vec<Result<AclFilter, Explained>> = filters.collect();
    let filters: Vec<AclFilter> = asked.iter().flatten().cloned().collect();
    let changed = match filters.is_empty() {
        true => Ok(Vec::new()),
        false => context.parts.change(TIMEOUT_MS, |image| Ok(acls::delete(image, &filters))).await,
    };
    let mut removed = changed.map(Vec::into_iter);
    let results = asked.into_iter().map(|asked| {
        let found = match (asked, &mut removed) {
            (Err(error), _) => Err(error),
            (Ok(_), Err(error)) => Err(error.clone()),
            (Ok(_), Ok(removed)) => Ok(removed.next().unwrap_or_default()),
        };
        match found {
            Ok(found) => DeleteAclsFilterResult {
                matching_acls: found.iter().map(removed_acl).collect(),
                ..Default::default()
            },
            Err(error) => DeleteAclsFilterResult {
                error_code: error.code.code(),
                error_message: Some(Text::from(error.message)),
                ..Default::default()
            },
        }
    });
    DeleteAclsResponse { filter_results: results.collect(), ..Default::default() }
}

fn removed_acl(acl: &Acl) -> DeleteAclsMatchingAcl {
    let fields = acl.fields();
    DeleteAclsMatchingAcl {
        resource_type: fields.resource_type,
        resource_name: fields.resource_name.into(),
        pattern_type: fields.pattern_type,
        principal: fields.principal.into(),
        host: fields.host.into(),
        operation: fields.operation,
        permission_type: fields.permission_type,
        ..Default::default()
    }
}
