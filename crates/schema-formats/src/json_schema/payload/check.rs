//! Walks a value and the subschemas that apply to it, up to the first fault.

use std::collections::BTreeMap;

use super::reasons::{self, Fault};
use super::values;
use crate::budget::{BYTES_PER_STEP, Budget, Stop};
use crate::json_schema::documents::Identity;
use crate::json_schema::graph::{Children, Graph, ROOT};
use crate::json_schema::pattern::Matcher;
use crate::tree::Json;

/// The verdict of a reference is kept if it took so many steps. The branches of a recursive schema then share it.
const KEPT_FROM_STEPS: usize = 32;
/// Most memory of these verdicts, and what one takes.
const KEPT_BYTES: usize = 16 << 20;
const VERDICT_BYTES: usize = 128;

/// For each item or property, whether a subschema has applied to it. Empty unless an `unevaluated*` asks.
type Evaluated = Vec<bool>;
type Checked<T = ()> = Result<T, Fault>;

struct Check<'a> {
    graph: &'a Graph,
    budget: Budget,
    matcher: Matcher,
    kept: BTreeMap<(usize, Identity, bool), Checked<Evaluated>>,
    kept_bytes: usize,
    /// A limit that has ended the walk. No `not` or other branch can turn that into a pass.
    stop: Option<Stop>,
}

/// A subschema and the value that it applies to.
#[derive(Clone, Copy)]
struct Visit<'a> {
    id: usize,
    value: &'a Json,
    /// The subschemas around it, and the arrays and objects.
    depth: usize,
    level: usize,
    needs_evaluated: bool,
}

pub(super) fn check(graph: &Graph, value: &Json, budget: Budget) -> Result<(), Stop> {
    let (matcher, kept, kept_bytes, stop) = Default::default();
    let mut check = Check { graph, budget, matcher, kept, kept_bytes, stop };
    let checked = check.visit(Visit { id: ROOT, value, depth: 0, level: 0, needs_evaluated: false });
    check.stop.or_else(|| Some(reasons::mismatch(graph, value, checked.err()?))).map_or(Ok(()), Err)
}

