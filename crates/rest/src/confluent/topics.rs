//! Describes the cluster, its topics and their partitions.

use milena_admin::configs::{self, Kind};
use milena_client::{Client, OffsetSpec, Partition};
use milena_http::api::response;
use serde_json::{Value, json};

use super::{V2, own_url};
use crate::problem::{Answer, JSON, Problem};
use crate::request::Request;

pub(crate) async fn describe(client: &Client, request: &Request, path: &[&str]) -> Answer {
    let url = own_url(request) + "/v3/clusters";
    let cluster = || {
        let id = client.metadata().cluster_id.clone().unwrap_or_default();
        json!({ "kind": "KafkaCluster", "metadata": { "self": format!("{url}/{id}") }, "cluster_id": id })
    };
    let answer = match path {
        ["brokers"] => json!({ "brokers": Vec::from_iter(client.refresh(&[]).await?.brokers.keys()) }),
        ["topics"] => milena_admin::topics::list(client)
            .await?
            .into_iter()
            .filter(|it| !it.internal)
            .map(|it| it.name)
            .collect(),
        ["topics", name, rest @ ..] => topic(client, name, rest).await?,
        ["v3", "clusters"] => {
            json!({ "kind": "KafkaClusterList", "metadata": { "self": url, "next": null }, "data": [cluster()] })
        }
        ["v3", "clusters", id] => check_cluster(client, id).map(|()| cluster())?,
        _ => return Err(Problem::no_route()),
    };
    Ok(response(200, if path[0] == "v3" { JSON } else { V2 }, answer.to_string()))
}

pub(super) fn check_cluster(client: &Client, id: &str) -> Answer<()> {
    match client.metadata().cluster_id.as_deref() == Some(id) {
        true => Ok(()),
        false => Err(Problem::new(404, format!("this is not the cluster {id}; see /v3/clusters"))),
    }
}

async fn topic(client: &Client, name: &str, rest: &[&str]) -> Answer<Value> {
    client.forget_topic(name);
    let topic = client.topic(name, false).await?;
    let all = || Value::from_iter(topic.partitions.iter().map(partition));
    let one = |index: &str| {
        index
            .parse()
            .ok()
            .and_then(|it| topic.partition(it))
            .ok_or_else(|| Problem::new(40402, "Partition not found."))
    };
    Ok(match rest {
        [] => {
            let entries = configs::describe(client, Kind::Topic, &[name.to_owned()], false)
                .await?
                .pop()
                .transpose()?
                .unwrap_or_default();
            json!({ "name": name, "configs": Value::from_iter(entries.into_iter().map(|it| (it.name, it.value))), "partitions": all() })
        }
        ["partitions"] => all(),
        ["partitions", index] => partition(one(index)?),
        ["partitions", index, "offsets"] => {
            let index = one(index)?.index;
            let at = async |spec| client.offsets(name, &[index], spec, false).await.map(|it| it[&index]);
            json!({ "beginning_offset": at(OffsetSpec::Earliest).await?, "end_offset": at(OffsetSpec::Latest).await? })
        }
        _ => return Err(Problem::no_route()),
    })
}

fn partition(it: &Partition) -> Value {
    let replica = |id: &i32| json!({ "broker": id, "leader": it.leader == Some(*id), "in_sync": it.in_sync_replicas.contains(id) });
    json!({ "partition": it.index, "leader": it.leader.unwrap_or(-1), "replicas": Value::from_iter(it.replicas.iter().map(replica)) })
}
