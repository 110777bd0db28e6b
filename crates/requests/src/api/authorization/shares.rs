//! Requests about share groups. Their handlers judge the topics of offsets, and ShareFetch and ShareAcknowledge as a whole.

use milena_security::{Operation, ResourceType};
use milena_wire::Text;
use milena_wire::alter_share_group_offsets::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use milena_wire::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use milena_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup,
};
use milena_wire::share_group_describe::{
    DescribedGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use milena_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::groups::{member, subscriber};
use super::{Authorization, Authorized, each, message, refused};
use crate::api::context::Caller;

impl Authorized for ShareGroupHeartbeatRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<ShareGroupHeartbeatResponse> {
        let refuse = |error_code| ShareGroupHeartbeatResponse { error_code, ..Default::default() };
        subscriber(caller, &self.group_id, &self.subscribed_topic_names, refuse)
    }
}

impl Authorized for ShareGroupDescribeRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<ShareGroupDescribeResponse> {
        let judge = |group: &Text| {
            let error_code = refused(caller, Operation::Describe, ResourceType::Group, group)?;
            Some(DescribedGroup { group_id: group.clone(), error_code, ..Default::default() })
        };
        each(&mut self.group_ids, judge, |response| &mut response.groups)
    }
}

impl Authorized for DescribeShareGroupOffsetsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DescribeShareGroupOffsetsResponse> {
        let judge = |group: &DescribeShareGroupOffsetsRequestGroup| {
            let error_code = refused(caller, Operation::Describe, ResourceType::Group, &group.group_id)?;
            let group_id = group.group_id.clone();
            Some(DescribeShareGroupOffsetsResponseGroup { group_id, error_code, ..Default::default() })
        };
        each(&mut self.groups, judge, |response| &mut response.groups)
    }
}

impl Authorized for AlterShareGroupOffsetsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<AlterShareGroupOffsetsResponse> {
        member(caller, &self.group_id, |error_code| AlterShareGroupOffsetsResponse {
            error_code,
            error_message: message(error_code),
            ..Default::default()
        })
    }
}

impl Authorized for DeleteShareGroupOffsetsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DeleteShareGroupOffsetsResponse> {
        let Some(error_code) = refused(caller, Operation::Delete, ResourceType::Group, &self.group_id) else {
            return Authorization::Allowed;
        };
        let error_message = message(error_code);
        Authorization::Refused(DeleteShareGroupOffsetsResponse {
            error_code,
            error_message,
            ..Default::default()
        })
    }
}
