//! Requests about records.

use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_wire::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use milena_wire::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, TopicResponse,
};
use milena_wire::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use milena_wire::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};

use super::{Authorization, Authorized, each, refused};
use crate::api::context::Caller;

impl Authorized for ListOffsetsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<ListOffsetsResponse> {
        let judge = |topic: &milena_wire::list_offsets::ListOffsetsTopic| {
            let error_code = refused(caller, Operation::Describe, ResourceType::Topic, &topic.name)?;
            let partitions = topic.partitions.iter().map(|it| ListOffsetsPartitionResponse {
                partition_index: it.partition_index,
                error_code,
                ..Default::default()
            });
            Some(ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.collect() })
        };
        each(&mut self.topics, judge, |response| &mut response.topics)
    }
}

impl Authorized for OffsetForLeaderEpochRequest {
    /// Programs that follow partitions like a replica need no right on their topics.
    fn authorize(&mut self, caller: &Caller) -> Authorization<OffsetForLeaderEpochResponse> {
        let session = &caller.session;
        let (action, cluster) = (Operation::ClusterAction, ResourceType::Cluster);
        if session.access.shows(&session.client, action, cluster, CLUSTER_NAME) {
            return Authorization::Allowed;
        }
        let judge = |topic: &milena_wire::offset_for_leader_epoch::OffsetForLeaderTopic| {
            let error_code = refused(caller, Operation::Describe, ResourceType::Topic, &topic.topic)?;
            let partitions = topic.partitions.iter().map(|it| EpochEndOffset {
                partition: it.partition,
                error_code,
                ..Default::default()
            });
            Some(OffsetForLeaderTopicResult { topic: topic.topic.clone(), partitions: partitions.collect() })
        };
        each(&mut self.topics, judge, |response| &mut response.topics)
    }
}

impl Authorized for DeleteRecordsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DeleteRecordsResponse> {
        let judge = |topic: &milena_wire::delete_records::DeleteRecordsTopic| {
            let error_code = refused(caller, Operation::Delete, ResourceType::Topic, &topic.name)?;
            let partitions = topic.partitions.iter().map(|it| DeleteRecordsPartitionResult {
                partition_index: it.partition_index,
                low_watermark: -1,
                error_code,
            });
            Some(DeleteRecordsTopicResult { name: topic.name.clone(), partitions: partitions.collect() })
        };
        each(&mut self.topics, judge, |response| &mut response.topics)
    }
}

impl Authorized for DescribeProducersRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<DescribeProducersResponse> {
        let judge = |topic: &milena_wire::describe_producers::TopicRequest| {
            let error_code = refused(caller, Operation::Read, ResourceType::Topic, &topic.name)?;
            let partitions = topic.partition_indexes.iter().map(|index| PartitionResponse {
                partition_index: *index,
                error_code,
                ..Default::default()
            });
            Some(TopicResponse { name: topic.name.clone(), partitions: partitions.collect() })
        };
        each(&mut self.topics, judge, |response| &mut response.topics)
    }
}
