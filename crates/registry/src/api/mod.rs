//! Confluent's API as a function of the state. The routes below `/milena` are for Milena's own tools.

mod compatibility;
mod configure;
mod delete;
mod draft;
mod ids;
pub(crate) mod import;
mod register;
mod rights;
mod subjects;
mod target;

use milena_bug_switches::{Bug, is_on};
use milena_reports::registry::{RegistryRequest, RegistryResponse};
use milena_schema_formats::Format;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::entry::to_json;
use crate::stored::record::Kind;
use crate::stored::{Command, Record};
use crate::{Code, ParsedSchemas, Policy, Refusal, Registry, subject};
pub use rights::Need;
use target::Target;

/// The path to which [`crate::transfer::Item`]s are posted.
pub const IMPORT_PATH: &str = "/milena/import";

/// What an answer depends on.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    /// The state.
    pub registry: &'a Registry,
    /// Saves work.
    pub parsed: &'a ParsedSchemas,
    /// The broker's settings.
    pub policy: &'a Policy,
    /// Whether the client has a permission.
    pub may: &'a dyn Fn(Need<'_>) -> bool,
    /// Milliseconds since 1970.
    pub now_ms: i64,
}

/// The result of a request.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// It holds once the command, if there is one, has been applied.
    pub response: RegistryResponse,
    /// The change.
    pub command: Option<Command>,
    /// Changes of a new version that pass, although readers may get wrong values.
    pub warnings: Vec<String>,
    /// How recent the state must be.
    pub recency: Recency,
}

/// How recent a state must be for a response to hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recency {
    /// The schema of an id is the same in every state that has it.
    Any,
    /// A node without a majority may send what it knows.
    Preferred,
    /// The response says that something does not exist, or allows a change.
    Required,
}

/// Answers a request. It may take long, since it parses and compares schemas.
pub fn answer(situation: Situation<'_>, request: &RegistryRequest) -> Outcome {
    let target = Target::parse(&request.target);
    let mut call = Call {
        at: situation,
        target: &target,
        body: &request.body,
        records: Vec::new(),
        warnings: Vec::new(),
        recency: if request.method == "GET" { Recency::Preferred } else { Recency::Required },
    };
    match call.route(&request.method) {
        Ok(body) => {
            let records = Vec::from_iter(call.records.into_iter().map(|it| Record { kind: Some(it) }));
            let command =
                (!records.is_empty()).then(|| Command { revision: situation.registry.revision(), records });
            let response = RegistryResponse { status: if body.is_empty() { 204 } else { 200 }, body };
            Outcome { response, command, warnings: call.warnings, recency: call.recency }
        }
        Err(refusal) => refusal.into(),
    }
}

/// Whether a request is quickly answered, and mostly with [`Recency::Any`].
pub fn is_quick(request: &RegistryRequest) -> bool {
    let target = Target::parse(&request.target);
    let is_by_id =
        matches!(target.path()[..], ["schemas", "ids" | "guids", _] | ["schemas", "ids", _, "schema"]);
    request.method == "GET"
        && (is_by_id && target.text("format").is_none() || constant(&target.path()).is_some())
}

impl From<Refusal> for Outcome {
    fn from(refusal: Refusal) -> Self {
        let is_about_request = matches!(refusal.code, Code::BadRequest | Code::WrongMethod | Code::NoRoute);
        let recency =
            if is_about_request || is_on(Bug::MissSchemasLocally) { Recency::Any } else { Recency::Required };
        Self { response: refusal.into(), command: None, warnings: Vec::new(), recency }
    }
}

/// The body of a response.
type Reply = Result<String, Refusal>;

/// A request that is being answered.
struct Call<'a> {
    at: Situation<'a>,
    target: &'a Target,
    body: &'a str,
    records: Vec<Kind>,
    warnings: Vec<String>,
    recency: Recency,
}

