//! What the files ask for. This file picks the resources out of the documents; `topic` and `user` read their `spec`.

pub mod kustomization;
mod secret;
mod templates;
#[cfg(test)]
mod tests;
mod topic;
mod unread;
mod user;
mod yaml;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

pub use secret::SecretRef;
pub use topic::Topic;
pub use unread::is_program;
use unread::{Content, Unread};
pub use user::{QUOTAS, User};
use yaml::Node;

use crate::findings::{Findings, Place, Remark};

/// IBM Event Streams has Strimzi's resources under another name.
const GROUPS: [&str; 2] = ["kafka.strimzi.io", "eventstreams.ibm.com"];
const VERSIONS: [&str; 4] = ["v1", "v1beta2", "v1beta1", "v1alpha1"];
/// Strimzi's kinds that are skipped. Any other is a mistake: `--prune` would delete the topic of a misspelt kind.
const OTHER_KINDS: [&str; 9] = [
    "Kafka",
    "KafkaBridge",
    "KafkaConnect",
    "KafkaConnectS2I",
    "KafkaConnector",
    "KafkaMirrorMaker",
    "KafkaMirrorMaker2",
    "KafkaNodePool",
    "KafkaRebalance",
];
const OWN_KINDS: [&str; 2] = ["KafkaTopic", "KafkaUser"];
const CLUSTER_LABEL: &str = "strimzi.io/cluster";
/// The annotations by which Strimzi or kustomize leaves a resource alone: name, value, and whether they hold for users.
const PAUSES: [(&str, &str, bool); 3] = [
    ("strimzi.io/pause-reconciliation", "true", true),
    ("strimzi.io/managed", "false", false),
    (LOCAL_CONFIG, "true", true),
];
const LOCAL_CONFIG: &str = "config.kubernetes.io/local-config";
/// Fields of `spec` that charts often leave empty. They ask for nothing then, but nothing of them is removed either.
const SECTIONS: [&str; 3] = ["config", "authorization", "quotas"];

/// What one file has that concerns other files.
#[derive(Default)]
pub struct Summary {
    /// The first of its topics and users.
    pub resource: Option<Place>,
    /// The first of its Secrets.
    pub secret: Option<Place>,
    /// The paths that it lists, if it is a kustomization.
    pub listed: Option<Vec<(String, Place)>>,
}

/// The resources of all files.
#[derive(Default)]
pub struct Manifests {
    /// By the name of the topic.
    pub topics: BTreeMap<String, Topic>,
    /// By the name of the resource.
    pub users: BTreeMap<String, User>,
    /// Topics whose resources say that they are to be left alone.
    pub paused_topics: BTreeSet<String>,
    /// As `paused_topics`, for users.
    pub paused_users: BTreeSet<String>,
    /// How many resources of each other kind there are.
    pub skipped: BTreeMap<String, usize>,
    /// Only resources with this value of `strimzi.io/cluster` count, and those without the label.
    cluster: Option<String>,
    /// The values of that label so far.
    clusters: BTreeSet<String>,
    /// By the name of each KafkaTopic: its namespace, the name of its topic, and its place.
    topic_resources: BTreeMap<String, Vec<(Option<String>, String, Place)>>,
    secrets: Vec<Node>,
    unread: Vec<Unread>,
}

