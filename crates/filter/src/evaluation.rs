//! Evaluates a condition on one record. An answer is true, false or unknown, as in SQL: a part that cannot be decoded
//! matters only if the other conditions leave the answer open.

use std::cell::{Cell, OnceCell};
use std::cmp::Ordering;

use milena_records::{Record, RecordHeader};
use milena_schema_formats::RecordPart::{self, Key, Value};

use crate::condition::{Condition, FIELDS, Operand, Path, Segment, Selector};
use crate::json::PlainName;
use crate::pattern::Pattern;
use crate::scalar::{Number, Scalar, as_text};
use crate::{Shown, header_number, json};

/// The work for one record, in bytes that are read.
const BUDGET: usize = 128 << 20;
/// What a step to another node counts for.
const STEP_COST: usize = 32;
/// What a byte counts for when two documents are compared, which takes their trees.
const TREE_COST: usize = 512;
/// Steps within each other, which use the stack.
const MAX_DEPTH: usize = 128;
/// How often paths enter a string that holds JSON, and what a byte of it counts for: its copy is kept.
const MAX_EMBEDDED: usize = 128;
const EMBEDDED_COST: usize = 8;
const TOO_MUCH_WORK: &str = "the filter takes too much work for this record";

/// The error says why it is unknown.
type Answer<'a> = Result<bool, &'a str>;
/// Is asked of one node after the other, until it holds for one.
type Question<'q, 'a> = &'q mut dyn FnMut(Node<'a>) -> Answer<'a>;

#[derive(Clone, Copy)]
enum Node<'a> {
    Record,
    Headers,
    /// A key or value that is not decoded yet.
    Part(RecordPart, &'a [u8]),
    Undecodable(&'a [u8], &'a str),
    Bytes(&'a [u8]),
    Json {
        text: &'a str,
        is_protobuf: bool,
    },
    Integer(i64),
    Timestamp,
    Constant(&'a Scalar<'static>),
}

const NULL: Node<'_> = Node::Json { text: "null", is_protobuf: false };

struct Evaluation<'a> {
    topic: &'a str,
    partition: i32,
    record: &'a Record<'a>,
    show: &'a dyn Fn(RecordPart) -> Shown,
    shown: &'a [OnceCell<Shown>; 2],
    /// The JSON from within strings.
    embedded: &'a OnceCell<Vec<OnceCell<String>>>,
    spent: Cell<usize>,
    depth: Cell<usize>,
}

