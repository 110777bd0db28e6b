//! Checks payloads with the crate `boon`.
//!
//! boon has no limits of its own, so it gets a value only after its work on that value has been estimated.

mod decimals;
mod defaults;
mod export;
mod reasons;
mod work;

use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::Value;

use super::graph::{Graph, ROOT};
use super::pattern;
use crate::Invalid;
use crate::budget::shortened;
pub(super) use defaults::with_defaults;
use work::Costs;

/// The name of the exported document. It is never opened.
const ADDRESS: &str = "milena://export/";
/// The time of boon's compiler grows with the square of the subschemas that are new in one call. Those without
/// references get a call each, and only their memory is limited.
const MAX_REFERRING: usize = 20_000;
const MAX_SELF_CONTAINED: usize = 100_000;
/// Most memory for the compiled patterns of a schema, as [`pattern::compile`] estimates it.
const MAX_PATTERN_BYTES: usize = 256 << 20;
/// Most steps of a check that tells where the fault is. boon keeps a path for each step that fails.
const MAX_EXPLAINED_STEPS: usize = 100_000;

pub(super) struct Validator {
    schemas: Schemas,
    /// Tells only whether a value is valid, which is faster.
    verdict: SchemaIndex,
    explanation: SchemaIndex,
    costs: Costs,
}

impl Validator {
    pub fn compile(graph: &Graph) -> Result<Self, Invalid> {
        let compiled =
            check_patterns(graph).and_then(|()| Self::with_boon(graph).map_err(|it| format!("{it:#}")));
        compiled.map_err(|reason| Invalid(format!("the schema cannot check values: {reason}")))
    }

    pub fn check(&self, graph: &Graph, payload: &[u8]) -> Result<(), Invalid> {
        let value: Value = serde_json::from_slice(payload).map_err(|error| reasons::syntax(&error))?;
        let steps = self
            .costs
            .steps(graph, &value, payload.len())
            .map_err(|it| it.refusal("the check of the value"))?;
        match self.schemas.validate(&value, self.verdict) {
            Ok(()) => Ok(()),
            Err(_) if steps > MAX_EXPLAINED_STEPS => Err(Invalid(format!(
                "$: it does not fit the schema, and finding the place takes more than {MAX_EXPLAINED_STEPS} steps"
            ))),
            Err(_) => {
                self.schemas.validate(&value, self.explanation).map_err(|error| reasons::mismatch(&error))
            }
        }
    }

    fn with_boon(graph: &Graph) -> Result<Self, Box<dyn std::error::Error>> {
        let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
        // boon's own loader reads files. This one knows no scheme.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(boon::Draft::V2020_12);
        compiler.enable_format_assertions();
        decimals::FORMATS.into_iter().for_each(|it| compiler.register_format(it));
        let document = export::document(graph)?;
        if document.referring > MAX_REFERRING || document.self_contained.len() > MAX_SELF_CONTAINED {
            let limits =
                format!("{MAX_REFERRING} subschemas with references, or {MAX_SELF_CONTAINED} without");
            return Err(format!("it has more than {limits}").into());
        }
        compiler.add_resource(ADDRESS, document.json)?;
        let mut compile =
            |pointer: &str| compiler.compile(&format!("{ADDRESS}{pointer}"), &mut schemas).map_err(Box::new);
        for pointer in &document.self_contained {
            compile(pointer)?;
        }
        let (explanation, verdict) = (compile(&export::pointer(ROOT))?, compile(export::VERDICT)?);
        Ok(Self { schemas, verdict, explanation, costs: Costs::new(graph, document.definitions) })
    }
}

fn check_patterns(graph: &Graph) -> Result<(), String> {
    let mut total_bytes = 0;
    for subschema in graph {
        for text in
            subschema.texts("pattern").chain(subschema.named("patternProperties").keys().map(String::as_str))
        {
            let (Some(_), bytes) = pattern::compile(text) else {
                let text = shortened(text);
                return Err(format!(
                    "the pattern `{text}` is too large, or has look-around or other unsupported syntax"
                ));
            };
            total_bytes += bytes;
            if total_bytes > MAX_PATTERN_BYTES {
                return Err(format!("its patterns take more than {MAX_PATTERN_BYTES} bytes"));
            }
        }
    }
    Ok(())
}