impl Manifests {
    pub fn of_cluster(cluster: Option<String>) -> Self {
        Self { cluster, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.topics.len() + self.users.len() + self.paused_topics.len() + self.paused_users.len() == 0
    }

    /// Adds the resources of a file, and finds the first mistake in each.
    pub fn read(&mut self, file: &str, text: &str, findings: &mut Findings) -> Summary {
        let (before, mut summary) = (findings.mistakes.len(), Summary::default());
        let documents = match templates::ytt_line(text) {
            Some(line) => Err(Place { file: file.into(), line }
                .remark("this is a template of ytt; render it first: ytt -f FOLDER | milena apply -")),
            None => yaml::check_encoding(file, text).and_then(|()| yaml::parse(file, text)),
        };
        match documents {
            Ok(documents) => {
                let resources = Vec::from_iter(documents.iter().flat_map(items).filter(|it| !it.is_null()));
                if resources.is_empty() {
                    self.pass_over_empty(format!("{file} is empty"));
                }
                for resource in resources {
                    let added = self.add(resource, &mut summary, &mut findings.warnings);
                    findings.mistakes.extend(added.err());
                }
            }
            Err(mistake) => findings.mistakes.push(mistake),
        }
        let Some(first) = findings.mistakes.get_mut(before) else { return summary };
        if text.contains("{{") {
            first.text += "; if this is a template, render it first: helm template CHART | milena apply -";
        } else if let Some(line) = text.lines().position(|it| it.contains('\u{a0}')) {
            first.text += &format!("; line {} has a no-break space, which is no blank in YAML", line + 1);
        }
        summary
    }

    fn add(
        &mut self,
        resource: &Node,
        summary: &mut Summary,
        warnings: &mut Vec<Remark>,
    ) -> Result<(), Remark> {
        if matches!(*resource.value, yaml::Value::Map(_)) {
            resource.entries()?;
        }
        if kustomization::is_one(resource) {
            let paths = kustomization::resources(resource, self.cluster.is_some())?;
            summary.listed.get_or_insert_default().extend(paths);
            *self.skipped.entry("Kustomization".to_owned()).or_default() += 1;
            return Ok(());
        }
        let version = resource.get("apiVersion").map(Node::text).transpose()?;
        let is_strimzi = version.is_some_and(|it| it.starts_with(GROUPS[0]));
        let Some(kind) = resource.get("kind") else {
            if is_strimzi || resource.get("spec").is_some() {
                return Err(resource.place.remark("the resource lacks kind"));
            }
            if summary.resource.is_some() && unread::is_piece(resource) {
                return Err(resource.place.remark("this is a piece of a resource; remove the --- before it"));
            }
            warnings.push(resource.place.remark("skipped, because it has no kind"));
            self.pass_over_kindless(resource);
            return Ok(());
        };
        match kind.text()? {
            own if OWN_KINDS.contains(&own) => {
                summary.resource.get_or_insert_with(|| resource.place.clone());
                return self.add_own(resource, own, warnings);
            }
            "Secret" if is_local(resource) => {
                self.note_secret(resource, "this Secret is marked as local-config")
            }
            "Secret" => {
                summary.secret.get_or_insert_with(|| resource.place.clone());
                self.note_secret(resource, "this Secret does not match in name, namespace or key");
                self.secrets.push(resource.clone());
            }
            other if is_strimzi && !OTHER_KINDS.contains(&other) => {
                return Err(kind.mistake(&format!("cannot be {other:?}; write KafkaTopic or KafkaUser")));
            }
            "Template" if has_own(resource, "objects") => {
                return Err(kind.mistake("is Template; render it first: oc process -f FILE | milena apply -"));
            }
            _ if has_own(resource, "items") => {
                return Err(kind.mistake("must be List, outside of other lists, for the items to be applied"));
            }
            other => {
                self.pass_over_kind(resource, other)?;
                *self.skipped.entry(other.to_owned()).or_default() += 1;
            }
        }
        Ok(())
    }

    fn add_own(&mut self, resource: &Node, kind: &str, warnings: &mut Vec<Remark>) -> Result<(), Remark> {
        let resource = &Node::named(kind, resource);
        check_frame(resource)?;
        let metadata = resource.require("metadata")?;
        if !self.is_selected(metadata, warnings)? {
            *self.skipped.entry(format!("{kind} of another cluster")).or_default() += 1;
            return Ok(());
        }
        let spec = resource.get("spec");
        let is_topic = kind == "KafkaTopic";
        let named = match spec.and_then(|it| it.given("topicName")).filter(|_| is_topic) {
            Some(name) => name,
            None => metadata.require("name")?,
        };
        let name = named.identifier()?.to_owned();
        let status = resource.get("status");
        // Strimzi refuses a new name too. Here it would make a second topic, and --prune would delete the first.
        if let Some(former) = status.and_then(|it| it.get("topicName")).filter(|it| it.text() != Ok(&name)) {
            let text = format!("is {} in status, and Kafka cannot rename a topic to {name}", former.text()?);
            return Err(former.mistake(&text));
        }
        if spec.is_none() {
            let why = format!("this {kind} has no spec, like a patch or a file that was cut off");
            self.pass_over(&resource.place, &why, Content::SpecOf(name.clone()));
        }
        if let Some(empty) = SECTIONS.iter().find_map(|name| spec?.given(name).filter(|it| it.is_null())) {
            self.pass_over(
                &empty.place,
                &format!("{} has no value", empty.name),
                Content::SpecOf(name.clone()),
            );
        }
        if let Some(field) = pause(metadata, is_topic)? {
            warnings.push(field.mistake(&format!("is set, so {name} is left as it is")));
            if is_topic { &mut self.paused_topics } else { &mut self.paused_users }.insert(name);
        } else if !is_topic {
            let user = User::read(named, resource, warnings)?;
            insert(&mut self.users, name, user, |it| &it.place, User::is_like)?;
        } else if milena_metadata::names::is_internal(&name) {
            warnings.push(named.place.remark(format!("{name} is skipped: the brokers manage it")));
        } else {
            self.check_not_patched(metadata, &name)?;
            let topic = Topic::read(named, spec, warnings)?;
            insert(&mut self.topics, name, topic, |it| &it.place, Topic::is_like)?;
        }
        Ok(())
    }

    /// A patch lacks the `topicName` of its resource, so it would make a second topic with the resource's name.
    fn check_not_patched(&mut self, metadata: &Node, topic: &str) -> Result<(), Remark> {
        let Some(named) = metadata.get("name") else { return Ok(()) };
        let (name, namespace) = (named.text()?, secret::namespace(metadata));
        let namesakes = self.topic_resources.entry(name.to_owned()).or_default();
        for (other_namespace, other, place) in &*namesakes {
            let is_same = namespace.zip(other_namespace.as_deref()).is_none_or(|(one, other)| one == other);
            if is_same && (topic == name) != (other == name) {
                return Err(named
                    .place
                    .remark(format!("{name} is defined with another topicName at {place}")));
            }
        }
        namesakes.push((namespace.map(str::to_owned), topic.to_owned(), named.place.clone()));
        Ok(())
    }

    fn is_selected(&mut self, metadata: &Node, warnings: &mut Vec<Remark>) -> Result<bool, Remark> {
        let Some(label) = metadata.get_in("labels", CLUSTER_LABEL)? else { return Ok(true) };
        if let Some(wanted) = &self.cluster {
            return Ok(wanted == label.identifier()?);
        }
        let Ok(cluster) = label.text() else { return Ok(true) };
        if self.clusters.insert(cluster.to_owned()) && self.clusters.len() > 1 {
            let text =
                format!("names a further cluster, {cluster}; all are applied unless --cluster selects one");
            warnings.push(label.mistake(&text));
        }
        Ok(true)
    }
}

/// The resources of a document: itself, or the items of a list.
fn items(document: &Node) -> &[Node] {
    let is_list = document.get("kind").is_some_and(|it| it.text().is_ok_and(|it| it.ends_with("List")));
    if document.get("kind").is_some_and(|it| it.text() == Ok("List")) && document.get("items").is_none() {
        return &[];
    }
    let list = document.get("items").filter(|_| is_list && document.entries().is_ok()).unwrap_or(document);
    list.list().unwrap_or(std::slice::from_ref(document))
}

/// Whether kustomize leaves this resource out of its output.
fn is_local(resource: &Node) -> bool {
    let annotation = resource.get("metadata").and_then(|it| it.get("annotations")?.get(LOCAL_CONFIG));
    annotation.is_some_and(|it| it.text() != Ok("false"))
}

/// Whether a list in this field has a topic or a user.
fn has_own(resource: &Node, field: &str) -> bool {
    resource.get(field).map_or(&[][..], items).iter().any(unread::has_own_kind)
}

/// Checks all of a resource but its `spec`.
fn check_frame(resource: &Node) -> Result<(), Remark> {
    let version = resource.require("apiVersion")?;
    let text = version.text()?;
    if !text.split_once('/').is_some_and(|(group, it)| GROUPS.contains(&group) && VERSIONS.contains(&it)) {
        let known = format!("{}/{}", GROUPS[0], VERSIONS.join(", "));
        return Err(version.mistake(&format!("cannot be {text:?}; known are {known}")));
    }
    resource.allow_only(&["apiVersion", "kind", "metadata", "spec", "status"])?;
    // Kubernetes has many fields here that mean nothing to a broker. These show a wrong indentation.
    let of_spec = |it: &&Node| {
        &*it.name == "spec" || [&topic::FIELDS, &user::FIELDS].iter().any(|all| all.contains(&&*it.name))
    };
    match resource.require("metadata")?.entries()?.iter().find(of_spec) {
        Some(field) => Err(field.mistake("is not a field of metadata; check the indentation")),
        None => Ok(()),
    }
}

/// The field by which a resource is left alone. Kubernetes still lists a deleted resource while a finalizer holds it.
fn pause(metadata: &Node, is_topic: bool) -> Result<Option<&Node>, Remark> {
    for (name, value, _) in PAUSES.iter().filter(|it| is_topic || it.2) {
        if let Some(annotation) = metadata.get_in("annotations", name)?
            && annotation.identifier().and(annotation.scalar())?.eq_ignore_ascii_case(value)
        {
            return Ok(Some(annotation));
        }
    }
    Ok(metadata.get("deletionTimestamp"))
}

/// Two resources may have one name only if they agree.
fn insert<T>(
    all: &mut BTreeMap<String, T>,
    name: String,
    new: T,
    place: fn(&T) -> &Place,
    agree: fn(&T, &T) -> bool,
) -> Result<(), Remark> {
    match all.entry(name) {
        Entry::Vacant(free) => _ = free.insert(new),
        Entry::Occupied(known) if agree(known.get(), &new) => {}
        Entry::Occupied(known) => {
            let text = format!("{} is defined differently at {}", known.key(), place(known.get()));
            return Err(place(&new).remark(text));
        }
    }
    Ok(())
}
