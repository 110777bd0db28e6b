//! What `milena dev` prints on standard output, for a person or as lines of JSON.

use milena_admin::counted;
use milena_admin::failure::{Failure, Outcome};
use milena_tool_common::output::{printable, say};
use serde_json::json;

use super::DevArgs;
use super::input::USAGE;
use super::local_cluster::{Done, LocalCluster};
use crate::port::{LOOPBACK, Port};

/// Prints the addresses of a cluster that is ready.
pub fn announce(cluster: &LocalCluster, args: &DevArgs) -> Outcome {
    if args.json {
        return say(format_args!("{}", addresses(cluster)));
    }
    let (bootstrap, ports) = (&cluster.nodes.access.bootstrap, &cluster.proxy.ports);
    let (brokers, all) = (counted(bootstrap.len(), "broker"), bootstrap.join(","));
    let (console, registry, records) = (url(&ports.console), url(&ports.registry), url(&ports.records));
    let directory = cluster.directory.path.display();
    let fate = if cluster.directory.is_kept() { "kept" } else { "removed" };
    let (topic, creation) = match args.topics.first() {
        Some(topic) => (topic.name.as_str(), String::new()),
        None => ("greetings", format!("  milena topic create greetings -b {all}\n")),
    };
    say(format_args!(
        "Ready: {brokers}.

  bootstrap servers  {all}
  console            {console}
  schema registry    {registry}
  records over HTTP  {records}
  data and logs      {directory} ({fate} at the end)

In another terminal:

{creation}  echo hello | milena produce {topic} -b {all}
  milena consume {topic} --from-beginning -b {all}

Here you can type {USAGE}. Ctrl-C ends the cluster."
    ))
}

/// Prints the one line that answers a line of input.
pub fn answer(answer: Outcome<Done>, is_json: bool) -> Outcome {
    let line = match (answer, is_json) {
        (Ok(Done { message, node }), true) => {
            json!({"ok": true, "message": message, "node": node}).to_string()
        }
        (Ok(done), false) => done.message,
        (Err(Failure::Said { what, .. }), true) => json!({"ok": false, "error": what}).to_string(),
        (Err(Failure::Said { what, .. }), false) => {
            format!("error: {}", printable(&what.replace('\n', " | ")))
        }
        (Err(other), _) => return Err(other),
    };
    say(format_args!("{line}"))
}

fn addresses(cluster: &LocalCluster) -> serde_json::Value {
    let nodes = (1..).zip(&cluster.nodes.places).zip(&cluster.http_ports).map(|((id, place), ports)| {
        json!({
            "id": id,
            "bootstrap": place.address(),
            "registry": url(&ports.registry),
            "http": url(&ports.records),
            "console": url(&ports.console),
            "log": place.log.to_string_lossy(),
        })
    });
    let nodes: Vec<_> = nodes.collect();
    json!({
        "bootstrap": cluster.nodes.access.bootstrap.join(","),
        "registry": url(&cluster.proxy.ports.registry),
        "http": url(&cluster.proxy.ports.records),
        "console": url(&cluster.proxy.ports.console),
        "nodes": nodes,
        "logs": cluster.directory.path.to_string_lossy(),
    })
}

fn url(port: &Port) -> String {
    format!("http://{LOOPBACK}:{port}")
}
