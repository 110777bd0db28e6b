//! One request for many changes of one step. Each function returns a result for each change, in their order.

use std::collections::BTreeMap;

use milena_admin::configs::Kind;
use milena_client::{Client, Error, Target};
use milena_quotas::EntityType;
use milena_security::{Acl, DEFAULT_ITERATIONS, Operation, RANDOM_BYTES, random_text};
use milena_wire::alter_client_quotas::{AlterClientQuotasRequest, EntityData, OpData, RequestEntryData};
use milena_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use milena_wire::create_acls::{AclCreation, CreateAclsRequest};
use milena_wire::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use milena_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use milena_wire::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use milena_wire::describe_cluster::DescribeClusterRequest;
use milena_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use milena_wire::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_wire::{ErrorCode, Text};
use ring::digest::{SHA256, digest};

use crate::plan::{Action, Change, Edit};

type Results = Result<Vec<Result<(), Error>>, Error>;
/// An error code with its message.
type Answer = (i16, Option<Text>);

/// Checks changes. For requests without `validate_only`, it checks the right to make them.
pub async fn check(client: &Client, batch: &[Change]) -> Results {
    match batch[0].action {
        Action::AddAcl(_)
        | Action::RemoveAcl(_)
        | Action::SetPassword { .. }
        | Action::RemovePassword { .. } => {
            let request =
                DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
            let allowed = client.send_to(Target::Any, request).await?.cluster_authorized_operations;
            let code = ErrorCode::ClusterAuthorizationFailed.code();
            let denied = || {
                Error::refused(
                    "change ACLs and passwords",
                    code,
                    Some("this needs Alter on the cluster".into()),
                )
            };
            Ok(batch
                .iter()
                .map(|_| if allowed & Operation::Alter.bit() == 0 { Err(denied()) } else { Ok(()) })
                .collect())
        }
        Action::DeleteTopic(_) => check_deletions(client, batch).await,
        _ => send(client, batch, true).await,
    }
}

pub async fn send(client: &Client, batch: &[Change], validate_only: bool) -> Results {
    match batch[0].action {
        Action::CreateTopic { .. } => create_topics(client, batch, validate_only).await,
        Action::AddPartitions { .. } => add_partitions(client, batch, validate_only).await,
        Action::Configure { .. } => configure(client, batch, validate_only).await,
        Action::SetQuotas { .. } => set_quotas(client, batch, validate_only).await,
        Action::AddAcl(_) => add_acls(client, batch).await,
        Action::RemoveAcl(_) => remove_acls(client, batch).await,
        Action::SetPassword { .. } | Action::RemovePassword { .. } => passwords(client, batch).await,
        Action::DeleteTopic(_) => {
            let names: Vec<String> = batch.iter().map(|it| subject(it).to_owned()).collect();
            let mut results = BTreeMap::from_iter(milena_admin::topics::delete(client, &names).await?);
            Ok(names
                .iter()
                .map(|name| results.remove(name).unwrap_or_else(|| result("delete topic", name, None)))
                .collect())
        }
    }
}

/// The name by which a response refers to a change.
fn subject(change: &Change) -> &str {
    match &change.action {
        Action::CreateTopic { name, .. } | Action::DeleteTopic(name) => name,
        Action::AddPartitions { topic, .. } | Action::Configure { topic, .. } => topic,
        Action::SetQuotas { user, .. }
        | Action::SetPassword { user, .. }
        | Action::RemovePassword { user, .. } => user,
        Action::AddAcl(acl) | Action::RemoveAcl(acl) => acl.principal.as_str(),
    }
}

fn result(verb: &str, subject: &str, answer: Option<Answer>) -> Result<(), Error> {
    let (code, message) = answer.unwrap_or((-1, Some("the broker has not answered for it".into())));
    milena_admin::check(|| format!("{verb} {subject}"), code, message.as_deref())
}

fn by_name(verb: &str, batch: &[Change], answers: impl Iterator<Item = (Text, Answer)>) -> Results {
    let mut answers: BTreeMap<String, Answer> = answers.map(|(name, it)| (name.to_string(), it)).collect();
    Ok(batch.iter().map(subject).map(|name| result(verb, name, answers.remove(name))).collect())
}