pub(crate) fn evaluate(
    condition: &Condition,
    (topic, partition, record): (&str, i32, &Record<'_>),
    show: &dyn Fn(RecordPart) -> Shown,
) -> Result<bool, String> {
    let (shown, embedded, spent, depth) = Default::default();
    let evaluation =
        Evaluation { topic, partition, record, show, shown: &shown, embedded: &embedded, spent, depth };
    evaluation.holds(condition, Node::Record).map_err(str::to_owned)
}

impl<'a> Evaluation<'a> {
    fn holds(&self, condition: &'a Condition, current: Node<'a>) -> Answer<'a> {
        self.spend(0)?;
        let fails = |it| self.holds(it, current).map(|holds| !holds);
        match condition {
            Condition::Any(all) => any(all, |it| self.holds(it, current)),
            Condition::All(all) => any(all, fails).map(|fails| !fails),
            Condition::Not(inner) => fails(inner),
            Condition::Exists(path) => self.follow(path, current, &mut |_| Ok(true)),
            Condition::IsNull(path) => {
                self.follow(path, current, &mut |it| Ok(matches!(it, Node::Json { text: "null", .. })))
            }
            Condition::Compare(sides, orders, Some(name)) if self.is_ruled_out(name, &sides[1], orders) => {
                Ok(false)
            }
            Condition::Compare(sides, orders, _) => self.side(&sides[0], current, &mut |left| {
                self.side(&sides[1], current, &mut |right| self.compare(left, right, orders))
            }),
            Condition::Search(subject, pattern) => {
                self.operand(subject, current, &mut |it| self.search(it, pattern))
            }
        }
    }

    /// Whether a comparison fails for the value's fields of this name at all depths. That saves parsing most records.
    fn is_ruled_out(&self, name: &PlainName, other: &'a Operand, orders: &[Ordering]) -> bool {
        let (value, Operand::Constant(constant)) = (self.decoded(self.part(Value)), other) else {
            return false;
        };
        let fails = |text| {
            self.compare(Node::Json { text, is_protobuf: false }, Node::Constant(constant), orders)
                == Ok(false)
        };
        matches!(value, Node::Bytes(_) | Node::Json { is_protobuf: false, .. })
            && self.spend(value.bytes().len()).is_ok()
            && name.is_sure_of_all(value.bytes().trim_ascii(), fails)
    }

    fn spend(&self, bytes: usize) -> Result<(), &'a str> {
        self.spent.update(|it| it.saturating_add(bytes).saturating_add(STEP_COST));
        if self.spent.get() > BUDGET { Err(TOO_MUCH_WORK) } else { Ok(()) }
    }

    fn compare(&self, left: Node<'a>, right: Node<'a>, orders: &[Ordering]) -> Answer<'a> {
        let nodes = [self.decoded(left), self.decoded(right)];
        let bytes = nodes[0].bytes().len() + nodes[1].bytes().len();
        self.spend(bytes)?;
        let [left, right] = nodes.map(|it| self.scalar(it));
        if let (Scalar::Document(_), Scalar::Document(_)) = (&left, &right) {
            self.spend(bytes.saturating_mul(TREE_COST))?;
        }
        match (left.order(&right), nodes) {
            (order, [Node::Undecodable(_, why), _] | [_, Node::Undecodable(_, why)])
                if order != Some(Ordering::Equal) =>
            {
                Err(why)
            }
            (order, _) => Ok(order.is_some_and(|it| orders.contains(&it))),
        }
    }

    fn scalar(&self, node: Node<'a>) -> Scalar<'a> {
        match node {
            Node::Record | Node::Headers => Scalar::Document(""),
            Node::Part(_, bytes) | Node::Undecodable(bytes, _) | Node::Bytes(bytes) => Scalar::Bytes(bytes),
            Node::Json { text, .. } => Scalar::of_json(text),
            Node::Integer(number) => Scalar::Number(Number::Integer(number.into())),
            Node::Timestamp => Scalar::Millis(self.record.timestamp),
            Node::Constant(Scalar::Text(text)) => Scalar::Text((&**text).into()),
            Node::Constant(other) => other.clone(),
        }
    }

    fn search(&self, node: Node<'a>, pattern: &Pattern) -> Answer<'a> {
        let node = self.decoded(node);
        self.spend(node.bytes().len().saturating_mul(pattern.cost))?;
        match node {
            Node::Record => {
                any([Node::Headers, self.part(Key), self.part(Value)], |it| self.search(it, pattern))
            }
            Node::Headers => {
                let nodes = self.record.headers.flat_map(|it| [Node::Bytes(it.key), Node::of_header(it)]);
                any(nodes, |it| self.search(it, pattern))
            }
            Node::Undecodable(bytes, why) => pattern.is_in(bytes).then_some(true).ok_or(why),
            Node::Json { text: "null", .. } => Ok(false),
            Node::Json { text, .. } => {
                Ok(pattern.is_in(json::string(text).unwrap_or(text.into()).as_bytes()))
            }
            Node::Integer(number) => Ok(pattern.is_in_string(&number.to_string())),
            Node::Timestamp => self.search(Node::Integer(self.record.timestamp), pattern),
            Node::Bytes([b'"', string @ .., b'"']) if pattern.is_in(string) => Ok(true),
            Node::Part(..) | Node::Bytes(_) | Node::Constant(_) => Ok(pattern.is_in(node.bytes())),
        }
    }

    /// A side of a comparison has a value even if it selects nothing.
    fn side(&self, operand: &'a Operand, current: Node<'a>, question: Question<'_, 'a>) -> Answer<'a> {
        let mut is_empty = true;
        let answer = self.operand(operand, current, &mut |it| {
            is_empty = false;
            question(it)
        })?;
        if is_empty { question(Node::Constant(&Scalar::Nothing)) } else { Ok(answer) }
    }

    fn operand(&self, operand: &'a Operand, current: Node<'a>, question: Question<'_, 'a>) -> Answer<'a> {
        match operand {
            Operand::Constant(constant) => question(Node::Constant(constant)),
            Operand::Path(path) => self.follow(path, current, question),
            Operand::Length(inner) => self.operand(inner, current, &mut |it| {
                self.length(it)?.map_or(Ok(false), |length| question(Node::Integer(length)))
            }),
            Operand::Count(path) => question(Node::Integer(count(|each| self.follow(path, current, each))?)),
            Operand::Single(path) => Ok(count(|each| self.follow(path, current, each))? == 1
                && self.follow(path, current, question)?),
        }
    }

    fn length(&self, node: Node<'a>) -> Result<Option<i64>, &'a str> {
        let decoded = self.decoded(node);
        self.spend(decoded.bytes().len())?;
        let is_plain =
            |bytes: &[u8]| matches!(decoded, Node::Bytes(_)) && !json::is_enclosed(bytes.trim_ascii());
        Ok(match self.scalar(decoded) {
            Scalar::Text(text) => Some(text.chars().count() as i64),
            Scalar::Bytes(bytes) if is_plain(bytes) => {
                Some(as_text(bytes).map_or(bytes.len(), |it| it.chars().count()) as i64)
            }
            Scalar::Bytes(_) | Scalar::Document(_) => Some(count(|each| self.children(node, None, each))?),
            _ => None,
        })
    }

    fn follow(&self, path: &'a Path, current: Node<'a>, question: Question<'_, 'a>) -> Answer<'a> {
        self.step(if path.is_relative { current } else { Node::Record }, &path.segments, question)
    }

    fn step(&self, node: Node<'a>, segments: &'a [Segment], question: Question<'_, 'a>) -> Answer<'a> {
        self.spend(0)?;
        let Some((segment, rest)) = segments.split_first() else { return question(node) };
        if self.depth.get() >= MAX_DEPTH {
            return Err("the record is nested too deeply");
        }
        // `@..id` does not claim that the key is JSON.
        let node =
            if segment.descends && matches!(node, Node::Part(Key, _)) { self.decoded(node) } else { node };
        let node = self.unquoted(node)?;
        self.depth.update(|it| it + 1);
        let mut answer =
            any(&segment.selectors, |it| self.select(node, it, &mut |it| self.step(it, rest, question)));
        if segment.descends && answer != Ok(true) {
            answer = or(answer, self.children(node, None, &mut |it| self.step(it, segments, question)));
        }
        self.depth.update(|it| it - 1);
        answer
    }

    /// The object or array that a string holds, as in Debezium's records from MongoDB. Any other node stays as it is.
    fn unquoted(&self, node: Node<'a>) -> Result<Node<'a>, &'a str> {
        let bytes @ [b'"', b'{' | b'[' | b' ' | b'\\', ..] = self.decoded(node).bytes() else {
            return Ok(node);
        };
        self.spend(bytes.len().saturating_mul(EMBEDDED_COST))?;
        let content = str::from_utf8(bytes).ok().and_then(json::string).unwrap_or_default();
        if !json::is_enclosed(content.trim_ascii().as_bytes()) {
            return Ok(node);
        }
        let all = self.embedded.get_or_init(|| vec![OnceCell::new(); MAX_EMBEDDED]);
        let free = all.iter().find(|it| it.get().is_none()).ok_or(TOO_MUCH_WORK)?;
        Ok(Node::Json { text: free.get_or_init(|| content.into_owned()).trim_ascii(), is_protobuf: false })
    }

    fn select(&self, node: Node<'a>, selector: &'a Selector, question: Question<'_, 'a>) -> Answer<'a> {
        match selector {
            Selector::Name(name) => self.children(node, Some(name), question),
            Selector::Wildcard => self.children(node, None, question),
            Selector::Filter(condition) => {
                self.children(node, None, &mut |it| Ok(self.holds(condition, it)? && question(it)?))
            }
            Selector::Slice(start, end, step) => {
                let (length, mut index) = (count(|each| self.children(node, None, each))?, -1);
                let is_array = self.decoded(node).bytes().trim_ascii().ends_with(b"]");
                self.children(node, None, &mut |it| {
                    index += 1;
                    Ok(is_array && is_in_slice(index, length, (*start, *end, *step)) && question(it)?)
                })
            }
        }
    }

    /// Asks all children, or those of one name. Only headers can repeat a name.
    fn children(&self, node: Node<'a>, name: Option<&str>, question: Question<'_, 'a>) -> Answer<'a> {
        let is_wanted = |it: &[u8]| name.is_none_or(|name| name.as_bytes() == it);
        let decoded = self.decoded(node);
        self.spend(decoded.bytes().len())?;
        let (text, is_protobuf) = match decoded {
            Node::Record => {
                return any(FIELDS.iter().zip(self.fields()).filter(|it| is_wanted(it.0.as_bytes())), |it| {
                    question(it.1)
                });
            }
            Node::Headers => {
                self.spend(self.record.headers.len() * STEP_COST)?;
                let headers = self.record.headers.filter(|it| is_wanted(it.key));
                return any(headers, |it| question(Node::of_header(it)));
            }
            Node::Undecodable(_, why) => return Err(why),
            Node::Bytes(bytes @ [_, ..]) => {
                (str::from_utf8(bytes).unwrap_or_default().trim_start_matches('\u{feff}').trim_ascii(), false)
            }
            Node::Json { text, is_protobuf } => (text, is_protobuf),
            _ => return Ok(false),
        };
        let mut answer = Ok(false);
        let is_json = json::walk(text, &mut |found, text| {
            let is_named = name
                .zip(found)
                .is_some_and(|(name, found)| name == found || (is_protobuf && is_same_field(name, found)));
            if is_named || name.is_none() {
                answer = or(answer, question(Node::Json { text, is_protobuf }));
            }
            (is_named && name == found) || answer == Ok(true)
        });
        match node {
            Node::Part(Key, _) if !is_json => Err("the key is not JSON"),
            Node::Part(Value, _) if !is_json => Err("the value is not JSON"),
            _ => answer,
        }
    }

    /// In the order of [`FIELDS`].
    fn fields(&self) -> [Node<'a>; FIELDS.len()] {
        let [partition, offset] = [self.partition.into(), self.record.offset.0].map(Node::Integer);
        let topic = Node::Bytes(self.topic.as_bytes());
        [self.part(Key), self.part(Value), Node::Headers, topic, partition, offset, Node::Timestamp]
    }

    fn part(&self, part: RecordPart) -> Node<'a> {
        let bytes = if part == Key { self.record.key } else { self.record.value };
        bytes.map_or(NULL, |it| Node::Part(part, it))
    }

    fn decoded(&self, node: Node<'a>) -> Node<'a> {
        let Node::Part(part, bytes) = node else { return node };
        match self.shown[part as usize].get_or_init(|| (self.show)(part)) {
            Shown::Bytes => Node::Bytes(bytes),
            Shown::Text(text) => Node::Bytes(text.as_bytes()),
            Shown::Json(text) => Node::Json { text: text.trim_ascii(), is_protobuf: false },
            Shown::Protobuf(text) => Node::Json { text, is_protobuf: true },
            Shown::Undecodable(why) => Node::Undecodable(bytes, why),
        }
    }
}