impl Check<'_> {
    fn visit(&mut self, mut at: Visit<'_>) -> Checked<Evaluated> {
        let schema = &self.graph[at.id];
        self.own_keywords(at)?;
        let (count, unevaluated) = match at.value {
            Json::Array(items) => (items.len(), schema.one("unevaluatedItems")),
            Json::Object(members) => (members.len(), schema.one("unevaluatedProperties")),
            _ => (0, None),
        };
        at.needs_evaluated |= unevaluated.is_some();
        let mut evaluated = vec![false; if at.needs_evaluated { count } else { 0 }];
        self.spend(at, evaluated.len() / 16)?;
        match at.value {
            Json::Array(items) => self.items(at, items, &mut evaluated)?,
            Json::Object(members) => self.properties(at, members, &mut evaluated)?,
            _ => {}
        }
        for (keyword, children) in &schema.children {
            self.in_place(at, keyword, children, &mut evaluated)?;
        }
        if let Some(id) = unevaluated {
            for (child, _) in at.value.children().zip(&evaluated).filter(|it| !it.1) {
                self.visit(at.inner(id, child))?;
            }
            evaluated.fill(true);
        }
        Ok(evaluated)
    }

    fn own_keywords(&mut self, at: Visit<'_>) -> Checked {
        self.spend(at, 0)?;
        let schema = &self.graph[at.id];
        at.require(schema.constant != Some(false), "false")?;
        for (keyword, wanted) in &schema.values {
            let meets = match (*keyword, wanted, at.value) {
                ("pattern", Json::Text(pattern), Json::Text(text)) => self.matches(at, pattern, text)?,
                _ => values::meets(schema, (keyword, wanted), at.value, &mut self.budget.spent),
            };
            at.require(meets, keyword)?;
        }
        Ok(())
    }

    /// The keywords whose subschemas apply to the same value.
    fn in_place(
        &mut self,
        at: Visit<'_>,
        keyword: &'static str,
        children: &Children,
        evaluated: &mut Evaluated,
    ) -> Checked {
        match (keyword, children) {
            ("$ref", Children::One(id)) => merge(evaluated, self.reference(at.with(*id)))?,
            ("allOf", Children::List(ids)) => {
                for id in ids {
                    merge(evaluated, self.visit(at.with(*id)))?;
                }
            }
            ("anyOf" | "oneOf", Children::List(ids)) => {
                self.branches(at, keyword == "oneOf", ids, evaluated)?
            }
            ("not", Children::One(id)) => at.require(self.visit(at.with(*id)).is_err(), keyword)?,
            ("if", Children::One(id)) => {
                let holds = merge(evaluated, self.visit(at.with(*id))).is_ok();
                if let Some(id) = self.graph[at.id].one(if holds { "then" } else { "else" }) {
                    merge(evaluated, self.visit(at.with(id)))?;
                }
            }
            ("dependentSchemas", Children::Named(ids)) => {
                self.spend(at, ids.len())?;
                for (_, id) in ids.iter().filter(|it| values::member(at.value, it.0).is_some()) {
                    merge(evaluated, self.visit(at.with(*id)))?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reference(&mut self, at: Visit<'_>) -> Checked<Evaluated> {
        let (key, before) = ((at.id, at.value as Identity, at.needs_evaluated), self.budget.spent);
        if let Some(known) = self.kept.get(&key) {
            return known.clone();
        }
        let checked = self.visit(at);
        if self.budget.spent - before >= KEPT_FROM_STEPS {
            if self.kept_bytes > KEPT_BYTES {
                (self.kept, self.kept_bytes) = Default::default();
            }
            self.kept_bytes += VERDICT_BYTES + checked.as_ref().map_or(0, Vec::len);
            self.kept.insert(key, checked.clone());
        }
        checked
    }

    /// Of several faults, that of the branch which got furthest is most likely the intended one.
    fn branches(
        &mut self,
        at: Visit<'_>,
        is_exclusive: bool,
        ids: &[usize],
        evaluated: &mut Evaluated,
    ) -> Checked {
        let (mut fits, mut furthest) = (false, at.fault("anyOf"));
        let progress = |it: Fault| {
            (
                it.level,
                !["anyOf", "const"].contains(&it.keyword) && (it.keyword != "type" || it.level > at.level),
            )
        };
        for id in ids {
            match merge(evaluated, self.visit(at.with(*id))) {
                Ok(()) if is_exclusive && fits => return Err(at.fault("oneOf")),
                Ok(()) if !is_exclusive && evaluated.is_empty() => return Ok(()),
                Ok(()) => fits = true,
                Err(fault) if self.stop.is_some() || ids.len() == 1 => return Err(fault),
                Err(fault) if progress(fault) > progress(furthest) => furthest = fault,
                Err(_) => {}
            }
        }
        if fits { Ok(()) } else { Err(furthest) }
    }

    fn items(&mut self, at: Visit<'_>, items: &[Json], evaluated: &mut Evaluated) -> Checked {
        let schema = &self.graph[at.id];
        for (position, item) in items.iter().enumerate() {
            let Some(id) = schema.item(position) else { break };
            self.visit(at.inner(id, item))?;
            mark(evaluated, position);
        }
        let Some(id) = schema.one("contains") else { return Ok(()) };
        let mut count = 0.0;
        for (position, item) in items.iter().enumerate() {
            if self.visit(at.inner(id, item)).is_ok() {
                count += 1.0;
                mark(evaluated, position);
            }
        }
        let bound = |keyword| schema.value(keyword).and_then(Json::as_number::<f64>);
        at.require(count >= bound("minContains").unwrap_or(1.0), "minContains")?;
        at.require(bound("maxContains").is_none_or(|most| count <= most), "maxContains")
    }

    fn properties(
        &mut self,
        at: Visit<'_>,
        members: &[(String, Json)],
        evaluated: &mut Evaluated,
    ) -> Checked {
        let schema = &self.graph[at.id];
        let (named, patterns) = (schema.named("properties"), schema.named("patternProperties"));
        let (rest, names) = (schema.one("additionalProperties"), schema.one("propertyNames"));
        if named.is_empty() && patterns.is_empty() && rest.or(names).is_none() {
            return Ok(());
        }
        for (position, (key, value)) in members.iter().enumerate() {
            self.spend(at, key.len() / BYTES_PER_STEP)?;
            at.require(names.is_none_or(|id| self.allows_key(at.with(id), key)), "propertyNames")?;
            let mut is_known = false;
            if let Some(id) = named.get(key) {
                self.visit(at.inner(*id, value))?;
                is_known = true;
            }
            for (pattern, id) in patterns {
                if self.matches(at, pattern, key)? {
                    self.visit(at.inner(*id, value))?;
                    is_known = true;
                }
            }
            match rest.filter(|_| !is_known) {
                Some(id) if self.graph[id].constant == Some(false) => {
                    return Err(Fault { position, ..at.fault("additionalProperties") });
                }
                Some(id) => _ = self.visit(at.inner(id, value))?,
                None if !is_known => continue,
                None => {}
            }
            mark(evaluated, position);
        }
        Ok(())
    }

    /// The next key has the same address, so the verdicts about this one are dropped.
    fn allows_key(&mut self, at: Visit<'_>, key: &str) -> bool {
        let kept = (std::mem::take(&mut self.kept), self.kept_bytes);
        let checked = self.visit(at.inner(at.id, &key.into()));
        (self.kept, self.kept_bytes) = kept;
        checked.is_ok()
    }

    fn matches(&mut self, at: Visit<'_>, pattern: &str, text: &str) -> Checked<bool> {
        self.matcher.matches(pattern, text, &mut self.budget).map_err(|why| {
            self.stop.get_or_insert(Stop::mismatch(why.0));
            at.fault("pattern")
        })
    }

    /// Takes one step and `more`.
    fn spend(&mut self, at: Visit<'_>, more: usize) -> Checked {
        self.budget.spent += more;
        if self.stop.is_none() {
            self.stop = self.budget.enter(at.depth).err();
        }
        at.require(self.stop.is_none(), "false")
    }
}

impl Visit<'_> {
    fn with(self, id: usize) -> Self {
        Self { id, depth: self.depth + 1, ..self }
    }

    fn inner(self, id: usize, value: &Json) -> Visit<'_> {
        Visit { id, value, depth: self.depth + 1, level: self.level + 1, needs_evaluated: false }
    }

    fn fault(self, keyword: &'static str) -> Fault {
        Fault { id: self.id, keyword, value: self.value, level: self.level, position: 0 }
    }

    fn require(self, holds: bool, keyword: &'static str) -> Checked {
        if holds { Ok(()) } else { Err(self.fault(keyword)) }
    }
}

fn merge(evaluated: &mut Evaluated, checked: Checked<Evaluated>) -> Checked {
    checked.map(|more| evaluated.iter_mut().zip(more).for_each(|(it, also)| *it |= also))
}

fn mark(evaluated: &mut Evaluated, position: usize) {
    if let Some(it) = evaluated.get_mut(position) {
        *it = true;
    }
}