fn in_order(verb: &str, batch: &[Change], mut answers: impl Iterator<Item = Answer>) -> Results {
    Ok(batch.iter().map(|it| result(verb, subject(it), answers.next())).collect())
}

/// The broker gives up before the client does, which would send the request again.
fn timeout_ms(client: &Client) -> i32 {
    (client.options().request_timeout.as_millis() * 9 / 10).try_into().unwrap_or(i32::MAX)
}

async fn create_topics(client: &Client, batch: &[Change], validate_only: bool) -> Results {
    let item = |change: &Change| {
        let Action::CreateTopic { name, topic } = &change.action else { return None };
        let configs = topic
            .config
            .iter()
            .map(|(name, it)| CreatableTopicConfig { name: name.into(), value: Some((&it.0).into()) });
        Some(CreatableTopic {
            name: name.into(),
            num_partitions: topic.partitions.as_ref().map_or(-1, |it| it.0),
            replication_factor: topic.replicas.as_ref().map_or(-1, |it| it.0),
            assignments: Vec::new(),
            configs: configs.collect(),
        })
    };
    let topics = batch.iter().filter_map(item).collect();
    let request = CreateTopicsRequest { topics, timeout_ms: timeout_ms(client), validate_only };
    let answers = client.send_to(Target::Any, request).await?.topics.into_iter();
    by_name("create topic", batch, answers.map(|it| (it.name, (it.error_code, it.error_message))))
}

async fn add_partitions(client: &Client, batch: &[Change], validate_only: bool) -> Results {
    let item = |change: &Change| {
        let Action::AddPartitions { topic, to, .. } = &change.action else { return None };
        Some(CreatePartitionsTopic { name: topic.into(), count: *to, assignments: None })
    };
    let topics = batch.iter().filter_map(item).collect();
    let request = CreatePartitionsRequest { topics, timeout_ms: timeout_ms(client), validate_only };
    let answers = client.send_to(Target::Any, request).await?.results.into_iter();
    by_name("add partitions to", batch, answers.map(|it| (it.name, (it.error_code, it.error_message))))
}

async fn configure(client: &Client, batch: &[Change], validate_only: bool) -> Results {
    let config = |it: &Edit<String>| AlterableConfig {
        name: (&it.name).into(),
        // 0 sets and 1 deletes.
        config_operation: it.to.is_none().into(),
        value: it.to.as_ref().map(Into::into),
    };
    let item = |change: &Change| {
        let Action::Configure { topic, edits } = &change.action else { return None };
        let configs = edits.iter().map(config).collect();
        Some(AlterConfigsResource { resource_type: Kind::Topic as i8, resource_name: topic.into(), configs })
    };
    let request =
        IncrementalAlterConfigsRequest { resources: batch.iter().filter_map(item).collect(), validate_only };
    let answers = client.send_to(Target::Any, request).await?.responses.into_iter();
    by_name("configure topic", batch, answers.map(|it| (it.resource_name, (it.error_code, it.error_message))))
}

async fn set_quotas(client: &Client, batch: &[Change], validate_only: bool) -> Results {
    let op = |it: &Edit<f64>| OpData {
        key: (&it.name).into(),
        value: it.to.unwrap_or_default(),
        remove: it.to.is_none(),
    };
    let item = |change: &Change| {
        let Action::SetQuotas { user, edits } = &change.action else { return None };
        let entity =
            EntityData { entity_type: EntityType::User.name().into(), entity_name: Some(user.into()) };
        Some(RequestEntryData { entity: vec![entity], ops: edits.iter().map(op).collect() })
    };
    let request =
        AlterClientQuotasRequest { entries: batch.iter().filter_map(item).collect(), validate_only };
    let answers = client.send_to(Target::Any, request).await?.entries.into_iter();
    let answers =
        answers.filter_map(|mut it| Some((it.entity.pop()?.entity_name?, (it.error_code, it.error_message))));
    by_name("change the quotas of", batch, answers)
}