impl<'a> Node<'a> {
    fn of_header(header: RecordHeader<'a>) -> Self {
        header_number(&header).map(Self::Integer).or(header.value.map(Self::Bytes)).unwrap_or(NULL)
    }

    fn bytes(self) -> &'a [u8] {
        match self {
            Self::Part(_, bytes) | Self::Undecodable(bytes, _) | Self::Bytes(bytes) => bytes,
            Self::Json { text, .. } => text.as_bytes(),
            Self::Constant(Scalar::Text(text)) => text.as_bytes(),
            _ => &[],
        }
    }
}

fn or<'a>(first: Answer<'a>, second: Answer<'a>) -> Answer<'a> {
    if first == Ok(false) || second == Ok(true) { second } else { first }
}

fn any<'a, T>(all: impl IntoIterator<Item = T>, mut question: impl FnMut(T) -> Answer<'a>) -> Answer<'a> {
    let mut answer = Ok(false);
    for it in all {
        answer = or(answer, question(it));
        if answer == Ok(true) {
            break;
        }
    }
    answer
}

fn count<'a>(visit: impl FnOnce(Question<'_, 'a>) -> Answer<'a>) -> Result<i64, &'a str> {
    let mut count = 0;
    visit(&mut |_| {
        count += 1;
        Ok(false)
    })?;
    Ok(count)
}

fn is_in_slice(index: i64, length: i64, (start, end, step): (Option<i64>, Option<i64>, i64)) -> bool {
    let [start, end] = [start, end].map(|bound| bound.map(|it| if it < 0 { it + length } else { it }));
    let first = if step > 0 { start.unwrap_or(0).max(0) } else { start.unwrap_or(length).min(length - 1) };
    let range = if step > 0 { first..end.unwrap_or(length) } else { end.map_or(0, |it| it + 1)..first + 1 };
    range.contains(&index) && (index - first).checked_rem(step) == Some(0)
}

/// Whether two names are the same in the camel case of Protobuf's JSON.
fn is_same_field(left: &str, right: &str) -> bool {
    fn camel_case(name: &str) -> impl Iterator<Item = u8> {
        let pairs = [0].into_iter().chain(name.bytes()).zip(name.bytes()).filter(|it| it.1 != b'_');
        pairs.map(|(before, it)| if before == b'_' { it.to_ascii_uppercase() } else { it })
    }
    camel_case(left).eq(camel_case(right))
}
