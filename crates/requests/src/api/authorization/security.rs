//! Requests about users, access control lists and quotas.

use std::collections::BTreeSet;

use milena_security::Operation;
use milena_wire::alter_client_quotas::{self, AlterClientQuotasRequest, AlterClientQuotasResponse};
use milena_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};
use milena_wire::create_acls::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};
use milena_wire::delete_acls::{DeleteAclsFilterResult, DeleteAclsRequest, DeleteAclsResponse};
use milena_wire::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use milena_wire::describe_client_quotas::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use milena_wire::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};

use super::{Authorization, Authorized, message, on_cluster};
use crate::api::context::Caller;

impl Authorized for DescribeAclsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DescribeAclsResponse> {
        on_cluster(caller, Operation::Describe, |error_code| DescribeAclsResponse {
            error_code,
            error_message: message(error_code),
            ..Default::default()
        })
    }
}

impl Authorized for CreateAclsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<CreateAclsResponse> {
        let count = self.creations.len();
        on_cluster(caller, Operation::Alter, |error_code| {
            let result = AclCreationResult { error_code, error_message: message(error_code) };
            CreateAclsResponse { results: vec![result; count], ..Default::default() }
        })
    }
}

impl Authorized for DeleteAclsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DeleteAclsResponse> {
        let count = self.filters.len();
        on_cluster(caller, Operation::Alter, |error_code| {
            let error_message = message(error_code);
            let result = DeleteAclsFilterResult { error_code, error_message, ..Default::default() };
            DeleteAclsResponse { filter_results: vec![result; count], ..Default::default() }
        })
    }
}

impl Authorized for DescribeUserScramCredentialsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DescribeUserScramCredentialsResponse> {
        let users = self.users.iter().flatten();
        on_cluster(caller, Operation::Describe, |error_code| {
            let results = users.map(|user| DescribeUserScramCredentialsResult {
                user: user.name.clone(),
                error_code,
                error_message: message(error_code),
                ..Default::default()
            });
            DescribeUserScramCredentialsResponse {
                error_code,
                error_message: message(error_code),
                results: results.collect(),
                ..Default::default()
            }
        })
    }
}

impl Authorized for AlterUserScramCredentialsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<AlterUserScramCredentialsResponse> {
        let deleted = self.deletions.iter().map(|it| &it.name);
        let users: BTreeSet<_> = deleted.chain(self.upsertions.iter().map(|it| &it.name)).collect();
        on_cluster(caller, Operation::Alter, |error_code| {
            let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
                user: user.clone(),
                error_code,
                error_message: message(error_code),
            });
            AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
        })
    }
}

impl Authorized for DescribeClientQuotasRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DescribeClientQuotasResponse> {
        on_cluster(caller, Operation::DescribeConfigs, |error_code| DescribeClientQuotasResponse {
            error_code,
            error_message: message(error_code),
            entries: None,
            ..Default::default()
        })
    }
}

impl Authorized for AlterClientQuotasRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<AlterClientQuotasResponse> {
        let entities = self.entries.iter().map(|entry| &entry.entity);
        on_cluster(caller, Operation::AlterConfigs, |error_code| {
            let entries = entities.map(|entity| alter_client_quotas::ResponseEntryData {
                error_code,
                error_message: message(error_code),
                entity: entity.clone(),
            });
            AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
        })
    }
}