fn acls(batch: &[Change]) -> impl Iterator<Item = &Acl> {
    batch.iter().filter_map(|it| match &it.action {
        Action::AddAcl(acl) | Action::RemoveAcl(acl) => Some(acl),
        _ => None,
    })
}

async fn add_acls(client: &Client, batch: &[Change]) -> Results {
    let creations = acls(batch).map(Acl::fields).map(|it| AclCreation {
        resource_type: it.resource_type,
        resource_name: it.resource_name.into(),
        resource_pattern_type: it.pattern_type,
        principal: it.principal.into(),
        host: it.host.into(),
        operation: it.operation,
        permission_type: it.permission_type,
    });
    let answer = client.send_to(Target::Any, CreateAclsRequest { creations: creations.collect() }).await?;
    in_order("add an ACL for", batch, answer.results.into_iter().map(|it| (it.error_code, it.error_message)))
}

async fn remove_acls(client: &Client, batch: &[Change]) -> Results {
    let filters = acls(batch).map(Acl::fields).map(|it| DeleteAclsFilter {
        resource_type_filter: it.resource_type,
        resource_name_filter: Some(it.resource_name.into()),
        pattern_type_filter: it.pattern_type,
        principal_filter: Some(it.principal.into()),
        host_filter: Some(it.host.into()),
        operation: it.operation,
        permission_type: it.permission_type,
    });
    let answer = client.send_to(Target::Any, DeleteAclsRequest { filters: filters.collect() }).await?;
    in_order(
        "remove an ACL of",
        batch,
        answer.filter_results.into_iter().map(|it| (it.error_code, it.error_message)),
    )
}

async fn passwords(client: &Client, batch: &[Change]) -> Results {
    let mut request = AlterUserScramCredentialsRequest::default();
    for change in batch {
        match &change.action {
            Action::RemovePassword { user, hash } => {
                request.deletions.push(ScramCredentialDeletion { name: user.into(), mechanism: hash.code() });
            }
            Action::SetPassword { user, hash, password: Some(password), .. } => {
                let salt = salt(client.metadata().cluster_id.as_deref().unwrap_or_default(), user);
                request.upsertions.push(ScramCredentialUpsertion {
                    name: user.into(),
                    mechanism: hash.code(),
                    iterations: DEFAULT_ITERATIONS.cast_signed(),
                    salted_password: hash
                        .salt_password(password, &salt, DEFAULT_ITERATIONS)
                        .expose()
                        .to_vec()
                        .into(),
                    salt: salt.into(),
                });
            }
            _ => {}
        }
    }
    let answers = client.send_to(Target::Any, request).await?.results.into_iter();
    // The removal of one credential of a pair has ended the other.
    let code = |code| if code == ErrorCode::ResourceNotFound.code() { 0 } else { code };
    by_name(
        "change the password of",
        batch,
        answers.map(|it| (it.user, (code(it.error_code), it.error_message))),
    )
}

/// The salt differs by cluster and user, but not by run. A password that is sent again thus gives the same credential, and
/// ends no connection.
fn salt(cluster: &str, user: &str) -> Vec<u8> {
    let hash = digest(&SHA256, format!("{cluster}:{user}").as_bytes());
    random_text(std::array::from_fn::<u8, RANDOM_BYTES, _>(|at| hash.as_ref()[at])).into_bytes()
}

async fn check_deletions(client: &Client, batch: &[Change]) -> Results {
    let is_disabled = match super::state::broker_setting(client, "delete.topic.enable").await {
        Err(error) if super::is_denied(&error) => false,
        setting => setting?.is_some_and(|it| it.eq_ignore_ascii_case("false")),
    };
    let named = |it| MetadataRequestTopic { name: Some(subject(it).into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(batch.iter().map(named).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let answers = client.send_to(Target::Any, request).await?.topics.into_iter().filter_map(|it| {
        let code = match it.topic_authorized_operations & Operation::Delete.bit() {
            _ if is_disabled => ErrorCode::TopicDeletionDisabled,
            0 => ErrorCode::TopicAuthorizationFailed,
            _ => ErrorCode::None,
        };
        Some((it.name?, (code.code(), None)))
    });
    by_name("delete topic", batch, answers)
}
