//! The processors of a topology, which Kafka Streams sends from 4.4 on.

use std::fmt;

use milena_wire::Text;
use milena_wire::streams_group_describe::{DescribedGroup, TopologyDescriptionNode};

use super::sorted;

/// The status of a description that the broker could not read.
const STATUS_ERROR: i8 = 2;

/// What a cluster knows of an application's processors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Processors {
    /// No member has sent them, or they were not asked for.
    Absent,
    /// The broker could not read them.
    Failed,
    /// The subtopologies, then the global stores.
    Known(Vec<ProcessorGraph>),
}

/// The processors of a subtopology. They print as `Topology.describe()` of Kafka Streams does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessorGraph {
    /// Id of the subtopology. Global stores are numbered after the subtopologies.
    pub id: String,
    /// Whether it fills a global store, which has no tasks.
    pub is_global: bool,
    /// In the application's order.
    pub nodes: Vec<Node>,
}

/// One step of a subtopology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub name: String,
    /// What it does.
    pub kind: NodeKind,
    /// The nodes that get its records.
    pub successors: Vec<String>,
}

/// What a node does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeKind {
    /// Reads these topics.
    Source(Vec<String>),
    /// Processes records with these state stores.
    Processor(Vec<String>),
    /// Writes this topic, or one that it chooses for each record.
    Sink(Option<String>),
}

impl Processors {
    pub(super) fn of(group: &DescribedGroup) -> Self {
        let Some(all) = &group.topology_description else {
            return if group.topology_description_status == STATUS_ERROR {
                Self::Failed
            } else {
                Self::Absent
            };
        };
        let subtopologies = all.subtopologies.iter().map(|it| ProcessorGraph {
            id: it.subtopology_id.to_string(),
            is_global: false,
            nodes: it.nodes.iter().map(node).collect(),
        });
        let stores = all.global_stores.iter().zip(all.subtopologies.len()..).map(|(it, id)| ProcessorGraph {
            id: id.to_string(),
            is_global: true,
            nodes: vec![node(&it.source), node(&it.processor)],
        });
        Self::Known(subtopologies.chain(stores).collect())
    }
}

fn node(it: &TopologyDescriptionNode) -> Node {
    let kind = match it.node_type {
        1 => NodeKind::Source(sorted(&it.source_topics)),
        3 => NodeKind::Sink(it.sink_topic.as_ref().map(Text::to_string)),
        _ => NodeKind::Processor(sorted(&it.stores)),
    };
    Node { name: it.name.to_string(), kind, successors: sorted(&it.successors) }
}

impl fmt::Display for ProcessorGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let note = if self.is_global { " for global store (will not generate tasks)" } else { "" };
        writeln!(f, "   Sub-topology: {}{note}", self.id)?;
        let listed = |names: &[String]| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        for Node { name, kind, successors } in &self.nodes {
            match kind {
                NodeKind::Source(topics) => {
                    writeln!(f, "    Source: {name} (topics: [{}])", topics.join(", "))
                }
                NodeKind::Processor(stores) => {
                    writeln!(f, "    Processor: {name} (stores: [{}])", stores.join(", "))
                }
                NodeKind::Sink(topic) => {
                    writeln!(f, "    Sink: {name} (topic: {})", topic.as_deref().unwrap_or("null"))
                }
            }?;
            if !matches!(kind, NodeKind::Sink(_)) {
                writeln!(f, "      --> {}", listed(successors))?;
            }
            if !matches!(kind, NodeKind::Source(_)) {
                let before = self.nodes.iter().filter(|it| it.successors.contains(name));
                let mut before: Vec<_> = before.map(|it| it.name.clone()).collect();
                before.sort();
                writeln!(f, "      <-- {}", listed(&before))?;
            }
        }
        Ok(())
    }
}
