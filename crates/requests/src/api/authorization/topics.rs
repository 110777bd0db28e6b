//! Requests about topics and their partitions.

use std::sync::Arc;

use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use milena_wire::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use milena_wire::create_topics::{
    CreatableTopic, CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use milena_wire::delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse};
use milena_wire::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use milena_wire::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use milena_wire::{ErrorCode, Text};

use super::{Authorization, Authorized, each, message, on_cluster, refused};
use crate::api::context::Caller;

const TOPIC: ResourceType = ResourceType::Topic;

impl Authorized for CreateTopicsRequest {
    /// The settings of a new topic are only shown to a client that may describe settings.
    fn authorize(&mut self, caller: &Caller) -> Authorization<CreateTopicsResponse> {
        let access = &caller.session.access;
        if !access.has_rules() {
            return Authorization::Allowed;
        }
        let client = &caller.session.client;
        let may_create_all = access.shows(client, Operation::Create, ResourceType::Cluster, CLUSTER_NAME);
        let judge = |topic: &CreatableTopic| {
            if may_create_all {
                return None;
            }
            let error_code = refused(caller, Operation::Create, TOPIC, &topic.name)?;
            let (name, error_message) = (topic.name.clone(), message(error_code));
            Some(CreatableTopicResult { name, error_code, error_message, ..Default::default() })
        };
        let verdict =
            each(&mut self.topics, judge, |response: &mut CreateTopicsResponse| &mut response.topics);
        let session = Arc::clone(&caller.session);
        let hide = move |response: &mut CreateTopicsResponse| {
            for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
                if !session.access.shows(&session.client, Operation::DescribeConfigs, TOPIC, &topic.name) {
                    topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
                    (topic.num_partitions, topic.replication_factor, topic.configs) =
                        (-1, -1, Some(Vec::new()));
                }
            }
        };
        match verdict {
            Authorization::Refused(response) => Authorization::Refused(response),
            Authorization::Allowed => Authorization::Partly(Box::new(hide)),
            Authorization::Partly(complete) => Authorization::Partly(Box::new(move |response| {
                hide(response);
                complete(response);
            })),
        }
    }
}

impl Authorized for DeleteTopicsRequest {
    /// A client that names an id does not learn the name, unless it may describe the topic. One that may, learns that a
    /// topic does not exist.
    fn authorize(&mut self, caller: &Caller) -> Authorization<DeleteTopicsResponse> {
        let (access, client) = (&caller.session.access, &caller.session.client);
        // Only a permission is written to the audit log: most clients delete by their rights on the topic.
        let (delete, cluster) = (Operation::Delete, ResourceType::Cluster);
        if access.shows(client, delete, cluster, CLUSTER_NAME) && caller.may(delete, cluster, CLUSTER_NAME) {
            return Authorization::Allowed;
        }
        let may_describe = |name: &str| access.shows(client, Operation::Describe, TOPIC, name);
        let is_refused = |name: &str| {
            let code = refused(caller, Operation::Delete, TOPIC, name)?;
            // Not left to the handler, which would delete a topic that has been created meanwhile.
            let is_absent = !access.has_topic(name) && may_describe(name);
            Some(if is_absent { ErrorCode::UnknownTopicOrPartition.code() } else { code })
        };
        if caller.version < 6 {
            let judge = |name: &Text| {
                let error_code = is_refused(name)?;
                let (name, error_message) = (Some(name.clone()), message(error_code));
                Some(DeletableTopicResult { name, error_code, error_message, ..Default::default() })
            };
            return each(&mut self.topic_names, judge, |response| &mut response.responses);
        }
        let judge = |asked: &milena_wire::delete_topics::DeleteTopicState| {
            let name = match &asked.name {
                Some(name) => name.clone(),
                None => caller.session.access.name_for_permissions(asked.topic_id)?,
            };
            let error_code = is_refused(&name)?;
            Some(DeletableTopicResult {
                name: asked.name.clone().or_else(|| may_describe(&name).then(|| name.clone())),
                topic_id: asked.topic_id,
                error_code,
                error_message: message(error_code),
            })
        };
        each(&mut self.topics, judge, |response| &mut response.responses)
    }
}

impl Authorized for CreatePartitionsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<CreatePartitionsResponse> {
        let judge = |topic: &CreatePartitionsTopic| {
            let error_code = refused(caller, Operation::Alter, TOPIC, &topic.name)?;
            let (name, error_message) = (topic.name.clone(), message(error_code));
            Some(CreatePartitionsTopicResult { name, error_code, error_message })
        };
        each(&mut self.topics, judge, |response| &mut response.results)
    }
}

impl Authorized for ElectLeadersRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<ElectLeadersResponse> {
        on_cluster(caller, Operation::Alter, |error_code| {
            let partition = |index: &i32| PartitionResult {
                partition_id: *index,
                error_code,
                error_message: message(error_code),
            };
            // Version 0 has no other place for the code.
            let results = self.topic_partitions.iter().flatten().map(|it| ReplicaElectionResult {
                topic: it.topic.clone(),
                partition_result: it.partitions.iter().map(partition).collect(),
            });
            let replica_election_results = results.collect();
            ElectLeadersResponse { error_code, replica_election_results, ..Default::default() }
        })
    }
}

impl Authorized for AlterPartitionReassignmentsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<AlterPartitionReassignmentsResponse> {
        on_cluster(caller, Operation::Alter, |error_code| {
            let partition = |it: &ReassignablePartition| ReassignablePartitionResponse {
                partition_index: it.partition_index,
                error_code,
                error_message: message(error_code),
            };
            let topics = self.topics.iter().map(|it| ReassignableTopicResponse {
                name: it.name.clone(),
                partitions: it.partitions.iter().map(partition).collect(),
            });
            AlterPartitionReassignmentsResponse {
                error_code,
                error_message: message(error_code),
                responses: topics.collect(),
                ..Default::default()
            }
        })
    }
}

impl Authorized for ListPartitionReassignmentsRequest {
    fn authorize(&mut self, caller: &Caller) -> Authorization<ListPartitionReassignmentsResponse> {
        on_cluster(caller, Operation::Describe, |error_code| ListPartitionReassignmentsResponse {
            error_code,
            error_message: message(error_code),
            ..Default::default()
        })
    }
}