impl Call<'_> {
    fn route(&mut self, method: &str) -> Reply {
        let (registry, target) = (self.at.registry, self.target);
        let named = |name: &str| registry.without_alias(subject::within(&target.context, name));
        let scope = |name: &[&str]| subject::within(&target.context, name.first().unwrap_or(&""));
        let path = target.path();
        if let Some(body) =
            constant(&path).filter(|_| method == "GET" || (method == "POST" && path.is_empty()))
        {
            self.recency = Recency::Any;
            return Ok(body);
        }
        match (method, &path[..]) {
            ("GET", ["schemas"]) => self.schemas(),
            ("GET", ["schemas", "ids", id, rest @ ..]) => self.by_id(id, rest),
            ("GET", ["schemas", "guids", guid, rest @ ..]) => self.by_guid(guid, rest),
            ("GET", ["subjects"]) => self.subjects(),
            ("POST", ["subjects", name]) => self.look_up(&named(name)),
            ("DELETE", ["subjects", name]) => self.delete_subject(&named(name)),
            ("GET", ["subjects", name, "metadata"]) => self.by_metadata(&named(name)),
            ("GET", ["subjects", name, "versions"]) => self.versions(&named(name)),
            ("POST", ["subjects", name, "versions"]) => self.register(&named(name)),
            ("GET", ["subjects", name, "versions", number, rest @ ..]) => {
                self.by_version(&named(name), number, rest)
            }
            ("DELETE", ["subjects", name, "versions", number]) => self.delete_version(&named(name), number),
            ("POST", ["compatibility", "subjects", name, "versions", number @ ..]) if number.len() < 2 => {
                self.test(&named(name), number.first().copied())
            }
            (_, ["config", name @ ..]) if name.len() < 2 => self.config(method, &scope(name)),
            (_, ["mode", name @ ..]) if name.len() < 2 => self.mode(method, &scope(name)),
            ("GET", ["contexts"]) => self.contexts(),
            ("DELETE", ["contexts", name]) => self.delete_context(&subject::context_named(name)),
            ("GET", ["milena", "subjects", name @ ..]) => self.overview(name.first().map(|it| named(it))),
            ("GET", ["milena", "export"]) => self.export(),
            ("POST", ["milena", "import"]) => self.import(),
            (
                _,
                []
                | ["schemas" | "subjects" | "contexts"]
                | ["schemas", "ids" | "guids" | "types", ..]
                | ["subjects", _]
                | ["subjects", _, "versions" | "metadata"]
                | ["subjects", _, "versions", _]
                | ["compatibility", "subjects", _, "versions", ..],
            ) => Err(wrong_method()),
            _ => Err(no_route()),
        }
    }

    fn read<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        match self.body.trim_start_matches('\u{feff}').trim() {
            "" | "null" => Err(Code::NoBody.because("the request needs a body")),
            body if !body.starts_with('{') => Err(Code::BadRequest.because("the body must be a JSON object")),
            body => serde_json::from_str(body)
                .map_err(|it| Code::BadRequest.because(format!("the body is not valid: {it}"))),
        }
    }

    fn check_space(&self, bytes: usize) -> Result<(), Refusal> {
        match self.at.registry.bytes() + bytes <= self.at.policy.max_bytes {
            true => Ok(()),
            false => Err(Code::NotPermitted.because(
                "the registry is full; delete subjects permanently, or raise milena.registry.max.bytes",
            )),
        }
    }
}

/// The answers that do not depend on the state.
fn constant(path: &[&str]) -> Option<String> {
    Some(match path {
        [] => "{}".to_owned(),
        ["schemas", "types"] => to_json(&Format::ALL.map(Format::name)),
        // Confluent's serializers ask for these first.
        ["associations", ..] => "[]".to_owned(),
        ["v1", "metadata", "version"] => json!({ "version": milena_levels::RELEASE }).to_string(),
        _ => return None,
    })
}

fn no_route() -> Refusal {
    Code::NoRoute.because("HTTP 404 Not Found")
}

fn wrong_method() -> Refusal {
    Code::WrongMethod.because("HTTP 405 Method Not Allowed")
}
